//! Tracks outgoing snapshot transfers, and keeps the log entries that follow each snapshot from
//! being purged. Without those entries, a peer that installs the snapshot would immediately need
//! another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::types::{LogIndex, NodeId};

/// Maximum time that a transfer may go without progress.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_mins(10);
/// Time for which the entries after a snapshot are still retained once its transfer has ended, so
/// that Raft can start sending them, or another snapshot.
const RETENTION_AFTER_TRANSFER: Duration = Duration::from_secs(5);

/// The outgoing snapshot transfers.
#[derive(Debug, Default)]
pub(crate) struct SnapshotTransfers {
    table: Mutex<TransferTable>,
    failure: Notify,
}

#[derive(Debug, Default)]
struct TransferTable {
    by_node: BTreeMap<NodeId, Transfer>,
    /// The highest log index up to which `purge_limit` has allowed a purge.
    purged: LogIndex,
}

#[derive(Debug)]
struct Transfer {
    progress: Arc<TransferProgress>,
    /// The time at which the transfer's [`LogRetentionGuard`] was first seen to be dropped.
    ended: Option<Instant>,
}

#[derive(Debug)]
struct TransferProgress {
    /// The index of the snapshot's last entry.
    index: LogIndex,
    size_bytes: u64,
    is_outdated: AtomicBool,
    /// The time at which the receiver last accepted a chunk. Log entries are retained only for a
    /// transfer that has made progress within `STALL_TIMEOUT`.
    last_progress: Mutex<Option<Instant>>,
}

/// A guard that keeps the log entries that follow a snapshot from being purged, during the
/// snapshot's transfer and briefly after the guard is dropped.
#[derive(Debug)]
pub(super) struct LogRetentionGuard(Arc<TransferProgress>);

impl LogRetentionGuard {
    /// Records that the peer accepted a chunk.
    pub(super) fn record_progress(&self) {
        self.0.last_progress.lock().replace(Instant::now());
    }

    /// Returns whether entries that follow the snapshot were purged despite this guard. The
    /// receiver could then not catch up from this snapshot.
    pub(super) fn is_outdated(&self) -> bool {
        self.0.is_outdated.load(Ordering::Relaxed)
    }
}

impl Transfer {
    /// Returns whether the transfer is in progress or has just ended.
    fn is_current(&mut self) -> bool {
        if self.ended.is_none() && Arc::strong_count(&self.progress) == 1 {
            self.ended = Some(Instant::now());
        }
        self.ended.is_none_or(|at| at.elapsed() < RETENTION_AFTER_TRANSFER)
    }
}

impl SnapshotTransfers {
    /// Registers the transfer to node `to` of a snapshot whose last entry is `index`. The transfer
    /// is marked outdated at once if later entries have already been purged.
    pub(super) fn begin(&self, to: NodeId, index: LogIndex, size_bytes: u64) -> LogRetentionGuard {
        let mut transfers = self.table.lock();
        let is_outdated = AtomicBool::new(index < transfers.purged);
        let last_progress = Mutex::new(None);
        let progress = Arc::new(TransferProgress { index, size_bytes, is_outdated, last_progress });
        transfers.by_node.insert(to, Transfer { progress: Arc::clone(&progress), ended: None });
        LogRetentionGuard(progress)
    }

    /// Records that a transfer failed, possibly because this node's file is damaged.
    pub(super) fn report_failure(&self) {
        self.failure.notify_one();
    }

    /// Waits until a transfer has failed since this method last returned.
    pub(crate) async fn wait_for_failure(&self) {
        self.failure.notified().await;
    }

