//! The `grpc` scenario: read and publish throughput, push latency to many listeners, and the memory
//! and CPU cost of idle listeners, compared with r-nacos.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;

pub(crate) use self::client::GrpcClient;
use crate::cluster::{Cluster, Kind};
use crate::control;
use crate::fleet::Workload;
use crate::http;
use crate::load::{self, Client, Fleet, KeyGenerator};
use crate::measure::{Window, median, micros};
use crate::options::Options;
use crate::publish::{add_rows, measure_in_turn, start_systems};
use crate::report::{self, LOAD_HEADER, Table, at_most};
use crate::stored::Writer;
use crate::{wait, writes};

mod client;
mod decoder;
mod raw_connection;
pub(crate) mod session;

/// Value size in bytes.
pub(crate) const SIZE: usize = 128;
const CLIENTS: [usize; 3] = [16, 64, 256];
const KINDS: [Kind; 2] = [Kind::Quorate, Kind::Rnacos];
const MIN_GET_RATIO: f64 = 1.5;
const MIN_PUBLISH_RATIO: f64 = 2.0;

/// Numbers of listeners and publishes in the fan-out measurement.
const FAN_OUT_LISTENERS: usize = 1000;
const PUBLISHES: u64 = 10;
/// Prefix of the published content.
const CONTENT_PREFIX: &str = "content-";
const MAX_TIME_RATIO: f64 = 0.5;
const MAX_CPU_RATIO: f64 = 0.4;

const MAX_RSS_KB: f64 = 20.0;
/// Target for the server's maximum CPU usage with 10,000 idle connections, in cores.
const MAX_IDLE_CORES: f64 = 0.1;
pub(crate) const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent connection attempts per thread.
const MAX_CONCURRENT_CONNECTS: usize = 32;

/// Runs all gRPC measurements for each system.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut clusters = start_systems(&KINDS, 3, options);
    for cluster in &clusters {
        writes::fill(cluster, options.keys, SIZE)?;
    }
    let mut table = Table::new(&LOAD_HEADER);
    for (name, workload, floor) in [
        ("get", Workload::Get(SIZE), MIN_GET_RATIO),
        ("publish", Workload::Publish(SIZE), MIN_PUBLISH_RATIO),
    ] {
        for clients in CLIENTS {
            let name = format!("{name}, {clients} clients");
            if !options.includes_workload(&name) {
                continue;
            }
            report::progress(&format!("gRPC {name}"));
            let measure = |cluster: &Cluster| measure(cluster, workload, clients, options);
            let medians = measure_in_turn(&mut clusters, options, measure);
            add_rows(&mut table, &name, None, &medians, |kind| {
                (kind == Kind::Rnacos).then_some(floor)
            });
        }
    }
    table.print("gRPC: 128 B; reads from one of three nodes, publishes to all three");
    if options.includes_workload("fan-out") {
        fan_out_table(&clusters, options)?;
    }
    drop(clusters);
    if options.includes_workload("listeners") { listeners_table(options) } else { Ok(()) }
}

/// gRPC clients, spread evenly over the nodes.
pub(crate) struct GrpcFleet {
    pub(crate) nodes: Vec<SocketAddr>,
    pub(crate) keys: u64,
    pub(crate) workload: Workload,
    /// Access token. Empty for anonymous requests.
    pub(crate) token: String,
}

pub(crate) struct GrpcLoadClient {
    connection: GrpcClient,
    key_generator: KeyGenerator,
    workload: Workload,
}

impl Fleet for GrpcFleet {
    type Client = GrpcLoadClient;

