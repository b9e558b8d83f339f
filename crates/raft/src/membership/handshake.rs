//! The peer handshake, in which two nodes exchange their identities through the hello RPC. It runs
//! at startup, every two seconds, and when a peer calls before a handshake has completed.
//!
//! A node accepts entries, snapshots and votes from a peer process only after it has called that
//! peer's hello RPC. This gives the peer a chance to reject the node first, for example because the
//! node runs on a copied or outdated data directory. It also tells the node which entry the peer has
//! applied, which the [`Fence`] then requires of every candidate.

pub(crate) mod state;

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use quorate_core::time::Revision;
use tokio::time::Instant;

use self::state::{Handshakes, LocalNode, peer_hello_from_wire};
use super::conflict::state::ConflictState;
use super::current_leader::Leadership;
use super::handshake_results::{PeerInfo, PeerStatuses};
use super::incarnations::{Admission, HandshakeRejection, PeerHello};
use super::level_reports::LevelReport;
use crate::ephemeral::wait::InstanceWait;
use crate::integrity::fence::{AppliedByPeer, Fence};
use crate::node::alarms::Alarm;
use crate::node::base_parts::NodeContext;
use crate::node::clock::ClockReading;
use crate::node::identity_store::IdentityStore;
use crate::node::readiness::Readiness;
use crate::node::state_machine::{Raft, Replica};
use crate::node::version::{FEATURE_LEVEL, RELEASE};
use crate::peer::codec::{log_id_from_wire, log_id_to_wire, member_to_wire};
use crate::peer::gate::{PeerGate, PeersClosed};
use crate::peer::generated;
use crate::peer::pool::PeerPool;
use crate::peer::release_check::UnsupportedPeer;
use crate::types::{LogId, NodeId, log_id};

/// Timeout of the hello RPC that checks whether a restarted peer's previous process is still
/// running.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_millis(600);

/// The result of a handshake with the node at one address.
#[derive(Debug)]
pub(super) enum HelloOutcome {
    Admitted(NodeId),
    /// A node responded but failed the identity or release check, so it must not take part in the
    /// cluster.
    Rejected(NodeId, Alarm),
    /// No member of this cluster responded at the address, or the member rejected this node.
    Absent,
}

/// Returns the reason why the responding peer rejected this node. Ignores a rejection by a node of
/// another cluster.
fn rejection_reason(reply: &generated::HelloReply, cluster: u64) -> Option<String> {
    (reply.cluster_id == Some(cluster) && !reply.refused.is_empty()).then(|| reply.refused.clone())
}

/// Performs handshakes with peers, as both client and server of the hello RPC.
pub(crate) struct Handshaker {
    id: NodeId,
    local: Arc<LocalNode>,
    raft: Raft,
    fence: Arc<Fence>,
    replica: Arc<Replica>,
    identity: Arc<IdentityStore>,
    peers: Arc<PeerPool>,
    gate: Arc<PeerGate>,
    peer_statuses: Arc<PeerStatuses>,
    handshakes: Arc<Handshakes>,
    leadership: Arc<Leadership>,
    conflict: Arc<ConflictState>,
    readiness: Arc<Readiness>,
    instance_wait: Arc<InstanceWait>,
}

impl Handshaker {
    pub(crate) fn new(
        context: &NodeContext,
        readiness: &Arc<Readiness>,
        instance_wait: &Arc<InstanceWait>,
    ) -> Self {
        Self {
            id: context.peers.id,
            local: Arc::clone(&context.peers.local),
            raft: context.raft.clone(),
            fence: Arc::clone(&context.fence),
            replica: Arc::clone(&context.replica),
            identity: Arc::clone(&context.identity),
            peers: Arc::clone(&context.peers),
            gate: Arc::clone(&context.gate),
            peer_statuses: Arc::clone(&context.peer_statuses),
            handshakes: Arc::clone(&context.handshakes),
            leadership: Arc::clone(&context.leadership),
            conflict: Arc::clone(&context.conflict),
            readiness: Arc::clone(readiness),
            instance_wait: Arc::clone(instance_wait),
        }
    }

    /// Calls the hello RPC at a peer address, and records that node's status and clock readings.
    pub(crate) async fn hello(
        &self,
        address: &str,
    ) -> Result<generated::HelloReply, tonic::Status> {
        let cluster = self.shared_cluster();
        let sent = Instant::now();
        let applied = self.applied().filter(|_| self.fence.divergence().is_none());
        let reply = self.local.hello(cluster, applied, address).await;
        self.peer_statuses.record_hello(address, &reply);
        if let Some((id, report)) = LevelReport::from_hello(&reply) {
            let members = self.peers.stored_membership();
            self.peers.levels.record(id, report, |id| members.membership().get_node(id).is_some());
        }
        let reply = reply?;
        if let Some(clocks) =
            reply.clocks.filter(|_| cluster.is_some() && reply.cluster_id == cluster)
        {
            self.observe_clocks(&reply, clocks, sent);
        }
        Ok(reply)
    }

