//! Measures the cost of one row.
//!
//! The nodes' idle load costs more than a short row, comes in bursts, and drifts with the machine's
//! speed. So each run is followed by an idle period of the same length. A burst only adds CPU time,
//! so the cost is the difference between the lower quartiles of the two.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::installation::{Installation, excerpt};
use super::table::{ADMIN, Case};
use crate::measure::mebibytes;
use crate::process;
use crate::sampler::AnonymousPeak;

/// A row is repeated for each of `--rounds`, unless it takes longer than this for each, including
/// set-up and undo.
const TIME_PER_ROUND: Duration = Duration::from_millis(500);
/// Time for followers and notifications to finish the work of a step.
const SETTLE: Duration = Duration::from_millis(10);
/// Above this CPU time, clock ticks are precise enough. They also count threads that have exited.
const PRECISE_BELOW: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) struct Cost {
    /// CPU time of all nodes, without their idle load.
    pub(super) server_ms: f64,
    pub(super) cli_ms: f64,
    pub(super) requests: f64,
    /// Growth of the anonymous memory of the contacted node, at its peak.
    pub(super) growth_mib: f64,
}

/// The CPU time that the nodes had used at one moment.
struct CpuReading {
    at: Instant,
    in_ticks: Duration,
    threads: BTreeMap<u32, Duration>,
}

impl CpuReading {
    fn take(installation: &Installation) -> anyhow::Result<Self> {
        let at = Instant::now();
        let mut reading = Self { at, in_ticks: Duration::ZERO, threads: BTreeMap::new() };
        for pid in installation.cluster.pids() {
            reading.in_ticks += process::cpu_time(pid)?;
            reading.threads.extend(process::thread_cpu_times(pid)?);
        }
        Ok(reading)
    }

    /// Returns the CPU time and the elapsed time since `earlier`, in seconds.
    fn since(&self, earlier: &Self) -> (f64, f64) {
        let mut cpu = self.in_ticks.saturating_sub(earlier.in_ticks);
        if cpu < PRECISE_BELOW {
            let before = |id: &u32| earlier.threads.get(id).copied().unwrap_or_default();
            cpu = self.threads.iter().map(|(id, time)| time.saturating_sub(before(id))).sum();
        }
        (cpu.as_secs_f64(), self.at.duration_since(earlier.at).as_secs_f64())
    }
}

/// One run of a row.
struct MeteredRun {
    /// Its `server_ms` still includes the idle load.
    cost: Cost,
    /// CPU time of all nodes in an idle period of the same length.
    idle_ms: f64,
}

fn lower_quartile(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 4).copied().unwrap_or(f64::NAN)
}

pub(super) struct Meter {
    /// The number of requests that counting them adds.
    own_requests: f64,
    rounds: u32,
}

impl Meter {
    pub(super) fn calibrate(installation: &Installation, rounds: u32) -> anyhow::Result<Self> {
        let requests = count_requests(installation)?;
        let own_requests = count_requests(installation)? - requests;
        Ok(Self { own_requests, rounds })
    }

    /// Returns the lower quartiles of the CPU times, with the requests and the memory growth of the first run.
    pub(super) fn measure(
        &self,
        installation: &mut Installation,
        case: &Case<'_>,
        incomplete: &[String],
    ) -> anyhow::Result<Cost> {
        let started = Instant::now();
        let mut runs = Vec::new();
        for _ in 0..self.rounds {
            installation.begin_run();
            installation.run(&case.row.before, ADMIN, 0).context("before")?;
            let cost = self.run_once(installation, case, incomplete);
            let undone = installation.run(&case.row.after, ADMIN, 0).context("after");
            runs.push(cost?);
            undone?;
            if started.elapsed() > TIME_PER_ROUND * self.rounds {
                break;
            }
        }
        let total_ms = lower_quartile(runs.iter().map(|it| it.cost.server_ms));
        let idle_ms = lower_quartile(runs.iter().map(|it| it.idle_ms));
        Ok(Cost {
            server_ms: (total_ms - idle_ms).max(0.0),
            cli_ms: lower_quartile(runs.iter().map(|it| it.cost.cli_ms)),
            ..runs.first().context("no run")?.cost
        })
    }

    fn run_once(
        &self,
        installation: &mut Installation,
        case: &Case<'_>,
        incomplete: &[String],
    ) -> anyhow::Result<MeteredRun> {
        let pid = installation.cluster.first_pid().context("no node")?;
        let requests = count_requests(installation)?;
        let memory = process::memory(pid)?.anonymous_bytes;
        let peak = AnonymousPeak::watch(pid);
        std::thread::sleep(SETTLE);
        let start = CpuReading::take(installation)?;
        let output = installation.run(&case.row.run, case.user, case.row.exit)?;
        std::thread::sleep(SETTLE);
        let end = CpuReading::take(installation)?;
        let (cpu, elapsed) = end.since(&start);
        std::thread::sleep(Duration::from_secs_f64(elapsed));
        let (idle_cpu, idle_elapsed) = CpuReading::take(installation)?.since(&end);
        let growth_mib = mebibytes(peak.finish()?.saturating_sub(memory));

        let text = output.stdout + &output.stderr;
        let expected = &case.row.expect;
        ensure!(text.contains(expected), "the output lacks {expected:?}: {}", excerpt(&text));
        for mark in incomplete {
            ensure!(!text.contains(mark), "the result is incomplete: {mark}");
        }
        let cost = Cost {
            server_ms: cpu * 1000.0,
            cli_ms: output.cpu_seconds * 1000.0,
            requests: count_requests(installation)? - requests - self.own_requests,
            growth_mib,
        };
        Ok(MeteredRun { cost, idle_ms: idle_cpu / idle_elapsed * elapsed * 1000.0 })
    }
}

/// Returns the number of HTTP requests that the contacted node has completed, except long polls.
fn count_requests(installation: &Installation) -> anyhow::Result<f64> {
    let metrics = installation.request("GET /metrics", ADMIN)?;
    let lines = metrics.lines().filter(|line| line.starts_with("quorate_requests_total{"));
    let counted = lines.filter(|line| !line.contains("\"Listen\""));
    Ok(counted.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}
