//! A single node without a cluster secret accepts no peers while it enforces access control.

use super::cluster_secret::secret_file;
use super::membership::wait_for_voters;
use crate::auth::fixture::{admin_command, admin_ok};
use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, wait_until};

const ADVICE: &str =
    "accepts no peers without a cluster secret: restart it with cluster_secret_file";

async fn member_count(cluster: &Cluster) -> usize {
    let status = admin_ok(cluster, &["cluster", "status", "--json"]).await;
    serde_json::from_str::<serde_json::Value>(&status).unwrap()["members"].as_array().unwrap().len()
}

/// Starts a node that requests to join node 0, and asserts that it can neither join nor be added.
async fn assert_rejects_new_node(cluster: &mut Cluster) -> usize {
    let at = cluster.add_node(&Options::default());
    cluster.node(at).start();
    wait_until("the advice in the new node's log", READY_TIMEOUT, async || {
        cluster.nodes()[at].log().contains(ADVICE).then_some(())
    })
    .await;
    let peer = cluster.nodes()[at].peer();
    for flags in [&[][..], &["--learner"]] {
        let add = [&["cluster", "add", &peer], flags].concat();
        let error = admin_command(cluster, &add).await.expect_failure();
        assert!(error.contains(ADVICE), "{error}");
    }
    assert_eq!(member_count(cluster).await, 1);
    assert!(!cluster.client(at).is_ready().await);
    at
}

#[tokio::test]
async fn enforcing_node_accepts_peer_only_with_secret() {
    let mut cluster =
        Cluster::start_standalone(&Options::default().with("--auth", "enforce")).await;
    let at = assert_rejects_new_node(&mut cluster).await;

    let home = tempfile::tempdir().unwrap();
    let secret = secret_file(&home, "shared");
    for node in [at, 0] {
        cluster.node(node).stop().await;
        cluster.node(node).set_flag("--cluster-secret-file", &secret);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(member_count(&cluster).await, 2);
}

#[tokio::test]
async fn peer_port_follows_mode_changes_and_restarts() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let key = Key::new("password");
    cluster.client(0).publish(&key, "x").await.acknowledged();
    admin_ok(&cluster, &["user", "add", "nacos", "--admin", "--generate"]).await;
    admin_ok(&cluster, &["auth", "enforce", "--force"]).await;
    let at = assert_rejects_new_node(&mut cluster).await;

    // After a crash, the mode is only in the log. The other node keeps calling meanwhile.
    cluster.node(0).kill();
    std::fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
    cluster.node(0).start();
    cluster.nodes()[0].wait_ready().await;
    assert_eq!(member_count(&cluster).await, 1);

    admin_ok(&cluster, &["auth", "observe"]).await;
    wait_for_voters(&cluster, 0, 2).await;
    cluster.wait_ready().await;
    assert_eq!(cluster.client(at).read(&key).await.as_deref(), Some("x"));
}

#[tokio::test]
async fn members_that_lost_their_secret_replicate_but_admit_no_node() {
    let home = tempfile::tempdir().unwrap();
    let options = Options::default().long_write_deadline();
    let secured = options.clone().with("--cluster-secret-file", secret_file(&home, "shared"));
    let mut cluster = Cluster::start_with(2, &secured).await;
    admin_ok(&cluster, &["user", "add", "nacos", "--admin", "--generate"]).await;
    admin_ok(&cluster, &["auth", "enforce", "--force"]).await;
    for node in [0, 1] {
        cluster.node(node).stop().await;
        cluster.node(node).remove_flag("--cluster-secret-file");
    }
    cluster.start_all();
    cluster.wait_ready().await;
    admin_ok(&cluster, &["namespace", "add", "replicated"]).await;

    let advice = "accepts no new members without a cluster secret";
    let at = cluster.add_node(&options);
    cluster.node(at).start();
    wait_until("the advice in the new node's log", READY_TIMEOUT, async || {
        cluster.nodes()[at].log().contains(advice).then_some(())
    })
    .await;
    let peer = cluster.nodes()[at].peer();
    let error = admin_command(&cluster, &["cluster", "add", &peer]).await.expect_failure();
    assert!(error.contains(advice), "{error}");
    assert_eq!(member_count(&cluster).await, 2);
}
