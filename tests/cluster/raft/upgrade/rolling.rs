//! Replaces the last release with this build, one node at a time, while clients keep writing.

use std::convert::Infallible;

use futures_util::future::select_all;

use super::fixture::{
    cluster_options, prepare_stopped_cluster, wait_for_floor, wait_for_three_voters,
};
use super::fixture_data::{assert_anonymous_access, assert_lasting_data, run_as_operator};
use super::{PUBLISH_WITH_NOTE, feature_level, old_binary, write_all_kinds};
use crate::harness::{
    Client, Cluster, Key, Options, QUORATE, READY_TIMEOUT, Writers, cluster_command, cluster_status,
};
use crate::raft::cluster_secret::secret_file;

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn rolling_upgrade_works_under_load() {
    let home = tempfile::tempdir().unwrap();
    // With a cluster secret, the nodes connect to each other with TLS.
    let options = Options::small_log().with("--cluster-secret-file", secret_file(&home, "right"));
    let mut cluster = Cluster::prepare(3, &options).await;
    (0..3).for_each(|at| cluster.node(at).set_binary(&old_binary()));
    cluster.start_all();
    cluster.wait_ready().await;
    let writers = Writers::start(&cluster.clients(), 4);
    writers.progress(200, READY_TIMEOUT).await;
    // Upgrade the leader first, so that a new node follows an old leader and later leads old nodes.
    let mut old: Vec<usize> = (0..3).collect();
    while !old.is_empty() {
        let leader = cluster.leader().await;
        let at = old.remove(old.iter().position(|at| *at == leader).unwrap_or(0));
        restart_with(&mut cluster, at, QUORATE).await;
        writers.progress(200, READY_TIMEOUT).await;
        for node in cluster.nodes() {
            assert_anonymous_access(node).await;
        }
        write_all_kinds(&cluster).await;
        // Old and new nodes must derive the same state from the same log.
        cluster_command(cluster.client(at), &["check"]).await.expect_success();
    }
    cluster.wait_for_feature_level().await;
    assert_no_write_is_lost(&cluster, writers).await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn held_cluster_on_old_data_reaches_floor_under_load() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).stable_leader().switch("--hold-feature-level");
    let mut cluster = prepare_stopped_cluster("level-7", &options).await;
    (0..3).for_each(|at| cluster.node(at).set_binary(&old_binary()));
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_three_voters(&cluster).await;
    let writers = Writers::start(&cluster.clients(), 4);
    writers.progress(50, READY_TIMEOUT).await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    let status = cluster_status(cluster.client(leader)).await;
    assert!(status["featureLevel"] == 7 && status["pendingFeatureLevel"] == 11, "{status}");
    let rejected = cluster.client(leader).call("POST", PUBLISH_WITH_NOTE).await.unwrap();
    assert_eq!(rejected.header("Quorate-Error"), Some("feature_level"), "{rejected:?}");

    // The leader honors the hold, so the first upgraded follower has to propose the floor.
    let term = cluster.client(leader).state().await.unwrap().term;
    replace_under_load(&mut cluster, followers[0], QUORATE).await;
    assert_eq!(cluster.client(leader).state().await.unwrap().term, term, "the leader changed");
    writers.progress(50, READY_TIMEOUT).await;

    for (at, binary) in [(followers[1], QUORATE), (leader, QUORATE), (followers[0], &old_binary())]
    {
        replace_under_load(&mut cluster, at, binary).await;
        writers.progress(50, READY_TIMEOUT).await;
    }
    assert_no_write_is_lost(&cluster, writers).await;
    for (at, node) in cluster.nodes().iter().enumerate() {
        assert_eq!(feature_level(&cluster, at).await, 11);
        assert_lasting_data(node, 7).await;
    }
}

/// Restarts a node with another binary. The other nodes must acknowledge every write meanwhile, and
/// the node itself as soon as it is ready.
async fn replace_under_load(cluster: &mut Cluster, at: usize, binary: &str) {
    let mut others = cluster.clients();
    others.remove(at);
    let writes = select_all(others.iter().map(|client| Box::pin(write_without_failure(client))));
    let replace = async {
        restart_with(cluster, at, binary).await;
        let response = cluster.client(at).call("POST", PUBLISH_WITH_NOTE).await.unwrap();
        assert_eq!(response.text(), "true", "{response:?}");
        wait_for_floor(cluster, &[0, 1, 2]).await;
        write_all_kinds(cluster).await;
    };
    tokio::select! {
        () = replace => {}
        (never, ..) = writes => match never {},
    }
    run_as_operator(&cluster.nodes()[at], &["cluster", "check"]).await;
}

async fn write_without_failure(client: &Client) -> Infallible {
    let key = Key::new(format!("through-{}", client.address().port()));
    loop {
        client.publish(&key, "x").await.acknowledged();
    }
}

async fn restart_with(cluster: &mut Cluster, at: usize, binary: &str) {
    cluster.node(at).stop().await;
    cluster.node(at).set_binary(binary);
    cluster.node(at).start();
    cluster.wait_ready().await;
}

async fn assert_no_write_is_lost(cluster: &Cluster, writers: Writers) {
    let history = writers.stop().await;
    cluster.wait_converged().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
}
