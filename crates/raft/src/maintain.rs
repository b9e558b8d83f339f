//! Background maintenance: takes snapshots by log size and age, purges the log behind them, and
//! rebuilds a failed on-disk store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::files::are_used_up;
use quorate_core::removal;
use tokio::time::Instant;

use crate::config::NodeConfig;
use crate::inner::Inner;
use crate::log::{LOCK_FILE, Space};
use crate::machine::build;
use crate::problem::{About, Problem};
use crate::snapshot::BuildFailures;
use crate::types::{LogIndex, log_id};

/// Interval at which the log size and snapshot age are polled. Neither justifies an event per
/// entry.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Delay between attempts to rebuild a failing on-disk store.
const REBUILD_PAUSE: Duration = Duration::from_secs(30);
/// Pause after each step of deleting a large file, so that the log's fsyncs are not delayed.
const REMOVAL_PACE: Duration = Duration::from_millis(100);
/// Timeout for Raft to register a new snapshot.
const NOTE_LIMIT: Duration = Duration::from_secs(5);
/// Consecutive failed snapshots that raise an alarm.
const FAILURES_BEFORE_ALARM: u32 = 3;
/// Bounds of the delay before a failed snapshot is retried. It doubles with each retry.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);

/// The state of the maintenance task.
pub(crate) struct Maintenance {
    inner: Arc<Inner>,
    every_bytes: u64,
    every: Duration,
    keep_bytes: u64,
    /// The log's appended-bytes counter when the last snapshot was requested.
    appended_then: u64,
    asked_at: Instant,
    /// Counts toward the first snapshot of this process.
    backlog: Backlog,
    retry_delay: Duration,
    rebuilt_at: Option<Instant>,
}

/// Progress that earlier processes made toward the next snapshot. Without it, a node that restarts
/// often would never take a snapshot or purge its log.
#[derive(Debug, Default)]
struct Backlog {
    /// Size of the log entries that follow the newest snapshot.
    bytes: u64,
    /// Age of the newest snapshot, or of the log if there is no snapshot.
    age: Duration,
}

