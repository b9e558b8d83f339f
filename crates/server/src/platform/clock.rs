//! The only wall clock of the process. On a node it shows the cluster's date, so that all nodes agree
//! on expiry times and timestamps even if one system clock is wrong.

use std::cell::Cell;
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::time::{WallClock, to_millis};

static CLUSTER_DATE: OnceLock<WallClock> = OnceLock::new();

/// Makes [`unix_ms`] return the cluster's date for the rest of the process.
pub(crate) fn follow_cluster(date: WallClock) {
    CLUSTER_DATE.get_or_init(|| date);
}

/// Returns the Unix time in milliseconds: the cluster's date on a node, and otherwise the system's.
pub fn unix_ms() -> u64 {
    // Every request needs the date, which is behind a lock. A thread reads it once per millisecond.
    thread_local!(static LAST: Cell<(u64, u64)> = const { Cell::new((u64::MAX, 0)) });
    let now = system_ms();
    let (read_at, mut date) = LAST.get();
    if now != read_at {
        date = CLUSTER_DATE.get().map_or(now, WallClock::read);
        LAST.set((now, date));
    }
    date
}

/// Returns this host's Unix time in milliseconds, or 0 if its clock is set before 1970.
pub(crate) fn system_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    to_millis(since)
}
