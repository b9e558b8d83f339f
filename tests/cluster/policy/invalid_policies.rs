//! An invalid policy is rejected, and a stored one fails closed.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok};
use crate::harness::{Cluster, GrpcClient, Key, Options};
use crate::raft::upgrade::fixture::{cluster_options, prepare_stopped_cluster};

const POLICY: &str = r#"{"rules": [{"dataId": "staged", "strategy": "standard"}]}"#;

#[tokio::test]
async fn invalid_policy_is_rejected_and_changes_nothing() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let caller = Caller::new(cluster.client(0), "public");
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let key = Key { group: "QUORATE".to_owned(), data_id: "policy.json".to_owned() };
    ok(&caller.publish_policy(POLICY).await);
    for (content, field, reason) in [
        (r#"{"rules": [{"approvals": "one"}]}"#, "rules[0].approvals", "expected an integer"),
        (r#"{"rules": [{}, {"dataID": "a"}]}"#, "rules[1].dataID", "unknown field"),
        (r#"{"rules": [{"strategy": "slow"}]}"#, "rules[0].strategy", "expected the name of"),
        (r#"{"freezes": [{"weekly": "Fri 18:00-Mon 08:00"}]}"#, "freezes[0].utcOffset", "missing"),
        (
            r#"{"strategies": {"fast": {"steps": [{"percent": 100, "bake": "1s"}]}}}"#,
            "strategies.fast.steps[0].bake",
            "",
        ),
        ("rules: []", "", "invalid JSON"),
    ] {
        let message = [field, reason].join(if field.is_empty() { "" } else { ": " });
        let changes =
            [caller.changes(GROUP, "app", "x"), caller.changes("QUORATE", "policy.json", content)];
        let changes = changes.map(|change| change[0].clone());
        let atomic = caller.post("changes", &json!({"changes": changes, "emergency": "x"})).await;
        assert_error(&atomic, 400, "invalid_content", &message);
        let v1 = caller.client.try_publish(&key, content).await.unwrap();
        assert_error(&v1, 400, "invalid_content", &message);
        let response = grpc.publish(&key, content).await.unwrap();
        assert_eq!(response.error_code(), 400, "{content}");
        let report = ok(&caller.post("policy/check", &json!({"content": content})).await);
        assert_eq!((&report["valid"], &report["error"]["field"]), (&json!(false), &json!(field)));
    }
    let gray =
        format!("{}&content=%7B%7D&tag=canary", caller.config_path("QUORATE", "policy.json"));
    assert_error(&caller.send("POST", &gray, &Value::Null).await, 409, "conflict", "gray release");
    assert_eq!(caller.read("QUORATE", "policy.json").await.as_deref(), Some(POLICY));
    assert_eq!(caller.read(GROUP, "app").await, None);

    let blocked = caller.publish("staged", "x").await;
    assert_error(&blocked, 409, "rollout_required", "--request-approval");
    let details = "namespace=public&group=G&dataId=staged&strategy=standard";
    assert_eq!(blocked.header("quorate-error-details"), Some(details));
}

/// Below feature level 9, `policy.json` is an ordinary config, so stored data can have any content.
#[tokio::test]
async fn stored_invalid_policy_fails_closed() {
    let home = tempfile::tempdir().unwrap();
    let mut cluster = prepare_stopped_cluster("level-7", &cluster_options(&home)).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let caller = Caller::new(cluster.client(0), "unchecked");
    assert_eq!(caller.read("QUORATE", "policy.json").await.as_deref(), Some("not a policy"));
    assert_error(&caller.publish("app", "after").await, 409, "policy_invalid", "invalid JSON");
    let report = ok(&caller.get("/quorate/v1/policy?namespace=unchecked").await);
    assert!(report["error"].to_string().contains("correct or delete"), "{report}");
    ok(&caller.publish_policy(POLICY).await);
    ok(&caller.publish("app", "after").await);
    cluster.wait_converged().await;
}
