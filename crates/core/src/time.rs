//! Timestamps and revisions used by apply.
//!
//! A leader's timestamp has two parts, because a wall clock can be wrong and later corrected
//! (`docs/decisions/cluster-time.md`). Wall-clock time is for display, and monotonic cluster time
//! is for expiry.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

/// Returns the whole milliseconds of a duration, or `u64::MAX` if there are more.
#[must_use]
pub fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A source of Unix time in milliseconds, which may jump. The caller supplies it, because this
/// crate reads no clock.
#[derive(Clone)]
pub struct WallClock(Arc<dyn Fn() -> u64 + Send + Sync>);

impl WallClock {
    /// Creates a clock from a function.
    pub fn new(read: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(read))
    }

    /// Returns the current Unix time in milliseconds.
    #[must_use]
    pub fn read(&self) -> u64 {
        (self.0)()
    }
}

impl fmt::Debug for WallClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WallClock").finish_non_exhaustive()
    }
}

/// Minimum feature level at which monotonic cluster time is separate from wall-clock time. Below
/// it, both are the latest wall-clock time of any entry.
pub const LEVEL: u32 = 6;
/// The largest difference between two wall clocks that is treated as normal skew, in milliseconds.
pub const MAX_SKEW_MS: u64 = 5000;

/// Unix time in milliseconds by the leader's wall clock. Used for display and for retention periods
/// measured in days.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogTime(pub u64);

impl LogTime {
    /// Returns the state's wall-clock time after it applies a log entry dated `next`. A small
    /// backward step is ignored as skew between leaders. A larger one is accepted as a clock
    /// correction.
    pub(crate) const fn advance(self, next: Self) -> Self {
        // The old and the new leader's clocks may each be off by `MAX_SKEW_MS`, in opposite
        // directions.
        let is_skew = next.0 < self.0 && self.0 - next.0 <= 2 * MAX_SKEW_MS;
        if is_skew { self } else { next }
    }
}

/// Monotonic cluster time, in milliseconds from an arbitrary origin. It is unaffected by wall clock
/// changes, and stops while no member is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MonotonicTime(pub u64);

/// The time at which the leader accepted an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Timestamp {
    /// The wall-clock time, for display.
    pub wall: LogTime,
    /// The monotonic cluster time, for expiry. Ignored below feature level [`LEVEL`].
    pub monotonic: MonotonicTime,
}

impl Timestamp {
    /// Creates a timestamp with both times set to `ms`.
    #[must_use]
    pub const fn at(ms: u64) -> Self {
        Self { wall: LogTime(ms), monotonic: MonotonicTime(ms) }
    }
}

/// The cluster-wide position of a change: the index of its Raft log entry plus 1. Revision 0
/// precedes all changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize)]
pub struct Revision(pub u64);

impl std::fmt::Display for Revision {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&self.0, f)
    }
}
