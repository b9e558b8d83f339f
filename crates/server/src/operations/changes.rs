//! Atomic changes to several configs, and their rollback.

use std::sync::Arc;

use quorate_core::command::{
    Cause, ChangeItem, Command, ExpectedMd5, Presence, Publish, Remove, Reply, Writer,
};
use quorate_core::content::Md5;
use quorate_core::kind::config::ConfigDatum;
use quorate_core::kind::history::{History, Kept, Operation};
use quorate_core::store::{State, Stub};
use quorate_core::time::Revision;
use quorate_raft::error::ProposeError;
use quorate_raft::node::{MAX_COMMAND_BYTES, Node};
use tokio::time::Instant;

use super::config::{await_types, check_writer, described, propose, settle_type};
use super::listeners::{Awaited, Reached, Wait};
use super::{capacity, history, validation};
use crate::access::{Allowed, Write};
use crate::failure::{Failure, Subject};

/// Maximum number of parts in a change, which is applied in one step.
pub(crate) const MAX_PARTS: usize = 1000;

/// Applies all changes atomically under one revision.
///
/// # Errors
/// [`Failure`], which includes the number of the failing part.
pub(crate) async fn change(
    node: &Node,
    items: Allowed<Write, Vec<ChangeItem>>,
    deadline: Instant,
) -> Result<Reply, Failure> {
    let mut items = items.into_key();
    let of_type = |item: &ChangeItem| match item {
        ChangeItem::Publish(publish) => publish.describe.keeps_type,
        ChangeItem::Remove(_) => false,
    };
    let keys: Vec<_> = items.iter().map(|item| (item.key(), of_type(item))).collect();
    await_types(node, &keys, deadline).await?;
    let begun = Instant::now();
    for item in &mut items {
        if let ChangeItem::Publish(Publish { key, content_type, describe, .. }) = item {
            settle_type(node, key, content_type, describe);
        }
    }
    check(node, &items).await?;
    let deadline = deadline + begun.elapsed();
    let subject = Subject::Changes(items.len());
    propose(node, subject, Command::Changes(items), deadline).await
}

/// Checks validation rules and capacity before changes are proposed.
///
/// # Errors
/// Those of [`validation::check`] and [`capacity::check`], with the number of the failing part.
pub(crate) async fn check(node: &Node, items: &[ChangeItem]) -> Result<(), Failure> {
    for (part, item) in (1..).zip(items) {
        if let ChangeItem::Publish(publish) = item {
            let Publish { key, content_type, content, .. } = publish;
            match validation::check(node, key, *content_type, content).await {
                Err(Failure::Invalid { text, .. }) => return Err(Failure::Invalid { part, text }),
                checked => checked?,
            }
            // A change can have many parts, so let other tasks run.
            tokio::task::yield_now().await;
        }
    }
    capacity::check(node, &capacity::parts(items)).await
}

/// Applies the changes and, if `wait` is set, waits for the listeners of their keys.
///
/// # Errors
/// As [`change`].
pub(crate) async fn change_and_wait(
    node: &Node,
    items: Allowed<Write, Vec<ChangeItem>>,
    wait: Option<Wait>,
    deadline: Instant,
) -> Result<(Reply, Option<Reached>), Failure> {
    let Some(Wait { share, at_most }) = wait else {
        return Ok((change(node, items, deadline).await?, None));
    };
    let keys = items.iter().map(|item| item.key().clone()).collect();
    let awaited = Awaited::begin(node, keys, share, deadline).await;
    let reply = change(node, items, deadline).await?;
    let reached = awaited.wait(node, reply.revision, Instant::now() + at_most).await;
    Ok((reply, Some(reached)))
}

/// The target of a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Undo {
    /// Everything that one revision changed.
    Revision(Revision),
    /// The change in one history entry.
    Record(u64),
}

/// The way in which a rollback restores a config.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Manner {
    /// Restore the previous content, unless the config has changed since.
    Careful,
    /// Restore the previous content unconditionally.
    Forced,
    /// Restore the content in the history entry: the new content for a creation, otherwise the
    /// previous content.
    Shown,
}

impl Manner {
    const fn of(undo: Undo, force: bool) -> Self {
        match (undo, force) {
            (_, false) => Self::Careful,
            (Undo::Revision(_), true) => Self::Forced,
            (Undo::Record(_), true) => Self::Shown,
        }
    }

    /// Returns whether the rollback deletes the config, because the entry created it.
    fn removes(self, operation: Operation) -> bool {
        operation == Operation::Insert && self != Self::Shown
    }
}

/// Returns the history entries to roll back, in their original order. The caller must authorize
/// them before revealing anything about them.
///
/// # Errors
/// The linearizable read failed.
pub(crate) async fn find(
    node: &Node,
    undo: Undo,
    deadline: Instant,
) -> Result<Vec<Arc<Stub>>, Failure> {
    // The change may have just been made through another node.
    node.read_barrier(deadline).await.map_err(Failure::Read)?;
    let state = node.store().freeze();
    let mut records: Vec<_> = match undo {
        Undo::Record(id) => state.history(id).into_iter().cloned().collect(),
        Undo::Revision(revision) => {
            // IDs increase with revisions, so scan backward from the newest entry.
            let newest = state.all_history().rev().skip_while(|it| it.revision > revision);
            newest.take_while(|it| it.revision == revision).cloned().collect()
        }
    };
    records.reverse();
    Ok(records)
}

