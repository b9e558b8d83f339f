//! Transfers leadership to another voter.

use std::sync::Arc;
use std::time::Duration;

use super::current_leader::Leadership;
use super::handshake::Handshaker;
use super::voter_health::Voters;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::peer::pool::PeerPool;
use crate::types::NodeId;

/// Timeout of a leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The executor of leadership transfers.
pub(crate) struct LeaderTransfer {
    id: NodeId,
    raft: Raft,
    peers: Arc<PeerPool>,
    leadership: Arc<Leadership>,
    voters: Arc<Voters>,
    handshaker: Arc<Handshaker>,
}

impl LeaderTransfer {
    pub(crate) fn new(
        context: &NodeContext,
        voters: &Arc<Voters>,
        handshaker: &Arc<Handshaker>,
    ) -> Self {
        Self {
            id: context.peers.id,
            raft: context.raft.clone(),
            peers: Arc::clone(&context.peers),
            leadership: Arc::clone(&context.leadership),
            voters: Arc::clone(voters),
            handshaker: Arc::clone(handshaker),
        }
    }

    /// Transfers leadership to the given voter, or to the best available one, and waits for a new
    /// leader. Does nothing if this node does not lead.
    pub(crate) async fn run(&self, to: Option<NodeId>) {
        let limit = self.peers.round_trips.extend(TRANSFER_TIMEOUT, 4);
        let target = tokio::time::timeout(limit, self.transfer_target(to)).await;
        let Ok(Some(target)) = target else { return };
        if self.raft.trigger().transfer_leader(target).await.is_err() {
            return;
        }
        self.await_successor().await;
    }

    /// Waits until another node leads, or until the transfer times out.
    pub(crate) async fn await_successor(&self) {
        let mut leaders = self.leadership.subscribe();
        let moved = leaders.wait_for(|leader| leader.as_ref().is_some_and(|l| l.id != self.id));
        // Allow four round trips: the transfer request, the vote, the new leader's connection, and
        // its first entry.
        let limit = self.peers.round_trips.extend(TRANSFER_TIMEOUT, 4);
        if tokio::time::timeout(limit, moved).await.is_err() {
            tracing::warn!("leadership transfer timed out");
        }
    }

    /// Returns the first voter that completes a handshake: `requested`, or any other voter in order
    /// of preference. Returns `None` if this node does not lead.
    ///
    /// The handshake proves that the target is running. It also lets this node vote for the target:
    /// a node votes only for a process with which it has completed a handshake, and a recently
    /// started target may have had none.
    async fn transfer_target(&self, requested: Option<NodeId>) -> Option<NodeId> {
        for id in self.voters.transfer_targets(requested)? {
            if self.handshaker.handshake_with(id).await {
                return Some(id);
            }
        }
        None
    }
}
