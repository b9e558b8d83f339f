//! Sends a fixed number of writes to any system, as fast as it accepts them.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use futures_util::TryStreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Kind};
use crate::etcd::Kv;
use crate::http::{Connection, Template, data_id};
use crate::values::value;

/// A workload that is the same for every system: each key once, and then pseudorandom keys.
#[derive(Clone, Copy)]
pub(crate) struct Writes {
    pub(crate) count: u64,
    pub(crate) keys: u64,
    pub(crate) size: usize,
    pub(crate) clients: usize,
}

/// Publishes each key once, through 64 clients over all nodes.
pub(crate) fn fill(cluster: &Cluster, keys: u64, size: usize) -> anyhow::Result<()> {
    Writes { count: keys, keys, size, clients: 64 }.send(cluster).map(drop)
}

impl Writes {
    /// Sends all writes and returns the latency of the slowest. Fails if any write fails.
    pub(crate) fn send(self, cluster: &Cluster) -> anyhow::Result<Duration> {
        self.send_from(0, cluster)
    }

    /// Like [`Self::send`], but omits the writes before number `first`.
    pub(crate) fn send_from(self, first: u64, cluster: &Cluster) -> anyhow::Result<Duration> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let next = AtomicU64::new(first);
        runtime.block_on(async {
            let (mut drivers, mut nodes) = (JoinSet::new(), Vec::new());
            for &address in &cluster.addresses {
                let is_etcd = cluster.kind == Kind::Etcd;
                let etcd =
                    if is_etcd { Some(Kv::connect(address, &mut drivers).await?) } else { None };
                nodes.push((address, etcd));
            }
            let clients = nodes.into_iter().cycle().take(self.clients);
            let clients: FuturesUnordered<_> =
                clients.map(|(address, etcd)| self.run_client(address, etcd, &next)).collect();
            clients.try_fold(Duration::ZERO, async |a, b| Ok(b.max(a))).await
        })
    }

    async fn run_client(
        self,
        address: SocketAddr,
        mut etcd: Option<Kv>,
        next: &AtomicU64,
    ) -> anyhow::Result<Duration> {
        let mut connection = Connection::new(address);
        let mut template = Template::publish(address, self.size);
        let mut slowest = Duration::ZERO;
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= self.count {
                return Ok(slowest);
            }
            let scattered = (number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) % self.keys.max(1);
            let key = if number < self.keys { number } else { scattered };
            let started = Instant::now();
            if let Some(etcd) = &mut etcd {
                etcd.put(data_id(key), value(number, self.size)).await?;
            } else {
                connection.send(template.fill(key, number)).await?;
                let (response, body) = connection.receive().await?;
                let text = String::from_utf8_lossy(body);
                ensure!(text == "true", "publish returned HTTP {}: {text}", response.status);
            }
            slowest = slowest.max(started.elapsed());
        }
    }
}
