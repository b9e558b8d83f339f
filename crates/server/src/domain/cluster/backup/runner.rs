//! The background task that takes scheduled backups on the leader and raises the alarm on every
//! node. It shares no lock or queue with writes, so a slow destination cannot delay them.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::store::State;
use quorate_core::time::{Revision, to_millis};
use quorate_raft::admin::backup::{BackupError, OpenBackup};
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

use super::retention;
use super::schedule;
use super::status::{self, BackupAttempt, BackupStatus, FailedBackup, VerifiedBackup};
use crate::codec::hex_and_address::hex;
use crate::platform::backup_storage::error::BackupStorageError;
use crate::platform::backup_storage::location::{StorageLocation, join_keys};
use crate::platform::backup_storage::name::{BackupName, cluster_directory};
use crate::platform::backup_storage::transfer::{StorageListing, UploadSource};
use crate::platform::backup_storage::{BackupStorage, STALL_TIMEOUT};
use crate::platform::clock;
use crate::settings::BackupSettings;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::backup::runner";
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for a read barrier or a write of the status, and the delay before that write is retried.
const RAFT_TIMEOUT: Duration = Duration::from_secs(5);
/// The stall timeout is the backup interval, but at least this and at most [`STALL_TIMEOUT`].
const MIN_STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that one run spends deleting, so that a backlog does not postpone the next backup.
const MAX_RETENTION_TIME: Duration = Duration::from_secs(60);
/// Maximum time for which an unreachable member, which blocks the first key, postpones a backup.
const FIRST_KEY_WAIT: Duration = Duration::from_mins(5);

/// The reason an attempt failed.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    #[error(transparent)]
    Storage(#[from] BackupStorageError),
    #[error("cannot take a snapshot: {0}")]
    Snapshot(#[from] BackupError),
    #[error(
        "the backup is not encrypted, so it was not uploaded; enable encryption with `quorate \
         encryption rotate`, or set backup_allow_plaintext"
    )]
    Plaintext,
}

/// A backup that was just stored, with what retention needs.
struct Upload {
    storage: BackupStorage,
    /// The cluster's directory as it was before the upload.
    listing: StorageListing,
    name: BackupName,
    backup: VerifiedBackup,
}

struct BackupRunner<'a> {
    node: &'a Node,
    settings: &'a BackupSettings,
    /// The cluster's directory in the storage.
    directory: String,
}

/// Runs scheduled backups until canceled. Returns at once if they are not configured.
pub(crate) async fn run(node: Node, settings: Option<BackupSettings>) {
    if let Some(settings) = settings {
        tokio::join!(take_backups(&node, &settings), monitor(&node, &settings));
    }
}

/// Keeps the alarm current, also while an attempt hangs.
async fn monitor(node: &Node, settings: &BackupSettings) {
    while !node.has_state() {
        sleep(CHECK_INTERVAL).await;
    }
    let started = Instant::now();
    loop {
        let status = BackupStatus::read(node);
        let now = clock::unix_ms();
        node.set_backup_alarm(schedule::alarm(&status, settings, now, started.elapsed()));
        sleep(CHECK_INTERVAL).await;
    }
}

async fn take_backups(node: &Node, settings: &BackupSettings) {
    let is_due = || {
        let now = clock::unix_ms();
        node.is_leader()
            && node.may_serve()
            && schedule::next_run(&BackupStatus::read(node), settings, now) <= now
    };
    loop {
        sleep(CHECK_INTERVAL).await;
        if is_due() {
            wait_for_first_key(node).await;
        }
        // Check again after the barrier: a new leader may not have applied its predecessor's status.
        if is_due()
            && node.read_barrier(Instant::now() + RAFT_TIMEOUT).await.is_ok()
            && is_due()
            && let Some(cluster_id) = node.cluster_id()
        {
            let directory = cluster_directory(cluster_id);
            BackupRunner { node, settings, directory }.attempt().await;
        }
    }
}

