//! A rollout that repeats a rejected change warns the users who may read that config.

use quorate_raft::membership::FEATURE_LEVEL;
use serde_json::{Value, json};

use super::caller::{Caller, GROUP, body, ok};
use super::weekly_freeze::wait_for_level;
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::Options;
use crate::raft::upgrade::fixture::{cluster_options, prepare_stopped_cluster};

const POLICY: &str = r#"{"rules": [{"group": "G", "approvals": 1}]}"#;

/// Publishes two configs and the policy, and returns an administrator and an author.
async fn prepare(auth: &AuthCluster) -> (Caller, Caller) {
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    for name in ["app", "other"] {
        ok(&admin.publish(name, "old").await);
    }
    ok(&admin.publish_policy(POLICY).await);
    let author = admin.with_token(auth.token("dev"));
    (admin, author)
}

/// Returns a request for a rollout. Empty content deletes a config.
fn request(changes: &[(&str, &str)]) -> Value {
    let change = |&(name, content): &(&str, &str)| {
        let mut config = json!({"namespace": "dev", "group": GROUP, "dataId": name});
        if content.is_empty() {
            return json!({"remove": config});
        }
        config["content"] = json!(content);
        json!({"publish": config})
    };
    json!({"changes": Vec::from_iter(changes.iter().map(change))})
}

/// Returns the response to a dry run.
async fn preview(caller: &Caller, changes: &[(&str, &str)]) -> String {
    let mut request = request(changes);
    request["dryRun"] = json!(true);
    ok(&caller.post("rollouts", &request).await).to_string()
}

#[track_caller]
fn assert_silent(text: &str) {
    assert!(!text.contains("had the same") && !text.contains("Before\":1"), "{text}");
}

#[tokio::test]
async fn rejected_change_is_named_only_to_its_readers() {
    let options = Options::default().long_write_deadline();
    let mut auth = AuthCluster::start_with(1, options).await;
    let (admin, author) = prepare(&auth).await;
    wait_for_level(&admin, FEATURE_LEVEL).await;
    let masked = admin.new_user(&auth, "masked", "mw").await;
    admin_ok(&auth.cluster, &["role", "grant", "masked", "dev:G:config/other", "r"]).await;
    let rejected = author.request(&request(&[("app", "bad")])).await;
    ok(&admin.act(rejected, "reject").await);
    let cancelled = author.request(&request(&[("app", "withdrawn")])).await;
    ok(&author.act(cancelled, "abort").await);
    auth.cluster.node(0).stop().await;
    auth.cluster.node(0).start();
    auth.cluster.wait_ready().await;

    for change in [("app", "good"), ("app", "withdrawn"), ("app", ""), ("other", "bad")] {
        assert_silent(&preview(&author, &[change]).await);
    }
    let joined = [("other", "new"), ("app", "bad")];
    let warning = "rollout 1 had the same change to dev/G/app and was rejected";
    assert!(preview(&author, &joined).await.contains(warning));
    // The reviewer is warned even if the author may not be.
    let created = body(&masked.post("rollouts", &request(&joined)).await);
    assert_eq!(created["id"], 3, "{created}");
    assert_silent(&created.to_string());
    assert_silent(&masked.rollout(3).await.to_string());
    let shown = admin.cli(&["rollout", "show", "3"], "").await.expect_success();
    assert!(shown.contains(warning) && !shown.contains("rolled back"), "{shown}");
    assert_eq!(ok(&admin.act(3, "approve").await)["warnings"], json!([warning]));
    admin.wait_for_state(3, "completed").await;
    assert_silent(&admin.rollout(3).await.to_string());

    let deletion = author.request(&request(&[("other", "")])).await;
    ok(&admin.act(deletion, "reject").await);
    let repeated = preview(&author, &[("app", "good"), ("other", "")]).await;
    assert!(repeated.contains("rollout 4 had the same change to dev/G/other and"), "{repeated}");
}

/// A node of 0.8.0 takes the contents of any ended rollout for those of a rollback.
#[tokio::test]
async fn held_cluster_drops_rejected_contents() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).stable_leader().switch("--hold-feature-level");
    let mut cluster = prepare_stopped_cluster("level-11", &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    admin_ok(&auth.cluster, &["auth", "enforce", "--force"]).await;
    let (admin, author) = prepare(&auth).await;
    let rejected = author.request(&request(&[("app", "bad")])).await;
    ok(&admin.act(rejected, "reject").await);
    assert_silent(&preview(&author, &[("app", "bad")]).await);
}
