//! The `poll` scenario: the idle cost of held long polls, and the time for one publish to complete
//! all long polls on its key.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::cluster::{Cluster, Kind};
use crate::control;
use crate::http;
use crate::measure::{median, micros};
use crate::options::Options;
use crate::report::{self, Table, at_most};
use crate::wait;
use crate::waiters::{PollTarget, Waiters};

/// File descriptors reserved for uses other than long polls.
const DESCRIPTOR_MARGIN: usize = 2000;
/// Time for the server to register all long polls after they are sent.
const SETTLE: Duration = Duration::from_secs(2);
/// Number of publishes that are measured with each set of long-polling clients.
const PUBLISHES: u64 = 3;
/// Timeout for sending all long polls, and for receiving all responses.
const TIMEOUT: Duration = Duration::from_secs(60);

const MAX_RSS_KIB: f64 = 10.0;
const MAX_IDLE_CORES: f64 = 0.05;
const MAX_CPU_PER_1000: f64 = 0.02;
const MAX_TIME_RATIO: f64 = 0.5;

/// Runs the idle and fan-out measurements for each system.
pub(crate) fn run(options: &Options, open_files: usize) -> anyhow::Result<()> {
    let max_polls = open_files.saturating_sub(DESCRIPTOR_MARGIN);
    let polls = options.polls.unwrap_or(max_polls).min(max_polls);
    idle_polls_table(polls, options)?;
    fan_out_table(options.waiters.min(max_polls), options)
}

fn selected_systems(options: &Options) -> impl Iterator<Item = Kind> {
    options.select(&[Kind::Quorate, Kind::Rnacos]).into_iter()
}

fn idle_polls_table(polls: usize, options: &Options) -> anyhow::Result<()> {
    let mut table = Table::new(&[
        "system",
        "polls",
        "RSS before MiB",
        "RSS held MiB",
        "KiB per poll",
        "idle cores before",
        "idle cores held",
    ]);
    for kind in selected_systems(options) {
        let cluster = Cluster::start(kind, 3, options);
        match cluster.and_then(|cluster| measure_idle_polls(&cluster, polls, options)) {
            Ok(row) => table.row(row),
            Err(error) => report::skip(kind, &error),
        }
    }
    table.print(
        "poll: held on one of three nodes, each with its own connection and key, 120 s timeout",
    );
    Ok(())
}

fn measure_idle_polls(
    cluster: &Cluster,
    polls: usize,
    options: &Options,
) -> anyhow::Result<Vec<String>> {
    report::progress(&format!("holding {polls} polls on {}", cluster.kind.name()));
    let server = cluster.server(0)?;
    let busy = |length: Duration| -> anyhow::Result<f64> {
        let before = server.cpu()?;
        let started = Instant::now();
        std::thread::sleep(length);
        Ok((server.cpu()? - before).as_secs_f64() / started.elapsed().as_secs_f64())
    };
    let idle_before = busy(options.idle().min(Duration::from_secs(5)))?;
    let before = server.rss()?;
    let target = PollTarget::OwnAbsentKey(cluster.address(0)?);
    let waiters = Waiters::open(target, polls, options.threads)?;
    waiters.arm(0, TIMEOUT)?;
    std::thread::sleep(SETTLE);
    let held = server.rss()?;
    let idle = busy(options.idle())?;
    // The results are valid only if every long poll stayed open.
    let lost = waiters.responses();
    anyhow::ensure!(lost == 0 && waiters.failed() == 0, "{lost} of {polls} polls were not held");
    let ours = cluster.kind == Kind::Quorate;
    let per_poll = held.saturating_sub(before) as f64 / polls as f64 / 1024.0;
    let mib = |bytes: u64| format!("{:.1}", bytes as f64 / f64::from(1 << 20));
    Ok(vec![
        cluster.kind.name().to_owned(),
        polls.to_string(),
        mib(before),
        mib(held),
        at_most(per_poll, 2, ours.then_some(MAX_RSS_KIB)),
        format!("{idle_before:.3}"),
        at_most(idle, 3, ours.then_some(MAX_IDLE_CORES)),
    ])
}

/// The measurements of one publish that completes many long polls.
struct FanOut {
    /// Time from sending the publish to its acknowledgment.
    acknowledged: Duration,
    /// Time from sending the publish to the last long-poll response.
    last: Duration,
    /// CPU time of the node that held the long polls.
    cpu: Duration,
}

