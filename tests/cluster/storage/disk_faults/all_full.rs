//! A cluster in which every disk is full.

use std::time::Duration;

use super::{LARGE_BYTES, SmallDisk, on_small_disks};
use crate::config::long_poll::{hold_polls, poll_response};
use crate::harness::{
    Cluster, Key, ListenEntry, Options, READY_TIMEOUT, ReadConsistency, timed, wait_until,
};

/// Fills every disk, and waits until every node rejects writes at once.
async fn fill_all(disks: &[SmallDisk], cluster: &Cluster) {
    // Writes succeed until the preallocated segments are full.
    let filler = "x".repeat(LARGE_BYTES);
    let rejected = wait_until("a rejected write", READY_TIMEOUT * 2, async || {
        disks.iter().for_each(SmallDisk::fill);
        let reply = cluster.client(0).try_publish(&Key::new("filler"), &filler).await.unwrap();
        (reply.status != 200).then_some(reply)
    })
    .await;
    assert_eq!(rejected.status, 503, "{rejected:?}");
    assert_eq!(rejected.header("Retry-After"), Some("1"));
    // Purging the log frees space, which lets a write through. The disks are then filled again.
    wait_until("every node to report a full disk", READY_TIMEOUT * 2, async || {
        disks.iter().for_each(SmallDisk::fill);
        for client in cluster.clients() {
            let (response, took, scheduling_delay) =
                timed(client.try_publish(&Key::new("filler"), &filler)).await;
            let response = response.unwrap();
            if !response.text().starts_with("caused: disk full, data not published") {
                return None;
            }
            assert_eq!(response.status, 503);
            // Retry after a slow rejection, because the first write to run out of space may wait
            // longer.
            (took < Duration::from_secs(2) + scheduling_delay).then_some(())?;
        }
        Some(())
    })
    .await;
}

/// Fills every disk without a change of leader, and returns the leader.
///
/// A node may use the space that its own cleanup frees, and then become the leader. In that case
/// not all disks are full, so this function tries again.
async fn fill_all_under_one_leader(disks: &[SmallDisk], cluster: &Cluster) -> usize {
    for _ in 0..5 {
        let leader = cluster.leader().await;
        let term = cluster.wait_converged().await.term;
        fill_all(disks, cluster).await;
        if cluster.client(leader).state().await.unwrap().term == term {
            return leader;
        }
        disks.iter().for_each(SmallDisk::free);
        wait_until("an acknowledged write", READY_TIMEOUT, async || {
            cluster
                .client(0)
                .publish(&Key::new("filler"), "x")
                .await
                .is_acknowledged()
                .then_some(())
        })
        .await;
    }
    panic!("the leader changed in every attempt");
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn cluster_rejects_only_writes_when_all_disks_are_full() {
    let (disks, mut cluster) = on_small_disks(&Options::small_log()).await;
    let key = Key::new("kept");
    cluster.client(0).publish(&key, "before").await.acknowledged();
    let leader = fill_all_under_one_leader(&disks, &cluster).await;
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut held = hold_polls(cluster.client(first), &[ListenEntry::new(&key, "before")]).await;
    let mut up_to_date = 0;
    for client in cluster.clients() {
        assert_eq!(client.read(&key).await.as_deref(), Some("before"));
        // Retry until both agree, because readiness takes a separate request and lags behind the
        // node's state.
        let serves =
            wait_until("readiness that matches a linearizable read", READY_TIMEOUT, async || {
                let serves =
                    client.get(&key, ReadConsistency::Linearizable).await.unwrap().status == 200;
                (client.is_ready().await == serves).then_some(serves)
            });
        up_to_date += usize::from(serves.await);
    }
    // One node may be behind, because the last write may have fit on only two disks.
    assert!(up_to_date >= 2, "{up_to_date} nodes serve");
    // The free space in the last segment is enough to elect another leader.
    cluster.node(leader).kill();
    cluster.leader().await;
    assert!(!held[0].is_finished(), "nothing has changed");

    disks.iter().for_each(SmallDisk::free);
    cluster.node(leader).start();
    wait_until("an acknowledged write", READY_TIMEOUT, async || {
        cluster.client(first).publish(&key, "after").await.is_acknowledged().then_some(())
    })
    .await;
    assert_eq!(poll_response(held.remove(0)).await, key.change_line());
    cluster.wait_converged().await;
    for at in [first, second] {
        let starts = cluster.nodes()[at].log().matches("---- start").count();
        assert_eq!(starts, 1, "a node was started again");
    }
    drop((cluster, disks));
}
