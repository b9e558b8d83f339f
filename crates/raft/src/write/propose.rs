//! The write path: numbers a proposal, sends it to the leader, and waits until this node has
//! applied it.
//!
//! Only this node's own apply ends the wait. A reply therefore means that a majority has the write
//! on disk, and that the next local read sees it. A failed attempt is retried with the same ID
//! until the deadline, and apply deduplicates it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::ClientWriteError;
use quorate_core::codec::{decode_proposal, encode_command, encode_proposal};
use quorate_core::command::{Command, Outcome, ProposalId, Reply};
use quorate_core::time::Revision;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::batch::{self, ProposalQueue, QueuedProposal};
use super::forward::Forwarder;
use super::pending::{AttemptError, PendingProposal, Signal};
use super::quota::{DataQuota, QuotaReservation};
use crate::error::ProposeError;
use crate::log::{ExhaustedResource, LogHandle};
use crate::membership::current_leader::{Leader, Leadership};
use crate::membership::feature_level::wait_for_level;
use crate::membership::voter_health::{Voters, WriteCapacity};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Replica;
use crate::node::tasks::NodeTasks;
use crate::node::version::FLOOR_LEVEL;
use crate::peer::MAX_COMMAND_BYTES;
use crate::peer::pool::PeerPool;
use crate::types::{NodeId, Record};

/// Delay before retrying a rejected attempt.
const RETRY_DELAY: Duration = Duration::from_millis(30);

/// The state of the attempts to send one proposal to a leader.
#[derive(Debug, Default)]
struct Attempts {
    /// The number of attempts that no leader rejected, which may still commit.
    in_doubt: u32,
    /// The leader to which the last attempt was sent.
    last: Option<Leader>,
    /// Whether the last attempt is still in flight.
    is_in_flight: bool,
    /// The reason for the last rejection.
    last_error: Option<AttemptError>,
}

/// A timestamped proposal, with the reservations that last until it has a result.
struct AdmittedProposal {
    record: Record,
    memory: OwnedSemaphorePermit,
    quota: Option<QuotaReservation>,
}

/// Proposes this node's writes and the writes that followers forward to it.
pub(crate) struct Proposer {
    id: NodeId,
    log: LogHandle,
    replica: Arc<Replica>,
    peers: Arc<PeerPool>,
    leadership: Arc<Leadership>,
    tasks: Arc<NodeTasks>,
    voters: Arc<Voters>,
    quota: Arc<DataQuota>,
    forwarder: Forwarder,
    /// The queue in which proposals are batched for Raft while this node leads.
    queue: ProposalQueue,
}

impl Proposer {
    /// Creates the proposer, and starts its batching task on `runtime`.
    pub(crate) fn new(
        context: &NodeContext,
        voters: &Arc<Voters>,
        runtime: &tokio::runtime::Handle,
    ) -> Self {
        Self {
            id: context.peers.id,
            log: context.log.clone(),
            replica: Arc::clone(&context.replica),
            peers: Arc::clone(&context.peers),
            leadership: Arc::clone(&context.leadership),
            tasks: Arc::clone(&context.tasks),
            voters: Arc::clone(voters),
            quota: Arc::clone(&context.peers.local.quota),
            forwarder: Forwarder::new(context, runtime.clone()),
            queue: batch::start(&context.tasks, runtime, context.raft.clone()),
        }
    }

    /// Replicates a command. Returns after a majority has it on disk and this node has applied it.
    pub(crate) async fn propose(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        let bytes = encode_command(&command);
        drop(command);
        self.propose_encoded(bytes, deadline).await
    }

    /// Like [`Self::propose`], for the result of [`encode_command`].
    pub(crate) async fn propose_encoded(
        &self,
        bytes: Bytes,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        if !self.replica.has_floor_level() {
            // Box the rare path, so that it does not enlarge the future of every write.
            let waited = self.tasks.run_until_stopped(self.wait_for_floor(deadline));
            Box::pin(waited).await.ok_or(ProposeError::Stopped)??;
        }
        self.replicate(bytes, deadline).await
    }

    /// Like [`Self::propose`], for a command that raises the feature level, and so cannot wait for it.
    pub(crate) async fn propose_at_any_level(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        self.replicate(encode_command(command), deadline).await
    }

    /// Delays a write until a new cluster, or one with old data, has the level that all writes assume.
    async fn wait_for_floor(&self, deadline: Instant) -> Result<(), ProposeError> {
        let has_level = wait_for_level(&self.peers, &self.replica, FLOOR_LEVEL, deadline).await;
        // A write that is sent after its deadline would have an unknown outcome.
        match (has_level, Instant::now() < deadline) {
            (true, true) => Ok(()),
            (false, true) => Err(ProposeError::FeatureLevel {
                required: FLOOR_LEVEL,
                has: self.replica.feature_level(),
            }),
            (_, false) if self.log.has_space_for(1) => Err(ProposeError::NoLeader),
            (_, false) => Err(self.log.exhausted_resource().into()),
        }
    }

