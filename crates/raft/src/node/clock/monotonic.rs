//! This node's estimate of monotonic cluster time, by which locks and API tokens expire.
//!
//! The leader's clock is the cluster's time. Any voter can be the next leader, so its estimate must
//! not be ahead, which would shorten locks, or far behind, which would revive expired tokens:
//!
//! - A follower corrects its estimate at each handshake with the leader, so drift does not add up.
//! - No entry records idle time. Until a restarted node hears from a leader, it takes the lowest
//!   time of the peers that kept running.
//! - A majority that restarts resumes at its last timestamp, while a node that kept running has
//!   counted the outage. The first timestamp of a term therefore replaces an estimate from an
//!   earlier term.

use std::time::Duration;

use quorate_core::store::StateHeader;
use quorate_core::time::{MonotonicTime, Revision};
use tokio::time::Instant;

use crate::host::Host;
use crate::peer::generated::ClockSource;

/// The most that one clock is assumed to gain on another between two handshakes: 0.1% of 2 s.
const MAX_DRIFT_US: i128 = 2000;
/// Time for which a restarted leader waits for a peer that kept running, unless it gets a write. It
/// covers two rounds of handshakes.
const PEER_WAIT: Duration = Duration::from_secs(5);

/// A node's monotonic cluster time at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClockReading {
    pub(crate) monotonic_us: u64,
    /// The revision that the node had applied.
    pub(crate) applied: Revision,
    pub(crate) source: ClockSource,
    /// The term of the leader whose clock the time follows, or 0 if it is unknown.
    pub(crate) term: u64,
}

/// A clock that keeps monotonic cluster time as an offset from this process's monotonic clock.
#[derive(Debug)]
pub(super) struct MonotonicClock {
    host: Host,
    started: Instant,
    offset_us: i128,
    /// The estimate before it was last lowered as a precaution. Local checks do not go below it.
    floor_us: i128,
    /// The origin of the estimate. Never `Own`, which only a reading reports.
    source: ClockSource,
    term: u64,
    applied: Revision,
    applied_term: u64,
    applied_us: i128,
}

impl MonotonicClock {
    /// Creates a clock that continues from the last timestamp of the recovered state.
    pub(super) fn new(host: Host, state: &StateHeader) -> Self {
        let mut clock = Self {
            host,
            started: Instant::now(),
            offset_us: 0,
            floor_us: 0,
            source: ClockSource::Log,
            term: 0,
            applied: Revision::default(),
            applied_term: 0,
            applied_us: 0,
        };
        clock.set(0);
        clock.applied(state, None);
        clock
    }

    fn uptime_us(&self) -> i128 {
        let drift_us = self.host.simulation().map_or(0, |it| it.clock_drift_us());
        self.started.elapsed().as_micros().cast_signed() + i128::from(drift_us)
    }

    fn estimate_us(&self) -> i128 {
        self.offset_us + self.uptime_us()
    }

    fn set(&mut self, time_us: i128) {
        self.offset_us = time_us.max(self.applied_us) - self.uptime_us();
    }

    fn raise(&mut self, time_us: i128) {
        self.offset_us = self.offset_us.max(time_us - self.uptime_us());
    }

    pub(super) fn now(&self) -> MonotonicTime {
        MonotonicTime(u64::try_from(self.estimate_us().max(self.floor_us) / 1000).unwrap_or(0))
    }

    /// Returns the reading for a peer. `leader_term` is the term in which this node leads, if it does.
    pub(super) fn read(&mut self, leader_term: Option<u64>) -> ClockReading {
        let is_settled = self.source != ClockSource::Log || self.started.elapsed() >= PEER_WAIT;
        let is_own = is_settled && leader_term.and_then(|term| self.timestamp(term)).is_some();
        ClockReading {
            monotonic_us: u64::try_from(self.estimate_us()).unwrap_or(0),
            applied: self.applied,
            source: if is_own { ClockSource::Own } else { self.source },
            term: self.term,
        }
    }

