//! The state that the disk store shares with its writer thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::queue::Queue;
use super::{Backlog, DiskOptions};

/// The value of [`WriterShared::written`] before anything is written.
pub(super) const NO_INDEX: u64 = u64::MAX;

/// State shared by the handle and the writer thread.
pub(super) struct WriterShared {
    pub(super) queue: Queue,
    pub(super) suspended: AtomicBool,
    /// The error of the last rebuild, if it failed.
    pub(super) rebuild_error: Mutex<Option<String>>,
    pub(super) written: AtomicU64,
    /// The changes that have left the queue and wait to be written to sled.
    pub(super) merged: Mutex<Backlog>,
    /// This node's position among the voters, and the number of voters. The voters take turns
    /// compacting their history files, and these values determine when it is this node's turn.
    pub(super) compaction_turn: Mutex<(u64, u64)>,
    /// Makes sled writes fail with a disk full error while it is set.
    #[cfg(test)]
    pub(super) inject_disk_full: AtomicBool,
    /// Makes a rebuild block at its next pause while it is set.
    #[cfg(test)]
    pub(super) rebuild_paused: AtomicBool,
}

impl WriterShared {
    pub(super) fn new(options: DiskOptions) -> Self {
        Self {
            queue: Queue::new(options),
            suspended: AtomicBool::new(false),
            rebuild_error: Mutex::default(),
            written: AtomicU64::new(NO_INDEX),
            merged: Mutex::default(),
            compaction_turn: Mutex::new((0, 1)),
            #[cfg(test)]
            inject_disk_full: AtomicBool::new(false),
            #[cfg(test)]
            rebuild_paused: AtomicBool::new(false),
        }
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.suspended.load(Ordering::Acquire)
    }

    pub(super) fn written(&self) -> Option<u64> {
        Some(self.written.load(Ordering::Acquire)).filter(|index| *index != NO_INDEX)
    }

    pub(super) fn set_compaction_turn(&self, position: u64, members: u64) {
        *self.compaction_turn.lock() = (position, members.max(1));
    }

    /// Blocks until `rebuild_paused` is cleared or the queue is closed. Polls, because neither
    /// event wakes this wait.
    #[cfg(test)]
    pub(super) fn wait_while_paused(&self) {
        while self.rebuild_paused.load(Ordering::Acquire) && !self.queue.is_closed() {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    }
}
