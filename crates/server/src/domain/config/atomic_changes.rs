//! Atomic changes to several configs, and their rollback.

use std::sync::Arc;

use quorate_core::command::{
    Cause, ChangeItem, Command, ExpectedMd5, ExpectedRevision, Presence, Publish, Remove, Reply,
    Transaction, WriteSource,
};
use quorate_core::content::Md5;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::history::{HistoryPayload, HistoryRecord, Operation};
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::Revision;
use quorate_raft::error::ProposeError;
use quorate_raft::node::{MAX_COMMAND_BYTES, Node};
use tokio::time::Instant;

use super::listeners::{AwaitedListeners, DeliveryReport, Wait};
use super::propose::{propose_or_bypass, rehearse};
use super::validation::PublishedType;
use super::{
    await_types, capacity, check_author, content_check, history, resolve_type, stored_metadata,
};
use crate::auth::{Allowed, Write};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::WriteMode;
use crate::domain::policy::emergency::Emergency;
use crate::domain::policy::enforce::PolicyOverride;

/// Maximum number of parts (publishes and deletions) in one atomic change. The state machine
/// applies all of them in one step.
pub const MAX_PARTS: usize = 1000;

/// The optional conditions of an atomic change.
#[derive(Debug, Default)]
pub(crate) struct ChangeOptions {
    /// The revisions that configs must have.
    pub(crate) expected: Vec<ExpectedRevision>,
    /// The bypass of the namespaces' policies. Validation still applies.
    pub(crate) emergency: Option<Emergency>,
    /// Whether a change to a policy may end a freeze.
    pub(crate) ends_freeze: bool,
    /// Whether the change redelivers what a rollout's revert has restored. Like that revert, it skips
    /// the policy and validation.
    pub(crate) is_recovery: bool,
    pub(crate) mode: WriteMode,
}

/// Applies several publishes and deletions atomically, under one revision. A dry run makes the
/// same checks, and returns the current revision.
///
/// # Errors
/// [`OperationError`], which includes the position of the failing item, starting at 1.
pub(crate) async fn change_with(
    node: &Node,
    items: Allowed<Write, Vec<ChangeItem>>,
    ChangeOptions { expected, emergency, ends_freeze, is_recovery, mode }: ChangeOptions,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    if mode == WriteMode::DryRun {
        // A proposal would be applied after every acknowledged write.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    }
    let mut items = items.into_key();
    let keeps_type = |item: &ChangeItem| match item {
        ChangeItem::Publish(publish) => publish.metadata.keeps_type,
        ChangeItem::Remove(_) => false,
    };
    let keys: Vec<_> = items.iter().map(|item| (item.key(), keeps_type(item))).collect();
    await_types(node, &keys, deadline).await?;
    let started = Instant::now();
    for item in &mut items {
        if let ChangeItem::Publish(Publish { key, content_type, metadata, .. }) = item {
            resolve_type(node, key, content_type, metadata);
        }
    }
    if !is_recovery {
        check(node, &items).await?;
    }
    let deadline = deadline + started.elapsed();
    let subject = Subject::Changes(items.len());
    let command = if expected.is_empty() {
        Command::Changes(items)
    } else {
        let transaction = Transaction { expected, changes: items, ..Transaction::default() };
        Command::Transaction(Box::new(transaction))
    };
    let exceptions = PolicyOverride { emergency: emergency.as_ref(), ends_freeze, is_recovery };
    match mode {
        WriteMode::Commit => propose_or_bypass(node, subject, command, exceptions, deadline).await,
        WriteMode::DryRun => rehearse(node, subject, command, exceptions, deadline).await,
    }
}

/// Checks validation rules and capacity before an atomic change is proposed.
///
/// # Errors
/// Those of [`content_check::check`] and [`capacity::check`], with the position of the failing item.
pub(crate) async fn check(node: &Node, items: &[ChangeItem]) -> Result<(), OperationError> {
    for (part, item) in (1..).zip(items) {
        if let ChangeItem::Publish(publish) = item {
            match check_content(node, publish).await {
                Err(OperationError::Invalid { text, .. }) => {
                    return Err(OperationError::Invalid { part, text });
                }
                checked => checked?,
            }
            // An atomic change can publish many configs, so let other tasks run between
            // validations.
            tokio::task::yield_now().await;
        }
    }
    capacity::check(node, &capacity::parts(items)).await
}

/// Checks the content of one publish, whose type has been resolved.
///
/// # Errors
/// Those of [`content_check::check`].
pub(crate) async fn check_content(node: &Node, publish: &Publish) -> Result<(), OperationError> {
    let Publish { key, content_type, content, metadata, .. } = publish;
    let kind = PublishedType { kind: *content_type, is_explicit: !metadata.keeps_type };
    content_check::check(node, key, kind, content, &metadata.encrypted_data_key).await
}

/// Applies the changes and, if `wait` is set, waits for the listeners of their keys. A dry run does
/// not wait.
///
/// # Errors
/// As [`change_with`].
pub(crate) async fn change_and_wait(
    node: &Node,
    items: Allowed<Write, Vec<ChangeItem>>,
    options: ChangeOptions,
    wait: Option<Wait>,
    deadline: Instant,
) -> Result<(Reply, Option<DeliveryReport>), OperationError> {
    let wait = wait.filter(|_| options.mode == WriteMode::Commit);
    let Some(Wait { percent, timeout }) = wait else {
        return Ok((change_with(node, items, options, deadline).await?, None));
    };
    let awaited = AwaitedListeners::of_changes(node, &items, percent, deadline).await;
    let reply = change_with(node, items, options, deadline).await?;
    let delivery = awaited.wait(node, reply.revision, Instant::now() + timeout).await;
    Ok((reply, Some(delivery)))
}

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
    let mut records: Vec<_> = match target {
        RollbackTarget::Record(id) => state.history(id).into_iter().cloned().collect(),
        RollbackTarget::Revision(revision) => {
            // History IDs increase with revisions, so one revision's entries are adjacent. Scan
            // backward from the newest entry to find them.
            let newest = state.all_history().rev().skip_while(|it| it.revision > revision);
            newest.take_while(|it| it.revision == revision).cloned().collect()
        }
    };
    records.reverse();
    Ok(records)
}

