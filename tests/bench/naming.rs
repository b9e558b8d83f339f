//! The `naming` scenario: HTTP and gRPC registrations, heartbeats, instance lists, push latency and
//! memory. The baselines are r-nacos and, for lists, a minimal server with responses of the same
//! size.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::cluster::{Cluster, Kind};
use crate::control;
use crate::grpc::GrpcClient;
use crate::http::{self, Connection};
use crate::load::{self, Client, Fleet, KeyGenerator};
use crate::measure::{Window, median, micros};
use crate::options::Options;
use crate::publish::{add_rows, measure_in_turn, start_systems};
use crate::report::{self, LOAD_HEADER, Table, at_most};
use crate::{registrations, wait};

const CLIENTS: usize = 64;
const MIN_REGISTER_RATIO: f64 = 2.5;
const MIN_ECHO_RATIO: f64 = 0.7;
/// Number of services that the instances are spread over.
const SERVICES: u64 = 1000;
const SUBSCRIBERS: usize = 1000;
const REGISTRATIONS: u16 = 20;
/// Target p99 time for a change to reach the last subscriber, in milliseconds.
const MAX_PUSH_LATENCY_MS: f64 = 50.0;
/// Number of instances in the memory measurement, and the target bytes per instance on each node.
const MEMORY_INSTANCES: u64 = 100_000;
const MAX_BYTES_PER_INSTANCE: f64 = 600.0;
/// Long enough for all subscribers to connect to Nacos, which completes each setup asynchronously.
const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, PartialEq, Eq)]
enum NamingWorkload {
    Register,
    Heartbeat,
    /// Lists a service's instances. The fields are the number of instances and the response size in
    /// bytes.
    List(usize, usize),
}

type Measure = fn(&Cluster, &Options) -> anyhow::Result<Window>;

/// Runs all naming measurements.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut clusters = start_systems(&[Kind::Quorate, Kind::Rnacos], 3, options);
    let mut table = Table::new(&LOAD_HEADER);
    let register: Measure = |it, options| measure(it, NamingWorkload::Register, options);
    let beat: Measure = |it, options| measure(it, NamingWorkload::Heartbeat, options);
    for (name, measure, floor) in [
        ("register, HTTP", register, Some(MIN_REGISTER_RATIO)),
        ("beat, HTTP", beat, None),
        ("register, gRPC", registrations::measure, Some(MIN_REGISTER_RATIO)),
    ] {
        if !options.includes_workload(name) {
            continue;
        }
        report::progress(name);
        let medians = measure_in_turn(&mut clusters, options, |it| measure(it, options));
        add_rows(&mut table, name, None, &medians, |kind| floor.filter(|_| kind == Kind::Rnacos));
    }
    clusters.extend(start_systems(&[Kind::Echo], 1, options));
    for count in [10, 100] {
        let name = format!("list of {count}");
        if !options.includes_workload(&name) {
            continue;
        }
        report::progress(&name);
        let ours = clusters.iter().find(|cluster| cluster.kind == Kind::Quorate);
        let length = ours.map_or(Ok(0), |cluster| fill_list(cluster, count))?;
        for cluster in clusters.iter().filter(|it| matches!(it.kind, Kind::Baseline | Kind::Rnacos))
        {
            fill_list(cluster, count)?;
        }
        let workload = NamingWorkload::List(count, length);
        let medians = measure_in_turn(&mut clusters, options, |it| measure(it, workload, options));
        add_rows(&mut table, &name, None, &medians, |kind| {
            (kind == Kind::Echo).then_some(MIN_ECHO_RATIO)
        });
    }
    table.print(
        "services: 64 clients on three nodes (lists from one node); total CPU and RSS of all \
         nodes",
    );
    if options.includes_workload("reach") {
        push_latency_table(&clusters, options)?;
    }
    drop(clusters);
    if options.includes_workload("memory") { memory_table(options) } else { Ok(()) }
}

fn instance(key: u64) -> String {
    let (service, ip) = (key % SERVICES, key / 250);
    format!("serviceName=bench-{service}&ip=10.0.{ip}.{}&port=80", key % 250)
}

