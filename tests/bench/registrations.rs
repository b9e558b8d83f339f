//! Instance registrations over gRPC, with a check that the system lists every instance.
//!
//! Each connection has one instance in each service, and registers them in turn with a new weight.
//! Other changes would not be the same work for every system: in r-nacos, a new address adds an
//! instance instead of replacing the connection's previous one, and new metadata has no effect.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tokio::sync::Barrier;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::grpc::HEALTH_CHECK_INTERVAL;
use crate::grpc::session::{Profile, Session, instance_ip};
use crate::http::GROUP;
use crate::load::{self, Client, Fleet};
use crate::measure::Window;
use crate::options::Options;
use crate::process;
use crate::sampler::AnonymousPeak;

const CLIENTS: u16 = 64;
const SERVICES: u32 = 1000;
/// Number of distinct IP addresses. The instances of each connection have their own port.
const ADDRESSES: u32 = 10_000;
const FIRST_PORT: u16 = 8000;
/// Number of sets of clients after which the ports repeat. Each set has new ports, so that the
/// instances of a set that has disconnected cannot pass the check in its place.
const PORT_RANGES: u16 = 512;
/// Number of sets of clients in the memory measurement. Each replaces the previous one.
const GENERATIONS: usize = 3;
/// Number of times that each of these clients registers each instance.
const PASSES: u32 = 2;
/// Time for which the check waits for an outdated list. The connections are idle during the check,
/// and r-nacos closes them after 18 s.
const LISTED_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

static NEXT_PORT_RANGE: AtomicU16 = AtomicU16::new(0);

/// The anonymous memory of a node under a fixed number of registrations, in bytes.
pub(crate) struct MemoryGrowth {
    /// The increase until the first generation has registered its instances.
    pub(crate) growth: u64,
    /// The peak of all generations and of the rest that follows.
    pub(crate) peak: u64,
}

struct Registrants {
    nodes: Vec<SocketAddr>,
    first_port: u16,
    /// Number of acknowledged registrations of each client.
    counts: Vec<Arc<AtomicU32>>,
}

struct Registrant {
    session: Session,
    number: u16,
    first_port: u16,
    count: Arc<AtomicU32>,
}

fn service_name(service: u32) -> String {
    format!("grpc-{service}")
}

/// Returns the service with which a client starts. The clients do not work on the same one at once.
fn first_service(client: u16) -> u32 {
    u32::from(client) * SERVICES / u32::from(CLIENTS)
}

fn instance(first_port: u16, client: u16, service: u32) -> (Ipv4Addr, u16) {
    (instance_ip((u32::from(client) * SERVICES + service) % ADDRESSES), first_port + client)
}

impl Fleet for Registrants {
    type Client = Registrant;

    async fn connect(
        &self,
        indices: &[usize],
        _drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<Registrant>> {
        let mut clients = Vec::new();
        for &index in indices {
            let address = *self.nodes.get(index % self.nodes.len().max(1)).context("no node")?;
            clients.push(Registrant {
                session: Session::connect(address, "naming", &Profile::plain(REQUEST_TIMEOUT))
                    .await?,
                number: u16::try_from(index)?,
                first_port: self.first_port,
                count: Arc::clone(self.counts.get(index).context("no such client")?),
            });
        }
        Ok(clients)
    }
}

impl Client for Registrant {
    /// Registers the next instance. Its weight is the number of the pass over the services.
    async fn call(&mut self) -> anyhow::Result<()> {
        let count = self.count.load(Ordering::Relaxed);
        let service = (first_service(self.number) + count) % SERVICES;
        let (ip, port) = instance(self.first_port, self.number, service);
        let service = service_name(service);
        let weight = count / SERVICES + 1;
        let body = format!(
            r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}","type":"registerInstance","instance":{{"ip":"{ip}","port":{port},"ephemeral":true,"healthy":true,"enabled":true,"weight":{weight}.0,"clusterName":"DEFAULT","metadata":{{"version":"1"}}}}}}"#
        );
        self.session.request("InstanceRequest", body).await?;
        self.count.store(count + 1, Ordering::Relaxed);
        Ok(())
    }
}

