//! Predicts what happens to a pending rollout, with the decisions that the controller makes later.

use quorate_core::command::{Command, Outcome, WriteSource};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::access::{is_author_permitted, is_author_removed};
use super::actions::{ActionContext, RolloutAction};
use super::decision::{StartDecision, WaitReason};
use super::decision_context::{changed_key, start_conflict, start_decision};
use super::record::{CauseCode, Rollout, RolloutWaiver};
use super::storage::StoredRollout;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::policy::strategy::gate_spec::GateSpec;

/// The reason a pending rollout would end as conflicted if it were ready now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum StartObstacle {
    KeyChanged,
    AuthorRemoved,
    AuthorDenied,
    KeyInRollout,
    PolicyChanged,
}

/// Returns the obstacle of a pending rollout. Of several, it returns one that is permanent.
pub(crate) fn obstacle(state: &State, rollout: &Rollout) -> Option<StartObstacle> {
    let conflict = start_conflict(state, rollout)?;
    Some(if changed_key(state, rollout).is_some() {
        StartObstacle::KeyChanged
    } else if is_author_removed(state, rollout) {
        StartObstacle::AuthorRemoved
    } else if !is_author_permitted(state, rollout) {
        StartObstacle::AuthorDenied
    } else if conflict.code == CauseCode::KeyInRollout {
        StartObstacle::KeyInRollout
    } else {
        StartObstacle::PolicyChanged
    })
}

/// Returns the reason a pending rollout has not started.
pub(crate) fn wait_reason(node: &Node, state: &State, rollout: &Rollout) -> WaitReason {
    let has_external_gates = rollout.strategy.gates.iter().any(GateSpec::is_external)
        && !rollout.waivers.contains(&RolloutWaiver::FirstCheck);
    match start_decision(node, state, rollout) {
        StartDecision::Wait(reason) => reason,
        StartDecision::Start if has_external_gates => WaitReason::Gates,
        StartDecision::Start | StartDecision::Expire => WaitReason::Starting,
    }
}

/// Returns the result of [`wait_reason`] after the caller's approval, which it applies to a copy of
/// the state. Returns `None` if the caller cannot approve the rollout.
pub(crate) fn after_approval(
    context: ActionContext<'_>,
    stored: &StoredRollout,
) -> Option<WaitReason> {
    if !context.is_permitted(RolloutAction::Approve, &stored.rollout) {
        return None;
    }
    let source = WriteSource::default();
    let update = context.plan(RolloutAction::Approve, stored, &source, &[]).ok()??;
    let transaction = update.into_transaction(context.state).ok()?;
    let (applied, state) = context.state.dry_run(&Command::Transaction(Box::new(transaction)));
    if applied.reply.outcome != Outcome::Done {
        return None;
    }
    let approved = StoredRollout::find(&state, stored.rollout.id)?;
    Some(wait_reason(context.node, &state, &approved.rollout))
}

/// Returns the end of the freeze that holds a pending rollout at its earliest start.
pub(crate) fn frozen_until(state: &State, rollout: &Rollout, now_ms: u64) -> Option<u64> {
    let start_ms = rollout.not_before.unwrap_or_default().max(now_ms);
    let policy = NamespacePolicy::load(state, &rollout.namespace);
    let freeze = policy.freeze(&rollout.keys(), start_ms).ok()??;
    Some(freeze.until_ms)
}
