//! The leader's decisions on one running or paused rollout. They depend only on the samples and the
//! context that the caller supplies, so the fleet simulation runs them on a virtual clock.

use std::collections::BTreeSet;

use quorate_core::model::gray::RolloutRule;

use super::address_phrase::AddressPhrase;
use super::decision::{
    DecisionContext, SampleHistory, SampleSummary, SampleVerdict, StepDecision, decide_step,
};
use super::gates::baseline::StepBaseline;
use super::gates::external::CountingMode;
use super::gates::monitor::{GateMonitor, WatchedStep};
use super::gates::report::{GateCode, GateReport, GateResult, GateStatus};
use super::gates::sample::ClientSample;
use super::progress::{CohortSelection, PauseReason, RolloutState, Transition};
use super::record::{CauseCode, Rollout, RolloutCause, RolloutWaiver};
use super::selection::{MAX_SELECTED, spares_whole_applications};
use super::update::DecidedTransition;
use crate::domain::policy::strategy::step::OnUnknown;

/// Maximum number of times that the gates restart the bake time of one step.
const MAX_REFILLS: u32 = 20;

/// The controller's next action.
#[derive(Debug)]
pub(super) enum WatchAction {
    Wait,
    /// Select the clients of this step, which is the current or the next one.
    Select(usize),
    StartBake,
    Commit(Box<DecidedTransition>),
}

/// The leader's measurements of one rollout's current step.
#[derive(Debug)]
pub(super) struct StepWatch {
    pub(super) monitor: GateMonitor,
    samples: SampleHistory,
    refills: u32,
    /// Whether any sample has had a listener.
    has_seen_listeners: bool,
}

impl StepWatch {
    /// Creates the watch of a step. `earlier` is this leader's watch of the previous one.
    pub(super) fn new(rollout: &Rollout, baseline: StepBaseline, earlier: Option<Self>) -> Self {
        let is_waived =
            rollout.progress.step == 1 && rollout.waivers.contains(&RolloutWaiver::FirstCheck);
        let mode = if is_waived { CountingMode::AfterFirstPass } else { CountingMode::Step };
        let mut monitor =
            GateMonitor::new(&rollout.namespace, &rollout.strategy.gates, baseline, mode);
        if let Some(earlier) = earlier {
            monitor.continue_from(earlier.monitor);
        }
        Self { monitor, samples: SampleHistory::default(), refills: 0, has_seen_listeners: false }
    }

    /// Records a sample that was taken under `rule` at the cluster's `date`.
    pub(super) fn record(
        &mut self,
        rollout: &Rollout,
        rule: &RolloutRule,
        sample: ClientSample,
        date: u64,
    ) -> GateReport {
        let number = rollout.progress.step;
        let current = rollout.strategy.steps.get(number.wrapping_sub(1));
        let (selector, bake_ms) = current.map(|it| (&it.selector, it.bake_ms)).unzip();
        let local = |time: u64| time.saturating_add(sample.date).saturating_sub(date);
        let step = WatchedStep {
            rule,
            share: selector.filter(|selector| selector.share_of(0).is_some()),
            spares_whole_applications: spares_whole_applications(rollout, number),
            created_ms: local(rollout.created),
            baking_ms: rollout
                .bake_ends
                .zip(bake_ms)
                .map(|(end, bake)| local(end.saturating_sub(bake))),
        };
        self.monitor.record(sample, step)
    }

    /// Decides on the results of all gates. There are none in a cluster that was restored.
    pub(super) fn decide(
        &mut self,
        rollout: &Rollout,
        report: Option<&GateReport>,
        context: &DecisionContext,
    ) -> WatchAction {
        let Rollout { strategy, progress, .. } = rollout;
        if let Some(report) = report {
            self.has_seen_listeners |= report.clients.total > 0;
            self.samples.record(progress, summarize(report), context.now);
            if report.is_progressing {
                self.samples.restart_timeout(context.now);
            }
        }
        let gate = report.and_then(GateReport::blocking).cloned();
        let decision =
            decide_step(progress, &strategy.steps, strategy.on_unknown, &self.samples, context);
        let is_open = progress.state == RolloutState::Running
            && !matches!(decision, StepDecision::RollBack | StepDecision::Pause(_));
        let is_unheard = gate.as_ref().is_some_and(|gate| gate.code == GateCode::NoListeners);
        let has_timed_out = decision == StepDecision::Pause(PauseReason::GateUnknown);
        let is_waived = is_open && rollout.waivers.contains(&RolloutWaiver::NoListeners);
        let had_clients = rollout.had_clients || progress.cohort.clients > 0;
        let is_approved = has_timed_out && !had_clients && rollout.required_approvals > 0;
        if is_unheard && !self.has_seen_listeners && (is_waived || is_approved) {
            let message = "No client listens to the configurations, so the steps were skipped.";
            let cause = RolloutCause::new(CauseCode::Promoted, message);
            return commit(Transition::End(RolloutState::Completed), Some(cause));
        }
        let is_held = is_open && gate.as_ref().is_some_and(|gate| gate.hold);
        let decision = match strategy.on_unknown {
            OnUnknown::Pause if is_held => StepDecision::Pause(PauseReason::GateUnknown),
            OnUnknown::Rollback if is_held => StepDecision::RollBack,
            OnUnknown::Pause | OnUnknown::Rollback => decision,
        };
        let may_refill = is_open && !is_held && decision != StepDecision::Reselect;
        if let Some(refill) = report.filter(|_| may_refill).and_then(|it| self.refill(rollout, it))
        {
            return refill;
        }
        match decision {
            StepDecision::Wait => WatchAction::Wait,
            StepDecision::Advance => WatchAction::Select(progress.step + 1),
            StepDecision::Reselect => WatchAction::Select(progress.step),
            StepDecision::StartBake => WatchAction::StartBake,
            StepDecision::Complete => WatchAction::Commit(Box::new(DecidedTransition {
                detail: self.monitor.describe_starts(),
                ..DecidedTransition::new(Transition::End(RolloutState::Completed), None)
            })),
            StepDecision::Resume => commit(Transition::Resume { cluster: context.cluster }, None),
            StepDecision::RollBack => {
                commit(Transition::End(RolloutState::RolledBack), gate.map(gate_cause))
            }
            StepDecision::Pause(reason) => {
                commit(Transition::Pause(reason), pause_cause(reason, gate))
            }
        }
    }

