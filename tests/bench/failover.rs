//! The `handover` scenario: the write outage seen by a follower's client when the leader is stopped
//! or killed, and whether the restarted node disrupts the new leader.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Kind};
use crate::control;
use crate::measure::median;
use crate::options::Options;
use crate::raft_state;
use crate::report::{self, Table, at_most};
use crate::wait;

const NODES: usize = 3;
/// Time spent writing before the leader stops, and after writes resume.
const WRITE_PERIOD: Duration = Duration::from_millis(700);
const TIMEOUT: Duration = Duration::from_secs(30);

/// A way to stop the leader, and the targets for the write outage that it causes.
#[derive(Clone, Copy)]
struct StopMethod {
    name: &'static str,
    runs: usize,
    is_graceful: bool,
    /// Targets for the median and maximum outage, in milliseconds.
    median: f64,
    max: Option<f64>,
}

/// Prints one row for SIGTERM and one for SIGKILL.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    options.select(&[Kind::Quorate]).into_iter().try_for_each(|kind| run_system(kind, options))
}

fn run_system(kind: Kind, options: &Options) -> anyhow::Result<()> {
    let methods = [
        StopMethod { name: "SIGTERM", runs: 20, is_graceful: true, median: 100.0, max: None },
        StopMethod {
            name: "kill -9",
            runs: 50,
            is_graceful: false,
            median: 2000.0,
            max: Some(4000.0),
        },
    ];
    let mut table = Table::new(&["signal to leader", "runs", "median ms", "max ms", "deposed"]);
    let mut cluster = Cluster::start(kind, NODES, options)?;
    for method in methods {
        report::progress(&format!("handover, {} runs of {}", method.runs, method.name));
        let mut gaps = Vec::new();
        let mut deposed = 0;
        for _ in 0..method.runs {
            let (gap, was_deposed) = measure_failover(&mut cluster, method)?;
            gaps.push(gap.as_secs_f64() * 1000.0);
            deposed += u32::from(was_deposed);
        }
        let longest = gaps.iter().copied().fold(0.0, f64::max);
        table.row(vec![
            format!("{}, {}", kind.name(), method.name),
            method.runs.to_string(),
            at_most(median(gaps.into_iter()), 0, Some(method.median)),
            at_most(longest, 0, method.max),
            format!("{deposed} leaders by a restart"),
        ]);
    }
    table.print("handover: longest gap between acknowledged writes for a client of a follower");
    Ok(())
}

/// Stops and restarts the leader once. Returns the write gap and whether the restart caused another
/// election.
fn measure_failover(cluster: &mut Cluster, method: StopMethod) -> anyhow::Result<(Duration, bool)> {
    let leader = raft_state::await_leader(cluster)?;
    let follower = (leader + 1) % NODES;
    let client = cluster.address(follower)?;
    let stop = AtomicBool::new(false);
    let gap = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(client, &stop));
        std::thread::sleep(WRITE_PERIOD);
        let stopped = cluster.stop_node(leader, method.is_graceful);
        let resumed = wait::until("an acknowledged write", TIMEOUT, || {
            Ok(control::publish(client, "resumed", "x").then_some(()))
        });
        std::thread::sleep(WRITE_PERIOD);
        stop.store(true, Ordering::Relaxed);
        let gap = writer.join().map_err(|_| anyhow::anyhow!("the writer panicked"))?;
        stopped.and(resumed).map(|()| gap)
    })?;
    let term = raft_state::read(cluster, follower)?.term;
    cluster.restart_node(leader)?;
    cluster.await_writes()?;
    std::thread::sleep(WRITE_PERIOD);
    let after = raft_state::read(cluster, follower)?.term;
    Ok((gap, after != term))
}

/// Writes sequentially until stopped. Returns the longest gap between acknowledged writes.
fn write(client: SocketAddr, stop: &AtomicBool) -> Duration {
    let (mut last, mut longest) = (None::<Instant>, Duration::ZERO);
    let mut number = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        if control::publish(client, "handover", &number.to_string()) {
            let now = Instant::now();
            longest = longest.max(last.map_or(Duration::ZERO, |last| now - last));
            last = Some(now);
        }
    }
    longest
}