    /// Updates the clock after entries or a snapshot were applied. `stamped_term` is the term of the
    /// last timestamp among them. Returns whether that timestamp replaced the estimate.
    pub(super) fn applied(&mut self, state: &StateHeader, stamped_term: Option<u64>) -> bool {
        let applied_term = state.applied.map_or(0, |(term, _)| term);
        if applied_term != self.applied_term {
            // This node may be the new leader, whose decisions must use the time of its timestamps.
            self.floor_us = 0;
        }
        self.applied = state.revision;
        self.applied_term = applied_term;
        self.applied_us = i128::from(state.monotonic.0) * 1000;
        let Some(term) = stamped_term.filter(|term| *term > self.term) else {
            self.raise(self.applied_us);
            return false;
        };
        if term == applied_term {
            self.floor_us = self.estimate_us();
        }
        self.source = ClockSource::Log;
        self.term = term;
        self.set(self.applied_us);
        true
    }

    /// Corrects the clock by a peer's reading, which is at most `max_age` old.
    pub(super) fn observe(&mut self, reading: ClockReading, max_age: Duration) {
        use ClockSource::{Leader, Log, Own, Peer};
        if reading.applied < self.applied && reading.term < self.applied_term {
            // The peer may have missed a timestamp that set the time back.
            return;
        }
        let estimate_us = self.estimate_us();
        let peer_us = i128::from(reading.monotonic_us);
        let latest_us = peer_us + max_age.as_micros().cast_signed();
        let is_ahead = estimate_us > latest_us;
        self.source = match (self.source, reading.source) {
            (_, Own) if reading.term >= self.term => Leader,
            (Log, Log) => return self.raise(peer_us),
            (Log, Peer | Leader) => Peer,
            (Peer, Peer | Leader) if is_ahead => Peer,
            _ => return,
        };
        self.floor_us = self.floor_us.max(estimate_us).min(latest_us);
        if is_ahead || estimate_us - MAX_DRIFT_US <= peer_us {
            self.set(peer_us);
            self.term = self.term.max(reading.term);
        } else {
            // A slow response explains the difference, so an earlier reading was more precise.
            self.offset_us -= MAX_DRIFT_US;
        }
    }

    /// Returns the timestamp for an entry of the leader of `term`, or `None` until this node has
    /// applied an entry of that term, and so all earlier timestamps.
    pub(super) fn timestamp(&mut self, term: u64) -> Option<MonotonicTime> {
        (self.applied_term == term).then(|| {
            self.source = ClockSource::Leader;
            self.term = term;
            self.floor_us = 0;
            self.now()
        })
    }
}

#[cfg(test)]
mod tests {
    use ClockSource::{Leader, Log, Own};
    use tokio::time::advance;

    use super::*;

    const AT_ONCE: Duration = Duration::ZERO;

    fn state(term: u64, revision: u64, monotonic_ms: u64) -> StateHeader {
        let applied = Some((term, revision - 1));
        let monotonic = MonotonicTime(monotonic_ms);
        StateHeader { applied, revision: Revision(revision), monotonic, ..StateHeader::default() }
    }

    fn restarted() -> MonotonicClock {
        MonotonicClock::new(Host::default(), &state(1, 10, 1000))
    }

    fn apply_stamped(clock: &mut MonotonicClock, term: u64, revision: u64, ms: u64) -> bool {
        clock.applied(&state(term, revision, ms), Some(term))
    }

    fn reading(source: ClockSource, term: u64, applied: u64, ms: u64) -> ClockReading {
        ClockReading { monotonic_us: ms * 1000, applied: Revision(applied), source, term }
    }

    #[tokio::test(start_paused = true)]
    async fn leader_ignores_peers_after_its_first_timestamp() {
        let mut clock = restarted();
        assert_eq!(clock.timestamp(2), None, "earlier entries may be unapplied");
        clock.observe(reading(Leader, 1, 10, 3000), AT_ONCE);
        clock.applied(&state(2, 11, 1000), None);
        assert_eq!(clock.timestamp(2), Some(MonotonicTime(3000)));
        clock.observe(reading(Leader, 2, 11, 20_000), AT_ONCE);
        clock.observe(reading(Own, 1, 11, 20_000), AT_ONCE);
        advance(Duration::from_millis(50)).await;
        assert!(!apply_stamped(&mut clock, 2, 12, 3000));
        assert_eq!(clock.timestamp(2), Some(MonotonicTime(3050)));
    }

