//! The `restart` scenario: the time to the first write after all three nodes are killed.
//!
//! The first round follows a kill immediately after the bulk load, so it replays the most log
//! entries. Only one cluster runs at a time, and the page cache stays warm.

use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Kind};
use crate::measure::{mebibytes, median};
use crate::options::Options;
use crate::report::{self, Table};
use crate::{values, wait, writes};

const TIMEOUT: Duration = Duration::from_secs(600);
/// Delay between attempts, which leaves the CPU to the starting nodes.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// Delay before reading memory usage, so that memory freed after startup is returned to the OS.
const SETTLE: Duration = Duration::from_secs(3);

/// The results of one restart. Times are in seconds from the first process start.
struct Restart {
    first_write: f64,
    all_read: f64,
    /// CPU seconds of all nodes until they all served a read.
    cpu: f64,
    rss_mib_per_node: f64,
    peak_mib: f64,
    disk_mib_per_node: f64,
}

/// Loads each system, restarts them in turn and prints one table.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let mut systems = Vec::new();
    for kind in options.select(&[Kind::Quorate, Kind::Etcd]) {
        report::progress(&format!("{}, publishing {} configs", kind.name(), options.configs));
        let started = Cluster::start(kind, 3, options);
        let Ok(mut cluster) = started.inspect_err(|error| report::skip(kind, error)) else {
            continue;
        };
        let loading = Instant::now();
        writes::fill(&cluster, options.configs, options.config_bytes)?;
        let (elapsed, peak) = (loading.elapsed(), highest_peak_mib(&cluster)?);
        report::progress(&format!("loaded in {elapsed:.0?}, with a highest peak of {peak:.0} MiB"));
        cluster.kill_all()?;
        systems.push((cluster, Vec::new()));
    }
    for round in 0..options.rounds {
        for (cluster, restarts) in &mut systems {
            report::progress(&format!("{}, restart {}", cluster.kind.name(), round + 1));
            restarts.push(measure(cluster, round, options)?);
        }
    }
    let mut table = Table::new(&[
        "system",
        "first write s",
        "each round",
        "all nodes read s",
        "CPU s",
        "RSS MiB per node",
        "highest peak MiB",
        "disk MiB per node",
    ]);
    for (cluster, restarts) in &systems {
        let middle =
            |field: fn(&Restart) -> f64| format!("{:.2}", median(restarts.iter().map(field)));
        let each: Vec<_> = restarts.iter().map(|it| format!("{:.2}", it.first_write)).collect();
        table.row(vec![
            cluster.kind.name().to_owned(),
            middle(|it| it.first_write),
            each.join(" "),
            middle(|it| it.all_read),
            middle(|it| it.cpu),
            middle(|it| it.rss_mib_per_node),
            middle(|it| it.peak_mib),
            middle(|it| it.disk_mib_per_node),
        ]);
    }
    table.print(&format!(
        "restart: kill -9 of three nodes with {} configs of {} B",
        options.configs, options.config_bytes
    ));
    Ok(())
}

fn measure(cluster: &mut Cluster, round: usize, options: &Options) -> anyhow::Result<Restart> {
    let addresses = cluster.addresses.clone();
    let target = cluster.address(round % addresses.len())?;
    let started = Instant::now();
    cluster.spawn_all()?;
    retry("the first write", cluster, |cluster| {
        cluster.write(target, options.configs, &format!("round-{round}"))
    })?;
    let first_write = started.elapsed().as_secs_f64();
    let last = options.configs.saturating_sub(1);
    let expected = Some(values::value(last, options.config_bytes));
    for address in &addresses {
        retry("a correct read", cluster, |cluster| {
            cluster.read(*address, last).is_ok_and(|found| found == expected)
        })?;
    }
    let all_read = started.elapsed().as_secs_f64();
    let cpu = cluster.resource_usage()?.cpu.as_secs_f64();
    std::thread::sleep(SETTLE);
    let per_node = |bytes| mebibytes(bytes) / addresses.len() as f64;
    let rss_mib_per_node = per_node(cluster.resource_usage()?.rss_bytes);
    let peak_mib = highest_peak_mib(cluster)?;
    cluster.kill_all()?;
    let disk_mib_per_node = per_node(cluster.disk_bytes()?);
    Ok(Restart { first_write, all_read, cpu, rss_mib_per_node, peak_mib, disk_mib_per_node })
}

fn highest_peak_mib(cluster: &Cluster) -> anyhow::Result<f64> {
    Ok(mebibytes(cluster.peak_bytes()?.into_iter().max().unwrap_or_default()))
}

fn retry(
    description: &str,
    cluster: &mut Cluster,
    attempt: impl Fn(&Cluster) -> bool,
) -> anyhow::Result<()> {
    wait::until(description, TIMEOUT, || {
        cluster.check_alive()?;
        if attempt(cluster) {
            return Ok(Some(()));
        }
        std::thread::sleep(RETRY_DELAY);
        Ok(None)
    })
}
