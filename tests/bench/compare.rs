//! The `compare` scenario: one node against r-nacos and a standalone Nacos, and three nodes against
//! etcd. A result counts only after a check that the system stored or delivered everything.

use anyhow::{Context as _, ensure};

use crate::cluster::{Cluster, Kind};
use crate::etcd::PutFleet;
use crate::fleet::{HttpFleet, Workload};
use crate::grpc::{self, GrpcFleet, SIZE};
use crate::measure::{Stats, Window, mebibytes, median, median_stats};
use crate::options::Options;
use crate::process::{self, Memory};
use crate::publish::{start_systems, wait_until_idle};
use crate::report::{self, LOAD_HEADER, Table};
use crate::summary::{Metric, Summary, Unit};
use crate::values::value;
use crate::{chart, naming, registrations, sdk_fleet, stored, writes};

const CLIENTS: usize = 64;
const ONE_NODE_SYSTEMS: [Kind; 3] = [Kind::Quorate, Kind::Rnacos, Kind::Nacos];
/// Number of changes in one round of a push workload.
const CHANGES: u16 = 7;

/// Runs workloads and collects their results.
struct Bench<'a> {
    options: &'a Options,
    details: Table,
    summary: Summary,
}

pub(crate) fn run(options: &Options, open_files: usize) -> anyhow::Result<()> {
    // The last column is a ratio of medians, which the summary replaces.
    let header = LOAD_HEADER.split_last().map_or(&[][..], |(_, rest)| rest);
    let mut bench = Bench { options, details: Table::new(header), summary: Summary::default() };
    bench.one_node();
    bench.registration_memory();
    sdk_fleet::measure_all(options, open_files, &mut bench.summary)?;
    bench.three_nodes();
    if !bench.details.is_empty() {
        bench.details.print("throughput: 128 B values; CPU and RSS of all nodes together");
    }
    bench.summary.print();
    let Some(path) = &options.chart else { return Ok(()) };
    std::fs::write(path, chart::render(&bench.summary.comparisons))
        .with_context(|| format!("cannot write the chart to {}", path.display()))
}

