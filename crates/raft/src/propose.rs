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
use quorate_core::command::{Command, Outcome, ProposalId, Reply};
use quorate_core::record::{encode_command, seal};
use quorate_core::time::Revision;
use tokio::time::Instant;

use crate::error::ProposeError;
use crate::fitness::SpaceAt;
use crate::inner::Inner;
use crate::leader::Leader;
use crate::log::Lack;
use crate::node::Node;
use crate::offer::Offer;
use crate::peer::MAX_COMMAND_BYTES;
use crate::pending::{NotTaken, OpenProposal, Signal};
use crate::types::Record;

/// Delay before retrying a rejected attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// The state of a proposal's attempts.
#[derive(Debug, Default)]
struct Attempts {
    /// The number of attempts that no leader rejected, which may still commit.
    in_doubt: u32,
    /// The leader of the last attempt.
    last: Option<Leader>,
    /// Whether the last attempt is still in flight.
    is_under_way: bool,
    /// The reason for the last rejection.
    refused: Option<NotTaken>,
}

impl Node {
    /// Replicates a command. Returns after a majority has it on disk and this node has applied it.
    ///
    /// # Errors
    /// [`ProposeError`] distinguishes "nothing was written" from "may have been written".
    pub async fn propose(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        self.inner.propose(command, deadline).await
    }
}

impl Inner {
    pub(crate) async fn propose(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        let started = Instant::now();
        if self.stop.is_cancelled() {
            return Err(ProposeError::Stopped);
        }
        let bytes = encode_command(&command);
        drop(command);
        if bytes.len() > MAX_COMMAND_BYTES {
            return Err(ProposeError::TooLarge { bytes: bytes.len(), limit: MAX_COMMAND_BYTES });
        }
        if !self.log.takes(bytes.len()) {
            // Other nodes might commit the write, but this node could not apply it.
            return Err(self.log.lack().into());
        }
        let mut ticket = self.applied.pending.open()?;
        let mut attempts = Attempts::default();
        let waited =
            tokio::time::timeout_at(deadline, self.attempt(&bytes, &mut ticket, &mut attempts));
        match waited.await {
            Ok(ended) => ended,
            Err(_) => Err(attempts.verdict(self.leader.borrow().as_ref(), started.elapsed())),
        }
    }

    async fn attempt(
        &self,
        bytes: &Bytes,
        ticket: &mut OpenProposal<'_>,
        attempts: &mut Attempts,
    ) -> Result<Reply, ProposeError> {
        let mut leaders = self.leader.subscribe();
        loop {
            let leader = leaders.borrow_and_update().clone();
            let leader = leader.filter(|leader| !attempts.is_with(leader));
            let early = leader.as_ref().and_then(|leader| self.too_early(ticket, attempts, leader));
            if let Some(leader) = leader.filter(|_| early.is_none()) {
                attempts.in_doubt += 1;
                attempts.is_under_way = true;
                self.hand_over(&leader, ticket.id(), bytes).await?;
                attempts.last = Some(leader);
            }
            tokio::select! {
                biased;
                signal = ticket.signal() => match signal {
                    Some(Signal::Applied(reply)) => return settled(reply, attempts),
                    Some(Signal::NotTaken(why)) => {
                        attempts.note(why);
                        if let NotTaken::NoSpace(lack) = why
                            && attempts.in_doubt == 0
                        {
                            return Err(lack.into());
                        }
                        if attempts.is_last(leaders.borrow().as_ref()) {
                            tokio::time::sleep(RETRY_PAUSE).await;
                        }
                    }
                    None => return Err(ProposeError::Stopped),
                },
                changed = leaders.changed() => if changed.is_err() {
                    return Err(ProposeError::Stopped);
                },
                () = self.applied.progress.reached(early.unwrap_or_default()), if early.is_some() => {}
                () = self.stop.cancelled() => return Err(ProposeError::Stopped),
            }
        }
    }

    /// Returns the revision to wait for before resending to a new leader, or `None` to send now.
    ///
    /// If an earlier leader may have accepted the proposal, resending it immediately could put it
    /// in the log twice. Once this node has applied an entry of the new term, every surviving entry
    /// of earlier terms is applied, and no other will ever be.
    fn too_early(
        &self,
        ticket: &OpenProposal<'_>,
        attempts: &Attempts,
        leader: &Leader,
    ) -> Option<Revision> {
        let last = attempts.last.as_ref().filter(|_| attempts.in_doubt > 0)?;
        if last.term >= leader.term {
            return None;
        }
        // Read this before the state, so that an entry applied in between still ends the wait.
        let next = Revision(self.applied.progress.applied().0 + 1);
        let ProposalId { origin, nonce, sequence, .. } = ticket.id();
        let may_go = self.applied.store.look(|state| {
            let has_begun = state.header().applied.is_some_and(|(term, _)| term >= leader.term);
            has_begun && state.kept_reply(origin, nonce, sequence).is_none()
        });
        (!may_go).then_some(next)
    }
}

