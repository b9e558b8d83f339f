//! Tests two-way synchronization by `migrate follow`: its saved state, conflicts, logins and
//! failures.

mod data_loss;
mod other_sources;

use std::convert::Infallible;
use std::process::Stdio;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::process::Child;
use tokio_util::task::TaskTracker;

use super::migrate_fixture::{MigrationFixture, call, follow_command, stop_follow};
use crate::harness::{Client, READY_TIMEOUT, wait_until, within};

const INSTANCE: &str = "/nacos/v1/ns/instance?serviceName=db&ip=127.0.0.1&ephemeral=false&port=";
const INSTANCES: &str =
    "/nacos/v1/ns/catalog/instances?serviceName=db&clusterName=DEFAULT&pageNo=1&pageSize=9";
const NAMESPACES: &str = "/nacos/v1/console/namespaces";
const LOGIN: [&str; 4] = ["--user", "nacos", "--password-file", "/dev/null"];

fn config(name: &str) -> String {
    format!("/nacos/v1/cs/configs?group=G&dataId={name}")
}

async fn publish(client: &Client, name: &str, content: &str) {
    assert_eq!(call(client, "POST", &format!("{}&content={content}", config(name))).await, "true");
}

async fn publish_beta(client: &Client, name: &str, content: &str) {
    let path = format!("{}&content={content}", config(name));
    assert_eq!(client.post_with(&path, &[("betaIps", "127.0.0.9")]).await.unwrap().text(), "true");
}

async fn content(client: &Client, name: &str) -> Option<String> {
    let answer = client.get_path(&config(name)).await.unwrap();
    (answer.status != 404).then(|| answer.text().to_owned())
}

/// Asserts the content of a config in Nacos and in Quorate.
async fn assert_contents(migration: &MigrationFixture, name: &str, expected: [Option<&str>; 2]) {
    let nacos = content(migration.old.client(0), name).await;
    let quorate = content(migration.new.client(0), name).await;
    assert_eq!([nacos.as_deref(), quorate.as_deref()], expected, "{name}");
}

/// Asserts whether the response to `path` contains `text` in both clusters.
async fn assert_both(migration: &MigrationFixture, path: &str, text: &str, expected: bool) {
    for client in [migration.old.client(0), migration.new.client(0)] {
        let body = call(client, "GET", path).await;
        assert_eq!(body.contains(text), expected, "{path} with {text}: {body}");
    }
}

/// Waits until `migrate follow` has completed a full synchronization pass, by syncing three
/// successive values of one config.
async fn full_pass(migration: &MigrationFixture) {
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    let last: u32 = content(nacos, "probe").await.map_or(0, |text| text.parse().unwrap());
    for value in (last + 1..=last + 3).map(|value| value.to_string()) {
        publish(nacos, "probe", &value).await;
        let arrived = async || content(quorate, "probe").await.filter(|it| *it == value);
        wait_until("the probe config", READY_TIMEOUT, arrived).await;
    }
}

/// A running `quorate migrate follow` process whose output goes to a file.
struct Follow {
    child: Child,
    log: tempfile::NamedTempFile,
}

impl Follow {
    fn start(migration: &MigrationFixture, flags: &[&str]) -> Self {
        let log = tempfile::NamedTempFile::new().unwrap();
        let output = || Stdio::from(log.as_file().try_clone().unwrap());
        let mut command = follow_command(migration);
        let child = command.args(flags).stdout(output()).stderr(output()).spawn().unwrap();
        Self { child, log }
    }

    /// Runs `follow` for a complete pass and returns its log.
    async fn once(migration: &MigrationFixture, flags: &[&str]) -> String {
        let follow = Self::start(migration, flags);
        full_pass(migration).await;
        follow.stop().await
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap()
    }

    async fn logs(&self, text: &str) {
        wait_until(text, READY_TIMEOUT, async || self.log().contains(text).then_some(())).await;
    }

    async fn stop(self) -> String {
        stop_follow(self.child).await;
        std::fs::read_to_string(self.log.path()).unwrap()
    }
}

