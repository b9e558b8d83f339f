//! Bulk config changes for import, clone and multi-delete. All items are validated before any is
//! written. They are then applied in atomic batches of up to [`MAX_PARTS`] items and
//! [`MAX_BATCH_BYTES`].

use std::collections::{BTreeSet, VecDeque};

use quorate_core::command::{ChangeItem, Command, ExpectedRevision, Presence, Transaction};
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::policy::is_policy_key;
use quorate_raft::error::ReadError;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::atomic_changes::{self, MAX_PARTS};
use super::propose::propose_config_write;
use crate::auth::{Allowed, Write};
use crate::domain::config::registry_check;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::policy::enforce::check_changes;

/// Maximum content bytes in a batch. A larger item gets a batch of its own.
const MAX_BATCH_BYTES: usize = 8 * 1024 * 1024;

/// The conflict policy of a bulk import or clone, applied when a config already exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConflictPolicy {
    /// Stop at the first existing config: report it as failed, and skip all later ones.
    Abort,
    /// Skip each existing config and continue.
    Skip,
    Overwrite,
}

impl ConflictPolicy {
    pub(crate) const fn presence(self) -> Presence {
        match self {
            Self::Overwrite => Presence::Any,
            Self::Abort | Self::Skip => Presence::MustNotExist,
        }
    }
}

/// The result of a bulk change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct BulkOutcome {
    pub(crate) done: usize,
    /// The existing config that caused an abort.
    pub(crate) failed: Vec<GroupKey>,
    pub(crate) skipped: Vec<GroupKey>,
}

/// A bulk change's failure, and the number of items applied before it.
#[derive(Debug)]
pub(crate) struct BulkError {
    pub(crate) failure: OperationError,
    pub(crate) done: usize,
}

impl BulkError {
    /// Returns the message for the client.
    pub(crate) fn client_message(&self) -> String {
        let message = self.failure.client_message().unwrap_or_default();
        if self.done == 0 {
            message
        } else {
            format!("{message}; {} changes were applied before this error", self.done)
        }
    }
}

impl BulkOutcome {
    /// Drops the items that the conflict policy skips, records their keys in this outcome, and
    /// returns the remaining items in the order of writing.
    fn apply_policy(
        &mut self,
        policy: ConflictPolicy,
        mut items: VecDeque<ChangeItem>,
        exists: impl Fn(&GroupKey) -> bool,
    ) -> VecDeque<ChangeItem> {
        match policy {
            ConflictPolicy::Overwrite => {}
            ConflictPolicy::Skip => items.retain(|item| {
                let exists = exists(item.key());
                self.skipped.extend(exists.then(|| item.key().clone()));
                !exists
            }),
            ConflictPolicy::Abort => {
                let at = items.iter().position(|item| exists(item.key()));
                let mut remaining = at.map(|at| items.split_off(at)).unwrap_or_default();
                self.failed.extend(remaining.pop_front().map(|item| item.key().clone()));
                self.skipped.extend(remaining.iter().map(|item| item.key().clone()));
            }
        }
        // Write a namespace's policy last, so that it does not block the later batches.
        items.make_contiguous().sort_by_key(|item| is_policy_key(item.key()));
        items
    }
}

/// Returns the number of leading items that fit in one batch. A batch never has a key twice.
fn next_batch_len<'a>(items: impl IntoIterator<Item = &'a ChangeItem>) -> usize {
    let mut keys = BTreeSet::new();
    let mut bytes = 0;
    for item in items.into_iter().take(MAX_PARTS) {
        if let ChangeItem::Publish(publish) = item {
            bytes += publish.content.len();
        }
        if (bytes > MAX_BATCH_BYTES && !keys.is_empty()) || !keys.insert(item.key()) {
            break;
        }
    }
    keys.len()
}

/// Makes the checks that precede the first write.
async fn check(
    node: &Node,
    items: &[ChangeItem],
    next: impl Fn() -> Option<Instant>,
) -> Result<(), OperationError> {
    atomic_changes::check(node, items).await?;
    let deadline = || next().ok_or(OperationError::Read(ReadError::Stopped));
    registry_check::check_server_names(node, items, deadline()?).await?;
    check_changes(node, items, deadline()?).await
}

/// The items that a conflict policy leaves to write, and the versions that they replace.
pub(crate) struct BulkSelection {
    items: Vec<ChangeItem>,
    /// One entry per item.
    expected: Vec<ExpectedRevision>,
}

impl BulkSelection {
    /// Applies the conflict policy to a snapshot. The outcome is that of a successful write.
    pub(crate) fn new(
        QuerySnapshot { state }: &QuerySnapshot,
        policy: ConflictPolicy,
        items: Allowed<Write, Vec<ChangeItem>>,
    ) -> (Self, BulkOutcome) {
        let mut outcome = BulkOutcome::default();
        let exists = |key: &GroupKey| state.config(key).is_some();
        let items = Vec::from(outcome.apply_policy(policy, items.into_key().into(), exists));
        let version = |item: &ChangeItem| ExpectedRevision {
            key: item.key().clone(),
            revision: state.config(item.key()).map(ConfigEntry::modify_revision),
        };
        let expected = items.iter().map(version).collect();
        outcome.done = items.len();
        (Self { items, expected }, outcome)
    }

    pub(crate) fn items(&self) -> &[ChangeItem] {
        &self.items
    }