impl Bench<'_> {
    fn one_node(&mut self) {
        let options = self.options;
        let servers = start_systems(&ONE_NODE_SYSTEMS, 1, options);
        self.idle_memory(&servers);
        if ["Config read, gRPC", "Config publish, gRPC"].iter().any(|it| self.is_selected(it)) {
            self.configs(&servers);
        }
        self.latency("Config push to 1,000 clients", &servers, |it| {
            Ok(grpc::fan_out(it, CHANGES.into(), options)?.0)
        });
        self.latency("Instance push to 1,000 clients", &servers, |it| {
            naming::measure_push_latency(it, CHANGES, options.threads.max(1))
        });
        let metric = Metric::charted("Memory after reads, writes and pushes", Unit::Mebibytes);
        self.record_memory(&metric, &servers, |it| it.resident_bytes);
        // Each round has a new node. After several rounds, r-nacos has a backlog that occupies a core
        // for minutes, which would slow down the other systems.
        self.warm_throughput("Instance registration, gRPC", &servers, |it| {
            registrations::measure(&Cluster::start(it.kind, 1, options)?, options)
        });
    }

    fn is_selected(&self, workload: &str) -> bool {
        self.options.includes_workload(workload)
    }

    fn idle_memory(&mut self, servers: &[Cluster]) {
        let total = Metric::charted("Memory before any load", Unit::Mebibytes);
        if self.is_selected(&total.name) {
            wait_until_idle(servers);
            std::thread::sleep(self.options.idle());
        }
        self.record_memory(&total, servers, |it| it.resident_bytes);
        let anonymous = Metric::new("Memory before any load: anonymous", Unit::Mebibytes);
        self.record_memory(&anonymous, servers, |it| it.anonymous_bytes);
        let files = Metric::new("Memory before any load: file-backed", Unit::Mebibytes);
        self.record_memory(&files, servers, |it| it.file_bytes);
    }

    /// Records one sample for each server whose process ID is known.
    fn record_memory(&mut self, metric: &Metric, servers: &[Cluster], part: fn(&Memory) -> u64) {
        if !self.is_selected(&metric.name) {
            return;
        }
        for server in servers {
            let Some(memory) = server.first_pid().map(process::memory) else { continue };
            self.summary.record(metric, server.kind, memory.as_ref().map(part).map(mebibytes));
        }
    }

    fn configs(&mut self, servers: &[Cluster]) {
        let options = self.options;
        for server in servers {
            if let Err(error) = load_keys(server, options.keys) {
                report::failure(server.kind, &error);
                let metric = Metric::charted("Config read, gRPC", Unit::PerSecond);
                self.summary.record(&metric, server.kind, Err(&error));
            }
        }
        self.warm_throughput("Config read, gRPC", servers, |it| {
            let window = grpc::measure(it, Workload::Get(SIZE), CLIENTS, options)?;
            ensure!(window.errors == 0, "not delivered: {} reads failed", window.errors);
            Ok(window)
        });
        self.warm_throughput("Config publish, gRPC", servers, |it| {
            let fleet = GrpcFleet {
                nodes: vec![it.grpc_address(0)?],
                keys: options.keys,
                workload: Workload::Publish(SIZE),
                token: String::new(),
            };
            stored::measure(it, &options.plan(CLIENTS, None), fleet, SIZE)
        });
    }

    /// Measures on a new node in each round, because a used one reuses the memory that it has freed.
    fn registration_memory(&mut self) {
        let options = self.options;
        let growth = Metric::new("Registrations: growth of anonymous memory", Unit::Mebibytes);
        let peak = Metric::new("Registrations: peak anonymous memory", Unit::Mebibytes);
        if !self.is_selected(&growth.name) && !self.is_selected(&peak.name) {
            return;
        }
        report::progress("Registrations: memory");
        for _ in 0..options.rounds {
            for kind in options.select(&ONE_NODE_SYSTEMS) {
                let servers = match Cluster::start(kind, 1, options) {
                    Ok(server) => [server],
                    Err(error) => {
                        report::skip(kind, &error);
                        continue;
                    }
                };
                let measure = |it: &Cluster| registrations::measure_memory(it, options.idle());
                for (kind, result) in in_turn(&servers, measure) {
                    let memory = result.as_ref();
                    self.summary.record(&growth, kind, memory.map(|it| mebibytes(it.growth)));
                    self.summary.record(&peak, kind, memory.map(|it| mebibytes(it.peak)));
                }
            }
        }
    }

    fn three_nodes(&mut self) {
        let options = self.options;
        let mut clusters = None;
        for &clients in &options.clients {
            let noun = if clients == 1 { "client" } else { "clients" };
            let workload = format!("Publish to three nodes, {clients} {noun}");
            if self.is_selected(&workload) {
                let start = || start_systems(&[Kind::Quorate, Kind::Etcd], 3, options);
                let clusters = clusters.get_or_insert_with(start);
                self.throughput(&workload, clusters, |it| publish(it, clients, options));
            }
        }
    }

    /// Like [`Self::throughput`], after as many discarded rounds. They let the JVM compile the code
    /// that this workload runs.
    fn warm_throughput(
        &mut self,
        workload: &str,
        servers: &[Cluster],
        measure: impl Fn(&Cluster) -> anyhow::Result<Window>,
    ) {
        if !self.is_selected(workload) {
            return;
        }
        report::progress(&format!("{workload}: warm-up"));
        for _ in 0..self.options.rounds {
            in_turn(servers, &measure);
        }
        self.throughput(workload, servers, measure);
    }

    fn throughput(
        &mut self,
        workload: &str,
        servers: &[Cluster],
        measure: impl Fn(&Cluster) -> anyhow::Result<Window>,
    ) {
        report::progress(workload);
        let metric = Metric::charted(workload, Unit::PerSecond);
        let mut rounds = Vec::new();
        for _ in 0..self.options.rounds {
            for (kind, stats) in in_turn(servers, |it| Ok(measure(it)?.stats())) {
                self.summary.record(&metric, kind, stats.as_ref().map(|it| it.rate));
                rounds.push((kind, stats.ok()));
            }
        }
        for server in servers {
            let own = rounds.iter().filter(|(kind, _)| *kind == server.kind).map(|(_, it)| *it);
            if let Some(stats) = own.collect::<Option<Vec<Stats>>>() {
                let medians = median_stats(&stats);
                self.details.row(report::load_row(workload, server.kind, &medians, String::new()));
            }
        }
    }

    /// Records the median time of each round's changes.
    fn latency(
        &mut self,
        workload: &str,
        servers: &[Cluster],
        measure: impl Fn(&Cluster) -> anyhow::Result<Vec<f64>>,
    ) {
        if !self.is_selected(workload) {
            return;
        }
        report::progress(workload);
        let metric = Metric::charted(workload, Unit::Milliseconds);
        for _ in 0..self.options.rounds {
            for (kind, times) in in_turn(servers, &measure) {
                let time = times.as_ref().map(|times| median(times.iter().copied()));
                self.summary.record(&metric, kind, time);
            }
        }
    }
}

/// Runs one round: measures each system while the others are idle, and prints any failure.
fn in_turn<T>(
    servers: &[Cluster],
    measure: impl Fn(&Cluster) -> anyhow::Result<T>,
) -> Vec<(Kind, anyhow::Result<T>)> {
    let measure_one = |server: &Cluster| {
        wait_until_idle(servers);
        (server.kind, measure(server).inspect_err(|error| report::failure(server.kind, error)))
    };
    servers.iter().map(measure_one).collect()
}

/// Publishes every key and waits until each can be read.
fn load_keys(server: &Cluster, keys: u64) -> anyhow::Result<()> {
    report::progress(&format!("writing {keys} keys to {}", server.kind.name()));
    writes::fill(server, keys, SIZE)?;
    stored::await_readable(server, (0..keys).collect(), |key, content| content == value(key, SIZE))
}

/// Measures one window of writes to all nodes: HTTP publishes, or gRPC puts for etcd.
fn publish(cluster: &Cluster, clients: usize, options: &Options) -> anyhow::Result<Window> {
    let plan = options.plan(clients, None);
    let nodes = cluster.addresses.clone();
    let keys = options.keys;
    if cluster.kind == Kind::Etcd {
        let connections = options.etcd_connections;
        let fleet = PutFleet { members: nodes, keys, size: SIZE, connections };
        return stored::measure(cluster, &plan, fleet, SIZE);
    }
    let fleet = HttpFleet { nodes, keys, workload: Workload::Publish(SIZE), token: String::new() };
    stored::measure(cluster, &plan, fleet, SIZE)
}
