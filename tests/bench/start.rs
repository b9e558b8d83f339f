//! The `start` scenario: time to the first correct read and memory usage, for an empty node, a node
//! with many configs, and a cluster that was killed.

use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Kind};
use crate::http::{self, data_id};
use crate::measure::median;
use crate::options::Options;
use crate::report::{self, Table, at_most};
use crate::writes::fill;
use crate::{values, wait};

/// Size of each config.
const CONTENT_BYTES: usize = 100;
/// Time limit for a started node to serve its first read or write.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(120);
/// Delay before reading memory usage, so that memory freed after startup is returned to the OS.
const SETTLE: Duration = Duration::from_secs(3);
/// Target memory of an empty node.
const MAX_EMPTY_RSS_MB: f64 = 25.0;

/// Prints one table for single nodes and one for whole clusters.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut table = Table::new(&[
        "single node",
        "system",
        "exec to first read ms",
        "RSS MB",
        "overhead bytes per config",
    ]);
    let mut clusters = Table::new(&[
        "system",
        "configs",
        "all nodes read ms",
        "first write ms",
        "from the reads to the write ms",
        "RSS MB of each node",
    ]);
    for kind in options.select(&[Kind::Quorate, Kind::Etcd, Kind::Rnacos]) {
        if let Err(error) = measure_single_node(kind, options, &mut table) {
            report::skip(kind, &error);
            continue;
        }
        if kind != Kind::Etcd {
            match restarted_cluster(kind, options) {
                Ok(row) => clusters.row(row),
                Err(error) => report::skip(kind, &error),
            }
        }
    }
    table.print("start: medians over the rounds");
    clusters.print("start: three nodes killed and restarted together");
    Ok(())
}

fn measure_single_node(kind: Kind, options: &Options, table: &mut Table) -> anyhow::Result<()> {
    let ours = kind == Kind::Quorate;
    let (empty_ms, empty_rss) = empty_starts(kind, options)?;
    table.row(vec![
        "empty".to_owned(),
        kind.name().to_owned(),
        at_most(empty_ms, 0, ours.then_some(300.0)),
        at_most(empty_rss / 1e6, 1, ours.then_some(MAX_EMPTY_RSS_MB)),
        String::new(),
    ]);
    if kind == Kind::Etcd {
        // etcd is a baseline only for the empty start.
        return Ok(());
    }
    let (full_ms, full_rss) = full_starts(kind, options)?;
    let configs = options.configs as f64;
    let content = data_id(0).len() + http::GROUP.len() + CONTENT_BYTES;
    let overhead = (full_rss - empty_rss) / configs - content as f64;
    table.row(vec![
        format!("{} configs", options.configs),
        kind.name().to_owned(),
        at_most(full_ms, 0, ours.then_some(3000.0)),
        format!("{:.1}", full_rss / 1e6),
        at_most(overhead, 0, ours.then_some(200.0)),
    ]);
    Ok(())
}

/// Returns the median startup time and memory of an empty node.
fn empty_starts(kind: Kind, options: &Options) -> anyhow::Result<(f64, f64)> {
    let mut times = Vec::new();
    let mut sizes = Vec::new();
    for _ in 0..options.rounds.max(1) {
        report::progress(&format!("{}, an empty node", kind.name()));
        let mut cluster = Cluster::prepare(kind, 1, options)?;
        cluster.spawn_all()?;
        times.push(millis(first_read(&mut cluster, 0, 0, None)?));
        std::thread::sleep(SETTLE);
        sizes.push(cluster.server(0)?.rss()? as f64);
    }
    Ok((median(times.into_iter()), median(sizes.into_iter())))
}

/// Returns the median startup time and memory of a node with many configs.
fn full_starts(kind: Kind, options: &Options) -> anyhow::Result<(f64, f64)> {
    report::progress(&format!("{}, publishing {} configs", kind.name(), options.configs));
    let mut cluster = Cluster::start(kind, 1, options)?;
    fill(&cluster, options.configs, CONTENT_BYTES)?;
    let last = options.configs.saturating_sub(1);
    let expected = values::value(last, CONTENT_BYTES);
    let mut times = Vec::new();
    let mut sizes = Vec::new();
    for _ in 0..options.rounds.max(1) {
        report::progress(&format!("{}, a node with {} configs", kind.name(), options.configs));
        cluster.terminate_all()?;
        cluster.spawn_all()?;
        times.push(millis(first_read(&mut cluster, 0, last, Some(&expected))?));
        std::thread::sleep(SETTLE);
        sizes.push(cluster.server(0)?.rss()? as f64);
    }
    Ok((median(times.into_iter()), median(sizes.into_iter())))
}

/// Loads configs, then kills and restarts all three nodes. Times are measured from the first
/// process start.
fn restarted_cluster(kind: Kind, options: &Options) -> anyhow::Result<Vec<String>> {
    report::progress(&format!("{}, three nodes, {} configs", kind.name(), options.configs));
    let mut cluster = Cluster::start(kind, 3, options)?;
    fill(&cluster, options.configs, CONTENT_BYTES)?;
    let last = options.configs.saturating_sub(1);
    let expected = values::value(last, CONTENT_BYTES);
    let mut reads = Vec::new();
    let mut writes = Vec::new();
    let mut sizes = Vec::new();
    for round in 0..options.rounds.max(1) {
        cluster.kill_all()?;
        let started = Instant::now();
        cluster.spawn_all()?;
        for node in 0..cluster.addresses.len() {
            first_read(&mut cluster, node, last, Some(&expected))?;
        }
        reads.push(millis(started.elapsed()));
        let address = cluster.address(round % cluster.addresses.len())?;
        let content = format!("after restart {round}");
        wait::until("the first write", STARTUP_TIMEOUT, || {
            cluster.check_alive()?;
            Ok(cluster.write(address, options.configs, &content.replace(' ', "-")).then_some(()))
        })?;
        writes.push(millis(started.elapsed()));
        std::thread::sleep(SETTLE);
        let mut each = Vec::new();
        for node in 0..cluster.addresses.len() {
            each.push(format!("{:.1}", cluster.server(node)?.rss()? as f64 / 1e6));
        }
        sizes = each;
    }
    let later = median(writes.iter().zip(&reads).map(|(write, read)| write - read));
    Ok(vec![
        kind.name().to_owned(),
        options.configs.to_string(),
        format!("{:.0}", median(reads.iter().copied())),
        format!("{:.0}", median(writes.iter().copied())),
        at_most(later, 0, (kind == Kind::Quorate).then_some(3000.0)),
        sizes.join(" "),
    ])
}

/// Returns the time from process start until a read returns `expected` (`None` means not found).
fn first_read(
    cluster: &mut Cluster,
    node: usize,
    key: u64,
    expected: Option<&str>,
) -> anyhow::Result<Duration> {
    let address = cluster.address(node)?;
    wait::until("the first correct read", STARTUP_TIMEOUT, || {
        cluster.check_alive()?;
        let read = cluster.read(address, key);
        Ok(read.is_ok_and(|found| found.as_deref() == expected).then_some(()))
    })?;
    Ok(cluster.server(node)?.started.elapsed())
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
