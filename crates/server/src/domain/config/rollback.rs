//! Builds the atomic change that undoes earlier changes, from their history entries.
//!
//! - [`selection`]: finds the entries by a config's name, and limits them to a namespace or group.

pub(crate) mod selection;

use std::sync::Arc;

use quorate_core::command::{
    Cause, ChangeItem, ExpectedMd5, ExpectedRevision, Presence, Publish, Remove, WriteSource,
};
use quorate_core::content::Md5;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::gray::GrayReleases;
use quorate_core::model::history::{HistoryPayload, HistoryRecord, Operation};
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::Revision;
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::error::ProposeError;
use quorate_raft::node::{MAX_COMMAND_BYTES, Node};
use tokio::time::Instant;

use super::{check_author, history, stored_metadata};
use crate::auth::{Allowed, Write};
use crate::domain::operation::error::{OperationError, Subject};

/// The target of a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RollbackTarget {
    /// Everything that one revision changed.
    Revision(Revision),
    /// The change in one history entry.
    Record(u64),
}

/// The way in which a rollback restores a config.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UndoMode {
    /// Restore the previous content, unless the config has changed since.
    IfUnchanged,
    /// Restore the previous content unconditionally.
    Forced,
    /// Publish the content that the history entry stores, without any condition. If the entry
    /// created the config, that is the initial content; otherwise, it is the content before the
    /// change.
    RestoreShown,
}

impl UndoMode {
    const fn new(target: RollbackTarget, force: bool) -> Self {
        match (target, force) {
            (_, false) => Self::IfUnchanged,
            (RollbackTarget::Revision(_), true) => Self::Forced,
            (RollbackTarget::Record(_), true) => Self::RestoreShown,
        }
    }

    /// Returns whether the rollback deletes the config, because the entry created it.
    fn removes(self, operation: Operation) -> bool {
        operation == Operation::Insert && self != Self::RestoreShown
    }
}

/// Returns the history entries to roll back, in their original order. Access is not checked here:
/// the calling code must authorize their keys before it reveals anything about them.
///
/// # Errors
/// The linearizable read failed.
pub(crate) async fn find(
    node: &Node,
    target: RollbackTarget,
    deadline: Instant,
) -> Result<Vec<Arc<HistoryEntry>>, OperationError> {
    // Catch up with the leader, because the change may have just been made through another node.
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    let state = node.store().snapshot();
    Ok(match target {
        RollbackTarget::Record(id) => state.history(id).into_iter().cloned().collect(),
        RollbackTarget::Revision(revision) => {
            let entries = state.history_after(Revision(revision.0.saturating_sub(1)));
            entries.take_while(|it| it.revision == revision).cloned().collect()
        }
    })
}

/// The inputs of a rollback other than its history entries.
#[derive(Clone, Copy)]
pub(crate) struct UndoOptions<'a> {
    pub(crate) target: RollbackTarget,
    /// Whether to overwrite later changes. With a single entry as the target, the content stored in
    /// that entry is published, even if the entry created the config.
    pub(crate) force: bool,
    /// Number of the target's configs that the request leaves out.
    pub(crate) skipped: usize,
    /// Whether the gray releases that an undone deletion withdrew stay withdrawn.
    pub(crate) keeps_gray_withdrawn: bool,
    pub(crate) source: &'a WriteSource,
}

/// Builds the atomic change that reverts these history entries.
///
/// # Errors
/// [`OperationError::CasMismatch`] if a config has changed since its entry was written, unless the
/// rollback is forced. [`OperationError::NotFound`] if there are no entries, some have been trimmed,
/// or all are for gray releases. Other failures are possible.
pub(crate) async fn build(
    node: &Node,
    records: Allowed<Write, Vec<Arc<HistoryEntry>>>,
    options: UndoOptions<'_>,
) -> Result<Vec<ChangeItem>, OperationError> {
    let state = node.store().snapshot();
    let mut found = Vec::new();
    for (part, record) in (1..).zip(records.iter().filter(|it| it.gray_name().is_none())) {
        if !options.force && is_conflict(&state, record) {
            return Err(OperationError::CasMismatch { part });
        }
        let current = state.config(&record.key).filter(|_| !options.force);
        found.push((Arc::clone(record), current.cloned()));
    }
    drop(state);
    let mode = UndoMode::new(options.target, options.force);
    let mut items = read_inverses(node, found, mode, options).await?;
    if options.keeps_gray_withdrawn {
        keep_gray_withdrawn(&node.store().snapshot(), &mut items);
    }
    Ok(items)
}

