//! Measures the cost of one row.
//!
//! The nodes' background work comes in bursts that cost more than a short row. A burst only adds CPU
//! time, so the meter takes the lower quartile of a row's runs, and subtracts the lower quartile of
//! idle periods of the same length.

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
const IDLE_SAMPLES: usize = 1000;
const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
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

/// The CPU time and the elapsed time of consecutive idle periods, in seconds.
pub(super) struct IdleLoad(Vec<(f64, f64)>);

impl IdleLoad {
    fn record(installation: &Installation) -> anyhow::Result<Self> {
        let mut samples = Vec::new();
        let mut previous = CpuReading::take(installation)?;
        for _ in 0..IDLE_SAMPLES {
            std::thread::sleep(IDLE_SAMPLE_INTERVAL);
            let reading = CpuReading::take(installation)?;
            samples.push(reading.since(&previous));
            previous = reading;
        }
        Ok(Self(samples))
    }

    pub(super) fn mean_cores(&self) -> f64 {
        cores(&self.0)
    }

    /// Returns the CPU time that the nodes use in a quiet period of this length, in seconds.
    fn during(&self, seconds: f64) -> f64 {
        let elapsed = self.0.iter().scan(0.0, |total, (_, elapsed)| {
            *total += elapsed;
            Some(*total)
        });
        let length = elapsed.take_while(|total| *total <= seconds).count().max(1);
        lower_quartile(self.0.windows(length).map(cores)) * seconds
    }
}

fn cores(samples: &[(f64, f64)]) -> f64 {
    let cpu: f64 = samples.iter().map(|(cpu, _)| cpu).sum();
    cpu / samples.iter().map(|(_, elapsed)| elapsed).sum::<f64>()
}

fn lower_quartile(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 4).copied().unwrap_or(f64::NAN)
}

pub(super) struct Meter {
    pub(super) idle: IdleLoad,
    /// The number of requests that counting them adds.
    own_requests: f64,
    rounds: u32,
}

impl Meter {
    pub(super) fn calibrate(installation: &Installation, rounds: u32) -> anyhow::Result<Self> {
        let idle = IdleLoad::record(installation)?;
        let requests = count_requests(installation)?;
        let own_requests = count_requests(installation)? - requests;
        Ok(Self { idle, own_requests, rounds })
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
        Ok(Cost {
            server_ms: lower_quartile(runs.iter().map(|it| it.server_ms)),
            cli_ms: lower_quartile(runs.iter().map(|it| it.cli_ms)),
            ..*runs.first().context("no run")?
        })
    }

    fn run_once(
        &self,
        installation: &mut Installation,
        case: &Case<'_>,
        incomplete: &[String],
    ) -> anyhow::Result<Cost> {
        let pid = installation.cluster.first_pid().context("no node")?;
        let requests = count_requests(installation)?;
        let memory = process::memory(pid)?.anonymous_bytes;
        let peak = AnonymousPeak::watch(pid);
        std::thread::sleep(SETTLE);
        let start = CpuReading::take(installation)?;
        let output = installation.run(&case.row.run, case.user, case.row.exit)?;
        std::thread::sleep(SETTLE);
        let (cpu, elapsed) = CpuReading::take(installation)?.since(&start);
        let growth_mib = mebibytes(peak.finish()?.saturating_sub(memory));

        let text = output.stdout + &output.stderr;
        let expected = &case.row.expect;
        ensure!(text.contains(expected), "the output lacks {expected:?}: {}", excerpt(&text));
        for mark in incomplete {
            ensure!(!text.contains(mark), "the result is incomplete: {mark}");
        }
        Ok(Cost {
            server_ms: (cpu - self.idle.during(elapsed)).max(0.0) * 1000.0,
            cli_ms: output.cpu_seconds * 1000.0,
            requests: count_requests(installation)? - requests - self.own_requests,
            growth_mib,
        })
    }
}

/// Returns the number of HTTP requests that the contacted node has completed, except long polls.
fn count_requests(installation: &Installation) -> anyhow::Result<f64> {
    let metrics = installation.request("GET /metrics", ADMIN)?;
    let lines = metrics.lines().filter(|line| line.starts_with("quorate_requests_total{"));
    let counted = lines.filter(|line| !line.contains("\"Listen\""));
    Ok(counted.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}
