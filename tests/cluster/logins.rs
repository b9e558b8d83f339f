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

use crate::harness::{GrpcClient, Options, READY, wait_until, within};
use crate::issuers::Signer;
use crate::rights::{Guarded, config, run};

/// The mock provider's state.
pub(crate) struct Known {
    signer: Signer,
    /// The groups of the only user, `ada`. `None` means that the user was deleted.
    groups: Option<Vec<&'static str>>,
    /// The newest refresh token. It and its predecessor are valid.
    refresh_token: usize,
    /// The `redirect_uri` of the last token request.
    returned_to: String,
    /// Whether the provider advertises the `iss` authorization response parameter.
    says_who: bool,
    /// `scopes_supported` of the discovery document.
    pub(crate) scopes: Vec<&'static str>,
    /// Claims that are added to, or replace those of, the ID token. `null` removes a claim.
    pub(crate) claims: Value,
    /// The `Authorization` header of the last token request.
    pub(crate) authorization: String,
    /// If set, every token request fails with this body.
    pub(crate) error: Option<Value>,
}

/// A mock OIDC provider. It serves requests until it is dropped.
pub(crate) struct Provider {
    pub(crate) url: String,
    pub(crate) known: Arc<Mutex<Known>>,
    accepting: JoinHandle<()>,
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Provider {
    pub(crate) async fn start(says_who: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let known = Arc::new(Mutex::new(Known {
            signer: Signer::ec("key"),
            groups: Some(vec!["shop"]),
            refresh_token: 0,
            returned_to: String::new(),
            says_who,
            scopes: Vec::new(),
            claims: json!({}),
            authorization: String::new(),
            error: None,
        }));
        let (its, shared) = (url.clone(), Arc::clone(&known));
        let tracker = TaskTracker::new();
        let accepting = tracker.spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let answer = service_fn(async |request| {
                    Ok::<_, Infallible>(answer(&its, &shared, request).await)
                });
                // Ignore clients that disconnect early.
                drop(http1::Builder::new().serve_connection(TokioIo::new(stream), answer).await);
            }
        });
        Self { url, known, accepting }
    }

    /// Configures this provider for logins by members of the group `shop`.
    pub(crate) async fn add_to(&self, guarded: &Guarded, name: &str) -> String {
        let add = ["issuer", "add", name, "--url", &self.url, "--audience", "console", "--login"];
        let more = ["--claim", "groups=shop", "--role", "developer"];
        run(&guarded.cluster, &[&add[..], &more].concat()).await
    }

    /// Returns the number of successful token requests.
    fn asked(&self) -> usize {
        self.known.lock().refresh_token
    }

    async fn asked_again(&self) {
        let before = self.asked();
        wait_until("two more token requests", READY, async || {
            (self.asked() >= before + 2).then_some(())
        })
        .await;
    }
}

async fn answer(
    url: &str,
    known: &Mutex<Known>,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let body = String::from_utf8(body.to_vec()).unwrap();
    let mut known = known.lock();
    let (status, told) = match head.uri.path() {
        "/.well-known/openid-configuration" => {
            let about = json!({"issuer": url, "jwks_uri": format!("{url}/keys"),
                "authorization_endpoint": format!("{url}/authorize"),
                "token_endpoint": format!("{url}/token"), "scopes_supported": known.scopes,
                "authorization_response_iss_parameter_supported": known.says_who});
            (StatusCode::OK, about)
        }
        "/keys" => (StatusCode::OK, json!({"keys": [known.signer.public()]})),
        "/token" => {
            let authorization = head.headers.get("authorization").map(|it| it.to_str().unwrap());
            known.authorization = authorization.unwrap_or_default().to_owned();
            known.tokens(url, &body)
        }
        path => panic!("unexpected request for {path}"),
    };
    let mut response = Response::new(Full::new(told.to_string().into()));
    *response.status_mut() = status;
    response
}

