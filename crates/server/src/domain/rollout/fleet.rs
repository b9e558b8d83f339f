//! A seeded simulation of fleets under a rollout, on a virtual clock. It runs the real join of
//! channels into processes, the selection, the gates and the decisions. It replaces the clients, the
//! nodes' records and the storage.
//!
//! 1. A [`scenario`] drives the [`pods`], whose processes each use an [`sdk`].
//! 2. The [`nodes`] record the SDKs' requests as [`channels`], and know nothing about pods.
//! 3. A [`survey`] joins the channels. The gates and [`doctor`] get its result in [`reports`].
//!
//! `QUORATE_FLEET_SEEDS=A..B` selects other seeds. `QUORATE_FLEET_SEED=N` prints the samples of one.

mod channels;
mod doctor;
mod grpc_sdk;
mod http_sdk;
mod items;
mod nodes;
mod pods;
mod record;
mod reports;
mod scenario;
mod sdk;
mod survey;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use quorate_core::time::{MonotonicTime, Revision};

use self::pods::SimulatedFleet;
use self::scenario::{
    BackgroundEvent, FleetChange, FleetRandom, FleetScenario, OBSERVED_SINCE, START,
};
use super::decision::DecisionContext;
use super::gates::baseline::StepBaseline;
use super::gates::external::{CountingMode, measure_status};
use super::gates::probe::{self, ProbeOutcome};
use super::gates::report::GateCode;
use super::gates::runner::{EXTERNAL_INTERVALS, PROBE_INTERVALS};
use super::progress::{RolloutState, Transition};
use super::record::Rollout;
use super::selection::{SelectionContext, select};
use super::storage::StoredRollout;
use super::update::{DecidedTransition, RolloutUpdate};
use super::watch::{StepWatch, WatchAction};
use crate::domain::policy::strategy::Strategy;
use crate::domain::policy::strategy::gate_spec::GateSpec;
use crate::domain::policy::strategy::timing::RolloutTiming;

const INTERVAL: u64 = 5;
const TIMING: RolloutTiming = RolloutTiming { interval: Duration::from_secs(INTERVAL) };
/// The promised seconds from a client's receipt of a fatal change to the rollback.
const ROLLBACK_SECONDS: u64 = 45;
/// The time at which a run stops, three hours after the start of its rollout.
const END: u64 = START + 3 * 3600;

/// One rollout of the strategy `standard`.
struct FleetRun {
    fleet: SimulatedFleet,
    stored: StoredRollout,
    baseline: StepBaseline,
    watch: Option<StepWatch>,
    /// The number of samples that the watch has taken.
    samples: u32,
    failed_probes: usize,
    is_traced: bool,
}

/// The end of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FleetOutcome {
    Completed,
    /// It completed, and no gate could have seen the harm.
    Unobservable,
    /// The same, but `doctor` named the change during the next deployment.
    Diagnosed,
    /// `doctor` reported a problem in a healthy fleet.
    FalseAlarm,
    Paused,
    RolledBack,
    /// Clients exited, and the rollback came too late or after the first step.
    RolledBackLate,
    /// It was still running at [`END`].
    Unfinished,
}

impl FleetRun {
    fn new(seed: u64, is_traced: bool) -> Self {
        let mut random = FleetRandom(seed);
        let scenario = FleetScenario::new(&mut random);
        let mut strategy = Strategy::standard();
        let gate = GateSpec::Http { endpoint: "metric".to_owned(), path: String::new() };
        strategy.gates.extend(scenario.has_metric_gate.then_some(gate));
        let gate = GateSpec::Probe { path: String::new(), port: Some(80) };
        strategy.gates.extend(scenario.has_probe_gate.then_some(gate));
        let rollout = Rollout {
            id: seed,
            created: START * 1000,
            namespace: items::NAMESPACE.to_owned(),
            strategy,
            ..Rollout::default()
        };
        Self {
            fleet: SimulatedFleet::new(scenario, random, OBSERVED_SINCE),
            stored: StoredRollout { rollout, revision: Revision(1), phase_revision: Revision(1) },
            baseline: StepBaseline::default(),
            watch: None,
            samples: 0,
            failed_probes: 0,
            is_traced,
        }
    }

    fn commit(&mut self, decided: DecidedTransition) {
        let update = RolloutUpdate::new(&self.stored, "", self.fleet.now * 1000);
        let update = update.decided(decided).unwrap();
        let after = update.after;
        let baseline = update.baseline;
        self.stored.rollout = after;
        self.fleet.change_rule();
        if let Some(baseline) = baseline {
            let watch = StepWatch::new(&self.stored.rollout, baseline.clone(), self.watch.take());
            self.baseline = baseline;
            self.watch = Some(watch);
            self.samples = 0;
        }
    }

    fn select(&mut self, step: usize) -> Option<DecidedTransition> {
        let sample = &self.fleet.sample(TIMING.interval);
        let rollout = &self.stored.rollout;
        let context = SelectionContext { sample, earlier: &self.baseline };
        DecidedTransition::select(rollout, step, select(rollout, step, context).unwrap())
    }

