//! The console's session cookie: its attributes, where it is valid, and what ends it.

use serde_json::{Value, json};

use super::fixture::{AuthCluster, PASSWORD, admin_ok, config_path};
use super::oidc_login::MockProvider;
use crate::harness::{Client, Options, READY_TIMEOUT, TestResponse, wait_until, wait_until_eq};

const SESSION: &str = "/quorate/v1/session";
const ME: &str = "/quorate/v1/me";

/// A simulated browser tab of the console: its URL path prefix, its logged-in user and the session
/// cookie.
#[derive(Clone, Default)]
pub(super) struct Tab {
    prefix: &'static str,
    user: String,
    cookie: String,
}

fn body(response: &TestResponse) -> Value {
    serde_json::from_str(response.text()).unwrap()
}

impl Tab {
    fn console_header(&self) -> String {
        format!("prefix={}&user={}", self.prefix, self.user.replace(' ', "+"))
    }

    async fn post(&self, client: &Client, scheme: &str, path: &str, json: &Value) -> TestResponse {
        let origin = format!("{scheme}://{}", client.address());
        let headers = [("Quorate-Console", &*self.console_header()), ("Origin", &*origin)];
        client.post_form(path, &headers, &json.to_string()).await.unwrap()
    }

    /// Stores the result of a login, which must not reveal a token.
    fn accept(&mut self, response: &TestResponse) {
        assert_eq!(response.status, 200, "{response:?}");
        assert_eq!(response.header("authorization"), None);
        let fields = body(response);
        let mut names: Vec<_> = fields.as_object().unwrap().keys().collect();
        names.sort();
        assert_eq!(names, ["cluster", "user"]);
        fields["user"].as_str().unwrap().clone_into(&mut self.user);
        let (cookie, _) = response.header("set-cookie").unwrap().split_once(';').unwrap();
        cookie.clone_into(&mut self.cookie);
    }

    async fn try_log_in(&self, client: &Client, scheme: &str, user: &str) -> TestResponse {
        self.post(client, scheme, SESSION, &json!({"username": user, "password": PASSWORD})).await
    }

    pub(super) async fn log_in(client: &Client, user: &str) -> Self {
        let mut tab = Self::default();
        tab.accept(&tab.try_log_in(client, "http", user).await);
        tab
    }

    async fn send(&self, client: &Client, method: &str, path: &str) -> TestResponse {
        let headers = [("Quorate-Console", &*self.console_header()), ("Cookie", &*self.cookie)];
        client.call_with(method, path, &headers).await.unwrap()
    }

    pub(super) async fn status(&self, client: &Client) -> u16 {
        self.send(client, "GET", ME).await.status
    }

    async fn wait_for_status(&self, clients: &[Client], expected: u16) {
        for client in clients {
            wait_until_eq(expected, || self.status(client)).await;
        }
    }

    fn cookie_name(&self) -> &str {
        self.cookie.split_once('=').unwrap().0
    }
}

#[tokio::test]
async fn cookie_is_http_only_strict_scoped_and_secure_over_tls() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    let mut names = Vec::new();
    for (scheme, prefix, attributes) in [
        ("http", "", "HttpOnly; SameSite=Strict; Path=/"),
        ("http", "/tools/nacos", "HttpOnly; SameSite=Strict; Path=/tools/nacos/"),
        ("https", "", "HttpOnly; SameSite=Strict; Secure; Path=/"),
    ] {
        let mut tab = Tab { prefix, ..Tab::default() };
        let response = tab.try_log_in(client, scheme, "dev").await;
        tab.accept(&response);
        assert_eq!(response.header("set-cookie").unwrap().split_once("; ").unwrap().1, attributes);
        assert!(response.header("cache-control").unwrap().contains("no-store"));
        assert_eq!(tab.cookie.starts_with("__Secure-"), scheme == "https");
        assert_eq!(body(&tab.send(client, "GET", ME).await)["user"], "dev");
        assert!(!names.contains(&tab.cookie_name().to_owned()), "{}", tab.cookie);
        names.push(tab.cookie_name().to_owned());
    }
    let injected = Tab { prefix: "/a%3BDomain=example.com", ..Tab::default() };
    let wrong_password = json!({"username": "dev", "password": "wrong"});
    for (response, code) in [
        (injected.try_log_in(client, "http", "dev").await, "cross_site"),
        (
            Tab::default().post(client, "http", SESSION, &wrong_password).await,
            "invalid_credentials",
        ),
    ] {
        assert_eq!((response.status, response.header("quorate-error")), (403, Some(code)));
        assert_eq!(response.header("set-cookie"), None);
    }
}