impl Known {
    fn tokens(&mut self, url: &str, form: &str) -> (StatusCode, Value) {
        if let Some(error) = &self.error {
            return (StatusCode::BAD_REQUEST, error.clone());
        }
        let of = |name: &str| {
            let mut pairs = form.split('&').filter_map(|pair| pair.split_once('='));
            pairs.find(|(known, _)| *known == name).map(|(_, value)| value.to_owned())
        };
        // The response to the previous request may have been lost when the node stopped.
        let is_known = of("refresh_token")
            .is_none_or(|it| it.parse().is_ok_and(|it: usize| it + 1 >= self.refresh_token));
        let Some(groups) = self.groups.as_ref().filter(|_| is_known) else {
            return (StatusCode::BAD_REQUEST, json!({"error": "invalid_grant"}));
        };
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        let mut claims = json!({"iss": url, "aud": "console", "sub": "7",
            "preferred_username": "ada", "groups": groups, "nonce": of("code"), "exp": now + 60});
        let all = claims.as_object_mut().unwrap();
        all.extend(self.claims.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        let id_token = self.signer.sign(&claims);
        self.refresh_token += 1;
        self.returned_to = of("redirect_uri").unwrap_or_default();
        let refresh_token = self.refresh_token.to_string();
        (StatusCode::OK, json!({"id_token": id_token, "refresh_token": refresh_token}))
    }
}

/// Sends a login API request as the console does from a browser.
async fn ask(guarded: &Guarded, what: &str, json: &Value) -> (u16, Value) {
    let client = guarded.cluster.client(0);
    let origin = format!("http://{}", client.address());
    let path = format!("/quorate/v1/login/{what}");
    let answer = client.post_form(&path, &[("Origin", &origin)], &json.to_string()).await.unwrap();
    (answer.status, serde_json::from_str(answer.text()).unwrap())
}

/// A login in progress, with its redirect URI.
pub(crate) struct Begun {
    /// The query of the authorization request.
    pub(crate) query: String,
    kept: Value,
    redirect_uri: String,
}

pub(crate) async fn begin(guarded: &Guarded, issuer: &str) -> Begun {
    let (status, begun) = ask(guarded, "begin", &json!({"issuer": issuer})).await;
    assert_eq!(status, 200, "{begun}");
    let (_, query) = begun["address"].as_str().unwrap().split_once('?').unwrap();
    let redirect_uri = query.split('&').find_map(|pair| pair.strip_prefix("redirect_uri="));
    Begun {
        query: query.to_owned(),
        kept: begun["kept"].clone(),
        redirect_uri: redirect_uri.unwrap().to_owned(),
    }
}

/// Completes a login with an authorization code. `iss` is the issuer parameter of the authorization
/// response.
pub(crate) async fn end(guarded: &Guarded, begun: &Begun, iss: Option<&str>) -> (u16, Value) {
    let kept = &begun.kept;
    let end = json!({"kept": kept, "code": kept["nonce"], "state": kept["state"], "iss": iss});
    ask(guarded, "end", &end).await
}

pub(crate) async fn log_in(guarded: &Guarded) -> String {
    let (status, told) = end(guarded, &begin(guarded, "sso").await, None).await;
    assert_eq!((status, told["username"].as_str()), (200, Some("sso ada (7)")), "{told}");
    told["accessToken"].as_str().unwrap().to_owned()
}

pub(crate) async fn reads(guarded: &Guarded, token: &str) -> u16 {
    let header = [("accessToken", token)];
    guarded.cluster.client(0).get_with(&config("dev", "a"), &header).await.unwrap().status
}

pub(crate) async fn is_kept_out(guarded: &Guarded, token: &str) {
    wait_until("the token to be rejected", READY, async || {
        (reads(guarded, token).await == 403).then_some(())
    })
    .await;
}

#[tokio::test]
async fn who_is_removed_at_an_issuer_is_kept_out_here() {
    let options = Options::default().with("--issuer-ask-every", "1s");
    let mut guarded = Guarded::start_with(1, options).await;
    let issuer = Provider::start(false).await;
    let added = issuer.add_to(&guarded, "sso").await;
    assert!(added.contains("https://NODE/console/login/sso"), "{added}");
    let token = log_in(&guarded).await;
    issuer.asked_again().await;
    assert_eq!(reads(&guarded, &token).await, 200);
    // The refresh token is replicated state, so it survives a restart.
    guarded.cluster.node(0).stop().await;
    guarded.cluster.node(0).start();
    guarded.cluster.ready().await;
    issuer.known.lock().groups = Some(vec!["new", "shop"]);
    issuer.asked_again().await;
    assert_eq!(reads(&guarded, &token).await, 200);

    let mut client = GrpcClient::set_up(guarded.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    assert!(client.ask_as(&token, "ConfigQueryRequest", &key).await.unwrap().is_success());
    issuer.known.lock().groups = None;
    is_kept_out(&guarded, &token).await;
    let over = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY, over).await;
    let audit = run(&guarded.cluster, &["audit"]).await;
    assert!(audit.lines().any(|it| it.contains("login end") && it.contains("ada")), "{audit}");

    // The user is recreated and then removed from the group.
    issuer.known.lock().groups = Some(vec!["shop"]);
    let newer = log_in(&guarded).await;
    issuer.asked_again().await;
    assert_eq!([reads(&guarded, &token).await, reads(&guarded, &newer).await], [403, 200]);
    issuer.known.lock().groups = Some(vec!["other"]);
    is_kept_out(&guarded, &newer).await;
}

#[tokio::test]
#[ignore = "long: waits for a token to expire"]
async fn browser_login_connection_closes_when_token_expires() {
    let guarded = Guarded::start_with(1, Options::default().with("--token-ttl", "60s")).await;
    let issuer = Provider::start(false).await;
    issuer.add_to(&guarded, "sso").await;
    let token = log_in(&guarded).await;
    let mut client = GrpcClient::set_up(guarded.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    assert!(client.ask_as(&token, "ConfigQueryRequest", &key).await.unwrap().is_success());
    // Acknowledging the server's probes leaves it no other reason to close the connection.
    let closed = client.pushed("NoSuchRequest");
    within("the connection to close", READY * 3, closed).await.unwrap_err();
    assert_eq!(reads(&guarded, &token).await, 403);
}

/// Mix-up attack: one provider could send users to log in at another and receive the resulting code
/// (RFC 9700 §4.4).
#[tokio::test]
async fn an_answer_of_one_issuer_is_not_taken_for_another() {
    let guarded = Guarded::start(1).await;
    let console = format!("http://{}/console/login", guarded.cluster.client(0).address());
    let console = console.replace(':', "%3A").replace('/', "%2F");
    let (sso, other, named) =
        (Provider::start(false).await, Provider::start(false).await, Provider::start(true).await);
    sso.add_to(&guarded, "sso").await;
    let begun = begin(&guarded, "sso").await;
    assert_eq!(begun.redirect_uri, console, "a single provider uses the shared redirect URI");
    assert_eq!(end(&guarded, &begun, None).await.0, 200);
    other.add_to(&guarded, "other").await;
    named.add_to(&guarded, "named").await;

    let begun = begin(&guarded, "sso").await;
    assert_eq!(begun.redirect_uri, format!("{console}%2Fsso"));
    for (iss, why) in [(None, "(iss)"), (Some(&*other.url), "from a different issuer")] {
        let (status, told) = end(&guarded, &begun, iss).await;
        assert!(status == 403 && told["message"].as_str().unwrap().contains(why), "{told}");
    }
    // A provider's own redirect URI determines the `iss` that is passed to the console.
    let come_back = async |path: &str| {
        guarded.cluster.client(0).get_path(&format!("/console/login{path}")).await.unwrap()
    };
    let sent_on = come_back("/sso?code=c&state=s").await;
    let iss = sso.url.replace(':', "%3A").replace('/', "%2F");
    let next = format!("/console/login?code=c&state=s&iss={iss}");
    assert_eq!((sent_on.status, sent_on.header("location")), (302, Some(&*next)));
    assert!(
        sent_on.header("cache-control").unwrap().contains("no-store"),
        "the redirect contains a code"
    );
    let forged = come_back("/sso?iss=x&code=c").await;
    assert_eq!(forged.header("location"), Some(&*format!("/console/login?code=c&iss={iss}")));
    assert_eq!([come_back("/sso").await.status, come_back("?code=c").await.status], [200; 2]);
    assert_eq!(end(&guarded, &begun, Some(&sso.url)).await.0, 200);
    assert_eq!(sso.known.lock().returned_to, begun.redirect_uri);

    // A provider that always sends `iss` does not need its own redirect URI.
    let begun = begin(&guarded, "named").await;
    assert_eq!(begun.redirect_uri, console);
    assert_eq!(end(&guarded, &begun, None).await.0, 403);
    assert_eq!(end(&guarded, &begun, Some(&named.url)).await.0, 200);
}
