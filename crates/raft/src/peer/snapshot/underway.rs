//! The snapshots that this node is sending. The log behind them stays: without it whoever has installed
//! one would need the next at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::{LogIndex, NodeId};

/// Longest that a transfer counts as one without progress.
pub(super) const PATIENCE: Duration = Duration::from_mins(10);
/// The log stays for so long after the end: until Raft sends it, or the snapshot once more.
const AFTERWARDS: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Underway(Mutex<Transfers>);

#[derive(Debug, Default)]
struct Transfers {
    by_node: BTreeMap<NodeId, Transfer>,
    /// The last entry that was given up to be purged.
    purged: LogIndex,
}

#[derive(Debug)]
struct Transfer {
    sent: Arc<Sent>,
    /// When its hold was found to be gone.
    ended: Option<Instant>,
}

#[derive(Debug)]
struct Sent {
    /// Of the last entry that it includes.
    index: LogIndex,
    size_bytes: u64,
    is_outrun: AtomicBool,
    /// When the peer took a part last: one that takes none has no log kept for it.
    moved: Mutex<Option<Instant>>,
}

/// Keeps the log behind one snapshot while the peer takes it, and for a moment after this is dropped.
#[derive(Debug)]
pub(super) struct Hold(Arc<Sent>);

impl Hold {
    /// The peer has taken a part.
    pub(super) fn moved(&self) {
        self.0.moved.lock().replace(Instant::now());
    }

    /// Whether the log was purged all the same: this snapshot is of no use any more.
    pub(super) fn is_outrun(&self) -> bool {
        self.0.is_outrun.load(Ordering::Relaxed)
    }
}

impl Transfer {
    /// Whether it is under way, or ended just now.
    fn is_current(&mut self) -> bool {
        if self.ended.is_none() && Arc::strong_count(&self.sent) == 1 {
            self.ended = Some(Instant::now());
        }
        self.ended.is_none_or(|at| at.elapsed() < AFTERWARDS)
    }
}

impl Underway {
    /// A snapshot up to this index is being sent to a node. It is outrun from the start when the log was
    /// purged beyond it since Raft chose it.
    pub(super) fn begin(&self, to: NodeId, index: LogIndex, size_bytes: u64) -> Hold {
        let mut transfers = self.0.lock();
        let (is_outrun, moved) = (AtomicBool::new(index < transfers.purged), Mutex::new(None));
        let sent = Arc::new(Sent { index, size_bytes, is_outrun, moved });
        transfers.by_node.insert(to, Transfer { sent: Arc::clone(&sent), ended: None });
        Hold(sent)
    }

    /// How far the log may be purged that would be purged up to an index. `beyond` tells the last entry
    /// that the newest so many bytes of the log do not need.
    ///
    /// The log behind a snapshot stays until it is as long as the snapshot itself. A node that has not
    /// got the snapshot by then gets bytes more slowly than they are written, and cannot catch up.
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
        // Under one lock, so that a transfer that begins meanwhile learns it in one way or the other.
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
        // An entry a byte, the last one is 1000.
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
        // The same node gets another one: the first hold ends beside it.
        let next = underway.begin(1, 900, 600);
        next.moved();
        drop(long);
        assert_eq!(underway.purged_up_to(990, beyond), 600);
        drop((next, short));
        assert_eq!(underway.purged_up_to(990, beyond), 600, "Raft has not taken over yet");
        tokio::time::advance(AFTERWARDS).await;
        assert_eq!(underway.purged_up_to(990, beyond), 990);
    }

    /// Raft hands out its snapshot, a newer one is finished and the log purged, and then the transfer begins.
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