/// Returns the names of the withdrawn gray releases that a change makes active again.
pub(crate) fn restarted_releases(state: &State, item: &ChangeItem) -> Vec<String> {
    let ChangeItem::Publish(publish) = item else { return Vec::new() };
    let Cause::Rollback { history_id } = publish.cause else { return Vec::new() };
    let releases = state.gray_releases(&publish.key).into_iter().flat_map(GrayReleases::iter);
    let withdrawn = releases.filter(|it| it.withdrawn_by == Some(history_id));
    withdrawn.map(|it| it.name.to_string()).collect()
}

/// Turns each publish that would restart a gray release into a restore, which restarts none.
fn keep_gray_withdrawn(state: &State, items: &mut [ChangeItem]) {
    for item in items {
        let restarts = !restarted_releases(state, item).is_empty();
        if restarts && let ChangeItem::Publish(publish) = item {
            publish.cause = Cause::Restore;
        }
    }
}

/// The changes of a rollback, for its plan.
pub(crate) struct RollbackPreview {
    /// The changes, without preconditions.
    pub(crate) items: Vec<ChangeItem>,
    /// For each change, whether its config has changed since.
    pub(crate) conflicts: Vec<bool>,
}

/// Like [`build`], but reports the conflicts instead of failing. Access is not checked here.
///
/// # Errors
/// As [`build`].
pub(crate) async fn preview(
    node: &Node,
    records: &[Arc<HistoryEntry>],
    options: UndoOptions<'_>,
) -> Result<RollbackPreview, OperationError> {
    let formal = || records.iter().filter(|it| it.gray_name().is_none());
    let state = node.store().snapshot();
    let conflicts = formal().map(|record| is_conflict(&state, record)).collect();
    drop(state);
    let mode = if options.force { UndoMode::new(options.target, true) } else { UndoMode::Forced };
    let found = formal().map(|record| (Arc::clone(record), None)).collect();
    Ok(RollbackPreview { items: read_inverses(node, found, mode, options).await?, conflicts })
}

/// Returns whether a config has changed since this entry.
fn is_conflict(state: &State, record: &HistoryEntry) -> bool {
    let current = state.config(&record.key);
    match record.operation {
        // A missing config may have been recreated and deleted again.
        Operation::Delete => current.is_some() || !is_newest(state, record),
        Operation::Insert | Operation::Update => {
            current.is_none_or(|current| current.modify_revision() != record.revision)
        }
    }
}

/// Returns the position, starting at 1, of the first change whose config does not have its expected
/// revision. The reply to a transaction does not name it.
pub(crate) fn first_outdated(
    node: &Node,
    items: &[ChangeItem],
    expected: &[ExpectedRevision],
) -> Option<u64> {
    let state = node.store().snapshot();
    let revision_of = |key| state.config(key).map(ConfigEntry::modify_revision);
    let outdated = expected.iter().find(|it| revision_of(&it.key) != it.revision)?;
    (1..).zip(items).find(|(_, item)| *item.key() == outdated.key).map(|(part, _)| part)
}