    /// Samples the gates and decides, as the controller does once per interval.
    fn check(&mut self) -> Option<DecidedTransition> {
        let rollout = &self.stored.rollout;
        let now = self.fleet.now;
        if rollout.progress.state == RolloutState::Pending {
            return self.select(1);
        }
        let watch =
            self.watch.get_or_insert_with(|| StepWatch::new(rollout, self.baseline.clone(), None));
        let mut report =
            watch.record(rollout, &rollout.rule(), self.fleet.sample(TIMING.interval), now * 1000);
        for (spec, gate) in &mut watch.monitor.external {
            if let GateSpec::Probe { port, .. } = spec {
                if self.samples.is_multiple_of(PROBE_INTERVALS) {
                    let plan = probe::plan(
                        &watch.monitor.listening,
                        &rollout.rule(),
                        *port,
                        CountingMode::Step,
                    );
                    let outcomes: Vec<_> =
                        plan.targets.iter().map(|it| self.fleet.probe(&it.ip)).collect();
                    self.failed_probes +=
                        outcomes.iter().filter(|it| **it != ProbeOutcome::Healthy).count();
                    gate.record(probe::measure(&plan, &outcomes));
                }
                continue;
            }
            let is_flapping = self.fleet.scenario.change == FleetChange::FlappingMetric;
            let is_bad =
                is_flapping && (now + rollout.id) % 90 < 60 || self.fleet.random.percent(1);
            if self.samples.is_multiple_of(EXTERNAL_INTERVALS) {
                gate.record(measure_status(if is_bad { 500 } else { 200 }));
            }
        }
        self.samples += 1;
        watch.monitor.add_external(&mut report);
        if self.is_traced {
            let messages: Vec<_> = report.gates.iter().map(|gate| &gate.message).collect();
            println!("{now} step {} {messages:?} add {:?}", rollout.progress.step, report.refill);
        }
        let date = now * 1000;
        let now = MonotonicTime(now * 1000);
        let context = DecisionContext { date, now, cluster: 0, is_frozen: false, timing: TIMING };
        match watch.decide(rollout, Some(&report), &context) {
            WatchAction::Wait => None,
            WatchAction::Select(step) => self.select(step),
            WatchAction::StartBake => {
                Some(DecidedTransition::new(Transition::StartBake(now), None))
            }
            WatchAction::Commit(decided) => Some(*decided),
        }
    }

    /// Runs until the rollout ends or pauses. For a harmful change, a person resumes the pause that
    /// precedes a shared address, because the gates have had nothing to observe.
    fn run(&mut self) -> FleetOutcome {
        let change = self.fleet.scenario.change;
        let mut rule = self.stored.rollout.rule();
        loop {
            self.fleet.tick(&rule);
            if self.fleet.now >= END {
                return FleetOutcome::Unfinished;
            }
            if change == FleetChange::Harmless
                && self.fleet.now.is_multiple_of(30)
                && self.fleet.has_false_alarm()
            {
                return FleetOutcome::FalseAlarm;
            }
            if self.fleet.has_lost_leader(3) {
                self.watch = None;
            } else if self.fleet.now >= START
                && self.fleet.now.is_multiple_of(INTERVAL)
                && let Some(decided) = self.check()
            {
                self.commit(decided);
                rule = self.stored.rollout.rule();
            }
            let fleet = &self.fleet;
            let rollout = &self.stored.rollout;
            let gate = rollout.cause.as_ref().and_then(|cause| cause.gate.as_ref());
            let is_shared =
                gate.is_some_and(|gate| gate.hold && gate.code == GateCode::EmptyCohort);
            let is_late = matches!(change, FleetChange::Exit | FleetChange::ExitOfOneService)
                && fleet.harmed_at.is_some_and(|at| {
                    fleet.now > at + ROLLBACK_SECONDS || rollout.progress.step > 1
                });
            let is_hidden =
                matches!(change, FleetChange::StartupFailure | FleetChange::StartupHang)
                    && fleet.visible_at.is_none_or(|at| at + INTERVAL > fleet.now);
            let state = rollout.progress.state;
            if state == RolloutState::Paused && is_shared && change != FleetChange::Harmless {
                if fleet.now >= rollout.updated / 1000 + 30 {
                    self.commit(DecidedTransition::new(Transition::Resume { cluster: 0 }, None));
                }
            } else if state == RolloutState::Paused {
                return FleetOutcome::Paused;
            } else if state == RolloutState::RolledBack {
                return if is_late {
                    FleetOutcome::RolledBackLate
                } else {
                    FleetOutcome::RolledBack
                };
            } else if state == RolloutState::Completed {
                let is_hidden = is_hidden || fleet.scenario.is_harm_invisible();
                return match (is_hidden, self.is_reported_afterward()) {
                    (true, true) => FleetOutcome::Diagnosed,
                    (true, false) => FleetOutcome::Unobservable,
                    (false, true) if change == FleetChange::Harmless => FleetOutcome::FalseAlarm,
                    (false, _) => FleetOutcome::Completed,
                };
            }
        }
    }

