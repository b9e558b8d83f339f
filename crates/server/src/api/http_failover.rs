//! Moves the long polls and heartbeats of HTTP clients away from a stale node.
//!
//! The 1.x SDKs try another server after a 503. A stale node therefore responds with 503 until a
//! client has returned so often that it evidently has no other node. Such a client is "stranded".
//! Heartbeats are moved a little earlier, as soon as they may no longer reach their owner.
//! See docs/decisions/client-failover.md.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::naming::{ClientId, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

/// The error message of a request that a stale node rejects.
pub(crate) const STALE: &str = "this node receives no updates from the cluster, try another node";

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Delay of a long poll's rejection, which keeps a stranded client from retrying in a tight loop.
pub(crate) const POLL_THROTTLE: Duration = Duration::from_secs(1);
/// Number of returns that shows a stranded client. Fewer occur by chance, because some SDKs pick a
/// random server for each request.
const STRANDED_RETURNS: u32 = 6;
/// The absences after which a poll counts as a return. An earlier poll comes from another client
/// with the same ID. A later one may follow a 30 s poll on another node.
const POLL_RETURN: Range<Duration> = POLL_THROTTLE..Duration::from_secs(29);
/// The same for heartbeats, which the SDKs send every 5 s.
const HEARTBEAT_RETURN: Range<Duration> = Duration::from_secs(4)..Duration::from_secs(9);
/// Interval at which stranded clients must try their other servers again.
const RECHECK_INTERVAL: Duration = Duration::from_mins(5);
/// Maximum number of tracked clients. Further clients are served.
const MAX_CLIENTS: usize = 200_000;

/// The number of a client's returns, and the time from which its absence counts.
#[derive(Debug, Clone, Copy)]
struct ReturnCount {
    count: u32,
    last: Instant,
}

/// The conclusion from a client's returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientSearch {
    /// The client has yet to try its other servers.
    Searching,
    /// The client was away for long enough to have used another node. Its count starts again.
    Late,
    Stranded,
}

/// The recent requests of HTTP clients to a stale node. Empty on a healthy node.
#[derive(Debug, Default)]
pub struct HttpFailover {
    hasher: RandomState,
    clients: Mutex<HashMap<u64, ReturnCount>>,
}

impl HttpFailover {
    /// Returns the ID under which the client with these attributes is tracked.
    pub(crate) fn client_id(&self, attributes: impl Hash) -> u64 {
        self.hasher.hash_one(attributes)
    }

    fn count_return(&self, id: u64, absences: Range<Duration>) -> ClientSearch {
        let mut clients = self.clients.lock();
        let now = Instant::now();
        if clients.len() >= MAX_CLIENTS && !clients.contains_key(&id) {
            return ClientSearch::Stranded;
        }
        let new = ReturnCount { count: 0, last: now };
        let returns = clients.entry(id).or_insert(new);
        if now - returns.last >= absences.end {
            *returns = new;
            return ClientSearch::Late;
        }
        if now - returns.last >= absences.start {
            *returns = ReturnCount { count: returns.count + 1, last: now };
        }
        if returns.count < STRANDED_RETURNS {
            ClientSearch::Searching
        } else {
            ClientSearch::Stranded
        }
    }

    /// Counts a long poll on a stale node. Call [`Self::end_poll`] after serving it.
    pub(crate) fn count_poll(&self, client: u64) -> ClientSearch {
        self.count_return(client, POLL_RETURN)
    }

    /// Records that a client was present until now.
    pub(crate) fn end_poll(&self, client: u64) {
        self.clients.lock().entry(client).and_modify(|returns| returns.last = Instant::now());
    }

    /// Returns whether the node acknowledges a heartbeat that it has recorded. Otherwise the client
    /// gets a 503, and repeats the heartbeat on another node.
    pub fn admit_heartbeat(&self, node: &Node, service: &ServiceKey, ip: &str, port: u16) -> bool {
        if !node.may_lose_heartbeats() {
            return true;
        }
        let client = self.client_id((service, &ClientId::for_address(ip, port)));
        self.count_return(client, HEARTBEAT_RETURN) == ClientSearch::Stranded
    }

    /// Sends the clients away when the node becomes stale, and again at each recheck.
    pub async fn run(self: Arc<Self>, node: Node) {
        let mut before = None;
        let mut next_recheck = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            let staleness = node.staleness();
            let now = Instant::now();
            if staleness != before || now >= next_recheck {
                before = staleness;
                next_recheck = now + RECHECK_INTERVAL;
                *self.clients.lock() = HashMap::new();
                if staleness.is_some() {
                    node.polls().interrupt();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn returning_poll_is_served_at_any_interval() {
        use ClientSearch::{Late, Searching, Stranded};
        for (seconds, rejected, then) in
            [(1, 6, Stranded), (10, 6, Stranded), (25, 6, Stranded), (30, 1, Late), (90, 1, Late)]
        {
            let failover = HttpFailover::default();
            for attempt in 0..10 {
                let want = if attempt < rejected { Searching } else { then };
                assert_eq!(failover.count_poll(1), want, "attempt {attempt} every {seconds} s");
                sleep(Duration::from_secs(seconds)).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn simultaneous_polls_are_not_returns() {
        let failover = HttpFailover::default();
        assert!((0..100).all(|_| failover.count_poll(1) == ClientSearch::Searching));
    }
}
