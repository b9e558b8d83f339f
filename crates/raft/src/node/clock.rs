//! The timestamps of log entries: a date for display, and monotonic cluster time for expiry.
//!
//! Monotonic cluster time follows the monotonic clock ([`monotonic`]). The date is the wall-clock time
//! that most members agree on. A node whose wall clock is wrong is outvoted and logs an error.

mod monotonic;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::store::StateHeader;
use quorate_core::time::{
    self, LogTime, MAX_SKEW_MS, MonotonicTime, Timestamp, WallClock, to_millis,
};
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use self::monotonic::ClockReading;
use self::monotonic::MonotonicClock;
use crate::host::Host;
use crate::types::NodeId;

/// 2025-01-01 in milliseconds since 1970. A clock that shows an earlier date has never been set.
const EARLIEST_MS: u64 = 1_735_689_600_000;
/// Time for which a member's clock reading stays valid while the cluster works without it.
const READING_TTL: Duration = Duration::from_secs(10);

/// This node's source of dates and monotonic cluster time.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    wall: WallClock,
    monotonic: Mutex<MonotonicClock>,
    /// Notified when monotonic cluster time is set back.
    set_back: Notify,
    /// Whether the cluster's feature level stores monotonic cluster time separately from the date.
    has_monotonic_time: AtomicBool,
    dates: Mutex<WallClocks>,
}

#[derive(Debug)]
struct WallClocks {
    /// The wall-clock timestamp of the applied state, and the instant at which it was recorded
    /// here.
    last: (LogTime, Instant),
    /// The last wall-clock reading of each other member, and the instant at which it arrived.
    others: BTreeMap<NodeId, (u64, Instant)>,
    /// Whether this node's wall clock is too far from the time that most members agree on.
    is_skewed: bool,
}

impl ClusterClock {
    /// Creates a clock that continues from the timestamps in the recovered state machine's header.
    pub(crate) fn new(wall: WallClock, host: Host, state: &StateHeader) -> Self {
        let last = (state.time, Instant::now());
        Self {
            wall,
            monotonic: Mutex::new(MonotonicClock::new(host, state)),
            set_back: Notify::new(),
            has_monotonic_time: AtomicBool::new(state.cluster.feature_level >= time::LEVEL),
            dates: Mutex::new(WallClocks { last, others: BTreeMap::new(), is_skewed: false }),
        }
    }

    /// Updates the clocks after entries or a snapshot were applied. `stamped_term` is the term of the
    /// last timestamp among them.
    pub(crate) fn on_applied(&self, state: &StateHeader, stamped_term: Option<u64>) {
        if self.monotonic.lock().applied(state, stamped_term) {
            self.set_back.notify_one();
        }
        self.has_monotonic_time
            .store(state.cluster.feature_level >= time::LEVEL, Ordering::Relaxed);
        self.dates.lock().last = (state.time, Instant::now());
    }

    /// Resolves after monotonic cluster time was set back to the timestamp of an entry. The caller
    /// should then request the peers' clocks, because the entry may be old and only they know how
    /// much time has passed since.
    pub(crate) async fn was_set_back(&self) {
        self.set_back.notified().await;
    }

    /// Records a peer's monotonic cluster time, which was read at most `max_age` ago.
    pub(crate) fn observe_monotonic(&self, reading: ClockReading, max_age: Duration) {
        self.monotonic.lock().observe(reading, max_age);
    }