    /// Returns a digest of the selected keys and their revisions. It does not depend on any content.
    pub(crate) fn fingerprint(&self) -> String {
        let line = |it: &ExpectedRevision| {
            format!("{} {}\n", it.key.as_str(), it.revision.map_or(0, |revision| revision.0))
        };
        let lines: String = self.expected.iter().map(line).collect();
        Md5::compute(lines.as_bytes()).to_string()
    }

    /// Returns the atomic changes that [`Self::write`] makes.
    pub(crate) fn batches(&self) -> Vec<Transaction> {
        let mut batches = Vec::new();
        let mut items = self.items.iter();
        let mut expected = self.expected.iter();
        while let count @ 1.. = next_batch_len(items.as_slice()) {
            batches.push(Transaction {
                changes: items.by_ref().take(count).cloned().collect(),
                expected: expected.by_ref().take(count).cloned().collect(),
                ..Transaction::default()
            });
        }
        batches
    }

    /// Makes the checks of [`Self::write`] that cover all batches.
    ///
    /// # Errors
    /// The failure, with the position of its item.
    pub(crate) async fn check(
        &self,
        node: &Node,
        next: impl Fn() -> Option<Instant>,
    ) -> Result<(), OperationError> {
        check(node, &self.items, next).await
    }

    /// Writes the items, unless a config has another version than the selection saw. `next` is as
    /// in [`change_all`].
    ///
    /// # Errors
    /// As [`change_all`].
    pub(crate) async fn write(
        &self,
        node: &Node,
        next: impl Fn() -> Option<Instant>,
    ) -> Result<(), BulkError> {
        let mut done = 0;
        self.check(node, &next).await.map_err(|failure| BulkError { failure, done })?;
        for batch in self.batches() {
            let Some(deadline) = next() else {
                return Err(BulkError { failure: OperationError::Read(ReadError::Stopped), done });
            };
            let count = batch.changes.len();
            let command = Command::Transaction(Box::new(batch));
            let written = propose_config_write(node, Subject::Changes(count), command, deadline);
            written.await.map_err(|failure| BulkError { failure, done })?;
            done += count;
        }
        Ok(())
    }
}

/// Applies all items. `next` returns the deadline for each batch, or `None` if the node is
/// stopping.
///
/// # Errors
/// [`BulkError`]. If `done` is 0, nothing was written unless the failure reports an unknown outcome.
pub(crate) async fn change_all(
    node: &Node,
    policy: ConflictPolicy,
    items: Allowed<Write, Vec<ChangeItem>>,
    next: impl Fn() -> Option<Instant>,
) -> Result<BulkOutcome, BulkError> {
    let exists = |key: &GroupKey| node.store().config(key).0.is_some();
    let mut outcome = BulkOutcome::default();
    let mut items = outcome.apply_policy(policy, items.into_key().into(), exists);
    let checked = check(node, items.make_contiguous(), &next).await;
    checked.map_err(|failure| BulkError { failure, done: 0 })?;
    loop {
        let count = next_batch_len(&items);
        if count == 0 {
            return Ok(outcome);
        }
        let Some(deadline) = next() else {
            return Err(BulkError {
                failure: OperationError::Read(ReadError::Stopped),
                done: outcome.done,
            });
        };
        let batch: Vec<ChangeItem> = items.drain(..count).collect();
        let command = Command::Changes(batch.clone());
        match propose_config_write(node, Subject::Changes(count), command, deadline).await {
            Ok(_) => outcome.done += count,
            // One of the configs was created concurrently. This node has applied that write, so run
            // the conflict policy on the remaining items again.
            Err(OperationError::Exists { .. }) => {
                let remaining = batch.into_iter().chain(items).collect();
                items = outcome.apply_policy(policy, remaining, exists);
            }
            Err(failure) => return Err(BulkError { failure, done: outcome.done }),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Remove, WriteSource};
    use quorate_core::key::{DataId, Group, NamespaceId};

    use super::*;

    fn items(names: &str) -> VecDeque<ChangeItem> {
        let group = Group::parse("G").unwrap();
        let key = |name: char| {
            let data_id = DataId::parse(&name.to_string()).unwrap();
            GroupKey::new(&NamespaceId::public(), &group, &data_id)
        };
        let remove = |name| ChangeItem::Remove(Remove::new(key(name), WriteSource::default()));
        names.chars().map(remove).collect()
    }

    fn names<'a>(keys: impl IntoIterator<Item = &'a GroupKey>) -> String {
        keys.into_iter().map(GroupKey::data_id).collect()
    }

    #[test]
    fn policy_skips_existing_configs() {
        for (policy, expected) in [
            (ConflictPolicy::Overwrite, ["abcd", "", ""]),
            (ConflictPolicy::Skip, ["ac", "", "bd"]),
            (ConflictPolicy::Abort, ["a", "b", "cd"]),
        ] {
            let mut outcome = BulkOutcome::default();
            let exists = |key: &GroupKey| matches!(key.data_id(), "b" | "d");
            let remaining = outcome.apply_policy(policy, items("abcd"), exists);
            let remaining = names(remaining.iter().map(ChangeItem::key));
            let seen = [remaining, names(&outcome.failed), names(&outcome.skipped)];
            assert_eq!(seen, expected, "{policy:?}");
        }
    }

    #[test]
    fn batch_never_repeats_a_key() {
        assert_eq!(
            [items("abcab"), items("a"), items("")].map(|it| next_batch_len(&it)),
            [3, 1, 0]
        );
        let many = items(&"a".repeat(MAX_PARTS + 1));
        assert_eq!(next_batch_len(&many), 1);
    }
}
