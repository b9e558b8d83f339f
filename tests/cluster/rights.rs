//! Authentication and authorization with access control enforced, and the shared fixture for such
//! tests.

use std::net::Ipv4Addr;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{
    Client, Cluster, GrpcClient, Options, Printed, READY, quorate, wait_until, within,
};

/// The error messages for an unauthenticated caller and for a caller without permission.
pub(crate) const NOBODY: &str =
    "Code: 401, Message: User not found! Please check user exist or password is right!.";
pub(crate) const FORBIDDEN: &str = "Code: 403, Message: authorization failed!.";
pub(crate) const PASSWORD: &str = "S3cret!x";
pub(crate) const SECRET: &str = "a secret of all nodes";

/// A cluster with access control enforced. `nacos` is an administrator, `dev` can read and write
/// the namespace `dev`, and `one` can read a single config in `prod`.
pub(crate) struct Guarded {
    pub(crate) cluster: Cluster,
    tokens: Vec<(&'static str, String)>,
    /// Holds the cluster secret file.
    _home: TempDir,
}

pub(crate) async fn run(cluster: &Cluster, words: &[&str]) -> String {
    operate(cluster, words).await.done()
}

pub(crate) async fn operate(cluster: &Cluster, words: &[&str]) -> Printed {
    let server = format!("http://{}", cluster.client(0).address());
    let data = cluster.nodes()[0].data();
    let (group, rest) = words.split_first().expect("words");
    let reach = [*group, "--server", &server, "--data-dir", data.to_str().expect("a text")];
    quorate(&[&reach, rest].concat()).await
}

pub(crate) async fn log_in(client: &Client, name: &str, password: &str) -> Option<String> {
    let path = format!("/nacos/v1/auth/users/login?username={name}&password={password}");
    let answer = client.call("POST", &path).await.expect("an answer");
    let body: Value = serde_json::from_str(answer.text()).ok()?;
    Some(body["accessToken"].as_str()?.to_owned())
}

impl Guarded {
    pub(crate) async fn start(count: usize) -> Self {
        Self::start_with(count, Options::default()).await
    }

    pub(crate) async fn start_with(count: usize, options: Options) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        let options = Self::options(&home, options);
        Self::of(Cluster::start_with(count, &options).await, home).await
    }

    /// Adds the flags that enforce access control, and writes the cluster secret into `home`.
    pub(crate) fn options(home: &TempDir, options: Options) -> Options {
        let secret = home.path().join("secret");
        std::fs::write(&secret, SECRET).expect("a file");
        let secret = secret.to_str().expect("a text");
        options.with("--auth", "enforce").with("--cluster-secret-file", secret)
    }

    /// Creates the test users, roles and configs in a new cluster.
    pub(crate) async fn of(cluster: Cluster, home: TempDir) -> Self {
        let file = home.path().join("password");
        std::fs::write(&file, PASSWORD).expect("a file");
        let file = file.to_str().expect("a text");
        run(&cluster, &["user", "add", "nacos", "--admin", "--password-file", file]).await;
        for (user, role, resource, actions) in [
            ("dev", "developer", "dev:*:*", "rw"),
            ("one", "reader", "prod:orders:config/app.yml", "r"),
        ] {
            run(&cluster, &["user", "add", user, "--password-file", file]).await;
            run(&cluster, &["role", "grant", role, resource, actions]).await;
            run(&cluster, &["role", "bind", role, user]).await;
        }
        let mut tokens = vec![("", String::new())];
        for user in ["nacos", "dev", "one"] {
            let token = log_in(cluster.client(0), user, PASSWORD).await;
            tokens.push((user, token.expect("a token")));
        }
        let this = Self { cluster, tokens, _home: home };
        for (namespace, data_id) in [("prod", "app.yml"), ("prod", "other"), ("dev", "a")] {
            let path = config(namespace, data_id);
            assert_eq!(this.ask("nacos", "POST", &format!("{path}&content=x")).await.0, 200);
        }
        this
    }

    pub(crate) fn token(&self, user: &str) -> &str {
        &self.tokens.iter().find(|(name, _)| *name == user).expect("a user").1
    }

