//! Background maintenance: takes snapshots by log size and age, purges the log behind them, and
//! replaces a deleted snapshot, a deleted log segment or a failed on-disk store.

pub(crate) mod discarded_files;
pub(crate) mod snapshotter;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::failpoint;
use tokio::time::Instant;

use self::snapshotter::Snapshotter;
use super::alarms::{Alarm, AlarmKind, Alarms};
use super::base_parts::NodeContext;
use super::settings::NodeSettings;
use super::state_machine::{Raft, Replica};
use super::tasks::NodeTasks;
use crate::log::{LOCK_FILE, LogHandle, LostSegment};
use crate::peer::pool::PeerPool;
use crate::peer::snapshot::receiver::SnapshotReceiver;
use crate::peer::snapshot::transfers::SnapshotTransfers;
use crate::snapshot::BuildFailures;
use crate::types::{LogId, LogIndex};

/// Interval at which the log size and snapshot age are checked. Polling is cheaper than a
/// notification for every entry, and precise enough.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Delay between attempts to rebuild a failing on-disk store.
const REBUILD_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Interval at which snapshots are checked for parts that have kept a removed history entry too long.
/// Two intervals and the age at which a part is due must fit into a day.
const EXPIRY_INTERVAL_MS: u64 = 90 * 60_000;
/// Consecutive failed snapshots that raise an alarm.
const FAILURES_BEFORE_ALARM: u32 = 3;
/// Bounds of the delay before a failed snapshot is retried. It doubles with each retry.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);

/// The state of the maintenance task.
pub(crate) struct Maintenance {
    raft: Raft,
    log: LogHandle,
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    alarms: Arc<Alarms>,
    tasks: Arc<NodeTasks>,
    snapshotter: Arc<Snapshotter>,
    snapshot_transfers: Arc<SnapshotTransfers>,
    snapshot_receiver: Arc<SnapshotReceiver>,
    threshold_bytes: u64,
    interval: Duration,
    keep_bytes: u64,
    /// The value of the log's `appended_bytes` counter when the last snapshot was requested.
    appended_at_last_snapshot: u64,
    last_attempt: Instant,
    /// The log size and snapshot age inherited at startup, which count toward this process's first
    /// snapshot.
    backlog: CompactionBacklog,
    retry_delay: Duration,
    /// Whether the previous check did not find the current snapshot's file.
    was_snapshot_missing: bool,
    /// Whether the previous check found a [`LostSegment`].
    was_segment_lost: bool,
    next_expiry: Instant,
    /// The log ID of the current snapshot after the previous check for overdue parts, or at startup.
    snapshot_at_expiry: Option<LogId>,
    rebuilt_at: Option<Instant>,
    /// The reason why the last rebuild could not begin.
    rebuild_obstacle: Option<String>,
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
    fn read(context: &NodeContext, data_dir: &Path) -> Self {
        let newest = context.replica.snapshots.current();
        let covered = newest.as_ref().and_then(|newest| newest.meta.last_log_id);
        let bytes = context.log.bytes_between(covered.map_or(0, |id| id.index + 1)..LogIndex::MAX);
        if context.tasks.host().is_simulated() {
            // File times come from the real clock, so a simulation must not use them.
            return Self { bytes, age: Duration::ZERO };
        }
        // Without a snapshot, use the lock file's modification time as the log's age. That file is
        // created with the log and never written.
        let log_lock = || data_dir.join("raft").join(LOCK_FILE);
        let file = newest.map_or_else(log_lock, |newest| newest.snapshot.path().to_owned());
        let modified = file.metadata().and_then(|metadata| metadata.modified());
        // If the time is unknown or in the future, the interval starts now.
        let age = modified.ok().and_then(|time| time.elapsed().ok()).unwrap_or_default();
        Self { bytes, age }
    }
}

impl Maintenance {
    pub(crate) fn new(
        context: &NodeContext,
        snapshotter: &Arc<Snapshotter>,
        snapshot_transfers: &Arc<SnapshotTransfers>,
        snapshot_receiver: &Arc<SnapshotReceiver>,
        settings: &NodeSettings,
    ) -> Self {
        let appended_at_last_snapshot = context.log.metrics().appended_bytes.get();
        let backlog = CompactionBacklog::read(context, &settings.data_dir);
        Self {
            raft: context.raft.clone(),
            log: context.log.clone(),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            alarms: Arc::clone(&context.alarms),
            tasks: Arc::clone(&context.tasks),
            snapshotter: Arc::clone(snapshotter),
            snapshot_transfers: Arc::clone(snapshot_transfers),
            snapshot_receiver: Arc::clone(snapshot_receiver),
            threshold_bytes: settings.snapshot_threshold_bytes,
            interval: settings.snapshot_interval,
            keep_bytes: settings.log_keep_bytes,
            appended_at_last_snapshot,
            last_attempt: Instant::now(),
            backlog,
            retry_delay: MIN_RETRY_DELAY,
            was_snapshot_missing: false,
            was_segment_lost: false,
            next_expiry: Instant::now(),
            snapshot_at_expiry: context.replica.snapshots.current_id(),
            rebuilt_at: None,
            rebuild_obstacle: None,
        }
    }

