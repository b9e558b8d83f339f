//! Tests of step selection and of the controller's decisions.

use std::time::Duration;

use quorate_core::time::MonotonicTime;

use super::decision::{
    DecisionContext, MAX_ACTIVE, SampleHistory, SampleSummary, SampleVerdict, StartConditions,
    StartDecision, StepDecision, WaitReason, decide_start, decide_step,
};
use super::progress::{CohortSelection, PauseReason, RolloutProgress, RolloutState, Transition};
use crate::domain::policy::strategy::step::{OnUnknown, RolloutStep, StepSelector, cohort_rule};
use crate::domain::policy::strategy::timing::RolloutTiming;

const INTERVAL_MS: u64 = 5000;
const BAKE_MS: u64 = 60_000;
const PASS: SampleSummary =
    SampleSummary { verdict: SampleVerdict::Pass, is_delivered: true, has_listeners: true };
const UNKNOWN: SampleSummary =
    SampleSummary { verdict: SampleVerdict::Unknown, is_delivered: false, has_listeners: true };
const FAIL: SampleSummary = SampleSummary { verdict: SampleVerdict::Fail, ..UNKNOWN };

fn decision_context() -> DecisionContext {
    let timing = RolloutTiming { interval: Duration::from_millis(INTERVAL_MS) };
    DecisionContext { date: 1000, now: MonotonicTime(0), cluster: 0, is_frozen: false, timing }
}

/// A rollout of two steps in its first step.
struct Scenario {
    steps: Vec<RolloutStep>,
    on_unknown: OnUnknown,
    progress: RolloutProgress,
    samples: SampleHistory,
    context: DecisionContext,
}

impl Scenario {
    fn with_cohort(clients: usize) -> Self {
        let step = |selector| RolloutStep { selector, bake_ms: BAKE_MS, manual: false };
        let mut scenario = Self {
            steps: vec![step(StepSelector::Count(1)), step(StepSelector::Percent(100))],
            on_unknown: OnUnknown::Pause,
            progress: RolloutProgress::default(),
            samples: SampleHistory::default(),
            context: decision_context(),
        };
        scenario.apply(Transition::Step(CohortSelection { threshold: Some(7), clients }));
        scenario
    }

    fn apply(&mut self, transition: Transition) {
        self.progress = self.progress.after(transition, self.steps.len()).unwrap();
    }

    fn tick(&mut self, sample: SampleSummary) -> StepDecision {
        self.context.now.0 += INTERVAL_MS;
        self.samples.record(&self.progress, sample, self.context.now);
        decide_step(&self.progress, &self.steps, self.on_unknown, &self.samples, &self.context)
    }

    /// Repeats `samples` until the decision is not to wait. Returns it and the number of samples.
    fn run(&mut self, samples: &[SampleSummary]) -> (StepDecision, usize) {
        let decisions = samples.iter().cycle().take(1000).map(|sample| self.tick(*sample));
        let mut decisions = decisions.zip(1..);
        decisions.find(|(it, _)| *it != StepDecision::Wait).unwrap_or((StepDecision::Wait, 0))
    }

    /// Resumes as a person, which takes a new selection.
    fn resume(&mut self) {
        let cohort = self.progress.cohort;
        self.apply(Transition::Resume { cluster: 0 });
        assert_eq!(self.tick(PASS), StepDecision::Reselect);
        self.apply(Transition::Reselect(cohort));
    }

    fn start_bake(&mut self) {
        assert_eq!(self.tick(PASS), StepDecision::StartBake);
        self.apply(Transition::StartBake(self.context.now));
    }
}

#[test]
fn threshold_selects_exact_share_in_every_rollout() {
    for (selector, clients, expected) in [
        (StepSelector::Percent(10), 5, 1),
        (StepSelector::Percent(25), 20, 5),
        (StepSelector::Percent(26), 20, 6),
        (StepSelector::Count(1), 20, 1),
        (StepSelector::Count(9), 3, 3),
        (StepSelector::Count(1), 0, 0),
    ] {
        let addresses: Vec<String> = (0..clients).map(|it| format!("10.0.0.{it}")).collect();
        for id in 1..50 {
            let threshold = selector.threshold(id, None, addresses.iter().map(String::as_str));
            let rule = cohort_rule(id, &[], 0, threshold, &[]);
            let selected = addresses.iter().filter(|it| rule.selects_address(it)).count();
            assert_eq!(selected, expected, "{selector:?} of {clients} in rollout {id}");
        }
    }
}

#[test]
fn threshold_never_decreases_and_ends_at_all_clients() {
    let high = Some(u64::MAX - 1);
    assert_eq!(StepSelector::Count(1).threshold(1, high, ["a", "b"].into_iter()), high);
    assert_eq!(StepSelector::Percent(100).threshold(1, None, [].into_iter()), Some(u64::MAX));
}

#[test]
fn step_ends_after_bake_time_counted_from_delivery() {
    let mut rollout = Scenario::with_cohort(1);
    (0..20).for_each(|_| assert_eq!(rollout.tick(UNKNOWN), StepDecision::Wait));
    rollout.start_bake();
    assert_eq!(rollout.run(&[PASS]), (StepDecision::Advance, 12));
    rollout.apply(Transition::Step(CohortSelection { threshold: None, clients: 4 }));
    assert_eq!(rollout.progress.cohort.threshold, Some(7));
    rollout.start_bake();
    assert_eq!(rollout.run(&[PASS]), (StepDecision::Complete, 12));
}

