//! Tracks the log's free space.
//!
//! The next segment is preallocated, so a full disk is detected while the current segment still has
//! space. The end of the current segment is then reserved for votes, purges and other control
//! records. A node without space can thus still respond to its leader and vote in elections.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use quorate_core::file_io::is_fd_exhausted;

/// While no next segment can be allocated, the last `1 / RESERVE_DIVISOR` of the current segment is
/// reserved for control records.
const RESERVE_DIVISOR: u64 = 8;

/// The level of free space in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum SpaceLevel {
    /// The next segment is ready, or is being preallocated.
    #[default]
    Enough,
    /// The next segment cannot be allocated, but the current one still accepts entries.
    Low,
    /// The log accepts no more entries.
    Exhausted,
}

/// The resource that is exhausted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ExhaustedResource {
    /// Disk space.
    #[default]
    DiskSpace,
    /// File descriptors, of this process or of the host.
    FileDescriptors,
}

/// The log's disk space status, updated by the writer and preallocation threads. A shortage clears
/// automatically when space is available again.
#[derive(Debug, Default)]
pub(super) struct SpaceTracker {
    /// Whether the next segment cannot be allocated.
    has_no_next: AtomicBool,
    /// Whether a write is waiting for space.
    is_waiting: AtomicBool,
    /// Whether an entry did not fit into the current segment, so that later entries are rejected
    /// too.
    is_closed: AtomicBool,
    /// The resource that was exhausted last.
    exhausted_resource: Mutex<ExhaustedResource>,
    /// The file size of the newest segment, in bytes. `remaining` of them are not written yet.
    capacity: AtomicU64,
    remaining: AtomicU64,
    /// Greater than 0 while a resource is exhausted.
    full: Gauge,
}

impl SpaceTracker {
    pub(super) fn new(full: Gauge) -> Self {
        Self { full, ..Self::default() }
    }

    /// Records whether `error` is a lack of disk space or of file descriptors. Call this before
    /// `set_next_available` or `set_waiting` reports the shortage.
    pub(super) fn record_exhaustion(&self, error: &io::Error) {
        *self.exhausted_resource.lock() = if is_fd_exhausted(error) {
            ExhaustedResource::FileDescriptors
        } else {
            ExhaustedResource::DiskSpace
        };
    }

    pub(super) fn exhausted_resource(&self) -> ExhaustedResource {
        *self.exhausted_resource.lock()
    }

    /// Records whether the next segment can be allocated. Returns whether that changed.
    pub(super) fn set_next_available(&self, is_available: bool) -> bool {
        if !is_available && !self.has_no_next() {
            // A new shortage begins. Clear `is_closed`, which may still be set from an earlier
            // segment.
            self.is_closed.store(false, Ordering::SeqCst);
        }
        self.set(&self.has_no_next, !is_available)
    }

    /// Records whether a write is waiting for space. Returns whether that changed.
    pub(super) fn set_waiting(&self, is_waiting: bool) -> bool {
        self.set(&self.is_waiting, is_waiting)
    }

    fn set(&self, flag: &AtomicBool, now: bool) -> bool {
        let is_new = flag.swap(now, Ordering::SeqCst) != now;
        if is_new {
            self.full.inc_by(if now { 1 } else { -1 });
        }
        is_new
    }

    /// Makes the log reject all entries for as long as the next segment cannot be allocated.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    pub(super) fn has_no_next(&self) -> bool {
        self.has_no_next.load(Ordering::SeqCst)
    }

    /// Records the size and write offset of the newest segment.
    pub(super) fn set_extent(&self, capacity: u64, written: u64) {
        self.capacity.store(capacity, Ordering::Relaxed);
        self.remaining.store(capacity.saturating_sub(written), Ordering::Relaxed);
    }

    /// Returns whether `bytes` of entries can be written.
    pub(super) fn has_space_for(&self, bytes: u64) -> bool {
        let reserved = self.capacity.load(Ordering::Relaxed) / RESERVE_DIVISOR;
        let fits = || self.remaining.load(Ordering::Relaxed) >= bytes.saturating_add(reserved);
        !self.is_waiting.load(Ordering::SeqCst)
            && (!self.has_no_next() || (!self.is_closed.load(Ordering::SeqCst) && fits()))
    }

    pub(super) fn space(&self) -> SpaceLevel {
        if !self.has_space_for(0) {
            SpaceLevel::Exhausted
        } else if self.has_no_next() {
            SpaceLevel::Low
        } else {
            SpaceLevel::Enough
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_of_last_segment_is_reserved() {
        let tracker = SpaceTracker::default();
        tracker.set_extent(800, 300);
        assert_eq!((tracker.space(), tracker.has_space_for(10_000)), (SpaceLevel::Enough, true));
        assert!(tracker.set_next_available(false) && !tracker.set_next_available(false));
        assert_eq!(
            (tracker.space(), tracker.has_space_for(400), tracker.has_space_for(401)),
            (SpaceLevel::Low, true, false)
        );
        tracker.set_extent(800, 701);
        assert_eq!((tracker.space(), tracker.has_space_for(0)), (SpaceLevel::Exhausted, false));
        tracker.set_next_available(true);
        assert_eq!(tracker.space(), SpaceLevel::Enough);
    }

    #[test]
    fn entries_are_rejected_after_one_does_not_fit() {
        let tracker = SpaceTracker::default();
        tracker.set_extent(800, 0);
        // `close` rejects no entries while the next segment can be allocated.
        tracker.close();
        assert!(tracker.has_space_for(1));
        tracker.set_next_available(false);
        assert!(tracker.has_space_for(1), "the flag belonged to an earlier segment");
        tracker.close();
        assert_eq!(tracker.space(), SpaceLevel::Exhausted);
        tracker.set_next_available(true);
        assert!(tracker.has_space_for(1));
        tracker.set_waiting(true);
        assert_eq!((tracker.space(), tracker.full.get()), (SpaceLevel::Exhausted, 1));
        tracker.set_waiting(false);
        assert_eq!(tracker.full.get(), 0);
    }
}
