//! Computes the highest feature level that all members support, and waits for the cluster to reach
//! a level. [`super::reconcile`] raises the level.

use quorate_core::time::Revision;
use tokio::time::Instant;

use crate::node::state_machine::Replica;
use crate::node::version::FEATURE_LEVEL;
use crate::peer::pool::PeerPool;
use crate::types::NodeId;

/// Returns the highest feature level that all `nodes` support. A node that has not reported its
/// level in a handshake counts as level 1.
pub(super) fn common_level(peers: &PeerPool, nodes: impl Iterator<Item = NodeId>) -> u32 {
    let level = |id| {
        if id == peers.id {
            FEATURE_LEVEL
        } else {
            peers.incarnations.member(id).map_or(1, |handshaken| handshaken.1)
        }
    };
    nodes.map(level).min().unwrap_or(1)
}

/// Waits until the cluster has committed feature level `required`, and returns whether it did by
/// the deadline. Returns false early if a member is known not to support that level. A new cluster
/// raises its level shortly after all handshakes complete.
pub(crate) async fn wait_for_level(
    peers: &PeerPool,
    replica: &Replica,
    required: u32,
    deadline: Instant,
) -> bool {
    let progress = &replica.progress;
    while replica.feature_level() < required {
        let members = peers.others().into_iter();
        let mut handshaken = members.filter_map(|it| peers.incarnations.member(it.id));
        if handshaken.any(|(_, level)| level < required) {
            return false;
        }
        let next = Revision(progress.applied().0 + 1);
        if replica.feature_level() < required
            && tokio::time::timeout_at(deadline, progress.wait_for(next)).await.is_err()
        {
            return false;
        }
    }
    true
}
