//! Membership changes and leadership transfers. The leader validates and executes them one at a
//! time.
//!
//! Long file: all changes share one sequence of validation and execution.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, ServerState};
use quorate_core::command::Command;
use tokio::time::Instant;

use super::handshake::state::explain_failed_hello;
use super::leader::Leader;
use crate::node::Node;
use crate::node::state::NodeState;
use crate::peer::codec::member_from_wire;
use crate::peer::wire;
use crate::types::{Member, NodeId, StoredMembership};

/// Timeout for committing a change. The change may still commit later.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for waiting on a concurrent change.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// A member that has not responded to the leader for this long counts as unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_millis(1500);
/// The feature level that introduced `Command::RetireNodes`.
const RETIRE_LEVEL: u32 = 2;
/// Number of leadership transfer attempts, of two seconds each.
const TRANSFER_ATTEMPTS: usize = 3;
/// Delay before retrying a change, unless the leader changes sooner.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A membership change or leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds the running node at an address as a learner. The node must not belong to a cluster. It
    /// is promoted to voter when it has caught up, unless `stays_learner` is set.
    Add {
        /// The node's peer address.
        address: String,
        /// Whether to exclude the node from automatic promotion.
        stays_learner: bool,
    },
    /// Adds a node that requested to join, as a learner.
    Admit {
        /// The node's ID.
        id: NodeId,
        /// The node's addresses.
        member: Member,
    },
    /// Removes members permanently.
    Remove {
        /// The IDs of the members.
        ids: BTreeSet<NodeId>,
    },
    /// Replaces a voter with a learner in one joint-consensus change.
    Replace {
        /// The voter to remove permanently.
        old: NodeId,
        /// The learner that becomes a voter.
        new: NodeId,
    },
    /// Transfers leadership.
    Transfer {
        /// The target voter, or `None` for the most suitable one.
        to: Option<NodeId>,
    },
}

/// A failed membership change.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MembershipError {
    /// No leader accepted the change before the deadline. Nothing was changed.
    #[error("no leader")]
    NoLeader,
    /// The change is not possible in the current state. The message includes the remedy.
    #[error("{0}")]
    Rejected(String),
    /// The change was started and may have been applied. Check the cluster status.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
}

/// The result of attempting a change on one node.
#[derive(Debug, Clone)]
pub(crate) enum ChangeOutcome {
    /// The change was applied. Holds its description.
    Applied(String),
    /// The change was rejected, for this reason.
    Rejected(String),
    /// Another node leads, or is about to.
    NotLeader,
    /// The change was started, and its outcome is unknown.
    Unknown(String),
}

