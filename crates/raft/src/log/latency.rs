//! Measures how long the log waits for its disk.
//!
//! After a vote, a node takes part in no new election for twice the time that it needed to save the
//! vote, up to [`MAX_ELECTION_STEP`].

use std::path::PathBuf;
use std::time::Duration;

use tokio::time::Instant;

/// Upper bound of [`DiskLatency::election_ends`] after a vote, so that a disk that hung once does not
/// delay the next election for as long again.
const MAX_ELECTION_STEP: Duration = Duration::from_secs(5);

/// The recent latency of the log's disk.
#[derive(Debug, Default)]
pub(super) struct DiskLatency {
    /// The time at which the writer started its current batch, or finished an fsync within it.
    pub(super) busy_since: Option<Instant>,
    /// The path of the current segment, while the writer waits for that file to return.
    pub(super) missing_segment: Option<PathBuf>,
    pub(super) last_fsync: Duration,
    /// The time until which other nodes may still be saving this node's last vote.
    pub(super) election_ends: Option<Instant>,
}

impl DiskLatency {
    pub(super) fn record_fsync(&mut self, started: Instant) {
        self.last_fsync = started.elapsed();
        self.busy_since = self.busy_since.map(|_| Instant::now());
    }

    /// Records a saved vote. In each step of an election, one node saves a vote while the others
    /// wait, so the next step gets twice the time that this one took.
    pub(super) fn record_vote(&mut self, started: Instant) {
        self.election_ends = Some(Instant::now() + MAX_ELECTION_STEP.min(started.elapsed() * 2));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn election_gets_bounded_time_in_proportion_to_vote() {
        for (vote_ms, want_ms) in [(2, 4), (2000, 4000), (60_000, 5000)] {
            let mut latency = DiskLatency::default();
            let started = Instant::now();
            tokio::time::advance(Duration::from_millis(vote_ms)).await;
            latency.record_vote(started);
            assert_eq!((latency.election_ends.unwrap() - Instant::now()).as_millis(), want_ms);
        }
    }
}
