//! A client's silence does not count while a fault of Quorate may be blocking that client.
//!
//! This module is the only one that applies that rule. It knows two such faults:
//!
//! - **An outage.** A load balancer routes no client, and a minority cannot see the clients of the
//!   other nodes. The silence counts again from the end of the outage, until the client has had
//!   [`MAX_GRACE`] between outages.
//! - **A hanging member,** which accepts connections without answering. It can block a heartbeat
//!   for [`MAX_HANG`], so up to that much of the hang does not count.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use quorate_core::naming::registry::node_records::SetId;
use quorate_core::naming::registry::silence::{
    HeartbeatSilence, Heartbeats, OrphanSilence, SilenceRule,
};
use tokio::time::Instant;

use super::outage::{GRACE, MAX_GRACE, OutagePhase};
use crate::types::NodeId;

/// The read timeout of the Java SDK 1.x (`NamingHttpClientManager.READ_TIME_OUT_MILLIS`). It sends no
/// other heartbeat meanwhile.
pub(in crate::ephemeral) const MAX_HANG: Duration = Duration::from_secs(50);
/// The time for which every heartbeat must have reached an unready node to show that the client does
/// not depend on a load balancer or on another node. Kubernetes's default probe fails after 30 s.
const STEADY_TIME: Duration = Duration::from_secs(30);

/// A member that may hang.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::ephemeral) enum HangingMember {
    /// A voter or this node, which any of this node's clients may use.
    Any,
    /// A learner, which is usually in another region and unknown to most clients.
    Learner(NodeId),
}

/// The latest periods of one kind, oldest first. Older ones are dropped once the others reach a
/// limit.
#[derive(Debug, Clone, Default)]
struct RecentPeriods(VecDeque<Range<Instant>>);

impl RecentPeriods {
    fn add(&mut self, mut period: Range<Instant>, limit: Duration) {
        while let Some(last) = self.0.pop_back_if(|last| last.end >= period.start) {
            period = last.start.min(period.start)..last.end.max(period.end);
        }
        self.0.push_back(period);
        while self.0.get(1).is_some_and(|second| self.time_since(second.start) >= limit) {
            self.0.pop_front();
        }
    }

    /// Returns the total time of the periods after `start`.
    fn time_since(&self, start: Instant) -> Duration {
        let later = self.0.iter().rev().take_while(|it| it.end > start);
        later.map(|it| it.end.saturating_duration_since(it.start.max(start))).sum()
    }
}

/// The faults that may have blocked this node's clients.
#[derive(Debug, Clone)]
pub(super) struct FaultHistory {
    phase: OutagePhase,
    /// The last time at which an outage was seen to be ongoing.
    last_in_outage: Option<Instant>,
    /// The time at which that outage was seen to have ended, up to one check later.
    outage_end: Option<Instant>,
    /// The last part of an outage in which this node was not ready.
    unready: Option<Range<Instant>>,
    /// The periods between outages.
    available: RecentPeriods,
    hangs: BTreeMap<HangingMember, RecentPeriods>,
    /// The time at which all nodes restarted.
    pub(super) restarted_at: Option<Instant>,
    last_check: Instant,
}

