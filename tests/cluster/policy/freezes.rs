//! A freeze blocks writes and rollout steps, but never recovery.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::caller::{Caller, GROUP, assert_error, body, ok, start_auth_cluster};
use crate::auth::fixture::admin_ok;
use crate::harness::{
    Client, Cluster, Key, ListenEntry, Options, READY_TIMEOUT, assert_holds, wait_until, within,
};

const POLICY: &str = r#"{"rules": [{"group": "dubbo"}, {"group": "G", "freeze": true}]}"#;
/// The bake time of each step. The freeze must be committed within it.
const BAKE: Duration = Duration::from_secs(3);

/// Keeps a config current through long polls, as an SDK does.
async fn listen(client: Client, key: Key) {
    loop {
        let content = client.read(&key).await.expect("a config");
        let entries = [ListenEntry::new(&key, &content)];
        client.poll(&entries, Duration::from_secs(10)).await.expect("a response");
    }
}

#[tokio::test]
async fn freeze_blocks_writes_and_steps_but_not_recovery() {
    let auth = start_auth_cluster().await;
    let admin = Caller::new(auth.cluster.client(0), "public").with_token(auth.token("nacos"));
    let writer = admin.new_user(&auth, "wes", "rw").await;
    admin_ok(&auth.cluster, &["role", "grant", "anonymous", "public:G:*", "r"]).await;
    let mut listeners = JoinSet::new();
    for data_id in ["app", "aborted", "resumed", "reverted"] {
        ok(&writer.publish(data_id, "old").await);
    }
    for data_id in ["aborted", "resumed"] {
        listeners.spawn(listen(admin.client.clone(), Key::new(data_id)));
    }
    let beta = format!("{}&content=bad", admin.config_path(GROUP, "app"));
    let headers = [("betaIps", "127.9.9.9"), ("accessToken", &admin.token)];
    assert_eq!(admin.client.post_with(&beta, &headers).await.unwrap().text(), "true");
    ok(&admin.publish_policy(POLICY).await);
    let change = |data_id| writer.changes(GROUP, data_id, "new");
    let reverted = writer.request(&json!({"changes": change("reverted")})).await;
    writer.wait_for_state(reverted, "completed").await;
    let bake = format!("{}s", BAKE.as_secs());
    let strategy = json!({"steps": [{"count": 1, "bake": bake}, {"percent": 100, "bake": "2s"}]});
    let aborted =
        writer.request(&json!({"changes": change("aborted"), "strategy": strategy})).await;
    let resumed =
        writer.request(&json!({"changes": change("resumed"), "strategy": strategy})).await;
    for id in [aborted, resumed] {
        writer.wait_for_state(id, "running").await;
    }

    let freeze = json!({"namespace": "public", "durationMs": 3_600_000, "reason": "annual sale"});
    assert_eq!(writer.post("freezes", &freeze).await.status, 403);
    // A route that has no dry run must not write instead.
    let abort = format!("rollouts/{aborted}/abort");
    let rollout = json!({"changes": change("dry-run")});
    for (route, body) in [("freezes", &freeze), ("rollouts", &rollout), (&*abort, &json!({}))] {
        let response = admin.post(&format!("{route}?dry-run=true"), body).await;
        assert!(response.status == 400 && response.text().contains("dry"), "{response:?}");
    }
    ok(&admin.post("freezes", &freeze).await);
    for caller in [&writer, &admin] {
        assert_error(&caller.publish("app", "new").await, 409, "frozen", "(annual sale)");
    }
    ok(&writer.post("changes", &json!({"changes": writer.changes("dubbo", "app", "x")})).await);
    let waiting = writer.request(&json!({"changes": change("created")})).await;
    for id in [aborted, resumed] {
        assert_eq!(writer.wait_for_state(id, "paused").await["cause"]["code"], "freeze");
    }
    for action in ["resume", "promote"] {
        assert_eq!(writer.act(resumed, action).await.status, 409, "{action}");
    }
    assert_holds("no step during the freeze", BAKE, async || {
        let [paused, pending] = [writer.rollout(resumed).await, writer.rollout(waiting).await];
        paused["state"] == "paused" && paused["step"] == 1 && pending["state"] == "pending"
    })
    .await;

    assert_eq!(ok(&writer.act(aborted, "abort").await)["state"], "rolled_back");
    ok(&writer.act(reverted, "revert").await);
    assert_eq!(writer.read(GROUP, "reverted").await.as_deref(), Some("old"));
    check_emergency(&admin, &writer).await;
    check_audit_log(&admin).await;

    admin.cli(&["namespace", "unfreeze", "public"], "").await.expect_success();
    for id in [resumed, waiting] {
        writer.wait_for_state(id, "completed").await;
    }
    assert!(listeners.try_join_next().is_none(), "a listener failed");
}

