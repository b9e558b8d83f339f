//! The controller's task for pending rollouts: it starts or expires them, or ends them in a
//! conflict.

use std::collections::BTreeMap;

use quorate_core::command::ChangeItem;
use quorate_core::store::State;
use quorate_raft::blocking::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::decision::StartDecision;
use super::decision_context::{start_conflict, start_decision};
use super::driver::RolloutDriver;
use super::error::RolloutError;
use super::gates::baseline::StepBaseline;
use super::gates::external::CountingMode;
use super::gates::monitor::GateMonitor;
use super::gates::report::{GateResult, GateStatus};
use super::progress::{RolloutState, Transition};
use super::record::{CauseCode, Rollout, RolloutCause, RolloutWaiver};
use super::status::LiveGates;
use super::storage::{self, RolloutPhase, StoredRollout};
use super::update::DecidedTransition;
use crate::codec::date::iso8601;
use crate::document::format::DocumentFormat;
use crate::document::readers::count_added_keys;
use crate::domain::config::atomic_changes;
use crate::domain::operation::error::OperationError;
use crate::domain::policy::strategy::step::cohort_rule;
use crate::domain::policy::strategy::timing::RolloutTiming;

/// The number of checks of the pending rollouts per sample interval.
const CHECKS_PER_INTERVAL: u32 = 5;

/// A pending rollout, decoded once per revision.
struct PendingRollout {
    stored: StoredRollout,
    /// The external gates, while the rollout waits only for them.
    preflight: Option<GateMonitor>,
    /// The time at which that wait began.
    waiting_since: Option<Instant>,
}

/// Checks the pending rollouts while this node is the leader.
pub(super) async fn run(driver: &RolloutDriver) {
    let timing = RolloutTiming::current();
    let mut known: BTreeMap<u64, PendingRollout> = BTreeMap::new();
    let mut leading_since = None;
    loop {
        sleep(timing.interval / CHECKS_PER_INTERVAL).await;
        if !driver.is_leading() {
            known = BTreeMap::new();
            leading_since = None;
            continue;
        }
        let is_warm = leading_since.get_or_insert_with(Instant::now).elapsed() >= timing.warm_up();
        known = reload(&driver.node.store().snapshot(), known);
        for pending in known.values_mut() {
            // One at a time, so that each sees the keys and the capacity that the last one took.
            let state = driver.node.store().snapshot();
            let decided = decide(driver, &state, pending, is_warm).await;
            driver.commit(&state, &pending.stored, decided).await;
            tokio::task::yield_now().await;
        }
    }
}

fn reload(
    state: &State,
    mut known: BTreeMap<u64, PendingRollout>,
) -> BTreeMap<u64, PendingRollout> {
    let entries = RolloutPhase::Pending.entries(state).filter_map(|(id, entry)| {
        let pending = match known.remove(&id) {
            Some(old) if old.stored.revision == entry.modify_revision => old,
            Some(old) => PendingRollout { stored: StoredRollout::decode(entry)?, ..old },
            None => PendingRollout {
                stored: StoredRollout::decode(entry)?,
                preflight: None,
                waiting_since: None,
            },
        };
        Some((id, pending))
    });
    entries.collect()
}

