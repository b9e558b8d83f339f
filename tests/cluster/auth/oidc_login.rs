//! OIDC browser login (authorization code flow), against mock providers on loopback. The mock uses
//! the authorization code as the ID token's nonce.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use super::fixture::{AuthCluster, admin_ok, config_path};
use super::oidc_tokens::Signer;
use crate::harness::{GrpcClient, Options, READY_TIMEOUT, wait_until, within};

/// The mock provider's state.
pub(crate) struct ProviderState {
    signer: Signer,
    /// The groups of the only user, `ada`. `None` means that the user was deleted.
    groups: Option<Vec<&'static str>>,
    /// The newest refresh token, which is a sequence number. The provider accepts it and the
    /// previous one.
    refresh_token: usize,
    /// The `redirect_uri` of the last token request.
    last_redirect_uri: String,
    /// Whether the provider advertises the `iss` authorization response parameter.
    sends_iss: bool,
    /// The scopes that the provider's discovery document lists in `scopes_supported`.
    pub(crate) scopes: Vec<&'static str>,
    /// Claims that are added to, or replace those of, the ID token. `null` removes a claim.
    pub(crate) claims: Value,
    /// The `Authorization` header of the last token request.
    pub(crate) authorization: String,
    /// If set, every token request fails with this body.
    pub(crate) error: Option<Value>,
}

/// A mock OIDC provider. It serves requests until it is dropped.
pub(crate) struct MockProvider {
    pub(crate) url: String,
    pub(crate) state: Arc<Mutex<ProviderState>>,
    accept_task: JoinHandle<()>,
}

impl Drop for MockProvider {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

impl MockProvider {
    pub(crate) async fn start(sends_iss: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(ProviderState {
            signer: Signer::ec("key"),
            groups: Some(vec!["shop"]),
            refresh_token: 0,
            last_redirect_uri: String::new(),
            sends_iss,
            scopes: Vec::new(),
            claims: json!({}),
            authorization: String::new(),
            error: None,
        }));
        let (issuer_url, shared) = (url.clone(), Arc::clone(&state));
        let tracker = TaskTracker::new();
        let accept_task = tracker.spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let service = service_fn(async |request| {
                    Ok::<_, Infallible>(handle_request(&issuer_url, &shared, request).await)
                });
                // Ignore clients that disconnect early.
                drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
            }
        });
        Self { url, state, accept_task }
    }

    /// Adds this provider to the cluster as the issuer `name`. Members of the group `shop` can log
    /// in, and get the role `developer`.
    pub(crate) async fn add_to(&self, auth_cluster: &AuthCluster, name: &str) -> String {
        let add = ["issuer", "add", name, "--url", &self.url, "--audience", "console", "--login"];
        let extra = ["--claim", "groups=shop", "--role", "developer"];
        admin_ok(&auth_cluster.cluster, &[&add[..], &extra].concat()).await
    }

    /// Returns the number of successful token requests.
    fn token_requests(&self) -> usize {
        self.state.lock().refresh_token
    }

    async fn wait_for_refresh(&self) {
        let before = self.token_requests();
        wait_until("two more token requests", READY_TIMEOUT, async || {
            (self.token_requests() >= before + 2).then_some(())
        })
        .await;
    }
}