    /// Records a peer's wall-clock reading, and logs an error when this node's clock differs from
    /// the majority's by more than `MAX_SKEW_MS`.
    pub(crate) fn observe_wall_clock(&self, member: NodeId, date_ms: u64) {
        let now = Instant::now();
        let own = self.wall.read();
        let mut dates = self.dates.lock();
        dates.others.insert(member, (date_ms, now));
        let majority_time = dates.majority_time(own);
        let skew_ms = own.abs_diff(majority_time);
        // Hysteresis: the clock counts as correct again only within half the tolerated skew, so
        // that a clock near the limit does not log the error repeatedly.
        if !dates.is_skewed && skew_ms > MAX_SKEW_MS {
            dates.is_skewed = true;
            let side = if own > majority_time { "ahead of" } else { "behind" };
            tracing::error!(
                "clock skew: this node's clock is {} s {side} the majority of the members. \
                 Changes get the majority's timestamp. Synchronize the clock with NTP",
                skew_ms / 1000
            );
        } else if dates.is_skewed && skew_ms <= MAX_SKEW_MS / 2 {
            dates.is_skewed = false;
            tracing::info!("clock skew resolved");
        }
    }

    /// Forgets the wall clocks of members that no longer respond. Call it only while this node has a
    /// leader, so that an isolated node does not fall back to its own date.
    pub(crate) fn expire_wall_clocks(&self) {
        self.dates.lock().others.retain(|_, (_, at)| at.elapsed() < READING_TTL);
    }

    /// Returns this node's wall clock and monotonic cluster time, for its peers. `leader_term` is the
    /// term in which this node leads, if it does.
    pub(crate) fn read(&self, leader_term: Option<u64>) -> (u64, ClockReading) {
        (self.wall.read(), self.monotonic.lock().read(leader_term))
    }

    /// Returns the current monotonic cluster time.
    pub(crate) fn monotonic(&self) -> MonotonicTime {
        self.monotonic.lock().now()
    }

    /// Returns the current date according to the majority of the members.
    pub(crate) fn date(&self) -> LogTime {
        LogTime(self.dates.lock().majority_time(self.wall.read()))
    }

    /// Returns a [`WallClock`] that reports [`Self::date`].
    pub(crate) fn dates(self: &Arc<Self>) -> WallClock {
        let clock = Arc::clone(self);
        WallClock::new(move || clock.date().0)
    }

    /// Returns the timestamps for an entry of the leader of `term`, or `None` until this node has
    /// applied an entry of that term.
    pub(crate) fn timestamp(&self, term: u64) -> Option<Timestamp> {
        let monotonic = self.monotonic.lock().timestamp(term)?;
        let date = self.date();
        // Below feature level 6, an entry has a single timestamp for both the date and expiry. It
        // must then keep up with monotonic cluster time even if the date is behind.
        let has_monotonic_time = self.has_monotonic_time.load(Ordering::Relaxed);
        Some(Timestamp {
            wall: if has_monotonic_time { date } else { date.max(LogTime(monotonic.0)) },
            monotonic,
        })
    }
}

impl WallClocks {
    /// Returns the wall-clock time that most members agree on, in milliseconds since 1970. `own` is
    /// this node's reading.
    fn majority_time(&self, own: u64) -> u64 {
        let (last, at) = self.last;
        let now = Instant::now();
        let expected = last.0.saturating_add(to_millis(now - at));
        let others =
            self.others.values().map(|(date, at)| date.saturating_add(to_millis(now - *at)));
        let date = choose_majority_time(own, others, expected);
        if date < EARLIEST_MS { date.max(expected) } else { date }
    }
}

