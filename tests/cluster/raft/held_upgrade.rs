//! The `hold_feature_level` setting and `quorate cluster finish-upgrade`.

use quorate_raft::membership::{FEATURE_LEVEL, FLOOR_LEVEL};
use serde_json::json;

use super::upgrade::{PUBLISH_WITH_NOTE, data, feature_level, unpack};
use crate::auth::fixture::{AuthCluster, FORBIDDEN, UNAUTHENTICATED, admin_ok};
use crate::harness::{Cluster, Options, READY_TIMEOUT, cluster_status, wait_until};

const FINISH: &str = "/quorate/v1/cluster/finish-upgrade";

#[tokio::test]
async fn held_node_with_old_data_rises_to_floor_before_its_first_write() {
    let options = Options::default().long_write_deadline().switch("--hold-feature-level");
    let mut cluster = Cluster::prepare_standalone(&options).await;
    unpack(&data().join("level-7-log.tar.gz"), &cluster.nodes()[0].data_dir());
    // Without its store, the node looks like a new cluster until it has applied its log.
    std::fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
    cluster.start_all();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).call("POST", PUBLISH_WITH_NOTE).await.unwrap().text(), "true");
    assert_eq!(feature_level(&cluster, 0).await, u64::from(FLOOR_LEVEL));
    let status = cluster_status(cluster.client(0)).await;
    assert_eq!(status["featureLevelHeldBy"], json!([cluster.nodes()[0].peer()]));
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
