//! Membership changes and leadership transfers. The leader validates and executes them one at a
//! time.

mod forward;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, ServerState};
use quorate_core::command::Command;
use quorate_core::shell;
use quorate_core::store::State;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use self::forward::forward;
use super::change_request::{ChangeOutcome, MembershipChange, MembershipError};
use super::conflict::advice::format_config_count;
use super::current_leader::Leadership;
use super::handshake::Handshaker;
use super::handshake::state::{LocalNode, explain_failed_hello};
use super::progress::MemberProgress;
use super::transfer::LeaderTransfer;
use crate::encryption::report::join_rejection;
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::{Raft, Replica};
use crate::peer::codec::member_from_wire;
use crate::peer::gate::{PeerGate, PeersClosed};
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::{Member, NodeId, StoredMembership};
use crate::write::propose::Proposer;

/// Timeout for committing a change. The change may still commit later.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time that a membership change waits for the previous one to finish.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of leadership transfer attempts, of two seconds each.
const TRANSFER_ATTEMPTS: usize = 3;
/// Delay before retrying a membership change that no leader accepted. A new leader ends it early.
const RETRY_DELAY: Duration = Duration::from_millis(100);

fn format_id(id: NodeId) -> String {
    format!("{id:016x}")
}

fn format_ids<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    ids.into_iter().map(|id| format_id(*id)).collect::<Vec<_>>().join(", ")
}

/// The executor of membership changes.
pub(crate) struct MembershipChanger {
    id: NodeId,
    local: Arc<LocalNode>,
    raft: Raft,
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    gate: Arc<PeerGate>,
    leadership: Arc<Leadership>,
    handshaker: Arc<Handshaker>,
    transfer: Arc<LeaderTransfer>,
    proposer: Arc<Proposer>,
    progress: MemberProgress,
    /// Held during a membership change, so that only one runs at a time.
    lock: Mutex<()>,
}

impl MembershipChanger {
    pub(crate) fn new(
        context: &NodeContext,
        handshaker: &Arc<Handshaker>,
        transfer: &Arc<LeaderTransfer>,
        proposer: &Arc<Proposer>,
    ) -> Self {
        Self {
            id: context.peers.id,
            local: Arc::clone(&context.peers.local),
            raft: context.raft.clone(),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            gate: Arc::clone(&context.gate),
            leadership: Arc::clone(&context.leadership),
            handshaker: Arc::clone(handshaker),
            transfer: Arc::clone(transfer),
            proposer: Arc::clone(proposer),
            progress: MemberProgress::new(context),
            lock: Mutex::new(()),
        }
    }

