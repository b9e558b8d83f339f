//! Moves the long polls and heartbeats of HTTP clients away from a stale node.
//!
//! The 1.x SDKs try another server after a 503. A stale node therefore responds with 503 until a
//! client has returned for so long that it evidently has no other node. Such a client is "stranded".
//! See docs/decisions/client-failover.md.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::naming::{ClientId, ServiceKey};
use quorate_raft::node::{Node, Staleness};
use tokio::time::{Instant, sleep};

/// The error message of a request that a stale node rejects.
pub(crate) const STALE: &str = "this node receives no updates from the cluster, try another node";

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which an isolated node renews its instances, and old streaks are dropped.
const RENEW_INTERVAL: Duration = Duration::from_secs(4);
/// Longest pause within a streak. It is longer than one heartbeat interval, and shorter than two
/// or than a long poll on another node.
const MAX_PAUSE: Duration = Duration::from_secs(8);
/// Delay of a long poll's rejection, which keeps a stranded client from retrying in a tight loop.
pub(crate) const POLL_THROTTLE: Duration = Duration::from_secs(1);
/// Number of retries of a long poll that shows a stranded client.
const POLL_RETRIES: u32 = 5;
/// Interval at which stranded clients must try their other servers again.
const RECHECK_INTERVAL: Duration = Duration::from_mins(5);
/// Length of a streak of heartbeats that shows a stranded client. The Java and Go SDKs pick a
/// random server for each heartbeat, so short streaks occur by chance.
const HEARTBEAT_STREAK: Duration = Duration::from_secs(30);
const STREAK_RETENTION: Duration = Duration::from_secs(60);
/// Maximum number of tracked clients. Further clients are served.
const MAX_STREAKS: usize = 200_000;

/// An uninterrupted series of requests from one client.
#[derive(Debug, Clone, Copy)]
struct Streak {
    first: Instant,
    last: Instant,
    /// The number of served polls that have just ended. Each entitles the client to one more.
    passes: u32,
    poll_retries: u32,
}

/// The recent requests of HTTP clients to a stale node. Empty on a healthy node.
#[derive(Debug, Default)]
pub(crate) struct HttpFailover {
    hasher: RandomState,
    streaks: Mutex<HashMap<u64, Streak>>,
}

impl HttpFailover {
    /// Returns the ID under which the client with these attributes is tracked.
    pub(crate) fn client_id(&self, attributes: impl Hash) -> u64 {
        self.hasher.hash_one(attributes)
    }

    fn with_streak<T>(&self, id: u64, update: impl FnOnce(&mut Streak, Instant) -> T) -> Option<T> {
        let (mut streaks, now) = (self.streaks.lock(), Instant::now());
        if streaks.len() >= MAX_STREAKS && !streaks.contains_key(&id) {
            return None;
        }
        let new = Streak { first: now, last: now, passes: 0, poll_retries: 0 };
        let streak = streaks.entry(id).or_insert(new);
        if now - streak.last > MAX_PAUSE {
            *streak = new;
        }
        Some(update(streak, now))
    }

    /// Returns whether an isolated node serves a long poll. If so, call [`Self::end_poll`] when the
    /// poll ends.
    pub(crate) fn admit_poll(&self, client: u64) -> bool {
        let admit = |streak: &mut Streak, now: Instant| {
            let is_stranded = streak.passes > 0 || streak.poll_retries >= POLL_RETRIES;
            streak.passes = streak.passes.saturating_sub(1);
            // An earlier poll is not a retry. It comes from another client with the same ID.
            if !is_stranded && now - streak.last >= POLL_THROTTLE {
                (streak.poll_retries, streak.last) = (streak.poll_retries + 1, now);
            }
            is_stranded
        };
        self.with_streak(client, admit).unwrap_or(true)
    }

    /// Entitles a stranded client to its next poll.
    pub(crate) fn end_poll(&self, client: u64) {
        self.with_streak(client, |streak, now| {
            (streak.passes, streak.last) = (streak.passes.saturating_add(1), now);
        });
    }

    /// Returns whether a stale node acknowledges a heartbeat that it has recorded.
    pub(crate) fn admit_heartbeat(&self, service: &ServiceKey, client: &ClientId) -> bool {
        let admit = |streak: &mut Streak, now: Instant| {
            streak.last = now;
            now - streak.first >= HEARTBEAT_STREAK
        };
        self.with_streak(self.client_id((service, client)), admit).unwrap_or(true)
    }

    /// Renews this node's healthy HTTP instances, whose heartbeats may be going to the majority.
    /// This node would otherwise list them as unhealthy. The instances of stranded clients time out
    /// as usual.
    fn renew_instances(&self, node: &Node) {
        let registry = node.naming();
        let local_set = registry.local_set();
        for (client, set, service, instances) in registry.published(None) {
            if set != local_set || !client.uses_heartbeats() {
                continue;
            }
            let streak = self.streaks.lock().get(&self.client_id((&service, &client))).copied();
            let is_stranded = streak.is_some_and(|it| it.last - it.first >= HEARTBEAT_STREAK);
            let is_owner = registry.owner_set(&service, &client) == Some(local_set);
            if is_owner && !is_stranded && instances.iter().all(|it| it.healthy) {
                registry.heartbeat(&service, &client, Instant::now());
            }
        }
    }

    /// Ends the waiting polls when the node becomes stale, and maintains the streaks.
    pub(crate) async fn run(self: Arc<Self>, node: Node) {
        let (mut before, mut next_renewal) = (None, Instant::now());
        let mut next_recheck = next_renewal;
        loop {
            sleep(CHECK_INTERVAL).await;
            let (staleness, now) = (node.staleness(), Instant::now());
            if staleness != before || now >= next_recheck {
                (before, next_renewal, next_recheck) = (staleness, now, now + RECHECK_INTERVAL);
                *self.streaks.lock() = HashMap::new();
                if staleness.is_some() {
                    node.polls().interrupt();
                }
            }
            if now >= next_renewal {
                next_renewal = now + RENEW_INTERVAL;
                self.streaks.lock().retain(|_, streak| now - streak.last < STREAK_RETENTION);
                if staleness == Some(Staleness::Isolated) {
                    self.renew_instances(&node);
                }
            }
        }
    }
}
