//! Clients after a rollback: their recovery, and the redelivery of restored content.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::content::Md5;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::chat::{Bot, SLACK};
use super::operator::{Operator, assert_contains};
use super::team::{DevProcess, suggested};
use crate::auth::fixture::AuthCluster;
use crate::harness::Options;

const REDELIVER: &str = "config revert --redeliver";

/// Starts an application that, like the Java SDK, ignores the content that it last accepted.
async fn start_app(operator: &Operator, is_healthy: &Arc<AtomicBool>) -> JoinSet<()> {
    let (listener, mut tasks) = (TcpListener::bind("127.0.9.1:0").await.unwrap(), JoinSet::new());
    let mut app = DevProcess::start(operator, listener.local_addr().unwrap()).await;
    let mut accepted = app.listen("web.yaml").await;
    app.send("register", "web").await;
    let (written, read) = (Arc::clone(is_healthy), Arc::clone(is_healthy));
    tasks.spawn(async move {
        loop {
            app.client.next_push("ConfigChangeNotifyRequest").await.unwrap();
            let content = app.listen("web.yaml").await;
            if content.contains("ten") {
                written.store(false, Ordering::Relaxed);
            } else if content != accepted {
                written.store(true, Ordering::Relaxed);
                accepted = content;
            }
        }
    });
    tasks.spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut lines = BufReader::new(&mut stream).lines();
            while lines.next_line().await.ok().flatten().is_some_and(|it| !it.is_empty()) {}
            let status = if read.load(Ordering::Relaxed) { 200 } else { 503 };
            drop(stream.write_all(format!("HTTP/1.1 {status} X\r\n\r\n").as_bytes()).await);
        }
    });
    tasks
}

async fn check_recovery(nodes: usize) {
    let options = Options::default().stable_leader().with("--rollout-check-interval", "250ms");
    let operator = Operator { auth: AuthCluster::start_with(nodes, options).await };
    let bot = Bot::add(&operator, SLACK, "").await;
    let policy = json!({"rules": [], "strategies": {"probed": {"gates": [{"type": "probe", "path": "/h"}]}}});
    operator
        .run("config publish dev/QUORATE/policy.json", &policy.to_string())
        .await
        .expect_success();
    operator.as_dev("config publish dev/g/web.yaml", "max: 1").await;
    let is_healthy = Arc::new(AtomicBool::new(false));
    let _app = start_app(&operator, &is_healthy).await;
    let submit = "config publish dev/g/web.yaml --rollout probed";
    assert!(!operator.as_dev(submit, "max: ten").await.contains("same content"));
    bot.wait_for("rollout 1 cannot start").await;
    operator.expect("doctor", &["cannot start [rollout_stalled]", "503"]).await;
    let waited = operator.run_as("dev", "rollout wait 1 --timeout 1s", "").await.stdout;
    assert_contains(waited.lines().last().unwrap(), &["gates to pass once", "503"]);

    is_healthy.store(true, Ordering::Relaxed);
    operator.expect("rollout show 1", &["25% for 5m", "may need a restart: 127.0.9.1."]).await;
    if nodes > 1 {
        operator.ok("cluster transfer-leader").await;
    }
    bot.wait_for("These clients are still unhealthy: 127.0.9.1.").await;
    operator.expect("doctor", &["[rollout_unrecovered]"]).await;
    operator.run_as("one", "doctor", "").await.expect_success();
    let shown = operator.expect("rollout show 1", &["Not recovered"]).await;
    assert_eq!(operator.ok("config get dev/g/web.yaml").await, "max: 1");
    operator.run_as("one", suggested(&shown, REDELIVER), "").await.expect_failure();
    operator.as_dev(suggested(&shown, REDELIVER), "").await;
    let shown = operator.expect("rollout show 1", &["are healthy or have stopped"]).await;
    assert!(!shown.contains(REDELIVER), "{shown}");
    operator.expect("doctor", &["No problems found"]).await;

    assert_contains(
        &operator.as_dev(submit, "max: ten").await,
        &["rollout 1 had the same content"],
    );
    operator
        .expect("rollout show 2", &["Rollout 1 had the same content and was rolled back"])
        .await;
}

#[tokio::test]
async fn unrecovered_client_is_reported_until_redelivery() {
    check_recovery(1).await;
}

#[tokio::test]
#[ignore = "long-faults: changes the leader after a rollback"]
async fn new_leader_reports_unrecovered_client() {
    check_recovery(3).await;
}

