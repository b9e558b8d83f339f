//! Tail latency while a few keys are overwritten continuously, first with large values and then
//! with small ones. Retained data keeps expiring, so all background maintenance tasks run.

use std::time::Duration;

use crate::cluster::{Cluster, Kind};
use crate::load::Plan;
use crate::measure::Window;
use crate::options::Options;
use crate::publish::{measure_publishes, start_systems, wait_until_idle};
use crate::report::{self, Table, at_most};

/// Number of keys. It is small, so that each key is written hundreds of times.
const KEYS: u64 = 1000;
/// Target for the maximum write latency, in milliseconds.
const MAX_LATENCY_MS: f64 = 150.0;

/// Runs the load on each system in turn for `seconds` per round and prints one table.
pub(crate) fn run(options: &Options, seconds: f64) -> anyhow::Result<()> {
    let clusters = start_systems(&[Kind::Quorate, Kind::Etcd, Kind::LogOnly], 3, options);
    let clients = options.clients.iter().copied().max().unwrap_or(1);
    let mut table = Table::new(&[
        "load", "system", "ops/s", "p50 ms", "p99 ms", "p99.9 ms", "max ms", "errors",
    ]);
    let mut sizes = options.sizes.clone();
    sizes.sort_by_key(|size| std::cmp::Reverse(*size));
    let window = Duration::from_secs_f64(seconds.max(1.0) / sizes.len().max(1) as f64);
    for cluster in (0..options.rounds).flat_map(|_| &clusters) {
        wait_until_idle(&clusters);
        for &size in &sizes {
            report::progress(&format!("{}, {size} B for {window:?}", cluster.kind.name()));
            let plan = Plan {
                clients,
                threads: options.threads,
                warm_up: Duration::ZERO,
                window,
                rate: None,
            };
            match measure_publishes(cluster, &plan, KEYS, size, options) {
                Ok(window) => table.row(row(cluster, size, &window)),
                Err(error) => report::skip(cluster.kind, &error),
            }
        }
    }
    table.print(&format!("overwrite: {KEYS} keys, {clients} clients, three nodes"));
    Ok(())
}

fn row(cluster: &Cluster, size: usize, window: &Window) -> Vec<String> {
    let at = |quantile| window.latencies.value_at_quantile(quantile) as f64 / 1000.0;
    let ceiling = (cluster.kind == Kind::Quorate).then_some(MAX_LATENCY_MS);
    vec![
        format!("{size} B"),
        cluster.kind.name().to_owned(),
        format!("{:.0}", window.latencies.len() as f64 / window.elapsed.as_secs_f64()),
        format!("{:.2}", at(0.5)),
        format!("{:.1}", at(0.99)),
        format!("{:.1}", at(0.999)),
        at_most(window.latencies.max() as f64 / 1000.0, 1, ceiling),
        format!("{}", window.errors),
    ]
}
