//! Requests for changes that a policy blocks, and policies that are added while a rollout is open.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok};
use crate::auth::fixture::AuthCluster;
use crate::harness::Options;

const POLICY: &str = r#"{"rules": [
    {"dataId": "staged*", "strategy": "standard"},
    {"dataId": "both*", "approvals": 1, "strategy": "standard"},
    {"approvals": 1}
]}"#;

#[tokio::test]
async fn blocked_change_succeeds_as_its_error_suggests() {
    let options = Options::default().long_write_deadline();
    let auth = AuthCluster::start_with(1, options.with("--rollout-check-interval", "100ms")).await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    let author = admin.with_token(auth.token("dev"));
    for data_id in ["staged", "both", "running", "pending"] {
        ok(&author.publish(data_id, "initial").await);
    }
    let target = ok(&author.publish("restored", "initial").await)["revision"].to_string();
    ok(&author.publish("restored", "later").await);
    let gray = author.config_path(GROUP, "both") + "&tag=blue";
    assert_eq!(author.send("POST", &format!("{gray}&content=x"), &Value::Null).await.status, 200);
    check_later_policy(&admin, &author).await;

    let error = async |line: &str| run(&author, line).await.unwrap_err();
    for line in [
        "config publish G/both",
        "config publish G/staged",
        "config publish G/restored",
        "config publish G/both-new",
        "config delete G/both",
        "config delete G/staged",
    ] {
        let error = error(line).await;
        assert!(error.contains("repeat the command with --request-approval"), "{line}: {error}");
        run(&author, &format!("{line} --request-approval --dry-run")).await.unwrap();
    }
    let start = author.send("POST", &format!("{gray}&content=y"), &Value::Null).await;
    assert_error(&start, 409, "approval_required", "instead of a gray release");
    let stop = author.send("DELETE", &gray, &Value::Null).await;
    assert_error(&stop, 409, "approval_required", "gray stop --emergency");

    let restore = format!("config restore --to {target}");
    assert!(error(&restore).await.contains("repeat the command with --request-approval"));
    let submitted = run(&author, &format!("{restore} --request-approval --json")).await.unwrap();
    let submitted: Value = serde_json::from_str(&submitted).unwrap();
    let id = submitted["results"][0]["rollout"].as_u64().unwrap();
    assert_eq!(author.rollout(id).await["waiting"]["code"], "approvals");
    assert_eq!(author.read(GROUP, "restored").await.as_deref(), Some("later"));
    ok(&admin.act(id, "approve").await);
    author.wait_for_state(id, "completed").await;
    assert_eq!(author.read(GROUP, "restored").await.as_deref(), Some("initial"));

    // Deletions and creations cannot be staged, so a strategy alone does not hold them back.
    for (verb, content) in [("delete", None), ("publish", Some("new"))] {
        run(&author, &format!("config {verb} G/staged --rollout none --wait")).await.unwrap();
        assert_eq!(author.read(GROUP, "staged").await.as_deref(), content);
    }
}

/// Runs a command with the input `new`. Returns its standard output, or else its error.
async fn run(caller: &Caller, line: &str) -> Result<String, String> {
    let output = caller.cli(&line.split(' ').collect::<Vec<_>>(), "new").await;
    if output.success { Ok(output.stdout) } else { Err(output.stderr) }
}

/// Adds the policy. It applies to a pending rollout, but not to one that has started.
async fn check_later_policy(admin: &Caller, author: &Caller) {
    let changes = |data_id| author.changes(GROUP, data_id, "initial");
    let manual = json!({"steps": [{"percent": 100, "bake": "1h", "manual": true}]});
    let running = author.request(&json!({"changes": changes("running"), "strategy": manual})).await;
    author.wait_for_state(running, "paused").await;
    let in_an_hour = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000 + 3_600_000;
    let pending = json!({"changes": changes("pending"), "notBefore": in_an_hour});
    let pending = author.request(&pending).await;
    assert_eq!(author.rollout(pending).await["waiting"]["code"], "schedule");

    ok(&admin.publish_policy(POLICY).await);
    assert_eq!(author.rollout(pending).await["waiting"]["code"], "approvals");
    assert_eq!(ok(&author.act(running, "promote").await)["state"], "completed");
}
