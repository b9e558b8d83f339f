//! The `hold_feature_level` setting and `quorate cluster finish-upgrade`.

use std::time::Duration;

use quorate_raft::membership::FEATURE_LEVEL;
use serde_json::json;

use super::upgrade::{PUBLISH_WITH_NOTE, data, feature_level, unpack};
use crate::auth::fixture::{AuthCluster, FORBIDDEN, UNAUTHENTICATED, admin_ok};
use crate::harness::{
    Cluster, Key, Node, Options, READY_TIMEOUT, assert_holds, cluster_command, cluster_status,
    wait_until,
};

const FINISH: &str = "/quorate/v1/cluster/finish-upgrade";
/// The time for which a test watches the level. The leader considers raising it every 500 ms.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(2);

/// Holds the level in future starts. Earlier releases ignore the variable.
pub(super) fn hold_level(node: &mut Node) {
    node.set_wrapper(vec!["env".to_owned(), "QUORATE_HOLD_FEATURE_LEVEL=true".to_owned()]);
}

/// Waits until the leader knows that all members support this release's level.
pub(super) async fn wait_for_pending_level(cluster: &Cluster) {
    wait_until("a pending feature level", READY_TIMEOUT, async || {
        let status = cluster_status(cluster.client(0)).await;
        (status["pendingFeatureLevel"] == FEATURE_LEVEL).then_some(())
    })
    .await;
}

async fn assert_stays_at_level_7(cluster: &Cluster, at: usize) {
    let is_held = async || feature_level(cluster, at).await == 7;
    assert_holds("feature level 7", OBSERVATION_PERIOD, is_held).await;
}

/// Starts a node that holds the level on a data directory of feature level 7.
async fn start_held() -> Cluster {
    let mut cluster = Cluster::prepare_standalone(&Options::default().long_write_deadline()).await;
    unpack(&data().join("level-7-log.tar.gz"), &cluster.nodes()[0].data_dir());
    // Without its store, the node looks like a new cluster until it has applied its log.
    std::fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
    hold_level(cluster.node(0));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

#[tokio::test]
async fn one_member_holds_level_until_upgrade_is_finished() {
    let mut cluster = start_held().await;
    for _ in 0..2 {
        cluster.add_node(&Options::default().long_write_deadline());
    }
    cluster.start_all();
    cluster.wait_ready().await;
    wait_until("three voters", READY_TIMEOUT, async || {
        let status = cluster_status(cluster.client(0)).await;
        let voters = status["members"].as_array()?.iter().filter(|it| it["isVoter"] == true);
        (voters.count() == 3).then_some(())
    })
    .await;

    // The next leader has never heard from the member that holds the level.
    cluster.wait_converged().await;
    cluster.kill_all();
    cluster.node(1).start();
    cluster.node(2).start();
    cluster.wait_ready().await;
    assert_stays_at_level_7(&cluster, 1).await;
    let holder = cluster.nodes()[0].peer();
    let error = cluster_command(cluster.client(1), &["finish-upgrade"]).await.expect_failure();
    assert!(error.contains(&format!("{holder} is unreachable")), "{error}");

    // That member returns as a follower.
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_pending_level(&cluster).await;
    assert_stays_at_level_7(&cluster, 1).await;
    let client = cluster.client(cluster.followers().await[1]);
    assert_eq!(cluster_status(client).await["featureLevelHeldBy"], json!([holder]));
    let status = cluster_command(client, &["status"]).await.expect_success();
    assert!(status.contains(&format!("feature level {FEATURE_LEVEL} is pending")), "{status}");
    client.publish(&Key::new("held"), "x").await.acknowledged();
    let rejected = client.call("POST", PUBLISH_WITH_NOTE).await.unwrap();
    assert!(rejected.status == 503 && rejected.text().contains("finish-upgrade"), "{rejected:?}");

    let output = cluster_command(client, &["finish-upgrade"]).await.expect_success();
    assert_eq!(output, format!("raised the feature level to {FEATURE_LEVEL}\n"));
    assert_eq!(client.call("POST", PUBLISH_WITH_NOTE).await.unwrap().text(), "true");
    cluster.wait_converged().await;
    assert_eq!(cluster_status(client).await.get("pendingFeatureLevel"), None);
}

#[tokio::test]
async fn level_rises_when_hold_is_removed() {
    let mut cluster = start_held().await;
    assert_stays_at_level_7(&cluster, 0).await;
    cluster.node(0).stop().await;
    cluster.node(0).set_wrapper(Vec::new());
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
}

#[tokio::test]
async fn new_cluster_ignores_hold_and_finish_upgrade_is_authorized_and_audited() {
    let auth = AuthCluster::start_with(3, Options::default().switch("--hold-feature-level")).await;
    auth.assert_denied("", "POST", FINISH, UNAUTHENTICATED).await;
    auth.assert_denied("dev", "POST", FINISH, FORBIDDEN).await;
    let (status, body) = auth.request_as("nacos", "POST", FINISH).await;
    let expected = format!("nothing to do: the cluster is at feature level {FEATURE_LEVEL}");
    assert!(status == 200 && body.contains(&expected), "{status} {body}");
    wait_until("the audit record", READY_TIMEOUT, async || {
        let audit = admin_ok(&auth.cluster, &["audit", "--action", FINISH]).await;
        audit
            .lines()
            .any(|it| it.contains("cluster finish-upgrade") && it.contains("nacos"))
            .then_some(())
    })
    .await;
}