/// Builds the atomic change that reverts these history entries.
///
/// Without `force`, the whole rollback fails with [`Failure::CasMismatch`] if a config has changed
/// since. With `force`, a single entry restores the content that it shows.
///
/// # Errors
/// [`Failure::Absent`] if there are no entries, some have been trimmed, or all are for gray
/// releases. Other failures are possible.
pub(crate) async fn undo(
    node: &Node,
    (undo, records): (Undo, Allowed<Write, Vec<Arc<Stub>>>),
    force: bool,
    writer: &Writer,
) -> Result<Vec<ChangeItem>, Failure> {
    check_writer(writer)?;
    let state = node.store().freeze();
    let mut found = Vec::new();
    for record in records.iter().filter(|record| record.gray_name.is_none()) {
        let now = state.config(&record.key);
        // Whether the config is unchanged since this entry.
        let is_as_left = match record.operation {
            // The config may have been recreated and deleted again, which leaves newer entries.
            Operation::Delete => now.is_none() && is_newest(&state, record),
            Operation::Insert | Operation::Update => {
                now.is_some_and(|now| now.modify_revision() == record.revision)
            }
        };
        if !force && !is_as_left {
            let part = u64::try_from(found.len() + 1).unwrap_or(u64::MAX);
            return Err(Failure::CasMismatch { part });
        }
        found.push((Arc::clone(record), now.filter(|_| !force).cloned()));
    }
    if found.is_empty() {
        return Err(Failure::Absent { part: 0, revision: node.store().revision() });
    }
    let manner = Manner::of(undo, force);
    check_size(&found, manner)?;
    let revision = state.header().revision;
    drop(state);
    let writer = writer.clone();
    let is_whole = matches!(undo, Undo::Revision(_));
    let items = tokio::task::spawn_blocking(move || {
        let (items, parts) = inverses(&found, manner, &writer)?;
        // History is trimmed entry by entry. Never roll back only part of a change.
        let is_cut = is_whole && items.len() < parts as usize;
        if is_cut { Err(Failure::Absent { part: 0, revision }) } else { Ok(items) }
    });
    items.await.unwrap_or(Err(Failure::History))
}

/// Checks that the restored content fits in one log entry, before any of it is read.
fn check_size(found: &[(Arc<Stub>, Option<ConfigDatum>)], manner: Manner) -> Result<(), Failure> {
    let comes_back = found.iter().filter(|(record, _)| !manner.removes(record.operation));
    let bytes = comes_back.map(|(record, _)| record.bytes()).sum();
    if bytes <= MAX_COMMAND_BYTES {
        return Ok(());
    }
    let cause = ProposeError::TooLarge { bytes, limit: MAX_COMMAND_BYTES };
    Err(Failure::Propose { subject: Subject::Changes(found.len()), cause })
}

/// Returns whether an entry is the newest for its config's formal content.
fn is_newest(state: &State, record: &Stub) -> bool {
    let newest = state.history_of(&record.key).find(|other| other.gray_name.is_none());
    newest.is_some_and(|newest| newest.id == record.id)
}

/// Returns the parts that revert the entries, and the number of parts in the original change.
/// Blocking, because it reads the entries from disk.
fn inverses(
    found: &[(Arc<Stub>, Option<ConfigDatum>)],
    manner: Manner,
    writer: &Writer,
) -> Result<(Vec<ChangeItem>, u32), Failure> {
    let (mut items, mut parts) = (Vec::with_capacity(found.len()), 0);
    for (stub, now) in found {
        let record = history::read(stub)?;
        parts = parts.max(record.parts);
        if let Kept::Formal(kept) = &record.kept {
            items.push(inverse(&record, kept, now.as_ref(), manner, writer));
        }
    }
    Ok((items, parts))
}

/// Builds the part that reverts one entry, given the current config.
fn inverse(
    record: &History,
    kept: &ConfigDatum,
    now: Option<&ConfigDatum>,
    manner: Manner,
    writer: &Writer,
) -> ChangeItem {
    let cause = Cause::Rollback { of: record.id };
    let (key, writer) = (record.key.clone(), writer.clone());
    // A concurrent write must fail the whole rollback.
    let expected = now.map(|now| ExpectedMd5::Digest(now.md5()));
    if manner.removes(record.operation) {
        return ChangeItem::Remove(Remove {
            key,
            writer,
            expected,
            presence: Presence::Any,
            cause,
        });
    }
    let presence = match record.operation {
        Operation::Delete if manner == Manner::Careful => Presence::New,
        Operation::Insert | Operation::Update | Operation::Delete => Presence::Any,
    };
    let content = kept.content();
    ChangeItem::Publish(Publish {
        key,
        md5: Md5::of(&content),
        content,
        content_type: kept.content_type(),
        describe: described(kept),
        writer,
        expected,
        presence,
        cause,
    })
}