async fn decide(
    driver: &RolloutDriver,
    state: &State,
    pending: &mut PendingRollout,
    is_warm: bool,
) -> Result<Option<DecidedTransition>, RolloutError> {
    let rollout = &pending.stored.rollout;
    let end = |state, cause| Ok(Some(DecidedTransition::new(Transition::End(state), cause)));
    match start_decision(&driver.node, state, rollout) {
        StartDecision::Start => {}
        StartDecision::Wait(_) => {
            pending.preflight = None;
            pending.waiting_since = None;
            return Ok(None);
        }
        StartDecision::Expire => {
            let message = format!("The rollout did not start by {}.", iso8601(rollout.not_after));
            return end(
                RolloutState::Expired,
                Some(RolloutCause::new(CauseCode::Expired, message)),
            );
        }
    }
    if let Some(cause) = start_conflict(state, rollout) {
        return end(RolloutState::Conflicted, Some(cause));
    }
    if rollout.strategy.is_staged() {
        if !rollout.waivers.contains(&RolloutWaiver::FirstCheck)
            && let Some(gate) = preflight(driver, state, rollout, &mut pending.preflight).await?
        {
            let waited = pending.waiting_since.get_or_insert_with(Instant::now).elapsed();
            let is_stalled = gate.status == GateStatus::Fail
                || waited >= RolloutTiming::current().unknown_timeout();
            let message = format!("The {} gate has not passed yet. {}", gate.kind, gate.message);
            let cause = RolloutCause {
                gate: Some(gate),
                ..RolloutCause::new(CauseCode::GateUnknown, message)
            };
            let stalled = DecidedTransition { cause: Some(cause), ..DecidedTransition::default() };
            return Ok((is_stalled && rollout.cause.is_none()).then_some(stalled));
        }
        if !is_warm {
            return Ok(None);
        }
    }
    let items = storage::contents(state, rollout.id).ok_or(RolloutError::Unreadable(rollout.id))?;
    match atomic_changes::check(&driver.node, &items).await {
        Ok(()) => {}
        Err(error @ (OperationError::Invalid { .. } | OperationError::OverCapacity { .. })) => {
            // A validation error can quote the content, which not every reader may see.
            let part = error.part();
            let is_invalid = matches!(error, OperationError::Invalid { .. });
            let problem = if is_invalid { "fails validation" } else { "exceeds a capacity limit" };
            let message = format!("Change {part} now {problem}. Submit it again for the details.");
            return end(
                RolloutState::Conflicted,
                Some(RolloutCause::new(CauseCode::Invalid, message)),
            );
        }
        Err(error) => return Err(error.into()),
    }
    if !rollout.strategy.is_staged() {
        return end(RolloutState::Completed, None);
    }
    let added_keys = Some(added_keys(state, items).await);
    let decided = DecidedTransition::select(rollout, 1, driver.select(state, rollout, 1).await?.0);
    Ok(decided.map(|decided| DecidedTransition { added_keys, ..decided }))
}

/// Measures the external gates on the clients that the first step would select. Returns the first
/// one that does not pass.
async fn preflight(
    driver: &RolloutDriver,
    state: &State,
    rollout: &Rollout,
    monitor: &mut Option<GateMonitor>,
) -> Result<Option<GateResult>, RolloutError> {
    let Rollout { id, namespace, strategy, .. } = rollout;
    let monitor = monitor.get_or_insert_with(|| {
        GateMonitor::new(
            namespace,
            &strategy.gates,
            StepBaseline::default(),
            CountingMode::Preflight,
        )
    });
    let gates = monitor.external_results();
    if driver.runner.is_due(monitor) {
        let (selection, sample) = driver.select(state, rollout, 1).await?;
        let threshold = selection.cohort.threshold;
        let rule = cohort_rule(*id, &strategy.steps, 1, threshold, &selection.selected);
        monitor.listening = sample;
        driver.runner.start_external(monitor, &rule);
    }
    let blocking = gates.iter().find(|gate| gate.status != GateStatus::Pass).cloned();
    driver.status.set_gates(*id, LiveGates { gates, ..LiveGates::default() });
    Ok(blocking)
}

/// Counts the keys that the updates add to their configs, which a rollback removes again.
async fn added_keys(state: &State, items: Vec<ChangeItem>) -> usize {
    let updates = items.into_iter().filter_map(|item| match item {
        ChangeItem::Publish(publish) => Some((state.config(&publish.key)?.content(), publish)),
        ChangeItem::Remove(_) => None,
    });
    let updates: Vec<_> = updates.collect();
    let count = move || {
        let added = updates.iter().map(|(before, publish)| {
            let format = DocumentFormat::of(publish.key.data_id(), publish.content_type);
            format.map_or(0, |it| count_added_keys(it, before, &publish.content))
        });
        added.sum()
    };
    spawn_blocking(count).await.unwrap_or_default()
}