    #[tokio::test(start_paused = true)]
    async fn follower_ignores_peer_that_has_not_reached_its_timeline() {
        let mut clock = restarted();
        clock.observe(reading(Leader, 1, 11, 20_000), AT_ONCE);
        assert!(apply_stamped(&mut clock, 2, 12, 1500));
        clock.observe(reading(Leader, 1, 11, 20_000), AT_ONCE);
        assert_eq!(clock.read(None).monotonic_us, 1_500_000);
        assert_eq!(clock.now(), MonotonicTime(20_000), "the entry may merely be old");
        clock.observe(reading(Own, 2, 12, 1600), AT_ONCE);
        assert_eq!(clock.now(), MonotonicTime(1600));
    }

    #[tokio::test(start_paused = true)]
    async fn follower_takes_time_only_from_leader() {
        let mut clock = restarted();
        clock.observe(reading(Own, 1, 10, 5000), AT_ONCE);
        clock.observe(reading(Leader, 1, 10, 20_000), AT_ONCE);
        clock.observe(reading(Log, 0, 10, 1000), AT_ONCE);
        assert_eq!(clock.now(), MonotonicTime(5000));
        advance(Duration::from_secs(17)).await;
        clock.observe(reading(Own, 1, 10, 7000), AT_ONCE);
        assert_eq!(clock.now(), MonotonicTime(7000), "this clock had gained 15 s");
    }

    #[tokio::test(start_paused = true)]
    async fn slow_handshakes_neither_hide_drift_nor_set_time_back() {
        let mut clock = restarted();
        for round in 1..=1000 {
            advance(Duration::from_millis(2001)).await;
            clock.observe(reading(Own, 1, 10, 1000 + round * 2000), Duration::from_millis(750));
        }
        assert_eq!(clock.read(None).monotonic_us, 2_001_000_000);
        advance(Duration::from_secs(60)).await;
        clock.observe(reading(Own, 1, 10, 2_001_000), Duration::from_secs(60));
        assert_eq!(clock.now(), MonotonicTime(2_061_000));
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_leader_takes_lowest_time_of_running_peers() {
        let mut peers = [(Leader, 75_000), (Log, 1200), (Leader, 60_000)];
        for _ in 0..3 {
            peers.rotate_left(1);
            let mut clock = restarted();
            clock.applied(&state(2, 11, 1000), None);
            assert_eq!(clock.read(Some(2)).source, Log);
            for (source, ms) in peers {
                clock.observe(reading(source, 1, 11, ms), AT_ONCE);
            }
            assert_eq!(clock.read(Some(2)), reading(Own, 2, 11, 60_000));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn paused_leader_is_set_back_before_it_leads_again() {
        let mut clock = restarted();
        advance(Duration::from_secs(20)).await;
        assert_eq!(clock.timestamp(1), Some(MonotonicTime(21_000)));
        assert!(apply_stamped(&mut clock, 2, 12, 1500));
        clock.applied(&state(3, 13, 1500), None);
        assert_eq!(clock.now(), MonotonicTime(1500));
        assert_eq!(clock.timestamp(3), Some(MonotonicTime(1500)));
    }

    #[tokio::test(start_paused = true)]
    async fn idle_time_survives_log_replay_and_leader_change() {
        let mut clock = restarted();
        clock.observe(reading(Leader, 2, 15, 60_000), AT_ONCE);
        assert!(!apply_stamped(&mut clock, 1, 12, 1200));
        assert!(!apply_stamped(&mut clock, 2, 15, 1500));
        clock.applied(&state(3, 16, 1500), None);
        assert_eq!(clock.timestamp(3), Some(MonotonicTime(60_000)));
    }
}
