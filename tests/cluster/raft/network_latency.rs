//! Clusters whose nodes reach each other through TCP proxies that add network latency.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster_secret::secret_file;
use crate::config::long_poll::{hold_polls, poll_response};
use crate::harness::{
    Client, Cluster, Key, ListenEntry, Options, READY_TIMEOUT, ReadConsistency, Role,
    cluster_command, cluster_status, free_addresses, wait_until,
};

/// Time limit for the cluster to have a leader. With added latency, bootstrap and elections take
/// many round trips, and split votes are common.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of data chunks that a proxy holds back in one direction of a connection.
const MAX_DELAYED_READS: usize = 1024;

/// The round-trip time that the proxies add, in milliseconds.
#[derive(Clone)]
struct Delay(Arc<AtomicU64>);

impl Delay {
    fn set(&self, millis: u64) {
        self.0.store(millis, Ordering::Relaxed);
    }

    fn round_trip(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed))
    }
}

async fn proxy(listener: TcpListener, target: SocketAddr, delay: Delay) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let delay = delay.clone();
        connections.spawn(async move {
            // On a real network, the TCP handshake takes one round trip.
            sleep(delay.round_trip()).await;
            let Ok(server) = TcpStream::connect(target).await else { return };
            if client.set_nodelay(true).and(server.set_nodelay(true)).is_err() {
                return;
            }
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            tokio::join!(
                relay(from_client, to_server, &delay),
                relay(from_server, to_client, &delay)
            );
        });
    }
}