    /// Returns the transition that restarts the bake time, if clients have stopped or are added.
    fn refill(&mut self, rollout: &Rollout, report: &GateReport) -> Option<WatchAction> {
        let room = MAX_SELECTED.saturating_sub(rollout.selected.len());
        let added: Vec<_> = report.refill.iter().take(room).cloned().collect();
        if added.is_empty() && report.interrupted.is_empty() || self.refills >= MAX_REFILLS {
            return None;
        }
        self.refills += 1;
        let message = if added.is_empty() {
            let stops =
                AddressPhrase::INTERRUPTED.list(&Vec::from_iter(report.interrupted.clone()));
            format!("The bake time restarts, because clients with the change {stops}")
        } else {
            self.monitor.restart_external();
            let reason = report.blocking().map_or("", |gate| &gate.message);
            format!("{} {reason}", AddressPhrase::ADDED.list(&added))
        };
        // A cohort of 0 would make the leader select again.
        let clients = (report.clients.cohort + added.len()).max(1);
        let cohort = CohortSelection { clients, ..rollout.progress.cohort };
        let selected = [rollout.selected.as_slice(), &added].concat();
        let mut decided = DecidedTransition::new(Transition::Reselect(cohort), None);
        decided.selected = Some(selected);
        decided.detail = message;
        Some(WatchAction::Commit(Box::new(decided)))
    }

    /// Returns the addresses that receive the new content under `rule`.
    pub(super) fn cohort(&self, rule: &RolloutRule) -> BTreeSet<&str> {
        self.monitor.listening.cohort(rule)
    }
}

fn commit(transition: Transition, cause: Option<RolloutCause>) -> WatchAction {
    WatchAction::Commit(Box::new(DecidedTransition::new(transition, cause)))
}

fn summarize(report: &GateReport) -> SampleSummary {
    SampleSummary {
        verdict: match report.status() {
            GateStatus::Pass => SampleVerdict::Pass,
            GateStatus::Unknown => SampleVerdict::Unknown,
            GateStatus::Fail => SampleVerdict::Fail,
        },
        is_delivered: report.is_delivered(),
        has_listeners: report.clients.total > 0,
    }
}

fn gate_cause(gate: GateResult) -> RolloutCause {
    let (code, verb) = match gate.status {
        GateStatus::Fail => (CauseCode::GateFailed, "failed"),
        GateStatus::Unknown | GateStatus::Pass => (CauseCode::GateUnknown, "cannot decide"),
    };
    let message = format!("The {} gate {verb}. {}", gate.kind, gate.message);
    RolloutCause { gate: Some(gate), ..RolloutCause::new(code, message) }
}

fn pause_cause(reason: PauseReason, gate: Option<GateResult>) -> Option<RolloutCause> {
    let (code, message) = match reason {
        PauseReason::GateUnknown => {
            let is_unheard = gate.as_ref().is_some_and(|gate| gate.code == GateCode::NoListeners);
            let mut cause = gate_cause(gate?);
            if is_unheard {
                cause.message += " Resume the rollout to publish the change without steps.";
            }
            return Some(cause);
        }
        PauseReason::User => return None,
        PauseReason::ManualStep => (
            CauseCode::ManualStep,
            "This step is manual. Check the cohort, then resume the rollout.",
        ),
        PauseReason::Freeze => (
            CauseCode::Freeze,
            "The namespace is frozen. The rollout resumes when the freeze ends.",
        ),
        PauseReason::Restored => (
            CauseCode::Restored,
            "The cluster was restored from a backup. Resume or abort the rollout.",
        ),
    };
    Some(RolloutCause::new(code, message))
}
