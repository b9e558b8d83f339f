//! Detects that this node receives no updates although other nodes do, or may.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::time::Revision;

use super::alarms::{AlarmKind, Alarms};
use super::base_parts::NodeContext;
use super::readiness::{Readiness, Staleness};
use super::state_machine::Replica;
use super::stopped_peers::StoppedPeers;
use super::tasks::NodeTasks;
use crate::ephemeral::grace::ClusterState;
use crate::ephemeral::sync::{Availability, InstanceSync};
use crate::ephemeral::wait::InstanceWait;
use crate::membership::current_leader::Leadership;
use crate::membership::handshake::state::Handshakes;
use crate::membership::handshake_results::{PeerStatus, PeerStatuses};
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::NodeId;

/// The delays below count checks rather than time, so that a pause of this process uses none up.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Checks without a leader or a majority that make a node stale (4 s). This outlasts an outdated
/// handshake result. It cannot be much longer: the Python SDK needs 30 s to register again, and the
/// majority removes its instances 45 s after the fault.
const CUT_OFF_CHECKS: u32 = 16;
/// Checks within which a node must apply a revision that a ready peer has (10 s).
const LAG_CHECKS: u32 = 40;

/// The other members, as of their last handshakes.
pub(super) struct PeerView {
    peers: Arc<PeerPool>,
    statuses: Arc<PeerStatuses>,
    handshakes: Arc<Handshakes>,
    replica: Arc<Replica>,
    instance_wait: Arc<InstanceWait>,
    pub(super) stopped: StoppedPeers,
}

impl PeerView {
    pub(super) fn new(context: &NodeContext, instances: &Arc<InstanceSync>) -> Self {
        Self {
            peers: Arc::clone(&context.peers),
            statuses: Arc::clone(&context.peer_statuses),
            handshakes: Arc::clone(&context.handshakes),
            replica: Arc::clone(&context.replica),
            instance_wait: Arc::clone(&instances.wait),
            stopped: StoppedPeers::new(&context.peers, instances),
        }
    }

    /// Returns the status of each peer that is reachable and ready.
    fn ready_peers(&self) -> impl Iterator<Item = PeerStatus> {
        self.peers.others().into_iter().filter_map(|ClusterMember { id, member, .. }| {
            let status = self.statuses.get(&self.peers.address_of(id, &member.peer));
            let is_ready = status.peer_info.as_ref().is_some_and(|it| it.id == id && it.is_ready);
            (status.is_reachable && is_ready).then_some(status)
        })
    }

    /// Returns the highest revision of a reachable and ready peer, if there is such a peer.
    pub(super) fn ready_revision(&self) -> Option<Revision> {
        self.ready_peers().map(|status| status.applied).max()
    }

    /// Returns whether clients have a node to register with.
    pub(super) fn availability(&self, readiness: &Readiness) -> Availability {
        let is_ready = readiness.is_ready();
        let takes_clients = readiness.is_ready_for_clients();
        let cluster = if is_ready && takes_clients || self.ready_revision().is_some() {
            ClusterState::Ready
        } else if readiness.staleness() == Some(Staleness::Invalid) {
            ClusterState::Rejecting
        } else {
            ClusterState::Unready
        };
        let has_caught_up = readiness.has_caught_up();
        let has_ready_peer = self.ready_peers().any(|status| !status.awaits_instances);
        Availability { is_ready, takes_clients, has_caught_up, has_ready_peer, cluster }
    }

    /// Returns whether too few other voters can be running to commit a write without this node.
    pub(super) fn is_needed_for_quorum(&self, stopped: &BTreeSet<NodeId>) -> bool {
        self.peers.membership().get_joint_config().iter().any(|voters| {
            let others = voters.iter().filter(|id| **id != self.peers.id && !stopped.contains(id));
            others.count() <= voters.len() / 2
        })
    }

    /// Returns whether the voters that this node cannot reach, except the `stopped` ones, are enough
    /// for a quorum.
    fn is_majority_unreachable(&self, stopped: &BTreeSet<NodeId>) -> bool {
        let reachable = self.handshakes.reachable();
        let mut voters = self.peers.members();
        voters.retain(|it| it.is_voter);
        // Instance sync counts too, because a handshake needs a new connection and is the first
        // call to fail under overload.
        let is_reached = |id| {
            id == self.peers.id || reachable.contains(&id) || self.replica.naming.is_reachable(id)
        };
        voters.iter().filter(|it| !is_reached(it.id) && !stopped.contains(&it.id)).count()
            > voters.len() / 2
    }
}

/// The inputs of one check.
#[derive(Debug, Clone, Copy)]
struct StalenessSample {
    has_leader: bool,
    is_majority_unreachable: bool,
    revision: Revision,
    ready_peer_revision: Option<Revision>,
}

/// The number of consecutive checks for which each symptom has lasted.
#[derive(Debug, Default)]
struct Symptoms {
    isolated: u32,
    leaderless: u32,
    lagging: u32,
    /// The revision of a ready peer that this node has been missing for `lagging` checks.
    target: Option<Revision>,
    is_lagging: bool,
}

