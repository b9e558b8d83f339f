//! Elections on slow disks, and reads on nodes that have no quorum or lag behind.

use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::config::long_poll::{hold_polls, poll_response};
use crate::harness::{
    Client, Cluster, Key, ListenEntry, Options, READY_TIMEOUT, ReadConsistency, assert_holds,
    cluster_command, free_addresses, wait_until, wait_until_eq,
};
use crate::storage::disk_faults::with_shim;

/// Longer than a node without a leader needs to become stale.
const STALE_AFTER: Duration = Duration::from_secs(8);

async fn read_status(client: &Client, key: &Key) -> u16 {
    client.get(key, ReadConsistency::Local).await.unwrap().status
}

async fn publish(client: &Client, key: &Key, content: &str) {
    let attempt = async || client.publish(key, content).await.is_acknowledged().then_some(());
    wait_until("a write", READY_TIMEOUT * 2, attempt).await;
}

/// Starts a learner that its peers reach at `advertised`, or directly.
async fn add_learner(cluster: &mut Cluster, at: usize, advertised: Option<SocketAddr>) {
    let address = advertised.unwrap_or(cluster.nodes()[at].peer_address()).to_string();
    cluster.node(at).set_flag("--advertise", &address);
    cluster.node(at).set_flag("--peers", "");
    cluster.node(at).start();
    cluster.nodes()[at].wait_responding().await;
    cluster_command(cluster.client(0), &["add", &address, "--learner"]).await.expect_success();
    cluster.wait_ready().await;
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn failover_works_when_all_disks_are_slow() {
    for (millis, is_crash) in [("0", true), ("210", true), ("250", false), ("1000", true)] {
        let (dir, key) = (tempfile::tempdir().unwrap(), Key::new("a"));
        let (disks, mut cluster) = with_shim(dir.path(), &Options::default()).await;
        disks.iter().for_each(|disk| fs::write(disk, millis).unwrap());
        publish(cluster.client(0), &key, "before").await;
        let (leader, stopped) = (cluster.leader().await, Instant::now());
        if is_crash {
            cluster.node(leader).kill();
        } else {
            cluster.node(leader).stop().await;
        }
        publish(cluster.client((leader + 1) % 3), &key, "after").await;
        println!("{millis} ms per fsync: a write after {:?}", stopped.elapsed());
    }
}

/// Waits until no running node is ready, and checks that all of them keep serving reads.
async fn assert_unready_nodes_serve(cluster: &Cluster, key: &Key) {
    let running = || cluster.nodes().iter().filter(|node| node.is_running());
    for node in running() {
        wait_until_eq(false, || node.client().is_ready()).await;
    }
    assert_holds("reads without a quorum", STALE_AFTER, async || {
        let statuses = running().map(|node| read_status(node.client(), key));
        futures_util::future::join_all(statuses).await.iter().all(|status| *status == 200)
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: waits for staleness"]
async fn surviving_leader_and_its_learner_serve_reads_and_long_polls() {
    let (mut cluster, key) = (Cluster::start(3).await, Key::new("a"));
    let learner = cluster.add_node(&Options::default());
    add_learner(&mut cluster, learner, None).await;
    publish(cluster.client(0), &key, "newest").await;
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    (1..3).for_each(|step| cluster.node((leader + step) % 3).kill());
    assert_unready_nodes_serve(&cluster, &key).await;
    for at in [leader, learner] {
        let outdated = cluster.client(at).poll(&[ListenEntry::new(&key, "older")], READY_TIMEOUT);
        assert_eq!(outdated.await.unwrap().text(), key.change_line());
    }
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn leader_serves_reads_when_its_last_follower_has_hung_disk() {
    let (dir, key) = (tempfile::tempdir().unwrap(), Key::new("a"));
    let (disks, mut cluster) = with_shim(dir.path(), &Options::default().stable_leader()).await;
    publish(cluster.client(0), &key, "newest").await;
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    let (dead, hung) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.node(dead).kill();
    fs::write(&disks[hung], "HANG").unwrap();
    assert!(!cluster.client(leader).publish(&key, "stuck").await.is_acknowledged());
    assert_unready_nodes_serve(&cluster, &key).await;
    assert!(cluster.nodes()[hung].log().contains("fsync of the Raft log has taken"));
    fs::remove_file(&disks[hung]).unwrap();
    publish(cluster.client(leader), &key, "recovered").await;
}

/// Forwards connections, but holds back bulk data until `is_fast` is canceled, as a slow link does.
async fn narrow_link(listener: TcpListener, target: SocketAddr, is_fast: CancellationToken) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        let is_fast = is_fast.clone();
        connections.spawn(async move {
            let mut server = TcpStream::connect(target).await?;
            client.set_nodelay(true).and(server.set_nodelay(true))?;
            let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
                (client.split(), server.split());
            let requests = async {
                let mut buffer = vec![0; 8 << 10];
                while let length @ 1.. = from_client.read(&mut buffer).await? {
                    if length == buffer.len() {
                        is_fast.cancelled().await;
                    }
                    to_server.write_all(&buffer[..length]).await?;
                }
                to_server.shutdown().await
            };
            tokio::try_join!(requests, tokio::io::copy(&mut from_server, &mut to_client))
        });
    }
}

#[tokio::test]
#[ignore = "faults: waits for staleness"]
async fn lagging_learner_rejects_reads_unless_it_is_ready_without_leader() {
    let mut cluster = Cluster::start_standalone(&Options::default()).await;
    let (key, is_fast, mut links) = (Key::new("a"), CancellationToken::new(), JoinSet::new());
    publish(cluster.client(0), &key, "old").await;
    for options in [Options::default(), Options::default().switch("--ready-without-leader")] {
        let (at, address) = (cluster.add_node(&options), free_addresses(1)[0]);
        let listener = TcpListener::bind(address).await.unwrap();
        links.spawn(narrow_link(listener, cluster.nodes()[at].peer_address(), is_fast.clone()));
        add_learner(&mut cluster, at, Some(address)).await;
    }
    let (plain, replica) = (cluster.client(1), cluster.client(2));
    let large: String = (0..50_000).map(|number| number.to_string()).collect();
    publish(cluster.client(0), &key, &large).await;
    wait_until_eq(503, || read_status(plain, &key)).await;
    assert_holds("reads during the catch-up", STALE_AFTER / 2, async || {
        replica.is_ready().await && read_status(replica, &key).await == 200
    })
    .await;
    let mut polls = hold_polls(replica, &[ListenEntry::new(&key, "old")]).await;
    is_fast.cancel();
    wait_until_eq(200, || read_status(plain, &key)).await;
    assert_eq!(poll_response(polls.remove(0)).await, key.change_line());
}