impl Backlog {
    fn read(inner: &Inner, data_dir: &Path) -> Self {
        let newest = inner.applied.snapshots.current();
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
    pub(crate) fn new(inner: Arc<Inner>, config: &NodeConfig) -> Self {
        let appended_then = inner.log.metrics().appended_bytes.get();
        let backlog = Backlog::read(&inner, &config.data_dir);
        Self {
            inner,
            every_bytes: config.snapshot_every_bytes,
            every: config.snapshot_every,
            keep_bytes: config.log_keep_bytes,
            appended_then,
            asked_at: Instant::now(),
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
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            self.snapshot().await;
            self.report_snapshot_failures();
            if self.purge().await.is_err() {
                // Raft has stopped, which also stops the node.
                return;
            }
            self.take_turns();
            self.rebuild_store().await;
            if self.inner.receiver.is_left() {
                let receiver = Arc::clone(&self.inner.receiver);
                // An error means that the sweep panicked. The next iteration retries.
                drop(self.inner.host().blocking(move || receiver.sweep()).await);
            }
        }
    }

    /// Takes a snapshot when one is due by size or age, or when it is time to retry a failed one.
    async fn snapshot(&mut self) {
        if self.inner.applied.store.look(|state| state.header().applied.is_none()) {
            return;
        }
        let appended = self.inner.log.metrics().appended_bytes.get();
        let bytes = self.backlog.bytes + (appended - self.appended_then);
        let waited = self.asked_at.elapsed();
        let is_due =
            bytes >= self.every_bytes || (bytes > 0 && self.backlog.age + waited >= self.every);
        let is_failing = self.inner.applied.snapshots.failures().count > 0;
        if !is_failing {
            self.retry_delay = MIN_RETRY_DELAY;
        }
        if is_failing && waited >= self.retry_delay {
            self.retry_delay = (self.retry_delay * 2).min(MAX_RETRY_DELAY);
        } else if !is_due {
            return;
        }
        (self.appended_then, self.backlog) = (appended, Backlog::default());
        self.asked_at = Instant::now();
        if let Err(error) = self.inner.take_snapshot().await {
            tracing::error!(%error, "failed to build a snapshot; keeping the previous one");
            // The delay starts after the attempt, which may itself take longer than the delay.
            self.asked_at = Instant::now();
            // A fast-growing log triggers the retry after a quarter of the usual size.
            self.backlog.bytes = self.every_bytes / 4 * 3;
        }
    }

    fn report_snapshot_failures(&self) {
        let BuildFailures { count, last_error } = self.inner.applied.snapshots.failures();
        let problem = (count >= FAILURES_BEFORE_ALARM).then(|| {
            let what = format!(
                "snapshots keep failing ({last_error}), so this node cannot purge its log or take \
                 backups"
            );
            let todo = "free space or repair the disk of the snapshot directory; if a history entry is \
                 corrupt, restart this node";
            Problem::new(what, todo)
        });
        self.inner.problems.set(About::Snapshot, problem, Duration::ZERO);
    }

    /// Purges the log up to the snapshot, but retains the newest `keep_bytes` of entries and the
    /// entries after any snapshot being sent. Purges only up to a verified snapshot whose file and
    /// directory were fsynced.
    async fn purge(&mut self) -> Result<(), Stopped> {
        let Some(snapshot) = self.inner.applied.snapshots.verified() else { return Ok(()) };
        let beyond = |bytes: u64| self.inner.log.index_keeping(bytes).checked_sub(1);
        let Some(upto) = beyond(self.keep_bytes) else { return Ok(()) };
        let upto = self.inner.underway.purged_up_to(upto.min(snapshot.index), |bytes| {
            beyond(self.keep_bytes.saturating_add(bytes))
        });
        if self.inner.log.purged().is_none_or(|purged| purged.index < upto) {
            self.inner.raft.trigger().purge_log(upto).await.map_err(|_| Stopped)?;
        }
        Ok(())
    }

    /// Staggers the cleanup of the on-disk store among the voters. Learners need no turn, because
    /// no write waits for them.
    fn take_turns(&self) {
        let members = self.inner.peers.members().into_iter();
        let mut voters: Vec<_> = members.filter(|(.., votes)| *votes).map(|(id, ..)| id).collect();
        voters.sort_unstable();
        let place = voters.binary_search(&self.inner.id);
        let (place, of) = place.map_or((0, 1), |place| (place, voters.len()));
        self.inner.applied.disk.take_turns(place as u64, of as u64);
    }

    async fn rebuild_store(&mut self) {
        let disk = &self.inner.applied.disk;
        let problem = disk.is_suspended().then(|| {
            let what =
                "on-disk store suspended: sled/ cannot be written, so new history stays in memory";
            Problem::new(what, "free space on its disk, or check this node's log for the cause")
        });
        // No alarm is raised if the next rebuild succeeds.
        self.inner.problems.set(About::Store, problem, REBUILD_PAUSE * 2);
        let waited = self.rebuilt_at.is_none_or(|at| at.elapsed() >= REBUILD_PAUSE);
        if disk.is_suspended() && waited {
            self.rebuilt_at = Some(Instant::now());
            disk.rebuild(&self.inner.applied.store).await;
        }
    }
}

impl Inner {
    /// Deletes the discarded files in these directories, including those left by an earlier
    /// process.
    pub(crate) async fn clear(self: Arc<Self>, folders: Vec<PathBuf>) {
        let mut has_failed = false;
        while !self.stop.is_cancelled() {
            let (inner, folders) = (Arc::clone(&self), folders.clone());
            let clear = move || {
                let mut pace = || {
                    // On a full disk, the log is waiting for this space and has no fsyncs to delay.
                    if inner.log.space() == Space::Enough {
                        inner.host().pause(REMOVAL_PACE);
                    }
                    let is_stopping = inner.stop.is_cancelled();
                    if is_stopping { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
                };
                folders.iter().try_for_each(|dir| removal::clear(dir, &mut pace))
            };
            match self.host().blocking(clear).await.flatten() {
                Ok(()) => has_failed = false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => return,
                // Running out of file descriptors is temporary.
                Err(error) if are_used_up(&error) => {}
                Err(error) => {
                    if !std::mem::replace(&mut has_failed, true) {
                        tracing::warn!(%error, "failed to delete discarded files; retrying");
                    }
                }
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
        }
    }

    /// Verifies the snapshot of which startup read only the header, and replaces it if it is
    /// corrupt.
    pub(crate) async fn verify_snapshot(self: Arc<Self>) {
        let (snapshots, host) = (Arc::clone(&self.applied.snapshots), self.host().clone());
        let is_good = self.host().blocking(move || snapshots.verify_newest(&host)).await;
        if matches!(is_good, Ok(false))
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
        let _one_at_a_time = self.snapshotting.lock().await;
        let state = self.applied.store.freeze();
        let at = state.header().applied.map(|(term, index)| log_id(term, index));
        let Some(at) = at else {
            return Err(io::Error::other(
                "cannot take a snapshot: no log entry has been applied yet",
            ));
        };
        if self.applied.snapshots.verified() < Some(at) {
            build(self.host(), Arc::clone(&self.applied.snapshots), state).await?;
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
            // Raft registers the snapshot asynchronously, and the caller expects to see it in the
            // status.
            let known = |metrics: &openraft::RaftMetrics<_>| metrics.snapshot >= Some(at);
            let noted = self.raft.wait(Some(NOTE_LIMIT)).metrics(known, "snapshot").await;
            if noted.is_err() {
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
