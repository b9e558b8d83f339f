//! The `auth` setting on an existing cluster, whose mode it does not change.

use super::fixture::{admin_ok, config_path};
use crate::harness::{Cluster, Node, Options, READY_TIMEOUT, wait_until};
use crate::raft::cluster_secret::secret_file;

const WARNING: &str = "the auth setting differs";

/// Restarts a node with an `auth` setting, and waits until it is ready.
async fn restart_with(node: &mut Node, mode: &str) {
    node.kill();
    node.set_flag("--auth", mode);
    node.start();
    node.wait_ready().await;
}

/// Restarts a node with `--auth enforce`, and asserts that it exits before it serves.
async fn assert_rejects_enforce(node: &mut Node, change: &str) {
    node.kill();
    node.set_flag("--auth", "enforce");
    let earlier = node.log().len();
    node.start();
    assert!(!node.wait_exit(READY_TIMEOUT).await.success());
    let log = node.log().split_off(earlier);
    assert!(log.contains(change) && log.contains("`quorate auth enforce`"), "{log}");
    assert!(!log.contains("server listening"), "{log}");
}

async fn anonymous_status(node: &Node) -> u16 {
    node.client().get_path(&config_path("dev", "a")).await.unwrap().status
}

async fn enforce(cluster: &Cluster) {
    admin_ok(cluster, &["user", "add", "nacos", "--admin", "--generate"]).await;
    admin_ok(cluster, &["auth", "enforce", "--force"]).await;
}

#[tokio::test]
async fn change_to_enforce_stops_node_while_cluster_is_open() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    admin_ok(&cluster, &["auth", "observe"]).await;
    assert_rejects_enforce(cluster.node(0), "from unset to enforce").await;
    restart_with(cluster.node(0), "observe").await;
    // A supervisor's second attempt must fail like the first.
    for _ in 0..2 {
        assert_rejects_enforce(cluster.node(0), "from observe to enforce").await;
    }
    restart_with(cluster.node(0), "observe").await;
    enforce(&cluster).await;
    restart_with(cluster.node(0), "enforce").await;
    assert_eq!(anonymous_status(cluster.node(0)).await, 403);
}

#[tokio::test]
async fn rejected_node_starts_after_another_node_enforces() {
    let home = tempfile::tempdir().unwrap();
    let options = Options::default()
        .with("--auth", "observe")
        .with("--cluster-secret-file", secret_file(&home, "secret"))
        .long_write_deadline();
    let mut cluster = Cluster::start_with(3, &options).await;
    assert_rejects_enforce(cluster.node(2), "from observe to enforce").await;
    cluster.leader().await;
    enforce(&cluster).await;
    restart_with(cluster.node(2), "enforce").await;
    assert_eq!(anonymous_status(cluster.node(2)).await, 403);
}

#[tokio::test]
async fn other_differences_from_cluster_mode_are_only_logged() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    // The cluster has no mode yet, so the changed setting applies.
    restart_with(cluster.node(0), "enforce").await;
    assert_eq!(anonymous_status(cluster.node(0)).await, 403);
    restart_with(cluster.node(0), "observe").await;
    assert_eq!(anonymous_status(cluster.node(0)).await, 403);
    restart_with(cluster.node(0), "enforce").await;

    admin_ok(&cluster, &["auth", "observe"]).await;
    let earlier = cluster.node(0).log().len();
    restart_with(cluster.node(0), "enforce").await;
    let log = wait_until("the warning", READY_TIMEOUT, async || {
        Some(cluster.nodes()[0].log().split_off(earlier)).filter(|log| log.contains(WARNING))
    })
    .await;
    let line = log.lines().find(|line| line.contains(WARNING)).unwrap();
    assert!(["WARN", "enforce", "observe"].iter().all(|word| line.contains(word)), "{line}");

    // Release 0.8.0 does not record the setting.
    restart_with(cluster.node(0), "observe").await;
    std::fs::remove_file(cluster.node(0).data_dir().join("auth-setting")).unwrap();
    restart_with(cluster.node(0), "enforce").await;
    assert_eq!(anonymous_status(cluster.node(0)).await, 404);
}
