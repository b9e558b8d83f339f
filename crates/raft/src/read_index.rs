//! Obtains the read index: the entry that a linearizable read must wait for (Raft dissertation
//! §6.4). The leader returns it after a majority has confirmed its leadership.

use std::sync::Arc;
use std::time::Duration;

use openraft::ReadPolicy;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::followed::Followed;
use crate::leader::Leader;
use crate::machine::Raft;
use crate::peer::{Client, wire};
use crate::peers::Peers;
use crate::types::{LogIndex, term_of};

/// Timeout of one request to the leader, which may have stopped and been replaced.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(1);
/// Pause between attempts while there is no leader.
const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// The source of read indexes, from the local Raft or the remote leader.
pub(crate) struct ReadIndex {
    peers: Arc<Peers>,
    raft: Raft,
    followed: Arc<Followed>,
    leader: watch::Receiver<Option<Leader>>,
    /// The cached client of the current leader.
    held: Mutex<Option<(Leader, Client)>>,
}

impl ReadIndex {
    pub(crate) fn new(
        peers: Arc<Peers>,
        raft: Raft,
        followed: Followed,
        leader: watch::Receiver<Option<Leader>>,
    ) -> Self {
        Self { peers, raft, followed: Arc::new(followed), leader, held: Mutex::new(None) }
    }

    /// Returns a read index, retrying until a leader responds.
    pub(crate) async fn ask(&self) -> LogIndex {
        loop {
            let leader = self.leader.borrow().clone();
            if let Some(leader) = leader
                && let Some(index) = self.ask_leader(&leader).await
            {
                return index;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn ask_leader(&self, leader: &Leader) -> Option<LogIndex> {
        if leader.id == self.peers.id {
            return self.own().await;
        }
        let mut client = self.client_of(leader)?;
        let asked = client.read_index(wire::ReadIndexRequest {});
        // Allows for a new connection to the leader, and another from the leader to a follower.
        let limit = self.peers.round_trips.extend(ATTEMPT_LIMIT, 6);
        let reply = tokio::time::timeout(limit, asked).await.ok()?.ok()?;
        reply.into_inner().index
    }

    fn client_of(&self, leader: &Leader) -> Option<Client> {
        let mut held = self.held.lock();
        if let Some((of, client)) = &*held
            && of == leader
        {
            return Some(client.clone());
        }
        let client = self.peers.connect(&leader.member.peer, leader.id).ok()?;
        *held = Some((leader.clone(), client.clone()));
        Some(client)
    }

    /// Returns the read index if this node leads and a majority confirms it. Concurrent calls share
    /// requests.
    pub(crate) async fn own(&self) -> Option<LogIndex> {
        let index = async { self.raft.get_read_log_id(ReadPolicy::ReadIndex).await.map_err(drop) };
        let promised = async { self.followed.term_of_majority().await.ok_or(()) };
        let ((index, _), promised) = tokio::try_join!(index, promised).ok()?;
        // No leader of a later term can have committed a write before both checks started.
        (promised <= term_of(index.log_id())).then(|| index.index())
    }
}
