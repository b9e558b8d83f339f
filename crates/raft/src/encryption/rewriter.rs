//! The background task that replaces this node's files with ones that use the active key.
//!
//! It converts nothing in place. It only triggers ordinary maintenance: a new segment, a snapshot,
//! a purge and a rebuild. The remaining work follows from the file headers, so a crash needs no
//! special recovery.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::encryption::{KeyFingerprint, KeyProvider};
use quorate_core::failpoint;
use quorate_core::file_io::slow_delete::discard;
use quorate_core::shell;
use quorate_core::store::snapshot;
use tokio::time::Instant;

use super::inventory::{FileRole, Inventory, StoredFile};
use super::report::{KeyReport, RewritePhase, RewriteProgress};
use super::rotation::{KeyRotator, MemberKeys};
use crate::log::LogHandle;
use crate::membership::current_leader::Leadership;
use crate::membership::feature_level::wait_for_level;
use crate::node::alarms::{Alarm, AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::node::compaction::snapshotter::Snapshotter;
use crate::node::state_machine::{Raft, Replica};
use crate::node::tasks::NodeTasks;
use crate::node::version::FLOOR_LEVEL;
use crate::peer::pool::PeerPool;
use crate::peer::snapshot::receiver::SnapshotReceiver;
use crate::peer::snapshot::transfers::SnapshotTransfers;
use crate::types::LogIndex;

/// Interval at which the active key is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between scans of the data directory while no file needs rewriting.
const IDLE_SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before a failed rewrite is retried.
const RETRY_DELAY: Duration = Duration::from_secs(15);
/// Maximum wait for a member that has not noticed the new key yet.
const MAX_WAIT_FOR_LAGGING: Duration = Duration::from_secs(10);
/// Maximum wait for this node's turn. Taking turns only limits the load, so it must not block.
const MAX_WAIT_FOR_TURN: Duration = Duration::from_mins(15);
const ALARM_DELAY: Duration = Duration::from_secs(10);

/// The components that the rewriter drives.
#[derive(Clone)]
pub(crate) struct RewriterParts {
    pub(crate) rotator: Arc<KeyRotator>,
    pub(crate) snapshotter: Arc<Snapshotter>,
    pub(crate) transfers: Arc<SnapshotTransfers>,
    pub(crate) receiver: Arc<SnapshotReceiver>,
}

/// The state of the task.
pub(crate) struct Rewriter {
    data_dir: PathBuf,
    raft: Raft,
    log: LogHandle,
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    leadership: Arc<Leadership>,
    alarms: Arc<Alarms>,
    tasks: Arc<NodeTasks>,
    parts: RewriterParts,
    progress: RewriteProgress,
    /// The time at which the target key last changed.
    target_since: Instant,
    next_step: Instant,
    /// The last index of a snapshot that this task has decrypted with the target key.
    verified: Option<LogIndex>,
    /// Whether this task has rebuilt the store with the target key.
    has_rebuilt: bool,
    /// Whether every member had a key file at the last scan without a write key.
    all_have_key_file: bool,
}

impl Rewriter {
    pub(crate) fn new(context: &NodeContext, parts: RewriterParts, data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            raft: context.raft.clone(),
            log: context.log.clone(),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            leadership: Arc::clone(&context.leadership),
            alarms: Arc::clone(&context.alarms),
            tasks: Arc::clone(&context.tasks),
            parts,
            progress: RewriteProgress::default(),
            target_since: Instant::now(),
            next_step: Instant::now(),
            verified: None,
            has_rebuilt: false,
            all_have_key_file: false,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            self.pause().await;
            self.check().await;
        }
    }

    /// Returns whether this node encrypts its files although the cluster has no active key.
    fn awaits_activation(&self) -> bool {
        self.replica.keyring.write_key().is_some() && self.parts.rotator.active_key().is_none()
    }

    /// Waits for the next check. In a new cluster, ends as soon as the first key can be activated.
    async fn pause(&self) {
        let deadline = Instant::now() + CHECK_INTERVAL;
        let has_reached_level = self.awaits_activation()
            && !self.replica.has_floor_level()
            && wait_for_level(&self.peers, &self.replica, FLOOR_LEVEL, deadline).await;
        if !has_reached_level {
            tokio::time::sleep_until(deadline).await;
        }
    }

    async fn check(&mut self) {
        if self.awaits_activation()
            && self.leadership.is_leader()
            && let Err(error) = self.parts.rotator.activate_initial_key().await
        {
            tracing::debug!(%error, "failed to activate the first encryption key; retrying");
        }
        let target = self.parts.rotator.active_key();
        if target.is_none() && self.replica.keyring.first_key().is_none() {
            return;
        }
        if target != self.progress.target {
            self.target_since = Instant::now();
            self.next_step = Instant::now();
            self.verified = None;
            self.has_rebuilt = false;
            self.progress =
                RewriteProgress { target, phase: RewritePhase::Waiting, ..self.progress.clone() };
        }
        if Instant::now() >= self.next_step && !self.log.is_missing().await {
            self.progress.error = None;
            if let Err(error) = self.step().await {
                tracing::warn!(%error, "failed to rewrite files with the active encryption key; retrying");
                self.progress.error = Some(error.to_string());
                self.set_phase(RewritePhase::Blocked);
                self.next_step = Instant::now() + RETRY_DELAY;
            }
            if self.replica.keyring.write_key().is_none() {
                let members = self.parts.rotator.member_keys().await;
                self.all_have_key_file = members.iter().all(|member| {
                    member.report.as_ref().is_ok_and(|keys| !keys.available.is_empty())
                });
            }
        }
        let has_state = self.replica.store.with_state(|state| state.header().applied.is_some());
        // While the nodes restart one at a time with their key files, no key can be activated yet.
        let ready_key = self.replica.keyring.first_key().filter(|_| self.all_have_key_file);
        let intended_key = self.replica.keyring.write_key().or(ready_key).filter(|_| has_state);
        let alarm = alarm(&self.replica.keyring.report(), intended_key.as_ref());
        self.alarms.set(AlarmKind::Encryption, alarm, ALARM_DELAY);
    }

    /// Publishes the progress with this phase.
    fn set_phase(&mut self, phase: RewritePhase) {
        self.progress.phase = phase;
        self.replica.keyring.set_progress(self.progress.clone());
    }

    /// Scans the files, and does the work that is possible now.
    async fn step(&mut self) -> io::Result<()> {
        let target = self.progress.target.clone();
        if let Some(key) = &target {
            self.replica.keyring.set_write_key(Some(key.clone())).map_err(io::Error::other)?;
            if self.log.last_index_with_other_key(key).is_some() {
                self.log.follow_write_key().await?;
            }
        }
        let stale = self.scan().await?;
        let Some(key) = target.filter(|_| !stale.is_empty()) else {
            if let Some(key) = &self.progress.target
                && self.progress.phase == RewritePhase::Deleting
            {
                tracing::info!(key = %key.id, "all files use the active encryption key");
            }
            self.set_phase(RewritePhase::Idle);
            self.next_step = Instant::now() + IDLE_SCAN_INTERVAL;
            return Ok(());
        };
        let has_started =
            matches!(self.progress.phase, RewritePhase::Rewriting | RewritePhase::Deleting);
        if !has_started {
            self.set_phase(RewritePhase::Waiting);
            if self.log.key().as_ref() != Some(&key) || !self.is_turn(&key).await {
                return Ok(());
            }
            tracing::info!(key = %key.id, files = stale.len(), "rewriting files with the active encryption key");
            self.set_phase(RewritePhase::Rewriting);
        }
        let is_done = self.rewrite(&key, stale).await?;
        self.set_phase(if is_done { RewritePhase::Deleting } else { RewritePhase::Rewriting });
        Ok(())
    }

    /// Updates the file counts, and returns the files that do not use the target key.
    async fn scan(&mut self) -> io::Result<Vec<StoredFile>> {
        let data_dir = self.data_dir.clone();
        let mut inventory =
            self.tasks.host().run_blocking(move || Inventory::scan(&data_dir)).await?;
        if let Some(error) = inventory.error.take() {
            return Err(error);
        }
        let target = &self.progress.target;
        let stale = inventory.managed().filter(|file| target.is_some() && file.key != *target);
        let stale: Vec<_> = stale.cloned().collect();
        let plaintext = inventory.managed().filter(|file| file.key.is_none()).count();
        self.progress.pending_files = u32::try_from(stale.len()).unwrap_or(u32::MAX);
        self.progress.plaintext_files = u32::try_from(plaintext).unwrap_or(u32::MAX);
        self.progress.needed = inventory.managed().filter_map(|file| file.key.clone()).collect();
        self.progress.leftovers = inventory.leftovers();
        Ok(stale)
    }

    /// Returns whether this node may start. Members rewrite in the order of their IDs, so that the
    /// extra disk I/O slows only one of them at a time.
    async fn is_turn(&self, key: &KeyFingerprint) -> bool {
        let waited = self.target_since.elapsed();
        let goes_first = |MemberKeys { id, report, .. }: &MemberKeys| {
            let Ok(KeyReport { progress, .. }) = report else { return false };
            if progress.target.as_ref() != Some(key) {
                return *id < self.peers.id && waited < MAX_WAIT_FOR_LAGGING;
            }
            match progress.phase {
                RewritePhase::Rewriting => *id != self.peers.id,
                RewritePhase::Waiting => *id < self.peers.id,
                RewritePhase::Idle | RewritePhase::Deleting | RewritePhase::Blocked => false,
            }
        };
        waited >= MAX_WAIT_FOR_TURN
            || !self.parts.rotator.member_keys().await.iter().any(goes_first)
    }

    /// Replaces the `stale` files. Returns false if this node must first apply more entries. Every
    /// step can be repeated.
    async fn rewrite(&mut self, key: &KeyFingerprint, stale: Vec<StoredFile>) -> io::Result<bool> {
        failpoint::point("rewrite-started");
        let foreign = stale.iter().find(|file| self.has_rebuilt && file.role == FileRole::Store);
        if let Some(StoredFile { path, .. }) = foreign {
            let message = format!("{} is not part of the store: delete it", path.display());
            return Err(io::Error::other(message));
        }
        let has_stale = |role: FileRole| stale.iter().any(|file| file.role == role);
        let has_store = has_stale(FileRole::Store);
        let has_partial = has_stale(FileRole::Partial);
        let through = self.log.last_index_with_other_key(key);
        // Cover the store too, so that it is deleted only after a snapshot proved to be readable.
        let needs_snapshot = through.is_some() || has_stale(FileRole::Snapshot) || has_store;
        if needs_snapshot && !self.snapshot_through(key, through.unwrap_or_default()).await? {
            return Ok(false);
        }
        failpoint::point("rewrite-snapshot-verified");
        if let Some(through) = through {
            let last_index_before = |bytes| self.log.first_index_within(bytes).checked_sub(1);
            let upto = self.parts.transfers.purge_limit(through, last_index_before);
            if self.log.purged().is_none_or(|purged| purged.index < upto) {
                self.raft.trigger().purge_log(upto).await.map_err(io::Error::other)?;
            }
        }
        if has_stale(FileRole::Snapshot) {
            self.parts.snapshotter.discard_superseded().await?;
        }
        let receiver = Arc::clone(&self.parts.receiver);
        let delete = move || -> io::Result<()> {
            for file in stale.iter().filter(|file| file.role == FileRole::Backup) {
                discard(&file.path)?;
            }
            if has_partial {
                receiver.delete_idle();
            }
            Ok(())
        };
        self.tasks.host().run_blocking(delete).await??;
        failpoint::point("rewrite-discarded");
        if has_store {
            self.replica.rebuild_store().await.map_err(io::Error::other)?;
            self.replica.disk.sync().await.map_err(io::Error::other)?;
            self.has_rebuilt = true;
        }
        Ok(true)
    }

    /// Ensures that a snapshot with `key` includes log index `through`, and that it can be
    /// decrypted. Returns false if that is not possible yet.
    async fn snapshot_through(
        &mut self,
        key: &KeyFingerprint,
        through: LogIndex,
    ) -> io::Result<bool> {
        if self.verified >= Some(through) {
            return Ok(true);
        }
        let applied = self.replica.store.with_state(|state| state.header().applied);
        if applied.is_none_or(|(_, index)| index < through) {
            return Ok(false);
        }
        self.parts.snapshotter.take_snapshot().await?;
        let snapshots = Arc::clone(&self.replica.snapshots);
        let host = self.tasks.host().clone();
        let verify = move || {
            let current = snapshots.current();
            let current = current.ok_or_else(|| io::Error::other("this node has no snapshot"))?;
            let throttle = |bytes| snapshots.throttle(&host, bytes);
            snapshot::verify_with_keys(current.snapshot.path(), snapshots.keys(), throttle)
                .map_err(io::Error::other)
        };
        let header = self.tasks.host().run_blocking(verify).await??.header;
        // The snapshot has another key if the active key has changed again.
        if header.key.as_ref() == Some(key) {
            self.verified = header.applied.map(|(_, index)| index);
        }
        Ok(self.verified >= Some(through))
    }
}

/// Returns the alarm for this node's report, if it needs an operator. `intended_key` is the key to
/// activate if none is. A node without any replicated state has none, because it cannot know whether
/// the cluster has an active key.
fn alarm(report: &KeyReport, intended_key: Option<&KeyFingerprint>) -> Option<Alarm> {
    if let Err(reason) = report.check_needed_keys() {
        return Some(Alarm::new(
            "this node could not restart with its current encryption key file",
            format!("it {reason}"),
        ));
    }
    if let Some(error) = &report.progress.error {
        return Some(Alarm::new(
            format!("files cannot be rewritten with the active encryption key ({error})"),
            "free space or repair the disk of the data directory; the node retries automatically",
        ));
    }
    let key = intended_key.filter(|_| report.progress.target.is_none())?;
    Some(Alarm::new(
        "this node has a key file, but the cluster has no active encryption key, so snapshots \
         and backups are not encrypted",
        format!(
            "give every member the key file, then run `quorate encryption rotate {}`",
            shell::quote(&key.id.to_string())
        ),
    ))
}
