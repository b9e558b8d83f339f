//! The `mcp-lookup` scenario: the cost of finding one MCP server by name as the registry grows,
//! compared with reading a config from the same node.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Kind};
use crate::grpc::GrpcClient;
use crate::http::{self, Connection};
use crate::load::{self, Client, Fleet, KeyGenerator};
use crate::measure::{Stats, Window, median, median_stats};
use crate::options::Options;
use crate::publish::wait_until_idle;
use crate::report::{self, Table};

const CLIENTS: usize = 64;
const ADMIN_PATH: &str = "/nacos/v3/admin/ai/mcp";
/// Number of configs for the baseline.
const CONFIGS: u64 = 1000;
/// Size of each config, which is about that of a server with its tools.
const CONFIG_BYTES: usize = 2048;
/// Time between the writes that run during lookups.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
/// Target for the CPU time of one lookup, relative to that in the first registry.
const MAX_GROWTH: f64 = 1.25;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lookup {
    Config,
    Server,
    UnknownServer,
    /// Like `Server`, while other servers are published and deleted.
    ServerDuringWrites,
}

const LOOKUPS: [(Lookup, &str); 4] = [
    (Lookup::Config, "config read"),
    (Lookup::Server, "server by name"),
    (Lookup::UnknownServer, "unknown name"),
    (Lookup::ServerDuringWrites, "server by name during writes"),
];

#[derive(Clone, Copy)]
enum Protocol {
    Grpc,
    Http,
}

/// Starts one node per registry size, and measures each workload on them in turn.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut nodes = Vec::new();
    for servers in &options.mcp_servers {
        report::progress(&format!("publishing {servers} MCP servers"));
        let node = Cluster::start(Kind::Quorate, 1, options)?;
        crate::writes::fill(&node, CONFIGS, CONFIG_BYTES)?;
        fill(node.address(0)?, *servers)?;
        nodes.push(node);
    }
    let mut table = Table::new(&[
        "load",
        "servers",
        "ops/s",
        "p50 ms",
        "p99 ms",
        "CPU µs/op",
        "writes/s",
        "RSS MiB",
        "errors",
        "CPU vs first size",
    ]);
    for (protocol, protocol_name) in [(Protocol::Grpc, "gRPC"), (Protocol::Http, "HTTP")] {
        for (lookup, name) in LOOKUPS {
            let name = format!("{name}, {protocol_name}");
            if options.includes_workload(&name) {
                report::progress(&name);
                let rounds = measure_in_turn(&nodes, protocol, lookup, options)?;
                add_rows(&mut table, &name, &rounds);
            }
        }
    }
    table.print("mcp-lookup: 64 clients, one node; each server has 5 tools and one endpoint");
    Ok(())
}

/// The rounds of one workload on one node.
struct Rounds {
    servers: u64,
    stats: Vec<Stats>,
    write_rates: Vec<f64>,
}

fn measure_in_turn(
    nodes: &[Cluster],
    protocol: Protocol,
    lookup: Lookup,
    options: &Options,
) -> anyhow::Result<Vec<Rounds>> {
    let empty = |servers: &u64| Rounds { servers: *servers, stats: vec![], write_rates: vec![] };
    let mut all: Vec<_> = options.mcp_servers.iter().map(empty).collect();
    for _ in 0..options.rounds {
        for (node, rounds) in nodes.iter().zip(&mut all) {
            wait_until_idle(nodes);
            let (http, grpc) = (node.address(0)?, node.grpc_address(0)?);
            let fleet = LookupFleet { http, grpc, protocol, lookup, servers: rounds.servers };
            let plan = options.plan(CLIENTS, None);
            let measure = || load::run(&plan, &fleet, || node.resource_usage());
            let (window, write_rate) = if lookup == Lookup::ServerDuringWrites {
                during_writes(http, measure)?
            } else {
                (measure()?, 0.0)
            };
            rounds.stats.push(window.stats());
            rounds.write_rates.push(write_rate);
        }
    }
    Ok(all)
}

fn add_rows(table: &mut Table, name: &str, all: &[Rounds]) {
    let mut first_cpu = None;
    for rounds in all {
        let stats = median_stats(&rounds.stats);
        let growth = first_cpu.map(|first: f64| stats.cpu_per_1000 / first);
        first_cpu = first_cpu.or(Some(stats.cpu_per_1000));
        table.row(vec![
            name.to_owned(),
            rounds.servers.to_string(),
            format!("{:.0}", stats.rate),
            format!("{:.2}", stats.p50_ms),
            format!("{:.2}", stats.p99_ms),
            format!("{:.1}", stats.cpu_per_1000 * 1000.0),
            format!("{:.0}", median(rounds.write_rates.iter().copied())),
            format!("{:.1}", stats.rss_mib),
            format!("{:.0}", stats.errors),
            growth.map(|it| report::at_most(it, 2, Some(MAX_GROWTH))).unwrap_or_default(),
        ]);
    }
}

fn server_name(number: u64) -> String {
    format!("bench-{number:08}")
}