    async fn connect(
        &self,
        indices: &[usize],
        _drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<GrpcLoadClient>> {
        let mut clients = Vec::new();
        for index in indices {
            let node = index % self.nodes.len().max(1);
            let mut connection =
                GrpcClient::set_up(*self.nodes.get(node).context("no node")?).await?;
            connection.set_token(&self.token);
            let key_generator = KeyGenerator::new(*index, self.keys);
            clients.push(GrpcLoadClient { connection, key_generator, workload: self.workload });
        }
        Ok(clients)
    }
}

impl Writer for GrpcLoadClient {
    fn generator(&self) -> &KeyGenerator {
        &self.key_generator
    }
}

impl Client for GrpcLoadClient {
    async fn call(&mut self) -> anyhow::Result<()> {
        let (key, stamp) = self.key_generator.next();
        let key = http::data_id(key);
        match self.workload {
            Workload::Publish(size) => {
                self.connection.publish(&key, &crate::values::value(stamp, size)).await
            }
            Workload::Get(size) => self.connection.get(&key, size).await.map(drop),
        }
    }
}

pub(crate) fn measure(
    cluster: &Cluster,
    workload: Workload,
    clients: usize,
    options: &Options,
) -> anyhow::Result<Window> {
    let plan = options.plan(clients, None);
    let count = if matches!(workload, Workload::Get(_)) { 1 } else { cluster.addresses.len() };
    let nodes = (0..count).map(|at| cluster.grpc_address(at)).collect::<anyhow::Result<_>>()?;
    let fleet = GrpcFleet { nodes, keys: options.keys, workload, token: String::new() };
    load::run(&plan, &fleet, || cluster.resource_usage())
}

/// Listener connections that run on background threads until this value is dropped.
struct Listeners {
    progress: Arc<ListenerProgress>,
    stop: tokio_util::sync::CancellationToken,
    threads: Vec<std::thread::JoinHandle<()>>,
}

#[derive(Default)]
struct ListenerProgress {
    ready: AtomicU64,
    /// The MD5 of the last published content.
    published: Mutex<String>,
    /// Number of times that a listener has read new content with that MD5.
    pushes: AtomicU64,
    failed: AtomicU64,
    last: Mutex<Option<Instant>>,
}

/// The key that each listener watches.
#[derive(Clone, Copy)]
enum WatchedKey {
    /// A separate key per listener.
    Own,
    /// One key for all listeners.
    Shared,
}

impl WatchedKey {
    fn key(self, index: usize) -> String {
        match self {
            Self::Own => format!("absent-{index:07}"),
            Self::Shared => "heard-by-all".to_owned(),
        }
    }
}

impl Listeners {
    /// Opens `count` connections and waits until all are listening. Each sends periodic health
    /// checks.
    fn open(
        address: SocketAddr,
        count: usize,
        watched: WatchedKey,
        threads: usize,
    ) -> anyhow::Result<Self> {
        let (progress, stop) =
            (Arc::new(ListenerProgress::default()), tokio_util::sync::CancellationToken::new());
        let mut running = Vec::new();
        for thread in 0..threads.max(1) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let indices: Vec<usize> = (thread..count).step_by(threads.max(1)).collect();
            let (progress, stop) = (Arc::clone(&progress), stop.clone());
            running.push(std::thread::spawn(move || {
                let all = listen_all(address, &indices, watched, &progress);
                let _ended = runtime.block_on(stop.run_until_cancelled(all));
            }));
        }
        let listeners = Self { progress, stop, threads: running };
        wait::until("all listeners to register", TIMEOUT, || {
            ensure!(listeners.failed() == 0, "{} connections failed", listeners.failed());
            let ready = listeners.progress.ready.load(Ordering::Acquire);
            Ok((ready >= count as u64).then_some(()))
        })?;
        Ok(listeners)
    }

    fn failed(&self) -> u64 {
        self.progress.failed.load(Ordering::Acquire)
    }
}

impl Drop for Listeners {
    fn drop(&mut self) {
        self.stop.cancel();
        for thread in self.threads.drain(..) {
            // Ignore a thread's panic. It was already printed, and the measurement fails because
            // that thread's counts are missing.
            drop(thread.join());
        }
    }
}

