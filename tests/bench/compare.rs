//! The `compare` scenario: one node against a standalone Nacos, and three nodes against etcd.

use anyhow::Context as _;

use crate::chart::{self, Comparison, Unit};
use crate::cluster::{Cluster, Kind};
use crate::fleet::Workload;
use crate::grpc::{self, SIZE};
use crate::measure::{Stats, Window, median};
use crate::options::Options;
use crate::publish::{self, add_rows, measure_in_turn, start_systems, wait_until_idle};
use crate::report::{self, LOAD_HEADER, Table};
use crate::{naming, wait, writes};

const CLIENTS: usize = 64;
/// Time limit for a published key to become readable. Nacos does this asynchronously, and slowly
/// after a bulk load.
const READABLE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(120);

/// Collects the detailed table and the summary that the chart shows.
struct Results {
    details: Table,
    summary: Vec<Comparison>,
}

impl Results {
    fn add(&mut self, workload: &str, unit: Unit, values: Vec<(Kind, f64)>) {
        self.summary.push(Comparison { workload: workload.to_owned(), unit, values });
    }

    fn add_throughput(&mut self, workload: &str, medians: &[(Kind, Stats)]) {
        add_rows(&mut self.details, workload, None, medians, |_| None);
        let rates = medians.iter().map(|(kind, stats)| (*kind, stats.rate));
        self.add(workload, Unit::PerSecond, rates.collect());
    }
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut results = Results { details: Table::new(&LOAD_HEADER), summary: Vec::new() };
    against_nacos(options, &mut results)?;
    against_etcd(options, &mut results);
    results.details.print("throughput: 128 B values; CPU and RSS of all nodes together");

    let mut table = Table::new(&["workload", "system", "result"]);
    for Comparison { workload, unit, values } in &results.summary {
        for (kind, value) in values {
            table.row(vec![workload.clone(), kind.name().to_owned(), unit.format(*value)]);
        }
    }
    table.print("summary: medians");
    let Some(path) = &options.chart else { return Ok(()) };
    std::fs::write(path, chart::render(&results.summary))
        .with_context(|| format!("cannot write the chart to {}", path.display()))
}

fn against_nacos(options: &Options, results: &mut Results) -> anyhow::Result<()> {
    let mut servers = start_systems(&[Kind::Quorate, Kind::Nacos], 1, options);
    wait_until_idle(&servers);
    results.add("Memory before any load", Unit::Mebibytes, memory(&servers)?);
    for server in &servers {
        load_keys(server, options.keys)?;
    }

    let mut throughput = |workload: &str, measure: &dyn Fn(&Cluster) -> anyhow::Result<Window>| {
        if !options.includes_workload(workload) {
            return;
        }
        report::progress(workload);
        // These rounds are discarded. They let the JVM compile the code that this workload runs.
        measure_in_turn(&mut servers, options, measure);
        results.add_throughput(workload, &measure_in_turn(&mut servers, options, measure));
    };
    throughput("Config read, gRPC", &|it| grpc::measure(it, Workload::Get(SIZE), CLIENTS, options));
    throughput("Config publish, gRPC", &|it| {
        grpc::measure(it, Workload::Publish(SIZE), CLIENTS, options)
    });
    throughput("Instance registration, gRPC", &|it| {
        naming::measure_grpc_registrations(it, options)
    });

    let mut latency = |workload: &str, measure: &dyn Fn(&Cluster) -> anyhow::Result<Vec<f64>>| {
        if !options.includes_workload(workload) {
            return;
        }
        report::progress(workload);
        let mut medians = Vec::new();
        for server in &servers {
            wait_until_idle(&servers);
            match measure(server) {
                Ok(times) => medians.push((server.kind, median(times.into_iter()))),
                Err(error) => report::skip(server.kind, &error),
            }
        }
        results.add(workload, Unit::Milliseconds, medians);
    };
    latency("Config push to 1,000 clients", &|it| Ok(grpc::fan_out(it, options)?.0));
    latency("Instance push to 1,000 clients", &|it| {
        naming::measure_push_latency(it, options.threads.max(1))
    });
    results.add("Memory after all workloads", Unit::Mebibytes, memory(&servers)?);
    Ok(())
}

fn against_etcd(options: &Options, results: &mut Results) {
    let mut clusters = start_systems(&[Kind::Quorate, Kind::Etcd], 3, options);
    for &clients in &options.clients {
        let noun = if clients == 1 { "client" } else { "clients" };
        let workload = format!("Publish to three nodes, {clients} {noun}");
        if !options.includes_workload(&workload) {
            continue;
        }
        report::progress(&workload);
        let plan = options.plan(clients, None);
        let measure = |cluster: &Cluster| {
            publish::measure_publishes(cluster, &plan, options.keys, SIZE, options)
        };
        results.add_throughput(&workload, &measure_in_turn(&mut clusters, options, measure));
    }
}

/// Publishes every key and waits until each can be read.
fn load_keys(server: &Cluster, keys: u64) -> anyhow::Result<()> {
    report::progress(&format!("writing {keys} keys to {}", server.kind.name()));
    writes::fill(server, keys, SIZE)?;
    let address = server.address(0)?;
    (0..keys).try_for_each(|key| {
        wait::until("a published key to be readable", READABLE_TIMEOUT, || {
            Ok(server.read(address, key).ok().flatten().map(drop))
        })
    })
}

/// Returns the resident memory in MiB of each server whose process ID is known.
fn memory(servers: &[Cluster]) -> anyhow::Result<Vec<(Kind, f64)>> {
    let mut sizes = Vec::new();
    for server in servers {
        let bytes = server.resource_usage()?.rss_bytes;
        if bytes > 0 {
            sizes.push((server.kind, bytes as f64 / f64::from(1 << 20)));
        }
    }
    Ok(sizes)
}
