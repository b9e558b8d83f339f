//! This node's estimate of monotonic cluster time, by which locks expire.
//!
//! Monotonic cluster time must never advance faster than real time from one log entry to a later
//! one. Nodes can disagree on it: a majority that restarts resumes at its last timestamp, while a
//! node that kept running has counted the outage. The log settles the disagreement. The first
//! timestamped entry of a term starts a new timeline, which is the clock of that term's leader:
//!
//! - The leader stamps nothing before it has applied an entry of its own term, and so all earlier
//!   timestamps. From its first timestamp on, it ignores the other nodes' clocks.
//! - Every other node resets its clock to the new timeline when it applies the entry, backward if
//!   necessary.
//! - No entry records idle time, so nodes also exchange [`ClockReading`]s. A reading counts only if its
//!   sender has applied the start of the receiver's timeline.

use std::collections::BTreeMap;

use quorate_core::store::StateHeader;
use quorate_core::time::{MonotonicTime, Revision};
use tokio::time::Instant;

use crate::types::NodeId;

/// A node's monotonic cluster time at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClockReading {
    /// The time in microseconds. Milliseconds are too coarse: nodes repeatedly adopt each other's
    /// time, and the rounding would accumulate and make the clock run fast.
    pub(crate) monotonic_us: u64,
    /// The revision that the node had applied.
    pub(crate) applied: Revision,
}

/// The term and revision of a log entry that has a timestamp.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StampedEntry {
    pub(crate) term: u64,
    pub(crate) revision: Revision,
}

/// The leader whose clock this node's monotonic cluster time follows.
#[derive(Debug, Clone, Copy)]
enum Timeline {
    /// This node's own clock, because it has timestamped an entry as the leader of this term.
    Own { term: u64 },
    /// The clock of the leader of `term`, whose timestamps start at or before revision `since`.
    /// `term` is `None` after a restart or snapshot installation, because the state does not record
    /// it.
    Followed { term: Option<u64>, since: Revision },
}

/// Monotonic cluster time minus the time since [`MonotonicClock::started`], in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Offset(i128);

/// A clock that keeps monotonic cluster time as an offset from this process's monotonic clock.
#[derive(Debug)]
pub(super) struct MonotonicClock {
    started: Instant,
    offset: Offset,
    timeline: Timeline,
    applied: Revision,
    applied_term: Option<u64>,
    /// The last reading of each peer. It is kept because a node that is catching up receives
    /// readings of a timeline that it has not reached yet, and can use them only later.
    peers: BTreeMap<NodeId, (Revision, Offset)>,
}

impl MonotonicClock {
    /// Creates a clock that continues from the last timestamp of the recovered state.
    pub(super) fn new(state: &StateHeader) -> Self {
        Self {
            started: Instant::now(),
            offset: Offset(i128::from(micros(state.monotonic))),
            timeline: Timeline::Followed { term: None, since: state.revision },
            applied: state.revision,
            applied_term: state.applied.map(|(term, _)| term),
            peers: BTreeMap::new(),
        }
    }

    fn elapsed_us(&self) -> i128 {
        i128::try_from(self.started.elapsed().as_micros()).unwrap_or_default()
    }

    fn offset_for(&self, monotonic_us: u64) -> Offset {
        Offset(i128::from(monotonic_us) - self.elapsed_us())
    }

    pub(super) fn read(&self) -> ClockReading {
        let monotonic_us = u64::try_from(self.offset.0 + self.elapsed_us()).unwrap_or(u64::MAX);
        ClockReading { monotonic_us, applied: self.applied }
    }

    pub(super) fn now(&self) -> MonotonicTime {
        MonotonicTime(self.read().monotonic_us / 1000)
    }

    /// Updates the clock after entries were applied. `stamped` is the last applied entry that
    /// has a timestamp. Returns whether the clock was set back.
    pub(super) fn applied(&mut self, state: &StateHeader, stamped: Option<StampedEntry>) -> bool {
        let current = match self.timeline {
            Timeline::Own { term } => Some(term),
            Timeline::Followed { term, .. } => term,
        };
        if let Some(entry) = stamped.filter(|entry| Some(entry.term) != current) {
            return self.reset(state, Some(entry.term), entry.revision);
        }
        self.record_position(state);
        self.offset = self.offset.max(self.offset_for(micros(state.monotonic)));
        false
    }

    /// Updates the clock from an installed snapshot. Returns whether the clock was set back.
    pub(super) fn on_snapshot_installed(&mut self, state: &StateHeader) -> bool {
        self.reset(state, None, state.revision)
    }

