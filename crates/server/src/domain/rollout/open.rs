//! Compares requested changes with the open rollouts: those that are pending, running or paused.

use std::collections::BTreeMap;

use quorate_core::command::ChangeItem;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::access::is_author_removed;
use super::actions::{ActionContext, RolloutAction};
use super::decision_context::{changed_key, is_approved};
use super::error::RolloutError;
use super::progress::RolloutState;
use super::query::{self, ChangeVersions};
use super::record::{PlannedOperation, Rollout};
use super::storage::{self, RolloutPhase, StoredRollout};
use crate::auth::{Action, Caller};
use crate::domain::operation::error::OperationError;

/// One change of an open rollout.
#[derive(Debug)]
pub(crate) struct OpenChange {
    pub(crate) key: GroupKey,
    pub(crate) operation: PlannedOperation,
    pub(crate) rollout: u64,
    pub(crate) state: RolloutState,
    pub(crate) may_abort: bool,
    /// Whether the rollout is pending, and needs no further approval.
    pub(crate) will_start: bool,
}

/// Iterates over the open rollouts that can still publish their changes. A pending one cannot if
/// one of its configs has changed, or its author has been removed.
fn open_rollouts<'a>(
    state: &'a State,
    namespace: Option<&'a str>,
) -> impl Iterator<Item = Rollout> + 'a {
    [RolloutPhase::Active, RolloutPhase::Pending]
        .into_iter()
        .flat_map(move |phase| phase.rollouts(state))
        .map(|stored| stored.rollout)
        .filter(move |it| namespace.is_none_or(|namespace| it.namespace == namespace))
        .filter(move |it| {
            it.progress.state.is_active()
                || changed_key(state, it).is_none() && !is_author_removed(state, it)
        })
}

/// Waits until this node has every acknowledged rollout.
///
/// # Errors
/// The linearizable read failed.
pub(crate) async fn catch_up(node: &Node, deadline: Instant) -> Result<(), RolloutError> {
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    Ok(())
}

/// Returns the open changes to the configs that the caller may list, even if the rest of their
/// rollout is hidden from the caller. Blocking.
pub(crate) fn changes(
    context: ActionContext<'_>,
    namespace: Option<&NamespaceId>,
) -> Vec<OpenChange> {
    let ActionContext { state, caller, .. } = context;
    let mut found = Vec::new();
    for rollout in open_rollouts(state, namespace.map(NamespaceId::as_str)) {
        let idle = idle_changes(state, &rollout);
        let may_abort = context.is_permitted(RolloutAction::Abort, &rollout);
        let will_start =
            rollout.progress.state == RolloutState::Pending && is_approved(state, &rollout);
        let changes = rollout.keys().into_iter().zip(&rollout.changes).enumerate();
        for (index, (key, change)) in changes.filter(|(_, (key, _))| caller.can_list_masked(key)) {
            // The omission confirms a guess of the content, so it needs permission to read.
            if idle.get(index) == Some(&true) && caller.can(&key, Action::Read) {
                continue;
            }
            let operation = change.operation;
            let state = rollout.progress.state;
            found.push(OpenChange {
                key,
                operation,
                rollout: rollout.id,
                state,
                may_abort,
                will_start,
            });
        }
    }
    found
}

/// Returns whether each change of a pending rollout leaves its config as it is.
fn idle_changes(state: &State, rollout: &Rollout) -> Vec<bool> {
    let is_idle = |change: ChangeVersions| {
        let sides = change.before.as_ref().zip(change.after.as_ref());
        sides.is_some_and(|(before, after)| before.version.content == after.version.content)
            && change.metadata_changes().is_empty()
    };
    let stored = StoredRollout::find(state, rollout.id);
    let stored = stored.filter(|_| rollout.progress.state == RolloutState::Pending);
    let changes = stored.iter().flat_map(|stored| query::versions(state, stored));
    changes.map(|change| change.is_some_and(is_idle)).collect()
}

/// Returns the open rollout that has the same effect as `new`, whose changes are `items`.
///
/// # Errors
/// [`RolloutError::Overlap`] if there is none, but another changes one of the same configs.
pub(super) fn find_same(
    state: &State,
    caller: &Caller,
    new: &Rollout,
    items: &[ChangeItem],
) -> Result<Option<Rollout>, RolloutError> {
    let requested: BTreeMap<_, _> = items.iter().map(|item| (item.key(), item)).collect();
    let start = |rollout: &Rollout| rollout.not_before.filter(|time| *time > new.created);
    let mut conflict = None;
    for other in open_rollouts(state, Some(new.namespace.as_str())) {
        let keys = other.keys();
        let Some(shared) = keys.iter().find(|key| requested.contains_key(key)) else { continue };
        // A match confirms a guess of the content, so it needs permission to read that content.
        if keys.iter().all(|key| caller.can(key, Action::Read))
            && other.strategy == new.strategy
            && other.ended_periods == new.ended_periods
            && start(&other) == start(new)
            && has_changes(state, &other, &requested)
        {
            return Ok(Some(other));
        }
        conflict.get_or_insert_with(|| RolloutError::Overlap {
            config: shared.parts().join("/"),
            id: other.id,
            state: other.progress.state,
        });
    }
    conflict.map_or(Ok(None), Err)
}

/// Returns whether a rollout has exactly the requested changes. A request may omit the creations
/// that the rollout has already published.
fn has_changes(
    state: &State,
    rollout: &Rollout,
    requested: &BTreeMap<&GroupKey, &ChangeItem>,
) -> bool {
    let Some(items) = storage::contents(state, rollout.id) else { return false };
    let mut matched = 0;
    for (item, change) in items.iter().zip(&rollout.changes) {
        let is_published =
            change.operation == PlannedOperation::Create && rollout.progress.state.is_active();
        match requested.get(item.key()) {
            Some(other) if is_same(item, other) => matched += 1,
            None if is_published => {}
            Some(_) | None => return false,
        }
    }
    matched == requested.len()
}

/// Compares the results of two changes, regardless of their authors and preconditions.
pub(super) fn is_same(one: &ChangeItem, other: &ChangeItem) -> bool {
    match (one, other) {
        (ChangeItem::Publish(one), ChangeItem::Publish(other)) => {
            one.content == other.content
                && one.content_type == other.content_type
                && one.metadata == other.metadata
        }
        (ChangeItem::Remove(_), ChangeItem::Remove(_)) => true,
        (ChangeItem::Publish(_), ChangeItem::Remove(_))
        | (ChangeItem::Remove(_), ChangeItem::Publish(_)) => false,
    }
}
