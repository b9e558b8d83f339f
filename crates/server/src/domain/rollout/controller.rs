//! The controller, which runs on every node and acts only on the leader. Once per interval it
//! samples the gates of each running or paused rollout and commits the next transition.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::{MissedTickBehavior, interval};

use super::decision::{SampleHistory, SampleSummary, SampleVerdict, StepDecision, decide_step};
use super::decision_context::decision_context;
use super::driver::{DecidedTransition, RolloutDriver, sample_scope};
use super::error::RolloutError;
use super::gates::monitor::GateMonitor;
use super::gates::report::{GateReport, GateResult, GateStatus};
use super::gates::runner::GateRunner;
use super::progress::{PauseReason, RolloutState, Transition};
use super::record::{CauseCode, Rollout, RolloutCause};
use super::starter;
use super::status::{LiveGates, RolloutStatus};
use super::storage::{self, RolloutPhase, StoredRollout};
use crate::domain::integrations::Integrations;
use crate::domain::strategy::step::cohort_rule;
use crate::domain::strategy::timing::RolloutTiming;

/// The leader's measurements of one rollout's current step.
struct StepWatch {
    /// The revision of the stored baseline from which the monitor was created.
    baseline: Option<Revision>,
    monitor: GateMonitor,
    samples: SampleHistory,
}

/// Runs the controller.
pub(crate) async fn run(node: Node, integrations: Arc<Integrations>, status: Arc<RolloutStatus>) {
    let runner = GateRunner::new(node.clone(), integrations, RolloutTiming::current().interval);
    let driver = RolloutDriver { node, runner, status };
    // Separate loops, so that starting many rollouts never delays a rollback.
    tokio::join!(starter::run(&driver), run_steps(&driver));
}

async fn run_steps(driver: &RolloutDriver) {
    let mut ticks = interval(RolloutTiming::current().interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watches: BTreeMap<u64, StepWatch> = BTreeMap::new();
    loop {
        ticks.tick().await;
        let state = driver.node.store().snapshot();
        driver.status.refresh(&driver.node, &state);
        if !driver.is_leading() {
            watches.clear();
            continue;
        }
        let checks: Vec<_> = RolloutPhase::Active
            .rollouts(&state)
            .map(|stored| (watches.remove(&stored.rollout.id), stored))
            .collect();
        let checks = checks.into_iter().map(|(watch, stored)| check(driver, &state, stored, watch));
        watches = join_all(checks).await.into_iter().collect();
        driver.evict(&state).await;
    }
}

/// Checks one rollout, and returns its ID and its measurements for the next check.
async fn check(
    driver: &RolloutDriver,
    state: &State,
    stored: StoredRollout,
    watch: Option<StepWatch>,
) -> (u64, StepWatch) {
    let Rollout { id, namespace, strategy, .. } = &stored.rollout;
    let baseline = state.kv_entry(&storage::baseline_key(*id)).map(|entry| entry.modify_revision);
    let mut watch = watch.filter(|watch| watch.baseline == baseline).unwrap_or_else(|| StepWatch {
        baseline,
        monitor: GateMonitor::new(namespace, &strategy.gates, storage::baseline(state, *id)),
        samples: SampleHistory::default(),
    });
    let decided = decide(driver, state, &stored.rollout, &mut watch).await;
    driver.commit(state, &stored, decided).await;
    (*id, watch)
}

/// Samples a rollout's gates. Returns the gate that fails or cannot decide, if there is one.
async fn observe(
    driver: &RolloutDriver,
    state: &State,
    rollout: &Rollout,
    watch: &mut StepWatch,
) -> Result<Option<GateResult>, RolloutError> {
    let Rollout { id, strategy, progress, .. } = rollout;
    let rule = cohort_rule(*id, &strategy.steps, progress.step, progress.cohort.threshold);
    let scope = sample_scope(state, &rule)?;
    let selects = |address: &str| rule.selects_address(address);
    let report = driver.runner.observe(&mut watch.monitor, &scope, &selects).await;
    let summary = SampleSummary {
        verdict: match report.status() {
            GateStatus::Pass => SampleVerdict::Pass,
            GateStatus::Unknown => SampleVerdict::Unknown,
            GateStatus::Fail => SampleVerdict::Fail,
        },
        is_delivered: report.is_delivered(),
        has_listeners: report.clients.total > 0,
    };
    watch.samples.record(progress, summary, driver.node.monotonic_time());
    let blocking = report.blocking().cloned();
    let GateReport { gates, clients } = report;
    driver.status.set_gates(*id, LiveGates { step: progress.step, gates, clients: Some(clients) });
    Ok(blocking)
}

async fn decide(
    driver: &RolloutDriver,
    state: &State,
    rollout: &Rollout,
    watch: &mut StepWatch,
) -> Result<Option<DecidedTransition>, RolloutError> {
    let Rollout { strategy, progress, .. } = rollout;
    // A restored cluster must not call the endpoints of the original's rollouts.
    let is_own = driver.node.cluster_id() == Some(progress.cluster);
    let gate = if is_own { observe(driver, state, rollout, watch).await? } else { None };
    let context = decision_context(&driver.node, state, rollout);
    let decision =
        decide_step(progress, &strategy.steps, strategy.on_unknown, &watch.samples, &context);
    let (transition, cause) = match decision {
        StepDecision::Wait => return Ok(None),
        StepDecision::Advance => return driver.next_step(state, rollout).await.map(Some),
        StepDecision::Reselect => {
            let (cohort, baseline) = driver.select(state, rollout, progress.step).await?;
            let (transition, baseline) = (Transition::Reselect(cohort), Some(baseline));
            let decided = DecidedTransition { transition, cause: None, baseline };
            return Ok((cohort.clients > 0).then_some(decided));
        }
        StepDecision::StartBake => (driver.start_bake(rollout).await?, None),
        StepDecision::Complete => (Transition::End(RolloutState::Completed), None),
        StepDecision::Resume => (Transition::Resume { cluster: context.cluster }, None),
        StepDecision::RollBack => (Transition::End(RolloutState::RolledBack), gate.map(gate_cause)),
        StepDecision::Pause(reason) => (Transition::Pause(reason), pause_cause(reason, gate)),
    };
    Ok(Some(DecidedTransition::new(transition, cause)))
}

fn gate_cause(gate: GateResult) -> RolloutCause {
    let (code, verb) = match gate.status {
        GateStatus::Fail => (CauseCode::GateFailed, "failed"),
        GateStatus::Unknown | GateStatus::Pass => (CauseCode::GateUnknown, "cannot decide"),
    };
    let message = format!("The {} gate {verb}. {}", gate.kind, gate.message);
    RolloutCause { code, message, gate: Some(gate) }
}

fn pause_cause(reason: PauseReason, gate: Option<GateResult>) -> Option<RolloutCause> {
    let (code, message) = match reason {
        PauseReason::GateUnknown => return gate.map(gate_cause),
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
