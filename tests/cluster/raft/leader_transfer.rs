//! Leadership transfers while a voter is down, and a former leader whose disk hangs.

use std::fs;

use futures_util::future::join_all;

use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, cluster_command, cluster_status, wait_until,
};
use crate::storage::disk_faults::with_shim;

/// A cluster of three in which one follower is down, with the same log as the other follower.
struct Degraded {
    all: Cluster,
    leader: usize,
    live: usize,
    dead_id: String,
}

/// Kills the follower with the higher node ID, which wins a tie between equally long logs. The long
/// election timeouts keep an election from hiding a failed transfer.
async fn degraded() -> Degraded {
    let options =
        Options::default().with("--raft-election-min", "4s").with("--raft-election-max", "8s");
    let mut cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    let mut followers = Vec::new();
    for at in cluster.followers().await {
        followers.push((cluster.client(at).state().await.unwrap().node_id, at));
    }
    followers.sort();
    let [(_, live), (dead_id, dead)] = followers.try_into().unwrap();
    cluster.node(dead).kill();
    wait_until("an unreachable member", READY_TIMEOUT, async || {
        let status = cluster_status(cluster.client(leader)).await;
        status["members"].as_array()?.iter().any(|it| it["isReachable"] == false).then_some(())
    })
    .await;
    Degraded { all: cluster, leader, live, dead_id }
}

#[tokio::test]
async fn transfer_without_target_skips_dead_voter() {
    let Degraded { all: cluster, leader, live, .. } = degraded().await;
    cluster_command(cluster.client(leader), &["transfer-leader"]).await.expect_success();
    assert_eq!(cluster.leader().await, live);
}

#[tokio::test]
async fn transfer_to_dead_voter_is_rejected_and_writes_continue() {
    let Degraded { all: cluster, leader, dead_id, .. } = degraded().await;
    let error = cluster_command(cluster.client(leader), &["transfer-leader", &dead_id])
        .await
        .expect_failure();
    assert!(error.contains("does not respond to the leader"), "{error}");
    cluster.client(leader).publish(&Key::new("after"), "content").await.acknowledged();
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn former_leader_with_hung_disk_does_not_retain_failed_writes() {
    const WRITES_PER_BATCH: usize = 16;
    const BATCHES: usize = 10;
    const CONTENT_BYTES: usize = 1_000_000;
    let dir = tempfile::tempdir().unwrap();
    let options = Options::default().with("--proposal-deadline", "500ms");
    let (fsync, cluster) = with_shim(dir.path(), &options).await;
    let hung = cluster.leader().await;
    let (node, other) = (&cluster.nodes()[hung], cluster.client((hung + 1) % 3));
    let key = Key::new("large");
    fs::write(&fsync[hung], "HANG").unwrap();
    wait_until("writes under a new leader", READY_TIMEOUT, async || {
        let is_written = other.publish(&key, "small").await.is_acknowledged();
        let leader = other.state().await.ok()?.leader?;
        (is_written && leader != node.peer() && !node.client().is_ready().await).then_some(())
    })
    .await;
    let content = "x".repeat(CONTENT_BYTES);
    let batch = async || {
        let writes = (0..WRITES_PER_BATCH).map(|_| node.client().publish(&key, &content));
        assert!(join_all(writes).await.iter().all(|outcome| !outcome.is_acknowledged()));
    };
    // Measure memory only after a first batch of writes, which grows the allocator's pools.
    batch().await;
    let before = node.resident_bytes();
    for _ in 0..BATCHES {
        batch().await;
    }
    let growth = node.resident_bytes().saturating_sub(before);
    let sent = (BATCHES * WRITES_PER_BATCH * CONTENT_BYTES) as u64;
    assert!(growth < sent / 2, "memory grew by {growth} bytes for {sent} bytes of failed writes");
    fs::remove_file(&fsync[hung]).unwrap();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
}