async fn listen_all(
    address: SocketAddr,
    indices: &[usize],
    watched: WatchedKey,
    progress: &Arc<ListenerProgress>,
) {
    let opening = Arc::new(tokio::sync::Semaphore::new(MAX_CONCURRENT_CONNECTS));
    let mut all = JoinSet::new();
    for index in indices {
        let (progress, key, opening) =
            (Arc::clone(progress), watched.key(*index), Arc::clone(&opening));
        all.spawn(async move {
            if listen(address, &key, &progress, &opening).await.is_err() {
                progress.failed.fetch_add(1, Ordering::AcqRel);
            }
        });
    }
    while all.join_next().await.is_some() {}
}

async fn listen(
    address: SocketAddr,
    key: &str,
    progress: &ListenerProgress,
    opening: &tokio::sync::Semaphore,
) -> anyhow::Result<()> {
    let mut connection = {
        let _permit = opening.acquire().await?;
        let mut connection = GrpcClient::set_up(address).await?;
        connection.listen(key, "").await?;
        connection
    };
    progress.ready.fetch_add(1, Ordering::AcqRel);
    let mut md5 = String::new();
    let mut checks = tokio::time::interval(HEALTH_CHECK_INTERVAL);
    checks.tick().await;
    loop {
        tokio::select! {
            _ = checks.tick() => connection.check_health().await?,
            push = connection.next_push() => {
                if connection.acknowledge(&push?).await? {
                    // A notification has no content, so listen again and read the config, as real
                    // clients do.
                    connection.listen(key, &md5).await?;
                    let read = connection.get(key, CONTENT_PREFIX.len() + 4).await?;
                    if read != md5 && read == *progress.published.lock() {
                        *progress.last.lock() = Some(Instant::now());
                        progress.pushes.fetch_add(1, Ordering::AcqRel);
                    }
                    md5 = read;
                }
            }
        }
    }
}

fn fan_out_table(clusters: &[Cluster], options: &Options) -> anyhow::Result<()> {
    let mut medians: Vec<(Kind, f64, f64)> = Vec::new();
    for cluster in clusters {
        report::progress(&format!(
            "pushing a change to {FAN_OUT_LISTENERS} listeners on {}",
            cluster.kind.name()
        ));
        match fan_out(cluster, PUBLISHES * options.rounds as u64, options) {
            Ok((times, cpus)) => {
                // Process CPU time has a resolution of 10 ms, so only the mean is meaningful.
                let cpu = cpus.iter().sum::<f64>() / cpus.len().max(1) as f64;
                medians.push((cluster.kind, median(times.into_iter()), cpu));
            }
            Err(error) => report::skip(cluster.kind, &error),
        }
    }
    let theirs = medians.iter().find(|(kind, ..)| *kind == Kind::Rnacos).copied();
    let mut table = Table::new(&["system", "listeners", "last read ms", "CPU ms", "time", "CPU"]);
    for (kind, time, cpu) in &medians {
        let part = |own: f64, field: fn((Kind, f64, f64)) -> f64, ceiling| match theirs {
            Some(theirs) if *kind == Kind::Quorate => {
                at_most(own / field(theirs), 2, Some(ceiling))
            }
            _ => String::new(),
        };
        table.row(vec![
            kind.name().to_owned(),
            FAN_OUT_LISTENERS.to_string(),
            format!("{time:.1}"),
            format!("{cpu:.1}"),
            part(*time, |(_, time, _)| time, MAX_TIME_RATIO),
            part(*cpu, |(.., cpu)| cpu, MAX_CPU_RATIO),
        ]);
    }
    table.print(
        "gRPC: time from a publish until all listeners on the same node have read it; last two \
         columns relative to r-nacos",
    );
    Ok(())
}

