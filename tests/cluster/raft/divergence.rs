//! A replica that differs from its cluster stops serving, raises an alarm and keeps its data.

use quorate_core::command::{Command, Proposal, ProposalId};
use quorate_core::store::{Store, snapshot};
use quorate_core::time::Timestamp;

use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, ReadConsistency, Writers, cluster_command,
    cluster_status, quorate, wait_until,
};
use crate::storage::stopped_node::snapshots;

async fn wait_for_alarm(cluster: &Cluster, at: usize, text: &str) {
    cluster.nodes()[at].wait_responding().await;
    wait_until(text, READY_TIMEOUT, async || {
        cluster_status(cluster.client(at)).await.to_string().contains(text).then_some(())
    })
    .await;
}

/// Asserts that node 0 reports its divergence and serves nothing, while the others keep working.
async fn assert_fenced(cluster: &Cluster) {
    wait_for_alarm(cluster, 0, "data diverged: this node").await;
    assert!(!cluster.client(0).is_ready().await);
    assert_eq!(cluster.client(0).metric("quorate_state_diverged").await.unwrap(), 1.0);
    let read = cluster.client(0).get(&Key::new("kept"), ReadConsistency::Local).await.unwrap();
    assert_eq!(read.status, 503);
    for at in 1..3 {
        wait_for_alarm(cluster, at, &format!("the state of {}", cluster.nodes()[0].peer())).await;
        cluster.nodes()[at].wait_ready().await;
        cluster.client(at).publish(&Key::new("later"), "x").await.acknowledged();
        assert_eq!(cluster.client(at).metric("quorate_state_diverged").await.unwrap(), 0.0);
    }
    assert!(!cluster_command(cluster.client(1), &["check"]).await.success);
}

/// Leaves node 0 with the only copy of a write, by starting node 1 from an older copy of its data.
/// The other two then write `filler_bytes` several times.
async fn check_contradicted_node(options: Options, filler_bytes: usize) {
    let mut cluster = Cluster::start_with(3, &options.long_write_deadline()).await;
    let key = Key::new("kept");
    cluster.client(2).publish(&key, "old").await.acknowledged();
    cluster.kill_all();
    let copy = cluster.nodes()[1].copy_data_dir("old");
    (0..2).for_each(|at| cluster.node(at).start());
    cluster.wait_ready().await;
    cluster.client(0).publish(&key, "only copy").await.acknowledged();
    let term = cluster.client(0).state().await.unwrap().term;
    cluster.node(1).kill();
    cluster.node(0).stop().await;
    cluster.node(1).restore(&copy);
    (1..3).for_each(|at| cluster.node(at).start());
    cluster.wait_ready().await;
    // The copy has forgotten its vote, so the two histories can share a term. Start a later one.
    while cluster.client(1).state().await.unwrap().term <= term {
        let leader = cluster.leader().await;
        cluster.node(leader).kill();
        cluster.node(leader).start();
        cluster.wait_ready().await;
    }
    for number in 0..10 {
        let content = number.to_string().repeat(filler_bytes);
        cluster.client(1).publish(&Key::new("filler"), &content).await.acknowledged();
    }
    if filler_bytes > 1 {
        let leader = cluster.client(cluster.leader().await);
        wait_until("a purged log", READY_TIMEOUT, async || {
            (leader.metric("quorate_raft_purged_index").await.ok()? > 0.0).then_some(())
        })
        .await;
    }

    cluster.node(0).start();
    assert!(!cluster.node(0).wait_exit(READY_TIMEOUT).await.success());
    let log = cluster.nodes()[0].log();
    assert!(log.contains("has diverged from the cluster's"), "{log}");
    let check = quorate(&["check", cluster.nodes()[0].data_dir().to_str().unwrap()]).await;
    assert!(!check.success && check.stdout.contains("has diverged"), "{check:?}");
    cluster.node(0).start();
    assert_fenced(&cluster).await;

    // The remedy in the alarm recovers the write.
    let mut rescue = cluster.prepare_second(&Options::default());
    let (home, data) = (tempfile::tempdir().unwrap(), rescue.nodes()[0].data_dir());
    let (file, server) = (home.path().join("backup"), cluster.client(0).address().to_string());
    let (file, data) = (file.to_str().unwrap(), data.to_str().unwrap());
    quorate(&["backup", "--stale", "--server", &server, "--out", file]).await.expect_success();
    quorate(&["restore", "--from", file, "--data-dir", data]).await.expect_success();
    rescue.start_all();
    rescue.wait_ready().await;
    assert_eq!(rescue.client(0).read(&key).await.as_deref(), Some("only copy"));
}

#[tokio::test]
#[ignore = "faults: makes nodes diverge"]
async fn node_stops_when_leader_contradicts_committed_entry() {
    check_contradicted_node(Options::default(), 1).await;
}

#[tokio::test]
#[ignore = "faults: makes nodes diverge"]
async fn snapshot_does_not_overwrite_contradicted_node() {
    check_contradicted_node(Options::small_log(), 90_000).await;
}

/// Returns a cluster whose node 0 is stopped, and has the right log but a wrong state.
async fn start_with_wrong_state() -> Cluster {
    let options = Options::default().long_write_deadline().with("--auto-replace-after", "2s");
    let mut cluster = Cluster::start_with(3, &options).await;
    cluster.client(0).publish(&Key::new("kept"), "kept").await.acknowledged();
    // Change the state in a snapshot, as a bug in apply would.
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    cluster.node(0).stop().await;
    let data = cluster.nodes()[0].data_dir();
    let path = snapshots(&data).pop().unwrap();
    let (state, info) = snapshot::read(&path).unwrap();
    let store = Store::new(state);
    let (id, revision) =
        (ProposalId { origin: 1, nonce: 1, sequence: 1, floor: 0 }, store.revision());
    let proposal = Proposal { id, time: Timestamp::at(1), command: Command::Checkpoint };
    store.apply().proposal(revision, &proposal);
    snapshot::write(&store.snapshot(), info.header.cluster_id, &data.join("changed"), |_| Ok(()))
        .unwrap();
    std::fs::rename(data.join("changed"), path).unwrap();
    std::fs::remove_dir_all(data.join("sled")).unwrap();
    cluster
}

#[tokio::test]
#[ignore = "faults: makes nodes diverge"]
async fn hash_mismatch_is_detected_during_constant_writes() {
    let mut cluster = start_with_wrong_state().await;
    let writers = Writers::start(&cluster.clients()[1..], 64);
    writers.progress(100, READY_TIMEOUT).await;
    cluster.node(0).start();
    // The nodes sample their hashes every 4,096 revisions.
    writers.progress(4096, 4 * READY_TIMEOUT).await;
    wait_for_alarm(&cluster, 0, "data diverged: this node").await;
    writers.stop().await.check(cluster.client(1)).await;
    assert_fenced(&cluster).await;
}

#[tokio::test]
#[ignore = "faults: makes nodes diverge"]
async fn hash_mismatch_fails_readiness_until_node_is_replaced() {
    let mut cluster = start_with_wrong_state().await;
    for _restart in 0..2 {
        cluster.node(0).start();
        assert_fenced(&cluster).await;
        cluster.node(0).kill();
    }
    cluster.node(0).wipe();
    cluster.node(0).start();
    cluster.wait_ready().await;
    wait_until("the end of the alarm", READY_TIMEOUT, async || {
        (!cluster_status(cluster.client(1)).await.to_string().contains("diverged")).then_some(())
    })
    .await;
}