impl Node {
    /// Executes a change on the leader, and returns a description of the result.
    ///
    /// # Errors
    /// [`MembershipError`] if there is no leader, the change is rejected, or its outcome is
    /// unknown.
    pub async fn change_membership(
        &self,
        change: MembershipChange,
        deadline: Instant,
    ) -> Result<String, MembershipError> {
        let inner = &self.inner;
        let mut leaders = inner.leader.subscribe();
        loop {
            let leader = leaders.borrow_and_update().clone();
            let outcome = match leader {
                Some(leader) if leader.id == inner.id => inner.change(change.clone()).await,
                Some(leader) => inner.forward_change(&leader, change.clone()).await,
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
}

fn format_id(id: NodeId) -> String {
    format!("{id:016x}")
}

fn format_ids<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    ids.into_iter().map(|id| format_id(*id)).collect::<Vec<_>>().join(", ")
}

impl NodeState {
    async fn forward_change(&self, leader: &Leader, change: MembershipChange) -> ChangeOutcome {
        let address = self.peers.address_of(leader.id, &leader.member.peer);
        let Ok(mut client) = self.peers.connect(&address, leader.id) else {
            return ChangeOutcome::NotLeader;
        };
        let request = wire::AdministerRequest { change: Some(change.into()) };
        let limit = COMMIT_TIMEOUT + LOCK_TIMEOUT;
        match tokio::time::timeout(limit, client.administer(request)).await {
            Ok(Ok(reply)) => match reply.into_inner().result {
                Some(wire::administer_reply::Result::Done(description)) => {
                    ChangeOutcome::Applied(description)
                }
                Some(wire::administer_reply::Result::Refused(reason)) => {
                    ChangeOutcome::Rejected(reason)
                }
                Some(wire::administer_reply::Result::Failed(reason)) => {
                    ChangeOutcome::Unknown(reason)
                }
                Some(wire::administer_reply::Result::Moved(_)) | None => ChangeOutcome::NotLeader,
            },
            Ok(Err(status)) => {
                use tonic::Code::{FailedPrecondition, Unauthenticated, Unimplemented};
                let code = status.code();
                if matches!(code, FailedPrecondition | Unauthenticated) {
                    // The request was rejected before it was processed.
                    ChangeOutcome::NotLeader
                } else if code == Unimplemented {
                    ChangeOutcome::Rejected(
                        "the leader runs release 0.1, which cannot change the membership: \
                         upgrade it first"
                            .to_owned(),
                    )
                } else {
                    ChangeOutcome::Unknown(status.message().to_owned())
                }
            }
            Err(_) => ChangeOutcome::Unknown("the request to the leader timed out".to_owned()),
        }
    }

    /// Executes a change if this node leads.
    pub(crate) async fn change(&self, change: MembershipChange) -> ChangeOutcome {
        let Ok(_guard) = tokio::time::timeout(LOCK_TIMEOUT, self.membership_lock.lock()).await
        else {
            return ChangeOutcome::Rejected(
                "another membership change is in progress: try again later".to_owned(),
            );
        };
        if !self.is_leader() {
            return ChangeOutcome::NotLeader;
        }
        match change {
            MembershipChange::Add { address, stays_learner } => {
                self.add(&address, stays_learner).await
            }
            MembershipChange::Admit { id, member } => self.add_learner(id, member).await,
            MembershipChange::Remove { ids } => self.remove(ids).await,
            MembershipChange::Replace { old, new } => self.replace(old, new).await,
            MembershipChange::Transfer { to } => self.transfer(to).await,
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader.borrow().as_ref().is_some_and(|leader| leader.id == self.id)
            && self.has_majority()
    }

    async fn add(&self, address: &str, stays_learner: bool) -> ChangeOutcome {
        let reply = match self.hello(address).await {
            Ok(reply) => reply,
            Err(status) => {
                let remedy = "start the node with an empty data directory and --join-only, and \
                              check that the address has its peer port (default 7848)";
                return ChangeOutcome::Rejected(explain_failed_hello(address, &status, remedy));
            }
        };
        if let Some(cluster) = reply.cluster_id {
            if Some(cluster) == self.peers.cluster.get().copied() {
                return ChangeOutcome::Applied(format!(
                    "node {} is already a member",
                    format_id(reply.node_id)
                ));
            }
            return ChangeOutcome::Rejected(format!(
                "the node at {address} belongs to another cluster ({cluster:016x}): to set its \
                 data aside and join this cluster, run `quorate cluster join {} --give-up-data` \
                 on that node; or stop it, move its data directory aside and start it with \
                 --join-only",
                self.local.member.peer
            ));
        }
        let member = Member { stays_learner, ..member_from_wire(reply.member) };
        self.add_learner(reply.node_id, member).await
    }

    async fn add_learner(&self, id: NodeId, member: Member) -> ChangeOutcome {
        if self.replica.store.is_retired(id) {
            return ChangeOutcome::Rejected(format!(
                "node {} was removed from this cluster: delete its data directory before adding \
                 it again",
                format_id(id)
            ));
        }
        let members = self.stored_membership();
        if members.membership().get_node(&id).is_some() {
            return ChangeOutcome::Applied(format!("node {} is already a member", format_id(id)));
        }
        let description = format!("added {} at {member} as a learner", format_id(id));
        let nodes = BTreeMap::from([(id, member)]);
        self.commit(ChangeMembers::AddNodes(nodes), true, &members, description).await
    }

    async fn remove(&self, ids: BTreeSet<NodeId>) -> ChangeOutcome {
        let members = self.stored_membership();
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
            // The next leader removes this node.
            self.transfer_leadership(None).await;
            return ChangeOutcome::NotLeader;
        }
        let removed_voters: BTreeSet<_> = voters.intersection(&ids).copied().collect();
        let description = format!("removed {}", format_ids(&ids));
        let learners: BTreeSet<_> = ids.difference(&voters).copied().collect();
        // Removed voters do not become learners, because `retain` is false.
        let change = ChangeMembers::Batch(vec![
            ChangeMembers::RemoveNodes(learners),
            ChangeMembers::RemoveVoters(removed_voters),
        ]);
        let outcome = self.commit(change, false, &members, description).await;
        self.retire(&outcome, ids).await;
        outcome
    }

    async fn replace(&self, old: NodeId, new: NodeId) -> ChangeOutcome {
        let members = self.stored_membership();
        let voters: BTreeSet<_> = members.membership().voter_ids().collect();
        if !voters.contains(&old) {
            return ChangeOutcome::Rejected(format!("node {} is not a voter", format_id(old)));
        }
        // A leader must first transfer leadership to be replaced, which needs another voter.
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
        if !self.is_caught_up(new) {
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
            self.transfer_leadership(None).await;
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

    async fn transfer(&self, to: Option<NodeId>) -> ChangeOutcome {
        let members = self.stored_membership();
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
            // A transfer cannot be canceled, and stops writes until another node leads.
            self.await_metrics(|| !self.is_unreachable(to)).await;
            if !self.responds(to, &members).await && self.is_leader() {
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
        // Retry, because the target's disk may only be slow.
        for _ in 0..TRANSFER_ATTEMPTS {
            self.transfer_leadership(to).await;
            // This node may have stepped down before a successor was elected.
            if self.raft.metrics().borrow_watched().state != ServerState::Leader {
                self.await_successor().await;
            }
            if let Some(leader) = self.leader.borrow().as_ref().filter(|it| it.id != self.id) {
                let description =
                    format!("{} at {} is now the leader", format_id(leader.id), leader.member);
                return ChangeOutcome::Applied(description);
            }
        }
        ChangeOutcome::Unknown("the leadership transfer timed out".to_owned())
    }

    /// Commits a membership change, provided that the membership is still `base`.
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
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                ChangeOutcome::NotLeader
            }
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
        let members = self.peers.members().into_iter().map(|(id, member, is_voter)| {
            format!("{} at {member}{}", format_id(id), if is_voter { "" } else { " (learner)" })
        });
        members.collect::<Vec<_>>().join(", ")
    }

    /// Converts the decimal node IDs in an openraft message to hexadecimal.
    fn with_hex_ids(&self, description: String) -> String {
        let ids = self.peers.members().into_iter().map(|(id, ..)| id);
        ids.fold(description, |description, id| {
            description.replace(&id.to_string(), &format_id(id))
        })
    }

    /// Records node IDs as permanently removed. This only improves error messages. Safety does not
    /// depend on it, because a non-member has no vote.
    pub(super) async fn retire(&self, outcome: &ChangeOutcome, ids: BTreeSet<NodeId>) {
        let is_done = matches!(outcome, ChangeOutcome::Applied(_)) && !ids.is_empty();
        if !is_done || self.feature_level() < RETIRE_LEVEL {
            return;
        }
        let command = Command::RetireNodes { nodes: ids.into_iter().collect() };
        if let Err(error) = self.propose(command, Instant::now() + COMMIT_TIMEOUT).await {
            tracing::warn!(%error, "failed to record the IDs of removed nodes");
        }
    }

    pub(super) fn stored_membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config)
    }

    /// Returns an error message if these voters have no reachable quorum. They are contacted now,
    /// because voters that cannot commit the change would leave the cluster stuck in joint
    /// consensus.
    async fn check_quorum(
        &self,
        voters: &BTreeSet<NodeId>,
        members: &StoredMembership,
    ) -> Option<String> {
        // A new leader has no responses yet.
        self.await_metrics(|| voters.iter().all(|id| self.since_last_ack(*id) != Duration::MAX))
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

    /// Returns whether a member acknowledges this leader and responds to a hello now. Acknowledgments
    /// alone would miss a member that has only just died.
    async fn responds(&self, id: NodeId, members: &StoredMembership) -> bool {
        let Some(member) = members.membership().get_node(&id) else { return false };
        let address = self.peers.address_of(id, &member.peer);
        !self.is_unreachable(id)
            && self.hello(&address).await.is_ok_and(|reply| reply.node_id == id)
    }

    /// Waits until Raft's metrics meet a condition, at most for the unreachability timeout.
    async fn await_metrics(&self, condition: impl Fn() -> bool) {
        let mut metrics = self.raft.data_metrics();
        let satisfied = async { while !condition() && metrics.changed().await.is_ok() {} };
        // The caller handles the timeout by checking again.
        drop(tokio::time::timeout(self.unreachable_timeout(), satisfied).await);
    }

    fn unreachable_timeout(&self) -> Duration {
        self.peers.round_trips.extend(UNREACHABLE_AFTER, 2)
    }

    /// Returns whether a member has not responded to this leader recently.
    pub(super) fn is_unreachable(&self, id: NodeId) -> bool {
        self.since_last_ack(id) > self.unreachable_timeout()
    }

    /// Returns the time since a member last responded to this leader.
    pub(super) fn since_last_ack(&self, id: NodeId) -> Duration {
        if id == self.id {
            return Duration::ZERO;
        }
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let last_ack = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
        last_ack.map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Returns whether a member has replicated this leader's log, except for entries in flight.
    pub(super) fn is_caught_up(&self, id: NodeId) -> bool {
        const MAX_LAG_ENTRIES: u64 = 1000;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matching = metrics.replication.as_ref().and_then(|all| *all.get(&id)?);
        let last = metrics.last_log_index.unwrap_or(0);
        matching.is_some_and(|matching| matching.index + MAX_LAG_ENTRIES >= last)
    }
}
