//! The `memory` scenario: peak and resting memory after the same number of writes to each system.
//!
//! Every round starts an empty cluster, and only one cluster runs at a time.

use std::time::Instant;

use crate::cluster::{Cluster, Kind};
use crate::measure::{mebibytes, median};
use crate::options::Options;
use crate::report::{self, Table};
use crate::writes::Writes;

const STANDARD_WORKLOADS: [Writes; 3] = [
    Writes { count: 60_000, keys: 10_000, size: 4096, clients: 64 },
    Writes { count: 200_000, keys: 2000, size: 128, clients: 64 },
    Writes { count: 100_000, keys: 100_000, size: 1024, clients: 256 },
];
/// The figures of one round.
const FIGURES: [&str; 7] =
    ["ops/s", "max ms", "empty MiB", "peak MiB", "highest peak MiB", "at rest MiB", "disk MiB"];

/// Runs each workload on the systems in turn, and prints the medians.
pub(crate) fn run(options: &Options) {
    let mut table = Table::new(&[["load", "system"].as_slice(), &FIGURES].concat());
    for writes in workloads(options) {
        let Writes { count, keys, size, clients } = writes;
        let name = format!("{count} x {size} B, {keys} keys, {clients} clients");
        let kinds = options.select(&[Kind::Quorate, Kind::Etcd]);
        let mut systems: Vec<_> = kinds.into_iter().map(|kind| (kind, Vec::new())).collect();
        for _ in 0..options.rounds {
            for (kind, rounds) in &mut systems {
                report::progress(&format!("memory, {}, {name}", kind.name()));
                match measure(*kind, writes, options) {
                    Ok(figures) => rounds.push(figures),
                    Err(error) => report::skip(*kind, &error),
                }
            }
        }
        for (kind, rounds) in systems.iter().filter(|(_, rounds)| !rounds.is_empty()) {
            let middle = |at: usize| median(rounds.iter().filter_map(|it| it.get(at).copied()));
            let figures = (0..FIGURES.len()).map(|at| format!("{:.0}", middle(at)));
            table.row([name.clone(), kind.name().to_owned()].into_iter().chain(figures).collect());
        }
    }
    table.print("memory: three nodes; sizes are the mean per node, except for the highest peak");
}

fn workloads(options: &Options) -> Vec<Writes> {
    let Some(count) = options.writes else { return STANDARD_WORKLOADS.to_vec() };
    let with_size = |&size| {
        let keys = options.keys;
        options.clients.iter().map(move |&clients| Writes { count, keys, size, clients })
    };
    options.sizes.iter().flat_map(with_size).collect()
}

fn measure(kind: Kind, writes: Writes, options: &Options) -> anyhow::Result<[f64; FIGURES.len()]> {
    let cluster = Cluster::start(kind, 3, options)?;
    let per_node = |bytes| mebibytes(bytes) / cluster.addresses.len() as f64;
    let empty = cluster.resource_usage()?.rss_bytes;
    let started = Instant::now();
    let slowest = writes.send(&cluster)?;
    let rate = writes.count as f64 / started.elapsed().as_secs_f64();
    std::thread::sleep(options.idle());
    let peaks = cluster.peak_bytes()?;
    Ok([
        rate,
        slowest.as_secs_f64() * 1000.0,
        per_node(empty),
        per_node(peaks.iter().sum()),
        mebibytes(peaks.into_iter().max().unwrap_or_default()),
        per_node(cluster.resource_usage()?.rss_bytes),
        per_node(cluster.disk_bytes()?),
    ])
}