async fn handle_request(
    url: &str,
    state: &Mutex<ProviderState>,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let (parts, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let body = String::from_utf8(body.to_vec()).unwrap();
    let mut state = state.lock();
    let (status, reply) = match parts.uri.path() {
        "/.well-known/openid-configuration" => {
            let discovery = json!({"issuer": url, "jwks_uri": format!("{url}/keys"),
                "authorization_endpoint": format!("{url}/authorize"),
                "token_endpoint": format!("{url}/token"), "scopes_supported": state.scopes,
                "authorization_response_iss_parameter_supported": state.sends_iss});
            (StatusCode::OK, discovery)
        }
        "/keys" => (StatusCode::OK, json!({"keys": [state.signer.public_jwk()]})),
        "/token" => {
            let authorization = parts.headers.get("authorization").map(|it| it.to_str().unwrap());
            state.authorization = authorization.unwrap_or_default().to_owned();
            state.token_response(url, &body)
        }
        path => panic!("unexpected request for {path}"),
    };
    let mut response = Response::new(Full::new(reply.to_string().into()));
    *response.status_mut() = status;
    response
}

impl ProviderState {
    fn token_response(&mut self, url: &str, form: &str) -> (StatusCode, Value) {
        if let Some(error) = &self.error {
            return (StatusCode::BAD_REQUEST, error.clone());
        }
        let param = |name: &str| {
            let mut pairs = form.split('&').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
        };
        // Also accept the previous refresh token, because a node that was stopped may have missed
        // the response with the newest one.
        let is_valid = param("refresh_token")
            .is_none_or(|it| it.parse().is_ok_and(|it: usize| it + 1 >= self.refresh_token));
        let Some(groups) = self.groups.as_ref().filter(|_| is_valid) else {
            return (StatusCode::BAD_REQUEST, json!({"error": "invalid_grant"}));
        };
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        let mut claims = json!({"iss": url, "aud": "console", "sub": "7",
            "preferred_username": "ada", "groups": groups, "nonce": param("code"), "exp": now + 60});
        let all = claims.as_object_mut().unwrap();
        all.extend(self.claims.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        let id_token = self.signer.sign(&claims);
        self.refresh_token += 1;
        self.last_redirect_uri = param("redirect_uri").unwrap_or_default();
        let refresh_token = self.refresh_token.to_string();
        (StatusCode::OK, json!({"id_token": id_token, "refresh_token": refresh_token}))
    }
}

/// Sends a login API request as the console does from a browser.
async fn login_request(auth_cluster: &AuthCluster, step: &str, json: &Value) -> (u16, Value) {
    let client = auth_cluster.cluster.client(0);
    let origin = format!("http://{}", client.address());
    let path = format!("/quorate/v1/login/{step}");
    let response =
        client.post_form(&path, &[("Origin", &origin)], &json.to_string()).await.unwrap();
    (response.status, serde_json::from_str(response.text()).unwrap())
}

/// A login that has begun and is waiting for its authorization code.
pub(crate) struct PendingLogin {
    /// The query of the authorization request.
    pub(crate) query: String,
    login_state: Value,
    redirect_uri: String,
}

pub(crate) async fn begin_login(auth_cluster: &AuthCluster, issuer: &str) -> PendingLogin {
    let (status, pending) = login_request(auth_cluster, "begin", &json!({"issuer": issuer})).await;
    assert_eq!(status, 200, "{pending}");
    let (_, query) = pending["address"].as_str().unwrap().split_once('?').unwrap();
    let redirect_uri = query.split('&').find_map(|pair| pair.strip_prefix("redirect_uri="));
    PendingLogin {
        query: query.to_owned(),
        login_state: pending["kept"].clone(),
        redirect_uri: redirect_uri.unwrap().to_owned(),
    }
}

/// Completes a login with an authorization code. `iss` is the issuer parameter of the authorization
/// response.
pub(crate) async fn finish_login(
    auth_cluster: &AuthCluster,
    pending: &PendingLogin,
    iss: Option<&str>,
) -> (u16, Value) {
    let login_state = &pending.login_state;
    let body = json!({"kept": login_state, "code": login_state["nonce"], "state": login_state["state"], "iss": iss});
    login_request(auth_cluster, "end", &body).await
}

pub(crate) async fn log_in(auth_cluster: &AuthCluster) -> String {
    let (status, response) =
        finish_login(auth_cluster, &begin_login(auth_cluster, "sso").await, None).await;
    assert_eq!((status, response["username"].as_str()), (200, Some("sso ada (7)")), "{response}");
    response["accessToken"].as_str().unwrap().to_owned()
}

pub(crate) async fn read_status(auth_cluster: &AuthCluster, token: &str) -> u16 {
    let header = [("accessToken", token)];
    auth_cluster.cluster.client(0).get_with(&config_path("dev", "a"), &header).await.unwrap().status
}

pub(crate) async fn wait_until_denied(auth_cluster: &AuthCluster, token: &str) {
    wait_until("the token to be rejected", READY_TIMEOUT, async || {
        (read_status(auth_cluster, token).await == 403).then_some(())
    })
    .await;
}

#[tokio::test]
async fn login_is_revoked_when_provider_removes_user() {
    let options = Options::default().with("--issuer-revalidate-interval", "1s");
    let mut auth_cluster = AuthCluster::start_with(1, options).await;
    let issuer = MockProvider::start(false).await;
    let added = issuer.add_to(&auth_cluster, "sso").await;
    assert!(added.contains("https://NODE/console/login/sso"), "{added}");
    let token = log_in(&auth_cluster).await;
    issuer.wait_for_refresh().await;
    assert_eq!(read_status(&auth_cluster, &token).await, 200);
    // The refresh token is replicated state, so it survives a restart.
    auth_cluster.cluster.node(0).stop().await;
    auth_cluster.cluster.node(0).start();
    auth_cluster.cluster.wait_ready().await;
    issuer.state.lock().groups = Some(vec!["new", "shop"]);
    issuer.wait_for_refresh().await;
    assert_eq!(read_status(&auth_cluster, &token).await, 200);

    let mut client = GrpcClient::set_up(auth_cluster.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    assert!(client.request_as(&token, "ConfigQueryRequest", &key).await.unwrap().is_success());
    issuer.state.lock().groups = None;
    wait_until_denied(&auth_cluster, &token).await;
    let closed = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY_TIMEOUT, closed).await;
    let audit = admin_ok(&auth_cluster.cluster, &["audit"]).await;
    assert!(audit.lines().any(|it| it.contains("login end") && it.contains("ada")), "{audit}");

    // The user is recreated and then removed from the group.
    issuer.state.lock().groups = Some(vec!["shop"]);
    let newer = log_in(&auth_cluster).await;
    issuer.wait_for_refresh().await;
    assert_eq!(
        [read_status(&auth_cluster, &token).await, read_status(&auth_cluster, &newer).await],
        [403, 200]
    );
    issuer.state.lock().groups = Some(vec!["other"]);
    wait_until_denied(&auth_cluster, &newer).await;
}

#[tokio::test]
#[ignore = "long-faults: waits for a token to expire"]
async fn browser_login_connection_closes_when_token_expires() {
    let auth_cluster =
        AuthCluster::start_with(1, Options::default().with("--token-ttl", "60s")).await;
    let issuer = MockProvider::start(false).await;
    issuer.add_to(&auth_cluster, "sso").await;
    let token = log_in(&auth_cluster).await;
    let mut client = GrpcClient::set_up(auth_cluster.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    assert!(client.request_as(&token, "ConfigQueryRequest", &key).await.unwrap().is_success());
    // `next_push` acknowledges the server's liveness probes while it waits for a push type that
    // never comes, so a missed probe cannot be what closes the connection.
    let closed = client.next_push("NoSuchRequest");
    within("the connection to close", READY_TIMEOUT * 3, closed).await.unwrap_err();
    assert_eq!(read_status(&auth_cluster, &token).await, 403);
}

/// Guards against the mix-up attack (RFC 9700, section 4.4), in which one provider sends users to
/// log in at another and then receives the resulting authorization code.
#[tokio::test]
async fn login_rejects_response_from_other_issuer() {
    let auth_cluster = AuthCluster::start(1).await;
    let console = format!("http://{}/console/login", auth_cluster.cluster.client(0).address());
    let console = console.replace(':', "%3A").replace('/', "%2F");
    let (sso, other, named) = (
        MockProvider::start(false).await,
        MockProvider::start(false).await,
        MockProvider::start(true).await,
    );
    sso.add_to(&auth_cluster, "sso").await;
    let pending = begin_login(&auth_cluster, "sso").await;
    assert_eq!(pending.redirect_uri, console, "a single provider uses the shared redirect URI");
    assert_eq!(finish_login(&auth_cluster, &pending, None).await.0, 200);
    other.add_to(&auth_cluster, "other").await;
    named.add_to(&auth_cluster, "named").await;

    let pending = begin_login(&auth_cluster, "sso").await;
    assert_eq!(pending.redirect_uri, format!("{console}%2Fsso"));
    for (iss, reason) in [(None, "(iss)"), (Some(&*other.url), "from a different issuer")] {
        let (status, response) = finish_login(&auth_cluster, &pending, iss).await;
        assert!(
            status == 403 && response["message"].as_str().unwrap().contains(reason),
            "{response}"
        );
    }
    // The node identifies the provider by the path of its redirect URI, and passes it to the
    // console in the `iss` parameter.
    let callback = async |path: &str| {
        auth_cluster.cluster.client(0).get_path(&format!("/console/login{path}")).await.unwrap()
    };
    let redirect = callback("/sso?code=c&state=s").await;
    let iss = sso.url.replace(':', "%3A").replace('/', "%2F");
    let next = format!("../login?code=c&state=s&iss={iss}");
    assert_eq!((redirect.status, redirect.header("location")), (302, Some(&*next)));
    assert!(
        redirect.header("cache-control").unwrap().contains("no-store"),
        "the redirect contains a code"
    );
    let forged = callback("/sso?iss=x&code=c").await;
    assert_eq!(forged.header("location"), Some(&*format!("../login?code=c&iss={iss}")));
    assert_eq!([callback("/sso").await.status, callback("?code=c").await.status], [200; 2]);
    assert_eq!(finish_login(&auth_cluster, &pending, Some(&sso.url)).await.0, 200);
    assert_eq!(sso.state.lock().last_redirect_uri, pending.redirect_uri);

    // A provider that always sends `iss` does not need its own redirect URI.
    let pending = begin_login(&auth_cluster, "named").await;
    assert_eq!(pending.redirect_uri, console);
    assert_eq!(finish_login(&auth_cluster, &pending, None).await.0, 403);
    assert_eq!(finish_login(&auth_cluster, &pending, Some(&named.url)).await.0, 200);
}