    /// Returns the cluster ID that a responding node may share. A node that accepts no peers treats
    /// none as a member, whose response could stop it or set its clock.
    fn shared_cluster(&self) -> Option<u64> {
        let is_closed = self.gate.check() == Err(PeersClosed::SecretRequired);
        self.peers.cluster.get().copied().filter(|_| !is_closed)
    }

    /// Returns the last entry that this node has applied.
    fn applied(&self) -> Option<LogId> {
        let applied = self.replica.store.with_state(|state| state.header().applied);
        applied.map(|(term, index)| log_id(term, index))
    }

    /// Records the last entry that an admitted peer has applied.
    fn observe_applied(&self, peer: &PeerHello, entry: Option<LogId>) {
        if let Some(entry) = entry {
            let address = peer.member.peer.clone();
            self.fence.record_applied(peer.id, AppliedByPeer { entry, address });
        }
    }

    fn observe_clocks(
        &self,
        reply: &generated::HelloReply,
        clocks: generated::Clocks,
        sent: Instant,
    ) {
        let clock = &self.replica.clock;
        clock.observe_wall_clock(reply.node_id, clocks.date_ms);
        let source = clocks.source();
        let term = clocks.term;
        let monotonic_us = clocks.steady_us;
        let applied = Revision(clocks.applied);
        clock.observe_monotonic(
            ClockReading { monotonic_us, applied, source, term },
            sent.elapsed(),
        );
    }

    fn clocks(&self) -> generated::Clocks {
        let leader_term = self.leadership.term().filter(|_| self.leadership.has_majority());
        let (date_ms, ClockReading { monotonic_us: steady_us, applied, source, term }) =
            self.replica.clock.read(leader_term);
        let applied = applied.0;
        let source = Some(source.into());
        generated::Clocks { date_ms, steady_us, applied, source, term }
    }

    /// Returns the summary of this node that its hello responses report to peers.
    pub(super) fn local_peer_info(&self) -> PeerInfo {
        PeerInfo {
            id: self.id,
            cluster: self.peers.cluster.get().copied(),
            members: u32::try_from(self.peers.members().len()).unwrap_or(u32::MAX),
            configs: self.replica.store.with_state(|state| state.config_count()) as u64,
            is_ready: self.readiness.is_ready(),
        }
    }

    /// Handles a peer's hello RPC: checks the identity of a caller from the same cluster, and
    /// returns this node's identity and status.
    pub(crate) async fn hello_reply(
        &self,
        request: generated::HelloRequest,
    ) -> generated::HelloReply {
        let is_bootstrapped = self.peers.is_initialized().await;
        // Report the cluster ID only once the log has its first entry. Until then, this node may
        // still bootstrap.
        let is_leaving = self.conflict.is_leaving();
        let cluster_id =
            self.peers.cluster.get().copied().filter(|_| is_bootstrapped && !is_leaving);
        let generated::HelloRequest { node_id, member, run, feature_level, release, .. } = request;
        let rejection = if cluster_id.is_some() && request.cluster_id == cluster_id {
            let hello = peer_hello_from_wire(node_id, member, run, release, feature_level);
            let applied = request.applied.map(log_id_from_wire);
            self.admit(&hello).await.map(|()| self.observe_applied(&hello, applied)).err()
        } else {
            None
        };
        let local_info = self.local_peer_info();
        generated::HelloReply {
            node_id: self.id,
            cluster_id,
            member: Some(member_to_wire(&self.local.member)),
            peers: self.local.peers.clone(),
            join_only: self.local.join_only || is_leaving || self.identity.join_target().is_some(),
            is_ready: local_info.is_ready,
            awaits_instances: !self.instance_wait.status().is_idle,
            term_starts: self.replica.term_starts.all().iter().map(log_id_to_wire).collect(),
            run: Some(self.local.incarnation_to_wire()),
            feature_level: FEATURE_LEVEL,
            holds_level: self.local.holds_level,
            refused: rejection.map(|reason| reason.to_string()).unwrap_or_default(),
            release: RELEASE.to_owned(),
            members: local_info.members,
            configs: local_info.configs,
            clocks: Some(self.clocks()),
            key_report: self.local.keyring.report().encode(),
            data_limits: self.local.quota.report(),
            applied: self.applied().as_ref().map(log_id_to_wire),
            is_diverged: self.fence.divergence().is_some(),
        }
    }

