//! What is true of the cluster at one moment. The checkers know it; the nodes and clients do not.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::client_network::ClientNetwork;
use super::frontend::SERVICE;
use crate::instances::service;

/// The time without a ready voter from which the checkers accept that the nodes see an outage. The
/// manual states 10 s, and the nodes may have doubts a little earlier.
const LONGEST_ELECTION: Duration = Duration::from_secs(7);
/// The "few seconds" that a node needs to learn of newer registrations after a partition.
pub(super) const RESYNC: Duration = Duration::from_secs(5);
/// The longest extension of the heartbeat timeouts by a hanging member.
pub(super) const MAX_HANG: Duration = Duration::from_secs(50);

#[derive(Debug, Clone, Default)]
pub(super) struct NodeFacts {
    /// `None` while the node is down.
    pub(super) incarnation: Option<u64>,
    pub(super) is_learner: bool,
    pub(super) is_paused: bool,
    last_paused: Option<Instant>,
    /// Whether the node reaches no other node.
    pub(super) is_cut_off: bool,
    /// The time since which the clients have not reached the node.
    pub(super) vanished_since: Option<Instant>,
    reappeared_at: Option<Instant>,
    /// Whether the process is shutting down, or is being removed from the cluster.
    pub(super) is_leaving: bool,
    pub(super) is_stale: bool,
    pub(super) is_ready: bool,
    /// The time since which the node has been leaving, down, paused or cut off.
    pub(super) lost_since: Option<Instant>,
    /// The time since which the node has been running and connected to a majority.
    pub(super) in_majority_since: Option<Instant>,
    /// The health of each instance by port, if a subscriber can get a list from this node.
    pub(super) list: Option<BTreeMap<u16, bool>>,
}

impl NodeFacts {
    pub(super) const fn has_vanished(&self) -> bool {
        self.vanished_since.is_some()
    }

    /// Returns whether the packets that clients sent to the vanished node may be arriving now.
    pub(super) fn has_just_reappeared(&self) -> bool {
        self.reappeared_at.is_some_and(|it| it.elapsed() < Duration::from_secs(1))
    }

    /// Returns whether a connection that the node has accepted may be waiting for an answer. The
    /// other nodes cannot see that a pause has ended behind a partition.
    pub(super) fn may_hang(&self) -> bool {
        self.is_paused
            || self.is_cut_off && self.last_paused.is_some_and(|it| it.elapsed() < MAX_HANG)
    }

    /// Returns whether the node has been in a majority for long enough to know what that knows.
    pub(super) fn is_in_sync(&self) -> bool {
        self.in_majority_since.is_some_and(|since| since.elapsed() >= RESYNC)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Facts {
    pub(super) time: Instant,
    pub(super) nodes: Vec<NodeFacts>,
    pub(super) has_majority: bool,
    pub(super) is_outage: bool,
    /// The last time at which there was an outage.
    pub(super) last_outage: Option<Instant>,
    /// The last time at which there was an outage, or a node was paused, cut off, stale or vanished.
    pub(super) last_fault: Option<Instant>,
    last_ready: Instant,
}

impl Facts {
    pub(super) fn new(nodes: usize) -> Self {
        let time = Instant::now();
        let nodes = vec![NodeFacts::default(); nodes];
        Self {
            time,
            nodes,
            has_majority: true,
            is_outage: false,
            last_outage: None,
            last_fault: None,
            last_ready: time,
        }
    }

    /// Returns the facts of this moment, given the previous ones.
    pub(super) fn next(&self, network: &ClientNetwork) -> Self {
        let time = Instant::now();
        let mut nodes: Vec<_> = (0..self.nodes.len()).map(|it| self.observe(network, it)).collect();
        let voters = || nodes.iter().filter(|it| !it.is_learner);
        let has_majority =
            voters().filter(|it| it.lost_since.is_none()).count() * 2 > voters().count();
        let has_ready_voter = voters().any(|it| it.is_ready && it.lost_since.is_none());
        for (node, before) in nodes.iter_mut().zip(&self.nodes) {
            let is_in_majority = has_majority && node.lost_since.is_none();
            node.in_majority_since =
                is_in_majority.then(|| before.in_majority_since.unwrap_or(time));
        }
        let last_ready = if has_ready_voter { time } else { self.last_ready };
        let is_outage = !has_majority
            || !has_ready_voter && (self.is_outage || time >= last_ready + LONGEST_ELECTION);
        let last_outage = is_outage.then_some(time).or(self.last_outage);
        let is_faulty =
            |it: &NodeFacts| it.is_paused || it.is_cut_off || it.is_stale || it.has_vanished();
        let has_fault = is_outage || nodes.iter().any(is_faulty);
        let last_fault = has_fault.then_some(time).or(self.last_fault);
        Self { time, nodes, has_majority, is_outage, last_outage, last_fault, last_ready }
    }

    fn observe(&self, network: &ClientNetwork, index: usize) -> NodeFacts {
        let world = &network.world;
        let before = &self.nodes[index];
        let has_vanished = network.has_vanished(index);
        let has_reappeared = before.has_vanished() && !has_vanished;
        let mut facts = NodeFacts {
            is_learner: index >= world.plan.environment.voters,
            is_paused: world.simulated_host(index).is_paused(),
            is_cut_off: world.network.is_cut_off(index),
            vanished_since: has_vanished
                .then(|| before.vanished_since.unwrap_or_else(Instant::now)),
            reappeared_at: has_reappeared.then(Instant::now).or(before.reappeared_at),
            ..NodeFacts::default()
        };
        if let Some(running) = world.running(index) {
            let node = running.node;
            facts.incarnation = Some(running.incarnation);
            facts.is_leaving = network.is_leaving(index);
            facts.is_stale = node.staleness().is_some();
            facts.is_ready = node.is_ready();
            let serves_lists = node.has_started() && node.has_instance_lists();
            if !facts.is_paused && !has_vanished && !facts.is_leaving && serves_lists {
                let instances = node.naming().view(&service(SERVICE)).instances;
                facts.list = Some(instances.iter().map(|it| (it.port, it.healthy)).collect());
            }
        }
        facts.last_paused = facts.is_paused.then(Instant::now).or(before.last_paused);
        let is_lost =
            facts.incarnation.is_none() || facts.is_leaving || facts.is_paused || facts.is_cut_off;
        facts.lost_since = is_lost.then(|| before.lost_since.unwrap_or_else(Instant::now));
        facts
    }
}