    fn reset(&mut self, state: &StateHeader, term: Option<u64>, since: Revision) -> bool {
        let before = self.offset;
        self.record_position(state);
        self.timeline = Timeline::Followed { term, since };
        self.peers.retain(|_, (applied, _)| *applied >= since);
        let readings = self.peers.values().map(|(_, offset)| *offset);
        self.offset = readings.fold(self.offset_for(micros(state.monotonic)), Offset::max);
        self.offset < before
    }

    fn record_position(&mut self, state: &StateHeader) {
        self.applied = state.revision;
        self.applied_term = state.applied.map(|(term, _)| term);
    }

    /// Records a peer's clock reading. If this node follows another leader's clock and the peer has
    /// applied that leader's first timestamp, advances this clock to the reading.
    pub(super) fn observe(&mut self, peer: NodeId, reading: ClockReading) {
        let offset = self.offset_for(reading.monotonic_us);
        self.peers.insert(peer, (reading.applied, offset));
        if matches!(self.timeline, Timeline::Followed { since, .. } if reading.applied >= since) {
            self.offset = self.offset.max(offset);
        }
    }

    /// Returns the timestamp for an entry of the leader of `term`, or `None` until this node has
    /// applied an entry of that term.
    pub(super) fn timestamp(&mut self, term: u64) -> Option<MonotonicTime> {
        (self.applied_term == Some(term)).then(|| {
            self.timeline = Timeline::Own { term };
            self.now()
        })
    }
}

const fn micros(time: MonotonicTime) -> u64 {
    time.0.saturating_mul(1000)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;

    fn state(term: u64, revision: u64, monotonic_ms: u64) -> StateHeader {
        let (applied, monotonic) = (Some((term, revision - 1)), MonotonicTime(monotonic_ms));
        StateHeader { applied, revision: Revision(revision), monotonic, ..StateHeader::default() }
    }

    fn apply_stamped(
        clock: &mut MonotonicClock,
        term: u64,
        revision: u64,
        monotonic_ms: u64,
    ) -> bool {
        let entry = StampedEntry { term, revision: Revision(revision) };
        clock.applied(&state(term, revision, monotonic_ms), Some(entry))
    }

    fn reading(applied: u64, monotonic_ms: u64) -> ClockReading {
        ClockReading { monotonic_us: monotonic_ms * 1000, applied: Revision(applied) }
    }

    #[tokio::test(start_paused = true)]
    async fn leader_ignores_peers_after_its_first_timestamp() {
        let mut clock = MonotonicClock::new(&state(1, 10, 1000));
        assert_eq!(clock.timestamp(2), None, "earlier entries may be unapplied");
        clock.applied(&state(2, 11, 1000), None);
        clock.observe(2, reading(10, 3000));
        assert_eq!(clock.timestamp(2), Some(MonotonicTime(3000)));
        clock.observe(3, reading(11, 20_000));
        advance(Duration::from_millis(50)).await;
        assert!(!apply_stamped(&mut clock, 2, 12, 3000));
        assert_eq!(clock.timestamp(2), Some(MonotonicTime(3050)));
    }

    #[tokio::test(start_paused = true)]
    async fn follower_ignores_peer_that_has_not_reached_its_timeline() {
        let mut clock = MonotonicClock::new(&state(1, 10, 1000));
        clock.observe(3, reading(11, 20_000));
        assert!(apply_stamped(&mut clock, 2, 12, 1500));
        clock.observe(3, reading(11, 20_000));
        assert_eq!(clock.now(), MonotonicTime(1500));
        clock.observe(2, reading(12, 1600));
        assert_eq!(clock.now(), MonotonicTime(1600));
    }

    #[tokio::test(start_paused = true)]
    async fn paused_leader_is_set_back_before_it_leads_again() {
        for by_snapshot in [false, true] {
            let mut clock = MonotonicClock::new(&state(1, 10, 1000));
            advance(Duration::from_secs(20)).await;
            assert_eq!(clock.timestamp(1), Some(MonotonicTime(21_000)));
            assert!(if by_snapshot {
                clock.on_snapshot_installed(&state(2, 12, 1500))
            } else {
                apply_stamped(&mut clock, 2, 12, 1500)
            });
            clock.applied(&state(3, 13, 1500), None);
            assert_eq!(clock.timestamp(3), Some(MonotonicTime(1500)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn idle_time_survives_log_replay_and_leader_change() {
        let mut clock = MonotonicClock::new(&state(1, 10, 1000));
        clock.observe(2, reading(15, 60_000));
        assert!(!apply_stamped(&mut clock, 1, 12, 1200));
        assert!(!apply_stamped(&mut clock, 2, 15, 1500));
        clock.applied(&state(3, 16, 1500), None);
        assert_eq!(clock.timestamp(3), Some(MonotonicTime(60_000)));
    }
}