    /// Returns the index, at most `requested`, up to which the log may be purged.
    /// `last_index_before(n)` must return the highest index that can be purged while keeping the
    /// newest `n` bytes of the log.
    ///
    /// The entries that follow a snapshot in transfer are retained until their size reaches the
    /// snapshot's. If the transfer is still incomplete by then, the log grows faster than the peer
    /// receives data, so the peer could never catch up.
    pub(crate) fn purge_limit(
        &self,
        requested: LogIndex,
        last_index_before: impl Fn(u64) -> Option<LogIndex>,
    ) -> LogIndex {
        let all: Vec<_> = {
            let all = &mut self.table.lock().by_node;
            all.retain(|_, transfer| transfer.is_current());
            all.values().map(|transfer| Arc::clone(&transfer.progress)).collect()
        };
        let is_progressing = |progress: &&Arc<TransferProgress>| {
            let last_progress = *progress.last_progress.lock();
            last_progress.is_some_and(|at| at.elapsed() < STALL_TIMEOUT)
        };
        let retained = all.iter().filter(is_progressing);
        let retained = retained.map(|progress| {
            last_index_before(progress.size_bytes).unwrap_or(0).max(progress.index)
        });
        let upto = retained.fold(requested, LogIndex::min);
        // Update `purged` and mark the outdated transfers under one lock, so that a transfer that
        // starts concurrently either sees the new `purged` or is marked here.
        let mut transfers = self.table.lock();
        transfers.purged = transfers.purged.max(upto);
        for transfer in transfers.by_node.values().filter(|transfer| transfer.progress.index < upto)
        {
            transfer.progress.is_outdated.store(true, Ordering::Relaxed);
        }
        upto
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn log_after_snapshot_is_retained_while_smaller_than_snapshot() {
        let transfers = SnapshotTransfers::default();
        // Each entry is one byte, and the last index is 1000.
        let last_index_before = |bytes: u64| 1000_u64.checked_sub(bytes);
        assert_eq!(transfers.purge_limit(200, last_index_before), 200);
        let long = transfers.begin(1, 500, 600);
        assert_eq!(transfers.purge_limit(400, last_index_before), 400);
        long.record_progress();
        assert_eq!(transfers.purge_limit(990, last_index_before), 500);
        assert_eq!(transfers.purge_limit(400, last_index_before), 400);
        let short = transfers.begin(2, 300, 400);
        short.record_progress();
        assert_eq!(transfers.purge_limit(990, last_index_before), 500);
        assert_eq!((long.is_outdated(), short.is_outdated()), (false, true));
        // The same node gets a second snapshot. Dropping the first transfer's guard does not affect
        // the second.
        let next = transfers.begin(1, 900, 600);
        next.record_progress();
        drop(long);
        assert_eq!(transfers.purge_limit(990, last_index_before), 600);
        drop((next, short));
        assert_eq!(
            transfers.purge_limit(990, last_index_before),
            600,
            "Raft has not taken over yet"
        );
        tokio::time::advance(RETENTION_AFTER_TRANSFER).await;
        assert_eq!(transfers.purge_limit(990, last_index_before), 990);
    }

    /// Covers a race: Raft picks a snapshot, a newer one completes and the log is purged, and only
    /// then does the transfer start.
    #[tokio::test(start_paused = true)]
    async fn snapshot_transfer_is_skipped_when_log_is_purged_past_it() {
        let transfers = SnapshotTransfers::default();
        assert_eq!(transfers.purge_limit(30, |_| None), 30);
        assert!(transfers.begin(1, 7, 10_000).is_outdated());
        assert!(!transfers.begin(1, 30, 10_000).is_outdated());
    }

    #[tokio::test(start_paused = true)]
    async fn log_is_not_retained_for_stalled_transfer() {
        let transfers = SnapshotTransfers::default();
        let hold = transfers.begin(1, 500, 10_000);
        let purged = || transfers.purge_limit(990, |_| None);
        hold.record_progress();
        tokio::time::advance(STALL_TIMEOUT / 2).await;
        assert_eq!((purged(), hold.is_outdated()), (500, false));
        tokio::time::advance(STALL_TIMEOUT / 2).await;
        assert_eq!((purged(), hold.is_outdated()), (990, true));
        let dead = transfers.begin(1, 500, 10_000);
        assert_eq!((purged(), dead.is_outdated()), (990, true));
    }
}