    /// Sends a request as `user`, and returns the status and body.
    pub(crate) async fn ask(&self, user: &str, method: &str, path: &str) -> (u16, String) {
        let token = self.token(user);
        let headers = [("accessToken", token)];
        let headers = if token.is_empty() { &[][..] } else { &headers };
        let answer = self.cluster.client(0).call_with(method, path, headers).await;
        let answer = answer.expect("an answer");
        // Export responses are binary.
        (answer.status, String::from_utf8_lossy(&answer.body).into_owned())
    }

    pub(crate) async fn is_refused(&self, user: &str, method: &str, path: &str, why: &str) {
        let (status, text) = self.ask(user, method, path).await;
        assert!(status == 403 && text.contains(why), "{user} {method} {path}: {status} {text}");
    }
}

pub(crate) fn config(namespace: &str, data_id: &str) -> String {
    let group = if namespace == "prod" { "orders" } else { "g" };
    format!("/nacos/v1/cs/configs?dataId={data_id}&group={group}&tenant={namespace}")
}

/// Checks 5, 12, 14 and 15. gRPC is covered by a separate test below.
#[tokio::test]
async fn a_key_is_judged_whatever_the_dialect() {
    let guarded = Guarded::start(1).await;
    let names = "groupName=orders&dataId=app.yml";
    let instance = "serviceName=s&ip=127.0.0.1&port=80";
    for (method, path) in [
        ("GET", config("prod", "app.yml")),
        ("POST", format!("{}&content=y", config("prod", "app.yml"))),
        ("DELETE", config("prod", "app.yml")),
        ("GET", "/nacos/v2/cs/config?dataId=app.yml&group=orders&namespaceId=prod".to_owned()),
        ("POST", format!("/nacos/v2/cs/config?{names}&group=orders&namespaceId=prod&content=y")),
        ("GET", format!("/nacos/v3/client/cs/config?{names}&namespaceId=prod")),
        ("POST", format!("/nacos/v3/admin/cs/config?{names}&namespaceId=prod&content=y")),
        ("POST", format!("/v3/console/cs/config?{names}&namespaceId=prod&content=y")),
        ("GET", format!("/nacos/v1/cs/history?search=accurate&{names}&group=orders&tenant=prod")),
        ("POST", format!("/nacos/v1/ns/instance?{instance}&namespaceId=prod")),
        ("PUT", format!("/nacos/v1/ns/instance/beat?{instance}&namespaceId=prod")),
        ("GET", format!("/nacos/v1/ns/instance/list?{instance}&namespaceId=prod")),
        ("POST", format!("/nacos/v3/client/ns/instance?{instance}&namespaceId=prod")),
        ("POST", format!("/nacos/v3/admin/ns/service?{instance}&namespaceId=prod")),
        ("GET", "/nacos/v3/auth/user/list?pageNo=1&pageSize=9".to_owned()),
        ("POST", "/nacos/v3/auth/user?username=x&password=y".to_owned()),
        ("PUT", "/nacos/v3/auth/user?username=nacos&newPassword=x".to_owned()),
        ("POST", "/nacos/v1/auth/users/?username=x&password=y".to_owned()),
    ] {
        guarded.is_refused("dev", method, &path, FORBIDDEN).await;
        guarded.is_refused("", method, &path, NOBODY).await;
    }
    let (_, kept) = guarded.ask("nacos", "GET", &config("prod", "app.yml")).await;
    assert_eq!(kept, "x");
    // With conflicting namespace parameters, the write goes to the namespace that was authorized.
    let twice = format!("{}&content=y&tenant=prod&namespaceId=prod", config("dev", "b"));
    assert_eq!(guarded.ask("dev", "POST", &twice).await.0, 200);
    assert_eq!(guarded.ask("nacos", "GET", &config("prod", "b")).await.0, 404);
    // Users can change their own password.
    let own = "/nacos/v3/auth/user?username=dev&newPassword=other";
    assert!(guarded.ask("dev", "PUT", own).await.1.contains("update user ok!"));
    guarded.is_refused("dev", "GET", &config("dev", "a"), "token expired!").await;
}