fn put(host: SocketAddr, path: &str) -> Vec<u8> {
    format!("PUT {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n").into_bytes()
}

fn list_path(count: usize) -> String {
    format!("/nacos/v1/ns/instance/list?serviceName=list-{count}")
}

/// Registers `count` instances and returns the size of the response that lists them all.
fn fill_list(cluster: &Cluster, count: usize) -> anyhow::Result<usize> {
    let address = cluster.address(0)?;
    for port in 0..count {
        let body = format!("serviceName=list-{count}&ip=10.1.1.1&port={}", 8000 + port);
        let request = http::post(address, "/nacos/v1/ns/instance", "", &body);
        let (status, _) = control::exchange(address, &request, TIMEOUT)?;
        ensure!(status == 200, "registration returned HTTP {status}");
    }
    let request = http::get(address, &list_path(count));
    let started = Instant::now();
    loop {
        let (_, body) = control::exchange(address, &request, TIMEOUT)?;
        if body.matches("\"ip\":").count() == count {
            return Ok(body.len());
        }
        ensure!(
            started.elapsed() < TIMEOUT,
            "timed out waiting for all {count} instances to be listed"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

struct NamingFleet {
    nodes: Vec<SocketAddr>,
    keys: u64,
    workload: NamingWorkload,
    is_echo: bool,
}

struct NamingClient {
    connection: Connection,
    host: SocketAddr,
    key_generator: KeyGenerator,
    workload: NamingWorkload,
    is_echo: bool,
}

impl Fleet for NamingFleet {
    type Client = NamingClient;

    async fn connect(
        &self,
        indices: &[usize],
        _drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<NamingClient>> {
        let mut clients = Vec::new();
        for index in indices {
            let address = *self.nodes.get(index % self.nodes.len().max(1)).context("no node")?;
            let mut connection = Connection::new(address);
            connection.open().await?;
            let key_generator = KeyGenerator::new(*index, self.keys);
            clients.push(NamingClient {
                connection,
                host: address,
                key_generator,
                workload: self.workload,
                is_echo: self.is_echo,
            });
        }
        Ok(clients)
    }
}

impl Client for NamingClient {
    async fn call(&mut self) -> anyhow::Result<()> {
        let (key, stamp) = self.key_generator.next();
        let host = self.host;
        let request = match self.workload {
            NamingWorkload::Register => {
                // Vary the weight, because an identical registration changes nothing.
                let body = format!("{}&weight={}", instance(key), stamp % 1000 + 1);
                http::post(host, "/nacos/v1/ns/instance", "", &body)
            }
            NamingWorkload::Heartbeat => {
                put(host, &format!("/nacos/v1/ns/instance/beat?{}", instance(key)))
            }
            NamingWorkload::List(_, length) if self.is_echo => {
                http::get(host, &format!("/{length}"))
            }
            NamingWorkload::List(count, _) => http::get(host, &list_path(count)),
        };
        self.connection.send(&request).await?;
        let (response, _) = self.connection.receive().await?;
        ensure!(response.status == 200, "unexpected response (HTTP {})", response.status);
        Ok(())
    }
}

fn measure(
    cluster: &Cluster,
    workload: NamingWorkload,
    options: &Options,
) -> anyhow::Result<Window> {
    let plan = options.plan(CLIENTS, None);
    let is_echo = cluster.kind == Kind::Echo;
    let count =
        if matches!(workload, NamingWorkload::List(..)) { 1 } else { cluster.addresses.len() };
    let nodes = cluster.addresses.iter().copied().take(count).collect();
    load::run(&plan, &NamingFleet { nodes, keys: options.keys, workload, is_echo }, || {
        cluster.resource_usage()
    })
}

/// Prints the time from a registration on one node until all subscribers on another are notified.
fn push_latency_table(clusters: &[Cluster], options: &Options) -> anyhow::Result<()> {
    let mut table = Table::new(&["system", "subscribers", "median ms", "p99 ms"]);
    for cluster in clusters.iter().filter(|cluster| cluster.kind != Kind::Echo) {
        report::progress(&format!(
            "pushing a registration to {SUBSCRIBERS} subscribers on {}",
            cluster.kind.name()
        ));
        match measure_push_latency(cluster, REGISTRATIONS, options.threads.max(1)) {
            Ok(mut times) => {
                times.sort_by(f64::total_cmp);
                let ours = cluster.kind == Kind::Quorate;
                let max = times.last().copied().unwrap_or_default();
                table.row(vec![
                    cluster.kind.name().to_owned(),
                    SUBSCRIBERS.to_string(),
                    format!("{:.1}", median(times.iter().copied())),
                    at_most(max, 1, ours.then_some(MAX_PUSH_LATENCY_MS)),
                ]);
            }
            Err(error) => report::skip(cluster.kind, &error),
        }
    }
    table.print("services: time from a registration on one node to the last subscriber on another");
    Ok(())
}

/// Progress shared by the subscribers.
#[derive(Default)]
struct SubscriberProgress {
    service: String,
    ready: AtomicUsize,
    /// The port of the most recently registered instance.
    port: AtomicU64,
    /// Number of subscribers that have received a push with the instance at `port`.
    count: AtomicUsize,
    /// Time at which a subscriber most recently received the instance at `port`.
    last: Mutex<Option<Instant>>,
    /// The first subscriber error.
    failed: Mutex<Option<anyhow::Error>>,
}

/// Returns, for each registration, the milliseconds until the last subscriber received it.
pub(crate) fn measure_push_latency(
    cluster: &Cluster,
    registrations: u16,
    threads: usize,
) -> anyhow::Result<Vec<f64>> {
    let last_node = cluster.addresses.len().saturating_sub(1);
    let (publisher, subscribers) = (cluster.grpc_address(0)?, cluster.grpc_address(last_node)?);
    // Use a new service, because a server may still list the instances of an earlier call.
    let service = format!("reach-{}", std::time::UNIX_EPOCH.elapsed()?.as_millis());
    let progress = Arc::new(SubscriberProgress { service, ..SubscriberProgress::default() });
    let stop = CancellationToken::new();
    std::thread::scope(|scope| {
        let _ends = stop.clone().drop_guard();
        for thread in 0..threads {
            let (progress, stop) = (Arc::clone(&progress), stop.clone());
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            scope.spawn(move || {
                let count = (thread..SUBSCRIBERS).step_by(threads).len();
                let all = subscribe(subscribers, count, &progress);
                if let Some(Err(error)) = runtime.block_on(stop.run_until_cancelled(all)) {
                    progress.failed.lock().get_or_insert(error);
                }
            });
        }
        register_all(publisher, registrations, &progress)
    })
}

/// Opens `count` subscriber connections and handles their pushes until canceled.
async fn subscribe(
    address: SocketAddr,
    count: usize,
    progress: &Arc<SubscriberProgress>,
) -> anyhow::Result<()> {
    let mut listening = JoinSet::new();
    for _ in 0..count {
        let mut client = GrpcClient::connect_naming(address).await?;
        // Retry once, because Nacos can accept a connection shortly before its naming module knows
        // the client.
        if client.subscribe(&progress.service).await.is_err() {
            tokio::time::sleep(Duration::from_millis(500)).await;
            client.subscribe(&progress.service).await?;
        }
        progress.ready.fetch_add(1, Ordering::AcqRel);
        listening.spawn(listen(client, Arc::clone(progress)));
    }
    while let Some(ended) = listening.join_next().await {
        ended??;
    }
    Ok(())
}

async fn listen(mut client: GrpcClient, progress: Arc<SubscriberProgress>) -> anyhow::Result<()> {
    let mut highest = None;
    loop {
        let push = client.next_push().await?;
        // Count each port only once, because the server may repeat a push.
        if push.port > highest && push.port == Some(progress.port.load(Ordering::Acquire)) {
            *progress.last.lock() = Some(Instant::now());
            progress.count.fetch_add(1, Ordering::AcqRel);
        }
        highest = highest.max(push.port);
        client.acknowledge(&push).await?;
    }
}

fn register_all(
    address: SocketAddr,
    registrations: u16,
    progress: &SubscriberProgress,
) -> anyhow::Result<Vec<f64>> {
    let wait_for_all = |description: &str, count: &AtomicUsize| {
        wait::until(description, TIMEOUT, || match progress.failed.lock().take() {
            Some(error) => Err(error),
            None => Ok((count.load(Ordering::Acquire) >= SUBSCRIBERS).then_some(())),
        })
    };
    wait_for_all("all clients to subscribe", &progress.ready)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut publisher = runtime.block_on(GrpcClient::connect_naming(address))?;
    let mut times = Vec::new();
    for port in 1..=registrations {
        // Wait longer than any window in which a server batches changes.
        std::thread::sleep(Duration::from_millis(1500));
        progress.count.store(0, Ordering::Release);
        progress.port.store(port.into(), Ordering::Release);
        let started = Instant::now();
        runtime.block_on(publisher.register(&progress.service, port))?;
        wait_for_all("the last subscriber", &progress.count).with_context(|| {
            let missing = SUBSCRIBERS.saturating_sub(progress.count.load(Ordering::Acquire));
            format!("not delivered to {missing} subscribers")
        })?;
        let last = (*progress.last.lock()).context("no subscriber was notified")?;
        times.push(micros(last.duration_since(started)) as f64 / 1000.0);
    }
    Ok(times)
}

/// Prints the memory per instance. Each instance is registered separately over HTTP.
fn memory_table(options: &Options) -> anyhow::Result<()> {
    let mut table = Table::new(&["system", "instances", "RSS before MiB", "RSS MiB", "B each"]);
    for kind in options.select(&[Kind::Quorate, Kind::Rnacos]) {
        report::progress(&format!("registering {MEMORY_INSTANCES} instances on {}", kind.name()));
        let cluster = Cluster::start(kind, 3, options);
        match cluster.and_then(|cluster| measure_memory(&cluster)) {
            Ok(row) => table.row(row),
            Err(error) => report::skip(kind, &error),
        }
    }
    table.print("services: memory of ephemeral instances, on the node with the largest increase");
    Ok(())
}

fn measure_memory(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let all = 0..cluster.addresses.len();
    let rss = || all.clone().map(|node| cluster.server(node)?.rss()).collect::<Result<Vec<_>, _>>();
    let before = rss()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut registering = JoinSet::new();
        for first in 0..CLIENTS {
            let address = cluster.address(first % cluster.addresses.len())?;
            registering.spawn(register_share(address, first as u64));
        }
        while let Some(registered) = registering.join_next().await {
            registered??;
        }
        anyhow::Ok(())
    })?;
    // Allow time for replication and for freed memory to be returned to the OS.
    std::thread::sleep(Duration::from_secs(3));
    let ours = cluster.kind == Kind::Quorate;
    let (max, initial) = rss()?
        .into_iter()
        .zip(before)
        .max_by_key(|(now, before)| now.saturating_sub(*before))
        .context("no node")?;
    let mib = |bytes: u64| format!("{:.1}", bytes as f64 / f64::from(1 << 20));
    let each = max.saturating_sub(initial) as f64 / MEMORY_INSTANCES as f64;
    let each = at_most(each, 0, ours.then_some(MAX_BYTES_PER_INSTANCE));
    Ok(vec![
        cluster.kind.name().to_owned(),
        MEMORY_INSTANCES.to_string(),
        mib(initial),
        mib(max),
        each,
    ])
}

/// Registers every `CLIENTS`-th instance, starting at `first`.
async fn register_share(address: SocketAddr, first: u64) -> anyhow::Result<()> {
    let mut connection = Connection::new(address);
    connection.open().await?;
    for key in (first..MEMORY_INSTANCES).step_by(CLIENTS) {
        let (service, ip) =
            (key % SERVICES, format!("10.{}.{}.{}", key >> 16, key >> 8 & 255, key & 255));
        let body = format!("serviceName=kept-{service}&ip={ip}&port=8080");
        connection.send(&http::post(address, "/nacos/v1/ns/instance", "", &body)).await?;
        let (response, _) = connection.receive().await?;
        ensure!(response.status == 200, "registration returned HTTP {}", response.status);
    }
    Ok(())
}
