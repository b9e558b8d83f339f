//! Lists the records of `quorate apply`, and writes those of files that equal the server's version.
//!
//! The record of a changed file is instead part of the atomic change or of the rollout.

use std::collections::BTreeSet;

use quorate_core::command::{Command, ExpectedRevision, Transaction};
use quorate_core::content::Md5;
use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::kv::Table;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::config::applied::{self, AppliedDigests, AppliedWrite};
use super::operation::error::{OperationError, Subject};
use super::operation::key_ranges::{ANY, KeyRanges};
use super::operation::propose::compare_and_set;
use super::operation::query_snapshot::QuerySnapshot;
use super::rollout::record::PlannedOperation;
use super::rollout::storage::RolloutPhase;
use crate::auth::{Action, Caller};

/// Returns whether the cluster keeps records. A new cluster does so shortly after its start.
pub(crate) async fn is_enabled(node: &Node, deadline: Instant) -> bool {
    node.wait_for_level(applied::LEVEL, deadline).await
}

/// Returns the first `limit` records after `after` in a namespace that the caller may read. A digest
/// confirms a guess of the content, so masked read permission is not enough. Unless `keys` is empty,
/// it returns only their records. Blocks.
pub(crate) fn list(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    namespace: &NamespaceId,
    keys: &[GroupKey],
    after: Option<&GroupKey>,
    limit: usize,
) -> Vec<(GroupKey, AppliedDigests)> {
    let ranges = KeyRanges::new(caller, Some(namespace), [ANY, ANY]).only(keys);
    let ranges = ranges.between(KeyBounds { after, before: None });
    let entries = ranges.iter().flat_map(|range| state.kv_entries_in_range(Table::Applied, range));
    let records = entries.filter_map(|(key, entry)| {
        let key = GroupKey::from_record(&key.name).ok()?;
        let value = caller.can(&key, Action::Read).then_some(&entry.value)?;
        Some((key, serde_json::from_slice(value).ok()?))
    });
    records.take(limit).collect()
}

/// The record of a config that needs no change, and the version that the client has compared.
pub(crate) struct UnchangedFile {
    pub(crate) key: GroupKey,
    /// `None` if the config must not exist.
    pub(crate) md5: Option<Md5>,
    pub(crate) revision: Option<Revision>,
    pub(crate) write: AppliedWrite,
}

/// The number of files with each outcome.
pub(crate) struct RecordCounts {
    pub(crate) recorded: usize,
    pub(crate) denied: usize,
    pub(crate) outdated: usize,
}

/// Writes the records of the configs that the caller may read and write, and that still have the
/// compared version. No config changes, so no policy applies.
///
/// # Errors
/// [`OperationError`] of the write.
pub(crate) async fn record(
    node: &Node,
    caller: &Caller,
    mut files: Vec<UnchangedFile>,
    deadline: Instant,
) -> Result<RecordCounts, OperationError> {
    let count = files.len();
    applied::require_level(node, count, deadline).await?;
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    files.retain(|file| caller.has_read_and_write(&file.key));
    let decide = |state: &State| -> Result<_, OperationError> {
        let provisional = provisional_keys(state);
        let mut transaction = Transaction::default();
        let mut recorded = 0;
        for file in &files {
            let stored = state.config(&file.key);
            let revision = stored.map(ConfigEntry::modify_revision);
            if stored.map(ConfigEntry::md5) != file.md5
                || file.revision.is_some_and(|expected| revision != Some(expected))
            {
                continue;
            }
            recorded += 1;
            if !provisional.contains(&file.key) {
                transaction.expected.push(ExpectedRevision { key: file.key.clone(), revision });
                transaction.kv.push(file.write.to_kv());
            }
        }
        let has_writes = !transaction.kv.is_empty();
        Ok((has_writes.then(|| Command::Transaction(Box::new(transaction))), recorded))
    };
    let (recorded, _) = compare_and_set(node, Subject::Changes(count), deadline, decide).await?;
    Ok(RecordCounts { recorded, denied: count - files.len(), outdated: files.len() - recorded })
}

/// Returns the configs that running rollouts have created. A rollback deletes them, which would look
/// like someone else's deletion if they had a record before the completion.
fn provisional_keys(state: &State) -> BTreeSet<GroupKey> {
    let running = RolloutPhase::Active.rollouts(state);
    running.flat_map(|stored| stored.rollout.keys_with(PlannedOperation::Create)).collect()
}
