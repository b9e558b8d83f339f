//! The `snapshot` scenario: publish latency with and without concurrent snapshots of a large state,
//! and the resulting disk usage.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Kind};
use crate::control;
use crate::fleet::{HttpFleet, Workload};
use crate::http::{self, Connection, data_id};
use crate::load;
use crate::measure::{Stats, Window, median, median_stats};
use crate::options::Options;
use crate::report::{self, LOAD_HEADER, Table, at_most, load_row};
use crate::values::value;

/// Size of each config in the large state.
const CONTENT_BYTES: usize = 64 * 1024;
/// Number of connections in open-loop mode.
const CLIENTS: usize = 64;
/// Target for the p99 publish latency during snapshots, as a multiple of the p99 without them.
const MAX_P99_RATIO: f64 = 3.0;
/// Timeout for a rate-limited snapshot of several gigabytes.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(300);

/// Prints a latency table and a disk usage table.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    options.select(&[Kind::Quorate]).into_iter().try_for_each(|kind| run_system(kind, options))
}

fn run_system(kind: Kind, options: &Options) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(kind, 3, options)?;
    let count = options.state_mib * 1024 * 1024 / CONTENT_BYTES as u64;
    report::progress(&format!("writing {} MiB in {count} configs", options.state_mib));
    // Overwrite the state repeatedly. By default this writes ten times the snapshot threshold.
    let passes = options.written_mib.div_ceil(options.state_mib.max(1)).max(1);
    for pass in 0..passes {
        fill(&cluster, count, pass)?;
    }
    let mut without = Vec::new();
    let mut during = Vec::new();
    let mut took = Vec::new();
    for _ in 0..options.rounds {
        cluster.check_alive()?;
        report::progress("publish without a snapshot");
        without.push(measure(&cluster, options)?.stats());
        report::progress("publish while all three nodes build snapshots");
        let (stats, seconds) = while_building(&cluster, options)?;
        during.push(stats);
        took.push(seconds);
    }
    let (without, during) = (median_stats(&without), median_stats(&during));
    let mut table = Table::new(&LOAD_HEADER);
    table.row(load_row("no snapshot", kind, &without, String::new()));
    let ratio = at_most(during.p99_ms / without.p99_ms, 2, Some(MAX_P99_RATIO));
    table.row(load_row("three snapshots", kind, &during, format!("p99 {ratio}")));
    table.print(&format!(
        "snapshot: publishes of 128 B at {}/s over a state of {} MiB; a snapshot takes {:.1} s",
        options.publish_rate,
        options.state_mib,
        median(took.into_iter())
    ));
    let mut disk = Table::new(&["node", "disk MiB", "6 x state + 512 MiB"]);
    for node in 0..3 {
        let mib = disk_usage(&cluster.data_dir(node))? as f64 / f64::from(1 << 20);
        let max_mib = 6.0 * options.state_mib as f64 + 512.0;
        disk.row(vec![format!("{node}"), at_most(mib, 0, Some(max_mib)), format!("{max_mib:.0}")]);
    }
    disk.print(&format!("disk, after {} MiB of writes", passes * options.state_mib));
    Ok(())
}

fn measure(cluster: &Cluster, options: &Options) -> anyhow::Result<Window> {
    let plan = options.plan(CLIENTS, Some(options.publish_rate.max(1)));
    let nodes = cluster.addresses.clone();
    let fleet =
        HttpFleet { nodes, keys: 1000, workload: Workload::Publish(128), token: String::new() };
    load::run(&plan, &fleet, || cluster.resource_usage())
}

/// Measures one window while snapshots are built continuously. Also returns the duration of the
/// first snapshot in seconds.
fn while_building(cluster: &Cluster, options: &Options) -> anyhow::Result<(Stats, f64)> {
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let builders: Vec<_> = (0..3)
            .map(|node| {
                let (address, done) = (cluster.address(node), &done);
                scope.spawn(move || {
                    let address = address?;
                    let mut first = None;
                    while !done.load(Ordering::Relaxed) {
                        let started = Instant::now();
                        let request = http::post(address, "/quorate/v1/cluster/snapshot", "", "");
                        let (status, text) =
                            control::exchange(address, &request, SNAPSHOT_TIMEOUT)?;
                        ensure!(status == 200, "snapshot request returned HTTP {status}: {text}");
                        first.get_or_insert(started.elapsed().as_secs_f64());
                    }
                    first.context("no snapshot was built")
                })
            })
            .collect();
        let window = measure(cluster, options);
        done.store(true, Ordering::Relaxed);
        let mut seconds = Vec::new();
        for builder in builders {
            seconds.push(builder.join().map_err(|_| anyhow::anyhow!("a thread panicked"))??);
        }
        Ok((window?.stats(), median(seconds.into_iter())))
    })
}

/// Publishes poorly compressible content through 16 connections spread over all nodes.
fn fill(cluster: &Cluster, count: u64, pass: u64) -> anyhow::Result<()> {
    const WRITERS: usize = 16;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            let node = writer % cluster.addresses.len();
            let address = cluster.address(node)?;
            writers.spawn(async move {
                let mut connection = Connection::new(address);
                for number in (writer as u64..count).step_by(WRITERS) {
                    // Avoid the keys of the measured load.
                    let key = data_id(1_000_000 + number);
                    let request =
                        http::publish(address, &key, &value(number + pass * count, CONTENT_BYTES));
                    connection.send(&request).await?;
                    let (response, body) = connection.receive().await?;
                    ensure!(body == b"true", "publish returned HTTP {}", response.status);
                }
                Ok(())
            });
        }
        while let Some(writer) = writers.join_next().await {
            writer.context("a writer panicked")??;
        }
        Ok(())
    })
}

/// Returns the disk usage of a directory in allocated blocks, converted to bytes. Includes
/// preallocated space.
fn disk_usage(dir: &Path) -> anyhow::Result<u64> {
    use std::os::unix::fs::MetadataExt as _;
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        // Skip files that were deleted during the scan.
        let Ok(metadata) = entry.metadata() else { continue };
        bytes +=
            if metadata.is_dir() { disk_usage(&entry.path())? } else { metadata.blocks() * 512 };
    }
    Ok(bytes)
}
