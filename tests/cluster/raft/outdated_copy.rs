//! Elections after the leader's disk was reverted to an older copy.

use std::path::PathBuf;
use std::time::Duration;

use super::cluster_secret::secret_file;
use crate::harness::{
    Cluster, Key, Node, Options, READY_TIMEOUT, ReadConsistency, assert_holds, cluster_command,
    cluster_status, quorate, wait_until,
};

/// Longer than an election.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(2);

/// Returns timeouts that leave a busy machine enough time for the first handshakes.
fn options() -> Options {
    Options::default()
        .long_write_deadline()
        .with("--raft-election-min", "1s")
        .with("--raft-election-max", "2s")
}

/// Copies the data directory of a running node, as a snapshot of its disk does.
fn snapshot_disk(node: &Node) -> PathBuf {
    node.signal("STOP");
    let copy = node.copy_data_dir("snapshot");
    node.signal("CONT");
    copy
}

async fn write_old_state(cluster: &Cluster) {
    cluster.wait_for_feature_level().await;
    for name in ["password", "deleted"] {
        cluster.client(0).publish(&Key::new(name), "old").await.acknowledged();
    }
    cluster.wait_converged().await;
}

/// Copies the leader's disk, makes two changes through `intact`, and reverts the stopped leader.
async fn write_and_revert(cluster: &mut Cluster, leader: usize, intact: usize) {
    let copy = snapshot_disk(&cluster.nodes()[leader]);
    cluster.client(intact).publish(&Key::new("password"), "new").await.acknowledged();
    cluster.client(intact).remove(&Key::new("deleted")).await.acknowledged();
    cluster.node(leader).kill();
    cluster.node(leader).restore(&copy);
}

async fn assert_new_state(cluster: &Cluster, at: usize) {
    for (name, want) in [("password", Some("new")), ("deleted", None)] {
        let read = cluster.client(at).get(&Key::new(name), ReadConsistency::Linearizable).await;
        assert_eq!(read.unwrap().content(), want, "{name} on node {at}");
    }
}

/// Three voters, of which only `intact` is running and has the last writes.
struct RevertedCluster {
    cluster: Cluster,
    intact: usize,
}

impl RevertedCluster {
    async fn new(mut cluster: Cluster) -> Self {
        write_old_state(&cluster).await;
        let leader = cluster.leader().await;
        let intact = (leader + 1) % 3;
        let lagging = (leader + 2) % 3;
        cluster.node(lagging).stop().await;
        write_and_revert(&mut cluster, leader, intact).await;
        Self { cluster, intact }
    }

    /// Starts the two outdated nodes together. All three nodes must then serve the last writes.
    async fn assert_writes_survive(mut self) {
        self.cluster.start_all();
        self.cluster.wait_ready().await;
        for at in 0..3 {
            assert_new_state(&self.cluster, at).await;
            self.cluster.client(at).publish(&Key::new("later"), "x").await.acknowledged();
        }
        self.cluster.wait_converged().await;
    }
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn reverted_leader_loses_election_to_running_follower() {
    let cluster = Cluster::start_with(3, &options()).await;
    RevertedCluster::new(cluster).await.assert_writes_survive().await;
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn reverted_leader_loses_election_to_restarted_follower() {
    let home = tempfile::tempdir().unwrap();
    let options = options().with("--cluster-secret-file", secret_file(&home, "shared"));
    let mut reverted = RevertedCluster::new(Cluster::start_with(3, &options).await).await;
    let intact = reverted.cluster.node(reverted.intact);
    intact.stop().await;
    intact.start();
    intact.wait_responding().await;
    reverted.assert_writes_survive().await;
}

async fn has_no_leader(cluster: &Cluster) -> bool {
    cluster.client(0).state().await.unwrap().leader.is_none()
}

/// Returns a cluster whose only voter, node 0, runs on an outdated copy and has found that the
/// learner, node 1, is ahead.
async fn start_behind_learner() -> Cluster {
    let options = options();
    let mut cluster = Cluster::start_standalone(&options).await;
    let learner = cluster.add_node(&options);
    // With peers, the node would join on its own and become a voter.
    cluster.node(learner).remove_flag("--peers");
    cluster.node(learner).start();
    cluster.nodes()[learner].wait_responding().await;
    let address = cluster.nodes()[learner].peer();
    cluster_command(cluster.client(0), &["add", &address, "--learner"]).await.expect_success();
    cluster.wait_ready().await;
    write_old_state(&cluster).await;
    write_and_revert(&mut cluster, 0, learner).await;
    cluster.node(0).start();
    cluster.nodes()[0].wait_responding().await;
    wait_until("an alarm that names the learner", READY_TIMEOUT, async || {
        assert!(has_no_leader(&cluster).await);
        let status = cluster_status(cluster.client(0)).await.to_string();
        status.contains(&format!("{address} has applied index")).then_some(())
    })
    .await;
    cluster
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn recovery_from_newer_learner_keeps_writes_and_ignores_old_cluster() {
    let mut cluster = start_behind_learner().await;
    cluster.kill_all();
    let data = cluster.nodes()[1].data_dir();
    quorate(&["cluster", "recover", "--data-dir", data.to_str().unwrap()]).await.expect_success();
    // The recovered node has the higher log ID, but now belongs to another cluster.
    cluster.node(1).start();
    cluster.wait_ready().await;
    cluster.node(0).start();
    cluster.nodes()[0].wait_responding().await;
    wait_until("a leader of the old cluster", READY_TIMEOUT, async || {
        (!has_no_leader(&cluster).await).then_some(())
    })
    .await;
    assert_new_state(&cluster, 1).await;
}

#[tokio::test]
#[ignore = "faults: wipes, copies or moves nodes"]
async fn writes_of_stopped_member_are_given_up_only_by_restart() {
    let mut cluster = start_behind_learner().await;
    cluster.node(1).kill();
    assert_holds("no leader", OBSERVATION_PERIOD, || has_no_leader(&cluster)).await;
    cluster.node(0).stop().await;
    cluster.node(0).start();
    cluster.wait_ready().await;
    assert_eq!(cluster.client(0).read(&Key::new("password")).await.as_deref(), Some("old"));
    cluster.client(0).publish(&Key::new("later"), "x").await.acknowledged();
}