async fn check_emergency(admin: &Caller, writer: &Caller) {
    let emergency = |data_id: &str, reason: &str| json!({"changes": admin.changes(GROUP, data_id, "{"), "emergency": reason});
    assert_eq!(writer.post("changes", &emergency("app", "mine")).await.status, 403);
    for reason in [" ", "two\nlines", &"x".repeat(257)] {
        let response = admin.post("changes", &emergency("app", reason)).await;
        assert_error(&response, 400, "invalid_request", "invalid emergency");
    }
    assert_error(
        &admin.post("changes", &emergency("resumed", "x")).await,
        409,
        "in_rollout",
        "abort",
    );
    let rules = admin.changes("QUORATE", "validation.json", r#"{"wellFormed": ["json"]}"#);
    ok(&admin.post("changes", &json!({"changes": rules})).await);
    let mut invalid = emergency("app", "x");
    invalid["changes"][0]["publish"]["type"] = "json".into();
    assert_error(&admin.post("changes", &invalid).await, 400, "invalid_content", "validation");

    let publish = ["config", "publish", "G/app"];
    assert!(admin.cli(&publish, "fixed").await.expect_failure().contains("--emergency REASON"));
    let dry_run = [&publish[..], &["--dry-run", "--emergency", "INC-0"]].concat();
    admin.cli(&dry_run, "fixed").await.expect_success();
    admin.cli(&[&publish[..], &["--emergency", "INC-1"]].concat(), "fixed").await.expect_success();
    assert_eq!(admin.read(GROUP, "app").await.as_deref(), Some("fixed"));
    admin.cli(&["config", "revert", "G/app", "--emergency", "INC-2"], "").await.expect_success();
    assert_eq!(admin.read(GROUP, "app").await.as_deref(), Some("old"));
    admin
        .cli(&["config", "gray", "stop", "G/app", "--emergency", "INC-3"], "")
        .await
        .expect_success();
}

async fn check_audit_log(admin: &Caller) {
    let log = wait_until("the audit records", READY_TIMEOUT, async || {
        let log = admin.get("/quorate/v1/audit?limit=1000").await;
        let actions = ["abort", "revert\"", "POST /quorate/v1/freezes"];
        actions.iter().all(|action| log.text().contains(action)).then(|| body(&log))
    })
    .await;
    let records = log["records"].as_array().expect("records");
    let with_action = |suffix: &str| -> Vec<&Value> {
        let has_action = |it: &&Value| it["action"].as_str().is_some_and(|it| it.ends_with(suffix));
        records.iter().filter(has_action).filter(|it| it["outcome"] == "done").collect()
    };
    for action in ["abort", "revert"] {
        assert!(
            matches!(with_action(action)[..], [one] if one["user"] == "wes"),
            "{action}: {log}"
        );
    }
    let mut emergencies: Vec<_> = with_action("policy emergency")
        .iter()
        .map(|it| format!("{} {}", it["user"], it["resource"]))
        .collect();
    emergencies.sort();
    assert_eq!(emergencies, [1, 2, 3].map(|n| format!("\"nacos\" \"public/G/app: INC-{n}\"")));
}

#[tokio::test]
async fn freeze_command_extends_policy_without_approval() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let caller = Caller::new(cluster.client(0), "shop");
    let freeze = async |args: &[&str]| {
        caller.cli(&[&["namespace", "freeze", "shop"], args].concat(), "").await
    };
    assert!(freeze(&["--for", "1h"]).await.expect_failure().contains("not found"));
    ok(&caller.publish("app", "old").await);
    for (args, message) in [
        (&["--until", "2020-01-01T00:00:00Z"][..], "until: must be in the future"),
        (&["--until", "tomorrow"], "--until: expected a time such as"),
        (&["--weekly", "Friday", "--utc-offset", "-05:00"], "weekly: expected"),
    ] {
        let error = freeze(args).await.expect_failure();
        assert!(error.contains(message), "{error}");
    }
    assert_eq!(caller.read("QUORATE", "policy.json").await, None);

    let mut events = PolicyEvents::open(&caller).await;
    // A freeze ends by the date alone.
    let added =
        ok(&caller.post("freezes", &json!({"namespace": "shop", "durationMs": 3000})).await);
    assert_eq!(added["createdPolicy"], true);
    assert_error(&caller.publish("app", "new").await, 409, "frozen", "shop/G/app is frozen until");
    wait_until("the end of the freeze", READY_TIMEOUT, async || {
        (caller.publish("app", "new").await.status == 200).then_some(())
    })
    .await;
    freeze(&["--from", "2999-01-01T00:00:00+08:00", "--for", "1d"]).await.expect_success();
    let policy: Value =
        serde_json::from_str(&caller.read("QUORATE", "policy.json").await.unwrap()).unwrap();
    let future =
        json!({"from": "2999-01-01T00:00:00+08:00", "until": "2999-01-01T16:00:00.000+00:00"});
    assert_eq!(policy["freezes"], json!([future]));
    ok(&caller.publish("app", "newer").await);
    let unprotected = caller.publish_policy("{}").await;
    assert_error(&unprotected, 409, "frozen", "would end a freeze");
    caller.cli(&["namespace", "unfreeze", "shop"], "").await.expect_failure();
    caller.cli(&["namespace", "unfreeze", "shop", "--scheduled"], "").await.expect_success();

    ok(&caller.publish_policy(r#"{"rules": [{"group": "G"}]}"#).await);
    assert!(freeze(&["--for", "1h"]).await.expect_failure().contains("no effect"));
    ok(&caller
        .publish_policy("\u{feff}{\"rules\":\r\n[{\"approvals\": 1, \"freeze\": true}]}")
        .await);
    // Together, these two cover every moment of the week.
    let halves = ["Mon 00:00-Thu 00:00", "Thu 00:00-Mon 00:00"];
    let [first, second] = halves.map(|it| ["--weekly", it, "--utc-offset", "-05:00"]);
    let (first, second) = tokio::join!(freeze(&first), freeze(&second));
    assert!(first.expect_success().contains("every Mon 00:00-Thu 00:00 UTC-05:00"));
    second.expect_success();
    let policy = caller.read("QUORATE", "policy.json").await.unwrap();
    assert!(halves.iter().all(|half| policy.contains(half)), "{policy}");
    assert_error(&caller.publish("app", "x").await, 409, "frozen", "is frozen until");
    events.expect(r#""type":"policy.frozen""#).await;
    check_concurrent_emergencies(&caller, &mut events).await;
}

/// Emergencies compete for the head of the audit log, and each must get its own record and event.
async fn check_concurrent_emergencies(caller: &Caller, events: &mut PolicyEvents) {
    const COUNT: usize = 20;
    let (caller, mut requests) = (Arc::new(caller.clone()), JoinSet::new());
    for index in 0..COUNT {
        let caller = Arc::clone(&caller);
        let changes = caller.changes(GROUP, &format!("key-{index}"), "x");
        let request = json!({"changes": changes, "emergency": format!("INC-{index}")});
        requests.spawn(async move { ok(&caller.post("changes", &request).await) });
    }
    requests.join_all().await;
    let log = ok(&caller.get("/quorate/v1/audit?action=policy%20emergency&limit=1000").await);
    assert_eq!(log["records"].as_array().map(Vec::len), Some(COUNT), "{log}");
    caller.cli(&["audit", "verify"], "").await.expect_success();
    for index in 0..COUNT {
        events.expect(&format!(r#""reason":"INC-{index}""#)).await;
    }
    assert_eq!(events.text.matches(r#""type":"policy.emergency""#).count(), COUNT);
}

/// A watch of the policy events, and everything that it has received.
pub(super) struct PolicyEvents {
    stream: TcpStream,
    text: String,
}

impl PolicyEvents {
    pub(super) async fn open(caller: &Caller) -> Self {
        let (address, token) = (caller.client.address(), &caller.token);
        let token =
            if token.is_empty() { String::new() } else { format!("accessToken: {token}\r\n") };
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!(
            "GET /quorate/v1/watch?types=policy.* HTTP/1.1\r\nHost: {address}\r\n{token}\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut events = Self { stream, text: String::new() };
        events.expect("text/event-stream").await;
        events
    }

    /// Reads until the stream contains `text`.
    pub(super) async fn expect(&mut self, text: &str) {
        let read = async {
            while !self.text.contains(text) {
                let mut bytes = Vec::with_capacity(64 * 1024);
                assert_ne!(self.stream.read_buf(&mut bytes).await.unwrap(), 0, "{}", self.text);
                self.text.push_str(&String::from_utf8_lossy(&bytes));
            }
        };
        within(text, READY_TIMEOUT, read).await;
    }
}