/// Checks 3, 4, 8, 10 and 22.
#[tokio::test]
async fn headers_that_anybody_can_send_grant_nothing() {
    let guarded = Guarded::start(1).await;
    let client = guarded.cluster.client(0);
    let token = guarded.token("dev");
    for header in [
        ("User-Agent", "Nacos-Server"),
        ("serverIdentity", "security"),
        ("Cookie", &*format!("accessToken={token}")),
        ("X-Forwarded-For", "127.0.0.1"),
    ] {
        for method in ["GET", "POST"] {
            let path = format!("{}&content=y", config("dev", "a"));
            let answer = client.call_with(method, &path, &[header]).await.unwrap();
            let is_refused = answer.status == 403 && answer.text().contains(NOBODY);
            assert!(is_refused, "{method} {header:?}: {answer:?}");
        }
    }
    let (_, rest) = token.split_once('.').unwrap();
    let last = |letter: char| letter.is_ascii();
    for (token, why) in [
        (format!("eyJhbGciOiJub25lIn0.{rest}"), "unsupported signature algorithm"),
        (format!("{}x", token.strip_suffix(last).unwrap()), "Invalid signature"),
        ("xyz".to_owned(), "token invalid!"),
        // A token for `nacos`, signed with a key from the Nacos documentation.
        (
            "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJuYWNvcyIsImV4cCI6NDEwMjQ0NDgwMH0.\
             f1zl3RiDjLY_Pq5GTM-GPv7l2h_TXxGBVBfrDtSPrkg"
                .to_owned(),
            "Code: 401, Message: Invalid signature.",
        ),
    ] {
        let header = ("Authorization", &*format!("Bearer {token}"));
        let answer = client.get_with(&config("dev", "a"), &[header]).await.unwrap();
        assert!(answer.status == 403 && answer.text().contains(why), "{token}: {answer:?}");
    }
}

/// Checks 13, 23 and 51.
#[tokio::test]
async fn lists_show_what_the_caller_may_read() {
    let guarded = Guarded::start(1).await;
    let search = "/nacos/v1/cs/configs?search=blur&dataId=&group=&pageNo=1&pageSize=9&tenant=prod";
    let count = async |user| {
        let (status, text) = guarded.ask(user, "GET", search).await;
        let page: Value = serde_json::from_str(&text).unwrap();
        (status, page["totalCount"].as_u64().unwrap())
    };
    assert_eq!([count("nacos").await, count("one").await], [(200, 2), (200, 1)]);
    assert_eq!(count("dev").await, (200, 0));
    assert_eq!(guarded.ask("one", "GET", &config("prod", "app.yml")).await.0, 200);
    guarded.is_refused("one", "GET", &config("prod", "other"), FORBIDDEN).await;
    let publish = format!("{}&content=y", config("prod", "app.yml"));
    guarded.is_refused("one", "POST", &publish, FORBIDDEN).await;
    let (_, text) = guarded.ask("dev", "GET", "/nacos/v1/console/namespaces").await;
    let namespaces: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(
        namespaces["data"],
        json!([]),
        "the user has no permission in any existing namespace"
    );
    let made = "/nacos/v1/console/namespaces?customNamespaceId=dev&namespaceName=dev";
    assert_eq!(guarded.ask("nacos", "POST", made).await.1, "true");
    for path in ["/nacos/v1/console/namespaces", "/nacos/v2/console/namespace/list"] {
        let (_, text) = guarded.ask("dev", "GET", path).await;
        assert!(text.contains("\"dev\"") && !text.contains("\"public\""), "{text}");
    }
    // A batch is authorized as a whole.
    let part = |namespace: &str| json!({"publish": {"namespace": namespace, "group": "g", "dataId": "c", "content": "y"}});
    let body = json!({"changes": [part("dev"), part("prod")]}).to_string();
    let path = format!("/quorate/v1/changes?accessToken={}", guarded.token("dev"));
    let answer = guarded.cluster.client(0).post_json(&path, &body).await.unwrap();
    assert!(answer.status == 403 && answer.text().contains(FORBIDDEN), "{answer:?}");
    assert_eq!(guarded.ask("nacos", "GET", &config("dev", "c")).await.0, 404);
}