    /// Waits until no other change is in progress. Returns `None` after a timeout.
    pub(super) async fn lock(&self) -> Option<MutexGuard<'_, ()>> {
        tokio::time::timeout(LOCK_TIMEOUT, self.lock.lock()).await.ok()
    }

    /// Like [`Self::lock`], but does not wait.
    pub(super) fn try_lock(&self) -> Option<MutexGuard<'_, ()>> {
        self.lock.try_lock().ok()
    }

    /// Executes a membership change on this node if it leads, and otherwise forwards it to the
    /// leader. Returns a description of the result.
    pub(crate) async fn submit(
        &self,
        change: MembershipChange,
        deadline: Instant,
    ) -> Result<String, MembershipError> {
        let mut leaders = self.leadership.subscribe();
        loop {
            let leader = leaders.borrow_and_update().clone();
            let outcome = match leader {
                Some(leader) if leader.id == self.id => self.change(change.clone()).await,
                Some(leader) => forward(&self.peers, &leader, change.clone()).await,
                None => ChangeOutcome::NotLeader,
            };
            match outcome {
                ChangeOutcome::Applied(description) => return Ok(description),
                ChangeOutcome::Rejected(reason) => return Err(MembershipError::Rejected(reason)),
                ChangeOutcome::Unknown(reason) => {
                    return Err(MembershipError::OutcomeUnknown(reason));
                }
                ChangeOutcome::NotLeader => {}
            }
            if Instant::now() + RETRY_DELAY > deadline {
                return Err(MembershipError::NoLeader);
            }
            // Retry with a new leader, or with the same one once it is ready.
            drop(tokio::time::timeout(RETRY_DELAY, leaders.changed()).await);
        }
    }

    /// Executes a change if this node leads.
    pub(crate) async fn change(&self, change: MembershipChange) -> ChangeOutcome {
        let Some(_guard) = self.lock().await else {
            return ChangeOutcome::Rejected(
                "another membership change is in progress: try again later".to_owned(),
            );
        };
        if !self.leadership.is_leader() {
            return ChangeOutcome::NotLeader;
        }
        match change {
            MembershipChange::Add { address, stays_learner } => {
                self.add(&address, stays_learner).await
            }
            MembershipChange::Admit { id, member } => self.add_learner(id, member).await,
            MembershipChange::Remove { ids } => self.remove(ids).await,
            MembershipChange::Replace { old, new } => self.replace(old, new).await,
            MembershipChange::Transfer { to } => self.transfer_to(to).await,
        }
    }

    /// Returns the outcome of adding a node while the cluster accepts none.
    fn outcome_if_closed(&self) -> Option<ChangeOutcome> {
        Some(match self.gate.check_admission().err()? {
            // The request is retried.
            PeersClosed::ModeUnknown => ChangeOutcome::NotLeader,
            reason @ (PeersClosed::SecretRequired | PeersClosed::SecretRequiredToGrow) => {
                ChangeOutcome::Rejected(reason.to_string())
            }
        })
    }

    async fn add(&self, address: &str, stays_learner: bool) -> ChangeOutcome {
        if let Some(outcome) = self.outcome_if_closed() {
            return outcome;
        }
        let reply = match self.handshaker.hello(address).await {
            Ok(reply) => reply,
            Err(status) => {
                let remedy = "start the node with an empty data directory and --join-only, and \
                              check that the address has its peer port (default 7848)";
                return ChangeOutcome::Rejected(explain_failed_hello(address, &status, remedy));
            }
        };
        if let Some(cluster) = reply.cluster_id.filter(|it| Some(it) != self.peers.cluster.get()) {
            return ChangeOutcome::Rejected(format!(
                "the node at {address} belongs to another cluster ({cluster:016x}) and has {}, \
                 while this cluster has {}: if you do not need its data, set it \
                 aside and join this cluster with `quorate cluster join {} --discard-data` \
                 on that node; or stop it, move its data directory aside and start it with \
                 --join-only",
                format_config_count(reply.configs),
                self.replica.store.with_state(|state| state.config_count()),
                shell::quote(&self.local.member.peer)
            ));
        }
        let active_key = self.replica.store.with_state(State::active_key);
        if let Some(reason) = join_rejection(active_key.as_ref(), &reply.key_report) {
            return ChangeOutcome::Rejected(reason);
        }
        if !stays_learner && self.is_permanent_learner(reply.node_id) {
            let id = format_id(reply.node_id);
            return ChangeOutcome::Rejected(format!(
                "node {id} was added with --learner, so it stays a learner: to make it a voter, use \
                 it in `quorate cluster replace`, or run `quorate cluster remove {id}` and add it \
                 again with an empty data directory"
            ));
        }
        let member = Member { stays_learner, ..member_from_wire(reply.member) };
        self.add_learner(reply.node_id, member).await
    }

    fn is_permanent_learner(&self, id: NodeId) -> bool {
        let members = self.peers.stored_membership();
        let is_voter = members.membership().voter_ids().any(|voter| voter == id);
        !is_voter && members.membership().get_node(&id).is_some_and(|it| it.stays_learner)
    }

    async fn add_learner(&self, id: NodeId, member: Member) -> ChangeOutcome {
        // The mode may have changed while the node was responding, or waiting for the lock.
        if let Some(outcome) = self.outcome_if_closed() {
            return outcome;
        }
        if self.replica.store.is_retired(id) {
            return ChangeOutcome::Rejected(format!(
                "node {} was removed from this cluster: delete its data directory before adding \
                 it again",
                format_id(id)
            ));
        }
        let members = self.peers.stored_membership();
        if let Some(stored) = members.membership().get_node(&id) {
            let is_voter = members.membership().voter_ids().any(|voter| voter == id);
            let id = format_id(id);
            if !member.stays_learner || stored.stays_learner && !is_voter {
                return ChangeOutcome::Applied(format!("node {id} is already a member"));
            }
            let role = if is_voter { "is already a voter" } else { "will become a voter" };
            return ChangeOutcome::Rejected(format!(
                "node {id} {role}, so it cannot be added as a learner: run `quorate cluster remove \
                 {id}`, start the node with an empty data directory and --join-only but without \
                 --peers, and add it again"
            ));
        }
        let description = format!("added {} at {member} as a learner", format_id(id));
        let nodes = BTreeMap::from([(id, member)]);
        self.commit(ChangeMembers::AddNodes(nodes), true, &members, description).await
    }

    async fn remove(&self, ids: BTreeSet<NodeId>) -> ChangeOutcome {
        let members = self.peers.stored_membership();
        let known: BTreeSet<_> = members.membership().nodes().map(|(id, _)| *id).collect();
        if let Some(unknown) = ids.iter().find(|id| !known.contains(id)) {
            return ChangeOutcome::Rejected(format!(
                "node {} is not a member",
                format_id(*unknown)
            ));
        }
        let voters: BTreeSet<_> = members.membership().voter_ids().collect();
        let remaining: BTreeSet<_> = voters.difference(&ids).copied().collect();
        if remaining.is_empty() {
            return ChangeOutcome::Rejected("the last voter cannot be removed".to_owned());
        }
        if let Some(reason) = self.check_quorum(&remaining, &members).await {
            return ChangeOutcome::Rejected(reason);
        }
        if ids.contains(&self.id) {
            // A leader does not remove itself. It transfers leadership, and the request is retried
            // on the new leader.
            self.transfer.run(None).await;
            return ChangeOutcome::NotLeader;
        }
        let removed_voters: BTreeSet<_> = voters.intersection(&ids).copied().collect();
        let description = format!("removed {}", format_ids(&ids));
        let learners: BTreeSet<_> = ids.difference(&voters).copied().collect();
        // Pass `retain = false` to `commit`, so that removed voters leave the cluster instead of
        // becoming learners.
        let change = ChangeMembers::Batch(vec![
            ChangeMembers::RemoveNodes(learners),
            ChangeMembers::RemoveVoters(removed_voters),
        ]);
        let outcome = self.commit(change, false, &members, description).await;
        self.retire(&outcome, ids).await;
        outcome
    }

    async fn replace(&self, old: NodeId, new: NodeId) -> ChangeOutcome {
        let members = self.peers.stored_membership();
        let voters: BTreeSet<_> = members.membership().voter_ids().collect();
        if !voters.contains(&old) {
            return ChangeOutcome::Rejected(format!("node {} is not a voter", format_id(old)));
        }
        // The only voter is the leader, and a leader can be replaced only after it has transferred
        // leadership to another voter.
        if voters.len() == 1 {
            return ChangeOutcome::Rejected(format!(
                "node {} is the only voter and cannot be replaced: add a node without --learner, \
                 then remove this one",
                format_id(old)
            ));
        }
        if voters.contains(&new) || members.membership().get_node(&new).is_none() {
            return ChangeOutcome::Rejected(format!(
                "node {} is not a learner: add it with --learner first",
                format_id(new)
            ));
        }
        if !self.progress.is_caught_up(new) {
            return ChangeOutcome::Rejected(format!(
                "learner {} has not caught up yet: try again later",
                format_id(new)
            ));
        }
        let remaining: BTreeSet<_> =
            voters.iter().copied().filter(|id| *id != old).chain([new]).collect();
        if let Some(reason) = self.check_quorum(&remaining, &members).await {
            return ChangeOutcome::Rejected(reason);
        }
        if old == self.id {
            self.transfer.run(None).await;
            return ChangeOutcome::NotLeader;
        }
        let description = format!("replaced {} with {}", format_id(old), format_id(new));
        let change = ChangeMembers::Batch(vec![
            ChangeMembers::AddVoterIds(BTreeSet::from([new])),
            ChangeMembers::RemoveVoters(BTreeSet::from([old])),
        ]);
        let outcome = self.commit(change, false, &members, description).await;
        self.retire(&outcome, BTreeSet::from([old])).await;
        outcome
    }

    async fn transfer_to(&self, to: Option<NodeId>) -> ChangeOutcome {
        let members = self.peers.stored_membership();
        let voters: BTreeSet<_> = members.membership().voter_ids().collect();
        if let Some(to) = to {
            if to == self.id {
                return ChangeOutcome::Applied(format!(
                    "node {} is already the leader",
                    format_id(to)
                ));
            }
            if !voters.contains(&to) {
                return ChangeOutcome::Rejected(format!("node {} is not a voter", format_id(to)));
            }
            // Check first that the target responds, because a transfer stops writes until the next
            // election.
            self.progress.await_metrics(|| !self.progress.is_unreachable(to)).await;
            if !self.responds(to, &members).await && self.leadership.is_leader() {
                return ChangeOutcome::Rejected(format!(
                    "{} does not respond to the leader: start it, or choose another voter",
                    format_id(to)
                ));
            }
        } else if voters.len() == 1 {
            return ChangeOutcome::Rejected(
                "cannot transfer leadership: there is no other voter".to_owned(),
            );
        }
        // Try several times, because a target with a slow disk may not take over in time.
        for _ in 0..TRANSFER_ATTEMPTS {
            self.transfer.run(to).await;
            // If this node has already stepped down, wait until a successor is elected.
            if self.raft.metrics().borrow_watched().state != ServerState::Leader {
                self.transfer.await_successor().await;
            }
            if let Some(leader) = self.leadership.current().as_ref().filter(|it| it.id != self.id) {
                let description =
                    format!("{} at {} is now the leader", format_id(leader.id), leader.member);
                return ChangeOutcome::Applied(description);
            }
        }
        ChangeOutcome::Unknown("the leadership transfer timed out".to_owned())
    }

    /// Commits a membership change, provided that the membership is still `base`. With `retain`,
    /// removed voters stay as learners.
    pub(super) async fn commit(
        &self,
        change: ChangeMembers<NodeId, Member>,
        retain: bool,
        base: &StoredMembership,
        description: String,
    ) -> ChangeOutcome {
        let condition =
            Precondition::LastMembershipLogId { last_membership_log_id: *base.log_id() };
        let changed = self.raft.change_membership_if(change, retain, [condition]);
        match tokio::time::timeout(COMMIT_TIMEOUT, changed).await {
            Ok(Ok(_)) => {
                tracing::info!(members = self.format_members(), "{description}");
                ChangeOutcome::Applied(description)
            }
            // A new leader accepts changes only after it has committed an entry of its own term.
            Ok(Err(RaftError::APIError(
                ClientWriteError::ForwardToLeader(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::UncommittedLeaderLog(_),
                ),
            ))) => ChangeOutcome::NotLeader,
            Ok(Err(RaftError::APIError(ClientWriteError::PreconditionFailed(_)))) => {
                ChangeOutcome::Rejected(
                    "the membership changed concurrently: check `quorate cluster status` and try \
                     again"
                        .to_owned(),
                )
            }
            Ok(Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error)))) => {
                ChangeOutcome::Rejected(self.with_hex_ids(error.to_string()))
            }
            Ok(Err(error)) => ChangeOutcome::Unknown(self.with_hex_ids(error.to_string())),
            Err(_) => ChangeOutcome::Unknown(format!(
                "the change was not committed within {COMMIT_TIMEOUT:?}"
            )),
        }
    }

    /// Formats the members for a log line.
    fn format_members(&self) -> String {
        let members =
            self.peers.members().into_iter().map(|ClusterMember { id, member, is_voter }| {
                format!("{} at {member}{}", format_id(id), if is_voter { "" } else { " (learner)" })
            });
        members.collect::<Vec<_>>().join(", ")
    }

    /// Converts the decimal node IDs in an openraft message to hexadecimal.
    fn with_hex_ids(&self, description: String) -> String {
        let ids = self.peers.members().into_iter().map(|it| it.id);
        ids.fold(description, |description, id| {
            description.replace(&id.to_string(), &format_id(id))
        })
    }

    /// Records node IDs as permanently removed. This only improves error messages. Safety does not
    /// depend on it, because a non-member has no vote.
    pub(super) async fn retire(&self, outcome: &ChangeOutcome, ids: BTreeSet<NodeId>) {
        let is_done = matches!(outcome, ChangeOutcome::Applied(_)) && !ids.is_empty();
        if !is_done {
            return;
        }
        let command = Command::RetireNodes { nodes: ids.into_iter().collect() };
        if let Err(error) = self.proposer.propose(command, Instant::now() + COMMIT_TIMEOUT).await {
            tracing::warn!(%error, "failed to record the IDs of removed nodes");
        }
    }

    /// Returns an error message if no majority of `voters`, the voter set after the change, is
    /// reachable. The voters are contacted now, because a change that they cannot commit would
    /// leave the cluster without a quorum.
    async fn check_quorum(
        &self,
        voters: &BTreeSet<NodeId>,
        members: &StoredMembership,
    ) -> Option<String> {
        // A newly elected leader has no responses from the voters yet, so give them time to arrive.
        self.progress
            .await_metrics(|| {
                voters.iter().all(|id| self.progress.since_last_ack(*id) != Duration::MAX)
            })
            .await;
        let probes = voters.iter().map(|id| async move {
            (*id != self.id && !self.responds(*id, members).await).then_some(*id)
        });
        let unreachable: BTreeSet<_> =
            futures_util::future::join_all(probes).await.into_iter().flatten().collect();
        let live = voters.len() - unreachable.len();
        (live <= voters.len() / 2).then(|| {
            format!(
                "the change would lose quorum: only {live} of the {} remaining voters are \
                 reachable (unreachable: {}); start the unreachable voters first",
                voters.len(),
                format_ids(&unreachable)
            )
        })
    }

    /// Returns whether a member has recently acknowledged this leader, and also responds to a hello
    /// RPC now. Acknowledgments alone would miss a member that has only just died.
    async fn responds(&self, id: NodeId, members: &StoredMembership) -> bool {
        let Some(member) = members.membership().get_node(&id) else { return false };
        let address = self.peers.address_of(id, &member.peer);
        !self.progress.is_unreachable(id)
            && self.handshaker.hello(&address).await.is_ok_and(|reply| reply.node_id == id)
    }
}