fn fan_out_table(waiters: usize, options: &Options) -> anyhow::Result<()> {
    let mut results: Vec<(Kind, Vec<FanOut>)> = Vec::new();
    let mut clusters = Vec::new();
    let bare = [Kind::Echo, Kind::Sends].into_iter().filter(|kind| options.includes_system(*kind));
    for kind in selected_systems(options).chain(bare) {
        match Cluster::start(kind, if kind.is_builtin_baseline() { 1 } else { 3 }, options) {
            Ok(cluster) => {
                clusters.push(cluster);
                results.push((kind, Vec::new()));
            }
            Err(error) => report::skip(kind, &error),
        }
    }
    for round in 0..options.rounds as u64 {
        for (cluster, (_, runs)) in clusters.iter().zip(&mut results) {
            report::progress(&format!("waking {waiters} waiters on {}", cluster.kind.name()));
            match fan_out(cluster, waiters, round * (PUBLISHES + 1), options) {
                Ok(more) => runs.extend(more),
                Err(error) => report::skip(cluster.kind, &error),
            }
        }
    }
    results.retain(|(_, runs)| !runs.is_empty());
    let medians: Vec<(Kind, f64, f64, f64)> = results
        .iter()
        .map(|(kind, runs)| {
            let of = |field: fn(&FanOut) -> Duration| {
                median(runs.iter().map(|run| micros(field(run)) as f64 / 1000.0))
            };
            let thousands = waiters as f64 / 1000.0;
            let cpu_per_1000 = of(|run| run.cpu) / 1000.0 / thousands;
            (*kind, of(|run| run.acknowledged), of(|run| run.last), cpu_per_1000)
        })
        .collect();
    let of = |system| medians.iter().find(|(kind, ..)| *kind == system);
    let (theirs, bare) = (of(Kind::Rnacos), of(Kind::Echo));
    let mut table = Table::new(&[
        "system",
        "waiters",
        "publish acknowledged ms",
        "last response ms",
        "CPU s/1000 responses",
        "time vs r-nacos",
        "CPU vs r-nacos",
        "time vs hyper",
        "CPU vs hyper",
    ]);
    for (kind, acknowledged, last, cpu) in &medians {
        let ours = *kind == Kind::Quorate;
        let part = |other: Option<&(Kind, f64, f64, f64)>, ceiling: Option<f64>| {
            let other = other.filter(|(other, ..)| other != kind);
            let texts = other.map(|(.., time, spent)| {
                [at_most(last / time, 2, ceiling.filter(|_| ours)), format!("{:.2}", cpu / spent)]
            });
            texts.unwrap_or_default()
        };
        let [time, spent] = part(theirs, Some(MAX_TIME_RATIO));
        let [bare_time, bare_spent] = part(bare, None);
        table.row(vec![
            kind.name().to_owned(),
            waiters.to_string(),
            format!("{acknowledged:.2}"),
            format!("{last:.1}"),
            at_most(*cpu, 4, ours.then_some(MAX_CPU_PER_1000)),
            time,
            spent,
            bare_time,
            bare_spent,
        ]);
    }
    table.print("poll: one publish to all waiters of one key on the same node");
    Ok(())
}

/// Starts `count` long-polling clients and measures several publishes to them. The contents are
/// numbered from `first`, so that no round repeats a value.
fn fan_out(
    cluster: &Cluster,
    count: usize,
    first: u64,
    options: &Options,
) -> anyhow::Result<Vec<FanOut>> {
    let address = cluster.address(0)?;
    let server = cluster.server(0)?;
    anyhow::ensure!(
        control::publish(address, PollTarget::SHARED_KEY, &PollTarget::shared_content(first)),
        "the first content was not acknowledged"
    );
    let waiters = Waiters::open(PollTarget::SharedKey { address, first }, count, options.threads)?;
    let mut runs = Vec::new();
    for round in 0..PUBLISHES {
        waiters.arm(round, TIMEOUT)?;
        std::thread::sleep(SETTLE);
        let expected = (round + 1) * count as u64;
        anyhow::ensure!(waiters.responses() == expected - count as u64, "polls were not held");
        let content = PollTarget::shared_content(first + round + 1);
        let request = http::publish(address, PollTarget::SHARED_KEY, &content);
        let before = server.cpu()?;
        let started = Instant::now();
        let response = control::exchange(address, &request, TIMEOUT)?;
        let acknowledged = started.elapsed();
        anyhow::ensure!(
            response == (200, "true".to_owned()),
            "publish returned HTTP {}",
            response.0
        );
        wait::until("the last response", TIMEOUT, || {
            Ok((waiters.responses() + waiters.failed() >= expected).then_some(()))
        })?;
        anyhow::ensure!(waiters.failed() == 0, "{} polls failed", waiters.failed());
        let cpu = server.cpu()? - before;
        let last =
            waiters.last_response().context("no response was received")?.duration_since(started);
        runs.push(FanOut { acknowledged, last, cpu });
    }
    Ok(runs)
}
