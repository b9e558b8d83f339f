//! Reads the conditions outside a rollout's record from the node: the clocks, the policy, the
//! configs and the access records.

use quorate_core::command::ExpectedRevision;
use quorate_core::key::GroupKey;
use quorate_core::store::State;
use quorate_raft::node::Node;

use super::access::{counted_approvals, is_author_permitted, needed_approvals};
use super::decision::{
    DecisionContext, MAX_ACTIVE, MAX_CLUSTER_ACTIVE, StartConditions, StartDecision, decide_start,
};
use super::record::{CauseCode, Rollout, RolloutCause};
use super::storage::RolloutPhase;
use crate::domain::operation::policy_violation::ConfigPath;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::policy::strategy::timing::RolloutTiming;

/// Returns the current context of a rollout.
pub(super) fn decision_context(node: &Node, state: &State, rollout: &Rollout) -> DecisionContext {
    let date = node.date().0;
    let policy = NamespacePolicy::load(state, &rollout.namespace);
    // A policy that cannot be parsed blocks changes, like a freeze.
    let is_frozen =
        policy.revision().is_some() && !matches!(policy.freeze(&rollout.keys(), date), Ok(None));
    DecisionContext {
        date,
        now: node.monotonic_time(),
        cluster: node.cluster_id().unwrap_or_default(),
        is_frozen,
        timing: RolloutTiming::current(),
    }
}

/// Returns the number of approvals that a pending rollout needs under the current policy.
pub(crate) fn required_approvals(state: &State, rollout: &Rollout) -> u32 {
    let policy = NamespacePolicy::load(state, &rollout.namespace);
    let requirements = policy.requirements(&rollout.keys(), rollout.updated);
    // If the policy fails, the rollout ends as conflicted instead of starting.
    let by_policy = requirements.map_or(rollout.required_approvals, |it| it.approvals);
    needed_approvals(state, rollout, by_policy)
}

/// Returns whether a pending rollout has all approvals that it needs, which may be none.
pub(super) fn is_approved(state: &State, rollout: &Rollout) -> bool {
    counted_approvals(state, rollout).len() >= required_approvals(state, rollout) as usize
}

/// Decides whether a pending rollout starts now.
pub(crate) fn start_decision(node: &Node, state: &State, rollout: &Rollout) -> StartDecision {
    let conditions = StartConditions {
        not_before: rollout.not_before,
        not_after: rollout.not_after,
        is_approved: is_approved(state, rollout),
        is_staged: rollout.strategy.is_staged(),
        active: active_in(state, &rollout.namespace),
    };
    decide_start(&rollout.progress, &conditions, &decision_context(node, state, rollout))
}

/// Returns the reason that a rollout which is due cannot start.
pub(super) fn start_conflict(state: &State, rollout: &Rollout) -> Option<RolloutCause> {
    access_conflict(state, rollout)
        .or_else(|| key_conflict(state, rollout))
        .or_else(|| policy_conflict(&NamespacePolicy::load(state, &rollout.namespace), rollout))
}

/// Returns the conflict if the author could no longer submit the rollout.
fn access_conflict(state: &State, rollout: &Rollout) -> Option<RolloutCause> {
    (!is_author_permitted(state, rollout)).then(|| {
        let message = format!(
            "The author {:?} was removed or disabled, or no longer has permission to make this \
             change. A user who has the permission can submit it again.",
            rollout.author
        );
        RolloutCause::new(CauseCode::PolicyChanged, message)
    })
}

/// Returns the conflict if a config has changed since the rollout was created, or is locked.
pub(crate) fn key_conflict(state: &State, rollout: &Rollout) -> Option<RolloutCause> {
    let lock = rollout.keys().into_iter().find_map(|key| {
        let other = state.rollout_of(&key)?;
        let message = format!("Config {} is locked by rollout {other}.", ConfigPath(&key));
        Some(RolloutCause::new(CauseCode::KeyInRollout, message))
    });
    lock.or_else(|| {
        let key = changed_key(state, rollout)?;
        let message = format!("Config {} changed after the rollout was created.", ConfigPath(&key));
        Some(RolloutCause::new(CauseCode::KeyChanged, message))
    })
}

/// Returns a config that has changed since a pending rollout was created.
pub(super) fn changed_key(state: &State, rollout: &Rollout) -> Option<GroupKey> {
    let has_changed = |base: &ExpectedRevision| {
        state.config(&base.key).map(|entry| entry.modify_revision()) != base.revision
    };
    rollout.base_revisions().into_iter().find(has_changed).map(|base| base.key)
}

/// Tells a reviewer why approving a pending rollout is pointless, if one of its configs has changed.
pub(crate) fn outdated_reason(state: &State, rollout: &Rollout) -> Option<String> {
    Some(format!(
        "config {} changed after the rollout was created. Reject or abort the rollout, and submit \
         the change again",
        ConfigPath(&changed_key(state, rollout)?)
    ))
}

/// Returns the conflict if a policy requires another strategy than the rollout has.
pub(super) fn policy_conflict(policy: &NamespacePolicy, rollout: &Rollout) -> Option<RolloutCause> {
    let required = policy
        .requirements(&rollout.keys(), rollout.updated)
        .and_then(|_| policy.requirements(&rollout.stageable_keys(), rollout.updated));
    let message = match required.map(|required| required.strategy) {
        Ok(None) => return None,
        Ok(Some(name)) if policy.strategy(&name) == Some(&rollout.strategy) => return None,
        Ok(Some(name)) => format!("The policy changed, and now requires the strategy {name:?}."),
        Err(violation) => format!("The policy changed: {violation}."),
    };
    Some(RolloutCause::new(CauseCode::PolicyChanged, message))
}

/// Returns the value of [`StartConditions::active`].
fn active_in(state: &State, namespace: &str) -> usize {
    // This runs for every pending rollout, so avoid decoding. A record begins with its ID, which is
    // a number, and its namespace.
    let field = format!("\"namespace\":{},", serde_json::Value::from(namespace));
    let mut own = 0;
    let mut all = 0;
    for (_, entry) in RolloutPhase::Active.entries(state) {
        let after_id = entry.value.splitn(2, |byte| *byte == b',').nth(1);
        own += usize::from(after_id.is_some_and(|rest| rest.starts_with(field.as_bytes())));
        all += 1;
    }
    if own > 0 && all >= MAX_CLUSTER_ACTIVE { MAX_ACTIVE } else { own }
}