    async fn replicate(&self, bytes: Bytes, deadline: Instant) -> Result<Reply, ProposeError> {
        let started = Instant::now();
        if self.tasks.is_stopping() {
            return Err(ProposeError::Stopped);
        }
        if bytes.len() > MAX_COMMAND_BYTES {
            return Err(ProposeError::TooLarge { bytes: bytes.len(), limit: MAX_COMMAND_BYTES });
        }
        if !self.log.has_space_for(bytes.len()) {
            // Reject the write: other nodes might commit it, but this node could not apply it.
            return Err(self.log.exhausted_resource().into());
        }
        let mut proposal = self.replica.pending.open()?;
        let mut attempts = Attempts::default();
        let waited =
            tokio::time::timeout_at(deadline, self.attempt(&bytes, &mut proposal, &mut attempts));
        match waited.await {
            Ok(Err(ProposeError::OverQuota { usage, .. })) => Err(self.quota.error(usage)),
            Ok(ended) => ended,
            Err(_) => Err(attempts.to_error(self.leadership.current().as_ref(), started.elapsed())),
        }
    }

    /// Sends the proposal to the leader, and again after each rejection or change of leader, until
    /// this node has applied it.
    async fn attempt(
        &self,
        bytes: &Bytes,
        proposal: &mut PendingProposal<'_>,
        attempts: &mut Attempts,
    ) -> Result<Reply, ProposeError> {
        let mut leaders = self.leadership.subscribe();
        loop {
            let leader = leaders.borrow_and_update().clone();
            let leader = leader.filter(|leader| !attempts.is_in_flight_to(leader));
            let awaited_revision = leader
                .as_ref()
                .and_then(|leader| self.revision_to_await(proposal, attempts, leader));
            if let Some(leader) = leader.filter(|_| awaited_revision.is_none()) {
                attempts.in_doubt += 1;
                attempts.is_in_flight = true;
                self.send_to_leader(&leader, proposal.id(), bytes).await?;
                attempts.last = Some(leader);
            }
            tokio::select! {
                biased;
                signal = proposal.signal() => match signal {
                    Signal::Applied(reply) => return reply_to_result(reply, attempts),
                    Signal::AttemptFailed(error) => {
                        attempts.record_failure(error);
                        if matches!(error, AttemptError::NoSpace(_) | AttemptError::OverQuota(_))
                            && attempts.in_doubt == 0
                        {
                            return Err(attempts.to_error(None, Duration::ZERO));
                        }
                        if attempts.is_last(leaders.borrow().as_ref()) {
                            tokio::time::sleep(RETRY_DELAY).await;
                        }
                    }
                },
                changed = leaders.changed() => if changed.is_err() {
                    return Err(ProposeError::Stopped);
                },
                () = self.replica.progress.wait_for(awaited_revision.unwrap_or_default()), if awaited_revision.is_some() => {}
                () = self.tasks.stopped() => return Err(ProposeError::Stopped),
            }
        }
    }

    /// Returns the revision to wait for before resending to a new leader, or `None` to send now.
    ///
    /// If an earlier leader may have accepted the proposal, resending it immediately could put it
    /// in the log twice. Once this node has applied an entry of the new term, it has applied every
    /// entry of earlier terms that will ever commit, so it knows whether the earlier attempt
    /// succeeded.
    fn revision_to_await(
        &self,
        proposal: &PendingProposal<'_>,
        attempts: &Attempts,
        leader: &Leader,
    ) -> Option<Revision> {
        let last = attempts.last.as_ref().filter(|_| attempts.in_doubt > 0)?;
        if last.term >= leader.term {
            return None;
        }
        // Read the applied revision before checking the state, so that an entry applied in between
        // still ends the caller's wait.
        let next = Revision(self.replica.progress.applied().0 + 1);
        let ProposalId { origin, nonce, sequence, .. } = proposal.id();
        let may_send = self.replica.store.with_state(|state| {
            let has_applied_term =
                state.header().applied.is_some_and(|(term, _)| term >= leader.term);
            has_applied_term && state.cached_reply(origin, nonce, sequence).is_none()
        });
        (!may_send).then_some(next)
    }

    async fn send_to_leader(
        &self,
        leader: &Leader,
        id: ProposalId,
        command: &Bytes,
    ) -> Result<(), ProposeError> {
        if leader.id != self.id {
            self.forwarder.send(leader, id, command.clone());
            return Ok(());
        }
        let replica = Arc::clone(&self.replica);
        let attempt_id = replica.pending.start_local_attempt(id.sequence);
        let reject = move |error| replica.pending.attempt_failed(id.sequence, attempt_id, error);
        self.propose_as_leader(id, command, reject).await
    }

