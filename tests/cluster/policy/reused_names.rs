//! A new account with the name of a removed one is another user.

use serde_json::json;

use super::caller::{Caller, GROUP, ok};
use super::withdrawn_access::{FREEZE_ONLY, FrozenNamespace, ONE_APPROVAL, approvers, submit};
use crate::auth::fixture::{AuthCluster, PASSWORD, admin_ok, log_in};
use crate::harness::Options;
use crate::storage::backup::restore;

/// Removes a user, and creates one with the same name, password and permissions.
async fn recreate(dev: &FrozenNamespace, name: &str, actions: &str) -> Caller {
    dev.run(&format!("user remove {name}")).await;
    dev.user(name, actions).await
}

#[tokio::test]
async fn new_account_revives_no_rollout_or_token() {
    let dev = FrozenNamespace::start(FREEZE_ONLY).await;
    let old = dev.user("ada", "rw").await;
    let token = old.with_token(&admin_ok(&dev.auth.cluster, &["token", "add", "ada"]).await);
    let frozen = submit(&token, "app").await;
    let soon = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000 + 2000;
    let changes = old.changes(GROUP, "scheduled", "new");
    let scheduled = old.request(&json!({"changes": changes, "notBefore": soon})).await;

    let new = recreate(&dev, "ada", "rw").await;
    for caller in [old, token] {
        assert_eq!(caller.get("/quorate/v1/rollouts").await.status, 403);
    }
    // A later write of the record must not make the new account its author.
    ok(&dev.admin.act(frozen, "approve").await);
    let waiting = new.rollout(frozen).await["waiting"].take();
    assert!(waiting["message"].to_string().contains("account was removed"), "{waiting}");
    // The same change becomes a new rollout, instead of attaching to one that cannot start.
    let changes = new.changes(GROUP, "app", "new");
    let repeated = new.request(&json!({"changes": changes, "attach": true})).await;

    dev.unfreeze().await;
    for id in [frozen, scheduled] {
        let cause = dev.admin.wait_for_state(id, "conflicted").await["cause"].take();
        assert_eq!(cause["code"], "policy_changed");
    }
    assert_eq!(dev.admin.read(GROUP, "scheduled").await, None);
    dev.admin.wait_for_state(repeated, "completed").await;
}

#[tokio::test]
async fn new_account_revives_no_approval_but_can_give_one() {
    let dev = FrozenNamespace::start(r#"{"rules": [{"approvals": 2, "freeze": true}]}"#).await;
    let id = submit(&dev.user("ada", "rw").await, "app").await;
    dev.unfreeze().await;
    ok(&dev.user("bob", "rv").await.act(id, "approve").await);
    let bob = recreate(&dev, "bob", "rv").await;
    assert_eq!(approvers(&bob.rollout(id).await), [""; 0]);
    // This write is newer than both accounts, and its reviewer is newer than the rollout.
    let second = ok(&dev.user("eve", "rv").await.act(id, "approve").await);
    assert_eq!(approvers(&second), ["eve"]);
    assert_eq!(second["waiting"]["code"], "approvals");
    ok(&bob.act(id, "approve").await);
    assert_eq!(approvers(&dev.admin.wait_for_state(id, "completed").await), ["eve", "bob"]);
}

#[tokio::test]
async fn approval_survives_password_change_restart_and_restore() {
    let mut dev = FrozenNamespace::start(ONE_APPROVAL).await;
    let id = submit(&dev.user("ada", "rw").await, "app").await;
    for name in ["bob", "eve", "sam"] {
        ok(&dev.user(name, "rv").await.act(id, "approve").await);
    }
    recreate(&dev, "eve", "rv").await;
    for line in ["user password ada --generate", "user password bob --generate", "user disable sam"]
    {
        dev.run(line).await;
    }
    let cluster = &mut dev.auth.cluster;
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    dev.admin.client.close_idle_connections();
    assert_eq!(approvers(&dev.admin.rollout(id).await), ["bob"]);

    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    admin_ok(cluster, &["backup", "--out", file.to_str().unwrap()]).await;
    let options = Options::default().with("--rollout-check-interval", "100ms");
    let mut restored = cluster.prepare_second(&AuthCluster::options(&home, options));
    restore(&file, &restored.nodes()[0].data_dir()).await.expect_success();
    restored.start_all();
    restored.wait_ready().await;
    let token = log_in(restored.client(0), "nacos", PASSWORD).await.unwrap();
    let admin = Caller::new(restored.client(0), "dev").with_token(&token);
    assert_eq!(approvers(&ok(&admin.act(id, "resume").await)), ["bob"]);
    admin_ok(&restored, &["user", "enable", "sam"]).await;
    admin_ok(&restored, &["namespace", "unfreeze", "dev", "--emergency", "test"]).await;
    assert_eq!(approvers(&admin.wait_for_state(id, "completed").await), ["bob", "sam"]);
}
