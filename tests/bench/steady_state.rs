//! The `steady-state` scenario: writes to a cluster whose history is full, through several
//! snapshots or compactions.
//!
//! Each system is filled once, and keeps its data between rounds. Only one cluster runs at a time.

use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use crate::cluster::{Cluster, Kind};
use crate::measure::{mebibytes, median};
use crate::options::Options;
use crate::report::{self, Table};
use crate::writes::Writes;
use crate::{control, wait};

const MIB: u64 = 1024 * 1024;
const VALUE_BYTES: usize = 4096;
const KEYS: u64 = 10_000;
const CLIENTS: usize = 64;
/// The size at which Quorate removes the oldest history entries.
const HISTORY_LIMIT_BYTES: u64 = 1024 * MIB;
/// Every node must complete this many snapshots or compactions during the measured writes.
const MIN_CYCLES: usize = 2;
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);
/// The number of writes that fill the history.
const FILL_WRITES: u64 = KEYS + HISTORY_LIMIT_BYTES / VALUE_BYTES as u64;
/// The figures of one round. Those that it does not measure are NaN.
const FIGURES: [&str; 10] = [
    "ops/s",
    "max ms",
    "CPU µs/op",
    "disk writes %",
    "cycles",
    "peak MiB",
    "disk MiB",
    "restart ms",
    "backup ms",
    "catch-up ms",
];

/// A filled cluster, which is stopped between its rounds, and the figures of those rounds.
struct FilledSystem {
    cluster: Cluster,
    rounds: Vec<[f64; FIGURES.len()]>,
}

/// Runs the workload on the systems in turn, and prints the medians.
pub(crate) fn run(options: &Options) {
    let mut systems = Vec::new();
    for kind in options.select(&[Kind::Quorate, Kind::Etcd]) {
        match fill(kind, options) {
            Ok(cluster) => systems.push(FilledSystem { cluster, rounds: Vec::new() }),
            Err(error) => report::skip(kind, &error),
        }
    }
    for _ in 0..options.rounds {
        systems.retain_mut(|FilledSystem { cluster, rounds }| {
            let measured = measure(cluster, rounds.len() as u64, options).map(|figures| {
                report::progress(&format!("{}: {figures:.0?}", cluster.kind.name()));
                rounds.push(figures);
            });
            measured.inspect_err(|error| report::skip(cluster.kind, error)).is_ok()
        });
    }
    let mut table = Table::new(&[["system"].as_slice(), &FIGURES].concat());
    for FilledSystem { cluster, rounds } in &systems {
        let column = |at: usize| rounds.iter().filter_map(move |it| it.get(at).copied());
        let middle = |at: usize| median(column(at).filter(|figure| !figure.is_nan()));
        let figures = (0..FIGURES.len()).map(|at| format!("{:.0}", middle(at)).replace("NaN", "-"));
        table.row(std::iter::once(cluster.kind.name().to_owned()).chain(figures).collect());
    }
    table.print(&format!(
        "steady state: three nodes, {CLIENTS} clients, {KEYS} keys of {VALUE_BYTES} B; CPU of all \
         nodes, sizes per node, disk writes in % of the published bytes; cycles are snapshots or \
         compactions"
    ));
}

const fn writes_up_to(count: u64) -> Writes {
    Writes { count, keys: KEYS, size: VALUE_BYTES, clients: CLIENTS }
}

/// Starts an empty cluster, fills its history, and stops it.
fn fill(kind: Kind, options: &Options) -> anyhow::Result<Cluster> {
    let mut cluster = start(kind, options)?;
    report::progress(&format!("steady state, {}: filling the history", kind.name()));
    writes_up_to(FILL_WRITES).send(&cluster)?;
    if kind != Kind::Etcd {
        let history = control::metric(cluster.address(0)?, "quorate_history_bytes");
        let history = history.context("the node reports no history size")?;
        ensure!(history > 0.9 * HISTORY_LIMIT_BYTES as f64, "the history has only {history} B");
    }
    cluster.kill_all()?;
    Ok(cluster)
}