/// Checks 39 and 40.
#[tokio::test]
async fn tokens_end_with_their_password_and_their_user_at_every_node() {
    let guarded = Guarded::start(3).await;
    let cluster = &guarded.cluster;
    let path = config("dev", "a");
    let of = async |token: &str| {
        let mut seen = Vec::new();
        for client in cluster.clients() {
            let answer = client.get_with(&path, &[("accessToken", token)]).await.unwrap();
            seen.push(answer.status);
        }
        seen
    };
    let old = guarded.token("dev");
    wait_until("all nodes to accept the token", READY, async || {
        (of(old).await == [200; 3]).then_some(())
    })
    .await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("password");
    std::fs::write(&file, "another").unwrap();
    let file = file.to_str().unwrap();
    let change = ["user", "password", "dev", "--password-file", file];
    run(cluster, &[&change[..], &["--overlap", "1h"]].concat()).await;
    assert_eq!(of(old).await, [200; 3], "the old token is valid during the overlap");
    let log_in_there = async || log_in(cluster.client(1), "dev", "another").await;
    let new = wait_until("the new password at another node", READY, log_in_there).await;
    run(cluster, &change).await;
    wait_until("the old token to be rejected", READY, async || {
        (of(old).await == [403; 3]).then_some(())
    })
    .await;
    let newest = log_in(cluster.client(2), "dev", "another").await.unwrap();
    for _ in 0..2 {
        run(cluster, &["auth", "rotate-keys"]).await;
    }
    assert_eq!(of(&newest).await, [200; 3], "tokens signed with a previous key stay valid");
    run(cluster, &["user", "remove", "dev"]).await;
    for token in [&new, &newest] {
        wait_until("the token to be rejected", READY, async || {
            (of(token).await == [403; 3]).then_some(())
        })
        .await;
    }
    assert_eq!(log_in(cluster.client(0), "dev", "another").await, None);
}

/// Check 55. `interop` covers real clients.
#[tokio::test]
async fn an_api_token_is_a_password_too() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    run(cluster, &["user", "add", "ci", "--generate"]).await;
    run(cluster, &["role", "bind", "developer", "ci"]).await;
    let token = run(cluster, &["token", "add", "ci", "--expires", "1h"]).await;
    let token = token.trim();
    let client = cluster.client(0);
    let read = async |headers: &[(&str, &str)]| {
        client.get_with(&config("dev", "a"), headers).await.unwrap().status
    };
    assert_eq!(read(&[("Authorization", &format!("Bearer {token}"))]).await, 200);
    assert_eq!(read(&[("username", "ci"), ("password", token)]).await, 200);
    assert_eq!(
        read(&[("username", "dev"), ("password", token)]).await,
        403,
        "the token belongs to another user"
    );
    let login = log_in(client, "ci", token).await.unwrap();
    assert_eq!(read(&[("accessToken", &login)]).await, 200);
    let listed = run(cluster, &["token", "--json", "list"]).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let id = token.split('_').nth(1).unwrap();
    let row = listed["tokens"].as_array().unwrap().iter().find(|it| it["id"] == id);
    let row = row.unwrap_or_else(|| panic!("{listed}"));
    // The token expires in an hour and was just used.
    let left = row["until"].as_u64().unwrap() - row["used"].as_u64().unwrap();
    assert!((3000..=3600).contains(&left), "{row}");
    assert!(!listed.to_string().contains(token));
    run(cluster, &["token", "revoke", id]).await;
    assert_eq!(
        [read(&[("accessToken", token)]).await, read(&[("accessToken", &login)]).await],
        [403; 2]
    );
}

