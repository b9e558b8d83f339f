//! Leadership transfers while a voter is down, and a former leader whose disk hangs.

use std::fs;

use futures_util::future::join_all;

use crate::disk::with_shim;
use crate::harness::{Cluster, Key, Options, READY, cluster, cluster_status, wait_until};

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
    let options = Options::default().with("--election-min", "4s").with("--election-max", "8s");
    let mut all = Cluster::start_with(3, &options).await;
    all.own_level().await;
    all.agree().await;
    let leader = all.leader().await;
    let mut followers = Vec::new();
    for at in all.followers().await {
        followers.push((all.client(at).state().await.unwrap().node_id, at));
    }
    followers.sort();
    let [(_, live), (dead_id, dead)] = followers.try_into().unwrap();
    all.node(dead).kill();
    wait_until("an unreachable member", READY, async || {
        let status = cluster_status(all.client(leader)).await;
        status["members"].as_array()?.iter().any(|it| it["isReachable"] == false).then_some(())
    })
    .await;
    Degraded { all, leader, live, dead_id }
}

#[tokio::test]
async fn transfer_without_target_skips_dead_voter() {
    let Degraded { all, leader, live, .. } = degraded().await;
    cluster(all.client(leader), &["transfer-leader"]).await.done();
    assert_eq!(all.leader().await, live);
}

#[tokio::test]
async fn transfer_to_dead_voter_is_rejected_and_writes_continue() {
    let Degraded { all, leader, dead_id, .. } = degraded().await;
    let error = cluster(all.client(leader), &["transfer-leader", &dead_id]).await.refused();
    assert!(error.contains("does not respond to the leader"), "{error}");
    all.client(leader).publish(&Key::new("after"), "content").await.acknowledged();
}

#[tokio::test]
async fn former_leader_with_hung_disk_does_not_retain_failed_writes() {
    const WRITES_PER_BATCH: usize = 16;
    const BATCHES: usize = 10;
    const CONTENT_BYTES: usize = 1_000_000;
    let dir = tempfile::tempdir().unwrap();
    let options = Options::default().with("--proposal-deadline", "500ms");
    let Some((fsync, all)) = with_shim(dir.path(), &options).await else { return };
    let hung = all.leader().await;
    let (node, other) = (&all.nodes()[hung], all.client((hung + 1) % 3));
    let key = Key::new("large");
    fs::write(&fsync[hung], "HANG").unwrap();
    wait_until("writes under a new leader", READY, async || {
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
    // The first batch sizes the allocator's pools.
    batch().await;
    let before = node.resident_bytes();
    for _ in 0..BATCHES {
        batch().await;
    }
    let growth = node.resident_bytes().saturating_sub(before);
    let sent = (BATCHES * WRITES_PER_BATCH * CONTENT_BYTES) as u64;
    assert!(growth < sent / 2, "memory grew by {growth} bytes for {sent} bytes of failed writes");
    fs::remove_file(&fsync[hung]).unwrap();
    all.ready().await;
    all.agree().await;
}
