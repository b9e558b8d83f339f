//! The replicated status of scheduled backups. A new leader reads it to see when the next backup is
//! due, and every node derives its metrics and its alarm from it.

use bytes::Bytes;
use quorate_core::command::Command;
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv;
use crate::domain::operation::propose::{propose, update_kv};

/// The name of the entry that holds the [`BackupStatus`].
const STATUS: &str = "backup";
/// The name of the entry whose revision is that of the last request for an immediate backup.
const REQUEST: &str = "backup-request";

/// A backup that was stored and verified. Times are Unix times in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VerifiedBackup {
    pub(crate) name: String,
    pub url: String,
    /// Unix time in milliseconds.
    pub time: u64,
    pub revision: u64,
    pub size_bytes: u64,
    /// The encryption key; null if the backup is not encrypted.
    pub(crate) key_id: Option<String>,
    pub state_hash: String,
    pub(crate) duration_ms: u64,
}

/// A failed attempt to take a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FailedBackup {
    /// Unix time in milliseconds at which the attempt ended.
    pub time: u64,
    /// The HTTP address of the node that made the attempt.
    pub node: String,
    pub message: String,
}

/// The start of an attempt to take a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BackupAttempt {
    /// Unix time in milliseconds.
    pub(crate) time: u64,
    /// The applied revision. The attempt serves all requests up to it.
    pub(crate) revision: u64,
    /// The URL of the destination.
    pub(crate) destination: String,
}

/// The results of the cluster's scheduled backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BackupStatus {
    /// The cluster that wrote this status. A restored cluster ignores the status in its backup.
    cluster_id: u64,
    /// The last attempt that has ended.
    pub(crate) attempt: BackupAttempt,
    pub(crate) last_success: Option<VerifiedBackup>,
    /// The failure of the last attempt, if it failed.
    pub(crate) last_failure: Option<FailedBackup>,
    pub(crate) consecutive_failures: u32,
    pub(crate) total_failures: u64,
    /// The reason that an expired backup could not be deleted after the last success.
    pub(crate) retention_warning: Option<String>,
    /// The encryption keys of the retained backups. `None` stands for unencrypted backups.
    pub(crate) retained_key_ids: Vec<Option<String>>,
    /// Whether an operator has requested a backup, or rotated the encryption key, since the last
    /// attempt started.
    #[serde(skip)]
    pub(crate) is_requested: bool,
}

impl BackupStatus {
    /// Returns the status that this node has applied.
    pub(crate) fn read(node: &Node) -> Self {
        Self::from_state(&node.store().snapshot(), node.cluster_id().unwrap_or_default())
    }

    fn from_state(state: &State, cluster_id: u64) -> Self {
        // An unreadable status counts as absent: a backup is then due, and replaces the status.
        let stored = state.kv_entry(&key(STATUS));
        let stored = stored.and_then(|entry| serde_json::from_slice::<Self>(&entry.value).ok());
        let status = stored.filter(|it| it.cluster_id == cluster_id).unwrap_or_default();
        let requested = state.kv_entry(&key(REQUEST)).map_or(0, |entry| entry.modify_revision.0);
        let active_key = state.active_key().map(|key| key.id.to_string());
        let has_old_key = status.last_success.as_ref().is_some_and(|it| it.key_id != active_key);
        // After a failure, the retry delay applies.
        let is_requested =
            requested > status.attempt.revision || (has_old_key && status.last_failure.is_none());
        Self { cluster_id, is_requested, ..status }
    }

    /// Returns whether the result of `attempt` is obsolete: a later attempt, such as that of a new
    /// leader, has been recorded, or this one has.
    fn supersedes(&self, attempt: &BackupAttempt) -> bool {
        self.attempt.revision > attempt.revision || self.attempt == *attempt
    }

    pub(super) fn add_success(&mut self, attempt: &BackupAttempt, backup: &VerifiedBackup) {
        if self.last_success.as_ref().is_none_or(|last| last.revision <= backup.revision) {
            self.last_success = Some(backup.clone());
            if !self.retained_key_ids.contains(&backup.key_id) {
                self.retained_key_ids.push(backup.key_id.clone());
            }
        }
        if !self.supersedes(attempt) {
            self.attempt = attempt.clone();
            self.last_failure = None;
            self.consecutive_failures = 0;
        }
    }

    pub(super) fn add_failure(&mut self, attempt: &BackupAttempt, failure: &FailedBackup) {
        if !self.supersedes(attempt) {
            self.attempt = attempt.clone();
            self.last_failure = Some(failure.clone());
            self.consecutive_failures = self.consecutive_failures.saturating_add(1);
            self.total_failures = self.total_failures.saturating_add(1);
        }
    }
}

fn key(name: &str) -> KvKey {
    KvKey::new(Table::Operations, name)
}

/// Returns the encryption keys that the retained scheduled backups need, as of the last successful
/// one. `None` stands for unencrypted backups.
pub(crate) fn retained_key_ids(node: &Node) -> Vec<Option<String>> {
    BackupStatus::read(node).retained_key_ids
}

/// Applies `change` to the replicated status. Writes nothing if the status stays the same.
///
/// # Errors
/// The write failed, or its outcome is unknown.
pub(super) async fn update(
    node: &Node,
    deadline: Instant,
    change: impl Fn(&mut BackupStatus),
) -> Result<(), OperationError> {
    let decide = |state: &State| {
        let before = BackupStatus::from_state(state, node.cluster_id().unwrap_or_default());
        let mut after = before.clone();
        change(&mut after);
        let revision = state.kv_entry(&key(STATUS)).map(|entry| entry.modify_revision);
        let write = (after != before).then(|| kv::put(key(STATUS), &after, revision));
        Ok::<_, OperationError>((Vec::from_iter(write), ()))
    };
    update_kv(node, Subject::Backup, deadline, decide).await.map(drop)
}

/// Requests a backup from the leader. Returns the revision of the request.
///
/// # Errors
/// The write failed, or its outcome is unknown.
pub(crate) async fn request(node: &Node, deadline: Instant) -> Result<Revision, OperationError> {
    let mutation = Mutation::Put { value: Bytes::from_static(b"{}"), ttl_ms: None };
    let write = KvOp { key: key(REQUEST), precondition: Precondition::Any, mutation };
    let command = Command::KvTransaction(vec![write]);
    Ok(propose(node, Subject::Backup, command, deadline).await?.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(revision: u64) -> BackupAttempt {
        BackupAttempt { revision, ..BackupAttempt::default() }
    }

    fn backup(revision: u64) -> VerifiedBackup {
        VerifiedBackup { revision, ..VerifiedBackup::default() }
    }

    #[test]
    fn status_ignores_late_results_of_former_leader() {
        let mut status = BackupStatus::default();
        status.add_success(&attempt(20), &backup(21));
        let expected = status.clone();
        status.add_failure(&attempt(10), &FailedBackup::default());
        status.add_success(&attempt(10), &backup(11));
        assert_eq!(status, expected);
    }

    #[test]
    fn status_counts_repeated_report_once() {
        let mut status = BackupStatus::default();
        for revision in [5, 5, 6] {
            status.add_failure(&attempt(revision), &FailedBackup::default());
        }
        assert_eq!((status.consecutive_failures, status.total_failures), (2, 2));
        status.add_success(&attempt(7), &backup(7));
        assert_eq!((status.consecutive_failures, status.total_failures), (0, 2));
        assert_eq!(status.last_failure, None);
    }
}
