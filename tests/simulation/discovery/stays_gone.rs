//! A stopped instance goes within the time that the manual states, and stays gone. Each rule here is
//! a row of the table in docs/reference/client-failover.md, applied to the true state of the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::facts::{Facts, MAX_HANG, NodeFacts};
use super::provider::{ClientEvent, Sdk};

const UNHEALTHY_AFTER: Duration = Duration::from_secs(15);
const REMOVED_AFTER: Duration = Duration::from_secs(30);
const GRACE: Duration = Duration::from_secs(45);
const MOVE_GRACE: Duration = Duration::from_secs(65);
const MAX_GRACE: Duration = Duration::from_secs(180);
const RETURN_WINDOW: Duration = Duration::from_secs(15);
/// The silence after which a node closes a gRPC connection.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(25);
/// The time that a node needs to replicate a deregistration.
const REPLICATION_TIME: Duration = Duration::from_secs(1);
/// The interval at which a node checks the HTTP instances that an outage has kept.
const RECHECK: Duration = Duration::from_secs(5);
/// The time that the nodes need to notice a change, to run their next check and to replicate it.
const SLACK: Duration = Duration::from_secs(6);

/// The checker of one provider, from its start.
#[derive(Debug)]
pub(super) struct StaysGone {
    sends_heartbeats: bool,
    /// Whether `held_back_percent` can keep the instance.
    may_be_held_back: bool,
    /// The time of the exit, or of a heartbeat that a paused node has handled after it.
    stopped: Option<Instant>,
    /// The node and the time of an acknowledged gRPC deregistration that no fault can delay.
    deregistered: Option<(usize, Instant)>,
    /// The nodes that may have a registration of the client.
    used: BTreeSet<usize>,
    /// Those of them that were lost while the instance could be listed, and have not returned.
    lost: BTreeSet<usize>,
    /// The time until which the instance may be listed, apart from `SLACK` and `extension`.
    due: Instant,
    /// The time for which a member has been hanging since the last heartbeat.
    extension: Duration,
    /// Whether a fault has affected the instance's removal.
    is_affected: bool,
    /// The nodes that have listed the instance, and those that have removed it since its exit.
    listed_by: BTreeSet<usize>,
    removed_by: BTreeSet<usize>,
}

impl StaysGone {
    pub(super) fn new(sdk: Sdk, held_back_percent: usize) -> Self {
        Self {
            sends_heartbeats: sdk == Sdk::Java1,
            may_be_held_back: sdk != Sdk::Java1 && held_back_percent < 100,
            stopped: None,
            deregistered: None,
            used: BTreeSet::new(),
            lost: BTreeSet::new(),
            due: Instant::now(),
            extension: Duration::ZERO,
            is_affected: false,
            listed_by: BTreeSet::new(),
            removed_by: BTreeSet::new(),
        }
    }

    /// Returns the checker of the next process at the address, which inherits the old registrations.
    pub(super) fn for_successor(self) -> Self {
        Self {
            stopped: None,
            deregistered: None,
            listed_by: BTreeSet::new(),
            removed_by: BTreeSet::new(),
            ..self
        }
    }

    fn keep_until(&mut self, time: Instant) {
        self.due = self.due.max(time);
        self.is_affected = true;
    }

    fn deadline(&self) -> Instant {
        self.due + self.extension.min(MAX_HANG) + SLACK
    }

    pub(super) fn record(&mut self, time: Instant, event: ClientEvent, facts: &Facts) {
        match event {
            ClientEvent::Handled { node } => {
                self.used.insert(node);
                // A paused node handles the requests of clients that have exited meanwhile.
                if self.stopped.is_some() {
                    self.keep_until(time + GRACE + RECHECK);
                }
                self.stopped = self.stopped.map(|_| time);
                if self.sends_heartbeats {
                    self.due = self.due.max(time + REMOVED_AFTER);
                    self.extension = Duration::ZERO;
                }
            }
            // The new registration supersedes the old ones, and their grace periods.
            ClientEvent::Registered { node } if !self.sends_heartbeats => {
                if facts.nodes[node].is_in_sync() && !facts.is_outage {
                    self.due = time;
                }
            }
            ClientEvent::Exited => {
                self.stopped = Some(time);
                self.is_affected = !self.lost.is_empty() || self.due > time + self.own_timeout();
                self.due = self.due.max(time);
            }
            ClientEvent::SentAway => self.keep_until(time + MOVE_GRACE),
            ClientEvent::Deregistered { node } => self.deregistered = Some((node, time)),
            ClientEvent::Registered { .. }
            | ClientEvent::Rejected { .. }
            | ClientEvent::Disconnected
            | ClientEvent::Connected { .. }
            | ClientEvent::Stopping
            | ClientEvent::Renewed { .. }
            | ClientEvent::Sent { .. }
            | ClientEvent::Failed
            | ClientEvent::ReconnectedTwice => {}
        }
    }

    const fn own_timeout(&self) -> Duration {
        if self.sends_heartbeats { REMOVED_AFTER } else { Duration::ZERO }
    }

    /// Returns the time for which the other nodes keep the instance of a lost node.
    const fn orphan_grace(&self) -> Duration {
        if self.may_be_held_back { MAX_GRACE } else { GRACE }
    }

    /// Returns whether the instance may be listed now, because its client is running or its time is
    /// not up.
    fn may_be_listed(&self, facts: &Facts) -> bool {
        let extension = self.extension.min(MAX_HANG);
        let is_orphan = |node: &usize| {
            let since = facts.nodes[*node].lost_since;
            since.is_some_and(|it| facts.time < it + self.orphan_grace() + extension + SLACK)
        };
        self.stopped.is_none() || facts.time < self.deadline() || self.lost.iter().any(is_orphan)
    }

