//! Tracks the log's free space, and the time that the writer has spent on its current batch.
//!
//! The next segment is preallocated, so a full disk is detected while the current segment still has
//! space. Its last part is then reserved for votes, purges and other control records. A node
//! without space can thus still respond to its leader and vote in elections.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use quorate_core::files::are_used_up;
use tokio::time::Instant;

/// Without a next segment, one part in this many of the current segment is reserved for control
/// records.
const KEPT_PART: u64 = 8;

/// The level of free space in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Space {
    /// The next segment is ready, or is being preallocated.
    #[default]
    Enough,
    /// The next segment cannot be allocated, but the current one still accepts entries.
    Little,
    /// The log accepts no more entries.
    Spent,
}

/// The resource that is exhausted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Lack {
    /// Disk space.
    #[default]
    Room,
    /// File descriptors, of this process or of the host.
    Files,
}

/// The space indicators that the log's threads update. They clear automatically when space is
/// available again.
#[derive(Debug, Default)]
pub(super) struct Gauges {
    /// Whether the next segment cannot be allocated.
    has_no_next: AtomicBool,
    /// Whether a write is waiting for space.
    is_waiting: AtomicBool,
    /// Whether an entry did not fit into the current segment, so that later entries are rejected
    /// too.
    is_closed: AtomicBool,
    /// The resource that was exhausted last.
    lack: Mutex<Lack>,
    /// The size of the newest segment. `left` is its unwritten part.
    capacity: AtomicU64,
    left: AtomicU64,
    /// The time at which the writer started its current batch.
    busy_since: Mutex<Option<Instant>>,
    /// Greater than 0 while a resource is exhausted.
    full: Gauge,
}

impl Gauges {
    pub(super) fn new(full: Gauge) -> Self {
        Self { full, ..Self::default() }
    }

    /// Records the exhausted resource. Must be called before the shortage is reported.
    pub(super) fn set_lack(&self, error: &io::Error) {
        *self.lack.lock() = if are_used_up(error) { Lack::Files } else { Lack::Room };
    }

    pub(super) fn lack(&self) -> Lack {
        *self.lack.lock()
    }

    /// Records whether the next segment can be allocated. Returns whether that changed.
    pub(super) fn set_next(&self, can_be_made: bool) -> bool {
        if !can_be_made && !self.has_no_next() {
            // The flag referred to an earlier segment.
            self.is_closed.store(false, Ordering::SeqCst);
        }
        self.set(&self.has_no_next, !can_be_made)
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

    /// Rejects entries until the next segment is available.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    pub(super) fn has_no_next(&self) -> bool {
        self.has_no_next.load(Ordering::SeqCst)
    }

    /// Records the size and write offset of the newest segment.
    pub(super) fn set_extent(&self, capacity: u64, written: u64) {
        self.capacity.store(capacity, Ordering::Relaxed);
        self.left.store(capacity.saturating_sub(written), Ordering::Relaxed);
    }

    pub(super) fn set_busy(&self, is_busy: bool) {
        *self.busy_since.lock() = is_busy.then(Instant::now);
    }

    pub(super) fn busy_for(&self) -> Duration {
        self.busy_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns whether `bytes` of entries can be written.
    pub(super) fn takes(&self, bytes: u64) -> bool {
        let kept = self.capacity.load(Ordering::Relaxed) / KEPT_PART;
        let fits = || self.left.load(Ordering::Relaxed) >= bytes.saturating_add(kept);
        !self.is_waiting.load(Ordering::SeqCst)
            && (!self.has_no_next() || (!self.is_closed.load(Ordering::SeqCst) && fits()))
    }

    pub(super) fn space(&self) -> Space {
        if !self.takes(0) {
            Space::Spent
        } else if self.has_no_next() {
            Space::Little
        } else {
            Space::Enough
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_part_of_the_last_segment_is_kept() {
        let gauges = Gauges::default();
        gauges.set_extent(800, 300);
        assert_eq!((gauges.space(), gauges.takes(10_000)), (Space::Enough, true));
        assert!(gauges.set_next(false) && !gauges.set_next(false));
        assert_eq!(
            (gauges.space(), gauges.takes(400), gauges.takes(401)),
            (Space::Little, true, false)
        );
        gauges.set_extent(800, 701);
        assert_eq!((gauges.space(), gauges.takes(0)), (Space::Spent, false));
        gauges.set_next(true);
        assert_eq!(gauges.space(), Space::Enough);
    }

    #[test]
    fn what_follows_an_entry_that_does_not_fit_waits_with_it() {
        let gauges = Gauges::default();
        gauges.set_extent(800, 0);
        // Closing has no effect while a next segment is available.
        gauges.close();
        assert!(gauges.takes(1));
        gauges.set_next(false);
        assert!(gauges.takes(1), "the flag belonged to an earlier segment");
        gauges.close();
        assert_eq!(gauges.space(), Space::Spent);
        gauges.set_next(true);
        assert!(gauges.takes(1));
        gauges.set_waiting(true);
        assert_eq!((gauges.space(), gauges.full.get()), (Space::Spent, 1));
        gauges.set_waiting(false);
        assert_eq!(gauges.full.get(), 0);
    }
}
