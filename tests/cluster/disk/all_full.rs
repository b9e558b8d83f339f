//! A cluster in which every disk is full.

use std::time::Duration;

use super::{LARGE_BYTES, SmallDisk, on_small_disks};
use crate::harness::{Cluster, Key, Options, Probe, READY, Read, timed, wait_until};
use crate::poll::{answer, hold};

/// Fills every disk, and waits until every node rejects writes at once.
async fn fill_all(disks: &[SmallDisk], all: &Cluster) {
    // Writes succeed until the preallocated segments are full.
    let filler = "x".repeat(LARGE_BYTES);
    let refused = wait_until("a refused write", READY * 2, async || {
        disks.iter().for_each(SmallDisk::fill);
        let answer = all.client(0).try_publish(&Key::new("filler"), &filler).await.unwrap();
        (answer.status != 200).then_some(answer)
    })
    .await;
    assert_eq!(refused.status, 503, "{refused:?}");
    assert_eq!(refused.header("Retry-After"), Some("1"));
    // Purging the log frees space, which lets a write through. The disks are then filled again.
    wait_until("every node to report a full disk", READY * 2, async || {
        disks.iter().for_each(SmallDisk::fill);
        for client in all.clients() {
            let (response, took, late) =
                timed(client.try_publish(&Key::new("filler"), &filler)).await;
            let response = response.unwrap();
            if !response.text().starts_with("caused: disk full, data not published") {
                return None;
            }
            assert_eq!(response.status, 503);
            // The write that first runs out of space may wait longer.
            (took < Duration::from_secs(2) + late).then_some(())?;
        }
        Some(())
    })
    .await;
}

/// Fills every disk without a change of leader, and returns the leader.
///
/// A node can take the space that its own cleanup frees, and then becomes the leader. That is a
/// different scenario, in which not all disks are full, so the attempt is repeated.
async fn fill_all_under_one_leader(disks: &[SmallDisk], all: &Cluster) -> usize {
    for _ in 0..5 {
        let leader = all.leader().await;
        let term = all.agree().await.term;
        fill_all(disks, all).await;
        if all.client(leader).state().await.unwrap().term == term {
            return leader;
        }
        disks.iter().for_each(SmallDisk::free);
        wait_until("an acknowledged write", READY, async || {
            all.client(0).publish(&Key::new("filler"), "x").await.is_acknowledged().then_some(())
        })
        .await;
    }
    panic!("the leader changed in every attempt");
}

#[tokio::test]
async fn all_disks_full_refuses_writes_and_nothing_else() {
    let Some((disks, mut all)) = on_small_disks(&Options::small_log()).await else { return };
    let key = Key::new("kept");
    all.client(0).publish(&key, "before").await.acknowledged();
    let leader = fill_all_under_one_leader(&disks, &all).await;
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut held = hold(all.client(first), &[Probe::of(&key, "before")]).await;
    let mut up_to_date = 0;
    for client in all.clients() {
        assert_eq!(client.read(&key).await.as_deref(), Some("before"));
        // Readiness is a second request, and it follows the node's state with a delay.
        let serves = wait_until("readiness that matches a linearizable read", READY, async || {
            let serves = client.get(&key, Read::Linearizable).await.unwrap().status == 200;
            (client.is_ready().await == serves).then_some(serves)
        });
        up_to_date += usize::from(serves.await);
    }
    // The last write may have had space on two disks only.
    assert!(up_to_date >= 2, "{up_to_date} nodes serve");
    // The free space in the last segment is enough to elect another leader.
    all.node(leader).kill();
    all.leader().await;
    assert!(!held[0].is_finished(), "nothing has changed");

    disks.iter().for_each(SmallDisk::free);
    all.node(leader).start();
    wait_until("an acknowledged write", READY, async || {
        all.client(first).publish(&key, "after").await.is_acknowledged().then_some(())
    })
    .await;
    assert_eq!(answer(held.remove(0)).await, key.changed());
    all.agree().await;
    for at in [first, second] {
        let starts = all.nodes()[at].log().matches("---- start").count();
        assert_eq!(starts, 1, "a node was started again");
    }
    drop((all, disks));
}
