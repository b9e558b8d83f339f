//! Authentication with OIDC bearer tokens, against a mock issuer on loopback with generated keys.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, HeaderMap};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::TaskTracker;

use super::fixture::{AuthCluster, FORBIDDEN, admin_command, admin_ok, config_path};
use crate::harness::{GrpcClient, Options, READY_TIMEOUT, within};

/// An issuer's signing key.
pub(crate) struct Signer {
    id: &'static str,
    algorithm: Algorithm,
    key: EncodingKey,
}

impl Signer {
    pub(crate) fn rsa(id: &'static str) -> Self {
        let pair = KeyPair::generate(KeySize::Rsa2048).unwrap();
        let pkcs8 = AsDer::<aws_lc_rs::encoding::Pkcs8V1Der<'_>>::as_der(&pair).unwrap();
        // Skip the PKCS#8 header (RFC 5208, section 5), which is 26 bytes long for 2048-bit keys.
        let key = EncodingKey::from_rsa_der(&pkcs8.as_ref()[26..]);
        Self { id, algorithm: Algorithm::RS256, key }
    }

    pub(crate) fn ec(id: &'static str) -> Self {
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &SystemRandom::new()).unwrap();
        let key = EncodingKey::from_ec_der(pkcs8.as_ref());
        Self { id, algorithm: Algorithm::ES256, key }
    }

    pub(crate) fn public_jwk(&self) -> Value {
        let mut key = Jwk::from_encoding_key(&self.key, self.algorithm).unwrap();
        key.common.key_id = Some(self.id.to_owned());
        serde_json::to_value(key).unwrap()
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        let header = Header { kid: Some(self.id.to_owned()), ..Header::new(self.algorithm) };
        encode(&header, claims, &self.key).unwrap()
    }

    pub(crate) fn sign_without_key_id(&self, claims: &Value) -> String {
        encode(&Header::new(self.algorithm), claims, &self.key).unwrap()
    }
}

/// A mock OIDC issuer. It serves requests until it is dropped.
pub(crate) struct MockIssuer {
    pub(crate) url: String,
    pub(crate) address: SocketAddr,
    /// The headers of every request that it has received.
    pub(crate) requests: Arc<Mutex<Vec<HeaderMap>>>,
    pub(crate) keys: Arc<Mutex<Vec<Value>>>,
    /// Number of JWKS requests received.
    jwks_fetches: Arc<AtomicUsize>,
    accept_task: JoinHandle<()>,
}

impl Drop for MockIssuer {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

impl MockIssuer {
    /// Starts an issuer. `certificate` names a TLS fixture. With `None`, it serves plain HTTP.
    pub(crate) async fn start(certificate: Option<&str>, signers: &[&Signer]) -> Self {
        let scheme = if certificate.is_some() { "https" } else { "http" };
        let url = |port| format!("{scheme}://localhost:{port}/realms/x");
        Self::start_with_url(url, certificate, signers).await
    }

    /// Starts an issuer whose URL is computed from its port. The path must be `/realms/x` or empty.
    pub(crate) async fn start_with_url(
        url: impl FnOnce(u16) -> String,
        certificate: Option<&str>,
        signers: &[&Signer],
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let url = url(address.port());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        let keys = Arc::new(Mutex::new(signers.iter().map(|it| it.public_jwk()).collect()));
        let jwks_fetches = Arc::new(AtomicUsize::new(0));
        let tls = certificate.map(acceptor);
        let (issuer_url, shared_keys, count) =
            (url.clone(), Arc::clone(&keys), Arc::clone(&jwks_fetches));
        let tracker = TaskTracker::new();
        let accept_task = tracker.spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let handler = |request: Request<Incoming>| {
                    received.lock().push(request.headers().clone());
                    handle_request(&issuer_url, &shared_keys, &count, &request)
                };
                // A client that does not trust the certificate aborts the handshake.
                match &tls {
                    None => serve(stream, handler).await,
                    Some(tls) => {
                        if let Ok(stream) = tls.accept(stream).await {
                            serve(stream, handler).await;
                        }
                    }
                }
            }
        });
        Self { url, address, requests, keys, jwks_fetches, accept_task }
    }

    /// Returns the token claims of a CI job in the repository `acme/orders`.
    pub(crate) fn claims(&self) -> Value {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        json!({"iss": self.url, "aud": "quorate", "sub": "repo:acme/orders:ref:refs/heads/main",
            "repository": "acme/orders", "nbf": now - 5, "exp": now + 300})
    }

    pub(crate) async fn add_to(&self, auth_cluster: &AuthCluster) {
        let claim = ["--claim", "repository=acme/orders", "--role", "developer"];
        let add = ["issuer", "add", "ci", "--url", &self.url, "--audience", "quorate"];
        admin_ok(&auth_cluster.cluster, &[&add[..], &claim].concat()).await;
    }
}

