//! Decides whether a rollout's revert, which no policy blocks, can stand in for a rollback that the
//! policy does block.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::command::{ChangeItem, WriteSource};
use quorate_core::store::HistoryEntry;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::actions::{ActionRequest, RolloutAction, inverse_changes};
use super::error::RolloutError;
use super::open::is_same;
use super::origin::RolloutOrigins;
use crate::auth::Caller;
use crate::domain::operation::error::OperationError;
use crate::domain::policy::enforce::check_changes;

/// A rollout that the caller may revert now, and whose revert makes all changes of a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MatchingRevert {
    /// The revert changes nothing else.
    Exact(u64),
    /// The revert also changes other configs.
    Wider(u64),
}

/// Returns the revert for a rollback that the policy blocks. The rollback undoes the history entries
/// `records` with the changes `items`.
///
/// # Errors
/// This node cannot catch up with the leader, or cannot read the history.
pub(crate) async fn find(
    node: &Node,
    caller: &Caller,
    records: &[Arc<HistoryEntry>],
    items: &[ChangeItem],
    deadline: Instant,
) -> Result<Option<MatchingRevert>, OperationError> {
    match check_changes(node, items, deadline).await {
        Err(OperationError::Policy { .. }) => {}
        result => return result.map(|()| None),
    }
    let entries = || records.iter().map(|record| &**record);
    let origins = RolloutOrigins::find(&node.store().snapshot(), entries());
    let Some(stored) = entries().find_map(|entry| origins.of(entry)) else { return Ok(None) };
    let id = stored.rollout.id;
    // The plan for a caller who may only read shows what a writer would get.
    let writer = Caller::unrestricted();
    let is_preview = stored.rollout.is_listed_for(caller)
        && !items.iter().all(|item| caller.can_write(item.key()));
    let caller = if is_preview { &writer } else { caller };
    let request = ActionRequest {
        id,
        action: RolloutAction::Revert,
        caller,
        source: WriteSource::default(),
        skips_steps: false,
        keeps_gray_withdrawn: false,
    };
    let inverse = match inverse_changes(node, &request, deadline).await {
        Ok(inverse) => inverse,
        Err(RolloutError::Failed(failure)) => return Err(failure),
        // The caller lacks a permission, or the rollout can no longer be reverted.
        Err(_) => return Ok(None),
    };
    let inverse: BTreeMap<_, _> = inverse.iter().map(|item| (item.key(), item)).collect();
    let is_covered =
        |item: &ChangeItem| inverse.get(item.key()).is_some_and(|it| is_same(it, item));
    let is_exact = items.len() == inverse.len();
    let revert = if is_exact { MatchingRevert::Exact(id) } else { MatchingRevert::Wider(id) };
    Ok(items.iter().all(is_covered).then_some(revert))
}