    /// Checks the identity that a node presents, and records it.
    ///
    /// # Errors
    /// Returns the reason for rejecting the node, with the remedy.
    pub(crate) async fn admit(&self, hello: &PeerHello) -> Result<(), HandshakeRejection> {
        if self.replica.store.is_retired(hello.id) {
            return Err(HandshakeRejection::Retired(hello.id));
        }
        if hello.id == self.id && hello.incarnation != self.local.credentials.incarnation {
            return Err(HandshakeRejection::DuplicateId(hello.id));
        }
        match self.peers.incarnations.admit(hello) {
            Admission::Admitted => Ok(()),
            Admission::Rejected(reason) => Err(reason),
            Admission::Successor(before, address) => {
                let limit = self.peers.round_trips.extend(PREDECESSOR_TIMEOUT, 3);
                // Check whether the node's previous process still runs, which means that its data
                // directory was copied. Skip this if the address is unchanged, because two
                // processes cannot listen on it.
                if let Some(address) = address.filter(|address| *address != hello.member.peer)
                    && let Ok(Ok(reply)) = tokio::time::timeout(limit, self.hello(&address)).await
                    && reply.node_id == hello.id
                    && reply.run.is_some_and(|run| run.nonce == before.nonce)
                {
                    return Err(HandshakeRejection::DuplicateId(hello.id));
                }
                self.check_position(hello)?;
                self.peers.incarnations.record_successor(hello);
                Ok(())
            }
        }
    }

    /// Checks that a node still has the committed entries that it acknowledged to this leader, or
    /// knows that it has lost them.
    fn check_position(&self, hello: &PeerHello) -> Result<(), HandshakeRejection> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matching = metrics.replication.as_ref().and_then(|all| *all.get(&hello.id)?);
        let acknowledged = matching.min(metrics.local_committed);
        if hello.lost_entries || hello.last >= acknowledged {
            return Ok(());
        }
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        Err(HandshakeRejection::OutdatedLog {
            id: hello.id,
            last: index(hello.last),
            acknowledged: index(acknowledged),
        })
    }

    /// Performs a handshake with one member now, and returns whether that member responded and
    /// passed the identity check.
    pub(crate) async fn handshake_with(&self, id: NodeId) -> bool {
        let Some(member) = self.peers.membership().get_node(&id).cloned() else { return false };
        let (_, result) = self.probe(self.peers.address_of(id, &member.peer)).await;
        matches!(result, HelloOutcome::Admitted(admitted) if admitted == id)
    }

    /// Performs a handshake with the node at an address, and returns the address with the result.
    pub(super) async fn probe(&self, address: String) -> (String, HelloOutcome) {
        let result = match (self.hello(&address).await, self.shared_cluster()) {
            (Ok(reply), Some(cluster)) => self.check_reply(reply, cluster).await,
            (Err(status), _) => match UnsupportedPeer::from_status(&status) {
                Some(peer) => HelloOutcome::Rejected(peer.0.id, peer.alarm()),
                None => HelloOutcome::Absent,
            },
            (Ok(_), None) => HelloOutcome::Absent,
        };
        (address, result)
    }

    async fn check_reply(&self, reply: generated::HelloReply, cluster: u64) -> HelloOutcome {
        if let Some(reason) = rejection_reason(&reply, cluster) {
            self.handshakes.record_rejection(reason);
            return HelloOutcome::Absent;
        }
        if reply.cluster_id != Some(cluster) {
            return HelloOutcome::Absent;
        }
        let applied = reply.applied.map(log_id_from_wire);
        let generated::HelloReply {
            node_id, member, run, feature_level, release, term_starts, ..
        } = reply;
        let hello = peer_hello_from_wire(node_id, member, run, release, feature_level);
        if let Err(reason) = self.admit(&hello).await {
            let condition = format!(
                "node {node_id:016x} at {} was rejected and cannot participate in the cluster",
                hello.member
            );
            return HelloOutcome::Rejected(node_id, Alarm::new(condition, reason.to_string()));
        }
        if reply.is_diverged {
            self.fence.forget_applied(node_id);
        } else {
            self.observe_applied(&hello, applied);
        }
        self.fence.check_committed(term_starts.into_iter().map(log_id_from_wire));
        self.local.quota.observe(node_id, &reply.data_limits);
        self.peers.update_quota();
        self.handshakes.record_completed(node_id, hello.incarnation);
        HelloOutcome::Admitted(node_id)
    }
}
