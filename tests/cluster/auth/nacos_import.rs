//! Tests `quorate access import`, with a mock Nacos API, a Quorate cluster and table files as
//! sources. Also tests that Quorate accepts tokens signed by Nacos.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::hmac;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use super::fixture::{AuthCluster, PASSWORD, admin_ok, config_path, log_in};
use crate::harness::{Cluster, Options};

/// A bcrypt hash of Nacos's default password, `nacos`.
const DEFAULT_HASH: &str = "$2a$10$EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
const USERS: [&str; 3] = ["username", "password", "enabled"];
const ROLES: [&str; 2] = ["username", "role"];
const PERMISSIONS: [&str; 3] = ["role", "resource", "action"];

/// The access control tables of a Nacos cluster.
#[derive(Clone)]
struct NacosTables([(&'static str, Vec<Value>); 3]);

impl NacosTables {
    fn new() -> Self {
        let hash = bcrypt::hash("of ada", 4).unwrap();
        let rows = |names: &[&str], rows: &[&[&str]]| -> Vec<Value> {
            let row = |row: &&[&str]| {
                let mut fields = serde_json::Map::new();
                fields.extend(
                    names.iter().zip(*row).map(|(name, it)| ((*name).to_owned(), json!(it))),
                );
                Value::Object(fields)
            };
            rows.iter().map(row).collect()
        };
        Self([
            (
                "user",
                rows(
                    &USERS,
                    &[
                        &["nacos", DEFAULT_HASH, "1"],
                        &["ada", &hash, "1"],
                        &["bob", DEFAULT_HASH, "1"],
                        &["LDAP_eve", DEFAULT_HASH, "1"],
                    ],
                ),
            ),
            (
                "role",
                rows(
                    &ROLES,
                    &[
                        &["nacos", "ROLE_ADMIN"],
                        &["ada", "reader"],
                        &["bob", "reader"],
                        &["LDAP_eve", "reader"],
                    ],
                ),
            ),
            (
                "permission",
                rows(
                    &PERMISSIONS,
                    &[
                        &["reader", "dev:*:*", "r"],
                        &["reader", "dev:(a|b):*", "r"],
                        &["anonymous", "*:*:*", "rw"],
                    ],
                ),
            ),
        ])
    }

    fn rows(&self, name: &str) -> &[Value] {
        &self.0.iter().find(|(known, _)| *known == name).unwrap().1
    }

    /// Writes the tables in `mysql --batch` format and returns the flags that name the files.
    fn save_as_flags(&self, home: &Path) -> Vec<String> {
        let columns = [&USERS[..], &ROLES, &PERMISSIONS];
        let save = |((name, rows), columns): (&(&str, Vec<Value>), &[&str])| {
            let line = |row: &Value| {
                columns.iter().map(|it| row[it].as_str().unwrap()).collect::<Vec<_>>().join("\t")
            };
            let lines: Vec<_> =
                [columns.join("\t")].into_iter().chain(rows.iter().map(line)).collect();
            let file = home.join(name);
            std::fs::write(&file, lines.join("\n")).unwrap();
            [format!("--{name}s"), file.to_str().unwrap().to_owned()]
        };
        self.0.iter().zip(columns).flat_map(save).collect()
    }
}

/// A mock of Nacos's user, role and permission API. It stops when dropped.
struct MockNacos {
    url: String,
    accept_task: JoinHandle<()>,
}

impl Drop for MockNacos {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

impl MockNacos {
    /// Starts a server with the routes of Nacos 3.x if `is_v3` is set, and of Nacos 2.x otherwise.
    async fn start(tables: &NacosTables, is_v3: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let tables = Arc::new(tables.clone());
        let accept_task = TaskTracker::new().spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let response = service_fn(|request| {
                    let tables = Arc::clone(&tables);
                    async move { Ok::<_, Infallible>(handle_request(&tables, is_v3, request).await) }
                });
                // Ignore connection errors, because the client disconnects after the response.
                drop(http1::Builder::new().serve_connection(TokioIo::new(stream), response).await);
            }
        });
        Self { url, accept_task }
    }
}

async fn handle_request(
    tables: &NacosTables,
    is_v3: bool,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let respond = |status: u16, body: String| {
        Response::builder().status(status).body(Full::new(body.into())).unwrap()
    };
    let (parts, body) = request.into_parts();
    let (path, query) = (parts.uri.path(), parts.uri.query().unwrap_or_default());
    let path = path.strip_prefix(if is_v3 { "/nacos/v3/auth/" } else { "/nacos/v1/auth/" });
    let Some(path) = path else { return respond(404, "{}".to_owned()) };
    if ["user/login", "users/login"].contains(&path) {
        let form = body.collect().await.unwrap().to_bytes();
        let is_valid = form == "username=nacos&password=of+nacos";
        let token = json!({"accessToken": "a.b.c", "tokenTtl": 18000, "globalAdmin": true});
        return if is_valid {
            respond(200, token.to_string())
        } else {
            respond(403, "unknown user!".to_owned())
        };
    }
    if parts.headers.get("authorization").is_none_or(|it| it != "Bearer a.b.c") {
        return respond(403, json!({"message": "token invalid!"}).to_string());
    }
    let name = if is_v3 { path.trim_end_matches("/list") } else { path.trim_end_matches('s') };
    let rows = tables.rows(name);
    let page = query.split('&').find_map(|pair| pair.strip_prefix("pageNo=")).unwrap();
    let page: usize = page.parse().unwrap();
    // Return smaller pages than requested, to exercise paging.
    let items: Vec<_> = rows.iter().skip((page - 1) * 2).take(2).collect();
    let page = json!({"totalCount": rows.len(), "pageNumber": page, "pagesAvailable": rows.len().div_ceil(2),
        "pageItems": items});
    respond(
        200,
        if is_v3 { json!({"code": 0, "message": "success", "data": page}) } else { page }
            .to_string(),
    )
}

async fn import(to: &Cluster, flags: &[&str]) -> Value {
    let args = [&["access", "--json", "import"], flags].concat();
    serde_json::from_str(&admin_ok(to, &args).await).unwrap()
}

async fn revision(cluster: &Cluster) -> u64 {
    cluster.client(0).state().await.unwrap().revision
}

#[tokio::test]
async fn import_keeps_passwords_and_is_idempotent() {
    let home = tempfile::tempdir().unwrap();
    let password = home.path().join("password");
    std::fs::write(&password, "of nacos\n").unwrap();
    let (tables, to) = (NacosTables::new(), Cluster::start_standalone(&Options::default()).await);
    let login = ["--user", "nacos", "--password-file", password.to_str().unwrap()];
    let expected = json!({
        "taken": ["role reader", "user ada", "user bob", "user nacos"],
        "changed": [],
        "disabled": ["user bob: has the Nacos default password", "user nacos: has the Nacos default password"],
        "notUnderstood": [
            "user LDAP_eve: LDAP user; run quorate issuer add eve --url ldap --claim sub=eve --role reader",
            "role anonymous: reserved name; grant its permissions manually",
            "role reader: dev:(a|b):* r: grants nothing in Quorate; as a regular expression, it matches dev:a:config/x",
        ],
    });
    let config = "/nacos/v1/cs/configs?dataId=x&group=a&tenant=dev&content=y";
    assert_eq!(to.client(0).call("POST", config).await.unwrap().status, 200);
    let before = revision(&to).await;
    for is_v3 in [true, false] {
        let nacos = MockNacos::start(&tables, is_v3).await;
        let from = [&["--from", &*nacos.url], &login[..]].concat();
        assert_eq!(
            import(&to, &[&from[..], &["--dry-run"]].concat()).await,
            expected,
            "v3: {is_v3}"
        );
    }
    assert_eq!(revision(&to).await, before, "a dry run writes nothing");
    let files = tables.save_as_flags(home.path());
    let files: Vec<_> = files.iter().map(String::as_str).collect();
    assert_eq!(import(&to, &files).await, expected);
    assert!(
        log_in(to.client(0), "ada", "of%20ada").await.is_some_and(|token| token != "AUTH_DISABLED")
    );
    assert_ne!(log_in(to.client(0), "bob", "nacos").await.map(|it| it.len() > 20), Some(true));

    let after = revision(&to).await;
    let mut again = expected.clone();
    (again["taken"], again["disabled"]) = (json!([]), json!([]));
    assert_eq!(import(&to, &files).await, again);
    assert_eq!(revision(&to).await, after, "nothing is written twice");

    // Existing users are overwritten only with --replace.
    let other = home.path().join("other");
    std::fs::write(&other, "another").unwrap();
    admin_ok(&to, &["user", "password", "ada", "--password-file", other.to_str().unwrap()]).await;
    again["changed"] = json!(["user ada: password"]);
    assert_eq!(import(&to, &files).await, again);
    let can_log_in = async |password| {
        log_in(to.client(0), "ada", password).await.is_some_and(|it| it.len() > 20)
    };
    assert!(can_log_in("another").await);
    assert_eq!(import(&to, &[&files[..], &["--replace"]].concat()).await, again);
    assert!(can_log_in("of%20ada").await && !can_log_in("another").await);
}

/// Quorate does not expose password hashes, so the imported users are disabled.
#[tokio::test]
async fn import_from_quorate_disables_users() {
    let (from, to) =
        (AuthCluster::start(1).await, Cluster::start_standalone(&Options::default()).await);
    let home = tempfile::tempdir().unwrap();
    let password = home.path().join("password");
    std::fs::write(&password, PASSWORD).unwrap();
    let url = format!("http://{}", from.cluster.client(0).address());
    let flags = ["--from", &url, "--user", "nacos", "--password-file", password.to_str().unwrap()];
    let report = import(&to, &flags).await;
    assert_eq!(
        report["taken"],
        json!(["role developer", "role reader", "user dev", "user nacos", "user one"])
    );
    let disabled = report["disabled"].as_array().unwrap();
    assert!(disabled.iter().all(|it| it.as_str().unwrap().contains("no usable password hash")));
    assert_eq!(disabled.len(), 3);
    let roles = admin_ok(&to, &["role", "list"]).await;
    assert!(roles.contains("prod:orders:config/app.yml"), "{roles}");
    let wrong = home.path().join("wrong");
    std::fs::write(&wrong, "wrong").unwrap();
    let flags = ["--from", &url, "--user", "nacos", "--password-file", wrong.to_str().unwrap()];
    let refused =
        crate::auth::fixture::admin_command(&to, &[&["access", "import"], &flags[..]].concat())
            .await;
    assert!(refused.expect_failure().contains("403"));
}

#[tokio::test]
async fn import_rejects_invalid_hashes_and_names() {
    let guarded = AuthCluster::start(1).await;
    let user =
        |name: &str, hash: &str| json!({"import": {"users": [{"name": name, "hash": hash}]}});
    let post = async |who: &str, body: &Value| {
        let path = format!("/quorate/v1/access?accessToken={}", guarded.token(who));
        let response = guarded.cluster.client(0).post_json(&path, &body.to_string()).await.unwrap();
        (response.status, response.text().to_owned())
    };
    assert_eq!(
        post("dev", &user("eve", DEFAULT_HASH)).await.0,
        403,
        "only administrators may import"
    );
    for hash in ["$2a$31$EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu", "plain"] {
        let (status, report) = post("nacos", &user("eve", hash)).await;
        let report: Value = serde_json::from_str(&report).unwrap();
        assert!(
            status == 200
                && report["notUnderstood"][0].as_str().unwrap().contains("not a bcrypt hash"),
            "{report}"
        );
    }
    let twice = json!({"import": {"users": [{"name": "x"}, {"name": "x"}]}});
    let admin = json!({"import": {"users": [{"name": "x", "roles": ["ROLE_ADMIN"]}]}});
    for wrong in [twice, admin] {
        assert_eq!(post("nacos", &wrong).await.0, 409, "{wrong}");
    }
    // An import never demotes the last administrator.
    let demoted =
        json!({"import": {"users": [{"name": "nacos", "hash": DEFAULT_HASH}], "replace": true}});
    let (_, report) = post("nacos", &demoted).await;
    assert!(report.contains("the last administrator"), "{report}");
    // If one request demotes all administrators, the last one keeps the role.
    let ops =
        json!({"import": {"users": [{"name": "ops", "hash": DEFAULT_HASH, "isAdmin": true}]}});
    assert_eq!(post("nacos", &ops).await.0, 200);
    let users = ["nacos", "ops"].map(|name| json!({"name": name, "hash": DEFAULT_HASH}));
    let demoted = json!({"import": {"users": users, "replace": true}});
    let (_, report) = post("nacos", &demoted).await;
    assert_eq!(report.matches("the last administrator").count(), 1, "{report}");
}

/// Signs a token as Nacos does.
fn sign_token(key: &[u8], claims: &Value) -> String {
    let header = Header { typ: None, ..Header::new(Algorithm::HS384) };
    encode(&header, claims, &EncodingKey::from_secret(key)).unwrap()
}

#[tokio::test]
async fn nacos_tokens_are_valid_for_existing_users() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("key");
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA384, b"a"), b"key of a Nacos cluster");
    // This key is not valid Base64, so its bytes are used verbatim, as in Nacos 2.1 and earlier.
    let key: String = key.as_ref().iter().map(|byte| format!("{byte:02x}-")).collect();
    std::fs::write(&file, format!("nacos.core.auth.plugin.nacos.token.secret.key={key}\n"))
        .unwrap();
    let options = Options::default().with("--token-key-file", file.to_str().unwrap());
    let guarded = AuthCluster::start_with(1, options).await;
    let read = async |token: &str, path: &str| {
        let header = ("Authorization", &*format!("Bearer {token}"));
        let response = guarded.cluster.client(0).get_with(path, &[header]).await.unwrap();
        (response.status, response.text().to_owned())
    };
    let (path, end) = (config_path("dev", "a"), 4_102_444_800_u64);
    let token = sign_token(key.as_bytes(), &json!({"sub": "dev", "exp": end}));
    assert_eq!(read(&token, &path).await, (200, "x".to_owned()));
    assert_eq!(read(&token, &config_path("prod", "app.yml")).await.0, 403);
    // A token signed by Nacos must not gain an LDAP user's roles through `cid`, the claim in which
    // Quorate's own tokens identify their credential.
    let claim = ["--claim", "sub=ghost", "--role", "developer"];
    admin_ok(
        &guarded.cluster,
        &[&["issuer", "add", "ghost", "--url", "ldap"], &claim[..]].concat(),
    )
    .await;
    let issuer_claims = r#"{"iss":"ldap","sub":"ghost","groups":[]}"#;
    for (claims, why) in [
        (json!({"sub": "ghost", "exp": end}), "User not found"),
        (json!({"sub": "ghost", "exp": end, "cid": issuer_claims}), "User not found"),
        (json!({"sub": "dev", "exp": 1}), "token expired!"),
        // A Nacos token never grants administrator access.
        (json!({"sub": "nacos", "exp": end}), "token invalid!"),
    ] {
        let (status, text) = read(&sign_token(key.as_bytes(), &claims), &path).await;
        assert!(status == 403 && text.contains(why), "{claims}: {text}");
    }
    let printed = b"ThisIsMyCustomSecretKey012345678";
    let (status, text) =
        read(&sign_token(printed, &json!({"sub": "nacos", "exp": end})), &path).await;
    assert!(status == 403 && text.contains("Code: 401, Message: Invalid signature."), "{text}");
    admin_ok(&guarded.cluster, &["user", "disable", "dev"]).await;
    assert_eq!(read(&token, &path).await.0, 403);
}

#[tokio::test]
async fn nacos_tokens_are_rejected_after_token_key_file_is_removed() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("key");
    // This key is not valid Base64, so its bytes are used verbatim.
    let key = "the-key-of-a-Nacos-cluster-".repeat(3);
    std::fs::write(&file, &key).unwrap();
    let options = Options::default().with("--token-key-file", file.to_str().unwrap());
    let mut guarded = AuthCluster::start_with(1, options).await;
    let token = sign_token(key.as_bytes(), &json!({"sub": "dev", "exp": 4_102_444_800_u64}));
    let path = format!("{}&accessToken={token}", config_path("dev", "a"));
    assert_eq!(guarded.cluster.client(0).get_path(&path).await.unwrap().status, 200);
    guarded.cluster.node(0).stop().await;
    guarded.cluster.node(0).remove_flag("--token-key-file");
    guarded.cluster.node(0).start();
    guarded.cluster.wait_ready().await;
    assert_eq!(guarded.cluster.client(0).get_path(&path).await.unwrap().status, 403);
    // Quorate's own tokens stay valid.
    assert_eq!(guarded.request_as("dev", "GET", &config_path("dev", "a")).await.0, 200);
}