/// Builds the atomic change that reverts these history entries.
///
/// Without `force`, the whole rollback fails with [`OperationError::CasMismatch`] if a config has
/// changed since its entry was written. With `force` and a single entry as the target, the content
/// stored in that entry is published, even if the entry created the config.
///
/// # Errors
/// [`OperationError::NotFound`] if there are no entries, some have been trimmed, or all are for gray
/// releases. Other failures are possible.
pub(crate) async fn build_rollback(
    node: &Node,
    target: RollbackTarget,
    records: Allowed<Write, Vec<Arc<HistoryEntry>>>,
    force: bool,
    write_source: &WriteSource,
) -> Result<Vec<ChangeItem>, OperationError> {
    check_author(write_source)?;
    let state = node.store().snapshot();
    let mut found = Vec::new();
    for record in records.iter().filter(|record| record.gray_name().is_none()) {
        let current = state.config(&record.key);
        // Whether the config is unchanged since this entry.
        let is_unchanged = match record.operation {
            // A missing config may have been recreated and deleted again, so also require that this
            // deletion is its newest history entry.
            Operation::Delete => current.is_none() && is_newest(&state, record),
            Operation::Insert | Operation::Update => {
                current.is_some_and(|current| current.modify_revision() == record.revision)
            }
        };
        if !force && !is_unchanged {
            let part = u64::try_from(found.len() + 1).unwrap_or(u64::MAX);
            return Err(OperationError::CasMismatch { part });
        }
        found.push((Arc::clone(record), current.filter(|_| !force).cloned()));
    }
    if found.is_empty() {
        return Err(OperationError::NotFound { part: 0, revision: node.store().revision() });
    }
    let mode = UndoMode::new(target, force);
    check_size(&found, mode)?;
    let revision = state.header().revision;
    drop(state);
    let write_source = write_source.clone();
    let is_whole_revision = matches!(target, RollbackTarget::Revision(_));
    let items = tokio::task::spawn_blocking(move || {
        let (items, parts) = inverses(&found, mode, &write_source)?;
        // History is trimmed entry by entry, so some entries of an atomic change may be gone. Fail
        // in that case, rather than roll back only part of the change.
        let is_truncated = is_whole_revision && items.len() < parts as usize;
        if is_truncated { Err(OperationError::NotFound { part: 0, revision }) } else { Ok(items) }
    });
    items.await.unwrap_or(Err(OperationError::History))
}

/// Makes the publishes of a forced rollback conditional: each config must have `revision`, or be
/// absent if that is `None`.
///
/// # Errors
/// [`OperationError::CasMismatch`] if a config has another revision.
pub(crate) fn require_revision(
    node: &Node,
    items: &mut [ChangeItem],
    revision: Option<Revision>,
) -> Result<(), OperationError> {
    let state = node.store().snapshot();
    for (part, item) in (1..).zip(items) {
        let ChangeItem::Publish(publish) = item else { continue };
        let current = state.config(&publish.key);
        if current.map(ConfigEntry::modify_revision) != revision {
            return Err(OperationError::CasMismatch { part });
        }
        // Apply compares the MD5 instead of the revision, which an atomic change cannot expect.
        publish.expected = current.map(|current| ExpectedMd5::Digest(current.md5()));
        publish.presence =
            if current.is_some() { Presence::MustExist } else { Presence::MustNotExist };
    }
    Ok(())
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
