//! Compares this node's state hash with those of the other members, periodically and when a member
//! returns. The comparison writes nothing to the log: it uses the current revision or, on a busy
//! cluster, the last revision at which all nodes sampled their hash.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::fence::Fence;
use crate::membership::current_leader::Leadership;
use crate::membership::handshake::state::Handshakes;
use crate::membership::transfer::LeaderTransfer;
use crate::node::alarms::{Alarm, AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::NodeId;

/// Interval at which a returning member is noticed, and an incomplete comparison is repeated.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between comparisons while all hashes match.
const COMPARE_INTERVAL: Duration = Duration::from_secs(10);

/// The task that detects diverged replicas.
#[derive(Clone)]
pub(crate) struct HashMonitor {
    fence: Arc<Fence>,
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    handshakes: Arc<Handshakes>,
    leadership: Arc<Leadership>,
    transfer: Arc<LeaderTransfer>,
    alarms: Arc<Alarms>,
}

impl HashMonitor {
    pub(crate) fn new(context: &NodeContext, transfer: &Arc<LeaderTransfer>) -> Self {
        Self {
            fence: Arc::clone(&context.fence),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            handshakes: Arc::clone(&context.handshakes),
            leadership: Arc::clone(&context.leadership),
            transfer: Arc::clone(transfer),
            alarms: Arc::clone(&context.alarms),
        }
    }

    /// Runs until this node has diverged.
    pub(crate) async fn run(self) {
        // The members whose hash has differed from this node's, and has not matched since.
        let mut differing = BTreeSet::new();
        let mut compared = Vec::new();
        let mut compared_at = Instant::now();
        while self.fence.divergence().is_none() {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let mut others = self.peers.others();
            let reachable = self.handshakes.reachable();
            differing.retain(|id| others.iter().any(|it| it.id == *id));
            others.retain(|it| reachable.contains(&it.id));
            let processes: Vec<_> =
                others.iter().map(|it| self.handshakes.completed_with(it.id)).collect();
            if processes != compared || compared_at.elapsed() >= COMPARE_INTERVAL {
                let current = self.replica.store.fingerprint();
                if self.compare(&others, current.revision, current.hash, &mut differing).await {
                    compared = processes;
                    compared_at = Instant::now();
                } else if let Some((revision, hash)) = self.replica.samples.latest() {
                    // A match at an earlier revision does not disprove a later mismatch.
                    let mut earlier = BTreeSet::new();
                    self.compare(&others, revision, hash, &mut earlier).await;
                    differing.append(&mut earlier);
                }
            }
            self.report(&differing);
        }
        self.withdraw().await;
    }

    /// Compares this node's hash at a revision with those of `others`, and updates `differing`.
    /// Returns whether every member had a result.
    async fn compare(
        &self,
        others: &[ClusterMember],
        revision: Revision,
        own: [u8; 16],
        differing: &mut BTreeSet<NodeId>,
    ) -> bool {
        let fetch = |it| self.peers.fetch_fingerprint(it, revision);
        let replies = join_all(others.iter().map(fetch)).await;
        let mut results = 0;
        let mut opposing = Vec::new();
        for (other, reply) in others.iter().zip(replies) {
            let Some(reply) = reply.ok().filter(|it| it.is_diverged || !it.hash.is_empty()) else {
                continue;
            };
            results += 1;
            if *reply.hash == own && !reply.is_diverged {
                differing.remove(&other.id);
                continue;
            }
            differing.insert(other.id);
            if other.is_voter && !reply.is_diverged {
                opposing.push(reply.hash);
            }
        }
        // Only a majority that agrees on another hash can outvote this node, so comparisons never
        // take away the quorum.
        let voters = self.peers.membership().voter_ids().count();
        if opposing.iter().any(|hash| opposing.iter().filter(|it| *it == hash).count() > voters / 2)
        {
            self.fence.mark_diverged(&format!(
                "its state hash at revision {revision} differs from that of a majority of the voters"
            ));
        }
        results == others.len()
    }

    fn report(&self, differing: &BTreeSet<NodeId>) {
        if self.fence.divergence().is_some() {
            return;
        }
        let leader = self.leadership.current().as_ref().map(|leader| leader.id);
        if leader.is_some() || differing.is_empty() {
            // A leader that is outvoted withdraws by itself, and its followers keep serving.
            let voters = self.peers.membership();
            let reachable = self.handshakes.reachable();
            let agrees = |id: &NodeId| {
                *id == self.peers.id || reachable.contains(id) && !differing.contains(id)
            };
            let is_backed =
                voters.voter_ids().filter(agrees).count() > voters.voter_ids().count() / 2;
            self.fence.set_disputed(!is_backed && leader.is_some_and(|id| differing.contains(&id)));
        }
        self.alarms
            .clear_matching(|it| matches!(it, AlarmKind::Diverged(id) if !differing.contains(id)));
        for other in self.peers.others().iter().filter(|it| differing.contains(&it.id)) {
            let alarm = Alarm::new(
                format!("data diverged: the state of {} differs from this node's", other.member),
                "start all members, and follow the alarm of the node that then fails readiness",
            );
            self.alarms.set(AlarmKind::Diverged(other.id), Some(alarm), Duration::ZERO);
        }
    }

    /// Reports that this node has diverged, and gives up the leadership if it has it.
    async fn withdraw(&self) {
        let reason = self.fence.divergence().unwrap_or_default();
        let condition = format!(
            "data diverged: this node serves no clients and does not vote, because {reason}"
        );
        self.alarms.drop_matching(|it| matches!(it, AlarmKind::Diverged(_)));
        let alarm = Alarm::new(condition, self.fence.divergence_remedy());
        self.alarms.set(AlarmKind::Diverged(self.peers.id), Some(alarm), Duration::ZERO);
        loop {
            self.transfer.run(None).await;
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
