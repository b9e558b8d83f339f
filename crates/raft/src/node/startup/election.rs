//! Starts an election early when no leader can exist, which shortens the startup of a cluster.

use std::sync::Arc;
use std::time::Duration;

use openraft::rt::WatchReceiver as _;

use crate::integrity::fence::Fence;
use crate::log::{LogHandle, SpaceLevel};
use crate::membership::current_leader::Leadership;
use crate::membership::handshake::state::Handshakes;
use crate::membership::handshake_results::PeerStatuses;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::node::tasks::NodeTasks;
use crate::peer::pool::PeerPool;

/// Interval at which the results of the first handshakes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The startup task that triggers an early election.
pub(crate) struct EarlyElection {
    raft: Raft,
    fence: Arc<Fence>,
    log: LogHandle,
    peers: Arc<PeerPool>,
    statuses: Arc<PeerStatuses>,
    handshakes: Arc<Handshakes>,
    leadership: Arc<Leadership>,
    tasks: Arc<NodeTasks>,
}

impl EarlyElection {
    pub(crate) fn new(context: &NodeContext) -> Self {
        Self {
            raft: context.raft.clone(),
            fence: Arc::clone(&context.fence),
            log: context.log.clone(),
            peers: Arc::clone(&context.peers),
            statuses: Arc::clone(&context.peer_statuses),
            handshakes: Arc::clone(&context.handshakes),
            leadership: Arc::clone(&context.leadership),
            tasks: Arc::clone(&context.tasks),
        }
    }

    /// Starts an election if this node is the only voter, or if a majority is running and has no
    /// leader, as after a restart of all nodes. Unless this node is the only member, it first awaits
    /// the handshakes, which show whether its log is outdated.
    pub(crate) async fn run(self) {
        // This call returns only after Raft has loaded the membership.
        if !self.peers.is_initialized().await {
            return;
        }
        let voters = self.peers.members().into_iter().filter(|it| it.is_voter);
        let mut voters: Vec<_> = voters.map(|it| it.id).collect();
        voters.sort_unstable();
        let Ok(position) = voters.binary_search(&self.peers.id) else { return };
        if voters.len() == 1 {
            if !self.peers.others().is_empty() {
                self.handshakes.first_round_ended().await;
            }
            return self.elect(false).await;
        }
        let term = || self.raft.metrics().borrow_watched().current_term;
        let first_term = term();
        if !self.await_majority(voters.len()).await {
            return;
        }
        self.handshakes.first_round_ended().await;
        // The voters take turns, so that they do not split the vote. Each has a second turn, because
        // a peer rejects the request until it has completed its own handshake.
        for turns in [position, voters.len()] {
            let delay = self.peers.timing().election_min / 8 * u32::try_from(turns).unwrap_or(0);
            let is_due = self.tasks.sleep(delay).await
                && term() == first_term
                && !self.leadership.has_had_contact()
                && self.log.space() == SpaceLevel::Enough;
            if !is_due {
                return;
            }
            // With a pre-vote, the election cannot disturb a leader that this node has not seen yet.
            self.elect(true).await;
        }
    }

    async fn elect(&self, with_pre_vote: bool) {
        if self.tasks.is_stopping() || !self.fence.may_campaign() {
            return;
        }
        if self.raft.trigger().elect(with_pre_vote).await.is_err() {
            tracing::warn!("Raft stopped before it could start an election");
        }
    }

    /// Waits for a majority without a leader. Returns false if Raft's own timer is due first.
    async fn await_majority(&self, voters: usize) -> bool {
        let timeout = self.peers.timing().election_min;
        let started = tokio::time::Instant::now();
        while self.waiting_voters() < voters / 2 {
            if started.elapsed() >= timeout || !self.tasks.sleep(CHECK_INTERVAL).await {
                return false;
            }
        }
        true
    }

    /// Returns the number of other voters that respond but are not ready.
    fn waiting_voters(&self) -> usize {
        let others = self.peers.others().into_iter().filter(|it| it.is_voter);
        let statuses =
            others.map(|it| self.statuses.get(&self.peers.address_of(it.id, &it.member.peer)));
        statuses
            .filter(|it| it.is_reachable && it.peer_info.as_ref().is_some_and(|it| !it.is_ready))
            .count()
    }
}
