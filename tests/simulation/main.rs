//! Deterministic simulation of a cluster on one thread, with a simulated network, disk and clock.
//! One seed determines a whole run. See README.md in this directory.
//!
//! `QUORATE_SIM_SEEDS=1..1001` overrides the default seeds. `QUORATE_SIM_SEED=7` runs one seed and
//! prints the end of its trace. `QUORATE_SIM_TRACE=file` saves the full trace.

#![cfg(test)]

mod client;
mod discovery;
mod disk;
mod encryption;
mod environment;
mod full_restart;
mod history;
mod host;
mod instance_transfer;
mod instances;
mod invariant;
mod listener;
mod locks;
mod nemesis;
mod network;
mod plan;
mod random;
mod regression_seeds;
mod rollouts;
mod run;
mod scheduler;
mod stream;
mod trace;
mod world;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::plan::Fault;
use crate::run::Report;

/// Seeds that run by default.
const DEFAULT_SEEDS: std::ops::Range<u64> = 1..5;
/// Additional seeds of the `seeds` tier.
const STANDARD_SEEDS: std::ops::Range<u64> = 5..25;
/// Additional seeds of the `simulation` tier.
const EXTENDED_SEEDS: std::ops::Range<u64> = 25..201;
/// Number of failures after which no more seeds are started.
const MAX_FAILURES: usize = 3;

#[test]
fn invariants_hold_for_default_seeds() {
    let (seeds, is_single_seed) = match (env_var("QUORATE_SIM_SEED"), env_var("QUORATE_SIM_SEEDS"))
    {
        (Some(one), _) => {
            let seed: u64 = one.parse().expect("QUORATE_SIM_SEED is a number");
            (seed..seed + 1, true)
        }
        (None, Some(range)) => {
            let (from, to) = range.split_once("..").expect("QUORATE_SIM_SEEDS is FROM..TO");
            let number = |text: &str| text.parse().expect("a seed is a number");
            (number(from)..number(to), false)
        }
        (None, None) => (DEFAULT_SEEDS, false),
    };
    check(seeds, is_single_seed);
}

#[test]
#[ignore = "seeds: runs 20 more seeds"]
fn invariants_hold_for_standard_seeds() {
    check(STANDARD_SEEDS, false);
}

#[test]
#[ignore = "simulation: runs the additional seeds"]
fn invariants_hold_for_extended_seeds() {
    check(EXTENDED_SEEDS, false);
}

#[test]
#[ignore = "seeds: runs several seeds"]
fn invariants_hold_with_encryption_and_key_rotation() {
    check(plan::encrypted(1..5), false);
    let seed = plan::encrypted(3..4).start;
    assert_eq!(run::run(seed).hash, run::run(seed).hash, "seed {seed} is not deterministic");
}

#[test]
#[ignore = "simulation: runs more seeds and the dedicated seeds with encryption"]
fn invariants_hold_with_encryption_for_extended_seeds() {
    check(plan::encrypted(5..61), false);
    for fault in
        [Fault::HalfNamed, Fault::FullLeader, Fault::Overruled, Fault::LostDisk, Fault::LostEntries]
    {
        check(plan::encrypted(plan::dedicated_seeds(fault)), false);
    }
    check(plan::encrypted(plan::FIRST_ROLLOUT_SEED..plan::FIRST_ROLLOUT_SEED + 4), false);
}

