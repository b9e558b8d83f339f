//! The Raft timing settings, and the timeouts that are derived from them.

use std::time::Duration;

/// The settings `raft_heartbeat`, `raft_election_min` and `raft_election_max`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    pub(crate) heartbeat: Duration,
    pub(crate) election_min: Duration,
    pub(crate) election_max: Duration,
}

impl Timing {
    /// Returns the value for openraft's `heartbeat_interval`. openraft also uses that setting as
    /// the timeout of each heartbeat, so this returns the longest value that openraft allows.
    /// [`crate::peer::heartbeat`] sends the heartbeats at the configured, shorter interval.
    pub(crate) fn heartbeat_timeout(self) -> Duration {
        self.election_min.saturating_sub(Duration::from_millis(1))
    }

    /// Returns the longest round trip with which a node can win an election and keep its lease of
    /// `election_max`. A pre-vote times out after `election_min`. Heartbeats to a follower are
    /// sequential, so the last acknowledged one is up to two round trips and one interval old.
    pub(crate) fn max_round_trip(self) -> Duration {
        self.election_min.min(self.election_max.saturating_sub(self.heartbeat) / 2)
    }

    /// Returns the timeout for connecting to a peer. TCP and TLS take two round trips, or four if
    /// the peer rejects the key derived from the cluster secret and this node retries with its
    /// certificate.
    pub(crate) fn connect_timeout(self) -> Duration {
        (self.election_min * 4).max(Duration::from_secs(1))
    }

    /// Returns the timeout of a hello RPC, including the time to open a new connection for it.
    pub(crate) fn hello_timeout(self) -> Duration {
        self.connect_timeout() + self.election_min
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timing(heartbeat: u64, election_min: u64, election_max: u64) -> Timing {
        let [heartbeat, election_min, election_max] =
            [heartbeat, election_min, election_max].map(Duration::from_millis);
        Timing { heartbeat, election_min, election_max }
    }

    #[test]
    fn documented_settings_leave_headroom() {
        assert_eq!(timing(100, 400, 800).max_round_trip().as_millis(), 350);
        assert!(timing(100, 1200, 2400).max_round_trip() > Duration::from_millis(900));
    }

    #[test]
    fn derived_timeouts_keep_their_order_for_extreme_settings() {
        for timing in [timing(10, 20, 21), timing(19, 20, 30), timing(10, 60_000, 60_001)] {
            assert!(timing.heartbeat <= timing.heartbeat_timeout(), "{timing:?}");
            assert!(timing.heartbeat_timeout() < timing.election_min, "{timing:?}");
        }
    }
}
