//! Finds the rollouts that a withdrawal of access or a change of a policy would affect, by applying
//! the controller's rules before and after it.

use quorate_core::command::ChangeItem;
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::access::{
    administrator_approvals, counted_approvals, is_author_permitted, lacks_administrator,
    needed_approvals,
};
use super::decision_context::{key_conflict, policy_conflict};
use super::progress::{PauseReason, RolloutState};
use super::record::Rollout;
use super::storage::{self, RolloutPhase, StoredRollout};
use crate::auth::Caller;
use crate::codec::date::iso8601;
use crate::domain::events::retention::namespace_of;
use crate::domain::policy::ended_periods::FreezePeriod;
use crate::domain::policy::stored::NamespacePolicy;

/// The pending rollouts that a withdrawal of access would affect.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct AffectedRollouts {
    /// The affected rollouts that the caller may see, oldest first.
    pub rollouts: Vec<AffectedRollout>,
    /// The number of other affected rollouts.
    pub hidden: usize,
}

/// A pending rollout that would no longer start, or would lose an approval.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct AffectedRollout {
    pub id: u64,
    pub namespace: String,
    pub author: String,
    /// Whether the author could no longer submit the rollout, so that it would end as conflicted.
    pub is_stopped: bool,
    /// The reviewers whose approvals would no longer count.
    pub lost_approvals: Vec<String>,
}

/// Returns the pending rollouts that the access records of `after` affect, compared with those of
/// `before`. Blocking.
pub(crate) fn by_access_change(before: &State, after: &State, caller: &Caller) -> AffectedRollouts {
    let mut affected = AffectedRollouts::default();
    for StoredRollout { rollout, .. } in RolloutPhase::Pending.rollouts(before) {
        let is_stopped =
            !is_author_permitted(after, &rollout) && is_author_permitted(before, &rollout);
        let mut kept = counted_approvals(after, &rollout);
        if lacks_administrator(after, &rollout) {
            let demoted = administrator_approvals(before, &rollout);
            kept.retain(|it| !demoted.contains(it));
        }
        let lost = counted_approvals(before, &rollout).into_iter().filter(|it| !kept.contains(it));
        let lost_approvals: Vec<_> = lost.map(|it| it.person.name.clone()).collect();
        if !is_stopped && lost_approvals.is_empty() {
            continue;
        }
        if rollout.is_listed_for(caller) {
            let Rollout { id, namespace, author, .. } = rollout;
            let row = AffectedRollout { id, namespace, author, is_stopped, lost_approvals };
            affected.rollouts.push(row);
        } else {
            affected.hidden += 1;
        }
    }
    affected
}

/// Returns the warnings for the reviewers of a pending rollout, if it changes the policy.
pub(super) fn by_rollout(node: &Node, caller: &Caller, id: u64) -> Vec<String> {
    let state = node.store().snapshot();
    let stored = StoredRollout::find(&state, id).filter(|StoredRollout { rollout, .. }| {
        rollout.progress.state == RolloutState::Pending && rollout.keys().iter().any(is_policy_key)
    });
    let Some(StoredRollout { rollout, .. }) = stored else { return Vec::new() };
    by_pending(node, caller, &rollout, &storage::contents(&state, id).unwrap_or_default())
}

/// Like [`by_rollout`], for a rollout with these changes. Its diff does not show the periods that
/// it ends, so a warning names them.
pub(super) fn by_pending(
    node: &Node,
    caller: &Caller,
    rollout: &Rollout,
    items: &[ChangeItem],
) -> Vec<String> {
    let periods = rollout.ended_periods.iter().map(|period| {
        format!(
            "this rollout ends the period of a weekly freeze that lasts until {}; later weeks stay \
             frozen",
            iso8601(period.until)
        )
    });
    periods.chain(by_unfreeze(node, caller, items, &rollout.ended_periods)).collect()
}

/// Returns the warnings of [`by_policy_change`] for each policy among a write's changes.
pub(crate) fn by_changes(node: &Node, caller: &Caller, items: &[ChangeItem]) -> Vec<String> {
    by_unfreeze(node, caller, items, &[])
}

/// Like [`by_changes`], for a write that also ends these periods of weekly freezes.
pub(super) fn by_unfreeze(
    node: &Node,
    caller: &Caller,
    items: &[ChangeItem],
    periods: &[FreezePeriod],
) -> Vec<String> {
    let warnings = |item: &ChangeItem| {
        compare_policies(node, caller, item.key().namespace(), new_content(item), periods)
    };
    items.iter().filter(|item| is_policy_key(item.key())).flat_map(warnings).collect()
}

fn new_content(item: &ChangeItem) -> Option<&[u8]> {
    match item {
        ChangeItem::Publish(publish) => Some(&*publish.content),
        ChangeItem::Remove(_) => None,
    }
}

/// Returns the IDs of the pending rollouts that lack approvals, and that this change of a policy
/// would let start without them. An ID is `None` if the caller may not see the rollout.
pub(crate) fn unapproved_starts(
    state: &State,
    caller: &Caller,
    item: &ChangeItem,
    now_ms: u64,
) -> Vec<Option<u64>> {
    let namespace = item.key().namespace();
    let Some(change) = PolicyChange::new(state, namespace, new_content(item), &[], now_ms) else {
        return Vec::new();
    };
    let mut pending = rollouts_in(state, RolloutPhase::Pending, namespace);
    pending.retain(|it| change.waives_approvals(it));
    pending.iter().map(|it| it.is_listed_for(caller).then_some(it.id)).collect()
}

fn rollouts_in(state: &State, phase: RolloutPhase, namespace: &str) -> Vec<Rollout> {
    let own = phase.entries(state).filter(|(_, entry)| namespace_of(&entry.value) == namespace);
    own.filter_map(|(_, entry)| StoredRollout::decode(entry)).map(|it| it.rollout).collect()
}

