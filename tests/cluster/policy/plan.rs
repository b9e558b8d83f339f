//! The plan of `/changes`: its parts, the permissions that they need, and the write that follows it.

use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok, start_auth_cluster};
use crate::auth::fixture::AuthCluster;

fn publish(data_id: &str, content: &str) -> Value {
    json!({"publish": {"namespace": "dev", "group": GROUP, "dataId": data_id, "content": content}})
}

fn remove(data_id: &str) -> Value {
    json!({"remove": {"namespace": "dev", "group": GROUP, "dataId": data_id}})
}

async fn plan(caller: &Caller, query: &str, changes: &[Value]) -> Value {
    let request = json!({"changes": changes, "dryRun": true});
    ok(&caller.post(&format!("changes?plan=true{query}"), &request).await)["plan"].clone()
}

/// Returns one field of each entry of a list.
fn column(list: &Value, field: &str) -> Value {
    list.as_array().unwrap().iter().map(|entry| entry[field].clone()).collect()
}

fn admin(auth: &AuthCluster) -> Caller {
    Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"))
}

#[tokio::test]
async fn plan_describes_each_change_and_every_refusal() {
    let auth = start_auth_cluster().await;
    let admin = admin(&auth);
    for data_id in ["same.yaml", "db.yaml", "old.yaml"] {
        ok(&admin.publish(data_id, "pool: 5\npassword: old-secret\n").await);
    }
    let gray = ["config", "gray", "start", "G/db.yaml", "--tag", "blue"];
    admin.cli(&gray, "pool: 6\n").await.expect_success();
    let changes = [
        publish("same.yaml", "pool: 5\npassword: old-secret\n"),
        publish("db.yaml", "pool: 7\npassword: new-secret\n"),
        publish("new.yaml", "a: [1\n"),
        remove("old.yaml"),
    ];
    let planned = plan(&admin, "", &changes).await;
    let configs = &planned["changes"];
    assert_eq!(column(configs, "action"), json!(["unchanged", "update", "create", "delete"]));
    assert_eq!(configs[0]["diff"], Value::Null);
    assert_eq!(configs[1]["diff"]["after"], "pool: 7\npassword: new-secret\n");
    assert_eq!(configs[1]["grayReleases"], json!(["tag_blue"]));
    assert_eq!(configs[1]["listeners"], json!({"total": 0, "heldBack": 0}));
    assert_eq!(column(&configs[2]["findings"], "code"), json!(["syntax_error"]));
    assert_eq!(configs[2]["findings"][0]["isMistake"], false);
    assert_eq!((&planned["refusals"], &planned["policy"]), (&json!([]), &Value::Null));
    assert_eq!(admin.read(GROUP, "new.yaml").await, None);

    let masked = plan(&admin, "&mask=built-in", &changes).await.to_string();
    assert!(masked.contains("pool") && !masked.contains("-secret"), "{masked}");

    let rules = admin.changes("QUORATE", "validation.json", r#"{"strict": true}"#);
    ok(&admin.post("changes", &json!({"changes": rules})).await);
    let policy = r#"{"rules": [{"group": "G", "dataId": "db.yaml", "approvals": 2}]}"#;
    ok(&admin.publish_policy(policy).await);
    let author = admin.with_token(auth.token("dev"));
    let planned = plan(&author, "", &changes).await;
    let refusals = &planned["refusals"];
    assert_eq!(column(refusals, "code"), json!(["invalid_content", "approval_required"]));
    assert_eq!(column(refusals, "change"), json!([3, 2]));
    assert_eq!(planned["policy"]["approvals"], 2);
    assert_eq!(planned["policy"]["mayBypass"], false);
    assert_eq!(planned["policy"]["approvalRefusal"]["code"], "invalid_content");
    let write = author.post("changes", &json!({"changes": changes})).await;
    assert_error(&write, 400, "invalid_content", refusals[0]["message"].as_str().unwrap());

    let id = author.request(&json!({"changes": [publish("db.yaml", "pool: 8\n")]})).await;
    let planned = plan(&admin, "", &changes[1..2]).await;
    assert_eq!(planned["changes"][0]["rollouts"], json!([{"id": id, "state": "pending"}]));
    assert_eq!(planned["policy"]["mayBypass"], true);
}

#[tokio::test]
async fn plan_needs_only_read_permission_and_records_no_denial() {
    let auth = AuthCluster::start(1).await;
    let admin = admin(&auth);
    ok(&admin.publish("db.yaml", "pool: 5\n").await);
    let reader = admin.new_user(&auth, "planner", "r").await;
    let changes = [publish("db.yaml", "pool: 6\n")];
    let planned = plan(&reader, "", &changes).await;
    assert_eq!(planned["changes"][0]["diff"]["before"], "pool: 5\n");
    assert_eq!(column(&planned["refusals"], "code"), json!(["permission_denied"]));
    let denials = async || ok(&admin.get("/quorate/v1/access/refusals").await).to_string();
    assert!(!denials().await.contains("planner"));

    let write = json!({"changes": changes});
    assert_error(&reader.post("changes?plan=true", &write).await, 400, "invalid_request", "dryRun");
    assert_eq!(reader.post("changes", &write).await.status, 403);
    assert!(denials().await.contains("planner"));
    assert_eq!(admin.read(GROUP, "db.yaml").await.unwrap(), "pool: 5\n");

    let other_team = Caller { namespace: "other", ..admin.clone() };
    let dry_run = json!({"changes": changes, "dryRun": true});
    for stranger in [
        other_team.new_user(&auth, "stranger", "rw").await,
        admin.new_user(&auth, "viewer", "m").await,
    ] {
        assert_eq!(stranger.post("changes?plan=true", &dry_run).await.status, 403);
    }
}

#[tokio::test]
async fn plan_is_the_same_for_every_guess_without_read_permission() {
    let auth = AuthCluster::start(1).await;
    let admin = admin(&auth);
    let right = "password: right\n";
    ok(&admin.publish("db.yaml", right).await);
    let blind = admin.new_user(&auth, "blind", "w").await;
    let masked = admin.new_user(&auth, "masked", "w").await;
    admin.cli(&["role", "grant", "masked", "dev:*:*", "m"], "").await.expect_success();
    for caller in [&blind, &masked] {
        let guess =
            async |content| plan(caller, "&reveal=true", &[publish("db.yaml", content)]).await;
        let planned = guess(right).await;
        assert_eq!(planned["changes"][0]["action"], "update");
        assert!(!planned.to_string().contains("right"), "{planned}");
        assert_eq!(planned, guess("password: wrong\n").await);
    }
    let expecting = async |content: &str| {
        let mut change = publish("db.yaml", "a: 1\n");
        change["publish"]["expectedMd5"] = Md5::compute(content.as_bytes()).to_string().into();
        plan(&blind, "", &[change]).await
    };
    assert_eq!(expecting(right).await, expecting("password: wrong\n").await);
}

#[tokio::test]
async fn write_fails_if_a_config_has_changed_since_the_plan() {
    let auth = AuthCluster::start(1).await;
    let admin = admin(&auth);
    ok(&admin.publish("db.yaml", "pool: 5\n").await);
    let changes = [publish("new.yaml", "a: 1\n"), publish("db.yaml", "pool: 6\n")];
    let planned = async || json!({"changes": changes, "expected": plan(&admin, "", &changes).await["expected"]});

    // The content stays the same, so an MD5 would not detect this change.
    let stale = planned().await;
    let describe = ["config", "publish", "G/db.yaml", "--description", "pools"];
    admin.cli(&describe, "pool: 5\n").await.expect_success();
    for route in ["changes", "rollouts"] {
        assert_error(&admin.post(route, &stale).await, 409, "conflict", "has changed");
    }
    assert_eq!(admin.read(GROUP, "new.yaml").await, None);

    // The revision of another config would reveal that it exists.
    let mut unrelated = planned().await;
    unrelated["expected"][0]["namespace"] = "other".into();
    assert_error(&admin.post("changes", &unrelated).await, 400, "invalid_request", "expected");

    ok(&admin.post("changes", &planned().await).await);
    assert_eq!(admin.read(GROUP, "db.yaml").await.unwrap(), "pool: 6\n");
}

#[tokio::test]
async fn read_only_dry_run_fails_for_a_mistake_but_not_for_a_policy() {
    let auth = AuthCluster::start(1).await;
    let admin = admin(&auth);
    ok(&admin.publish("db.yaml", "pool: 5\n").await);
    ok(&admin.publish_policy(r#"{"rules": [{"group": "G", "approvals": 1}]}"#).await);
    let reader = admin.new_user(&auth, "planner", "r").await;
    let dry_run = ["config", "publish", "G/db.yaml", "--dry-run"];
    let output = reader.cli(&dry_run, "pool: 6\n").await;
    assert!(output.stderr.contains("only a preview"), "{output:?}");
    assert!(output.stderr.contains("a direct write would fail"), "{output:?}");
    assert!(output.expect_success().contains("+pool: 6"));
    let output = reader.cli(&dry_run, "pool: [6\n").await;
    assert!(output.code == Some(1) && output.stdout.contains("invalid yaml"), "{output:?}");
}
