//! The measured round-trip time to each peer. [`crate::peer::latency_monitor`] takes the measurements.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::NodeId;

/// Samples kept per peer. Their minimum is reported, so that a scheduling delay or a reconnection
/// does not count as network latency.
const SAMPLES: usize = 3;

/// Recent round-trip times of the peers that responded to their last ping.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<NodeId, VecDeque<RoundTripSample>>>);

#[derive(Debug, Clone, Copy)]
struct RoundTripSample {
    duration: Duration,
    received: Instant,
}

fn shortest(samples: &VecDeque<RoundTripSample>) -> Option<Duration> {
    samples.iter().map(|sample| sample.duration).min()
}

impl RoundTrips {
    pub(crate) fn record(&self, peer: NodeId, sample: Duration) {
        let mut peers = self.0.lock();
        let samples = peers.entry(peer).or_default();
        if samples.len() == SAMPLES {
            samples.pop_front();
        }
        samples.push_back(RoundTripSample { duration: sample, received: Instant::now() });
    }

    pub(crate) fn forget(&self, peer: NodeId) {
        self.0.lock().remove(&peer);
    }

    /// Returns the round-trip time to a peer, or `None` if the peer does not respond.
    pub(crate) fn get(&self, peer: NodeId) -> Option<Duration> {
        shortest(self.0.lock().get(&peer)?)
    }

    /// Returns whether a peer has responded within `window` plus one round trip.
    pub(crate) fn has_responded(&self, peer: NodeId, window: Duration) -> bool {
        let last = self.0.lock().get(&peer).and_then(|samples| samples.back().copied());
        last.is_some_and(|last| last.received.elapsed() <= window + last.duration)
    }

    /// Extends a timeout that suits a local network by `count` round trips to the farthest peer.
    pub(crate) fn extend(&self, timeout: Duration, count: u32) -> Duration {
        let peers = self.0.lock();
        let longest = peers.values().filter_map(shortest).max();
        timeout + longest.unwrap_or_default() * count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn peer_stops_counting_as_responsive_before_its_ping_times_out() {
        let round_trips = RoundTrips::default();
        let ms = Duration::from_millis;
        round_trips.record(1, ms(100));
        tokio::time::advance(ms(1100)).await;
        assert!(round_trips.has_responded(1, ms(1000)));
        tokio::time::advance(ms(1)).await;
        assert!(!round_trips.has_responded(1, ms(1000)) && round_trips.get(1).is_some());
    }

    #[test]
    fn round_trip_ignores_spikes_and_follows_lasting_changes() {
        let round_trips = RoundTrips::default();
        let ms = Duration::from_millis;
        for (sample, expected) in [(10, 10), (900, 10), (200, 10), (210, 200), (5, 5)] {
            round_trips.record(1, ms(sample));
            assert_eq!(round_trips.get(1), Some(ms(expected)));
        }
        round_trips.record(2, ms(50));
        assert_eq!(round_trips.extend(ms(1000), 2), ms(1100));
        round_trips.forget(2);
        assert_eq!((round_trips.get(2), round_trips.extend(ms(1000), 2)), (None, ms(1010)));
    }
}