/// Returns this node's wall-clock reading, `own`, if a majority of the readings agree with it.
/// Otherwise returns the reading that the most readings agree with. Ties go to the one closest to
/// `expected`.
fn choose_majority_time(own: u64, others: impl Iterator<Item = u64> + Clone, expected: u64) -> u64 {
    let all = once(own).chain(others);
    let votes = |clock: u64| all.clone().filter(|it| it.abs_diff(clock) <= MAX_SKEW_MS).count();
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

    const BASE_TIME: u64 = 1_750_000_000_000;
    const HOUR: u64 = 3_600_000;

    /// Returns an adjustable wall clock, and a [`ClusterClock`] that resumes at this date and monotonic
    /// cluster time.
    fn clock(date: u64, monotonic: u64, level: u32) -> (Arc<AtomicU64>, ClusterClock) {
        let wall = Arc::new(AtomicU64::new(date));
        let read = Arc::clone(&wall);
        let mut state = StateHeader { time: LogTime(date), ..StateHeader::default() };
        state.monotonic = MonotonicTime(monotonic);
        state.applied = Some((1, 0));
        state.cluster.feature_level = level;
        (
            wall,
            ClusterClock::new(
                WallClock::new(move || read.load(Ordering::Relaxed)),
                Host::default(),
                &state,
            ),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn monotonic_time_ignores_wall_clock_changes() {
        let (wall, clock) = clock(BASE_TIME, 5000, time::LEVEL);
        advance(Duration::from_secs(1)).await;
        for (set_to, monotonic) in
            [(BASE_TIME + HOUR, 6000), (BASE_TIME - HOUR, 6000), (BASE_TIME + 1000, 6000)]
        {
            wall.store(set_to, Ordering::Relaxed);
            let date = LogTime(set_to);
            assert_eq!(
                clock.timestamp(1),
                Some(Timestamp { wall: date, monotonic: MonotonicTime(monotonic) }),
                "{set_to}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_nodes_adopt_highest_reading_without_rounding() {
        let (_, clock) = clock(BASE_TIME, 5000, time::LEVEL);
        for monotonic_us in [9_000_900, 8_000_000] {
            let reading = ClockReading { monotonic_us, ..clock.read(None).1 };
            clock.observe_monotonic(reading, Duration::ZERO);
        }
        advance(Duration::from_micros(100)).await;
        assert_eq!(clock.monotonic(), MonotonicTime(9001));
    }

    #[tokio::test(start_paused = true)]
    async fn timestamp_advances_below_feature_level_when_wall_clock_is_behind() {
        let (wall, clock) = clock(BASE_TIME, BASE_TIME, time::LEVEL - 1);
        wall.store(BASE_TIME - HOUR, Ordering::Relaxed);
        advance(Duration::from_secs(2)).await;
        assert_eq!(clock.timestamp(1), Some(Timestamp::at(BASE_TIME + 2000)));
    }

    #[tokio::test(start_paused = true)]
    async fn unset_wall_clock_is_ignored() {
        let (wall, clock) = clock(BASE_TIME, 0, time::LEVEL);
        wall.store(17, Ordering::Relaxed);
        advance(Duration::from_secs(2)).await;
        assert_eq!(clock.date(), LogTime(BASE_TIME + 2000));
    }

    #[tokio::test(start_paused = true)]
    async fn skewed_clock_is_outvoted_until_peer_readings_expire() {
        let (wall, clock) = clock(BASE_TIME, 0, time::LEVEL);
        clock.observe_wall_clock(2, BASE_TIME + 40);
        clock.observe_wall_clock(3, BASE_TIME + 50);
        assert_eq!(clock.date(), LogTime(BASE_TIME), "the local clock agrees with the majority");
        wall.store(BASE_TIME + HOUR, Ordering::Relaxed);
        advance(Duration::from_secs(1)).await;
        assert_eq!(clock.date(), LogTime(BASE_TIME + 1040));
        clock.observe_wall_clock(2, BASE_TIME + 1040);
        assert!(clock.dates.lock().is_skewed);
        wall.store(BASE_TIME + 1000, Ordering::Relaxed);
        clock.observe_wall_clock(2, BASE_TIME + 1040);
        assert!(!clock.dates.lock().is_skewed);
        wall.store(BASE_TIME + HOUR, Ordering::Relaxed);
        advance(READING_TTL).await;
        assert_eq!(clock.date(), LogTime(BASE_TIME + 11_040), "an isolated node keeps the date");
        clock.expire_wall_clocks();
        assert_eq!(clock.date(), LogTime(BASE_TIME + HOUR), "the peer readings have expired");
    }

    #[test]
    fn majority_time_wins_and_ties_use_expected_time() {
        let far = 2 * MAX_SKEW_MS;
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
            let got = choose_majority_time(own, others.iter().copied(), expected);
            assert_eq!(got, want, "{own} {others:?} {expected}");
        }
    }
}