#[tokio::test]
async fn cookie_is_valid_only_for_same_origin_console_requests() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    let tab = Tab::log_in(client, "dev").await;
    let (header, origin) = (tab.console_header(), format!("http://{}", client.address()));
    let (console, cookie) = (("Quorate-Console", &*header), ("Cookie", &*tab.cookie));
    let (_, value) = tab.cookie.split_once('=').unwrap();
    let (_, sealed) = value.split_once('.').unwrap();
    let (bearer, sealed_bearer) = (format!("Bearer {value}"), format!("Bearer {sealed}"));
    let token_cookie = format!("{}=1.{}", tab.cookie_name(), auth.token("dev"));
    let among_others = format!("a=é; {}; b", tab.cookie);
    let publish = format!("{}&content=y", config_path("dev", "a"));
    for (headers, status) in [
        (vec![console, cookie], 200),
        (vec![console, ("Cookie", &*among_others)], 200),
        (vec![console, cookie, ("Origin", &*origin)], 200),
        (vec![console, cookie, ("Sec-Fetch-Site", "same-origin")], 200),
        // The cookie is valid even if a proxy adds its own Basic `Authorization` header.
        (vec![console, cookie, ("Authorization", "Basic YTpi")], 200),
        (vec![cookie], 403),
        (vec![console], 403),
        (vec![console, cookie, ("Origin", "http://127.0.0.1:1")], 403),
        (vec![console, cookie, ("Sec-Fetch-Site", "same-site")], 403),
        (vec![console, cookie, ("Sec-Fetch-Site", "cross-site")], 403),
        (vec![("Quorate-Console", "prefix=&user=nacos"), cookie], 403),
        (vec![("Quorate-Console", "prefix="), cookie], 403),
        (vec![("Authorization", &*bearer)], 403),
        (vec![("Authorization", &*sealed_bearer)], 403),
        (vec![("accessToken", value)], 403),
        (vec![("accessToken", sealed)], 403),
        (vec![console, ("Cookie", &*token_cookie)], 403),
    ] {
        for (method, path) in [("GET", ME), ("POST", &*publish)] {
            let response = client.call_with(method, path, &headers).await.unwrap();
            assert_eq!(response.status, status, "{method} {headers:?}");
        }
    }
    let exchange = tab.send(client, "POST", "/v3/auth/user/login").await;
    assert_eq!(exchange.status, 400, "a session cannot be exchanged for a token");
    let preflight = [("Origin", "http://127.0.0.1:1"), ("Access-Control-Request-Method", "POST")];
    let preflight = client.call_with("OPTIONS", SESSION, &preflight).await.unwrap();
    assert_eq!(preflight.header("access-control-allow-origin"), None);
    // Another site can neither log the user in nor out.
    for method in ["POST", "DELETE"] {
        assert_eq!(client.call_with(method, SESSION, &[cookie]).await.unwrap().status, 400);
        let headers = [console, cookie, ("Sec-Fetch-Site", "same-site")];
        assert_eq!(client.call_with(method, SESSION, &headers).await.unwrap().status, 403);
    }
    assert_eq!(tab.status(client).await, 200);
}

#[tokio::test]
async fn logout_ends_only_that_session_on_all_nodes() {
    let mut auth = AuthCluster::start(3).await;
    let clients = auth.cluster.clients();
    let (tab, other) =
        (Tab::log_in(&clients[0], "dev").await, Tab::log_in(&clients[0], "dev").await);
    tab.wait_for_status(&clients, 200).await;
    let stale = Tab { user: "one".to_owned(), ..tab.clone() };
    assert_eq!(stale.send(&clients[1], "DELETE", SESSION).await.header("set-cookie"), None);
    assert_eq!(tab.status(&clients[1]).await, 200, "another user's tab cannot end the session");

    let response = tab.send(&clients[1], "DELETE", SESSION).await;
    let removal = response.header("set-cookie").unwrap();
    assert!(removal.starts_with(&format!("{}=;", tab.cookie_name())), "{removal}");
    assert!(response.status == 200 && removal.contains("Max-Age=0"), "{response:?}");
    assert_eq!(tab.status(&clients[1]).await, 403);
    tab.wait_for_status(&clients, 403).await;
    assert_eq!(body(&tab.send(&clients[2], "GET", SESSION).await)["user"], Value::Null);
    wait_until("the audit record", READY_TIMEOUT, async || {
        admin_ok(&auth.cluster, &["audit"]).await.contains("logout").then_some(())
    })
    .await;

    auth.cluster.kill_all();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    let clients = auth.cluster.clients();
    other.wait_for_status(&clients, 200).await;
    tab.wait_for_status(&clients, 403).await;
}