/// Controls a proxy that behaves like Nacos 2.x with authentication.
#[derive(Default)]
struct Faults {
    /// The only valid token.
    token: u32,
    rejects_login: bool,
    /// Injected responses, as (text, status, body, count). The next `count` requests whose path
    /// contains `text` get that status and body.
    responses: Vec<(&'static str, u16, &'static str, usize)>,
}

impl Faults {
    fn intercept(&mut self, path: &str, authorization: Option<&str>) -> Option<(u16, String)> {
        let is_login = path.ends_with("/login");
        if !path.starts_with("/nacos/v1/") {
            return Some((404, String::new()));
        }
        // Like Nacos, reject an invalid token even in a login request.
        if authorization.is_some_and(|value| value != format!("Bearer t{}", self.token)) {
            return Some((403, "token expired!".to_owned()));
        }
        if (is_login && self.rejects_login) || (!is_login && authorization.is_none()) {
            return Some((403, "user not found!".to_owned()));
        }
        if is_login {
            return Some((200, json!({"accessToken": format!("t{}", self.token)}).to_string()));
        }
        let response = self.responses.iter_mut().find(|it| path.contains(it.0) && it.3 > 0)?;
        response.3 -= 1;
        Some((response.1, response.2.to_owned()))
    }
}

async fn forward(
    nacos: Client,
    faults: Arc<Mutex<Faults>>,
    request: Request<Incoming>,
) -> (u16, Bytes) {
    let (head, body) = request.into_parts();
    let path = head.uri.path_and_query().unwrap().as_str();
    let header = |name| Some((name, head.headers.get(name)?.to_str().unwrap()));
    let intercepted = faults.lock().intercept(path, header("authorization").map(|it| it.1));
    if let Some((status, body)) = intercepted {
        return (status, body.into());
    }
    let form = body.collect().await.unwrap_or_default().to_bytes();
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = format!("{path}{separator}{}", String::from_utf8_lossy(&form));
    let headers: Vec<_> = ["betaIps", "casMd5"].into_iter().filter_map(header).collect();
    let answer = nacos.call_with(head.method.as_str(), &path, &headers).await.unwrap();
    (answer.status, answer.body)
}

/// Returns a migration whose Nacos is behind the proxy.
async fn with_faults() -> (MigrationFixture, Arc<Mutex<Faults>>) {
    let mut migration = MigrationFixture::new().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    migration.from = format!("http://{}", listener.local_addr().unwrap());
    let faults = Arc::<Mutex<Faults>>::default();
    let (address, shared, tasks) =
        (migration.old.client(0).address(), Arc::clone(&faults), TaskTracker::new());
    tasks.clone().spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let faults = Arc::clone(&shared);
            let service = service_fn(move |request| {
                let response = forward(Client::new(address), Arc::clone(&faults), request);
                async move {
                    let (status, body) = response.await;
                    Ok::<_, Infallible>(
                        Response::builder().status(status).body(Full::new(body)).unwrap(),
                    )
                }
            });
            tasks.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    (migration, faults)
}

