//! A cluster whose peer connections pass through proxies that can cut one node off.

use std::fs;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::harness::{Cluster, Options, READY_TIMEOUT, Role, free_addresses, wait_until};

/// The connections that are cut.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Cut {
    /// Those to the node with this index.
    pub(super) to_node: Option<usize>,
    /// Those from the process with this ID.
    pub(super) from_process: Option<u32>,
    /// Limits `from_process` to its connections to the node with this index.
    pub(super) only_to: Option<usize>,
}

/// The latency of the connections that have carried a marker.
#[derive(Clone, Copy)]
struct Latency {
    marker: &'static str,
    delay: Duration,
    /// The increase for each occurrence of the marker, until `delay` is reached.
    step: Duration,
}

/// The limits on the responses of a node, for each connection.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ResponseLimits {
    pub(super) bytes_per_second: Option<u32>,
    /// The connection is closed after this many bytes.
    pub(super) max_bytes: Option<usize>,
}

#[derive(Clone)]
struct Link {
    node: usize,
    target: SocketAddr,
    cut: watch::Receiver<Cut>,
    remaining_bytes: Arc<AtomicI64>,
    latency: Arc<OnceLock<Latency>>,
    responses: watch::Sender<ResponseLimits>,
}

impl Link {
    async fn serve(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            while connections.try_join_next().is_some() {}
            connections.spawn(self.clone().relay(stream));
        }
    }

    async fn relay(mut self, mut peer: TcpStream) -> anyhow::Result<()> {
        let ports = [peer.peer_addr()?.port(), peer.local_addr()?.port()];
        let mut node = TcpStream::connect(self.target).await?;
        peer.set_nodelay(true).and(node.set_nodelay(true))?;
        let (mut from_peer, mut to_peer) = peer.split();
        let (mut from_node, mut to_node) = node.split();
        let (queue, mut queued) = mpsc::channel(1024);
        let receive = async {
            let (queue, mut buffer, mut delay) = (queue, vec![0; 16 << 10], Duration::ZERO);
            while let length @ 1.. = from_peer.read(&mut buffer).await? {
                if self.remaining_bytes.fetch_sub(length.try_into()?, Ordering::Relaxed) < 0 {
                    break;
                }
                let bytes = buffer[..length].to_vec();
                if let Some(latency) = self.latency.get()
                    && String::from_utf8_lossy(&bytes).contains(latency.marker)
                {
                    delay = latency.delay.min(delay + latency.step);
                }
                queue.send((Instant::now() + delay, bytes)).await?;
            }
            anyhow::Ok(())
        };
        let deliver = async {
            while let Some((due, bytes)) = queued.recv().await {
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                to_node.write_all(&bytes).await?;
            }
            Ok(())
        };
        let respond = async {
            let mut buffer = vec![0; 16 << 10];
            let mut sent = 0;
            while let length @ 1.. = from_node.read(&mut buffer).await? {
                let limits = *self.responses.borrow();
                if let Some(rate) = limits.bytes_per_second {
                    sleep(Duration::from_secs(length.try_into()?) / rate).await;
                }
                if let Some(max_bytes) = limits.max_bytes {
                    sent += length;
                    anyhow::ensure!(sent <= max_bytes, "the connection has reached its limit");
                }
                to_peer.write_all(&buffer[..length]).await?;
            }
            Ok(())
        };
        let inbound = async { tokio::try_join!(receive, deliver).map(drop) };
        let mut copy = pin!(async {
            tokio::select! {
                result = inbound => result,
                result = respond => result,
            }
        });
        loop {
            let Cut { to_node, from_process, only_to } = *self.cut.borrow_and_update();
            let from_process = from_process.filter(|_| only_to.is_none_or(|to| to == self.node));
            let is_source = move || from_process.is_some_and(|id| may_own(id, ports));
            if to_node == Some(self.node) || spawn_blocking(is_source).await? {
                // Stay silent, like a firewall that drops packets.
                drop(timeout(READY_TIMEOUT, self.cut.changed()).await);
                return Ok(());
            }
            tokio::select! {
                biased;
                changed = self.cut.changed() => changed?,
                result = &mut copy => return result,
            }
        }
    }
}