    /// Deploys a service after the completion. Returns whether `doctor` reports a problem in ten minutes.
    fn is_reported_afterward(&mut self) -> bool {
        let fleet = &mut self.fleet;
        let rule = self.stored.rollout.rule();
        let completed = fleet.now;
        fleet
            .scenario
            .background
            .push((completed + 300, BackgroundEvent::Deploy(fleet.scenario.victim)));
        (0..20).any(|_| {
            (0..30).for_each(|_| fleet.tick(&rule));
            fleet.has_failing_starts(completed)
                || fleet.scenario.change == FleetChange::Harmless && fleet.has_false_alarm()
        })
    }
}

/// The seeds with each change and outcome.
type FleetResults = BTreeMap<(FleetChange, FleetOutcome), Vec<u64>>;

/// Returns the seeds in `QUORATE_FLEET_SEEDS`, if it is set.
fn selected_seeds() -> Option<Range<u64>> {
    let text = std::env::var("QUORATE_FLEET_SEEDS").ok()?;
    let (start, end) = text.split_once("..").expect("a range such as 0..100");
    Some(start.parse().unwrap()..end.parse().unwrap())
}

fn simulate(default_seeds: Range<u64>) -> FleetResults {
    let seeds = selected_seeds().unwrap_or(default_seeds);
    let traced = std::env::var("QUORATE_FLEET_SEED").ok().map(|seed| seed.parse().unwrap());
    let mut results = FleetResults::new();
    for seed in traced.map_or(seeds, |seed| seed..seed + 1) {
        let mut run = FleetRun::new(seed, traced.is_some());
        let outcome = run.run();
        if run.is_traced {
            let fleet = &run.fleet;
            let cause = &run.stored.rollout.cause;
            println!("{:?}\n{} exits; {cause:?}", fleet.scenario, fleet.exits);
        }
        results.entry((run.fleet.scenario.change, outcome)).or_default().push(seed);
    }
    for ((change, outcome), seeds) in &results {
        println!("{change:?} {outcome:?}: {} {:?}", seeds.len(), &seeds[..seeds.len().min(16)]);
    }
    results
}

/// Checks the goals that no seed may miss: every rollout ends or pauses, `doctor` raises no false
/// alarm, and a change that makes clients exit at once is stopped in time.
fn assert_strict_goals(results: &FleetResults) {
    for ((change, outcome), seeds) in results {
        let is_allowed = if matches!(change, FleetChange::Exit | FleetChange::ExitOfOneService) {
            matches!(outcome, FleetOutcome::RolledBack | FleetOutcome::Paused)
        } else {
            !matches!(outcome, FleetOutcome::FalseAlarm | FleetOutcome::Unfinished)
        };
        assert!(is_allowed, "{change:?} ended as {outcome:?} with the seeds {seeds:?}");
    }
}

/// Returns the number of harmful changes with an outcome, or with any.
fn harmful(results: &FleetResults, outcome: Option<FleetOutcome>) -> usize {
    let matching = results.iter().filter(|((change, found), _)| {
        *change != FleetChange::Harmless && outcome.is_none_or(|it| it == *found)
    });
    matching.map(|(_, seeds)| seeds.len()).sum()
}

/// Returns the number of harmless changes with an outcome, or with any.
fn harmless(results: &FleetResults, outcome: Option<FleetOutcome>) -> usize {
    let matching = results.iter().filter(|((change, found), _)| {
        *change == FleetChange::Harmless && outcome.is_none_or(|it| it == *found)
    });
    matching.map(|(_, seeds)| seeds.len()).sum()
}

#[test]
fn gates_stop_harmful_changes_in_a_few_fleets() {
    let results = simulate(0..12);
    assert_strict_goals(&results);
    assert_eq!(harmful(&results, Some(FleetOutcome::Completed)), 0);
    // Seed 6 pauses unless the join links each pod's naming connection to its config connection.
    assert_eq!(harmless(&results, Some(FleetOutcome::Completed)), harmless(&results, None));
}

#[test]
fn job_of_the_same_length_does_not_hide_failed_starts() {
    assert_eq!(FleetRun::new(20_142, false).run(), FleetOutcome::Paused);
}

#[test]
fn deregistered_http_client_is_not_probed() {
    let mut run = FleetRun::new(20_309, false);
    assert_eq!(run.run(), FleetOutcome::Completed);
    assert_eq!(run.failed_probes, 0);
}

#[test]
#[ignore = "simulation: 600 fleets"]
fn gates_meet_their_goals_in_600_fleets() {
    // The rules were tuned on lower seeds.
    let results = simulate(40_000..40_600);
    assert_strict_goals(&results);
    // 2 of the 300 harmful changes complete although their harm is observable.
    assert!(100 * harmful(&results, Some(FleetOutcome::Completed)) < harmful(&results, None));
    let all = harmless(&results, None);
    assert!(100 * harmless(&results, Some(FleetOutcome::RolledBack)) < all);
    assert!(100 * harmless(&results, Some(FleetOutcome::Paused)) < 5 * all);
}
