//! The timestamps of log entries: a date for display, and monotonic cluster time for expiry.
//!
//! Monotonic cluster time follows the monotonic clock ([`steady`]). The date is the wall-clock time
//! that most members agree on. A node whose wall clock is wrong is outvoted and logs an error.

mod steady;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::store::Header;
use quorate_core::time::{self, LogTime, SKEW_MS, Stamp, SteadyTime, WallClock};
use tokio::sync::Notify;
use tokio::time::Instant;

use self::steady::SteadyClock;
pub(crate) use self::steady::{Reading, StampedEntry};
use crate::types::NodeId;

/// 2025-01-01. A clock that shows an earlier date has never been set.
const EARLIEST_MS: u64 = 1_735_689_600_000;
/// Time for which a member's clock reading stays valid.
const HEARD: Duration = Duration::from_secs(10);

/// This node's source of dates and monotonic cluster time.
#[derive(Debug)]
pub(crate) struct Clock {
    wall: WallClock,
    steady: Mutex<SteadyClock>,
    /// Notified when monotonic cluster time is set back.
    set_back: Notify,
    /// Whether the cluster's feature level stores monotonic cluster time separately from the date.
    is_apart: AtomicBool,
    dates: Mutex<Dates>,
}

#[derive(Debug)]
struct Dates {
    /// The date of the applied state, and the instant at which it was recorded.
    last: (LogTime, Instant),
    /// The last wall-clock reading of each other member, and the instant at which it arrived.
    others: BTreeMap<NodeId, (u64, Instant)>,
    /// Whether the majority has outvoted this node's wall clock.
    is_wrong: bool,
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Clock {
    /// Resumes at the timestamps of a stored state.
    pub(crate) fn new(wall: WallClock, state: &Header) -> Self {
        let last = (state.time, Instant::now());
        Self {
            wall,
            steady: Mutex::new(SteadyClock::new(state)),
            set_back: Notify::new(),
            is_apart: AtomicBool::new(state.cluster.feature_level >= time::LEVEL),
            dates: Mutex::new(Dates { last, others: BTreeMap::new(), is_wrong: false }),
        }
    }

    /// Follows applied entries, of which `stamped` is the last one with a timestamp.
    pub(crate) fn applied(&self, state: &Header, stamped: Option<StampedEntry>) {
        if self.steady.lock().applied(state, stamped) {
            self.set_back.notify_one();
        }
        self.note_date(state);
    }

    /// Follows an installed snapshot.
    pub(crate) fn installed(&self, state: &Header) {
        if self.steady.lock().installed(state) {
            self.set_back.notify_one();
        }
        self.note_date(state);
    }

    fn note_date(&self, state: &Header) {
        self.is_apart.store(state.cluster.feature_level >= time::LEVEL, Ordering::Relaxed);
        self.dates.lock().last = (state.time, Instant::now());
    }

    /// Resolves after monotonic cluster time was set back to the timestamp of an entry. The entry
    /// may be old, and only the peers know how much time has passed since.
    pub(crate) async fn was_set_back(&self) {
        self.set_back.notified().await;
    }

    /// Records a peer's monotonic cluster time.
    pub(crate) fn observe_steady(&self, member: NodeId, reading: Reading) {
        self.steady.lock().observe(member, reading);
    }

    /// Records a peer's wall clock, and logs when this node's wall clock is outvoted.
    pub(crate) fn observe_date(&self, member: NodeId, date_ms: u64) {
        let now = Instant::now();
        let own = self.wall.read();
        let mut dates = self.dates.lock();
        dates.others.retain(|_, (_, at)| at.elapsed() < HEARD);
        dates.others.insert(member, (date_ms, now));
        let agreed = dates.agreed(own);
        let off_ms = own.abs_diff(agreed);
        // Hysteresis: recovery needs half the skew, so that the error is not logged repeatedly.
        if !dates.is_wrong && off_ms > SKEW_MS {
            dates.is_wrong = true;
            let side = if own > agreed { "ahead of" } else { "behind" };
            tracing::error!(
                "clock skew: this node's clock is {} s {side} the majority of the members. \
                 Changes get the majority's timestamp. Synchronize the clock with NTP",
                off_ms / 1000
            );
        } else if dates.is_wrong && off_ms <= SKEW_MS / 2 {
            dates.is_wrong = false;
            tracing::info!("clock skew resolved");
        }
    }

    /// Returns this node's wall clock and monotonic cluster time, for its peers.
    pub(crate) fn read(&self) -> (u64, Reading) {
        (self.wall.read(), self.steady.lock().read())
    }

    /// Returns the current monotonic cluster time.
    pub(crate) fn steady(&self) -> SteadyTime {
        self.steady.lock().now()
    }

    /// Returns the current date according to the majority of the members.
    pub(crate) fn date(&self) -> LogTime {
        LogTime(self.dates.lock().agreed(self.wall.read()))
    }

    /// Returns a [`WallClock`] that reports [`Self::date`].
    pub(crate) fn dates(self: &Arc<Self>) -> WallClock {
        let clock = Arc::clone(self);
        WallClock::new(move || clock.date().0)
    }

    /// Returns the timestamps for an entry of the leader of `term`, or `None` until this node has
    /// applied an entry of that term.
    pub(crate) fn stamp(&self, term: u64) -> Option<Stamp> {
        let steady = self.steady.lock().stamp(term)?;
        let date = self.date();
        // Below that feature level, one timestamp serves as both, so it must advance even when the
        // date is behind.
        let is_apart = self.is_apart.load(Ordering::Relaxed);
        Some(Stamp { date: if is_apart { date } else { date.max(LogTime(steady.0)) }, steady })
    }
}

impl Dates {
    /// Returns the majority's date, given this node's wall-clock reading `own`.
    fn agreed(&self, own: u64) -> u64 {
        let (last, at) = self.last;
        let expected = last.0.saturating_add(millis(at.elapsed()));
        let others = self.others.values().filter(|(_, at)| at.elapsed() < HEARD);
        let others = others.map(|(date, at)| date.saturating_add(millis(at.elapsed())));
        let date = elect(own, others, expected);
        if date < EARLIEST_MS { date.max(expected) } else { date }
    }
}

/// Returns `own` if a majority agrees with it, and otherwise the reading with the most agreement.
/// Ties go to the reading closest to `expected`.
fn elect(own: u64, others: impl Iterator<Item = u64> + Clone, expected: u64) -> u64 {
    let all = once(own).chain(others);
    let votes = |clock: u64| all.clone().filter(|it| it.abs_diff(clock) <= SKEW_MS).count();
    if votes(own) * 2 > all.clone().count() {
        return own;
    }
    let best = all.clone().max_by_key(|it| (votes(*it), Reverse(it.abs_diff(expected))));
    best.unwrap_or(own)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use tokio::time::advance;

    use super::*;

    const DAY: u64 = 1_750_000_000_000;
    const HOUR: u64 = 3_600_000;

    /// Returns an adjustable wall clock, and a [`Clock`] that resumes at this date and monotonic
    /// cluster time.
    fn clock(date: u64, steady: u64, level: u32) -> (Arc<AtomicU64>, Clock) {
        let wall = Arc::new(AtomicU64::new(date));
        let read = Arc::clone(&wall);
        let mut state = Header { time: LogTime(date), ..Header::default() };
        state.steady = SteadyTime(steady);
        state.applied = Some((1, 0));
        state.cluster.feature_level = level;
        (wall, Clock::new(WallClock::new(move || read.load(Ordering::Relaxed)), &state))
    }

    #[tokio::test(start_paused = true)]
    async fn steady_time_goes_on_whatever_the_clock_is_set_to() {
        let (wall, clock) = clock(DAY, 5000, time::LEVEL);
        advance(Duration::from_secs(1)).await;
        for (set_to, steady) in [(DAY + HOUR, 6000), (DAY - HOUR, 6000), (DAY + 1000, 6000)] {
            wall.store(set_to, Ordering::Relaxed);
            let date = LogTime(set_to);
            assert_eq!(
                clock.stamp(1),
                Some(Stamp { date, steady: SteadyTime(steady) }),
                "{set_to}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn steady_time_adopts_highest_reading_without_rounding() {
        let (_, clock) = clock(DAY, 5000, time::LEVEL);
        clock.observe_steady(2, Reading { steady_us: 9_000_900, applied: time::Revision(0) });
        clock.observe_steady(3, Reading { steady_us: 8_000_000, applied: time::Revision(0) });
        advance(Duration::from_micros(100)).await;
        assert_eq!(clock.steady(), SteadyTime(9001));
    }

    #[tokio::test(start_paused = true)]
    async fn below_its_level_one_time_goes_on_when_the_clock_is_behind() {
        let (wall, clock) = clock(DAY, DAY, time::LEVEL - 1);
        wall.store(DAY - HOUR, Ordering::Relaxed);
        advance(Duration::from_secs(2)).await;
        assert_eq!(clock.stamp(1), Some(Stamp::at(DAY + 2000)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_was_never_set_counts_for_nothing() {
        let (wall, clock) = clock(DAY, 0, time::LEVEL);
        wall.store(17, Ordering::Relaxed);
        advance(Duration::from_secs(2)).await;
        assert_eq!(clock.date(), LogTime(DAY + 2000));
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_clock_is_outvoted_until_the_others_are_silent() {
        let (wall, clock) = clock(DAY, 0, time::LEVEL);
        clock.observe_date(2, DAY + 40);
        clock.observe_date(3, DAY + 50);
        assert_eq!(clock.date(), LogTime(DAY), "the local clock agrees with the majority");
        wall.store(DAY + HOUR, Ordering::Relaxed);
        advance(Duration::from_secs(1)).await;
        assert_eq!(clock.date(), LogTime(DAY + 1040));
        clock.observe_date(2, DAY + 1040);
        assert!(clock.dates.lock().is_wrong);
        wall.store(DAY + 1000, Ordering::Relaxed);
        clock.observe_date(2, DAY + 1040);
        assert!(!clock.dates.lock().is_wrong);
        wall.store(DAY + HOUR, Ordering::Relaxed);
        advance(HEARD).await;
        assert_eq!(clock.date(), LogTime(DAY + HOUR), "the peer readings have expired");
    }

    #[test]
    fn most_clocks_decide_and_the_expected_date_where_there_is_no_most() {
        let far = 2 * SKEW_MS;
        for (own, others, expected, want) in [
            (100, vec![], 0, 100),
            (100, vec![100 + far], 100 + far, 100 + far),
            (100, vec![100 + far], 90, 100),
            (100, vec![100 + far, 101 + far], 90, 100 + far),
            (100, vec![100 + far, 101], 100 + far, 100),
            (100, vec![100 + far, 100 + 2 * far], 101 + far, 100 + far),
            (100, vec![101, 102, 100 + far, 101 + far], 0, 100),
            (100, vec![101, 100 + far, 101 + far, 102 + far], 0, 100 + far),
        ] {
            let got = elect(own, others.iter().copied(), expected);
            assert_eq!(got, want, "{own} {others:?} {expected}");
        }
    }
}
