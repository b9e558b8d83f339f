//! Obtains the read index: the log index that a linearizable read must wait for, as in Raft's
//! ReadIndex protocol. The leader returns it after a majority has confirmed its leadership.

use std::sync::Arc;
use std::time::Duration;

use openraft::ReadPolicy;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::leader_check::LeaderCheck;
use crate::membership::current_leader::Leader;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::peer::pool::PeerPool;
use crate::peer::{Client, generated};
use crate::types::{LogIndex, term_of};

/// Timeout of one request to the leader, which may have stopped and been replaced.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between attempts while there is no leader.
const RETRY_DELAY: Duration = Duration::from_millis(30);

/// The source of read indexes, from the local Raft or the remote leader.
pub(crate) struct ReadIndex {
    peers: Arc<PeerPool>,
    raft: Raft,
    leader_check: Arc<LeaderCheck>,
    leader: watch::Receiver<Option<Leader>>,
    /// The cached client of the current leader.
    cached: Mutex<Option<(Leader, Client)>>,
}

impl ReadIndex {
    pub(crate) fn new(context: &NodeContext) -> Self {
        let leader_check = LeaderCheck::new(Arc::clone(&context.peers), Arc::clone(&context.tasks));
        Self {
            peers: Arc::clone(&context.peers),
            raft: context.raft.clone(),
            leader_check: Arc::new(leader_check),
            leader: context.leadership.subscribe(),
            cached: Mutex::new(None),
        }
    }

    /// Returns a read index, retrying until a leader responds.
    pub(crate) async fn get(&self) -> LogIndex {
        loop {
            let leader = self.leader.borrow().clone();
            if let Some(leader) = leader
                && let Some(index) = self.request_from_leader(&leader).await
            {
                return index;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn request_from_leader(&self, leader: &Leader) -> Option<LogIndex> {
        if leader.id == self.peers.id {
            return self.confirm_local().await;
        }
        let mut client = self.client_for(leader)?;
        let response = client.read_index(generated::ReadIndexRequest {});
        // Allow six more round trips: three for a request on a new connection to the leader, and
        // three for one from the leader to a follower.
        let limit = self.peers.round_trips.extend(ATTEMPT_TIMEOUT, 6);
        let reply = tokio::time::timeout(limit, response).await.ok()?.ok()?;
        reply.into_inner().index
    }

    fn client_for(&self, leader: &Leader) -> Option<Client> {
        let mut cached = self.cached.lock();
        if let Some((cached_leader, client)) = &*cached
            && cached_leader == leader
        {
            return Some(client.clone());
        }
        let client = self.peers.connect(&leader.member.peer, leader.id).ok()?;
        *cached = Some((leader.clone(), client.clone()));
        Some(client)
    }

    /// Returns the read index if this node leads and a majority confirms it. Concurrent calls share
    /// requests.
    pub(crate) async fn confirm_local(&self) -> Option<LogIndex> {
        let index = async { self.raft.get_read_log_id(ReadPolicy::ReadIndex).await.map_err(drop) };
        let quorum_term = async { self.leader_check.confirm_term().await.ok_or(()) };
        let ((index, _), quorum_term) = tokio::try_join!(index, quorum_term).ok()?;
        // If no node of the majority has seen a later term, no later leader can have committed a
        // write before this read began, so the index is safe to read at.
        (quorum_term <= term_of(index.log_id())).then(|| index.index())
    }
}