#[tokio::test]
async fn changes_between_copy_and_follow_are_synced() {
    let migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    for name in ["deleted-n", "deleted-q", "edited-n", "edited-q"] {
        publish(nacos, name, "1").await;
    }
    for (port, id) in [(1, "ns-one"), (2, "ns-two"), (3, "ns-three")] {
        call(nacos, "POST", &format!("{INSTANCE}{port}")).await;
        call(nacos, "POST", &format!("{NAMESPACES}?customNamespaceId={id}&namespaceName={id}"))
            .await;
    }
    publish(nacos, "kept&tenant=ns-two", "1").await;
    publish_beta(nacos, "edited-n", "stopped").await;
    publish_beta(nacos, "edited-q", "older").await;
    migration.run("copy FROM").await.expect_success();

    call(nacos, "DELETE", &config("deleted-n")).await;
    call(quorate, "DELETE", &config("deleted-q")).await;
    publish(nacos, "edited-n", "2").await;
    publish(quorate, "edited-q", "2").await;
    call(nacos, "DELETE", &config("edited-n&beta=true")).await;
    publish_beta(quorate, "edited-q", "newer").await;
    call(nacos, "DELETE", &format!("{INSTANCE}1")).await;
    call(quorate, "PUT", &format!("{INSTANCE}2&weight=7")).await;
    call(quorate, "DELETE", &format!("{NAMESPACES}?namespaceId=ns-one")).await;
    call(nacos, "DELETE", &format!("{NAMESPACES}?namespaceId=ns-two&force=true")).await;
    let report = migration.run("plan FROM").await.expect_success();
    for line in
        ["public/G/deleted-n was deleted in Nacos", "public/G/deleted-q (deleted in Quorate"]
    {
        assert!(report.contains(line), "{report}");
    }

    let log = Follow::once(&migration, &[]).await;
    assert!(!log.contains("CONFLICT") && log.starts_with("20"), "{log}");
    for (name, expected) in
        [("deleted-n", None), ("deleted-q", None), ("edited-n", Some("2")), ("edited-q", Some("2"))]
    {
        assert_contents(&migration, name, [expected; 2]).await;
    }
    assert_contents(&migration, "kept&tenant=ns-two", [Some("1"); 2]).await;
    assert_both(&migration, &config("edited-n&beta=true"), "stopped", false).await;
    assert_both(&migration, &config("edited-q&beta=true"), "newer", true).await;
    assert_both(&migration, INSTANCES, "\"port\":1,", false).await;
    assert_both(&migration, INSTANCES, "\"weight\":7.0", true).await;
    for (id, expected) in [("ns-one", false), ("ns-two", false), ("ns-three", true)] {
        assert_both(&migration, NAMESPACES, id, expected).await;
    }
}

#[tokio::test]
async fn baseline_survives_kill_and_other_arguments() {
    let mut migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0).clone(), migration.new.client(0).clone());
    let (edited, deleted) = ("edited&tenant=ghost", "deleted&tenant=ghost");
    for name in [edited, deleted] {
        publish(&nacos, name, "1").await;
    }
    let mut follow = Follow::start(&migration, &["--namespaces", "public,ghost"]);
    wait_until("the synced config", READY_TIMEOUT, async || content(&quorate, deleted).await).await;
    wait_until("the synced config", READY_TIMEOUT, async || content(&quorate, edited).await).await;
    follow.child.kill().await.unwrap();
    publish(&quorate, edited, "2").await;
    call(&quorate, "DELETE", &config(deleted)).await;

    Follow::once(&migration, &["--namespaces", "public"]).await;
    assert_contents(&migration, edited, [Some("1"), Some("2")]).await;
    migration.from.push_str("/nacos");
    let log = Follow::once(&migration, &[]).await;
    assert!(!log.contains("CONFLICT"), "{log}");
    assert_contents(&migration, edited, [Some("2"); 2]).await;
    assert_contents(&migration, deleted, [None; 2]).await;
}

#[tokio::test]
async fn conflicts_follow_the_policy_and_keep_the_loser_in_history() {
    let migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    publish(nacos, "a", "base").await;
    migration.run("copy FROM").await.expect_success();
    for (winner, loser, loser_name) in [("nacos", quorate, "quorate"), ("quorate", nacos, "nacos")]
    {
        let [from_nacos, from_quorate] =
            ["nacos", "quorate"].map(|side| format!("{side}-{winner}"));
        publish(nacos, "a", &from_nacos).await;
        publish(quorate, "a", &from_quorate).await;
        let log = Follow::once(&migration, &["--on-conflict", "skip"]).await;
        assert_eq!(log.matches("CONFLICT").count(), 1, "{log}");
        assert_contents(&migration, "a", [Some(&from_nacos), Some(&from_quorate)]).await;

        let log = Follow::once(&migration, &["--on-conflict", winner]).await;
        assert_eq!(log.matches("CONFLICT").count(), 1, "{log}");
        assert_contents(&migration, "a", [Some(&format!("{winner}-{winner}")); 2]).await;
        let history = "/nacos/v1/cs/history?dataId=a&group=G";
        let list = call(loser, "GET", &format!("{history}&search=accurate")).await;
        let list: serde_json::Value = serde_json::from_str(&list).unwrap();
        let newest = format!("{history}&nid={}", list["pageItems"][0]["id"].as_str().unwrap());
        assert!(call(loser, "GET", &newest).await.contains(&format!("{loser_name}-{winner}")));
    }
}

