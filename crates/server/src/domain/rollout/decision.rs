//! The controller's decisions, as pure functions of a rollout's progress, the time and the gate
//! results.

use std::time::Duration;

use quorate_core::time::MonotonicTime;
use serde::{Deserialize, Serialize};

use super::progress::{PauseReason, RolloutProgress, RolloutState};
use crate::domain::policy::strategy::step::{OnUnknown, RolloutStep};
use crate::domain::policy::strategy::timing::{PASSING_SAMPLES, RolloutTiming};

/// Maximum number of running and paused rollouts in a namespace.
pub(crate) const MAX_ACTIVE: usize = 20;
/// The number of them in the cluster from which each namespace can have only one.
pub(crate) const MAX_CLUSTER_ACTIVE: usize = 200;

/// The conditions outside a rollout on which the decisions depend.
#[derive(Debug, Clone, Copy)]
pub struct DecisionContext {
    /// The cluster's date, in Unix milliseconds.
    pub date: u64,
    pub now: MonotonicTime,
    pub cluster: u64,
    /// Whether a freeze applies to one of the rollout's keys.
    pub is_frozen: bool,
    pub timing: RolloutTiming,
}

/// The conditions under which a pending rollout starts.
#[derive(Debug, Clone, Copy)]
pub struct StartConditions {
    pub not_before: Option<u64>,
    pub not_after: u64,
    pub is_approved: bool,
    pub is_staged: bool,
    /// The number of running and paused rollouts in the namespace, or `MAX_ACTIVE` if it has one
    /// and the cluster is full.
    pub active: usize,
}

/// The reason a pending rollout has not started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum WaitReason {
    Restored,
    Approvals,
    Schedule,
    Freeze,
    /// The namespace has too many active rollouts.
    Capacity,
    /// The external gates have not passed yet.
    Gates,
    /// The leader is about to start the rollout.
    Starting,
}

/// The decision for a pending rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartDecision {
    Wait(WaitReason),
    Expire,
    /// Check the rollout for conflicts and start it.
    Start,
}

/// Decides whether a pending rollout starts.
pub fn decide_start(
    progress: &RolloutProgress,
    conditions: &StartConditions,
    context: &DecisionContext,
) -> StartDecision {
    if context.date > conditions.not_after {
        return StartDecision::Expire;
    }
    StartDecision::Wait(if progress.cluster != context.cluster {
        WaitReason::Restored
    } else if !conditions.is_approved {
        WaitReason::Approvals
    } else if conditions.not_before.is_some_and(|not_before| context.date < not_before) {
        WaitReason::Schedule
    } else if context.is_frozen {
        WaitReason::Freeze
    } else if conditions.is_staged && conditions.active >= MAX_ACTIVE {
        WaitReason::Capacity
    } else {
        return StartDecision::Start;
    })
}

/// The worst result of a rollout's gates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SampleVerdict {
    Pass,
    Unknown,
    Fail,
}

/// The gate results of one sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SampleSummary {
    pub verdict: SampleVerdict,
    /// Whether the cohort has the new content.
    pub is_delivered: bool,
    /// Whether any client listens to the rollout's keys.
    pub has_listeners: bool,
}

/// The samples that this leader has taken of a rollout's current attempt. It is not replicated.
#[derive(Debug, Clone, Copy, Default)]
pub struct SampleHistory {
    attempt: u64,
    latest: Option<SampleSummary>,
    /// The number of consecutive passing samples.
    passes: u32,
    /// The time of the first sample since there were last enough passes. An occasional pass does
    /// not reset it, so gates that keep flapping also time out.
    undecided_since: Option<MonotonicTime>,
}

impl SampleHistory {
    pub fn record(
        &mut self,
        progress: &RolloutProgress,
        sample: SampleSummary,
        now: MonotonicTime,
    ) {
        if self.attempt != progress.attempt {
            *self = Self { attempt: progress.attempt, ..Self::default() };
        }
        self.latest = Some(sample);
        let has_passed = sample.verdict == SampleVerdict::Pass;
        self.passes = if has_passed { self.passes.saturating_add(1) } else { 0 };
        let is_decided = self.passes >= PASSING_SAMPLES;
        self.undecided_since = if is_decided { None } else { self.undecided_since.or(Some(now)) };
    }

    /// Restarts the timeout of undecided gates, because their cause is being resolved.
    pub(crate) fn restart_timeout(&mut self, now: MonotonicTime) {
        self.undecided_since = self.undecided_since.and(Some(now));
    }
}

/// The decision for a running or paused rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepDecision {
    Wait,
    /// Select clients for a step that began without any, or that a person has resumed.
    Reselect,
    StartBake,
    /// Enter the next step.
    Advance,
    Complete,
    Pause(PauseReason),
    Resume,
    RollBack,
}

/// Decides the next transition of a running or paused rollout.
pub fn decide_step(
    progress: &RolloutProgress,
    steps: &[RolloutStep],
    on_unknown: OnUnknown,
    samples: &SampleHistory,
    context: &DecisionContext,
) -> StepDecision {
    let is_running = progress.state == RolloutState::Running;
    let is_paused_by_freeze = progress.pause == Some(PauseReason::Freeze);
    // After a restore, the original clients may not be connected, so gate results are unreliable.
    if progress.cluster != context.cluster {
        let must_pause = is_running || is_paused_by_freeze;
        return if must_pause {
            StepDecision::Pause(PauseReason::Restored)
        } else {
            StepDecision::Wait
        };
    }
    let latest = samples.latest.filter(|_| samples.attempt == progress.attempt);
    let step = progress.step.checked_sub(1).and_then(|index| steps.get(index));
    let (Some(latest), Some(step)) = (latest, step) else { return StepDecision::Wait };
    let has_lasted = |since: u64, duration: Duration| {
        Duration::from_millis(context.now.0.saturating_sub(since)) >= duration
    };
    let timeout = context.timing.unknown_timeout();
    let has_timed_out = latest.verdict == SampleVerdict::Unknown
        && samples.undecided_since.is_some_and(|since| has_lasted(since.0, timeout));
    let has_baked = samples.passes >= PASSING_SAMPLES
        && progress
            .baking_since
            .is_some_and(|it| has_lasted(it, Duration::from_millis(step.bake_ms)));
    if latest.verdict == SampleVerdict::Fail {
        StepDecision::RollBack
    } else if is_paused_by_freeze && !context.is_frozen {
        StepDecision::Resume
    } else if !is_running {
        StepDecision::Wait
    } else if context.is_frozen {
        StepDecision::Pause(PauseReason::Freeze)
    } else if step.manual && progress.confirmed_step < progress.step {
        StepDecision::Pause(PauseReason::ManualStep)
    } else if has_timed_out {
        match on_unknown {
            OnUnknown::Pause => StepDecision::Pause(PauseReason::GateUnknown),
            OnUnknown::Rollback => StepDecision::RollBack,
        }
    } else if progress.cohort.clients == 0 && latest.has_listeners {
        StepDecision::Reselect
    } else if progress.baking_since.is_none() && latest.is_delivered {
        StepDecision::StartBake
    } else if !has_baked {
        StepDecision::Wait
    } else if progress.step < steps.len() {
        StepDecision::Advance
    } else {
        StepDecision::Complete
    }
}