impl FaultHistory {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            phase: OutagePhase::None,
            last_in_outage: None,
            outage_end: None,
            unready: None,
            available: RecentPeriods::default(),
            hangs: BTreeMap::new(),
            restarted_at: None,
            last_check: now,
        }
    }

    /// Records the time since the last call. `is_ready` is whether this node passes its probe.
    pub(super) fn advance(&mut self, phase: OutagePhase, is_ready: bool, now: Instant) {
        let period = std::mem::replace(&mut self.last_check, now)..now;
        match phase {
            OutagePhase::Ongoing => {
                self.last_in_outage = Some(now);
                self.outage_end = Some(now);
                if !is_ready {
                    let continued = self.unready.take().filter(|it| it.end >= period.start);
                    self.unready = Some(continued.map_or(period.start, |it| it.start)..now);
                }
            }
            OutagePhase::Recovering { ended } => {
                // A starting node learns from a peer of an outage that it has not seen.
                self.last_in_outage.get_or_insert(ended);
                self.outage_end = Some(ended);
                self.available.add(period.start.max(ended)..now, MAX_GRACE);
            }
            OutagePhase::None => self.available.add(period, MAX_GRACE),
        }
        self.phase = phase;
    }

    pub(super) fn add_hang(&mut self, member: HangingMember, period: Range<Instant>) {
        self.hangs.entry(member).or_default().add(period, MAX_HANG);
    }

    pub(super) fn forget_learner(&mut self, id: NodeId) {
        self.hangs.remove(&HangingMember::Learner(id));
    }

    /// Returns whether a client that has been silent since this time has had every chance to
    /// return. This keeps repeated outages from adding up.
    fn has_had_max_grace(&self, since: Instant) -> bool {
        self.available.time_since(since) >= MAX_GRACE
    }

    /// Returns the end of the last outage, if it excuses a silence that began at `since`.
    fn excused_until(&self, since: Instant) -> Option<Instant> {
        let is_excused = Some(since) <= self.last_in_outage && !self.has_had_max_grace(since);
        self.outage_end.filter(|_| is_excused)
    }

    /// Returns whether an outage, or the return of its clients, keeps a client that lost its node at
    /// `since`.
    fn is_held(&self, since: Instant) -> bool {
        match self.phase {
            OutagePhase::None => false,
            OutagePhase::Ongoing => true,
            OutagePhase::Recovering { .. } => !self.has_had_max_grace(since),
        }
    }

    /// Returns the time since `start`, without the hangs that may have blocked a client. `learners`
    /// includes those that the client has used.
    fn without_hangs(&self, start: Instant, learners: &[NodeId], now: Instant) -> Duration {
        let members = learners.iter().map(|id| HangingMember::Learner(*id));
        let hangs = members.chain([HangingMember::Any]).filter_map(|it| self.hangs.get(&it));
        let blocked = hangs.map(|it| it.time_since(start)).max().unwrap_or_default();
        now.saturating_duration_since(start).saturating_sub(blocked.min(MAX_HANG))
    }

    /// Returns whether a gRPC client that Quorate disconnected at `since` has used up its time.
    pub(super) fn has_expired(&self, since: Instant, grace: Duration, now: Instant) -> bool {
        !self.is_held(since) && now >= self.excused_until(since).unwrap_or(since) + grace
    }
}

impl SilenceRule for FaultHistory {
    fn of_heartbeats(&self, heartbeats: Heartbeats<'_>, now: Instant) -> HeartbeatSilence {
        let Heartbeats { last, steady_since, other_nodes } = heartbeats;
        let is_ongoing = self.phase == OutagePhase::Ongoing;
        let excused_until = self.excused_until(last);
        // A client that could reach this node has no excuse for its health.
        let could_not_reach = |unready: &&Range<Instant>| {
            (is_ongoing || excused_until.is_some())
                && last < unready.start.max(steady_since) + STEADY_TIME
        };
        let start =
            self.unready.as_ref().filter(could_not_reach).map_or(last, |it| it.end.max(last));
        HeartbeatSilence {
            time: self.without_hangs(start, other_nodes, now),
            may_remove: !is_ongoing && excused_until.is_none_or(|end| now >= end + GRACE),
        }
    }

    fn of_orphans(&self, set: SetId, since: Instant, now: Instant) -> Option<OrphanSilence> {
        if self.is_held(since) {
            return None;
        }
        let connections =
            now.saturating_duration_since(self.restarted_at.unwrap_or(since).max(since));
        let start = self.excused_until(since).unwrap_or(since);
        Some(OrphanSilence { connections, heartbeats: self.without_hangs(start, &[set.node], now) })
    }
}
