//! Background maintenance: takes snapshots by log size and age, purges the log behind them, and
//! rebuilds a failed on-disk store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::file_io::{is_fd_exhausted, slow_delete};
use tokio::time::Instant;

use super::alarms::{Alarm, AlarmKind};
use super::settings::NodeSettings;
use super::state::NodeState;
use super::state_machine::build;
use crate::log::{LOCK_FILE, SpaceLevel};
use crate::snapshot::BuildFailures;
use crate::types::{LogIndex, log_id};

/// Interval at which the log size and snapshot age are polled. Neither justifies an event per
/// entry.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Delay between attempts to rebuild a failing on-disk store.
const REBUILD_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Pause after each step of deleting a large file, so that the log's fsyncs are not delayed.
const DELETE_THROTTLE_DELAY: Duration = Duration::from_millis(100);
/// Timeout for Raft to register a new snapshot.
const SNAPSHOT_REGISTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Consecutive failed snapshots that raise an alarm.
const FAILURES_BEFORE_ALARM: u32 = 3;
/// Bounds of the delay before a failed snapshot is retried. It doubles with each retry.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);

/// The state of the maintenance task.
pub(crate) struct Maintenance {
    inner: Arc<NodeState>,
    threshold_bytes: u64,
    interval: Duration,
    keep_bytes: u64,
    /// The log's appended-bytes counter when the last snapshot was requested.
    appended_at_last_snapshot: u64,
    last_attempt: Instant,
    /// Counts toward the first snapshot of this process.
    backlog: CompactionBacklog,
    retry_delay: Duration,
    rebuilt_at: Option<Instant>,
}

/// Progress that earlier processes made toward the next snapshot. Without it, a node that restarts
/// often would never take a snapshot or purge its log.
#[derive(Debug, Default)]
struct CompactionBacklog {
    /// Size of the log entries that follow the newest snapshot.
    bytes: u64,
    /// Age of the newest snapshot, or of the log if there is no snapshot.
    age: Duration,
}

impl CompactionBacklog {
    fn read(inner: &NodeState, data_dir: &Path) -> Self {
        let newest = inner.replica.snapshots.current();
        let covered = newest.as_ref().and_then(|newest| newest.meta.last_log_id);
        let bytes = inner.log.bytes_between(covered.map_or(0, |id| id.index + 1)..LogIndex::MAX);
        if inner.host().is_simulated() {
            // File times come from the real clock.
            return Self { bytes, age: Duration::ZERO };
        }
        // The log's lock file is created with the log and never written.
        let log_lock = || data_dir.join("raft").join(LOCK_FILE);
        let file = newest.map_or_else(log_lock, |newest| newest.snapshot.path().to_owned());
        let modified = file.metadata().and_then(|metadata| metadata.modified());
        // If the time is unknown or in the future, the interval starts now.
        let age = modified.ok().and_then(|time| time.elapsed().ok()).unwrap_or_default();
        Self { bytes, age }
    }
}

