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

use crate::harness::{GrpcClient, Options, READY, within};
use crate::rights::{FORBIDDEN, Guarded, config, operate, run};

/// An issuer's signing key.
pub(crate) struct Signer {
    id: &'static str,
    algorithm: Algorithm,
    key: EncodingKey,
}

impl Signer {
    pub(crate) fn rsa(id: &'static str) -> Self {
        let pair = KeyPair::generate(KeySize::Rsa2048).unwrap();
        let whole = AsDer::<aws_lc_rs::encoding::Pkcs8V1Der<'_>>::as_der(&pair).unwrap();
        // Skip the PKCS#8 header, which is 26 bytes long for 2048-bit keys (RFC 5208 §5).
        let key = EncodingKey::from_rsa_der(&whole.as_ref()[26..]);
        Self { id, algorithm: Algorithm::RS256, key }
    }

    pub(crate) fn ec(id: &'static str) -> Self {
        let of = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let whole = EcdsaKeyPair::generate_pkcs8(of, &SystemRandom::new()).unwrap();
        let key = EncodingKey::from_ec_der(whole.as_ref());
        Self { id, algorithm: Algorithm::ES256, key }
    }

    pub(crate) fn public(&self) -> Value {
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
pub(crate) struct Issuer {
    pub(crate) url: String,
    pub(crate) address: SocketAddr,
    /// The headers of every request that it has received.
    pub(crate) requests: Arc<Mutex<Vec<HeaderMap>>>,
    pub(crate) keys: Arc<Mutex<Vec<Value>>>,
    /// Number of JWKS requests received.
    fetched: Arc<AtomicUsize>,
    accepting: JoinHandle<()>,
}

impl Drop for Issuer {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Issuer {
    /// Starts an issuer. `certificate` names a TLS fixture. With `None`, it serves plain HTTP.
    pub(crate) async fn start(certificate: Option<&str>, signers: &[&Signer]) -> Self {
        let scheme = if certificate.is_some() { "https" } else { "http" };
        let url = |port| format!("{scheme}://localhost:{port}/realms/x");
        Self::start_as(url, certificate, signers).await
    }

    /// Starts an issuer whose URL is computed from its port. The path must be `/realms/x` or empty.
    pub(crate) async fn start_as(
        url: impl FnOnce(u16) -> String,
        certificate: Option<&str>,
        signers: &[&Signer],
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let url = url(address.port());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        let keys = Arc::new(Mutex::new(signers.iter().map(|it| it.public()).collect()));
        let fetched = Arc::new(AtomicUsize::new(0));
        let tls = certificate.map(acceptor);
        let (its, answers, count) = (url.clone(), Arc::clone(&keys), Arc::clone(&fetched));
        let tracker = TaskTracker::new();
        let accepting = tracker.spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let answer = |request: Request<Incoming>| {
                    received.lock().push(request.headers().clone());
                    answer(&its, &answers, &count, &request)
                };
                // A client that does not trust the certificate aborts the handshake.
                match &tls {
                    None => serve(stream, answer).await,
                    Some(tls) => {
                        if let Ok(stream) = tls.accept(stream).await {
                            serve(stream, answer).await;
                        }
                    }
                }
            }
        });
        Self { url, address, requests, keys, fetched, accepting }
    }

    /// Returns the token claims of a CI job in the repository `acme/orders`.
    pub(crate) fn claims(&self) -> Value {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        json!({"iss": self.url, "aud": "quorate", "sub": "repo:acme/orders:ref:refs/heads/main",
            "repository": "acme/orders", "nbf": now - 5, "exp": now + 300})
    }

    pub(crate) async fn add_to(&self, guarded: &Guarded) {
        let claim = ["--claim", "repository=acme/orders", "--role", "developer"];
        let add = ["issuer", "add", "ci", "--url", &self.url, "--audience", "quorate"];
        run(&guarded.cluster, &[&add[..], &claim].concat()).await;
    }
}

