//! Catching up from a snapshot when a node's missing entries have been purged from the log.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncReadExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::TaskTracker;

use crate::damage::files_under;
use crate::harness::{
    Client, Cluster, Key, Options, Probe, QUORATE, READY, RaftState, Seed, wait_until,
};
use crate::poll::{answer, hold};
use crate::upgrade::old_binary;

/// More than the socket buffers and HTTP/2 windows of a paused process can hold.
const BUFFERED_BYTES: usize = 24 * 1024 * 1024;

/// Publishes at least `bytes` bytes, and continues until the node has taken a snapshot and purged
/// its log beyond `index`. Also waits for a snapshot that is still being built.
pub(crate) async fn outrun(client: &Client, index: u64, bytes: usize) -> RaftState {
    let purged = async || {
        let state = client.state().await.unwrap();
        let purged = state.snapshot_index > Some(index) && state.purged_index > Some(index);
        purged.then_some(state)
    };
    // Use a few large writes that compress poorly.
    let filler = match bytes {
        0 => "f".repeat(16 * 1024),
        many => noise(&mut Seed::new("filler"), many / 64),
    };
    let mut written = 0;
    while written < bytes + 16 * 1024 * 1024 {
        for number in 0..16 {
            let key = Key::new(format!("filler-{number}"));
            client.publish(&key, &format!("{written} {filler}")).await.acknowledged();
            written += filler.len();
        }
        if let Some(state) = purged().await.filter(|_| written >= bytes) {
            return state;
        }
    }
    wait_until(&format!("a purge beyond {index}"), READY, purged).await
}

async fn applied(client: &Client) -> u64 {
    client.state().await.unwrap().applied_index.expect("something is applied")
}

#[tokio::test]
async fn a_killed_node_catches_up_by_a_snapshot() {
    let mut cluster = Cluster::start_with(3, &Options::small_log()).await;
    let removed = Key::new("removed");
    cluster.client(0).publish(&removed, "x").await.acknowledged();
    cluster.agree().await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    let left_at = applied(cluster.client(away)).await;
    cluster.node(away).kill();
    cluster.client(leader).remove(&removed).await.acknowledged();
    let outrun = outrun(cluster.client(leader), left_at, 0).await;

    cluster.node(away).start();
    cluster.ready().await;
    let state = cluster.agree().await;
    // The snapshot's data is readable before the node reports the snapshot.
    let own = wait_until("the received snapshot", READY, async || {
        let own = cluster.client(away).state().await.ok()?;
        (own.snapshot_index >= outrun.purged_index).then_some(own)
    })
    .await;
    assert_eq!(own.config_count, state.config_count);
    assert_eq!(cluster.client(away).read(&removed).await, None);
    // The snapshot must also be durable.
    cluster.node(away).kill();
    cluster.node(away).start();
    cluster.ready().await;
    cluster.agree().await;
}

#[tokio::test]
async fn polls_held_through_a_snapshot_hear_of_what_changed() {
    let cluster = Cluster::start_with(3, &Options::small_log()).await;
    let [changed, removed, born, same] =
        ["changed", "removed", "born", "same"].map(|name| Key::new(name.to_owned()));
    for key in [&changed, &removed, &same] {
        cluster.client(0).publish(key, "1").await.acknowledged();
    }
    cluster.agree().await;
    let leader = cluster.leader().await;
    let paused = (leader + 1) % 3;
    let client = cluster.client(paused);
    let left_at = applied(client).await;
    let mut held = hold(
        client,
        &[
            Probe::of(&changed, "1"),
            Probe::of(&removed, "1"),
            Probe::absent(&born),
            Probe::of(&same, "1"),
        ],
    )
    .await;

    cluster.nodes()[paused].signal("STOP");
    // Entries sent during the pause wait in socket buffers and arrive as log entries. Once the
    // buffers are full, later changes can only arrive in a snapshot.
    outrun(cluster.client(leader), left_at, BUFFERED_BYTES).await;
    cluster.client(leader).publish(&changed, "2").await.acknowledged();
    cluster.client(leader).remove(&removed).await.acknowledged();
    cluster.client(leader).publish(&born, "1").await.acknowledged();
    cluster.client(leader).publish(&same, "2").await.acknowledged();
    cluster.client(leader).publish(&same, "1").await.acknowledged();
    let index = applied(cluster.client(leader)).await;
    let outrun = outrun(cluster.client(leader), index, 0).await;
    cluster.nodes()[paused].signal("CONT");

    wait_until("the snapshot on the lagging node", READY, async || {
        let state = client.state().await.ok()?;
        (state.snapshot_index >= outrun.purged_index).then_some(())
    })
    .await;
    let still_held = held.pop().expect("four polls");
    for (poll, key) in held.into_iter().zip([&changed, &removed, &born]) {
        assert_eq!(answer(poll).await, key.changed());
    }
    assert_eq!(client.read(&changed).await.as_deref(), Some("2"));
    assert_eq!(client.read(&removed).await, None);
    cluster.agree().await;
    // This key was written twice and again has the content that its listener has.
    assert!(!still_held.is_finished(), "the poll completed although the content is unchanged");
    cluster.client(paused).publish(&same, "3").await.acknowledged();
    assert_eq!(answer(still_held).await, same.changed());
}

