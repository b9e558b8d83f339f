//! Tracks outgoing snapshot transfers and retains the log after each snapshot. Otherwise, a peer
//! that installs one would immediately need another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::{LogIndex, NodeId};

/// Maximum time that a transfer may go without progress.
pub(super) const PATIENCE: Duration = Duration::from_mins(10);
/// Time for which the log is retained after a transfer, until Raft sends the entries or another
/// snapshot.
const AFTERWARDS: Duration = Duration::from_secs(5);

/// The outgoing snapshot transfers.
#[derive(Debug, Default)]
pub(crate) struct Underway(Mutex<Transfers>);

#[derive(Debug, Default)]
struct Transfers {
    by_node: BTreeMap<NodeId, Transfer>,
    /// The last index released for purging.
    purged: LogIndex,
}

#[derive(Debug)]
struct Transfer {
    sent: Arc<Sent>,
    /// The time at which the transfer's hold was found dropped.
    ended: Option<Instant>,
}

#[derive(Debug)]
struct Sent {
    /// The index of the snapshot's last entry.
    index: LogIndex,
    size_bytes: u64,
    is_outrun: AtomicBool,
    /// The time at which the peer last accepted a chunk. No log is retained for a peer that accepts
    /// none.
    moved: Mutex<Option<Instant>>,
}

/// A guard that retains the log after a snapshot during its transfer, and briefly after being
/// dropped.
#[derive(Debug)]
pub(super) struct Hold(Arc<Sent>);

impl Hold {
    /// Records that the peer accepted a chunk.
    pub(super) fn moved(&self) {
        self.0.moved.lock().replace(Instant::now());
    }

    /// Returns whether the log was purged past the snapshot anyway, which makes the snapshot
    /// useless.
    pub(super) fn is_outrun(&self) -> bool {
        self.0.is_outrun.load(Ordering::Relaxed)
    }
}

impl Transfer {
    /// Returns whether the transfer is in progress or has just ended.
    fn is_current(&mut self) -> bool {
        if self.ended.is_none() && Arc::strong_count(&self.sent) == 1 {
            self.ended = Some(Instant::now());
        }
        self.ended.is_none_or(|at| at.elapsed() < AFTERWARDS)
    }
}

impl Underway {
    /// Registers the transfer of a snapshot that ends at `index`. It is outdated from the start if
    /// the log was purged past it since Raft chose it.
    pub(super) fn begin(&self, to: NodeId, index: LogIndex, size_bytes: u64) -> Hold {
        let mut transfers = self.0.lock();
        let (is_outrun, moved) = (AtomicBool::new(index < transfers.purged), Mutex::new(None));
        let sent = Arc::new(Sent { index, size_bytes, is_outrun, moved });
        transfers.by_node.insert(to, Transfer { sent: Arc::clone(&sent), ended: None });
        Hold(sent)
    }

    /// Returns the index, at most `wanted`, up to which the log may be purged. `beyond` returns the
    /// last index before the newest given number of log bytes.
    ///
    /// The log after a snapshot is retained until it is as large as the snapshot. A peer that has
    /// not received the snapshot by then receives data more slowly than it is written, and cannot
    /// catch up.
    pub(crate) fn purged_up_to(
        &self,
        wanted: LogIndex,
        beyond: impl Fn(u64) -> Option<LogIndex>,
    ) -> LogIndex {
        let all: Vec<_> = {
            let all = &mut self.0.lock().by_node;
            all.retain(|_, transfer| transfer.is_current());
            all.values().map(|transfer| Arc::clone(&transfer.sent)).collect()
        };
        let is_taken = |sent: &&Arc<Sent>| {
            let moved = *sent.moved.lock();
            moved.is_some_and(|at| at.elapsed() < PATIENCE)
        };
        let kept = all.iter().filter(is_taken);
        let kept = kept.map(|sent| beyond(sent.size_bytes).unwrap_or(0).max(sent.index));
        let upto = kept.fold(wanted, LogIndex::min);
        // Do both under one lock, so that a concurrent new transfer either sees `purged` or is
        // marked here.
        let mut transfers = self.0.lock();
        transfers.purged = transfers.purged.max(upto);
        for transfer in transfers.by_node.values().filter(|transfer| transfer.sent.index < upto) {
            transfer.sent.is_outrun.store(true, Ordering::Relaxed);
        }
        upto
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_log_behind_a_snapshot_stays_while_it_is_the_shorter() {
        let underway = Underway::default();
        // Each entry is one byte, and the last index is 1000.
        let beyond = |bytes: u64| 1000_u64.checked_sub(bytes);
        assert_eq!(underway.purged_up_to(200, beyond), 200);
        let long = underway.begin(1, 500, 600);
        assert_eq!(underway.purged_up_to(400, beyond), 400);
        long.moved();
        assert_eq!(underway.purged_up_to(990, beyond), 500);
        assert_eq!(underway.purged_up_to(400, beyond), 400);
        let short = underway.begin(2, 300, 400);
        short.moved();
        assert_eq!(underway.purged_up_to(990, beyond), 500);
        assert_eq!((long.is_outrun(), short.is_outrun()), (false, true));
        // The same node gets a second snapshot, and dropping the first hold does not affect it.
        let next = underway.begin(1, 900, 600);
        next.moved();
        drop(long);
        assert_eq!(underway.purged_up_to(990, beyond), 600);
        drop((next, short));
        assert_eq!(underway.purged_up_to(990, beyond), 600, "Raft has not taken over yet");
        tokio::time::advance(AFTERWARDS).await;
        assert_eq!(underway.purged_up_to(990, beyond), 990);
    }

    /// Covers a race: Raft picks a snapshot, a newer one completes and the log is purged, and only
    /// then does the transfer start.
    #[tokio::test(start_paused = true)]
    async fn issue_13_a_snapshot_that_the_log_has_left_is_not_begun() {
        let underway = Underway::default();
        assert_eq!(underway.purged_up_to(30, |_| None), 30);
        assert!(underway.begin(1, 7, 10_000).is_outrun());
        assert!(!underway.begin(1, 30, 10_000).is_outrun());
    }

    #[tokio::test(start_paused = true)]
    async fn no_log_is_kept_for_who_takes_nothing() {
        let underway = Underway::default();
        let hold = underway.begin(1, 500, 10_000);
        let purged = || underway.purged_up_to(990, |_| None);
        hold.moved();
        tokio::time::advance(PATIENCE / 2).await;
        assert_eq!((purged(), hold.is_outrun()), (500, false));
        tokio::time::advance(PATIENCE / 2).await;
        assert_eq!((purged(), hold.is_outrun()), (990, true));
        let dead = underway.begin(1, 500, 10_000);
        assert_eq!((purged(), dead.is_outrun()), (990, true));
    }
}