    pub(crate) async fn run(mut self) {
        while self.tasks.sleep(CHECK_INTERVAL).await {
            if self.log.missing_segment().is_some() {
                // The remedies of these alarms, such as a restart, could now lose the data.
                self.alarms.drop_matching(|it| {
                    matches!(it, AlarmKind::Snapshot | AlarmKind::Store | AlarmKind::SegmentLost)
                });
                continue;
            }
            self.replace_missing_snapshot().await;
            let lost_through = self.check_segments().await;
            self.snapshot(lost_through).await;
            self.expire_parts().await;
            self.report_snapshot_failures();
            if self.purge(lost_through).await.is_err() {
                // Raft has stopped, which also stops the node.
                return;
            }
            self.assign_compaction_turn();
            self.rebuild_store().await;
            if self.snapshot_receiver.is_abandoned() {
                let receiver = Arc::clone(&self.snapshot_receiver);
                // Ignore a panic of the deletion, because the next iteration retries it.
                drop(self.tasks.host().run_blocking(move || receiver.delete_abandoned()).await);
            }
        }
    }

    /// Replaces a snapshot that has been deleted. A restart needs it once the log has been purged.
    async fn replace_missing_snapshot(&mut self) {
        let is_missing = self.snapshotter.is_file_missing().await;
        // Wait for a second check, because the whole data directory may be in the middle of its deletion.
        let is_confirmed = is_missing && self.was_snapshot_missing;
        self.was_snapshot_missing = is_missing;
        // A failed build has its own retries.
        let is_failing = self.replica.snapshots.failures().count > 0;
        if is_confirmed && !is_failing && !self.log.is_missing().await {
            self.snapshotter.replace_if_damaged().await;
        }
    }

    /// Raises an alarm while the log needs a deleted segment, and returns the index through which a
    /// snapshot must replace the log.
    async fn check_segments(&mut self) -> Option<LogIndex> {
        let lost = self.log.lost_segment().await;
        // Wait for a second check, because the current segment may be the next to be deleted.
        let was_lost = std::mem::replace(&mut self.was_segment_lost, lost.is_some());
        let lost = if was_lost && !self.log.is_missing().await { lost } else { None };
        let alarm = lost.as_ref().map(|LostSegment { path, .. }| {
            let condition = format!(
                "Raft log segment {} was deleted, moved or replaced, so this node could not restart",
                path.display()
            );
            let remedy = "keep the node running until a snapshot has replaced the segment, and \
                          exclude the data directory from cleanup jobs";
            Alarm::new(condition, remedy)
        });
        self.alarms.set(AlarmKind::SegmentLost, alarm, Duration::ZERO);
        lost.map(|it| it.last_index)
    }

    /// Takes a snapshot when one is due by size or age, when one must replace the log through
    /// `lost_through`, or when it is time to retry a failed one.
    async fn snapshot(&mut self, lost_through: Option<LogIndex>) {
        let Some((_, applied)) = self.replica.store.with_state(|it| it.header().applied) else {
            return;
        };
        let appended = self.log.metrics().appended_bytes.get();
        let bytes = self.backlog.bytes + (appended - self.appended_at_last_snapshot);
        let waited = self.last_attempt.elapsed();
        let is_failing = self.replica.snapshots.failures().count > 0;
        let covered = self.replica.snapshots.verified().map(|it| it.index);
        let replaces_lost = covered < lost_through && lost_through <= Some(applied);
        let is_due = bytes >= self.threshold_bytes
            || (bytes > 0 && self.backlog.age + waited >= self.interval)
            || (replaces_lost && !is_failing);
        if !is_failing {
            self.retry_delay = MIN_RETRY_DELAY;
        }
        if is_failing && waited >= self.retry_delay {
            self.retry_delay = (self.retry_delay * 2).min(MAX_RETRY_DELAY);
        } else if !is_due {
            return;
        }
        self.appended_at_last_snapshot = appended;
        self.backlog = CompactionBacklog::default();
        self.last_attempt = Instant::now();
        if let Err(error) = self.snapshotter.take_snapshot().await {
            tracing::error!(%error, "failed to build a snapshot; keeping the previous one");
            // Count the retry delay from the end of the attempt, which may itself take longer than
            // the delay.
            self.last_attempt = Instant::now();
            // Count three quarters of the size threshold as already reached, so that log growth of
            // another quarter triggers a retry even before the delay ends.
            self.backlog.bytes = self.threshold_bytes / 4 * 3;
        }
    }