#[test]
fn new_leader_needs_six_passing_samples() {
    let mut rollout = Scenario::with_cohort(1);
    rollout.start_bake();
    rollout.context.now.0 += BAKE_MS;
    rollout.samples = SampleHistory::default();
    assert_eq!(rollout.run(&[PASS]), (StepDecision::Advance, 6));
}

#[test]
fn undecided_gates_time_out_even_if_they_flap() {
    for (on_unknown, expected) in [
        (OnUnknown::Pause, StepDecision::Pause(PauseReason::GateUnknown)),
        (OnUnknown::Rollback, StepDecision::RollBack),
    ] {
        for samples in [&[UNKNOWN][..], &[PASS, PASS, UNKNOWN]] {
            let mut rollout = Scenario { on_unknown, ..Scenario::with_cohort(1) };
            rollout.apply(Transition::StartBake(MonotonicTime(0)));
            let (decision, count) = rollout.run(samples);
            assert!(decision == expected && (61..=63).contains(&count), "{decision:?} {count}");
        }
    }
}

#[test]
fn paused_rollout_never_advances_but_rolls_back() {
    let mut rollout = Scenario::with_cohort(1);
    rollout.start_bake();
    rollout.apply(Transition::Pause(PauseReason::User));
    assert_eq!(rollout.run(&[PASS]).0, StepDecision::Wait);
    assert_eq!(rollout.tick(FAIL), StepDecision::RollBack);
    rollout.resume();
    rollout.start_bake();
    assert_eq!(rollout.run(&[PASS]), (StepDecision::Advance, 12), "the bake time restarts");
}

#[test]
fn freeze_and_manual_step_each_pause_once() {
    let mut rollout = Scenario::with_cohort(1);
    rollout.steps[0].manual = true;
    rollout.context.is_frozen = true;
    assert_eq!(rollout.tick(PASS), StepDecision::Pause(PauseReason::Freeze));
    rollout.apply(Transition::Pause(PauseReason::Freeze));
    assert_eq!(rollout.tick(PASS), StepDecision::Wait);
    rollout.context.is_frozen = false;
    assert_eq!(rollout.tick(PASS), StepDecision::Resume);
    rollout.apply(Transition::Resume { cluster: 0 });
    assert_eq!(rollout.tick(PASS), StepDecision::Pause(PauseReason::ManualStep));
    rollout.apply(Transition::Pause(PauseReason::ManualStep));
    rollout.resume();
    rollout.start_bake();
}

#[test]
fn step_without_clients_is_selected_again() {
    assert_eq!(Scenario::with_cohort(0).tick(UNKNOWN), StepDecision::Reselect);
    assert_eq!(Scenario::with_cohort(1).tick(UNKNOWN), StepDecision::Wait);
}

#[test]
fn restored_cluster_ignores_gates_until_resumed() {
    let mut rollout = Scenario::with_cohort(1);
    rollout.context.cluster = 2;
    assert_eq!(rollout.tick(FAIL), StepDecision::Pause(PauseReason::Restored));
    rollout.apply(Transition::Pause(PauseReason::Restored));
    assert_eq!(rollout.tick(FAIL), StepDecision::Wait);
    rollout.apply(Transition::Resume { cluster: 2 });
    assert_eq!(rollout.tick(UNKNOWN), StepDecision::Reselect);
}

#[test]
fn terminal_state_allows_no_transition() {
    let cohort = CohortSelection::default();
    let others = [
        Transition::Step(cohort),
        Transition::Reselect(cohort),
        Transition::StartBake(MonotonicTime(0)),
        Transition::Pause(PauseReason::User),
        Transition::Resume { cluster: 1 },
    ];
    for state in RolloutState::ALL.into_iter().filter(|state| state.has_ended()) {
        let progress = RolloutProgress { state, ..RolloutProgress::default() };
        for transition in RolloutState::ALL.map(Transition::End).into_iter().chain(others) {
            assert_eq!(progress.after(transition, 2), None, "{state} {transition:?}");
        }
    }
}

#[test]
fn pending_rollout_starts_only_when_ready() {
    let ready = StartConditions {
        not_before: Some(1000),
        not_after: 1000,
        is_approved: true,
        is_staged: true,
        active: MAX_ACTIVE - 1,
    };
    let full = StartConditions { active: MAX_ACTIVE, ..ready };
    let now = decision_context();
    let wait = StartDecision::Wait;
    for (conditions, context, expected) in [
        (ready, now, StartDecision::Start),
        (ready, DecisionContext { date: 999, ..now }, wait(WaitReason::Schedule)),
        (ready, DecisionContext { date: 1001, ..now }, StartDecision::Expire),
        (ready, DecisionContext { is_frozen: true, ..now }, wait(WaitReason::Freeze)),
        (ready, DecisionContext { cluster: 2, ..now }, wait(WaitReason::Restored)),
        (StartConditions { is_approved: false, ..ready }, now, wait(WaitReason::Approvals)),
        (full, now, wait(WaitReason::Capacity)),
        (StartConditions { is_staged: false, ..full }, now, StartDecision::Start),
    ] {
        assert_eq!(decide_start(&RolloutProgress::default(), &conditions, &context), expected);
    }
}
