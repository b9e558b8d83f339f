//! The registry's facts about a silent client, and the rule that decides how much of the silence
//! counts. The rule belongs to the layer that knows the faults of the cluster.

use std::time::Duration;

use tokio::time::Instant;

use super::node_records::SetId;

/// The heartbeats that have reached a record of this node.
#[derive(Debug, Clone, Copy)]
pub struct Heartbeats<'a> {
    /// The time of the last one.
    pub last: Instant,
    /// The time since which none has been missed, up to the last one.
    pub steady_since: Instant,
    /// The other nodes that the client is known to use: the learners that have forwarded its
    /// heartbeats, and the previous owner of its record.
    pub other_nodes: &'a [u64],
}

/// The part of an HTTP client's silence that counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatSilence {
    /// The time to compare with the instance's timeouts.
    pub time: Duration,
    /// Whether the instance may be removed. Otherwise it can only become unhealthy.
    pub may_remove: bool,
}

/// The part of the time since a record set was orphaned that counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OrphanSilence {
    /// The time for the clients that had a connection to its owner.
    pub connections: Duration,
    /// The time for the clients that send heartbeats.
    pub heartbeats: Duration,
}

/// The rule that decides how much of a client's silence counts toward the expiry of its instances.
pub trait SilenceRule {
    /// Returns the silence of a client whose record this node owns.
    fn of_heartbeats(&self, heartbeats: Heartbeats<'_>, now: Instant) -> HeartbeatSilence;
    /// Returns the silence of the clients of a set that was orphaned at `since`, or `None` if all
    /// their instances must stay for now.
    fn of_orphans(&self, set: SetId, since: Instant, now: Instant) -> Option<OrphanSilence>;
}

/// The rule of a cluster without faults, where all silence counts.
#[derive(Debug, Clone, Copy)]
pub struct NoFaults;

impl SilenceRule for NoFaults {
    fn of_heartbeats(&self, heartbeats: Heartbeats<'_>, now: Instant) -> HeartbeatSilence {
        HeartbeatSilence { time: now.saturating_duration_since(heartbeats.last), may_remove: true }
    }

    fn of_orphans(&self, _set: SetId, since: Instant, now: Instant) -> Option<OrphanSilence> {
        let time = now.saturating_duration_since(since);
        Some(OrphanSilence { connections: time, heartbeats: time })
    }
}

/// The part of [`Heartbeats`] that only this node's records of HTTP clients have.
#[derive(Debug)]
pub(super) struct HeartbeatTrail {
    steady_since: Instant,
    /// A longer gap between two heartbeats means that one was missed.
    max_gap: Duration,
    /// Bounded by the number of nodes.
    other_nodes: Vec<u64>,
}

impl HeartbeatTrail {
    pub(super) const fn new(now: Instant) -> Self {
        Self { steady_since: now, max_gap: Duration::ZERO, other_nodes: Vec::new() }
    }

    /// Adapts to the time after which the instance becomes unhealthy. SDKs send three heartbeats
    /// within it, so a gap of two thirds is a missed one. Forwarding adds some jitter.
    pub(super) fn set_timeout(&mut self, unhealthy_after: Duration) {
        self.max_gap = unhealthy_after / 5 * 3;
    }

    /// Records a heartbeat that follows the one at `last`.
    pub(super) fn record(&mut self, last: Instant, now: Instant) {
        if now.saturating_duration_since(last) > self.max_gap {
            self.steady_since = now;
        }
    }

    pub(super) fn add_node(&mut self, node: u64) {
        if !self.other_nodes.contains(&node) {
            self.other_nodes.push(node);
        }
    }

    pub(super) fn heartbeats(trail: Option<&Self>, last: Instant) -> Heartbeats<'_> {
        Heartbeats {
            last,
            steady_since: trail.map_or(last, |it| it.steady_since),
            other_nodes: trail.map_or(&[], |it| &it.other_nodes),
        }
    }
}
