//! The API of the records that `quorate apply` keeps. `config::gitops` tests the command.

use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok, start_auth_cluster};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{READY_TIMEOUT, wait_until};
use crate::raft::upgrade::fixture::{cluster_options, prepare_stopped_cluster};

fn md5(text: &str) -> String {
    quorate_core::content::Md5::compute(text.as_bytes()).to_string()
}

fn publish(data_id: &str, content: &str) -> Value {
    json!({"publish": {"namespace": "dev", "group": GROUP, "dataId": data_id, "content": content,
        "applied": {"content": md5(content), "metadata": {"type": md5("text")}}}})
}

fn unchanged(data_id: &str, content: &str) -> Value {
    json!({"namespace": "dev", "group": GROUP, "dataId": data_id, "expectedMd5": md5(content),
        "applied": {"content": md5(content)}})
}

async fn page(caller: &Caller, query: &str) -> Value {
    let path = format!("/quorate/v1/applied?namespace=dev&consistency=linearizable{query}");
    ok(&caller.get(&path).await)
}

/// Asserts that the caller sees the records of exactly these data IDs and contents.
async fn assert_records(caller: &Caller, expected: &[(&str, &str)]) {
    let page = page(caller, "").await;
    let rows = page["records"].as_array().unwrap().iter();
    let found: Vec<_> = rows.map(|row| json!([row["dataId"], row["content"]])).collect();
    let expected: Vec<_> = expected.iter().map(|(id, text)| json!([id, md5(text)])).collect();
    assert_eq!(found, expected);
}

fn admin(auth: &AuthCluster, at: usize) -> Caller {
    Caller::new(auth.cluster.client(at), "dev").with_token(auth.token("nacos"))
}

#[tokio::test]
async fn record_is_committed_with_change_and_survives_other_writes() {
    let mut auth = start_auth_cluster().await;
    let root = admin(&auth, 0);
    ok(&root.post("changes", &json!({"changes": [publish("a", "1"), publish("b", "2")]})).await);
    let mut failing = publish("b", "3");
    failing["publish"]["only"] = json!("new");
    let response = root.post("changes", &json!({"changes": [publish("a", "3"), failing]})).await;
    assert_eq!(response.status, 409, "{response:?}");
    ok(&root.post("changes", &json!({"changes": [publish("a", "4")], "dryRun": true})).await);
    ok(&root.publish("a", "by hand").await);
    let mut remove = json!({"remove": {"namespace": "dev", "group": GROUP, "dataId": "b"}});
    ok(&root.post("changes", &json!({"changes": [remove]})).await);
    let masked = root.new_user(&auth, "masked", "mw").await;
    let response = masked.get("/quorate/v1/applied?namespace=dev").await;
    assert_eq!(response.status, 403, "{response:?}");
    let other = root.with_token(&auth.add_user("other", "dev:other:*", "rw").await);
    assert_records(&other, &[]).await;

    auth.cluster.kill_all();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    auth.wait_applied().await;
    let root = admin(&auth, 2);
    assert_records(&root, &[("a", "1"), ("b", "2")]).await;
    remove["remove"]["forgetApplied"] = json!(true);
    ok(&root.post("changes", &json!({"changes": [remove]})).await);
    assert_records(&root, &[("a", "1")]).await;

    let mut invalid = publish("a", "5");
    invalid["publish"]["applied"]["content"] = json!("x");
    let response = root.post("changes", &json!({"changes": [invalid]})).await;
    assert!(response.status == 400 && response.text().contains("invalid applied"), "{response:?}");

    let files: Vec<_> = (0..1000).map(|n| publish(&format!("n{n:04}"), "1")).collect();
    ok(&root.post("changes", &json!({"changes": files})).await);
    let first = page(&root, "").await;
    assert_eq!(first["records"].as_array().unwrap().len(), 1000);
    let after = quorate::codec::form::encoded(first["next"].as_str().unwrap());
    let last = page(&root, &format!("&after={after}")).await;
    assert_eq!((&last["records"][0]["dataId"], &last["next"]), (&json!("n0999"), &Value::Null));
    admin_ok(&auth.cluster, &["cluster", "check"]).await;
}

#[tokio::test]
async fn rollout_writes_records_only_at_completion() {
    let auth = start_auth_cluster().await;
    let root = admin(&auth, 0);
    ok(&root.post("changes", &json!({"changes": [publish("a", "1")]})).await);
    let staged = json!({"changes": [publish("a", "2"), publish("new", "1")],
        "strategy": {"steps": [{"addresses": ["127.0.0.9"], "bake": "1h"}, {"percent": 100, "bake": "1h"}]}});
    let id = root.request(&staged).await;
    wait_until("the start", READY_TIMEOUT, async || root.read(GROUP, "new").await).await;
    // A rerun of the job finds the created config equal to its file.
    ok(&root.post("applied", &json!({"records": [unchanged("new", "1")]})).await);
    assert_records(&root, &[("a", "1")]).await;
    ok(&root.act(id, "abort").await);
    assert_records(&root, &[("a", "1")]).await;

    let id = root.request(&json!({"changes": staged["changes"]})).await;
    root.wait_for_state(id, "completed").await;
    assert_records(&root, &[("a", "2"), ("new", "1")]).await;
}

#[tokio::test]
async fn unchanged_file_is_recorded_under_freeze_without_history() {
    let auth = start_auth_cluster().await;
    let root = admin(&auth, 0);
    ok(&root.publish("a", "1").await);
    ok(&root.publish("b", "1").await);
    ok(&root.publish_policy(r#"{"rules": [{"approvals": 1, "freeze": true}]}"#).await);
    ok(&root.post("freezes", &json!({"namespace": "dev", "durationMs": 3_600_000})).await);
    let history = "/quorate/v1/history?namespace=dev";
    let before = ok(&root.get(history).await)["records"].clone();
    let body = json!({"records": [unchanged("a", "1"), unchanged("b", "outdated")]});

    // Without `r`, the counts would confirm a guess of the content.
    let blind = root.new_user(&auth, "blind", "mw").await;
    let counts = ok(&blind.post("applied", &body).await);
    assert_eq!(counts, json!({"recorded": 0, "denied": 2, "outdated": 0}));
    assert_records(&root, &[]).await;

    let job = root.new_user(&auth, "job", "rw").await;
    let counts = ok(&job.post("applied", &body).await);
    assert_eq!(counts, json!({"recorded": 1, "denied": 0, "outdated": 1}));
    assert_records(&job, &[("a", "1")]).await;
    assert_eq!(ok(&root.get(history).await)["records"], before);
}

#[tokio::test]
async fn held_cluster_stores_no_record() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).stable_leader().switch("--hold-feature-level");
    let mut cluster = prepare_stopped_cluster("level-11", &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    let root = admin(&auth, 0);
    assert_eq!(page(&root, "").await["isEnabled"], false);
    let changes = json!({"changes": [publish("a", "1")]});
    let records = json!({"records": [unchanged("a", "1")]});
    for (route, body) in [("changes", &changes), ("rollouts", &changes), ("applied", &records)] {
        assert_error(&root.post(route, body).await, 503, "feature_level", "finish-upgrade");
    }
    assert_eq!(root.read(GROUP, "a").await, None);

    admin_ok(&auth.cluster, &["cluster", "finish-upgrade"]).await;
    ok(&root.post("changes", &changes).await);
    assert_eq!(page(&root, "").await["isEnabled"], true);
}
