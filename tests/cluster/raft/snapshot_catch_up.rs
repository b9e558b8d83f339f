//! Catching up from a snapshot when a node's missing entries have been purged from the log.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::store::snapshot::is_part_name;
use tokio::io::{AsyncReadExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::TaskTracker;

use super::node_identity::members;
use super::upgrade::old_binary;
use crate::config::long_poll::{hold_polls, poll_response};
use crate::harness::{
    Client, Cluster, Key, ListenEntry, Node, Options, QUORATE, READY_TIMEOUT, RaftState, TestRng,
    wait_until,
};
use crate::storage::corruption::files_under;

/// Publishes until the leader sends a snapshot to a paused follower. Entries that it sent before wait
/// in socket buffers, but later changes can reach the follower only in a snapshot.
pub(crate) async fn write_until_snapshot_is_sent(leader: &Node, follower_index: u64) {
    write_until_purged(leader.client(), follower_index).await;
    let is_sending = async || leader.log().contains("sending a snapshot").then_some(());
    wait_until("a snapshot transfer", READY_TIMEOUT, is_sending).await;
}

/// Publishes until the node has taken a snapshot and purged its log beyond `index`. Also waits for
/// a snapshot that is still being built.
pub(crate) async fn write_until_purged(client: &Client, index: u64) -> RaftState {
    let purged = async || {
        let state = client.state().await.unwrap();
        let purged = state.snapshot_index > Some(index) && state.purged_index > Some(index);
        purged.then_some(state)
    };
    let (filler, mut written) = ("f".repeat(16 * 1024), 0);
    while written < 16 * 1024 * 1024 {
        for number in 0..16 {
            let key = Key::new(format!("filler-{number}"));
            client.publish(&key, &format!("{written} {filler}")).await.acknowledged();
            written += filler.len();
        }
        if let Some(state) = purged().await {
            return state;
        }
    }
    wait_until(&format!("a purge beyond {index}"), READY_TIMEOUT, purged).await
}

/// Writes several blocks of history and waits for a snapshot, from which the next one copies them.
async fn fill_history_blocks(cluster: &Cluster) {
    let client = cluster.client(cluster.leader().await);
    let mut rng = TestRng::from_seed(1);
    for _ in 0..16 {
        let content = random_text(&mut rng, 256 * 1024);
        client.publish(&Key::new("versions"), &content).await.acknowledged();
    }
    write_until_purged(client, applied_index(client).await).await;
}

async fn applied_index(client: &Client) -> u64 {
    client.state().await.unwrap().applied_index.expect("something is applied")
}

#[tokio::test]
async fn killed_node_catches_up_from_snapshot() {
    let mut cluster = Cluster::start_with(3, &Options::small_log()).await;
    cluster.wait_for_feature_level().await;
    fill_history_blocks(&cluster).await;
    let removed = Key::new("removed");
    cluster.client(0).publish(&removed, "x").await.acknowledged();
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    let lagging = (leader + 1) % 3;
    let last_applied = applied_index(cluster.client(lagging)).await;
    cluster.node(lagging).kill();
    cluster.client(leader).remove(&removed).await.acknowledged();
    let leader_state = write_until_purged(cluster.client(leader), last_applied).await;

    cluster.node(lagging).start();
    cluster.wait_ready().await;
    let state = cluster.wait_converged().await;
    // Wait for the snapshot index, because the node serves the snapshot's data before it reports
    // the snapshot.
    let own = wait_until("the received snapshot", READY_TIMEOUT, async || {
        let own = cluster.client(lagging).state().await.ok()?;
        (own.snapshot_index >= leader_state.purged_index).then_some(own)
    })
    .await;
    assert_eq!(own.config_count, state.config_count);
    assert_eq!(cluster.client(lagging).read(&removed).await, None);
    // The snapshot must also be durable.
    cluster.node(lagging).kill();
    cluster.node(lagging).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
}

#[tokio::test]
async fn long_polls_report_changes_after_snapshot_install() {
    let cluster = Cluster::start_with(3, &Options::small_log()).await;
    let [changed, removed, created, same] =
        ["changed", "removed", "born", "same"].map(|name| Key::new(name.to_owned()));
    for key in [&changed, &removed, &same] {
        cluster.client(0).publish(key, "1").await.acknowledged();
    }
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    let paused = (leader + 1) % 3;
    let client = cluster.client(paused);
    let last_applied = applied_index(client).await;
    let mut held = hold_polls(
        client,
        &[
            ListenEntry::new(&changed, "1"),
            ListenEntry::new(&removed, "1"),
            ListenEntry::absent(&created),
            ListenEntry::new(&same, "1"),
        ],
    )
    .await;

    cluster.nodes()[paused].signal("STOP");
    write_until_snapshot_is_sent(&cluster.nodes()[leader], last_applied).await;
    cluster.client(leader).publish(&changed, "2").await.acknowledged();
    cluster.client(leader).remove(&removed).await.acknowledged();
    cluster.client(leader).publish(&created, "1").await.acknowledged();
    cluster.client(leader).publish(&same, "2").await.acknowledged();
    cluster.client(leader).publish(&same, "1").await.acknowledged();
    let index = applied_index(cluster.client(leader)).await;
    let leader_state = write_until_purged(cluster.client(leader), index).await;
    cluster.nodes()[paused].signal("CONT");

    wait_until("the snapshot on the lagging node", READY_TIMEOUT, async || {
        let state = client.state().await.ok()?;
        (state.snapshot_index >= leader_state.purged_index).then_some(())
    })
    .await;
    let still_held = held.pop().expect("four polls");
    for (poll, key) in held.into_iter().zip([&changed, &removed, &created]) {
        assert_eq!(poll_response(poll).await, key.change_line());
    }
    assert_eq!(client.read(&changed).await.as_deref(), Some("2"));
    assert_eq!(client.read(&removed).await, None);
    cluster.wait_converged().await;
    // This key was written twice and again has the content that its listener has.
    assert!(!still_held.is_finished(), "the poll completed although the content is unchanged");
    cluster.client(paused).publish(&same, "3").await.acknowledged();
    assert_eq!(poll_response(still_held).await, same.change_line());
}

#[tokio::test]
async fn log_size_stays_bounded() {
    let cluster = Cluster::start_with(3, &Options::small_log()).await;
    let leader = cluster.leader().await;
    let mut purged = 0;
    for _ in 0..4 {
        let state = write_until_purged(cluster.client(leader), purged).await;
        purged = state.purged_index.expect("purged");
    }
    cluster.wait_converged().await;
    for node in cluster.nodes() {
        // Wait, because the log is purged only after a snapshot, which is built in the background.
        wait_until("a bounded log", READY_TIMEOUT, async || {
            let segments = files_under(&node.data_dir().join("raft"));
            let bytes: u64 =
                segments.iter().map(|path| path.metadata().map_or(0, |m| m.len())).sum();
            (bytes <= 4 * 1024 * 1024).then_some(())
        })
        .await;
        // The node retains the newest two snapshots. Wait, because a third exists from the
        // completion of a new snapshot until the oldest is deleted.
        wait_until("two snapshots at most", READY_TIMEOUT, async || {
            let snapshots = files_under(&node.data_dir().join("snapshot"));
            let complete =
                snapshots.iter().filter(|it| it.extension().is_some_and(|e| e == "snap"));
            (complete.count() <= 2).then_some(())
        })
        .await;
    }
}

/// Starts a proxy to `node`. Unless `is_repaired` is set, it drops each connection after forwarding
/// `byte_limit` bytes to the node.
async fn start_flaky_proxy(
    node: SocketAddr,
    byte_limit: u64,
    is_repaired: Arc<AtomicBool>,
) -> SocketAddr {
    let listener = TcpListener::bind((node.ip(), 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let tasks = TaskTracker::new();
    tasks.clone().spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let limit = if is_repaired.load(Ordering::Relaxed) { u64::MAX } else { byte_limit };
            tasks.spawn(async move {
                let Ok(mut upstream) = TcpStream::connect(node).await else { return };
                let (from_client, mut to_client) = client.split();
                let (mut from_node, mut to_node) = upstream.split();
                let mut from_client = from_client.take(limit);
                tokio::select! {
                    _ = copy(&mut from_client, &mut to_node) => {}
                    _ = copy(&mut from_node, &mut to_client) => {}
                }
            });
        }
    });
    address
}