#[tokio::test]
async fn undo_restores_exact_bytes_and_offers_only_harmless_redelivery() {
    let operator = Operator::start().await;
    let mut app = DevProcess::start(&operator, ([127, 0, 9, 1], 80)).await;
    let mut text = String::new();
    for (name, content) in [
        ("token", "a"),
        ("kept.yaml", "a: |+\n  x\n"),
        ("cipher-a.yaml", "a: 1"),
        ("web.yaml", "a: 1"),
    ] {
        for content in [content, "a: 2"] {
            operator.as_dev(&format!("config publish dev/g/{name}"), content).await;
        }
        app.listen(name).await;
        text = operator.as_dev(&format!("config revert dev/g/{name}"), "").await;
        assert_eq!(app.listen(name).await, content);
        assert_contains(&text, &["may need a restart: 127.0.9.1."]);
        assert_eq!(text.contains(REDELIVER), name == "web.yaml", "{text}");
    }
    operator.as_dev(suggested(&text, REDELIVER), "").await;
    let repeated = operator.run(suggested(&text, REDELIVER), "").await.expect_failure();
    assert_contains(&repeated, &["cannot redeliver"]);
    assert_contains(
        &operator.ok("config delete dev/g/web.yaml --dry-run").await,
        &["would delete"],
    );
    assert_eq!(app.listen("web.yaml").await, "a: 1\n");

    operator.as_dev("config publish dev/g/web.yaml --rollout none --wait", "a: 3").await;
    let text = operator.as_dev("config revert --rollout-id 1", "").await;
    assert_contains(&text, &["may need a restart: 127.0.9.1."]);
    let again = "config publish dev/g/web.yaml --rollout standard --dry-run";
    assert_contains(&operator.as_dev(again, "a: 3").await, &["rollout 1 had the same content"]);
    operator.ok("namespace freeze dev --for 1h").await;
    assert_contains(&operator.as_dev("rollout show 1", "").await, &[REDELIVER]);
    operator.as_dev(suggested(&text, REDELIVER), "").await;
    assert_eq!(app.listen("web.yaml").await, "a: 1\n\n");

    // Only a rollout's revert is exempt from the freeze.
    let text = operator.ok("config revert dev/g/web.yaml --emergency outage --json").await;
    let revision = serde_json::from_str::<serde_json::Value>(&text).unwrap()["revision"].clone();
    let redeliver = format!("{REDELIVER} {revision}");
    assert_contains(&operator.run_as("dev", &redeliver, "").await.expect_failure(), &["frozen"]);
    operator.ok(&format!("{redeliver} --emergency outage")).await;
    assert_eq!(app.listen("web.yaml").await, "a: 1\n\n");
}

#[tokio::test]
async fn redelivery_is_advised_only_while_client_listens() {
    let operator = Operator::start().await;
    operator.as_dev("config publish dev/g/web.yaml", "a: 1").await;
    operator.as_dev("config publish dev/g/web.yaml --rollout none --wait", "a: 2").await;
    let reverted = operator.as_dev("config revert --rollout-id 1", "").await;
    assert!(
        reverted.starts_with("rollout 1 reverted: ") && !reverted.contains(REDELIVER),
        "{reverted}"
    );

    operator.as_dev("config publish dev/g/web.yaml --rollout standard", "a: 3").await;
    operator.expect("rollout show 2", &["step 1/3"]).await;
    let aborted = operator.as_dev("rollout abort 2", "").await;
    assert!(aborted.contains("rolled back") && !aborted.contains(REDELIVER), "{aborted}");
    let mut app = DevProcess::start(&operator, ([127, 0, 9, 1], 80)).await;
    app.listen("web.yaml").await;
    operator.expect("rollout show 2", &[REDELIVER]).await;
}

#[tokio::test]
async fn redelivery_is_advised_while_http_client_is_between_polls() {
    let operator = Operator::start().await;
    let client = operator.auth.cluster.client(0);
    let token = operator.auth.token("dev");
    let poll = async |content: &str| {
        let md5 = Md5::compute(content.as_bytes());
        let path = format!("/nacos/v1/cs/configs/listener?accessToken={token}");
        let form = format!("Listening-Configs=web.yaml%02g%02{md5}%02dev%01");
        let headers =
            [("Long-Pulling-Timeout", "30000"), ("Long-Pulling-Timeout-No-Hangup", "true")];
        assert_eq!(client.post_form(&path, &headers, &form).await.unwrap().status, 200);
    };
    operator.as_dev("config publish dev/g/web.yaml", "a: 1").await;
    operator.as_dev("config publish dev/g/web.yaml --rollout none --wait", "a: 2").await;
    poll("a: 2").await;
    assert_contains(&operator.as_dev("config revert --rollout-id 1", "").await, &[REDELIVER]);

    // The client has fetched the restored content, and the node does not hold its next poll yet.
    poll("a: 1").await;
    assert_contains(&operator.as_dev("rollout show 1", "").await, &[REDELIVER]);
}

#[tokio::test]
async fn redelivery_after_abort_under_policy_is_offered_only_to_administrator() {
    let operator = Operator::start().await;
    let mut app = DevProcess::start(&operator, ([127, 0, 9, 1], 80)).await;
    operator.as_dev("config publish dev/g/web.yaml", "a: 1").await;
    app.listen("web.yaml").await;
    let policy = r#"{"rules": [{"strategy": "standard"}]}"#;
    operator.run("config publish dev/QUORATE/policy.json", policy).await.expect_success();
    operator.as_dev("config publish dev/g/web.yaml --request-approval", "a: 2").await;
    operator.expect("rollout show 1", &["step 1/3"]).await;
    let aborted = operator.as_dev("rollout abort 1", "").await;
    assert!(aborted.contains("rolled back") && !aborted.contains(REDELIVER), "{aborted}");
    assert_contains(&operator.ok("rollout show 1").await, &[REDELIVER, "--emergency"]);
}
