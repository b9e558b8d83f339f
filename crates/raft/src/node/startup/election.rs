//! Shortens the startup of a single-voter cluster.

use std::sync::Arc;

use crate::node::state_machine::Raft;
use crate::peer::pool::PeerPool;

/// Starts an election immediately if this node is the only voter.
pub(crate) async fn elect_if_only_voter(raft: Raft, peers: Arc<PeerPool>) {
    let mut voters = peers.members().into_iter().filter(|it| it.is_voter);
    let is_alone = voters.next().is_some_and(|it| it.id == peers.id) && voters.next().is_none();
    if is_alone && raft.trigger().elect(false).await.is_err() {
        tracing::warn!("Raft stopped before it could start an election");
    }
}
