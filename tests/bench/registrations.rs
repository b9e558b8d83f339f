//! Instance registrations over gRPC, with a check that the system lists every instance.
//!
//! Each connection has one instance in each service, and registers them in turn with new metadata.
//! An instance keeps its address, because systems differ in whether a new address replaces the
//! connection's previous instance.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::grpc::GrpcClient;
use crate::grpc::session::{Profile, Session, instance_ip};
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
/// Number of times that the memory measurement registers each instance.
const PASSES: u32 = 2;
/// Time for which the check waits for an outdated list. The connections are idle during the check,
/// and r-nacos closes them after 18 s.
const LISTED_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The anonymous memory of a node around a fixed number of registrations, in bytes.
pub(crate) struct MemoryGrowth {
    pub(crate) growth: u64,
    pub(crate) peak: u64,
}

struct Registrants {
    nodes: Vec<SocketAddr>,
    /// Number of acknowledged registrations of each client.
    counts: Vec<Arc<AtomicU32>>,
}

struct Registrant {
    connection: GrpcClient,
    number: u16,
    count: Arc<AtomicU32>,
}

fn service_name(service: u32) -> String {
    format!("grpc-{service}")
}

/// Returns the service with which a client starts. The clients do not work on the same one at once.
fn first_service(client: u16) -> u32 {
    u32::from(client) * SERVICES / u32::from(CLIENTS)
}

fn instance(client: u16, service: u32) -> (Ipv4Addr, u16) {
    (instance_ip((u32::from(client) * SERVICES + service) % ADDRESSES), FIRST_PORT + client)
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
                connection: GrpcClient::connect_naming(address).await?,
                number: u16::try_from(index)?,
                count: Arc::clone(self.counts.get(index).context("no such client")?),
            });
        }
        Ok(clients)
    }
}

impl Client for Registrant {
    /// Registers the next instance. Its version is the number of the pass over the services.
    async fn call(&mut self) -> anyhow::Result<()> {
        let count = self.count.load(Ordering::Relaxed);
        let service = (first_service(self.number) + count) % SERVICES;
        let address = instance(self.number, service).into();
        self.connection.register(&service_name(service), address, count / SERVICES).await?;
        self.count.store(count + 1, Ordering::Relaxed);
        Ok(())
    }
}

impl Registrants {
    fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let nodes = (0..cluster.addresses.len()).map(|node| cluster.grpc_address(node));
        let counts = (0..CLIENTS).map(|_| Arc::default()).collect();
        Ok(Self { nodes: nodes.collect::<anyhow::Result<_>>()?, counts })
    }

    /// Returns the address and last acknowledged version of each instance of a service.
    fn expected(&self, service: u32) -> impl Iterator<Item = ((Ipv4Addr, u16), u32)> {
        (0..CLIENTS).zip(&self.counts).filter_map(move |(client, count)| {
            let position = (service + SERVICES - first_service(client)) % SERVICES;
            let later = count.load(Ordering::Relaxed).checked_sub(position + 1)?;
            Some((instance(client, service), later / SERVICES))
        })
    }

    /// Fails unless the first node lists every instance with its last version.
    async fn check_listed(&self) -> anyhow::Result<()> {
        let node = *self.nodes.first().context("no node")?;
        let mut session = Session::connect(node, "naming", &Profile::plain(LISTED_TIMEOUT)).await?;
        let deadline = Instant::now() + LISTED_TIMEOUT;
        let mut missing = 0;
        for service in 0..SERVICES {
            loop {
                let hosts = session.query(&service_name(service)).await?.hosts()?;
                let is_listed = |(address, version): &((Ipv4Addr, u16), u32)| {
                    let host = hosts.iter().find(|host| (host.ip, host.port) == *address);
                    // A registration that failed may have been applied, so the version can be higher.
                    host.and_then(|it| it.metadata.version.parse().ok()) >= Some(*version)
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
pub(crate) fn measure_memory(cluster: &Cluster) -> anyhow::Result<MemoryGrowth> {
    let pid = cluster.first_pid().context("--nacos-pid is not set")?;
    let fleet = Registrants::new(cluster)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let before = process::memory(pid)?.anonymous_bytes;
        let peak = AnonymousPeak::watch(pid);
        let indices: Vec<usize> = (0..CLIENTS.into()).collect();
        let mut clients = fleet.connect(&indices, &mut JoinSet::new()).await?;
        try_join_all(clients.iter_mut().map(register_all)).await?;
        let growth = process::memory(pid)?.anonymous_bytes.saturating_sub(before);
        let peak = peak.finish()?;
        fleet.check_listed().await?;
        Ok(MemoryGrowth { growth, peak })
    })
}

async fn register_all(client: &mut Registrant) -> anyhow::Result<()> {
    for _ in 0..PASSES * SERVICES {
        // Retry once, because Nacos can refuse the first request of a connection.
        if client.call().await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
            client.call().await?;
        }
    }
    Ok(())
}
