//! The `publish` scenario: writes spread over three nodes, compared with etcd, r-nacos and a
//! minimal replicated log.

use std::time::Duration;

use crate::cluster::{Cluster, Kind};
use crate::etcd::PutFleet;
use crate::fleet::{HttpFleet, Workload};
use crate::load::{self, Plan};
use crate::measure::{Stats, Window, median_stats};
use crate::options::Options;
use crate::report::{self, LOAD_HEADER, Table, load_row};

/// Number of connections in open-loop mode.
const OPEN_LOOP_CLIENTS: usize = 64;
/// Interval between the checks that all systems are idle before a measurement window. A system can
/// stay busy for seconds while it removes the instances of disconnected clients.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// CPU usage per system, in cores, below which the systems count as idle.
const MAX_IDLE_CORES: f64 = 0.1;
/// Maximum number of idle checks before continuing anyway.
const MAX_IDLE_CHECKS: usize = 40;

/// Target for the throughput with encryption at rest, relative to the same binary without it.
const MIN_ENCRYPTED_RATIO: f64 = 0.9;

/// One workload. It produces one table row per system.
struct Load {
    size: usize,
    clients: usize,
    rate: Option<u32>,
}

impl Load {
    fn name(&self) -> String {
        match self.rate {
            None => format!("{} B, {} clients", self.size, self.clients),
            Some(rate) => format!("{} B, open loop {rate}/s", self.size),
        }
    }

    /// Returns the target for Quorate's throughput as a multiple of `baseline`'s, if this workload
    /// has one.
    fn floor(&self, baseline: Kind) -> Option<f64> {
        let target = |etcd, rnacos| match baseline {
            Kind::Etcd => Some(etcd),
            Kind::Rnacos => Some(rnacos),
            Kind::Quorate
            | Kind::Baseline
            | Kind::Nacos
            | Kind::Echo
            | Kind::Sends
            | Kind::LogOnly => None,
        };
        match (self.size, self.clients, self.rate) {
            (128, 1, None) => target(0.8, 0.6),
            (128, 16, None) => target(3.5, 1.5),
            (128, 64, None) => target(3.5, 2.0),
            (128, 256, None) => target(3.5, 4.0),
            (4096, 16 | 64 | 256, None) => (baseline == Kind::Etcd).then_some(3.0),
            _ => None,
        }
    }
}

/// Starts each selected system, measures them in turn and prints one table.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut clusters =
        start_systems(&[Kind::Quorate, Kind::Etcd, Kind::Rnacos, Kind::LogOnly], 3, options);
    let mut table = Table::new(&LOAD_HEADER);
    for load in loads(options) {
        report::progress(&format!("publish, {}", load.name()));
        let medians =
            measure_in_turn(&mut clusters, options, |cluster| measure(cluster, &load, options));
        add_rows(&mut table, &load.name(), load.rate, &medians, |kind| {
            let is_plaintext = options.encrypted && kind == Kind::Baseline;
            is_plaintext.then_some(MIN_ENCRYPTED_RATIO).or(load.floor(kind))
        });
    }
    table.print("publish: three nodes, clients spread over all of them");
    Ok(())
}

/// Measures each system once per round and returns the medians. A failed window is reported and
/// skipped.
pub(crate) fn measure_in_turn(
    clusters: &mut [Cluster],
    options: &Options,
    measure: impl Fn(&Cluster) -> anyhow::Result<Window>,
) -> Vec<(Kind, Stats)> {
    let mut results: Vec<Vec<Stats>> = vec![Vec::new(); clusters.len()];
    for _ in 0..options.rounds {
        for (at, stats) in results.iter_mut().enumerate() {
            wait_until_idle(clusters);
            let Some(cluster) = clusters.get_mut(at) else { continue };
            match cluster.check_alive().and_then(|()| measure(cluster)) {
                Ok(window) => stats.push(window.stats()),
                Err(error) => report::skip(cluster.kind, &error),
            }
        }
    }
    let measured = clusters.iter().zip(&results).filter(|(_, stats)| !stats.is_empty());
    measured.map(|(cluster, stats)| (cluster.kind, median_stats(stats))).collect()
}

/// Waits until all systems are idle.
pub(crate) fn wait_until_idle(clusters: &[Cluster]) {
    let cpu = || -> f64 {
        let usage = clusters.iter().filter_map(|cluster| cluster.resource_usage().ok());
        usage.map(|usage| usage.cpu.as_secs_f64()).sum()
    };
    for _ in 0..MAX_IDLE_CHECKS {
        let before = cpu();
        std::thread::sleep(IDLE_CHECK_INTERVAL);
        let cores = (cpu() - before) / IDLE_CHECK_INTERVAL.as_secs_f64();
        if cores < MAX_IDLE_CORES * clusters.len() as f64 {
            return;
        }
    }
    report::progress("WARNING: a server is still busy, which distorts the next measurement");
}

/// Starts the selected systems. Any that fail to start are reported and skipped.
pub(crate) fn start_systems(kinds: &[Kind], nodes: usize, options: &Options) -> Vec<Cluster> {
    let mut clusters = Vec::new();
    for kind in options.select(kinds) {
        match Cluster::start(kind, nodes, options) {
            Ok(cluster) => clusters.push(cluster),
            Err(error) => report::skip(kind, &error),
        }
    }
    clusters
}

/// Adds one row per system. A baseline's row shows Quorate's relative throughput, or its relative
/// p99 at a fixed rate.
pub(crate) fn add_rows(
    table: &mut Table,
    load: &str,
    rate: Option<u32>,
    medians: &[(Kind, Stats)],
    floor: impl Fn(Kind) -> Option<f64>,
) {
    let ours = medians.iter().find(|(kind, _)| *kind == Kind::Quorate).map(|(_, own)| own);
    for (kind, stats) in medians {
        let comparison = match ours.filter(|_| *kind != Kind::Quorate) {
            None => String::new(),
            Some(own) if rate.is_some() => format!("p99 {:.2}x", own.p99_ms / stats.p99_ms),
            Some(own) => report::ratio(own.rate / stats.rate, floor(*kind)),
        };
        table.row(load_row(load, *kind, stats, comparison));
    }
}

fn loads(options: &Options) -> Vec<Load> {
    let mut loads = Vec::new();
    for size in &options.sizes {
        for clients in &options.clients {
            loads.push(Load { size: *size, clients: *clients, rate: None });
        }
        if options.publish_rate > 0 {
            let rate = Some(options.publish_rate);
            loads.push(Load { size: *size, clients: OPEN_LOOP_CLIENTS, rate });
        }
    }
    loads
}

fn measure(cluster: &Cluster, load: &Load, options: &Options) -> anyhow::Result<Window> {
    let plan = options.plan(load.clients, load.rate);
    measure_publishes(cluster, &plan, options.keys, load.size, options)
}

/// Publishes values of one size.
fn measure_publishes(
    cluster: &Cluster,
    plan: &Plan,
    keys: u64,
    size: usize,
    options: &Options,
) -> anyhow::Result<Window> {
    let nodes = cluster.addresses.clone();
    let usage = || cluster.resource_usage();
    if cluster.kind == Kind::Etcd {
        let connections = options.etcd_connections;
        return load::run(plan, &PutFleet { members: nodes, keys, size, connections }, usage);
    }
    load::run(
        plan,
        &HttpFleet { nodes, keys, workload: Workload::Publish(size), token: String::new() },
        usage,
    )
}