#[tokio::test]
async fn session_ends_with_its_credential() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    admin_ok(&auth.cluster, &["role", "grant", "anonymous", "dev:*:*", "r"]).await;
    let kept = Tab::log_in(client, "nacos").await;
    admin_ok(&auth.cluster, &["auth", "rotate-keys"]).await;
    for (user, change) in [
        ("dev", &["user", "disable", "dev"][..]),
        ("dev", &["user", "password", "dev", "--generate"]),
        ("one", &["user", "remove", "one"]),
    ] {
        let tab = Tab::log_in(client, user).await;
        assert_eq!(body(&tab.send(client, "GET", SESSION).await)["user"], user);
        admin_ok(&auth.cluster, change).await;
        admin_ok(&auth.cluster, &["user", "enable", "dev"]).await;
        // An ended session does not fall back to the anonymous role.
        let response = tab.send(client, "GET", &config_path("dev", "a")).await;
        assert_eq!(response.header("quorate-error"), Some("unauthenticated"), "{change:?}");
        assert_eq!(body(&tab.send(client, "GET", SESSION).await)["user"], Value::Null);
    }
    assert_eq!(kept.status(client).await, 200);
}

#[tokio::test]
#[ignore = "long-faults: waits for a token to expire"]
async fn session_expires_with_token_ttl() {
    let auth = AuthCluster::start_with(1, Options::default().with("--token-ttl", "60s")).await;
    let client = auth.cluster.client(0);
    let tab = Tab::log_in(client, "dev").await;
    assert_eq!(tab.status(client).await, 200);
    wait_until("the expiry", READY_TIMEOUT * 3, async || {
        (tab.status(client).await == 403).then_some(())
    })
    .await;
}

#[tokio::test]
async fn session_and_login_work_without_quorum() {
    let mut auth = AuthCluster::start(3).await;
    let client = auth.cluster.client(0).clone();
    let tab = Tab::log_in(&client, "dev").await;
    auth.cluster.node(1).kill();
    auth.cluster.node(2).kill();
    wait_until_eq(false, || client.is_ready()).await;
    for tab in [&tab, &Tab::log_in(&client, "dev").await] {
        assert_eq!(tab.send(&client, "GET", &config_path("dev", "a")).await.text(), "x");
    }
    let response = tab.send(&client, "DELETE", SESSION).await;
    let code = response.header("quorate-error").unwrap();
    assert!(["no_leader", "no_quorum", "outcome_unknown"].contains(&code), "{response:?}");
    assert!(response.header("set-cookie").unwrap().contains("Max-Age=0"), "{response:?}");
}

#[tokio::test]
async fn clusters_on_one_host_use_different_cookies() {
    let first = AuthCluster::start(1).await;
    let home = tempfile::tempdir().unwrap();
    let mut second = first.cluster.prepare_second(&AuthCluster::options(&home, Options::default()));
    second.start_all();
    second.wait_ready().await;
    let second = AuthCluster::from_cluster(second, home).await;
    let clients = [first.cluster.client(0), second.cluster.client(0)];
    let (one, other) = (Tab::log_in(clients[0], "dev").await, Tab::log_in(clients[1], "dev").await);
    assert_ne!(one.cookie_name(), other.cookie_name());
    let both = Tab { cookie: format!("{}; {}", one.cookie, other.cookie), ..one.clone() };
    let response = both.send(clients[0], "DELETE", SESSION).await;
    assert_eq!(response.headers.get_all("set-cookie").iter().count(), 1);
    assert_eq!([both.status(clients[0]).await, both.status(clients[1]).await], [403, 200]);
}

#[tokio::test]
async fn oidc_login_sets_cookie_and_uses_prefix() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    let provider = MockProvider::start(false).await;
    provider.add_to(&auth, "sso").await;
    let mut tab = Tab { prefix: "/nacos", ..Tab::default() };
    let issuer = json!({"issuer": "sso"});
    let begun = body(&tab.post(client, "http", "/nacos/quorate/v1/login/begin", &issuer).await);
    assert!(begun["address"].as_str().unwrap().contains("%2Fnacos%2Fconsole%2Flogin&"), "{begun}");
    let kept = &begun["kept"];
    let callback = json!({"kept": kept, "code": kept["nonce"], "state": kept["state"]});
    tab.accept(&tab.post(client, "http", "/nacos/quorate/v1/login/end", &callback).await);
    assert_eq!((&*tab.user, tab.status(client).await), ("sso ada (7)", 200));
    admin_ok(&auth.cluster, &["issuer", "remove", "sso"]).await;
    assert_eq!(tab.status(client).await, 403);
}