/// Returns two values for each publish, both in milliseconds: the time until the last listener has
/// read the config, and the CPU time that the first node used.
pub(crate) fn fan_out(
    cluster: &Cluster,
    publishes: u64,
    options: &Options,
) -> anyhow::Result<(Vec<f64>, Vec<f64>)> {
    let address = cluster.address(0)?;
    let listeners = Listeners::open(
        cluster.grpc_address(0)?,
        FAN_OUT_LISTENERS,
        WatchedKey::Shared,
        options.threads,
    )?;
    let (mut times, mut cpus) = (Vec::new(), Vec::new());
    for round in 1..=publishes {
        // Let the previous round's work finish so that it is not counted.
        std::thread::sleep(Duration::from_millis(500));
        let content = format!("{CONTENT_PREFIX}{round:04}");
        *listeners.progress.published.lock() = http::hex_md5(&content);
        let before = cluster.first_node_cpu()?;
        let started = Instant::now();
        ensure!(
            control::publish(address, &WatchedKey::Shared.key(0), &content),
            "the publish was not acknowledged"
        );
        let missing = || {
            let pushes = listeners.progress.pushes.load(Ordering::Acquire);
            (round * FAN_OUT_LISTENERS as u64).saturating_sub(pushes)
        };
        let delivered = wait::until("the last listener to read the change", TIMEOUT, || {
            ensure!(listeners.failed() == 0, "{} connections failed", listeners.failed());
            Ok((missing() == 0).then_some(()))
        });
        delivered.with_context(|| format!("not delivered to {} listeners", missing()))?;
        let last = (*listeners.progress.last.lock()).context("a push")?;
        times.push(micros(last.duration_since(started)) as f64 / 1000.0);
        cpus.push((cluster.first_node_cpu()? - before).as_secs_f64() * 1000.0);
    }
    Ok((times, cpus))
}

fn listeners_table(options: &Options) -> anyhow::Result<()> {
    let mut table =
        Table::new(&["system", "listeners", "RSS before MiB", "RSS MiB", "kB each", "cores"]);
    for kind in KINDS.into_iter().filter(|kind| options.includes_system(*kind)) {
        let cluster = Cluster::start(kind, 3, options);
        match cluster.and_then(|cluster| measure_idle_listeners(&cluster, options)) {
            Ok(row) => table.row(row),
            Err(error) => report::skip(kind, &error),
        }
    }
    table.print(
        "gRPC: listeners on one of three nodes, each with its own connection and key and a \
         health check every 5 s",
    );
    Ok(())
}

fn measure_idle_listeners(cluster: &Cluster, options: &Options) -> anyhow::Result<Vec<String>> {
    let count = options.waiters;
    report::progress(&format!("holding {count} gRPC listeners on {}", cluster.kind.name()));
    let server = cluster.server(0)?;
    let before = server.rss()?;
    let listeners =
        Listeners::open(cluster.grpc_address(0)?, count, WatchedKey::Own, options.threads)?;
    // Wait until every listener has sent one health check.
    std::thread::sleep(HEALTH_CHECK_INTERVAL);
    let (cpu, started) = (server.cpu()?, Instant::now());
    std::thread::sleep(options.idle());
    let cores = (server.cpu()? - cpu).as_secs_f64() / started.elapsed().as_secs_f64();
    let held = server.rss()?;
    ensure!(listeners.failed() == 0, "{} connections failed", listeners.failed());
    let ours = cluster.kind == Kind::Quorate;
    let each = held.saturating_sub(before) as f64 / count as f64 / 1000.0;
    let mib = |bytes: u64| format!("{:.1}", bytes as f64 / f64::from(1 << 20));
    let ceiling = MAX_IDLE_CORES * count as f64 / 10_000.0;
    Ok(vec![
        cluster.kind.name().to_owned(),
        count.to_string(),
        mib(before),
        mib(held),
        at_most(each, 1, ours.then_some(MAX_RSS_KB)),
        at_most(cores, 3, ours.then_some(ceiling)),
    ])
}