/// Returns false if the socket with these local and remote ports belongs to another process.
fn may_own(process: u32, ports: [u16; 2]) -> bool {
    let [local, remote] = ports.map(|port| format!(":{port:04X}"));
    let sockets = fs::read_to_string("/proc/net/tcp").unwrap();
    let mut rows = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.find(|row| row[1].ends_with(&local) && row[2].ends_with(&remote) && row[9] != "0")
        .is_none_or(|row| {
            let socket = format!("socket:[{}]", row[9]);
            let mut files =
                fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
            files
                .any(|file| fs::read_link(file.path()).is_ok_and(|it| it.to_str() == Some(&socket)))
        })
}

/// The proxies of a cluster.
pub(super) struct PeerLinks {
    cut: watch::Sender<Cut>,
    links: Vec<Link>,
    _proxies: JoinSet<()>,
}

impl PeerLinks {
    pub(super) async fn start(count: usize, options: &Options) -> (Cluster, Self) {
        let mut cluster = Cluster::prepare(count, options).await;
        let addresses: Vec<_> = free_addresses(count).iter().map(ToString::to_string).collect();
        let (cut, mut links, mut proxies) = (watch::Sender::default(), Vec::new(), JoinSet::new());
        for (node, address) in addresses.iter().enumerate() {
            let target = cluster.nodes()[node].peer_address();
            let remaining_bytes = Arc::new(AtomicI64::new(i64::MAX));
            let latency = Arc::default();
            let responses = watch::Sender::default();
            let link =
                Link { node, target, cut: cut.subscribe(), remaining_bytes, latency, responses };
            proxies.spawn(link.clone().serve(TcpListener::bind(address).await.unwrap()));
            links.push(link);
            cluster.node(node).set_flag("--advertise", address);
            cluster.node(node).set_flag("--peers", &addresses.join(","));
        }
        cluster.start_all();
        cluster.wait_ready().await;
        cluster.wait_for_feature_level().await;
        (cluster, Self { cut, links, _proxies: proxies })
    }

    pub(super) fn set(&self, cut: Cut) {
        self.cut.send_replace(cut);
    }

    /// Delays all further data on each connection to a node that carries `marker`. With a data ID, that
    /// delays replication but not heartbeats.
    pub(super) fn delay_after(&self, node: usize, marker: &'static str, delay: Duration) {
        assert!(self.links[node].latency.set(Latency { marker, delay, step: delay }).is_ok());
    }

    /// Like [`Self::delay_after`], but in steps that are too small for a keepalive timeout.
    pub(super) fn delay_gradually(&self, node: usize, marker: &'static str, delay: Duration) {
        let step = Duration::from_millis(500);
        assert!(self.links[node].latency.set(Latency { marker, delay, step }).is_ok());
    }

    /// Limits the responses of a node. The data waits in the sockets' buffers, as on a real link.
    pub(super) fn limit_responses(&self, node: usize, limits: ResponseLimits) {
        self.links[node].responses.send_replace(limits);
    }

    /// Cuts the connections to a node after it has received this many more bytes.
    pub(super) fn limit_bytes(&self, node: usize, bytes: i64) {
        self.links[node].remaining_bytes.store(bytes, Ordering::Relaxed);
    }
}

/// Returns the indexes of the leader and the two followers.
pub(super) async fn roles(cluster: &Cluster) -> [usize; 3] {
    let leader = wait_until("a leader", READY_TIMEOUT, async || {
        cluster.states().await?.iter().position(|state| state.role == Role::Leader)
    })
    .await;
    [0, 1, 2].map(|offset| (leader + offset) % 3)
}