/// Starts the cluster, measures the round with this number, and stops the cluster.
fn measure(
    cluster: &mut Cluster,
    round: u64,
    options: &Options,
) -> anyhow::Result<[f64; FIGURES.len()]> {
    let measured_count = 3 * options.snapshot_mib * MIB / VALUE_BYTES as u64;
    let first = FILL_WRITES + round * measured_count;
    // The previous system's unwritten pages would delay this one's fsyncs.
    rustix::fs::sync();
    resume(cluster)?;
    cluster.await_writes()?;
    let cpu_before = cluster.resource_usage()?.cpu;
    let written_before = cluster.written_bytes()?;
    let ((slowest, elapsed), cycles) = count_cycles(cluster, || {
        let started = Instant::now();
        let slowest = writes_up_to(first + measured_count).send_from(first, cluster)?;
        Ok((slowest, started.elapsed()))
    })?;
    ensure!(cycles >= MIN_CYCLES, "a node completed only {cycles} snapshots or compactions");
    let cpu = cluster.resource_usage()?.cpu.saturating_sub(cpu_before);
    let written = cluster.written_bytes()?.saturating_sub(written_before);
    let published = measured_count * VALUE_BYTES as u64;
    let nodes = cluster.addresses.len() as f64;
    let is_quorate = cluster.kind != Kind::Etcd;
    // A catch-up changes the membership, so no round may follow it.
    let is_last = round + 1 == options.rounds as u64;
    let kind = cluster.kind;
    // The failure of a last step is reported, and leaves the round's other figures valid.
    let milliseconds = |time: anyhow::Result<Duration>| {
        let time = time.inspect_err(|error| report::failure(kind, error));
        time.map_or(f64::NAN, |time| time.as_secs_f64() * 1e3)
    };
    let figures = [
        measured_count as f64 / elapsed.as_secs_f64(),
        slowest.as_secs_f64() * 1e3,
        cpu.as_secs_f64() * 1e6 / measured_count as f64,
        100.0 * written as f64 / nodes / published as f64,
        cycles as f64,
        mebibytes(cluster.peak_bytes()?.iter().sum()) / nodes,
        mebibytes(cluster.disk_bytes()?) / nodes,
        cluster.kill_all().and_then(|()| resume(cluster))?.as_secs_f64() * 1e3,
        if is_quorate { milliseconds(back_up(cluster, options)) } else { f64::NAN },
        if is_quorate && is_last { milliseconds(catch_up(cluster)) } else { f64::NAN },
    ];
    cluster.kill_all()?;
    Ok(figures)
}

fn start(kind: Kind, options: &Options) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(kind, 3, options)?;
    if kind == Kind::Etcd {
        // etcd then compacts about as often as Quorate takes a snapshot, and retains less history.
        cluster.set_variable("ETCD_AUTO_COMPACTION_MODE", "periodic");
        cluster.set_variable("ETCD_AUTO_COMPACTION_RETENTION", "20s");
        cluster.set_variable("ETCD_QUOTA_BACKEND_BYTES", &(8192 * MIB).to_string());
    } else {
        let threshold = format!("{}MiB", options.snapshot_mib);
        cluster.set_variable("QUORATE_SNAPSHOT_EVERY_BYTES", &threshold);
    }
    cluster.spawn_all()?;
    cluster.await_writes()?;
    Ok(cluster)
}

/// Runs `work`. Also returns the lowest number of snapshots or compactions that a node completed
/// meanwhile.
fn count_cycles<T>(
    cluster: &Cluster,
    work: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(T, usize)> {
    let metric = if cluster.kind == Kind::Etcd {
        "etcd_debugging_mvcc_compact_revision"
    } else {
        "quorate_raft_snapshot_index"
    };
    let addresses = &cluster.addresses;
    let (running, finished) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        let observer = scope.spawn(move || {
            let mut seen = vec![Vec::new(); addresses.len()];
            while finished.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                for (address, values) in addresses.iter().zip(&mut seen) {
                    values.extend(control::metric(*address, metric));
                    values.dedup();
                }
            }
            seen.iter().map(|values| values.len().saturating_sub(1)).min().unwrap_or(0)
        });
        let result = work();
        drop(running);
        let cycles = observer.join().ok().context("the observer panicked")?;
        Ok((result?, cycles))
    })
}

/// Starts all nodes, and returns the time until the first write.
fn resume(cluster: &mut Cluster) -> anyhow::Result<Duration> {
    let started = Instant::now();
    cluster.spawn_all()?;
    let address = cluster.address(0)?;
    wait::until("the first write", RESTART_TIMEOUT, || {
        cluster.check_alive()?;
        Ok(cluster.write(address, KEYS, "restarted").then_some(()))
    })?;
    Ok(started.elapsed())
}

/// Returns the time that `quorate backup` takes to save and verify a backup.
fn back_up(cluster: &Cluster, options: &Options) -> anyhow::Result<Duration> {
    cluster.await_readiness()?;
    let file = cluster.data_dir(0).with_extension("backup");
    let mut command = Command::new(options.quorate_binary(cluster.kind));
    command.arg("backup").arg(&file).arg("--data-dir").arg(cluster.data_dir(0));
    command.arg("--server").arg(format!("http://{}", cluster.address(0)?));
    let started = Instant::now();
    let output = command.output()?;
    let elapsed = started.elapsed();
    ensure!(output.status.success(), "backup failed: {}", String::from_utf8_lossy(&output.stderr));
    std::fs::remove_file(file)?;
    Ok(elapsed)
}

/// Starts the last node with an empty directory, and returns the time until it serves the newest write.
fn catch_up(cluster: &mut Cluster) -> anyhow::Result<Duration> {
    let node = cluster.addresses.len() - 1;
    let first = cluster.address(0)?;
    cluster.stop_node(node, true)?;
    std::fs::remove_dir_all(cluster.data_dir(node))?;
    wait::until("a write without the node", RESTART_TIMEOUT, || {
        Ok(cluster.write(first, KEYS, "replaced").then_some(()))
    })?;
    let address = cluster.address(node)?;
    let started = Instant::now();
    cluster.restart_node(node)?;
    wait::until("the new member", RESTART_TIMEOUT, || {
        cluster.check_alive()?;
        // Frequent requests would take CPU time from the node.
        std::thread::sleep(Duration::from_millis(50));
        Ok(cluster.read(address, KEYS).ok().flatten().filter(|content| content == "replaced"))
    })?;
    Ok(started.elapsed())
}