/// Reads the entries from disk, and returns their inverses. Each entry comes with the version that
/// its config must still have, if any.
async fn read_inverses(
    node: &Node,
    found: Vec<(Arc<HistoryEntry>, Option<ConfigEntry>)>,
    mode: UndoMode,
    UndoOptions { target, skipped, source, .. }: UndoOptions<'_>,
) -> Result<Vec<ChangeItem>, OperationError> {
    check_author(source)?;
    let missing = OperationError::NotFound { part: 0, revision: node.store().revision() };
    if found.is_empty() {
        return Err(missing);
    }
    check_size(&found, mode)?;
    let source = source.clone();
    let read = spawn_blocking(move || inverses(&found, mode, &source));
    let (items, parts) = read.await.unwrap_or(Err(OperationError::History))?;
    // History is trimmed entry by entry, so some entries of an atomic change may be gone. Fail in
    // that case, rather than roll back only part of the change.
    let is_truncated =
        matches!(target, RollbackTarget::Revision(_)) && items.len() + skipped < parts as usize;
    if is_truncated { Err(missing) } else { Ok(items) }
}

/// Checks that the content to restore fits in one Raft log entry, before any of it is read from
/// disk.
fn check_size(
    found: &[(Arc<HistoryEntry>, Option<ConfigEntry>)],
    mode: UndoMode,
) -> Result<(), OperationError> {
    let restored = found.iter().filter(|(record, _)| !mode.removes(record.operation));
    let bytes = restored.map(|(record, _)| record.bytes()).sum();
    if bytes <= MAX_COMMAND_BYTES {
        return Ok(());
    }
    let cause = ProposeError::TooLarge { bytes, limit: MAX_COMMAND_BYTES };
    Err(OperationError::Propose { subject: Subject::Changes(found.len()), cause })
}

/// Returns whether a history entry is its config's newest, not counting those of gray releases.
fn is_newest(state: &State, record: &HistoryEntry) -> bool {
    let newest = state.config_history(&record.key).find(|other| other.gray_name().is_none());
    newest.is_some_and(|newest| newest.id == record.id)
}

/// Returns the publishes and deletions that revert the history entries, and the number of items in
/// the original atomic change. Blocking, because it reads the entries from disk.
fn inverses(
    found: &[(Arc<HistoryEntry>, Option<ConfigEntry>)],
    mode: UndoMode,
    write_source: &WriteSource,
) -> Result<(Vec<ChangeItem>, u32), OperationError> {
    let mut items = Vec::with_capacity(found.len());
    let mut parts = 0;
    for (entry, current) in found {
        let record = history::read(entry)?;
        parts = parts.max(record.parts);
        if let HistoryPayload::Formal(stored) = &record.payload {
            items.push(inverse(&record, stored, current.as_ref(), mode, write_source));
        }
    }
    Ok((items, parts))
}

/// Builds the publish or deletion that reverts one history entry, given the current config.
fn inverse(
    record: &HistoryRecord,
    stored: &ConfigEntry,
    current: Option<&ConfigEntry>,
    mode: UndoMode,
    write_source: &WriteSource,
) -> ChangeItem {
    let cause = Cause::Rollback { history_id: record.id };
    let key = record.key.clone();
    let write_source = write_source.clone();
    // Require the current MD5, so that a concurrent write fails the whole rollback.
    let expected = current.map(|current| ExpectedMd5::Digest(current.md5()));
    if mode.removes(record.operation) {
        return ChangeItem::Remove(Remove {
            key,
            source: write_source,
            expected,
            presence: Presence::Any,
            cause,
        });
    }
    let presence = match record.operation {
        Operation::Delete if mode == UndoMode::IfUnchanged => Presence::MustNotExist,
        // An expected MD5 alone does not fail after a concurrent deletion.
        Operation::Insert | Operation::Update if expected.is_some() => Presence::MustExist,
        Operation::Insert | Operation::Update | Operation::Delete => Presence::Any,
    };
    let content = stored.content();
    ChangeItem::Publish(Publish {
        key,
        md5: Md5::compute(&content),
        content,
        content_type: stored.content_type(),
        metadata: stored_metadata(stored),
        source: write_source,
        expected,
        presence,
        cause,
    })
}