impl Maintenance {
    pub(crate) fn new(inner: Arc<NodeState>, settings: &NodeSettings) -> Self {
        let appended_at_last_snapshot = inner.log.metrics().appended_bytes.get();
        let backlog = CompactionBacklog::read(&inner, &settings.data_dir);
        Self {
            inner,
            threshold_bytes: settings.snapshot_threshold_bytes,
            interval: settings.snapshot_interval,
            keep_bytes: settings.log_keep_bytes,
            appended_at_last_snapshot,
            last_attempt: Instant::now(),
            backlog,
            retry_delay: MIN_RETRY_DELAY,
            rebuilt_at: None,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            tokio::select! {
                biased;
                () = self.inner.stop.cancelled() => return,
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
            self.snapshot().await;
            self.report_snapshot_failures();
            if self.purge().await.is_err() {
                // Raft has stopped, which also stops the node.
                return;
            }
            self.assign_compaction_turn();
            self.rebuild_store().await;
            if self.inner.snapshot_receiver.is_abandoned() {
                let receiver = Arc::clone(&self.inner.snapshot_receiver);
                // An error means that the sweep panicked. The next iteration retries.
                drop(self.inner.host().run_blocking(move || receiver.delete_abandoned()).await);
            }
        }
    }

    /// Takes a snapshot when one is due by size or age, or when it is time to retry a failed one.
    async fn snapshot(&mut self) {
        if self.inner.replica.store.with_state(|state| state.header().applied.is_none()) {
            return;
        }
        let appended = self.inner.log.metrics().appended_bytes.get();
        let bytes = self.backlog.bytes + (appended - self.appended_at_last_snapshot);
        let waited = self.last_attempt.elapsed();
        let is_due = bytes >= self.threshold_bytes
            || (bytes > 0 && self.backlog.age + waited >= self.interval);
        let is_failing = self.inner.replica.snapshots.failures().count > 0;
        if !is_failing {
            self.retry_delay = MIN_RETRY_DELAY;
        }
        if is_failing && waited >= self.retry_delay {
            self.retry_delay = (self.retry_delay * 2).min(MAX_RETRY_DELAY);
        } else if !is_due {
            return;
        }
        (self.appended_at_last_snapshot, self.backlog) = (appended, CompactionBacklog::default());
        self.last_attempt = Instant::now();
        if let Err(error) = self.inner.take_snapshot().await {
            tracing::error!(%error, "failed to build a snapshot; keeping the previous one");
            // The delay starts after the attempt, which may itself take longer than the delay.
            self.last_attempt = Instant::now();
            // A fast-growing log triggers the retry after a quarter of the usual size.
            self.backlog.bytes = self.threshold_bytes / 4 * 3;
        }
    }

    fn report_snapshot_failures(&self) {
        let BuildFailures { count, last_error } = self.inner.replica.snapshots.failures();
        let alarm = (count >= FAILURES_BEFORE_ALARM).then(|| {
            let condition = format!(
                "snapshots keep failing ({last_error}), so this node cannot purge its log or take \
                 backups"
            );
            let remedy = "free space or repair the disk of the snapshot directory; if a history entry is \
                 corrupt, restart this node";
            Alarm::new(condition, remedy)
        });
        self.inner.alarms.set(AlarmKind::Snapshot, alarm, Duration::ZERO);
    }

    /// Purges the log up to the snapshot, but retains the newest `keep_bytes` of entries and the
    /// entries after any snapshot being sent. Purges only up to a verified snapshot whose file and
    /// directory were fsynced.
    async fn purge(&mut self) -> Result<(), Stopped> {
        let Some(snapshot) = self.inner.replica.snapshots.verified() else { return Ok(()) };
        let last_index_before =
            |bytes: u64| self.inner.log.first_index_within(bytes).checked_sub(1);
        let Some(upto) = last_index_before(self.keep_bytes) else { return Ok(()) };
        let upto = self.inner.snapshot_transfers.purge_limit(upto.min(snapshot.index), |bytes| {
            last_index_before(self.keep_bytes.saturating_add(bytes))
        });
        if self.inner.log.purged().is_none_or(|purged| purged.index < upto) {
            self.inner.raft.trigger().purge_log(upto).await.map_err(|_| Stopped)?;
        }
        Ok(())
    }

    /// Staggers the cleanup of the on-disk store among the voters. Learners need no turn, because
    /// no write waits for them.
    fn assign_compaction_turn(&self) {
        let members = self.inner.peers.members().into_iter();
        let mut voters: Vec<_> =
            members.filter(|(.., is_voter)| *is_voter).map(|(id, ..)| id).collect();
        voters.sort_unstable();
        let position = voters.binary_search(&self.inner.id);
        let (position, count) = position.map_or((0, 1), |position| (position, voters.len()));
        self.inner.replica.disk.set_compaction_turn(position as u64, count as u64);
    }

    async fn rebuild_store(&mut self) {
        let disk = &self.inner.replica.disk;
        let alarm = disk.is_suspended().then(|| {
            let condition =
                "on-disk store suspended: sled/ cannot be written, so new history stays in memory";
            Alarm::new(condition, "free space on its disk, or check this node's log for the cause")
        });
        // No alarm is raised if the next rebuild succeeds.
        self.inner.alarms.set(AlarmKind::Store, alarm, REBUILD_RETRY_DELAY * 2);
        let waited = self.rebuilt_at.is_none_or(|at| at.elapsed() >= REBUILD_RETRY_DELAY);
        if disk.is_suspended() && waited {
            self.rebuilt_at = Some(Instant::now());
            disk.rebuild(&self.inner.replica.store).await;
        }
    }
}

impl NodeState {
    /// Deletes the discarded files in these directories, including those left by an earlier
    /// process.
    pub(crate) async fn delete_discarded_files(self: Arc<Self>, dirs: Vec<PathBuf>) {
        let mut has_failed = false;
        while !self.stop.is_cancelled() {
            let (inner, dirs) = (Arc::clone(&self), dirs.clone());
            let delete_discarded_files = move || {
                let mut throttle = || {
                    // On a full disk, the log is waiting for this space and has no fsyncs to delay.
                    if inner.log.space() == SpaceLevel::Enough {
                        inner.host().pause(DELETE_THROTTLE_DELAY);
                    }
                    let is_stopping = inner.stop.is_cancelled();
                    if is_stopping { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
                };
                dirs.iter().try_for_each(|dir| slow_delete::delete_discarded(dir, &mut throttle))
            };
            match self.host().run_blocking(delete_discarded_files).await.flatten() {
                Ok(()) => has_failed = false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => return,
                // Running out of file descriptors is temporary.
                Err(error) if is_fd_exhausted(&error) => {}
                Err(error) => {
                    if !std::mem::replace(&mut has_failed, true) {
                        tracing::warn!(%error, "failed to delete discarded files; retrying");
                    }
                }
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Verifies the snapshot of which startup read only the header, and replaces it if it is
    /// corrupt.
    pub(crate) async fn verify_snapshot(self: Arc<Self>) {
        let (snapshots, host) = (Arc::clone(&self.replica.snapshots), self.host().clone());
        let is_valid = self.host().run_blocking(move || snapshots.verify_newest(&host)).await;
        if matches!(is_valid, Ok(false))
            && let Err(error) = self.take_snapshot().await
        {
            tracing::error!(%error, "failed to replace the corrupt snapshot; it remains until the next snapshot");
        }
    }

    /// Builds a snapshot of the applied state, concurrently with apply, and registers it with Raft.
    /// Builds are serialized: a concurrent caller waits and then gets its own snapshot.
    ///
    /// # Errors
    /// Fails without side effects if nothing has been applied or the file cannot be written.
    pub(crate) async fn take_snapshot(&self) -> io::Result<LogIndex> {
        let _one_at_a_time = self.snapshot_lock.lock().await;
        let state = self.replica.store.snapshot();
        let at = state.header().applied.map(|(term, index)| log_id(term, index));
        let Some(at) = at else {
            return Err(io::Error::other(
                "cannot take a snapshot: no log entry has been applied yet",
            ));
        };
        if self.replica.snapshots.verified() < Some(at) {
            build(self.host(), Arc::clone(&self.replica.snapshots), state).await?;
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
            // Raft registers the snapshot asynchronously, and the caller expects to see it in the
            // status.
            let is_registered = |metrics: &openraft::RaftMetrics<_>| metrics.snapshot >= Some(at);
            let registered = self
                .raft
                .wait(Some(SNAPSHOT_REGISTER_TIMEOUT))
                .metrics(is_registered, "snapshot")
                .await;
            if registered.is_err() {
                tracing::warn!(
                    index = at.index,
                    "timed out waiting for Raft to register the snapshot"
                );
            }
        }
        Ok(at.index)
    }
}

/// Raft has stopped and accepts no more calls.
struct Stopped;
