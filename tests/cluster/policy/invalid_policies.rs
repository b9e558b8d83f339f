//! An invalid policy is rejected, and one that an earlier release stored fails closed.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok};
use crate::harness::{Cluster, GrpcClient, Key, Options};
use crate::raft::upgrade::old_binary;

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

#[tokio::test]
#[ignore = "upgrade: needs an earlier release's binary"]
async fn policy_from_earlier_release_fails_closed_after_upgrade() {
    let old = old_binary();
    let mut cluster = Cluster::prepare(3, &Options::default().long_write_deadline()).await;
    cluster.node(2).set_binary(&old);
    cluster.start_all();
    cluster.wait_ready().await;
    let caller = Caller::new(cluster.client(0), "public");
    let (app, policy) =
        (Key::new("app"), Key { group: "QUORATE".into(), data_id: "policy.json".into() });
    let grant =
        |resource, action| json!({"grant": {"role": "r", "resource": resource, "action": action}});
    let (published, frozen, review, integrations) = tokio::join!(
        async { caller.client.try_publish(&policy, POLICY).await.unwrap() },
        async { caller.post("freezes", &json!({"namespace": "", "durationMs": 60_000})).await },
        async { caller.post("access", &grant("public:*:*", "rv")).await },
        async { caller.post("access", &grant("cluster/integrations", "r")).await },
    );
    for response in [published, frozen, review, integrations] {
        assert_error(&response, 503, "feature_level", "requires feature level 9");
    }
    cluster.client(2).publish(&policy, "not a policy").await.acknowledged();
    caller.client.publish(&app, "before").await.acknowledged();

    cluster.node(2).stop().await;
    cluster.node(2).use_current_binary();
    cluster.node(2).start();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
    assert_error(&caller.publish("app", "after").await, 409, "policy_invalid", "invalid JSON");
    let report = ok(&caller.get("/quorate/v1/policy").await);
    assert!(report["error"].to_string().contains("correct or delete"), "{report}");
    ok(&caller.publish_policy(POLICY).await);
    ok(&caller.publish("app", "after").await);
    cluster.wait_converged().await;
}