fn acceptor(name: &str) -> TlsAcceptor {
    let file = |end| {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
        folder.join(format!("{name}.{end}"))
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
    answer: impl Fn(Request<Incoming>) -> Response<Full<Bytes>>,
) {
    let answer = service_fn(|request| std::future::ready(Ok::<_, Infallible>(answer(request))));
    // Ignore clients that disconnect early.
    drop(http1::Builder::new().serve_connection(TokioIo::new(stream), answer).await);
}

fn answer(
    url: &str,
    keys: &Mutex<Vec<Value>>,
    fetched: &AtomicUsize,
    request: &Request<Incoming>,
) -> Response<Full<Bytes>> {
    let (media_type, body) = match request.uri().path().trim_start_matches("/realms/x") {
        "/.well-known/openid-configuration" => {
            let keys = format!("{}/keys", url.trim_end_matches('/'));
            ("application/json", json!({"issuer": url, "jwks_uri": keys}))
        }
        "/keys" => {
            fetched.fetch_add(1, Ordering::SeqCst);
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
pub(crate) async fn read(guarded: &Guarded, token: &str, path: &str) -> (u16, String) {
    let header = ("Authorization", &*format!("Bearer {token}"));
    let answer = guarded.cluster.client(0).get_with(path, &[header]).await.unwrap();
    (answer.status, answer.text().to_owned())
}

pub(crate) fn with(claims: &Value, name: &str, value: impl Into<Value>) -> Value {
    let mut claims = claims.clone();
    claims[name] = value.into();
    claims
}

/// Check 35.
#[tokio::test]
async fn a_job_comes_in_with_the_token_of_its_issuer() {
    let (first, second) = (Signer::rsa("first"), Signer::ec("second"));
    let issuer = Issuer::start(None, &[&first, &second]).await;
    let guarded = Guarded::start(1).await;
    let claims = issuer.claims();
    let path = config("dev", "a");
    let (status, text) = read(&guarded, &first.sign(&claims), &path).await;
    assert!(
        status == 403 && text.contains("unsupported"),
        "the issuer is not configured yet: {text}"
    );
    issuer.add_to(&guarded).await;
    for signer in [&first, &second] {
        let token = signer.sign(&claims);
        assert_eq!(read(&guarded, &token, &path).await, (200, "x".to_owned()), "{}", signer.id);
        let (status, text) = read(&guarded, &token, &config("prod", "app.yml")).await;
        assert!(status == 403 && text.contains(FORBIDDEN), "{text}");
    }
    let listed = run(&guarded.cluster, &["issuer", "list"]).await;
    assert!(listed.contains(&issuer.url) && listed.contains("repository=acme/orders"), "{listed}");

    let now = claims["nbf"].as_u64().unwrap();
    let mut no_end = claims.clone();
    no_end.as_object_mut().unwrap().remove("exp");
    for (changed, why) in [
        (with(&claims, "aud", "another"), "wrong audience"),
        (with(&claims, "iss", "https://issuer.example"), "unknown issuer"),
        (with(&claims, "exp", now - 100), "token expired!"),
        (with(&claims, "exp", now), "token expired!"),
        (with(&claims, "nbf", now + 200), "token invalid!"),
        (with(&claims, "repository", "acme/other"), "no role mapping"),
        (with(&claims, "sub", "a\nb"), "token invalid!"),
        (no_end, "token invalid!"),
    ] {
        let (status, text) = read(&guarded, &first.sign(&changed), &path).await;
        assert!(status == 403 && text.contains(why), "{changed}: {status} {text}");
    }
    // Tokens forged without the private key: one uses the public key as an HMAC secret, and the
    // other uses a different key with the same ID.
    let public = first.public()["n"].as_str().unwrap().to_owned();
    let secret = EncodingKey::from_secret(public.as_bytes());
    let confused = Signer { id: "first", algorithm: Algorithm::HS256, key: secret };
    for (signer, why) in [(&confused, "unsupported"), (&Signer::rsa("first"), "Invalid signature")]
    {
        let (status, text) = read(&guarded, &signer.sign(&claims), &path).await;
        assert!(status == 403 && text.contains(why), "{why}: {status} {text}");
    }
    // Unknown key IDs must not cause a JWKS request each time.
    for _ in 0..5 {
        let (status, text) = read(&guarded, &Signer::ec("third").sign(&claims), &path).await;
        assert!(status == 503 && text.contains("issuer"), "{status} {text}");
    }
    assert_eq!(
        issuer.fetched.load(Ordering::SeqCst),
        2,
        "expected one fetch for issuer add and one for the first token"
    );
}

#[tokio::test]
async fn keys_outlive_their_issuer_and_end_when_it_changes_them() {
    let (old, new) = (Signer::rsa("old"), Signer::rsa("new"));
    let issuer = Issuer::start(None, &[&old]).await;
    let mut guarded = Guarded::start(1).await;
    issuer.add_to(&guarded).await;
    let (claims, path) = (issuer.claims(), config("dev", "a"));
    assert_eq!(read(&guarded, &old.sign(&claims), &path).await.0, 200);
    *issuer.keys.lock() = vec![new.public()];
    // The key cache is in memory, so a restart clears it.
    guarded.cluster.node(0).stop().await;
    guarded.cluster.node(0).start();
    guarded.cluster.ready().await;
    assert_eq!(read(&guarded, &old.sign(&claims), &path).await.0, 403);
    assert_eq!(read(&guarded, &new.sign(&claims), &path).await.0, 200);
    drop(issuer);
    let later = with(&claims, "sub", "another job");
    assert_eq!(
        read(&guarded, &new.sign(&later), &path).await.0,
        200,
        "cached keys must work while the issuer is down"
    );
    guarded.cluster.node(0).stop().await;
    guarded.cluster.node(0).start();
    guarded.cluster.ready().await;
    // Without the keys, the node cannot tell whether the token is valid, so it must not return 403.
    assert_eq!(read(&guarded, &new.sign(&claims), &path).await.0, 503);
    run(&guarded.cluster, &["auth", "observe"]).await;
    assert_eq!(
        read(&guarded, &new.sign(&claims), &path).await.0,
        200,
        "observe mode must deny nothing"
    );
    let failures = guarded.cluster.client(0).metric("quorate_issuer_failures_total").await;
    assert_eq!(failures.unwrap(), 1.0);
}

#[tokio::test]
async fn a_connection_ends_with_its_issuer() {
    let signer = Signer::ec("key");
    let issuer = Issuer::start(None, &[&signer]).await;
    let guarded = Guarded::start(1).await;
    issuer.add_to(&guarded).await;
    let token = signer.sign(&issuer.claims());
    let mut client = GrpcClient::set_up(guarded.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    let told = client.ask_as(&token, "ConfigQueryRequest", &key).await.unwrap();
    assert_eq!(told.body["content"], "x", "{:?}", told.body);
    // The connection stays authenticated when permissions change.
    run(&guarded.cluster, &["role", "grant", "developer", "test:*:*", "r"]).await;
    let test = json!({"dataId": "a", "group": "g", "tenant": "test"});
    let told = client.ask_as(&token, "ConfigQueryRequest", &test).await.unwrap();
    assert_eq!(told.error_code(), 300, "expected config not found: {:?}", told.body);
    run(&guarded.cluster, &["issuer", "remove", "ci"]).await;
    let over = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY, over).await;
    assert_eq!(read(&guarded, &token, &config("dev", "a")).await.0, 403);
}

#[tokio::test]
async fn issuers_are_asked_over_tls_that_is_checked() {
    let signer = Signer::ec("key");
    let authority = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls/ca.pem");
    let options = Options::default().with("--issuer-ca-file", authority.to_str().unwrap());
    for (certificate, status) in [("server", 200), ("other", 503)] {
        let issuer = Issuer::start(Some(certificate), &[&signer]).await;
        let guarded = Guarded::start_with(1, options.clone()).await;
        issuer.add_to(&guarded).await;
        let read = read(&guarded, &signer.sign(&issuer.claims()), &config("dev", "a")).await;
        assert_eq!(read.0, status, "{certificate}: {}", read.1);
    }
}

#[tokio::test]
async fn entries_say_who_is_meant() {
    let issuer = Issuer::start(None, &[&Signer::ec("key")]).await;
    let guarded = Guarded::start(1).await;
    let add = async |url: &str, rest: &[&str]| {
        let words = ["issuer", "add", "ci", "--url", url, "--audience", "quorate"];
        operate(&guarded.cluster, &[&words, rest].concat()).await
    };
    let (claim, role) = (["--claim", "sub=x"], ["--role", "developer"]);
    let both = [claim, role].concat();
    let refused = add("http://issuer.example", &both).await.refused();
    assert!(refused.contains("https://"), "{refused}");
    assert!(add(&issuer.url, &role).await.refused().contains("--claim"));
    assert!(add(&issuer.url, &claim).await.refused().contains("--role"));
    let admin = ["--claim", "sub=x", "--role", "ROLE_ADMIN"];
    assert!(add(&issuer.url, &admin).await.refused().contains("ROLE_ADMIN"));
    let twice = [&both[..], &["--claim", "sub=y"]].concat();
    assert!(add(&issuer.url, &twice).await.refused().contains("one pattern"));
    add(&issuer.url, &both).await.done();
    assert!(add(&issuer.url, &both).await.refused().contains("already"));
    // Who gets the role again later does not come in by what was said of the old one.
    run(&guarded.cluster, &["role", "remove", "developer"]).await;
    let listed = run(&guarded.cluster, &["issuer", "--json", "list"]).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed["issuers"][0]["roles"], json!([]), "{listed}");
}