#[tokio::test]
async fn follow_keeps_edits_in_quorate_and_syncs_the_other_configs_by_default() {
    let migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    for name in ["deleted", "edited", "other"] {
        publish(nacos, name, "1").await;
    }
    migration.run("copy FROM").await.expect_success();
    for name in ["deleted", "edited"] {
        publish(quorate, name, "q").await;
    }
    call(nacos, "DELETE", &config("deleted")).await;
    for name in ["edited", "other"] {
        publish(nacos, name, "n").await;
    }
    let log = Follow::once(&migration, &[]).await;
    assert_eq!(log.matches("CONFLICT").count(), 2, "{log}");
    assert_contents(&migration, "deleted", [None, Some("q")]).await;
    assert_contents(&migration, "edited", [Some("n"), Some("q")]).await;
    assert_contents(&migration, "other", [Some("n"); 2]).await;
    let finished = migration.run("finish FROM").await;
    assert!(!finished.success && finished.stdout.contains("public/G/edited"), "{finished:?}");

    publish(nacos, "edited", "q").await;
    let log = Follow::once(&migration, &[]).await;
    assert_eq!(log.matches("CONFLICT").count(), 1, "{log}");
}

#[tokio::test]
async fn one_way_never_writes_configs_to_nacos() {
    let migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    for name in ["edited", "deleted", "conflict"] {
        publish(nacos, name, "1").await;
    }
    migration.run("copy FROM").await.expect_success();
    for name in ["edited", "created", "conflict"] {
        publish(quorate, name, "q").await;
    }
    publish(nacos, "conflict", "n").await;
    call(quorate, "DELETE", &config("deleted")).await;
    Follow::once(&migration, &["--one-way", "--on-conflict", "quorate"]).await;
    assert_contents(&migration, "edited", [Some("1"), Some("q")]).await;
    assert_contents(&migration, "created", [None, Some("q")]).await;
    assert_contents(&migration, "deleted", [Some("1"), None]).await;
    assert_contents(&migration, "conflict", [Some("n"), Some("q")]).await;
}

#[tokio::test]
async fn state_of_previous_release_deletes_and_overwrites_nothing() {
    let migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    let state = json!({"from": migration.from, "namespaces": [], "follower": "x", "detailsSeen": true,
        "equalAt": 4_000_000_000_000_u64, "unsettled": {}});
    let path = "/nacos/v1/cs/configs?dataId=migration.json&group=QUORATE";
    let saved = quorate.post_form(path, &[], &format!("content={state}")).await.unwrap();
    assert_eq!(saved.text(), "true");
    for (client, value) in [(nacos, "n"), (quorate, "q")] {
        publish(client, "differs", value).await;
        publish(client, &format!("only-{value}"), value).await;
    }
    // Run twice. The first run upgrades the previous release's saved state, and the second reads
    // the result.
    for _ in 0..2 {
        assert!(Follow::once(&migration, &[]).await.contains("CONFLICT"));
        assert_contents(&migration, "differs", [Some("n"), Some("q")]).await;
        assert_contents(&migration, "only-n", [Some("n"); 2]).await;
        assert_contents(&migration, "only-q", [Some("q"); 2]).await;
    }
}

#[tokio::test]
async fn mass_deletion_pauses_until_trusted() {
    let migration = MigrationFixture::new().await;
    let nacos = migration.old.client(0);
    for number in 0..15 {
        publish(nacos, &format!("k{number}"), "1").await;
    }
    migration.run("copy FROM").await.expect_success();
    for number in 0..13 {
        call(nacos, "DELETE", &config(&format!("k{number}"))).await;
    }
    let follow = Follow::start(&migration, &[]);
    follow.logs("13 configurations are missing in Nacos").await;
    follow.stop().await;
    assert_contents(&migration, "k0", [None, Some("1")]).await;
    Follow::once(&migration, &["--trust-losses"]).await;
    assert_contents(&migration, "k0", [None; 2]).await;
}