/// Waits while a new cluster is about to activate its first encryption key.
async fn wait_for_first_key(node: &Node) {
    let deadline = Instant::now() + FIRST_KEY_WAIT;
    while node.keys().write_key().is_some()
        && node.active_key().is_none()
        && Instant::now() < deadline
    {
        // No key is activated if a member started without one. An alarm reports that.
        let members = node.member_keys().await;
        if members.iter().any(|it| it.report.as_ref().is_ok_and(|keys| keys.write_key.is_none())) {
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the time until which a backup of `revision` has every config change. Changes continue
/// while a snapshot is written, and a restore to a time chooses its backup by this value.
fn current_until(state: &State, revision: Revision, now: u64) -> u64 {
    state.history_after(revision).next().map_or(now, |missing| missing.time.0.min(now))
}

impl BackupRunner<'_> {
    async fn attempt(&self) {
        let attempt = BackupAttempt {
            time: clock::unix_ms(),
            revision: self.node.store().revision().0,
            destination: self.settings.location.url(""),
        };
        match self.upload().await {
            Ok(upload) => {
                let VerifiedBackup { url, size_bytes, state_hash, duration_ms, .. } =
                    &upload.backup;
                tracing::info!(
                    target: LOG_TARGET, url, size_bytes, state_hash, duration_ms, "backup stored"
                );
                self.record(|status| status.add_success(&attempt, &upload.backup)).await;
                self.apply_retention(&upload).await;
            }
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, %error, "scheduled backup failed");
                let failure = FailedBackup {
                    time: clock::unix_ms(),
                    node: self.node.status().local_member.http,
                    message: error.to_string(),
                };
                self.record(|status| status.add_failure(&attempt, &failure)).await;
            }
        }
    }

    async fn upload(&self) -> Result<Upload, AttemptError> {
        let started = Instant::now();
        let BackupSettings { location, s3, interval, allows_plaintext, .. } = self.settings;
        let stall_timeout = (*interval).clamp(MIN_STALL_TIMEOUT, STALL_TIMEOUT);
        let storage = BackupStorage::open(location, s3, stall_timeout).await?;
        // List first. It detects an unusable destination before a snapshot is written, and S3 may
        // reject a large upload by closing the connection, without a reason.
        let listing = storage.list(&self.directory).await?;
        let OpenBackup { file, info, state_hash } =
            self.node.open_backup(Instant::now() + RAFT_TIMEOUT).await?;
        let key_id = info.header.key.as_ref().map(|key| key.id.to_string());
        let revision = info.header.revision;
        let now = clock::unix_ms();
        let time = current_until(&self.node.store().snapshot(), revision, now);
        let name = BackupName { time, revision: revision.0, key_id };
        let is_s3 = matches!(location, StorageLocation::S3 { .. });
        if is_s3 && name.key_id.is_none() && !allows_plaintext {
            return Err(AttemptError::Plaintext);
        }
        let key = join_keys(&self.directory, &name.to_string());
        storage.store(&key, &UploadSource::new(file, info.bytes)).await?;
        let backup = VerifiedBackup {
            name: name.to_string(),
            url: location.url(&key),
            time: name.time,
            revision: name.revision,
            size_bytes: info.bytes,
            key_id: name.key_id.clone(),
            state_hash: hex(&state_hash),
            duration_ms: to_millis(started.elapsed()),
        };
        Ok(Upload { storage, listing, name, backup })
    }

    /// Deletes expired backups. A rejected deletion is only a warning, so that Object Lock works.
    async fn apply_retention(&self, upload: &Upload) {
        let BackupSettings { keep, keep_daily, .. } = *self.settings;
        let plan = retention::plan(&upload.listing, &upload.name, keep, keep_daily);
        let mut key_ids: BTreeSet<_> = plan.retained.into_iter().map(|it| it.key_id).collect();
        let deadline = Instant::now() + MAX_RETENTION_TIME;
        let mut warning = None;
        for file in plan.expired.iter().map(ToString::to_string).chain(plan.abandoned) {
            if Instant::now() < deadline {
                match upload.storage.delete(&join_keys(&self.directory, &file)).await {
                    Ok(()) => continue,
                    Err(error) => warning = warning.or_else(|| Some(error.to_string())),
                }
            }
            key_ids.extend(BackupName::parse(&file).map(|name| name.key_id));
        }
        if let Some(error) = &warning {
            tracing::warn!(
                target: LOG_TARGET, %error,
                "cannot delete an expired backup; retrying after the next one"
            );
        }
        let change = |status: &mut BackupStatus| {
            if status.last_success.as_ref() == Some(&upload.backup) {
                status.retention_warning.clone_from(&warning);
                status.retained_key_ids = key_ids.iter().cloned().collect();
            }
        };
        self.record(change).await;
    }

    /// Updates the replicated status, and retries until that succeeds. Otherwise the same backup
    /// would remain due, and be repeated without a pause.
    async fn record(&self, change: impl Fn(&mut BackupStatus)) {
        while let Err(error) =
            status::update(self.node, Instant::now() + RAFT_TIMEOUT, &change).await
        {
            tracing::debug!(target: LOG_TARGET, %error, "cannot write the backup status; retrying");
            sleep(RAFT_TIMEOUT).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{
        Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
    };
    use quorate_core::content::{ContentType, Md5};
    use quorate_core::key::GroupKey;
    use quorate_core::time::Timestamp;
    use quorate_raft::membership::FLOOR_LEVEL;

    use super::*;

    #[test]
    fn backup_time_ends_at_first_change_that_it_lacks() {
        let mut state = State::default();
        let raise = Command::RaiseLevel { level: FLOOR_LEVEL };
        let publish = Command::Publish(Publish {
            key: GroupKey::parse("public", "G", "a").unwrap(),
            content: "x".into(),
            md5: Md5::compute(b"x"),
            content_type: ContentType::Text,
            metadata: ConfigMetadata::default(),
            source: WriteSource::default(),
            expected: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        });
        for (at, command) in (1..).zip([raise, publish.clone(), publish]) {
            let time = Timestamp::at(at * 1000);
            state.apply(Revision(at), &Proposal { id: ProposalId::default(), time, command });
        }
        assert_eq!(current_until(&state, Revision(2), 5000), 3000);
        assert_eq!(current_until(&state, Revision(3), 5000), 5000);
    }
}