    /// Gets removed history entries out of the parts even if nothing is written.
    async fn expire_parts(&mut self) {
        if Instant::now() < self.next_expiry || self.replica.snapshots.verified().is_none() {
            return;
        }
        let interval_ms = failpoint::bound("part-check-ms", EXPIRY_INTERVAL_MS);
        self.next_expiry = Instant::now() + Duration::from_millis(interval_ms);
        if let Err(error) = self.snapshotter.expire_parts(self.snapshot_at_expiry).await {
            tracing::warn!(%error, "failed to delete removed history entries from the snapshots");
        }
        self.snapshot_at_expiry = self.replica.snapshots.current_id();
    }

    fn report_snapshot_failures(&self) {
        let BuildFailures { count, last_error } = self.replica.snapshots.failures();
        let alarm = (count >= FAILURES_BEFORE_ALARM).then(|| {
            let condition = format!(
                "snapshots keep failing ({last_error}), so this node cannot purge its log"
            );
            let remedy = "free space or repair the disk of the snapshot directory; if a history entry is \
                 corrupt, restart this node";
            Alarm::new(condition, remedy)
        });
        self.alarms.set(AlarmKind::Snapshot, alarm, Duration::ZERO);
    }

    /// Purges the log up to the snapshot, but retains the newest `keep_bytes` of entries and the
    /// entries after any snapshot being sent. Purges only up to a verified snapshot whose file and
    /// directory were fsynced. The entries through `lost_through` are not retained.
    async fn purge(&mut self, lost_through: Option<LogIndex>) -> Result<(), Stopped> {
        let Some(snapshot) = self.replica.snapshots.verified() else { return Ok(()) };
        let last_index_before = |bytes: u64| self.log.first_index_within(bytes).checked_sub(1);
        let Some(upto) = last_index_before(self.keep_bytes).max(lost_through) else {
            return Ok(());
        };
        let upto = self.snapshot_transfers.purge_limit(upto.min(snapshot.index), |bytes| {
            last_index_before(self.keep_bytes.saturating_add(bytes))
        });
        if self.log.purged().is_none_or(|purged| purged.index < upto) {
            self.raft.trigger().purge_log(upto).await.map_err(|_| Stopped)?;
        }
        Ok(())
    }

    /// Passes to the on-disk store this node's position among the voters. The voters take turns
    /// compacting their history files, so that the extra disk I/O slows only one of them at a time.
    /// A learner may compact at any time, because no write waits for it.
    fn assign_compaction_turn(&self) {
        let members = self.peers.members().into_iter();
        let mut voters: Vec<_> = members.filter(|it| it.is_voter).map(|it| it.id).collect();
        voters.sort_unstable();
        let position = voters.binary_search(&self.peers.id);
        let (position, count) = position.map_or((0, 1), |position| (position, voters.len()));
        self.replica.disk.set_compaction_turn(position as u64, count as u64);
    }

    async fn rebuild_store(&mut self) {
        let disk = &self.replica.disk;
        let failure = self.rebuild_obstacle.clone().or_else(|| disk.rebuild_error());
        // Without a failure, the delay leaves time for a rebuild that succeeds.
        let delay = if failure.is_some() { Duration::ZERO } else { REBUILD_RETRY_DELAY * 2 };
        let alarm = disk.is_suspended().then(|| {
            let cause = failure.map(|it| format!(". Its rebuild failed: {it}")).unwrap_or_default();
            let condition = format!(
                "on-disk store suspended: sled/ cannot be written, so new history stays in \
                 memory{cause}"
            );
            Alarm::new(condition, "free space on its disk, or check this node's log for the cause")
        });
        self.alarms.set(AlarmKind::Store, alarm, delay);
        let waited = self.rebuilt_at.is_none_or(|at| at.elapsed() >= REBUILD_RETRY_DELAY);
        if disk.is_suspended() && waited && !self.log.is_missing().await {
            self.rebuilt_at = Some(Instant::now());
            self.rebuild_obstacle = self.begin_rebuild().await.err().map(|it| it.to_string());
        }
    }

    async fn begin_rebuild(&self) -> io::Result<()> {
        let replica = Arc::clone(&self.replica);
        let prepare = move || replica.retention.vacate().map(|()| replica.retention.has_store());
        if self.tasks.host().run_blocking(prepare).await?? {
            // The fault that suspended the store may have damaged the snapshot too.
            self.snapshotter.replace_if_damaged().await;
        }
        self.replica.rebuild_store().await.map_err(io::Error::other)
    }
}

/// Raft has stopped and accepts no more calls.
struct Stopped;