    /// Timestamps a proposal and submits it to this node's Raft. Calls `reject` if it is rejected.
    pub(crate) async fn propose_as_leader(
        &self,
        id: ProposalId,
        command: &Bytes,
        reject: impl FnOnce(AttemptError) + Send + 'static,
    ) -> Result<(), ProposeError> {
        let AdmittedProposal { record, memory, quota } = match self.admit(id, command) {
            Ok(admitted) => admitted,
            Err(error) => {
                reject(error);
                return Ok(());
            }
        };
        let on_result = Box::new(move |result| {
            drop(memory);
            drop(quota);
            match result {
                Ok(_) => {}
                Err(ClientWriteError::ForwardToLeader(_)) => reject(AttemptError::NotLeader),
                // A new leader truncated the entry, or this node is stopping. The entry may still
                // commit from another node's log.
                Err(_) => reject(AttemptError::LinkLost),
            }
        });
        self.queue.send(QueuedProposal { record, on_result }).await
    }

    /// Checks that this node can commit a proposal now, and reserves what it needs until then.
    fn admit(&self, id: ProposalId, command: &Bytes) -> Result<AdmittedProposal, AttemptError> {
        match self.voters.write_capacity(command.len()) {
            WriteCapacity::Here => {}
            // Another voter is about to take over as leader, so make the proposer retry.
            WriteCapacity::Elsewhere => return Err(AttemptError::NotLeader),
            WriteCapacity::Nowhere(resource) => return Err(AttemptError::NoSpace(resource)),
        }
        // Do not trust the follower's check: such an entry would block all later ones.
        if command.len() > MAX_COMMAND_BYTES {
            return Err(AttemptError::Overloaded);
        }
        // Also require a majority. A leader whose Raft task is blocked on the disk still reports
        // itself as leader, but no longer gets acknowledgments.
        let term = self.leadership.term().filter(|_| self.leadership.has_majority());
        let term = term.ok_or(AttemptError::NotLeader)?;
        let timestamp = self.replica.clock.timestamp(term).ok_or(AttemptError::NotLeader)?;
        let memory = self.queue.reserve(command.len()).ok_or(AttemptError::Overloaded)?;
        let decoded = decode_proposal(command.clone()).map_err(|_| AttemptError::Malformed)?;
        let store = &self.replica.store;
        let quota = store.with_state(|state| self.quota.reserve(state, term, &decoded.command))?;
        drop(decoded);
        let record = Record(encode_proposal(id, timestamp, command));
        Ok(AdmittedProposal { record, memory, quota })
    }
}

/// Converts a reply to a result. `Superseded` means that the proposal is older than the
/// deduplication window, which cannot happen while it is in flight. If it does, the outcome is
/// reported as unknown.
fn reply_to_result(reply: Reply, attempts: &Attempts) -> Result<Reply, ProposeError> {
    match reply.outcome {
        Outcome::Superseded => Err(attempts.to_error(None, Duration::ZERO)),
        Outcome::Done
        | Outcome::CasMismatch
        | Outcome::Absent
        | Outcome::Exists
        | Outcome::TooManyGrayReleases
        | Outcome::InUse
        | Outcome::PolicyChanged
        | Outcome::InRollout => Ok(reply),
    }
}

impl From<ExhaustedResource> for ProposeError {
    fn from(resource: ExhaustedResource) -> Self {
        match resource {
            ExhaustedResource::DiskSpace => Self::DiskFull,
            ExhaustedResource::FileDescriptors => Self::TooManyOpenFiles,
        }
    }
}

impl Attempts {
    /// Returns whether the last attempt went to this leader in this term.
    fn is_last(&self, leader: Option<&Leader>) -> bool {
        let identity = |leader: &Leader| (leader.id, leader.term);
        self.last.is_some() && self.last.as_ref().map(identity) == leader.map(identity)
    }

    /// Returns whether an attempt is in flight to this leader.
    fn is_in_flight_to(&self, leader: &Leader) -> bool {
        self.is_in_flight && self.is_last(Some(leader))
    }

    fn record_failure(&mut self, error: AttemptError) {
        self.is_in_flight = false;
        if error != AttemptError::LinkLost {
            self.in_doubt = self.in_doubt.saturating_sub(1);
        }
        self.last_error = Some(error);
    }

    fn to_error(&self, leader: Option<&Leader>, waited: Duration) -> ProposeError {
        if self.in_doubt > 0 {
            let same = |now: &Leader| self.last.as_ref().is_some_and(|last| last.term == now.term);
            return if leader.is_some_and(same) {
                ProposeError::NoMajority { waited }
            } else {
                ProposeError::OutcomeUnknown { waited }
            };
        }
        match self.last_error {
            Some(AttemptError::NoSpace(resource)) => resource.into(),
            Some(AttemptError::OverQuota(usage)) => {
                ProposeError::OverQuota { usage, limit_source: String::new() }
            }
            Some(AttemptError::Overloaded) => {
                ProposeError::Overloaded { limit: quorate_core::model::dedup::MAX_REPLIES }
            }
            Some(AttemptError::NotLeader | AttemptError::Malformed | AttemptError::LinkLost)
            | None => ProposeError::NoLeader,
        }
    }
}