/// Copies one direction of a connection, delaying every byte by half the round-trip time.
async fn relay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: &Delay) {
    let (sender, mut delayed) = mpsc::channel(MAX_DELAYED_READS);
    let read = async move {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let due = Instant::now() + delay.round_trip() / 2;
            if sender.send((due, buffer[..length].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let write = async move {
        while let Some((due, bytes)) = delayed.recv().await {
            sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(read, write);
}

/// Three nodes that advertise their proxies' addresses. They use TLS, which adds a round trip to
/// every new connection.
pub(super) struct DelayedCluster {
    pub(super) all: Cluster,
    addresses: Vec<String>,
    delay: Delay,
    options: Options,
    proxies: JoinSet<()>,
    _secret: TempDir,
}

impl DelayedCluster {
    pub(super) async fn start(round_trip_ms: u64, options: Options) -> Self {
        let secret = tempfile::tempdir().unwrap();
        let options = options.with("--cluster-secret-file", secret_file(&secret, "shared"));
        let mut cluster = Cluster::prepare(3, &options).await;
        let delay = Delay(Arc::new(AtomicU64::new(round_trip_ms)));
        let addresses: Vec<_> = free_addresses(3).iter().map(ToString::to_string).collect();
        let mut proxies = JoinSet::new();
        for (at, address) in addresses.iter().enumerate() {
            let listener = TcpListener::bind(address).await.unwrap();
            proxies.spawn(proxy(listener, cluster.nodes()[at].peer_address(), delay.clone()));
            cluster.node(at).set_flag("--advertise", address);
            cluster.node(at).set_flag("--peers", &addresses.join(","));
        }
        cluster.start_all();
        let started = Self { all: cluster, addresses, delay, options, proxies, _secret: secret };
        started.leader().await;
        started
    }

    /// Adds a `--join-only` node without peers, and does not start it. Returns its index and its
    /// advertised address.
    pub(super) async fn add_unlisted_node(&mut self, switches: &[&str]) -> (usize, String) {
        let options = switches.iter().fold(self.options.clone(), |all, flag| all.switch(flag));
        let (at, address) = (self.all.add_node(&options), free_addresses(1)[0].to_string());
        let listener = TcpListener::bind(&address).await.unwrap();
        self.proxies.spawn(proxy(
            listener,
            self.all.nodes()[at].peer_address(),
            self.delay.clone(),
        ));
        self.all.node(at).set_flag("--advertise", &address);
        self.all.node(at).set_flag("--peers", "");
        self.addresses.push(address.clone());
        (at, address)
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Client)> {
        let nodes = self.all.nodes().iter().enumerate();
        nodes.filter(|(_, node)| node.is_running()).map(|(at, node)| (at, node.client()))
    }

    /// Waits until all running nodes are ready and follow one of them, and returns that node.
    async fn leader(&self) -> usize {
        wait_until("a leader of all running nodes", ELECTION_TIMEOUT, async || {
            let (mut leader, mut followed) = (None, Vec::new());
            for (at, client) in self.running() {
                let state = client.state().await.ok()?;
                client.is_ready().await.then_some(())?;
                leader = leader.or((state.role == Role::Leader).then_some(at));
                followed.push(state.leader?);
            }
            leader.filter(|at| followed.iter().all(|address| *address == self.addresses[*at]))
        })
        .await
    }

    /// Publishes through every running node, and checks linearizable reads and notifications.
    async fn assert_serves(&self, name: &str) {
        let clients: Vec<_> = self.running().map(|(_, client)| client).collect();
        for (at, writer) in clients.iter().enumerate() {
            let reader = clients[(at + 1) % clients.len()];
            let key = Key::new(format!("{name}-{at}"));
            let mut polls = hold_polls(reader, &[ListenEntry::absent(&key)]).await;
            writer.publish(&key, "content").await.acknowledged();
            let read = reader.get(&key, ReadConsistency::Linearizable).await.unwrap();
            assert_eq!((read.status, read.text()), (200, "content"));
            assert_eq!(poll_response(polls.remove(0)).await, key.change_line());
        }
    }

    async fn assert_survives_leader_failure(&mut self) {
        self.assert_serves("bootstrapped").await;
        let leader = self.leader().await;
        self.all.node(leader).kill();
        let killed = Instant::now();
        self.leader().await;
        println!("failover took {:?} at {:?}", killed.elapsed(), self.delay.round_trip());
        self.assert_serves("failed-over").await;
    }
}

async fn alarms(client: &Client) -> String {
    let status = cluster_status(client).await;
    status["asked"]["problems"].to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "faults: delays peer traffic"]
async fn cluster_serves_at_250_ms_with_default_settings() {
    let mut delayed = DelayedCluster::start(250, Options::default()).await;
    delayed.assert_survives_leader_failure().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long-faults: bootstrap and failover at a round trip of 600 ms"]
async fn cluster_serves_at_600_ms_with_documented_settings() {
    let options = Options::default()
        .with("--raft-election-min", "1200ms")
        .with("--raft-election-max", "2400ms")
        .with("--proposal-deadline", "9s");
    let mut delayed = DelayedCluster::start(600, options).await;
    delayed.assert_survives_leader_failure().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "faults: delays peer traffic"]
async fn status_and_metrics_report_round_trip_to_each_peer() {
    let delayed = DelayedCluster::start(0, Options::default().stable_leader()).await;
    delayed.delay.set(160);
    let leader = delayed.leader().await;
    let client = delayed.all.client(leader);
    // Accepted round-trip times, in milliseconds. A measurement that included connection setup
    // would exceed the upper bound.
    let expected = 160.0..320.0;
    let status = wait_until("the round trip to both peers", READY_TIMEOUT, async || {
        let status = cluster_status(client).await;
        let times = status["members"].as_array()?.iter().map(|it| it["roundTripMs"].as_f64());
        (times.flatten().filter(|ms| expected.contains(ms)).count() == 2).then_some(status)
    })
    .await;
    let table = cluster_command(client, &["status"]).await.expect_success();
    assert!(table.lines().any(|line| line.starts_with("id ") && line.contains(" rtt ")), "{table}");
    assert_eq!(table.lines().filter(|line| line.contains(" ms ")).count(), 2, "{table}");
    for member in status["members"].as_array().unwrap() {
        let (id, peer) = (member["id"].as_str().unwrap(), member["peer"].as_str().unwrap());
        let name = format!("quorate_peer_round_trip_seconds{{id=\"{id}\",peer=\"{peer}\"}}");
        let seconds = client.metric(&name).await.ok();
        if peer == delayed.addresses[leader] {
            assert_eq!((seconds, member["roundTripMs"].as_f64()), (None, None));
        } else {
            assert!(seconds.is_some_and(|it| (0.16..5.0).contains(&it)), "{name} {seconds:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "faults: delays peer traffic"]
async fn alarm_names_latency_while_round_trip_exceeds_timeouts() {
    let delayed = DelayedCluster::start(0, Options::default()).await;
    delayed.delay.set(600);
    for (_, client) in delayed.running() {
        let alarm = wait_until("only the latency alarm", READY_TIMEOUT, async || {
            let alarm = alarms(client).await;
            (alarm.contains("network latency") && !alarm.contains("disks")).then_some(alarm)
        })
        .await;
        assert!(alarm.contains("raft_election_min"), "{alarm}");
    }
    delayed.delay.set(0);
    for (_, client) in delayed.running() {
        wait_until("no alarm", READY_TIMEOUT, async || {
            (alarms(client).await == "[]").then_some(())
        })
        .await;
    }
    delayed.leader().await;
    delayed.assert_serves("recovered").await;
}