fn acceptor(name: &str) -> TlsAcceptor {
    let file = |end| {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
        directory.join(format!("{name}.{end}"))
    };
    let chain = vec![CertificateDer::from_pem_file(file("pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(file("key")).unwrap();
    let config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap();
    Arc::new(config.with_no_client_auth().with_single_cert(chain, key).unwrap()).into()
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    handler: impl Fn(Request<Incoming>) -> Response<Full<Bytes>>,
) {
    let handler = service_fn(|request| std::future::ready(Ok::<_, Infallible>(handler(request))));
    // Ignore clients that disconnect early.
    drop(http1::Builder::new().serve_connection(TokioIo::new(stream), handler).await);
}

fn handle_request(
    url: &str,
    keys: &Mutex<Vec<Value>>,
    jwks_fetches: &AtomicUsize,
    request: &Request<Incoming>,
) -> Response<Full<Bytes>> {
    let (media_type, body) = match request.uri().path().trim_start_matches("/realms/x") {
        "/.well-known/openid-configuration" => {
            let keys = format!("{}/keys", url.trim_end_matches('/'));
            ("application/json", json!({"issuer": url, "jwks_uri": keys}))
        }
        "/keys" => {
            jwks_fetches.fetch_add(1, Ordering::SeqCst);
            ("application/jwk-set+json", json!({"keys": *keys.lock()}))
        }
        _ => return empty(StatusCode::NOT_FOUND),
    };
    // Like kube-apiserver, serve each document in one media type only.
    let accept = request.headers().get(ACCEPT).map_or("*/*", |accept| accept.to_str().unwrap());
    if !accept.split(',').any(|accepted| [media_type, "*/*"].contains(&accepted.trim())) {
        return empty(StatusCode::NOT_ACCEPTABLE);
    }
    Response::new(Full::new(body.to_string().into()))
}

fn empty(status: StatusCode) -> Response<Full<Bytes>> {
    Response::builder().status(status).body(Full::default()).unwrap()
}

/// Sends a GET request with a bearer token, and returns the status and body.
pub(crate) async fn get_with_bearer(
    auth_cluster: &AuthCluster,
    token: &str,
    path: &str,
) -> (u16, String) {
    let header = ("Authorization", &*format!("Bearer {token}"));
    let response = auth_cluster.cluster.client(0).get_with(path, &[header]).await.unwrap();
    (response.status, response.text().to_owned())
}

pub(crate) fn with_claim(claims: &Value, name: &str, value: impl Into<Value>) -> Value {
    let mut claims = claims.clone();
    claims[name] = value.into();
    claims
}

/// Check 35 in tests/cluster/README.md.
#[tokio::test]
async fn oidc_token_is_accepted_only_when_valid() {
    let (first, second) = (Signer::rsa("first"), Signer::ec("second"));
    let issuer = MockIssuer::start(None, &[&first, &second]).await;
    let auth_cluster = AuthCluster::start(1).await;
    let claims = issuer.claims();
    let path = config_path("dev", "a");
    let (status, text) = get_with_bearer(&auth_cluster, &first.sign(&claims), &path).await;
    assert!(
        status == 403 && text.contains("unsupported"),
        "the issuer is not configured yet: {text}"
    );
    issuer.add_to(&auth_cluster).await;
    for signer in [&first, &second] {
        let token = signer.sign(&claims);
        assert_eq!(
            get_with_bearer(&auth_cluster, &token, &path).await,
            (200, "x".to_owned()),
            "{}",
            signer.id
        );
        let (status, text) =
            get_with_bearer(&auth_cluster, &token, &config_path("prod", "app.yml")).await;
        assert!(status == 403 && text.contains(FORBIDDEN), "{text}");
    }
    let listed = admin_ok(&auth_cluster.cluster, &["issuer", "list"]).await;
    assert!(listed.contains(&issuer.url) && listed.contains("repository=acme/orders"), "{listed}");

    let now = claims["nbf"].as_u64().unwrap();
    let mut without_expiry = claims.clone();
    without_expiry.as_object_mut().unwrap().remove("exp");
    for (changed, reason) in [
        (with_claim(&claims, "aud", "another"), "wrong audience"),
        (with_claim(&claims, "iss", "https://issuer.example"), "unknown issuer"),
        (with_claim(&claims, "exp", now - 100), "token expired!"),
        (with_claim(&claims, "exp", now), "token expired!"),
        (with_claim(&claims, "nbf", now + 200), "token invalid!"),
        (with_claim(&claims, "repository", "acme/other"), "no role mapping"),
        (with_claim(&claims, "sub", "a\nb"), "token invalid!"),
        (without_expiry, "token invalid!"),
    ] {
        let (status, text) = get_with_bearer(&auth_cluster, &first.sign(&changed), &path).await;
        assert!(status == 403 && text.contains(reason), "{changed}: {status} {text}");
    }
    // Tokens forged without the private key: one uses the public key as an HMAC secret, and the
    // other uses a different key with the same ID.
    let modulus = first.public_jwk()["n"].as_str().unwrap().to_owned();
    let secret = EncodingKey::from_secret(modulus.as_bytes());
    let confused = Signer { id: "first", algorithm: Algorithm::HS256, key: secret };
    for (signer, reason) in
        [(&confused, "unsupported"), (&Signer::rsa("first"), "Invalid signature")]
    {
        let (status, text) = get_with_bearer(&auth_cluster, &signer.sign(&claims), &path).await;
        assert!(status == 403 && text.contains(reason), "{reason}: {status} {text}");
    }
    // Unknown key IDs must not cause a JWKS request each time.
    for _ in 0..5 {
        let (status, text) =
            get_with_bearer(&auth_cluster, &Signer::ec("third").sign(&claims), &path).await;
        assert!(status == 503 && text.contains("identity provider"), "{status} {text}");
    }
    assert_eq!(
        issuer.jwks_fetches.load(Ordering::SeqCst),
        2,
        "expected one fetch for issuer add and one for the first token"
    );
}

#[tokio::test]
async fn cached_keys_survive_issuer_outage_but_not_rotation() {
    let (old, new) = (Signer::rsa("old"), Signer::rsa("new"));
    let issuer = MockIssuer::start(None, &[&old]).await;
    let mut auth_cluster = AuthCluster::start(1).await;
    issuer.add_to(&auth_cluster).await;
    let (claims, path) = (issuer.claims(), config_path("dev", "a"));
    assert_eq!(get_with_bearer(&auth_cluster, &old.sign(&claims), &path).await.0, 200);
    *issuer.keys.lock() = vec![new.public_jwk()];
    // The key cache is in memory, so a restart clears it.
    auth_cluster.cluster.node(0).stop().await;
    auth_cluster.cluster.node(0).start();
    auth_cluster.cluster.wait_ready().await;
    assert_eq!(get_with_bearer(&auth_cluster, &old.sign(&claims), &path).await.0, 403);
    assert_eq!(get_with_bearer(&auth_cluster, &new.sign(&claims), &path).await.0, 200);
    drop(issuer);
    let later = with_claim(&claims, "sub", "another job");
    assert_eq!(
        get_with_bearer(&auth_cluster, &new.sign(&later), &path).await.0,
        200,
        "cached keys must work while the issuer is down"
    );
    auth_cluster.cluster.node(0).stop().await;
    auth_cluster.cluster.node(0).start();
    auth_cluster.cluster.wait_ready().await;
    // Without the keys, the node cannot tell whether the token is valid, so it must not return 403.
    assert_eq!(get_with_bearer(&auth_cluster, &new.sign(&claims), &path).await.0, 503);
    admin_ok(&auth_cluster.cluster, &["auth", "observe"]).await;
    assert_eq!(
        get_with_bearer(&auth_cluster, &new.sign(&claims), &path).await.0,
        200,
        "observe mode must deny nothing"
    );
    let failures = auth_cluster.cluster.client(0).metric("quorate_issuer_failures_total").await;
    assert_eq!(failures.unwrap(), 1.0);
}

#[tokio::test]
async fn connection_closes_when_issuer_is_removed() {
    let signer = Signer::ec("key");
    let issuer = MockIssuer::start(None, &[&signer]).await;
    let auth_cluster = AuthCluster::start(1).await;
    issuer.add_to(&auth_cluster).await;
    let token = signer.sign(&issuer.claims());
    let mut client = GrpcClient::set_up(auth_cluster.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    let response = client.request_as(&token, "ConfigQueryRequest", &key).await.unwrap();
    assert_eq!(response.body["content"], "x", "{:?}", response.body);
    // The connection stays authenticated when permissions change.
    admin_ok(&auth_cluster.cluster, &["role", "grant", "developer", "test:*:*", "r"]).await;
    let test = json!({"dataId": "a", "group": "g", "tenant": "test"});
    let response = client.request_as(&token, "ConfigQueryRequest", &test).await.unwrap();
    assert_eq!(response.error_code(), 300, "expected config not found: {:?}", response.body);
    admin_ok(&auth_cluster.cluster, &["issuer", "remove", "ci"]).await;
    let closed = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY_TIMEOUT, closed).await;
    assert_eq!(get_with_bearer(&auth_cluster, &token, &config_path("dev", "a")).await.0, 403);
}

#[tokio::test]
async fn issuer_tls_certificate_is_verified() {
    let signer = Signer::ec("key");
    let authority = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls/ca.pem");
    let options = Options::default().with("--issuer-ca-file", authority.to_str().unwrap());
    for (certificate, status) in [("server", 200), ("other", 503)] {
        let issuer = MockIssuer::start(Some(certificate), &[&signer]).await;
        let auth_cluster = AuthCluster::start_with(1, options.clone()).await;
        issuer.add_to(&auth_cluster).await;
        let response = get_with_bearer(
            &auth_cluster,
            &signer.sign(&issuer.claims()),
            &config_path("dev", "a"),
        )
        .await;
        assert_eq!(response.0, status, "{certificate}: {}", response.1);
    }
}

#[tokio::test]
async fn issuer_add_validates_claims_and_roles() {
    let issuer = MockIssuer::start(None, &[&Signer::ec("key")]).await;
    let auth_cluster = AuthCluster::start(1).await;
    let add = async |url: &str, rest: &[&str]| {
        let args = ["issuer", "add", "ci", "--url", url, "--audience", "quorate"];
        admin_command(&auth_cluster.cluster, &[&args, rest].concat()).await
    };
    let (claim, role) = (["--claim", "sub=x"], ["--role", "developer"]);
    let both = [claim, role].concat();
    let error = add("http://issuer.example", &both).await.expect_failure();
    assert!(error.contains("https://"), "{error}");
    assert!(add(&issuer.url, &role).await.expect_failure().contains("--claim"));
    assert!(add(&issuer.url, &claim).await.expect_failure().contains("--role"));
    let admin = ["--claim", "sub=x", "--role", "ROLE_ADMIN"];
    assert!(add(&issuer.url, &admin).await.expect_failure().contains("ROLE_ADMIN"));
    let twice = [&both[..], &["--claim", "sub=y"]].concat();
    assert!(add(&issuer.url, &twice).await.expect_failure().contains("one pattern"));
    add(&issuer.url, &both).await.expect_success();
    assert!(add(&issuer.url, &both).await.expect_failure().contains("already"));
    // A role that is created again must not inherit the mappings of the deleted role.
    admin_ok(&auth_cluster.cluster, &["role", "remove", "developer"]).await;
    let listed = admin_ok(&auth_cluster.cluster, &["issuer", "--json", "list"]).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed["issuers"][0]["roles"], json!([]), "{listed}");
}
