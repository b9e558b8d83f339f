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
use crate::grpc::Caller;
use crate::http::{self, Connection};
use crate::load::{self, Client, Fleet, Pick};
use crate::measure::{Window, median, micros};
use crate::options::Options;
use crate::publish::{add_rows, by_turns, form};
use crate::report::{self, LOAD_HEADER, Table, at_most};
use crate::wait;

const CLIENTS: usize = 64;
const REGISTER_FLOOR: f64 = 2.5;
const ECHO_FLOOR: f64 = 0.7;
/// Number of services that the instances are spread over.
const SERVICES: u64 = 1000;
const SUBSCRIBERS: usize = 1000;
const REGISTRATIONS: u16 = 20;
/// Target p99 time for a change to reach the last subscriber, in milliseconds.
const REACH_CEILING_MS: f64 = 50.0;
/// Number of instances in the memory measurement, and the target bytes per instance on each node.
const KEPT: u64 = 100_000;
const KEPT_CEILING: f64 = 600.0;
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Register,
    Beat,
    /// Lists a service. Holds the number of instances and the response size in bytes.
    List(usize, usize),
    RegisterGrpc,
}

/// Runs all naming measurements.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut clusters = form(&[Kind::Quorate, Kind::Rnacos], 3, options);
    let mut table = Table::new(&LOAD_HEADER);
    for (name, work, floor) in [
        ("register, HTTP", Work::Register, Some(REGISTER_FLOOR)),
        ("beat, HTTP", Work::Beat, None),
        ("register, gRPC", Work::RegisterGrpc, Some(REGISTER_FLOOR)),
    ] {
        if !options.wants_load(name) {
            continue;
        }
        report::progress(name);
        let medians = by_turns(&mut clusters, options, |it| measure(it, work, options));
        add_rows(&mut table, name, None, &medians, |kind| floor.filter(|_| kind == Kind::Rnacos));
    }
    clusters.extend(form(&[Kind::Echo], 1, options));
    for count in [10, 100] {
        let name = format!("list of {count}");
        if !options.wants_load(&name) {
            continue;
        }
        report::progress(&name);
        let ours = clusters.iter().find(|cluster| cluster.kind == Kind::Quorate);
        let length = ours.map_or(Ok(0), |cluster| fill_list(cluster, count))?;
        for cluster in clusters.iter().filter(|cluster| cluster.kind == Kind::Rnacos) {
            fill_list(cluster, count)?;
        }
        let work = Work::List(count, length);
        let medians = by_turns(&mut clusters, options, |it| measure(it, work, options));
        add_rows(&mut table, &name, None, &medians, |kind| {
            (kind == Kind::Echo).then_some(ECHO_FLOOR)
        });
    }
    table.print(
        "services: 64 clients on three nodes (lists from one node); total CPU and RSS of all \
         nodes",
    );
    if options.wants_load("reach") {
        reach_table(&clusters, options)?;
    }
    drop(clusters);
    if options.wants_load("memory") { memory_table(options) } else { Ok(()) }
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
        let (status, _) = control::exchange(address, &request, PATIENCE)?;
        ensure!(status == 200, "registration returned HTTP {status}");
    }
    let request = http::get(address, &list_path(count));
    let begun = Instant::now();
    loop {
        let (_, body) = control::exchange(address, &request, PATIENCE)?;
        if body.matches("\"ip\":").count() == count {
            return Ok(body.len());
        }
        ensure!(
            begun.elapsed() < PATIENCE,
            "timed out waiting for all {count} instances to be listed"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

struct Services {
    nodes: Vec<SocketAddr>,
    keys: u64,
    work: Work,
    is_echo: bool,
}

enum Way {
    Http(Connection, SocketAddr),
    Grpc(Caller),
}

struct Calling {
    way: Way,
    pick: Pick,
    work: Work,
    is_echo: bool,
}

impl Fleet for Services {
    type Client = Calling;

    async fn connect(
        &self,
        indices: &[usize],
        _drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<Calling>> {
        let mut clients = Vec::new();
        for index in indices {
            let address = *self.nodes.get(index % self.nodes.len().max(1)).context("no node")?;
            let way = if self.work == Work::RegisterGrpc {
                Way::Grpc(Caller::set_up(address).await?)
            } else {
                let mut connection = Connection::new(address);
                connection.open().await?;
                Way::Http(connection, address)
            };
            let pick = Pick::new(*index, self.keys);
            clients.push(Calling { way, pick, work: self.work, is_echo: self.is_echo });
        }
        Ok(clients)
    }
}

impl Client for Calling {
    async fn call(&mut self) -> anyhow::Result<()> {
        let (key, stamp) = self.pick.next();
        let (connection, host) = match &mut self.way {
            // A connection has one instance per service, so each new port replaces the previous
            // one.
            Way::Grpc(caller) => {
                let port = u16::try_from(stamp % 60_000)?;
                return caller.register(&format!("grpc-{}", key % SERVICES), port).await;
            }
            Way::Http(connection, host) => (connection, *host),
        };
        let request = match self.work {
            Work::Register => {
                // Vary the weight, because an identical registration changes nothing.
                let body = format!("{}&weight={}", instance(key), stamp % 1000 + 1);
                http::post(host, "/nacos/v1/ns/instance", "", &body)
            }
            Work::Beat => put(host, &format!("/nacos/v1/ns/instance/beat?{}", instance(key))),
            Work::List(_, length) if self.is_echo => http::get(host, &format!("/{length}")),
            Work::List(count, _) => http::get(host, &list_path(count)),
            Work::RegisterGrpc => return Ok(()),
        };
        connection.send(&request).await?;
        let (answer, _) = connection.receive().await?;
        ensure!(answer.status == 200, "unexpected response (HTTP {})", answer.status);
        Ok(())
    }
}

fn measure(cluster: &Cluster, work: Work, options: &Options) -> anyhow::Result<Window> {
    let plan = options.plan(CLIENTS, None);
    let is_echo = cluster.kind == Kind::Echo;
    let count = if matches!(work, Work::List(..)) { 1 } else { cluster.addresses.len() };
    let address = |at| match work {
        Work::RegisterGrpc => cluster.grpc_address(at),
        Work::Register | Work::Beat | Work::List(..) => cluster.address(at),
    };
    let nodes = (0..count).map(address).collect::<anyhow::Result<_>>()?;
    load::run(&plan, &Services { nodes, keys: options.keys, work, is_echo }, || cluster.spent())
}

/// Measures one window of instance registrations over gRPC.
pub(crate) fn measure_grpc_registrations(
    cluster: &Cluster,
    options: &Options,
) -> anyhow::Result<Window> {
    measure(cluster, Work::RegisterGrpc, options)
}

/// Prints the time from a registration on one node until all subscribers on another are notified.
fn reach_table(clusters: &[Cluster], options: &Options) -> anyhow::Result<()> {
    let mut table = Table::new(&["system", "subscribers", "median ms", "p99 ms"]);
    for cluster in clusters.iter().filter(|cluster| cluster.kind != Kind::Echo) {
        report::progress(&format!(
            "pushing a registration to {SUBSCRIBERS} subscribers on {}",
            cluster.kind.name()
        ));
        match reach(cluster, options.threads.max(1)) {
            Ok(mut times) => {
                times.sort_by(f64::total_cmp);
                let ours = cluster.kind == Kind::Quorate;
                let most = times.last().copied().unwrap_or_default();
                table.row(vec![
                    cluster.kind.name().to_owned(),
                    SUBSCRIBERS.to_string(),
                    format!("{:.1}", median(times.iter().copied())),
                    at_most(most, 1, ours.then_some(REACH_CEILING_MS)),
                ]);
            }
            Err(why) => report::skip(cluster.kind, &why),
        }
    }
    table.print("services: time from a registration on one node to the last subscriber on another");
    Ok(())
}

/// Progress shared by the subscribers.
#[derive(Default)]
struct Heard {
    ready: AtomicUsize,
    /// The most recently registered port.
    port: AtomicU64,
    /// Number of subscribers that have received that port.
    count: AtomicUsize,
    /// Time at which the latest of them received it.
    last: Mutex<Option<Instant>>,
    /// The first subscriber error.
    failed: Mutex<Option<anyhow::Error>>,
}

/// Returns, for each registration, the milliseconds until the last subscriber received it.
pub(crate) fn reach(cluster: &Cluster, threads: usize) -> anyhow::Result<Vec<f64>> {
    let last_node = cluster.addresses.len().saturating_sub(1);
    let (publisher, subscribers) = (cluster.grpc_address(0)?, cluster.grpc_address(last_node)?);
    let (heard, stop) = (Arc::<Heard>::default(), CancellationToken::new());
    std::thread::scope(|scope| {
        let _ends = stop.clone().drop_guard();
        for thread in 0..threads {
            let (heard, stop) = (Arc::clone(&heard), stop.clone());
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            scope.spawn(move || {
                let count = (thread..SUBSCRIBERS).step_by(threads).len();
                let all = subscribe(subscribers, count, &heard);
                if let Some(Err(error)) = runtime.block_on(stop.run_until_cancelled(all)) {
                    heard.failed.lock().get_or_insert(error);
                }
            });
        }
        register_all(publisher, &heard)
    })
}

/// Opens `count` subscriber connections and handles their pushes until canceled.
async fn subscribe(address: SocketAddr, count: usize, heard: &Arc<Heard>) -> anyhow::Result<()> {
    let mut listening = JoinSet::new();
    for _ in 0..count {
        let mut caller = Caller::set_up(address).await?;
        caller.subscribe("reach").await?;
        heard.ready.fetch_add(1, Ordering::AcqRel);
        listening.spawn(listen(caller, Arc::clone(heard)));
    }
    while let Some(ended) = listening.join_next().await {
        ended??;
    }
    Ok(())
}

async fn listen(mut caller: Caller, heard: Arc<Heard>) -> anyhow::Result<()> {
    let mut highest = None;
    loop {
        let push = caller.next_push().await?;
        // A push may be repeated.
        if push.port > highest && push.port == Some(heard.port.load(Ordering::Acquire)) {
            *heard.last.lock() = Some(Instant::now());
            heard.count.fetch_add(1, Ordering::AcqRel);
        }
        highest = highest.max(push.port);
        caller.acknowledge(&push).await?;
    }
}

fn register_all(address: SocketAddr, heard: &Heard) -> anyhow::Result<Vec<f64>> {
    let reached = |what: &str, count: &AtomicUsize| {
        wait::until(what, PATIENCE, || match heard.failed.lock().take() {
            Some(error) => Err(error),
            None => Ok((count.load(Ordering::Acquire) >= SUBSCRIBERS).then_some(())),
        })
    };
    reached("all clients to subscribe", &heard.ready)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut publisher = runtime.block_on(Caller::set_up(address))?;
    let mut times = Vec::new();
    for port in 1..=REGISTRATIONS {
        // Wait longer than any window in which a server batches changes.
        std::thread::sleep(Duration::from_millis(1500));
        heard.count.store(0, Ordering::Release);
        heard.port.store(port.into(), Ordering::Release);
        let begun = Instant::now();
        runtime.block_on(publisher.register("reach", port))?;
        reached("the last subscriber", &heard.count)?;
        let last = (*heard.last.lock()).context("no subscriber was notified")?;
        times.push(micros(last.duration_since(begun)) as f64 / 1000.0);
    }
    Ok(times)
}

/// Prints the memory per instance. Each instance is registered separately over HTTP.
fn memory_table(options: &Options) -> anyhow::Result<()> {
    let mut table = Table::new(&["system", "instances", "RSS before MiB", "RSS MiB", "B each"]);
    for kind in [Kind::Quorate, Kind::Rnacos].into_iter().filter(|kind| options.wants(*kind)) {
        report::progress(&format!("registering {KEPT} instances on {}", kind.name()));
        let cluster = Cluster::form(kind, 3, options);
        match cluster.and_then(|cluster| keep(&cluster)) {
            Ok(row) => table.row(row),
            Err(why) => report::skip(kind, &why),
        }
    }
    table.print("services: memory of ephemeral instances, on the node with the largest increase");
    Ok(())
}

fn keep(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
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
    let (most, had) = rss()?
        .into_iter()
        .zip(before)
        .max_by_key(|(now, before)| now.saturating_sub(*before))
        .context("no node")?;
    let mib = |bytes: u64| format!("{:.1}", bytes as f64 / f64::from(1 << 20));
    let each = most.saturating_sub(had) as f64 / KEPT as f64;
    let each = at_most(each, 0, ours.then_some(KEPT_CEILING));
    Ok(vec![cluster.kind.name().to_owned(), KEPT.to_string(), mib(had), mib(most), each])
}

/// Registers every `CLIENTS`-th instance, starting at `first`.
async fn register_share(address: SocketAddr, first: u64) -> anyhow::Result<()> {
    let mut connection = Connection::new(address);
    connection.open().await?;
    for key in (first..KEPT).step_by(CLIENTS) {
        let (service, ip) =
            (key % SERVICES, format!("10.{}.{}.{}", key >> 16, key >> 8 & 255, key & 255));
        let body = format!("serviceName=kept-{service}&ip={ip}&port=8080");
        connection.send(&http::post(address, "/nacos/v1/ns/instance", "", &body)).await?;
        let (answer, _) = connection.receive().await?;
        ensure!(answer.status == 200, "registration returned HTTP {}", answer.status);
    }
    Ok(())
}
