//! Point-in-time restore: writes the versions that configs had at an earlier revision as new changes.
//!
//! [`past_state`] reconstructs those versions, and [`plan`] compares them with the current ones. A
//! client then applies the plan in one or more batches, each of which is atomic.

pub mod leftovers;
pub mod past_state;
pub mod plan;
#[cfg(test)]
mod tests;
pub mod version;

use quorate_core::command::{Cause, ChangeItem, ExpectedRevision, Remove, WriteSource};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;

use self::past_state::{InvalidTarget, PastState, PastVersion, RestoreTarget};
use self::plan::{RestorePlan, RestoreScope};
use self::version::RestoredVersion;
use crate::auth::{Allowed, Caller, Resource, ResourcePath, Write};
use crate::domain::operation::scan_cancellation::Cancellation;

/// Maximum size of the versions in one batch. A larger version needs a batch of its own.
pub const MAX_BATCH_BYTES: usize = 8 << 20;

/// Plans a restore from this node's state. Blocking.
///
/// # Errors
/// [`InvalidTarget`].
pub(crate) fn plan_on(
    node: &Node,
    caller: &Caller,
    scope: &RestoreScope,
    target: RestoreTarget,
    cancellation: &Cancellation,
) -> Result<RestorePlan, InvalidTarget> {
    let state = node.store().snapshot();
    let now = node.date();
    let mut plan = plan::plan(&state, caller, scope, target, now, cancellation)?;
    let past = PastState::new(&state, target, now)?;
    let leftovers = leftovers::find(node, &past, caller, scope, &plan, cancellation);
    plan.omissions.extend(leftovers);
    Ok(plan)
}

/// The origin of the version that a restore writes.
#[derive(Debug)]
pub(crate) enum VersionOrigin {
    /// This cluster's history.
    History,
    /// A backup that the client has read. `None` if the config did not exist.
    Backup(Option<Box<RestoredVersion>>),
}

/// One config of a batch.
#[derive(Debug)]
pub(crate) struct RestoreItem {
    /// The key, and the revision that the plan showed for it.
    pub(crate) expected: ExpectedRevision,
    pub(crate) origin: VersionOrigin,
}

impl Resource for RestoreItem {
    fn resource_path(&self) -> ResourcePath<'_> {
        self.expected.key.resource_path()
    }
}

/// The reason a batch cannot be written. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreBatchError {
    #[error(transparent)]
    Target(#[from] InvalidTarget),
    #[error("config {key} changed after the restore was planned; plan it again")]
    Changed { part: u64, key: GroupKey },
    #[error("the version of config {key} at revision {revision} is not in the history")]
    Unknown { part: u64, key: GroupKey, revision: Revision },
    #[error("the versions exceed {MAX_BATCH_BYTES} bytes; send the changes in smaller batches")]
    TooLarge,
}

/// Returns the first config that does not have its expected revision on this node.
pub(crate) fn find_conflict(
    node: &Node,
    expected: &[ExpectedRevision],
) -> Option<RestoreBatchError> {
    let state = node.store().snapshot();
    (1..).zip(expected).find_map(|(part, expected)| check_unchanged(&state, part, expected).err())
}

fn check_unchanged(
    state: &State,
    part: u64,
    expected: &ExpectedRevision,
) -> Result<(), RestoreBatchError> {
    if state.config(&expected.key).map(ConfigEntry::modify_revision) == expected.revision {
        return Ok(());
    }
    Err(RestoreBatchError::Changed { part, key: expected.key.clone() })
}

/// Builds the writes of a batch from this node's state. Blocking.
///
/// # Errors
/// [`RestoreBatchError`].
pub(crate) fn build_batch(
    node: &Node,
    revision: Revision,
    items: Allowed<Write, Vec<RestoreItem>>,
    source: &WriteSource,
) -> Result<Vec<ChangeItem>, RestoreBatchError> {
    build_batch_in(&node.store().snapshot(), revision, items.into_key(), source)
}

fn build_batch_in(
    state: &State,
    revision: Revision,
    items: Vec<RestoreItem>,
    source: &WriteSource,
) -> Result<Vec<ChangeItem>, RestoreBatchError> {
    // The revision of a backup may belong to another cluster.
    let uses_history = items.iter().any(|item| matches!(item.origin, VersionOrigin::History));
    let target =
        RestoreTarget::Revision(if uses_history { revision } else { state.header().revision });
    let past = PastState::new(state, target, state.header().time)?;
    let mut changes = Vec::with_capacity(items.len());
    let mut bytes = 0;
    for (part, RestoreItem { expected, origin }) in (1..).zip(items) {
        check_unchanged(state, part, &expected)?;
        let key = expected.key;
        let version = match origin {
            VersionOrigin::Backup(version) => version.map(|version| *version),
            VersionOrigin::History => match past.version(&key) {
                PastVersion::Current(entry) | PastVersion::Stored { entry, .. } => {
                    Some(RestoredVersion::from(&entry))
                }
                PastVersion::Absent => None,
                PastVersion::Unknown(_) => {
                    return Err(RestoreBatchError::Unknown { part, key, revision });
                }
            },
        };
        bytes += version.as_ref().map_or(0, RestoredVersion::bytes);
        if bytes > MAX_BATCH_BYTES && part > 1 {
            return Err(RestoreBatchError::TooLarge);
        }
        changes.push(match version {
            Some(version) => ChangeItem::Publish(version.into_publish(key, source.clone())),
            None => ChangeItem::Remove(Remove {
                cause: Cause::Restore,
                ..Remove::new(key, source.clone())
            }),
        });
    }
    Ok(changes)
}