/// Converts a reply to a result. A proposal in flight is never superseded; if it were, its outcome
/// would be unknown.
fn settled(reply: Reply, attempts: &Attempts) -> Result<Reply, ProposeError> {
    match reply.outcome {
        Outcome::Superseded => Err(attempts.verdict(None, Duration::ZERO)),
        Outcome::Done
        | Outcome::CasMismatch
        | Outcome::Absent
        | Outcome::Exists
        | Outcome::TooManyReleases
        | Outcome::InUse => Ok(reply),
    }
}

impl From<Lack> for ProposeError {
    fn from(lack: Lack) -> Self {
        match lack {
            Lack::Room => Self::DiskFull,
            Lack::Files => Self::NoFiles,
        }
    }
}

impl Attempts {
    /// Returns whether the last attempt went to this leader in this term.
    fn is_last(&self, leader: Option<&Leader>) -> bool {
        let who = |leader: &Leader| (leader.id, leader.term);
        self.last.is_some() && self.last.as_ref().map(who) == leader.map(who)
    }

    /// Returns whether an attempt is in flight to this leader.
    fn is_with(&self, leader: &Leader) -> bool {
        self.is_under_way && self.is_last(Some(leader))
    }

    fn note(&mut self, why: NotTaken) {
        self.is_under_way = false;
        if why != NotTaken::LinkLost {
            self.in_doubt = self.in_doubt.saturating_sub(1);
        }
        self.refused = Some(why);
    }

    fn verdict(&self, leader: Option<&Leader>, waited: Duration) -> ProposeError {
        if self.in_doubt > 0 {
            let same = |now: &Leader| self.last.as_ref().is_some_and(|last| last.term == now.term);
            return if leader.is_some_and(same) {
                ProposeError::NoMajority { waited }
            } else {
                ProposeError::OutcomeUnknown { waited }
            };
        }
        match self.refused {
            Some(NotTaken::NoSpace(lack)) => lack.into(),
            Some(NotTaken::Overloaded) => {
                ProposeError::Overloaded { limit: quorate_core::kind::origin::MAX_REPLIES }
            }
            Some(NotTaken::NotLeader | NotTaken::LinkLost) | None => ProposeError::NoLeader,
        }
    }
}

impl Inner {
    async fn hand_over(
        &self,
        leader: &Leader,
        id: ProposalId,
        command: &Bytes,
    ) -> Result<(), ProposeError> {
        if leader.id != self.id {
            self.forwarder.send(leader, id, command.clone());
            return Ok(());
        }
        let applied = Arc::clone(&self.applied);
        let way = applied.pending.goes_alone(id.sequence);
        let refuse = move |why| applied.pending.not_taken(id.sequence, way, why);
        self.lead(id, command, refuse).await
    }

    /// Timestamps a proposal and submits it to this node's Raft. Calls `refuse` if it is rejected.
    pub(crate) async fn lead(
        &self,
        id: ProposalId,
        command: &[u8],
        refuse: impl FnOnce(NotTaken) + Send + 'static,
    ) -> Result<(), ProposeError> {
        match self.place_for(command.len()) {
            SpaceAt::Here => {}
            // Another node is about to take over as leader.
            SpaceAt::Elsewhere => {
                refuse(NotTaken::NotLeader);
                return Ok(());
            }
            SpaceAt::Nowhere(lack) => {
                refuse(NotTaken::NoSpace(lack));
                return Ok(());
            }
        }
        if command.len() > MAX_COMMAND_BYTES {
            // The proposal comes from an earlier release, which does not check the size.
            refuse(NotTaken::Overloaded);
            return Ok(());
        }
        // A leader whose Raft core is blocked on the disk keeps its state, but loses its majority.
        let term = self.leader_term().filter(|_| self.has_majority());
        let Some(stamp) = term.and_then(|term| self.applied.clock.stamp(term)) else {
            refuse(NotTaken::NotLeader);
            return Ok(());
        };
        let Some(reserved) = self.offers.reserve(command.len()) else {
            refuse(NotTaken::Overloaded);
            return Ok(());
        };
        let record = Record(seal(id, stamp, command));
        let tell = Box::new(move |told| {
            drop(reserved);
            match told {
                Ok(_) => {}
                Err(ClientWriteError::ForwardToLeader(_)) => refuse(NotTaken::NotLeader),
                // A new leader truncated the entry, or this node is stopping. The entry may still
                // commit from another node's log.
                Err(_) => refuse(NotTaken::LinkLost),
            }
        });
        self.offers.send(Offer { record, tell }).await
    }
}