/// Encodes the request that creates a remote server with five tools and a fixed endpoint.
fn create_request(host: SocketAddr, name: &str) -> Vec<u8> {
    let tool = |number: u32| {
        json!({"name": format!("tool_{number}"), "description": "Returns the forecast for a city.",
            "inputSchema": {"type": "object", "required": ["city"], "properties": {
                "city": {"type": "string", "description": "Name of the city"},
                "days": {"type": "integer", "minimum": 1, "maximum": 14, "default": 3}}}})
    };
    let server = json!({"name": name, "protocol": "mcp-streamable", "frontProtocol": "mcp-streamable",
        "versionDetail": {"version": "1.0.0"}, "remoteServerConfig": {"exportPath": "/mcp"}});
    let tools = json!({"tools": (0..5).map(tool).collect::<Value>()});
    let endpoint = json!({"type": "DIRECT", "data": {"address": "127.0.0.1", "port": "8000"}});
    let [server, tools, endpoint] = [server, tools, endpoint]
        .map(|value| utf8_percent_encode(&value.to_string(), NON_ALPHANUMERIC).to_string());
    let form = format!(
        "serverSpecification={server}&toolSpecification={tools}&endpointSpecification={endpoint}"
    );
    http::post(host, ADMIN_PATH, "", &form)
}

async fn exchange(connection: &mut Connection, request: &[u8], status: u16) -> anyhow::Result<()> {
    connection.send(request).await?;
    let (response, body) = connection.receive().await?;
    let actual = response.status;
    ensure!(actual == status, "HTTP {actual}: {}", String::from_utf8_lossy(body));
    Ok(())
}

fn fill(address: SocketAddr, servers: u64) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut writers = JoinSet::new();
        for writer in 0..CLIENTS as u64 {
            writers.spawn(async move {
                let mut connection = Connection::new(address);
                for number in (writer..servers).step_by(CLIENTS) {
                    let request = create_request(address, &server_name(number));
                    exchange(&mut connection, &request, 200).await?;
                }
                anyhow::Ok(())
            });
        }
        while let Some(writer) = writers.join_next().await {
            writer.context("a writer panicked")??;
        }
        Ok(())
    })
}

/// Runs `measure` while another thread writes, and also returns the writes per second.
fn during_writes(
    address: SocketAddr,
    measure: impl FnOnce() -> anyhow::Result<Window>,
) -> anyhow::Result<(Window, f64)> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(create_and_delete(address, &is_done))
        });
        let window = measure();
        is_done.store(true, Ordering::Relaxed);
        let rate = writer.join().map_err(|_| anyhow::anyhow!("the writer panicked"))??;
        Ok((window?, rate))
    })
}

/// Creates and deletes servers, which changes the set of names but not its size.
async fn create_and_delete(address: SocketAddr, is_done: &AtomicBool) -> anyhow::Result<f64> {
    let (mut connection, started) = (Connection::new(address), Instant::now());
    let mut interval = tokio::time::interval(WRITE_INTERVAL);
    let mut writes = 0_u32;
    while !is_done.load(Ordering::Relaxed) {
        let name = format!("temporary-{writes}");
        let delete =
            format!("DELETE {ADMIN_PATH}?mcpName={name} HTTP/1.1\r\nHost: {address}\r\n\r\n");
        for request in [create_request(address, &name), delete.into_bytes()] {
            interval.tick().await;
            exchange(&mut connection, &request, 200).await?;
            writes += 1;
        }
    }
    Ok(f64::from(writes) / started.elapsed().as_secs_f64())
}

struct LookupFleet {
    http: SocketAddr,
    grpc: SocketAddr,
    protocol: Protocol,
    lookup: Lookup,
    servers: u64,
}

enum LookupConnection {
    Grpc(Box<GrpcClient>),
    Http(Connection, SocketAddr),
}

struct LookupClient {
    connection: LookupConnection,
    lookup: Lookup,
    keys: KeyGenerator,
}

impl Fleet for LookupFleet {
    type Client = LookupClient;

    async fn connect(
        &self,
        indices: &[usize],
        _drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<LookupClient>> {
        let (module, keys) =
            if self.lookup == Lookup::Config { ("config", CONFIGS) } else { ("ai", self.servers) };
        let mut clients = Vec::new();
        for index in indices {
            let connection = match self.protocol {
                Protocol::Grpc => {
                    let client = GrpcClient::connect_module(self.grpc, module).await?;
                    LookupConnection::Grpc(Box::new(client))
                }
                Protocol::Http => {
                    let mut connection = Connection::new(self.http);
                    connection.open().await?;
                    LookupConnection::Http(connection, self.http)
                }
            };
            let keys = KeyGenerator::new(*index, keys);
            clients.push(LookupClient { connection, lookup: self.lookup, keys });
        }
        Ok(clients)
    }
}

impl Client for LookupClient {
    async fn call(&mut self) -> anyhow::Result<()> {
        let (number, _) = self.keys.next();
        let (name, status) = match self.lookup {
            Lookup::Config => (http::data_id(number), 200),
            Lookup::Server | Lookup::ServerDuringWrites => (server_name(number), 200),
            Lookup::UnknownServer => (server_name(number) + "-unknown", 404),
        };
        let is_config = self.lookup == Lookup::Config;
        match &mut self.connection {
            LookupConnection::Grpc(client) if is_config => {
                client.get(&name, CONFIG_BYTES).await.map(drop)
            }
            LookupConnection::Grpc(client) => {
                let actual = client.query_mcp_server(&name).await?;
                ensure!(actual == status, "code {actual} for {name}");
                Ok(())
            }
            LookupConnection::Http(connection, host) => {
                let path = if is_config {
                    http::config_path(&name)
                } else {
                    format!("{ADMIN_PATH}?mcpName={name}")
                };
                exchange(connection, &http::get(*host, &path), status).await
            }
        }
    }
}