impl Registrants {
    fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let nodes = (0..cluster.addresses.len()).map(|node| cluster.grpc_address(node));
        let counts = (0..CLIENTS).map(|_| Arc::default()).collect();
        let range = NEXT_PORT_RANGE.fetch_add(1, Ordering::Relaxed) % PORT_RANGES;
        let first_port = FIRST_PORT + range * CLIENTS;
        Ok(Self { nodes: nodes.collect::<anyhow::Result<_>>()?, first_port, counts })
    }

    async fn connect_all(&self) -> anyhow::Result<Vec<Registrant>> {
        let indices: Vec<usize> = (0..CLIENTS.into()).collect();
        self.connect(&indices, &mut JoinSet::new()).await
    }

    /// Returns the address and last acknowledged weight of each instance of a service.
    fn expected(&self, service: u32) -> impl Iterator<Item = ((Ipv4Addr, u16), u32)> {
        (0..CLIENTS).zip(&self.counts).filter_map(move |(client, count)| {
            let position = (service + SERVICES - first_service(client)) % SERVICES;
            let later = count.load(Ordering::Relaxed).checked_sub(position + 1)?;
            Some((instance(self.first_port, client, service), later / SERVICES + 1))
        })
    }

    /// Fails unless the first node lists every instance with its last weight.
    async fn check_listed(&self) -> anyhow::Result<()> {
        let node = *self.nodes.first().context("no node")?;
        let mut session =
            Session::connect(node, "naming", &Profile::plain(REQUEST_TIMEOUT)).await?;
        let deadline = Instant::now() + LISTED_TIMEOUT;
        let mut missing = 0;
        for service in 0..SERVICES {
            loop {
                let hosts = session.query(&service_name(service)).await?.hosts()?;
                let is_listed = |(address, weight): &((Ipv4Addr, u16), u32)| {
                    let host = hosts.iter().find(|host| (host.ip, host.port) == *address);
                    // A registration that failed may have been applied, so the weight can be higher.
                    host.is_some_and(|it| it.weight >= f64::from(*weight))
                };
                let count = self.expected(service).filter(|it| !is_listed(it)).count();
                if count == 0 || Instant::now() >= deadline {
                    missing += count;
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        ensure!(missing == 0, "not stored: {missing} instances are not listed, or are outdated");
        session.close().await
    }
}

/// Measures one window of registrations.
pub(crate) fn measure(cluster: &Cluster, options: &Options) -> anyhow::Result<Window> {
    let fleet = Registrants::new(cluster)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let plan = options.plan(CLIENTS.into(), None);
    let check = || runtime.block_on(fleet.check_listed());
    load::run_and_check(&plan, &fleet, || cluster.resource_usage(), check)
}

/// Sends the same registrations to every system, whatever its speed, and watches its memory.
/// The last generation stays connected for `rest`, so that the peak includes periodic tasks.
pub(crate) fn measure_memory(cluster: &Cluster, rest: Duration) -> anyhow::Result<MemoryGrowth> {
    let pid = cluster.first_pid().context("--nacos-pid is not set")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let before = process::memory(pid)?.anonymous_bytes;
        let peak = AnonymousPeak::watch(pid);
        let mut fleet = Registrants::new(cluster)?;
        let mut clients = fleet.connect_all().await?;
        register_all(&mut clients).await?;
        let growth = process::memory(pid)?.anonymous_bytes.saturating_sub(before);
        for _ in 1..GENERATIONS {
            fleet = Registrants::new(cluster)?;
            clients = fleet.connect_all().await?;
            register_all(&mut clients).await?;
        }
        try_join_all(clients.iter_mut().map(|it| it.stay_connected(tokio::time::sleep(rest))))
            .await?;
        let peak = peak.finish()?;
        fleet.check_listed().await?;
        Ok(MemoryGrowth { growth, peak })
    })
}

/// Makes each client register its instances [`PASSES`] times.
async fn register_all(clients: &mut [Registrant]) -> anyhow::Result<()> {
    let finished = Barrier::new(clients.len());
    try_join_all(clients.iter_mut().map(|client| client.register_passes(&finished))).await.map(drop)
}

impl Registrant {
    async fn register_passes(&mut self, finished: &Barrier) -> anyhow::Result<()> {
        for _ in 0..PASSES * SERVICES {
            // Retry once, because Nacos can refuse the first request of a connection.
            if self.call().await.is_err() {
                tokio::time::sleep(POLL_INTERVAL).await;
                self.call().await?;
            }
        }
        self.stay_connected(finished.wait()).await
    }

    /// Sends health checks until `end` completes, because servers close a silent connection.
    async fn stay_connected(&mut self, end: impl Future) -> anyhow::Result<()> {
        let mut end = std::pin::pin!(end);
        loop {
            let has_ended = tokio::time::timeout(HEALTH_CHECK_INTERVAL, &mut end).await.is_ok();
            self.session.request("HealthCheckRequest", "{}".to_owned()).await?;
            if has_ended {
                return Ok(());
            }
        }
    }
}