/// Runs the seeds and prints the failures. With `is_single_seed`, also prints the trace of a passing run.
fn check(seeds: std::ops::Range<u64>, is_single_seed: bool) {
    run::record_panics();
    let begin = Instant::now();
    let reports = run_all(seeds);
    let simulated: Duration = reports.iter().map(|report| report.simulated).sum();
    let sum = |field: fn(&Report) -> u64| reports.iter().map(field).sum::<u64>();
    println!(
        "{} seeds, {:.2} simulated hours in {:.0} s: {} operations, {} acknowledged writes, {} \
         replica states compared, {} lines of trace",
        reports.len(),
        simulated.as_secs_f64() / 3600.0,
        begin.elapsed().as_secs_f64(),
        sum(|it| it.operations as u64),
        sum(|it| it.acknowledged as u64),
        sum(|it| it.compared),
        sum(|it| it.hash.1),
    );
    let mut exceptions = BTreeMap::<&str, usize>::new();
    for (name, count) in reports.iter().flat_map(|report| &report.exceptions) {
        *exceptions.entry(name).or_default() += count;
    }
    if !exceptions.is_empty() {
        println!("running instances lost under documented exceptions: {exceptions:?}");
    }
    let failed: Vec<_> = reports.iter().filter(|report| report.failure.is_some()).collect();
    for report in &failed {
        println!(
            "seed {} failed, trace {:016x}:\n{}\n{}\nto reproduce: QUORATE_SIM_SEED={} cargo test -p \
             quorate-server --test simulation _hold_",
            report.seed,
            report.hash.0,
            report.tail,
            report.failure.as_deref().unwrap_or_default(),
            report.seed,
        );
    }
    if is_single_seed {
        for report in &reports {
            println!("{}\nseed {} trace {:016x}", report.tail, report.seed, report.hash.0);
        }
    }
    let numbers: Vec<_> = failed.iter().map(|report| report.seed).collect();
    assert!(failed.is_empty(), "invariants violated with seeds {numbers:?}");
    // Guard against runs that pass because almost nothing was written.
    let is_slow = |report: &Report| !plan::Plan::new(report.seed).environment.step().is_zero();
    let is_busy = |report: &&Report| report.acknowledged >= if is_slow(report) { 5 } else { 20 };
    let busy = reports.iter().filter(is_busy).count();
    assert!(busy * 10 >= reports.len() * 9, "only {busy} runs had enough acknowledged writes");
}

/// Runs the seeds in parallel, with one thread per CPU and each run on a single thread.
fn run_all(seeds: std::ops::Range<u64>) -> Vec<Report> {
    let next = AtomicU64::new(seeds.start);
    let reports: Mutex<Vec<Report>> = Mutex::default();
    let failures =
        || reports.lock().expect("no panic").iter().filter(|it| it.failure.is_some()).count();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || failures() >= MAX_FAILURES {
                        return;
                    }
                    let report = run::run(seed);
                    if let Some(failure) = &report.failure {
                        let line = failure.lines().next().unwrap_or_default();
                        println!("seed {seed}: {line}");
                    }
                    reports.lock().expect("no panic").push(report);
                }
            });
        }
    });
    let mut reports = reports.into_inner().expect("no panic");
    reports.sort_by_key(|report| report.seed);
    reports
}

#[test]
#[ignore = "seeds: runs several seeds"]
fn registry_converges_under_instance_churn() {
    run::record_panics();
    for seed in 1..3 {
        let report = run::run(plan::FIRST_CHURN_SEED + seed);
        assert_eq!(report.failure, None, "seed {}", report.seed);
    }
}

#[test]
#[ignore = "seeds: runs several seeds"]
fn rollouts_stay_consistent_under_partitions_and_clock_jumps() {
    check(plan::FIRST_ROLLOUT_SEED..plan::FIRST_ROLLOUT_SEED + 4, false);
}

#[test]
#[ignore = "simulation: runs additional seeds with rollouts"]
fn rollouts_stay_consistent_for_extended_seeds() {
    check(plan::FIRST_ROLLOUT_SEED + 4..plan::FIRST_ROLLOUT_SEED + 20, false);
}

#[test]
#[ignore = "seeds: runs several seeds"]
fn simulation_is_deterministic_for_same_seed() {
    for seed in [3, 7, 11, 19, discovery::scenario::FIRST_RANDOM_SEED] {
        let (one, other) = (run::run(seed), run::run(seed));
        assert!(one.hash.1 > 500, "seed {seed} produced only {} trace lines", one.hash.1);
        assert_eq!(one.hash, other.hash, "seed {seed} is not deterministic");
    }
    assert_ne!(run::run(3).hash, run::run(4).hash);
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok()
}