/// Returns warnings about the rollouts that are affected if a namespace's policy is replaced with
/// `next`, or is removed. A policy that only requires more approvals or adds a freeze has none.
pub(crate) fn by_policy_change(
    node: &Node,
    caller: &Caller,
    namespace: &str,
    next: Option<&[u8]>,
) -> Vec<String> {
    compare_policies(node, caller, namespace, next, &[])
}

fn compare_policies(
    node: &Node,
    caller: &Caller,
    namespace: &str,
    next: Option<&[u8]>,
    periods: &[FreezePeriod],
) -> Vec<String> {
    let state = node.store().snapshot();
    let Some(change) = PolicyChange::new(&state, namespace, next, periods, node.date().0) else {
        return Vec::new();
    };
    let mut warnings = Vec::new();
    let mut hidden = 0_usize;
    let phases = [RolloutPhase::Pending, RolloutPhase::Active];
    for rollout in phases.into_iter().flat_map(|phase| rollouts_in(&state, phase, namespace)) {
        let Some(effect) = change.effect_on(&rollout) else { continue };
        if rollout.is_listed_for(caller) {
            warnings.push(format!("after this policy change, rollout {} {effect}", rollout.id));
        } else {
            hidden += 1;
        }
    }
    if hidden > 0 {
        let plural = if hidden == 1 { "" } else { "s" };
        warnings.push(format!(
            "this policy change affects {hidden} rollout{plural} that you cannot see"
        ));
    }
    warnings
}

/// A namespace's policy before and after a change.
struct PolicyChange<'a> {
    state: &'a State,
    before: NamespacePolicy,
    after: NamespacePolicy,
    now_ms: u64,
}

impl<'a> PolicyChange<'a> {
    /// Returns `None` if the next policy is invalid, because validation rejects it.
    fn new(
        state: &'a State,
        namespace: &str,
        next: Option<&[u8]>,
        periods: &[FreezePeriod],
        now_ms: u64,
    ) -> Option<Self> {
        let before = NamespacePolicy::load(state, namespace);
        let after =
            NamespacePolicy::draft(namespace, next).ending(before.ended_periods()).ending(periods);
        let is_valid = after.document().is_ok();
        is_valid.then_some(Self { state, before, after, now_ms })
    }

    /// Returns whether a pending rollout cannot start under either policy. A rollout of the policy is
    /// the change itself, or is outdated by it.
    fn is_outdated(&self, rollout: &Rollout) -> bool {
        rollout.keys().iter().any(is_policy_key) || key_conflict(self.state, rollout).is_some()
    }

    /// Returns the numbers of approvals that a pending rollout needs before and after the change.
    fn required_approvals(&self, rollout: &Rollout) -> [usize; 2] {
        [&self.before, &self.after].map(|policy| {
            let required = policy.requirements(&rollout.keys(), self.now_ms);
            let by_policy = required.map_or(rollout.required_approvals, |it| it.approvals);
            needed_approvals(self.state, rollout, by_policy) as usize
        })
    }

    /// Returns whether a pending rollout that lacks approvals would start, now or when it is due.
    fn waives_approvals(&self, rollout: &Rollout) -> bool {
        let [old, new] = self.required_approvals(rollout);
        (new..old).contains(&counted_approvals(self.state, rollout).len())
            && !self.is_outdated(rollout)
            && policy_conflict(&self.after, rollout).is_none()
            && is_author_permitted(self.state, rollout)
    }

    /// Describes the effect on an open rollout, as the predicate of a sentence about it.
    fn effect_on(&self, rollout: &Rollout) -> Option<String> {
        let keys = rollout.keys();
        let due_ms = rollout.not_before.unwrap_or_default().max(self.now_ms);
        // An invalid policy blocks a rollout like a freeze without an end.
        let frozen_until = |policy: &NamespacePolicy| {
            policy.freeze(&keys, due_ms).map_or(Some(u64::MAX), |it| it.map(|it| it.until_ms))
        };
        let freeze = frozen_until(&self.after);
        let is_freeze_shorter = freeze < frozen_until(&self.before);
        if rollout.progress.state != RolloutState::Pending {
            let resumes = is_freeze_shorter && rollout.progress.pause == Some(PauseReason::Freeze);
            let time = if freeze.is_none() { "at once" } else { "earlier" };
            return resumes.then(|| format!("resumes {time}, because a freeze no longer holds it"));
        }
        if self.is_outdated(rollout) {
            return None;
        }
        let had_conflict = policy_conflict(&self.before, rollout).is_some();
        if policy_conflict(&self.after, rollout).is_some() {
            let effect =
                "ends as conflicted when it is due, because it lacks the required strategy";
            return (!had_conflict).then(|| effect.to_owned());
        }
        let [old, new] = self.required_approvals(rollout);
        let given = counted_approvals(self.state, rollout).len();
        let mut effects = Vec::new();
        if new < old && given < old {
            effects.push(match new {
                0 => "no longer needs approval".to_owned(),
                1 => format!("needs 1 approval instead of {old}"),
                _ => format!("needs {new} approvals instead of {old}"),
            });
        }
        if is_freeze_shorter {
            let effect = if freeze.is_none() { "no longer waits" } else { "waits less long" };
            effects.push(format!("{effect} for a freeze"));
        }
        if had_conflict {
            effects.push("no longer conflicts with the policy".to_owned());
        }
        if effects.is_empty() {
            return None;
        }
        let is_ready = given >= new && freeze.is_none() && due_ms == self.now_ms;
        let starts = is_ready && is_author_permitted(self.state, rollout);
        Some(effects.join(" and ") + if starts { ", and can start at once" } else { "" })
    }
}
