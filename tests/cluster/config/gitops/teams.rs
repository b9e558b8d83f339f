//! `apply` with access control: teams that share a tree, readers, reviewers and a held feature level.

use std::fs;

use quorate_raft::membership::FEATURE_LEVEL;
use serde_json::Value;

use super::fixture::assert_contains;
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Options, quorate_with, wait_until_eq};
use crate::raft::upgrade::fixture::{cluster_options, prepare_stopped_cluster};

const SHOP: &str = "team/shop/app.yaml";
const CART: &str = "team/cart/app.yaml";
const PAY: &str = "team/pay/app.yaml";

/// Runs a command as the owner of a token, checks its exit code, and returns both of its outputs.
async fn run(auth: &AuthCluster, token: &str, line: &str, code: i32) -> String {
    let server = format!("http://{}", auth.cluster.client(0).address());
    let words: Vec<_> = line.split_whitespace().collect();
    let variables = [("QUORATE_SERVER", server.as_str()), ("QUORATE_TOKEN", token)];
    let output = quorate_with(&words, &variables, "by: hand\n").await;
    assert_eq!(output.code, Some(code), "{line}: {output:#?}");
    output.stderr + &output.stdout
}

/// Like [`run`], for `apply --prune` in a fresh checkout.
async fn job(
    auth: &AuthCluster,
    token: &str,
    files: &[(&str, &str)],
    flags: &str,
    code: i32,
) -> String {
    let tree = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = tree.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    run(auth, token, &format!("apply --prune -f {} {flags}", tree.path().display()), code).await
}

async fn start() -> AuthCluster {
    let options = Options::default().long_write_deadline();
    let auth = AuthCluster::start_with(1, options.with("--rollout-check-interval", "100ms")).await;
    admin_ok(&auth.cluster, &["namespace", "create", "team"]).await;
    auth
}

#[tokio::test]
async fn team_applies_its_groups_and_sees_no_others() {
    let auth = start().await;
    let admin = auth.token("nacos");
    let shop = auth.add_user("shop", "team:shop:*", "rw").await;
    admin_ok(&auth.cluster, &["role", "grant", "shop", "team:cart:*", "rw"]).await;
    let groups = "-n team -g shop -g cart";
    let first = [(SHOP, "a: 1\n"), (CART, "a: 1\n"), (PAY, "a: 1\n")];
    assert_contains(&job(&auth, &shop, &first, groups, 0).await, "made 2 changes");
    assert_contains(&job(&auth, admin, &first, "-g pay", 0).await, "made 1 change");

    // The other team's conflict, invalid file and outdated section stop only its own job.
    run(&auth, admin, &format!("config publish {PAY}"), 0).await;
    let about = ("about.toml", "['team/pay/gone']\napp = 'pay'");
    let second = [(SHOP, "a: 2\n"), ("team/cart/.gitkeep", ""), (PAY, ""), about];
    for (token, flags) in [(admin, "--dry-run"), (shop.as_str(), "--request-approval --wait")] {
        let output = job(&auth, token, &second, &format!("{groups} {flags}"), 0).await;
        assert_contains(&output, &format!("- {CART}"));
        assert!(!output.contains("pay") && !output.contains("warning: you"), "{output}");
    }
    job(&auth, &shop, &second, &format!("{groups} --dry-run --exit-code"), 0).await;
    assert_contains(&job(&auth, admin, &first, "-g pay", 1).await, &format!("{PAY}: changed"));
    let error = job(&auth, &shop, &first, "-g shop -g carts", 1).await;
    assert_contains(&error, r#"no directory for the group "carts""#);
}

#[tokio::test]
async fn reader_compares_but_records_nothing() {
    let auth = start().await;
    let admin = auth.token("nacos");
    let reader = auth.add_user("auditor", "team:*:*", "r").await;
    let viewer = auth.add_user("viewer", "team:*:*", "m").await;
    run(&auth, admin, &format!("config publish {SHOP}"), 0).await;
    let equal = [(SHOP, "by: hand\n")];
    let edited = [(SHOP, "by: git\n")];
    assert_contains(&job(&auth, &reader, &equal, "", 0).await, "did not record 1 configuration");
    assert_contains(&job(&auth, &reader, &edited, "--dry-run", 1).await, "no apply record");

    job(&auth, admin, &equal, "", 0).await;
    assert_eq!(job(&auth, &reader, &equal, "", 0).await, "no changes\n");
    job(&auth, &reader, &edited, "--dry-run", 0).await;
    job(&auth, &reader, &equal, "--dry-run --exit-code", 0).await;
    job(&auth, &reader, &edited, "--dry-run --exit-code", 1).await;
    // The result must not tell a masked reader whether a guess is right.
    for files in [equal, edited] {
        assert_contains(&job(&auth, &viewer, &files, "--dry-run --exit-code", 2).await, "read");
    }
}

#[tokio::test]
async fn rejected_rollout_leaves_records_as_they_were() {
    let auth = start().await;
    let admin = auth.token("nacos");
    let shop = auth.add_user("shop", "team:shop:*", "rw").await;
    let policy = ("team/QUORATE/policy.json", r#"{"rules": [{"group": "*", "approvals": 1}]}"#);
    job(&auth, admin, &[(SHOP, "a: 1\n")], "", 0).await;
    job(&auth, admin, &[policy], "-g QUORATE", 0).await;
    let flags = "-g shop --request-approval";
    let rejected = [(SHOP, "a: 2\n"), ("team/shop/added.yaml", "b: 1\n")];
    assert_contains(&job(&auth, &shop, &rejected, flags, 0).await, "created rollout 1");
    run(&auth, admin, "rollout reject 1", 0).await;

    let corrected = [(SHOP, "a: 3\n"), ("team/shop/added.yaml", "b: 2\n")];
    assert_contains(&job(&auth, &shop, &corrected, flags, 0).await, "created rollout 2");
    run(&auth, admin, "rollout approve 2", 0).await;
    run(&auth, admin, "rollout wait 2", 0).await;
    assert_contains(&job(&auth, &shop, &[(SHOP, "a: 4\n")], flags, 0).await, "created rollout 3");
}

#[tokio::test]
async fn held_feature_level_overwrites_with_warning() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).stable_leader().switch("--hold-feature-level");
    let mut cluster = prepare_stopped_cluster("level-11", &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    let admin = auth.token("nacos");
    for name in [SHOP, CART] {
        run(&auth, admin, &format!("config publish {name}"), 0).await;
    }
    let output = job(&auth, admin, &[(SHOP, "a: 1\n")], "", 0).await;
    assert_contains(&output, "warning: the cluster's feature level is below 12");
    assert_contains(&output, "made 2 changes");

    admin_ok(&auth.cluster, &["cluster", "finish-upgrade"]).await;
    wait_until_eq(Value::from(FEATURE_LEVEL), async || {
        let (_, status) = auth.request_as("nacos", "GET", "/quorate/v1/cluster").await;
        serde_json::from_str::<Value>(&status).unwrap()["featureLevel"].take()
    })
    .await;
    assert_contains(&job(&auth, admin, &[(SHOP, "a: 2\n")], "", 1).await, "no apply record");
    assert!(!job(&auth, admin, &[(SHOP, "a: 1\n")], "", 0).await.contains("feature level"));
    job(&auth, admin, &[(SHOP, "a: 2\n")], "", 0).await;
}
