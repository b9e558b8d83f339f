//! The `fleet` scenario: the memory and CPU of one node that serves a fleet of applications.
//!
//! The applications start, rest, are partly replaced, receive a config change and disconnect. A run
//! has figures only if the server delivered every config and instance list.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use self::layout::Layout;
use self::running::RunningFleet;
use crate::cluster::{Cluster, Kind};
use crate::measure::mebibytes;
use crate::options::Options;
use crate::process::{self, Memory};
use crate::publish::wait_until_idle;
use crate::report::{self, Table};
use crate::sampler::AnonymousPeak;
use crate::summary::{Metric, Summary, Unit};

mod application;
mod layout;
mod running;

/// The server's resource usage during one phase.
struct Phase {
    name: &'static str,
    elapsed: Duration,
    cpu: Duration,
    peak_anonymous_bytes: u64,
    at_end: Memory,
}

impl Phase {
    fn cores(&self) -> f64 {
        self.cpu.as_secs_f64() / self.elapsed.as_secs_f64()
    }
}

/// The results of one run.
struct Run {
    start: Phase,
    rest: Phase,
    deployment: Phase,
    config_change: Phase,
    disconnect: Phase,
    final_rest: Phase,
    peak_bytes: u64,
}

impl Run {
    const fn phases(&self) -> [&Phase; 6] {
        [
            &self.start,
            &self.rest,
            &self.deployment,
            &self.config_change,
            &self.disconnect,
            &self.final_rest,
        ]
    }

    fn peak_anonymous_bytes(&self) -> u64 {
        self.phases().iter().map(|it| it.peak_anonymous_bytes).max().unwrap_or(0)
    }

    fn print(&self, title: &str) {
        let mut table = Table::new(&[
            "phase",
            "seconds",
            "cores",
            "CPU s",
            "peak anonymous MiB",
            "last anonymous MiB",
            "last RSS MiB",
        ]);
        for phase in self.phases() {
            table.row(vec![
                phase.name.to_owned(),
                format!("{:.1}", phase.elapsed.as_secs_f64()),
                format!("{:.3}", phase.cores()),
                format!("{:.2}", phase.cpu.as_secs_f64()),
                format!("{:.1}", mebibytes(phase.peak_anonymous_bytes)),
                format!("{:.1}", mebibytes(phase.at_end.anonymous_bytes)),
                format!("{:.1}", mebibytes(phase.at_end.resident_bytes)),
            ]);
        }
        let peak = mebibytes(self.peak_bytes);
        table.print(&format!("{title}: everything delivered, peak RSS {peak:.1} MiB"));
    }
}

/// One row of the summary.
struct Row {
    name: &'static str,
    unit: Unit,
    is_charted: bool,
    value: fn(&Run) -> f64,
}

impl Row {
    const fn new(name: &'static str, unit: Unit, value: fn(&Run) -> f64) -> Self {
        Self { name, unit, is_charted: false, value }
    }

    const fn charted(self) -> Self {
        Self { is_charted: true, ..self }
    }
}

/// The phases whose length depends on the server show CPU time, and the others show cores.
const ROWS: [Row; 8] = [
    Row::new("peak memory", Unit::Mebibytes, |it| mebibytes(it.peak_bytes)).charted(),
    Row::new("peak anonymous memory", Unit::Mebibytes, |it| mebibytes(it.peak_anonymous_bytes())),
    Row::new("CPU of the start", Unit::Seconds, |it| it.start.cpu.as_secs_f64()),
    Row::new("CPU at rest", Unit::Cores, |it| it.rest.cores()).charted(),
    Row::new("CPU in a deployment", Unit::Cores, |it| it.deployment.cores()).charted(),
    Row::new("CPU of a config change", Unit::Seconds, |it| it.config_change.cpu.as_secs_f64()),
    Row::new("CPU of the disconnect", Unit::Seconds, |it| it.disconnect.cpu.as_secs_f64()),
    Row::new("CPU after the disconnect", Unit::Cores, |it| it.final_rest.cores()),
];