#[tokio::test]
async fn follow_renews_tokens_and_exits_after_prolonged_failure() {
    let (migration, faults) = with_faults().await;
    let anonymous = migration.run("plan FROM").await.expect_failure();
    assert!(anonymous.contains("pass --user"), "{anonymous}");
    let mut follow = Follow::start(&migration, &[&LOGIN[..], &["--fail-after", "1s"]].concat());
    for _ in 0..2 {
        full_pass(&migration).await;
        faults.lock().token += 1;
    }
    full_pass(&migration).await;
    assert!(!follow.log().contains("ERROR"), "{}", follow.log());

    *faults.lock() = Faults { token: 9, rejects_login: true, ..Faults::default() };
    let status = within("the exit of follow", READY_TIMEOUT, follow.child.wait()).await.unwrap();
    assert_eq!(status.code(), Some(1));
    assert!(
        follow.log().contains("Nacos rejected the login of user \"nacos\""),
        "{}",
        follow.log()
    );
}

#[tokio::test]
async fn failed_or_partial_responses_are_not_deletions() {
    let (migration, faults) = with_faults().await;
    publish(migration.old.client(0), "a", "1").await;
    publish_beta(migration.old.client(0), "a", "beta-content").await;
    faults.lock().responses = vec![("search=accurate", 429, "", 2), ("show=all", 503, "", 2)];
    migration.run(&format!("copy FROM {}", LOGIN.join(" "))).await.expect_success();

    let follow = Follow::start(&migration, &LOGIN);
    full_pass(&migration).await;
    let list = "cs/configs?search=accurate";
    for (path, status, body) in [
        ("dataId=a&", 404, "<html>Not Found</html>"),
        ("beta=true&dataId=a", 200, r#"{"code":500,"message":"query beta data error"}"#),
        (list, 200, r#"{"totalCount":2,"pagesAvailable":1,"pageItems":[]}"#),
        (list, 200, r#"{"totalCount":0,"pagesAvailable":0,"pageItems":[]}"#),
    ] {
        faults.lock().responses = vec![(path, status, body, 3)];
        let used = async || (faults.lock().responses[0].3 == 0).then_some(());
        wait_until("three faulty responses", READY_TIMEOUT, used).await;
    }
    full_pass(&migration).await;
    let log = follow.stop().await;
    assert!(log.contains("query beta data error") && log.contains("incomplete list"), "{log}");
    assert!(!log.contains("deleted in"), "{log}");
    assert_both(&migration, &config("a&beta=true"), "beta-content", true).await;
}

#[tokio::test]
async fn copy_takes_ciphertext_and_ignores_rows_of_other_namespaces() {
    let (migration, faults) = with_faults().await;
    publish(migration.old.client(0), "cipher-a&encryptedDataKey=k", "1").await;
    // Simulate Nacos with an encryption plugin, which returns the plaintext with the MD5 of the
    // stored ciphertext.
    let decrypted =
        r#"{"content":"plain","encryptedDataKey":"k","md5":"c4ca4238a0b923820dcc509a6f75849b"}"#;
    let list = r#"{"totalCount":2,"pagesAvailable":1,"pageItems":[
        {"tenant":"","group":"G","dataId":"cipher-a","content":"1"},
        {"tenant":"other","group":"G","dataId":"phantom","content":"1"}]}"#;
    faults.lock().responses = vec![
        ("show=all&dataId=cipher-a", 200, decrypted, 9),
        ("config_tags=&tenant=&", 200, list, 9),
    ];
    for step in ["copy", "verify"] {
        migration.run(&format!("{step} FROM {}", LOGIN.join(" "))).await.expect_success();
    }
    assert_contents(&migration, "cipher-a", [Some("1"); 2]).await;
}