#[tokio::test]
async fn the_log_does_not_grow_without_bound() {
    let cluster = Cluster::start_with(3, &Options::small_log()).await;
    let leader = cluster.leader().await;
    let mut purged = 0;
    for _ in 0..4 {
        let state = outrun(cluster.client(leader), purged, 0).await;
        purged = state.purged_index.expect("purged");
    }
    cluster.agree().await;
    for node in cluster.nodes() {
        // The purge follows the snapshot, which is built in the background.
        wait_until("a bounded log", READY, async || {
            let segments = files_under(&node.data().join("raft"));
            let bytes: u64 =
                segments.iter().map(|path| path.metadata().map_or(0, |m| m.len())).sum();
            (bytes <= 4 * 1024 * 1024).then_some(())
        })
        .await;
        // The newest two are retained. A third exists between its rename and the next pruning.
        wait_until("two snapshots at most", READY, async || {
            let snapshots = files_under(&node.data().join("snapshot"));
            let whole = snapshots.iter().filter(|it| it.extension().is_some_and(|e| e == "snap"));
            (whole.count() <= 2).then_some(())
        })
        .await;
    }
}

/// Starts a proxy to `node`. Until `is_mended` is set, it drops each connection after forwarding
/// `carried` bytes to the node.
async fn frail(node: SocketAddr, carried: u64, is_mended: Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind((node.ip(), 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let tasks = TaskTracker::new();
    tasks.clone().spawn(async move {
        while let Ok((mut caller, _)) = listener.accept().await {
            let limit = if is_mended.load(Ordering::Relaxed) { u64::MAX } else { carried };
            tasks.spawn(async move {
                let Ok(mut called) = TcpStream::connect(node).await else { return };
                let (questions, mut answers) = caller.split();
                let (mut answered, mut asked) = called.split();
                let mut questions = questions.take(limit);
                tokio::select! {
                    _ = copy(&mut questions, &mut asked) => {}
                    _ = copy(&mut answered, &mut answers) => {}
                }
            });
        }
    });
    address
}

/// Returns random text that compresses poorly.
pub(crate) fn noise(seed: &mut Seed, bytes: usize) -> String {
    let letters = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_";
    (0..bytes).map(|_| char::from(letters[seed.below(letters.len())])).collect()
}

#[tokio::test]
async fn a_snapshot_gets_through_connections_that_break() {
    let mut cluster = Cluster::start_with(3, &Options::small_log().steady()).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.node(away).kill();
    let mut seed = Seed::new("contents");
    for number in 0..6 {
        let content = noise(&mut seed, 2 * 1024 * 1024);
        cluster
            .client(leader)
            .publish(&Key::new(format!("{number}")), &content)
            .await
            .acknowledged();
    }
    let index = applied(cluster.client(leader)).await;
    let outrun = outrun(cluster.client(leader), index, 0).await;

    // The snapshot is about 18 MiB.
    let (address, is_mended) = (cluster.nodes()[away].peer_address(), Arc::<AtomicBool>::default());
    let frail = frail(address, 2 * 1024 * 1024, Arc::clone(&is_mended)).await.to_string();
    let own = cluster.nodes()[away].peer();
    let peers = cluster.nodes().iter().map(|node| node.peer());
    let peers: Vec<_> = peers.map(|peer| if peer == own { frail.clone() } else { peer }).collect();
    cluster.node(away).set_flag("--peers", &peers.join(","));
    cluster.node(away).set_flag("--advertise", &frail);
    let before = cluster.nodes()[leader].log();
    cluster.node(away).start();
    let (begins, goes_on) = ("sending a snapshot", "resuming the snapshot transfer");
    // Keep writing, so that newer snapshots are built and the log could be purged up to them.
    wait_until("the snapshot on the lagging node", READY, async || {
        // Count resumptions, not disconnects: a disconnect before the first chunk leaves nothing to
        // resume.
        let resumed = cluster.nodes()[leader].log().matches(goes_on).count();
        is_mended.store(resumed >= 4, Ordering::Relaxed);
        cluster.client(leader).publish(&Key::new("more"), &"m".repeat(4096)).await.acknowledged();
        let state = cluster.client(away).state().await.ok()?;
        (state.snapshot_index >= outrun.purged_index).then_some(())
    })
    .await;
    cluster.agree().await;
    let log = cluster.nodes()[leader].log();
    let log = log.strip_prefix(&before).unwrap();
    assert!(log.matches(goes_on).count() >= 4, "{log}");
    // A newer snapshot may replace the one in transfer only until the node has received a chunk.
    let (_, since) = log.split_once(goes_on).unwrap();
    assert!(!since.contains(begins), "{log}");
    wait_until("no partial snapshots", READY, async || {
        let files = files_under(&cluster.nodes()[away].data().join("snapshot"));
        files.iter().all(|it| it.extension().is_some_and(|it| it == "snap")).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_snapshot_goes_from_and_to_an_earlier_release() {
    let Some(old) = old_binary() else { return };
    for (sender, receiver) in [(QUORATE, old.as_str()), (old.as_str(), QUORATE)] {
        let mut cluster = Cluster::prepare(3, &Options::small_log().steady()).await;
        for (at, binary) in [sender, sender, receiver].into_iter().enumerate() {
            cluster.node(at).set_binary(binary);
        }
        cluster.start_all();
        cluster.ready().await;
        cluster.agree().await;
        let left_at = applied(cluster.client(2)).await;
        cluster.node(2).kill();
        let leader = cluster.leader().await;
        let outrun = outrun(cluster.client(leader), left_at, 0).await;
        cluster.node(2).start();
        wait_until("the snapshot on the lagging node", READY, async || {
            let state = cluster.client(2).state().await.ok()?;
            (state.snapshot_index >= outrun.purged_index).then_some(())
        })
        .await;
        cluster.agree().await;
    }
}