pub(crate) fn run(options: &Options, open_files: usize) -> anyhow::Result<()> {
    let mut summary = Summary::default();
    measure_all(options, open_files, &mut summary)?;
    summary.print();
    Ok(())
}

/// Runs the fleet against one system at a time, for each round and each of `--addresses`.
pub(crate) fn measure_all(
    options: &Options,
    open_files: usize,
    summary: &mut Summary,
) -> anyhow::Result<()> {
    for (index, &addresses) in options.fleet.addresses.iter().enumerate() {
        let layout = Layout::new(addresses, options)?;
        process::check_connection_limits(2 * layout.clients, 2 * layout.clients, open_files)?;
        let name = format!("Fleet, {}", addresses.name());
        if !options.includes_workload(&name) {
            continue;
        }
        for round in 1..=options.rounds {
            for kind in options.select(&[Kind::Quorate, Kind::Rnacos, Kind::Nacos]) {
                let title = format!("{name}, {}, round {round}", kind.name());
                let run = match Cluster::start(kind, 1, options) {
                    Ok(cluster) => measure(&cluster, layout, &title, options),
                    Err(error) => {
                        report::skip(kind, &error);
                        continue;
                    }
                };
                match &run {
                    Ok(run) => run.print(&title),
                    Err(error) => report::failure(kind, error),
                }
                for row in &ROWS {
                    let name = format!("{name}: {}", row.name);
                    let is_charted = row.is_charted && index == 0;
                    let metric = Metric { name, unit: row.unit, is_charted };
                    summary.record(&metric, kind, run.as_ref().map(row.value));
                }
            }
        }
    }
    Ok(())
}

fn measure(
    cluster: &Cluster,
    layout: Layout,
    title: &str,
    options: &Options,
) -> anyhow::Result<Run> {
    let pid = cluster.first_pid().context("--nacos-pid is not set")?;
    let announce = |name: &str| report::timed_progress(&format!("{title}: pid {pid}, {name}"));
    announce("publishing the configs");
    let mut fleet = RunningFleet::prepare(layout, cluster.grpc_address(0)?, options.threads)?;
    wait_until_idle(std::slice::from_ref(cluster));

    let phase = |name: &'static str, action: &mut dyn FnMut() -> anyhow::Result<()>| {
        announce(name);
        measure_phase(pid, name, action).with_context(|| format!("phase \"{name}\""))
    };
    let sizes = &options.fleet;
    let mut pause = || {
        std::thread::sleep(Duration::from_secs(sizes.rest_seconds));
        Ok(())
    };
    let start = phase("start", &mut || fleet.start())?;
    let rest = phase("rest", &mut pause)?;
    let churn = Duration::from_secs(sizes.churn_seconds);
    let deployment = phase("deployment", &mut || fleet.deploy(churn, sizes.churn_percent))?;
    fleet.await_deliveries().context("after the deployment")?;
    let config_change = phase("config change", &mut || fleet.change_config())?;
    let disconnect = phase("disconnect", &mut || fleet.disconnect())?;
    let final_rest = phase("final rest", &mut pause)?;
    let peak_bytes = process::peak_bytes(pid)?;
    Ok(Run { start, rest, deployment, config_change, disconnect, final_rest, peak_bytes })
}

fn measure_phase(
    pid: u32,
    name: &'static str,
    action: &mut dyn FnMut() -> anyhow::Result<()>,
) -> anyhow::Result<Phase> {
    let peak = AnonymousPeak::watch(pid);
    let cpu_before = process::cpu_time(pid)?;
    let started = Instant::now();
    action()?;
    Ok(Phase {
        name,
        elapsed: started.elapsed(),
        cpu: process::cpu_time(pid)? - cpu_before,
        peak_anonymous_bytes: peak.finish()?,
        at_end: process::memory(pid)?,
    })
}