/// A connection's authentication result is cached under the user name and credential ID, which are
/// not secret.
#[tokio::test]
async fn names_of_credentials_are_no_tokens() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    run(cluster, &["user", "add", "ci", "--generate"]).await;
    run(cluster, &["role", "bind", "developer", "ci"]).await;
    run(cluster, &["role", "grant", "tester", "test:*:*", "rw"]).await;
    run(cluster, &["role", "bind", "tester", "ci"]).await;
    let token = run(cluster, &["token", "add", "ci", "--expires", "1h"]).await;
    let token = token.trim();
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let instance = json!({"namespace": "test", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    assert!(client.ask_as(token, "InstanceRequest", &instance).await.unwrap().is_success());
    run(cluster, &["role", "unbind", "tester", "ci"]).await;
    wait_until("the connection to be reauthorized", READY, async || {
        let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=test";
        let (_, text) = guarded.ask("nacos", "GET", list).await;
        (!text.contains("127.0.0.1")).then_some(())
    })
    .await;
    let id = token.split('_').nth(1).unwrap();
    for name in [format!("ci%02{id}"), "%02anonymous".to_owned(), "%02dns".to_owned()] {
        let path = format!("{}&accessToken={name}", config("dev", "a"));
        guarded.is_refused("", "GET", &path, "token invalid!").await;
    }
}

#[tokio::test]
async fn a_form_may_say_who_asks() {
    let guarded = Guarded::start(1).await;
    let client = guarded.cluster.client(0);
    let form = |token: &str| format!("dataId=f&group=g&tenant=dev&content=z&accessToken={token}");
    let post = async |body: String| client.post_json("/nacos/v1/cs/configs", &body).await.unwrap();
    assert_eq!(post(form(guarded.token("dev"))).await.text(), "true");
    assert!(post(form("")).await.text().contains(NOBODY));
    let login = format!("dataId=f&group=g&tenant=dev&content=z&username=dev&password={PASSWORD}");
    assert_eq!(post(login).await.text(), "true");
}

/// Checks 15, 53 and 54.
#[tokio::test]
async fn grpc_asks_who_it_is_and_follows_what_is_taken_back() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    let query = async |client: &mut GrpcClient, token: &str| {
        let told = client.ask_as(token, "ConfigQueryRequest", &key).await.unwrap();
        (
            told.kind.clone(),
            told.error_code(),
            told.body["message"].as_str().unwrap_or("").to_owned(),
        )
    };
    let kind = "ConfigQueryResponse".to_owned();
    assert_eq!(query(&mut client, "").await, (kind.clone(), 403, NOBODY.to_owned()));
    assert_eq!(query(&mut client, guarded.token("one")).await, (kind, 403, FORBIDDEN.to_owned()));
    let token = guarded.token("dev");
    assert_eq!(query(&mut client, token).await.1, 0);
    let theirs = json!({"dataId": "other", "group": "orders", "tenant": "prod", "content": "y"});
    let told = client.ask_as(token, "ConfigPublishRequest", &theirs).await.unwrap();
    assert_eq!((&*told.kind, told.error_code()), ("ConfigPublishResponse", 403));
    let listen = json!({"listen": true, "configListenContexts": [
        {"dataId": "a", "group": "g", "tenant": "dev", "md5": ""},
        {"dataId": "app.yml", "group": "orders", "tenant": "prod", "md5": ""}]});
    let told = client.ask_as(token, "ConfigBatchListenRequest", &listen).await.unwrap();
    let changed = told.body["changedConfigs"].as_array().unwrap();
    assert!(changed.len() == 1 && changed[0]["tenant"] == "dev", "{:?}", told.body);
    let instance = json!({"namespace": "dev", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let told = client.ask_as(token, "InstanceRequest", &instance).await.unwrap();
    assert!(told.is_success(), "{:?}", told.body);
    let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=dev";
    assert!(guarded.ask("nacos", "GET", list).await.1.contains("127.0.0.1"));
    // The connection stays open: a role change must not make services flap.
    run(cluster, &["role", "unbind", "developer", "dev"]).await;
    wait_until("the instance to be deregistered", READY, async || {
        let (_, text) = guarded.ask("nacos", "GET", list).await;
        (!text.contains("127.0.0.1")).then_some(())
    })
    .await;
    assert_eq!(query(&mut client, token).await.1, 403);
    let change = format!("{}&content=changed", config("dev", "a"));
    assert_eq!(guarded.ask("nacos", "POST", &change).await.1, "true");
    run(cluster, &["user", "remove", "dev"]).await;
    let over = async {
        while let Ok(Some(told)) = client.next().await {
            assert_ne!(told.kind, "ConfigChangeNotifyRequest");
        }
    };
    within("the end of the connection", READY, over).await;
}

/// Checks 46, 47 and 52.
#[tokio::test]
async fn who_would_be_refused_is_known_before_rights_count() {
    let cluster = Cluster::start_with(1, &Options::default().with("--auth", "observe")).await;
    let client = cluster.client(0);
    let refused = operate(&cluster, &["auth", "enforce"]).await.refused();
    assert!(refused.contains("no administrator"), "{refused}");
    let first = client.call("POST", "/nacos/v3/auth/user/admin?password=x").await.unwrap();
    assert_eq!(
        (first.status, first.text()),
        (200, r#"{"code":0,"message":"success","data":{"username":"nacos","password":"x"}}"#)
    );
    let again = client.call("POST", "/nacos/v3/auth/user/admin?password=x").await.unwrap();
    assert_eq!(
        again.text(),
        r#"{"code":409,"message":"have admin user cannot use it.","data":null}"#
    );
    let path = format!("{}&content=x", config("prod", "app.yml"));
    let of_client = [("User-Agent", "orders/1.0")];
    assert_eq!(client.post_with(&path, &of_client).await.unwrap().text(), "true");
    let refusals = run(&cluster, &["auth", "refusals"]).await;
    for part in ["prod:orders", "127.0.0.1", "orders/1.0"] {
        assert!(refusals.contains(part), "{part}: {refusals}");
    }
    assert_eq!(refusals.matches("orders/1.0").count(), 1, "expected one denial: {refusals}");
    let refused = operate(&cluster, &["auth", "enforce"]).await.refused();
    assert!(
        refused.contains("--anyway") && refused.contains("orders/1.0: w prod:orders"),
        "{refused}"
    );
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "payments", "tenant": "prod"});
    assert_eq!(grpc.ask("ConfigQueryRequest", &key).await.unwrap().error_code(), 300);
    let refusals = run(&cluster, &["auth", "refusals"]).await;
    let (_, row) = refusals.split_once("prod:payments").unwrap();
    assert!(row.split_whitespace().take(2).eq(["r", "1"]), "expected one denial: {refusals}");
    run(&cluster, &["auth", "enforce", "--anyway"]).await;
    assert_eq!(client.call("POST", &path).await.unwrap().status, 403);
    assert_eq!(client.metric("quorate_auth_enabled").await.unwrap(), 1.0);
    run(&cluster, &["role", "grant", "anonymous", "prod:*:*", "r"]).await;
    assert_eq!(client.get_path(&config("prod", "app.yml")).await.unwrap().status, 200);
    assert_eq!(client.call("POST", &path).await.unwrap().status, 403);
    run(&cluster, &["auth", "off"]).await;
    assert_eq!(client.call("POST", &path).await.unwrap().status, 200);
}

/// Check 48.
#[tokio::test]
async fn the_first_administrator_is_made_with_the_key_of_the_nodes_machine() {
    let cluster = Cluster::alone(&Options::default().with("--auth", "enforce")).await;
    let (client, data) = (cluster.client(0), cluster.nodes()[0].data());
    let key = std::fs::read_to_string(data.join("operator.key")).unwrap();
    let key = [("Authorization", &*format!("Bearer {}", key.trim()))];
    let path = "/nacos/v3/auth/user/admin?password=S3cret!x";
    let unknown = client.call("POST", path).await.unwrap();
    assert!(unknown.status == 403 && unknown.text().contains("quorate user add"), "{unknown:?}");
    let elsewhere = client.calling_from(Ipv4Addr::new(127, 0, 0, 2));
    assert_eq!(elsewhere.post_with(path, &key).await.unwrap().status, 403);
    let made =
        r#"{"code":0,"message":"success","data":{"username":"nacos","password":"S3cret!x"}}"#;
    let once = r#"{"code":409,"message":"have admin user cannot use it.","data":null}"#;
    for want in [made, once] {
        assert_eq!(client.post_with(path, &key).await.unwrap().text(), want);
    }
}

/// Check 49. A node on a non-loopback address serves no client until a user exists.
#[tokio::test]
async fn the_first_administrator_comes_from_a_file() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("password");
    std::fs::write(&file, format!("{PASSWORD}\n")).unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, "a secret of all nodes").unwrap();
    let options = Options::default()
        .with("--auth", "enforce")
        .with("--cluster-secret-file", secret.to_str().unwrap())
        .with("--first-password-file", file.to_str().unwrap());
    let cluster = Cluster::start_with(3, &options).await;
    for client in cluster.clients() {
        let answer = client.get_path(&config("dev", "a")).await.unwrap();
        assert_eq!(answer.status, 403, "{answer:?}");
        // Some clients log in only once, so a ready node must already know the administrator.
        assert!(log_in(&client, "nacos", PASSWORD).await.is_some());
    }
    let path = "/nacos/v3/auth/user/admin?password=x";
    let answer = cluster.client(0).call("POST", path).await.unwrap();
    assert!(answer.status == 403 && answer.text().contains("quorate user add"), "{answer:?}");
}