impl Symptoms {
    fn check(&mut self, sample: StalenessSample) -> Option<Staleness> {
        let count = |checks: u32, holds: bool| if holds { checks.saturating_add(1) } else { 0 };
        let has_ready_peer = sample.ready_peer_revision.is_some();
        self.isolated = count(self.isolated, sample.is_majority_unreachable && !has_ready_peer);
        self.leaderless = count(self.leaderless, !sample.has_leader && has_ready_peer);
        if has_ready_peer && self.target > Some(sample.revision) {
            self.lagging = self.lagging.saturating_add(1);
            self.is_lagging |= self.lagging >= LAG_CHECKS;
        } else {
            // A slow node recovers only by reaching a target in time.
            self.is_lagging = has_ready_peer && self.lagging >= LAG_CHECKS;
            self.target = sample.ready_peer_revision;
            self.lagging = 0;
        }
        if self.is_lagging && sample.ready_peer_revision > Some(sample.revision) {
            return Some(Staleness::Behind);
        }
        if self.leaderless >= CUT_OFF_CHECKS {
            return Some(Staleness::Leaderless);
        }
        self.is_isolated().then_some(Staleness::Isolated)
    }

    const fn is_isolated(&self) -> bool {
        self.isolated >= CUT_OFF_CHECKS
    }
}

/// The task that publishes this node's [`Staleness`].
pub(super) struct StalenessMonitor {
    readiness: Arc<Readiness>,
    peers: Arc<PeerView>,
    leadership: Arc<Leadership>,
    alarms: Arc<Alarms>,
    tasks: Arc<NodeTasks>,
}

impl StalenessMonitor {
    pub(super) fn new(
        context: &NodeContext,
        readiness: &Arc<Readiness>,
        peers: &Arc<PeerView>,
    ) -> Self {
        let readiness = Arc::clone(readiness);
        let tasks = Arc::clone(&context.tasks);
        Self {
            readiness,
            peers: Arc::clone(peers),
            tasks,
            leadership: Arc::clone(&context.leadership),
            alarms: Arc::clone(&context.alarms),
        }
    }

    pub(super) async fn run(self) {
        let is_needed = || self.peers.is_majority_unreachable(&BTreeSet::new());
        tokio::select! {
            biased;
            () = self.check_periodically() => {}
            () = self.peers.stopped.watch(is_needed) => {}
        }
    }

    async fn check_periodically(&self) {
        let Self { readiness, peers, leadership, alarms, tasks } = self;
        let mut symptoms = Symptoms::default();
        while tasks.sleep(CHECK_INTERVAL).await {
            // A follower that cannot connect to its leader gets updates, but forwards no writes.
            let link = leadership.current().as_ref().map(|leader| AlarmKind::BrokenLink(leader.id));
            let is_link_broken =
                link.is_some_and(|link| alarms.active_by_kind().contains_key(&link));
            let has_leader = readiness.has_leader() && !is_link_broken;
            let staleness = symptoms.check(StalenessSample {
                has_leader,
                is_majority_unreachable: !readiness.is_leader()
                    && peers.is_majority_unreachable(&peers.stopped.current()),
                revision: peers.replica.store.revision(),
                ready_peer_revision: peers.ready_revision(),
            });
            if symptoms.is_isolated() {
                peers.instance_wait.record_isolation();
            }
            readiness.set_staleness(staleness);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: StalenessSample = StalenessSample {
        has_leader: true,
        is_majority_unreachable: false,
        revision: Revision(5),
        ready_peer_revision: Some(Revision(5)),
    };

    #[test]
    fn lasting_symptoms_decide_staleness() {
        let no_quorum = StalenessSample { has_leader: false, ready_peer_revision: None, ..HEALTHY };
        let isolated = StalenessSample { is_majority_unreachable: true, ..no_quorum };
        for (sample, want) in [
            (HEALTHY, None),
            (no_quorum, None),
            (isolated, Some(Staleness::Isolated)),
            (StalenessSample { has_leader: false, ..HEALTHY }, Some(Staleness::Leaderless)),
            (StalenessSample { revision: Revision(4), ..HEALTHY }, Some(Staleness::Behind)),
        ] {
            let mut symptoms = Symptoms::default();
            let seen: Vec<_> = (0..100).map(|_| symptoms.check(sample)).collect();
            assert_eq!((seen[10], seen[99]), (None, want), "{sample:?}");
            symptoms.check(HEALTHY);
            assert_eq!(symptoms.check(HEALTHY), None, "{sample:?}");
        }
    }

    #[test]
    fn constant_lag_gives_constant_result() {
        for (lag, want) in [(20, None), (60, Some(Staleness::Behind))] {
            let mut symptoms = Symptoms::default();
            for at in 0..500 {
                let revision = Revision(at);
                let ready_peer_revision = Some(Revision(at + lag));
                let sample = StalenessSample { revision, ready_peer_revision, ..HEALTHY };
                assert!(symptoms.check(sample) == want || at < 50, "lag {lag} at check {at}");
            }
        }
    }
}