    /// Applies the faults that began, lasted or ended between two moments. `last_return` is the time
    /// at which any client last registered again within three minutes of an outage or a partition.
    pub(super) fn advance(&mut self, before: &Facts, facts: &Facts, last_return: Option<Instant>) {
        let now = facts.time;
        let may_be_listed = self.may_be_listed(before);
        self.follow_deregistration(facts);
        for (index, (before_node, node)) in before.nodes.iter().zip(&facts.nodes).enumerate() {
            if self.used.contains(&index) {
                self.follow_node(index, before_node, node, may_be_listed);
            }
            // A node that was cut off, or paused during an outage, counts from its own return.
            let has_missed_outage =
                before_node.is_paused && before_node.lost_since <= facts.last_outage;
            let has_rejoined =
                before_node.is_cut_off && !node.is_cut_off || has_missed_outage && !node.is_paused;
            if may_be_listed && has_rejoined && (self.is_affected || !self.lost.is_empty()) {
                self.keep_until(now + self.orphan_grace());
            }
            let is_relevant = !node.is_learner || self.used.contains(&index);
            if self.sends_heartbeats && may_be_listed && node.may_hang() && is_relevant {
                // The nodes count a hang from the last response before it.
                self.extension += if before_node.may_hang() { now - before.time } else { SLACK };
            }
        }
        if may_be_listed && facts.is_outage {
            let grace = if self.sends_heartbeats { GRACE + RECHECK } else { MOVE_GRACE };
            self.keep_until(now + grace.max(self.orphan_grace()));
        }
        if may_be_listed && self.is_affected {
            self.due = self.due.max(last_return.map_or(self.due, |it| it + RETURN_WINDOW));
        }
    }

    /// Forgets a deregistration whose effect a fault can delay or undo.
    fn follow_deregistration(&mut self, facts: &Facts) {
        self.deregistered.take_if(|(node, time)| {
            let is_lost =
                facts.nodes[*node].lost_since.is_some_and(|it| it < *time + REPLICATION_TIME);
            is_lost || facts.last_fault.is_some_and(|it| *time < it + MOVE_GRACE)
        });
        // A stopping node keeps the registrations of its closed connections until it exits.
        if let Some((_, time)) = &mut self.deregistered
            && facts.time < *time + SLACK
            && self.lost.iter().any(|it| facts.nodes[*it].is_leaving)
        {
            *time = facts.time;
        }
    }

    /// Applies the state of a node that may have a registration of the client.
    fn follow_node(&mut self, index: usize, before: &NodeFacts, node: &NodeFacts, is_listed: bool) {
        let now = Instant::now();
        if node.is_stale && self.stopped.is_none() && !self.sends_heartbeats {
            self.keep_until(now + MOVE_GRACE);
        }
        let is_unnoticed = node.vanished_since.is_some_and(|it| now < it + LIVENESS_TIMEOUT);
        if is_listed && is_unnoticed && !self.sends_heartbeats {
            self.keep_until(now);
        }
        let Some(lost_since) = node.lost_since.or(before.lost_since) else { return };
        if is_listed {
            self.lost.insert(index);
            self.is_affected = true;
        }
        if !self.lost.contains(&index) {
            return;
        }
        if node.is_leaving {
            self.keep_until(now + self.orphan_grace());
        } else if node.incarnation.is_none() {
            // The process and its registrations are gone, apart from the copies.
            self.keep_until(lost_since + self.orphan_grace());
            if before.is_cut_off && is_listed {
                // Its cache file has what the partition has kept.
                self.keep_until(now + self.orphan_grace());
            }
            self.used.remove(&index);
            self.lost.remove(&index);
        } else if node.lost_since.is_none() {
            let has_exited_since = self.stopped.is_none_or(|it| it >= lost_since);
            if before.is_cut_off {
                self.keep_until(now + MOVE_GRACE);
            } else if has_exited_since {
                self.keep_until(lost_since + GRACE);
            }
            // The returning node's registrations are listed until it has ended them.
            self.keep_until(now);
            self.lost.remove(&index);
        }
    }

    /// Checks the lists of the nodes that are connected to a majority.
    pub(super) fn check(&mut self, port: u16, facts: &Facts) -> Result<(), String> {
        for (index, node) in facts.nodes.iter().enumerate() {
            let Some(list) = node.list.as_ref().filter(|_| node.is_in_sync()) else {
                // This node counts its own times while it is away.
                self.is_affected |= node.is_cut_off && self.may_be_listed(facts);
                continue;
            };
            let Some(is_healthy) = list.get(&port) else {
                if self.stopped.is_some() && self.listed_by.contains(&index) {
                    self.removed_by.insert(index);
                }
                continue;
            };
            self.listed_by.insert(index);
            if let Some(age) =
                self.deregistered.map(|(_, it)| it.elapsed()).filter(|it| *it > SLACK)
            {
                return Err(format!("deregistered {age:?} ago, but is listed on n{index}"));
            }
            let Some(stopped) = self.stopped else { continue };
            let silence = stopped.elapsed();
            if !self.may_be_listed(facts) {
                return Err(format!("stopped {silence:?} ago, but is listed on n{index}"));
            }
            if self.is_affected {
                continue;
            }
            if self.removed_by.contains(&index) {
                return Err(format!("stopped {silence:?} ago, and has reappeared on n{index}"));
            }
            let limit = UNHEALTHY_AFTER + self.extension.min(MAX_HANG) + SLACK;
            if *is_healthy && silence > limit {
                return Err(format!("stopped {silence:?} ago, but is healthy on n{index}"));
            }
        }
        Ok(())
    }
}