/// Returns random text that compresses poorly.
pub(crate) fn random_text(seed: &mut TestRng, bytes: usize) -> String {
    let alphabet = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_";
    (0..bytes).map(|_| char::from(alphabet[seed.below(alphabet.len())])).collect()
}

#[tokio::test]
#[ignore = "faults: interrupts a large snapshot"]
async fn snapshot_transfer_resumes_after_disconnect() {
    let mut cluster = Cluster::start_with(3, &Options::small_log().stable_leader()).await;
    let leader = cluster.leader().await;
    let lagging = (leader + 1) % 3;
    // Move the node behind the proxy first. A new address changes the membership, and openraft then
    // restarts every transfer.
    cluster.node(lagging).kill();
    let (address, is_repaired) =
        (cluster.nodes()[lagging].peer_address(), Arc::new(AtomicBool::new(true)));
    let proxy =
        start_flaky_proxy(address, 2 * 1024 * 1024, Arc::clone(&is_repaired)).await.to_string();
    let own = cluster.nodes()[lagging].peer();
    let peers = cluster.nodes().iter().map(|node| node.peer());
    let peers: Vec<_> = peers.map(|peer| if peer == own { proxy.clone() } else { peer }).collect();
    cluster.node(lagging).set_flag("--peers", &peers.join(","));
    cluster.node(lagging).set_flag("--advertise", &proxy);
    cluster.node(lagging).start();
    cluster.wait_ready().await;
    wait_until("the proxy's address in the members", READY_TIMEOUT, async || {
        members(&cluster, leader).await.iter().any(|(_, peer, _)| *peer == proxy).then_some(())
    })
    .await;
    cluster.wait_converged().await;

    cluster.node(lagging).kill();
    let mut seed = TestRng::new("contents");
    for number in 0..6 {
        let content = random_text(&mut seed, 2 * 1024 * 1024);
        cluster
            .client(leader)
            .publish(&Key::new(format!("{number}")), &content)
            .await
            .acknowledged();
    }
    let index = applied_index(cluster.client(leader)).await;
    let leader_state = write_until_purged(cluster.client(leader), index).await;

    // The snapshot is about 18 MiB.
    is_repaired.store(false, Ordering::Relaxed);
    let before = cluster.nodes()[leader].log();
    cluster.node(lagging).start();
    let (started_message, resumed_message) =
        ("sending a snapshot", "resuming the snapshot transfer");
    // Keep writing, so that newer snapshots are built and the log could be purged up to them.
    wait_until("the snapshot on the lagging node", READY_TIMEOUT, async || {
        // Count resumptions, not disconnects: a disconnect before the first chunk leaves nothing to
        // resume.
        let resumed = cluster.nodes()[leader].log().matches(resumed_message).count();
        is_repaired.store(resumed >= 4, Ordering::Relaxed);
        cluster.client(leader).publish(&Key::new("more"), &"m".repeat(4096)).await.acknowledged();
        let state = cluster.client(lagging).state().await.ok()?;
        (state.snapshot_index >= leader_state.purged_index).then_some(())
    })
    .await;
    cluster.wait_converged().await;
    let log = cluster.nodes()[leader].log();
    let log = log.strip_prefix(&before).unwrap();
    assert!(log.matches(resumed_message).count() >= 4, "{log}");
    // A newer snapshot may replace the one in transfer only until the node has received a chunk.
    let (_, since) = log.split_once(resumed_message).unwrap();
    assert!(!since.contains(started_message), "{log}");
    wait_until("no partial snapshots", READY_TIMEOUT, async || {
        let files = files_under(&cluster.nodes()[lagging].data_dir().join("snapshot"));
        let is_complete = |path: &PathBuf| {
            path.extension().is_some_and(|it| it == "snap")
                || path.file_name().is_some_and(is_part_name)
        };
        files.iter().all(is_complete).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn snapshot_transfer_works_with_last_release() {
    let old = old_binary();
    for (sender, receiver) in [(QUORATE, old.as_str()), (old.as_str(), QUORATE)] {
        let mut cluster = Cluster::prepare(3, &Options::small_log().stable_leader()).await;
        for (at, binary) in [sender, sender, receiver].into_iter().enumerate() {
            cluster.node(at).set_binary(binary);
        }
        cluster.start_all();
        cluster.wait_ready().await;
        fill_history_blocks(&cluster).await;
        cluster.wait_converged().await;
        let last_applied = applied_index(cluster.client(2)).await;
        cluster.node(2).kill();
        let leader = cluster.leader().await;
        let leader_state = write_until_purged(cluster.client(leader), last_applied).await;
        cluster.node(2).start();
        wait_until("the snapshot on the lagging node", READY_TIMEOUT, async || {
            let state = cluster.client(2).state().await.ok()?;
            (state.snapshot_index >= leader_state.purged_index).then_some(())
        })
        .await;
        cluster.wait_converged().await;
    }
}
