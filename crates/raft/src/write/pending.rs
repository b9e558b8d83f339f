//! Tracks this node's proposals in flight: numbers them, limits their count, and delivers their
//! replies.
//!
//! This node's own apply completes a proposal, because it sees every committed proposal with its
//! ID. A reply therefore always means that a majority has the write on disk and this node has
//! applied it, regardless of leader changes and retries.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::command::{ProposalId, Reply};
use quorate_core::model::dedup::MAX_REPLIES;

use crate::error::{ProposeError, QuotaUsage};
use crate::log::ExhaustedResource;
use crate::types::NodeId;

/// Maximum number of proposals in flight per node. A new proposal is rejected if its sequence
/// number is this far above the lowest one in flight. It equals the number of replies that the
/// state machine keeps to deduplicate retries.
pub(crate) const MAX_IN_FLIGHT: u64 = MAX_REPLIES as u64;

/// An event for a waiting proposer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Signal {
    /// This node has applied the proposal. No further signal follows.
    Applied(Reply),
    /// The current attempt failed.
    AttemptFailed(AttemptError),
}

/// The reason why one attempt to send a proposal to the leader failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptError {
    /// The target is not the leader, or has lost its majority.
    NotLeader,
    /// The leader's queue is full.
    Overloaded,
    /// Too few nodes have space in their logs. Holds the exhausted resource.
    NoSpace(ExhaustedResource),
    /// The proposal would take the data over its quota.
    OverQuota(QuotaUsage),
    /// The leader cannot decode the proposal.
    Malformed,
    /// The connection broke, so the leader may or may not have accepted the proposal.
    LinkLost,
}

/// The ID of the route by which a proposal was sent to a leader: either a forwarding stream, which
/// many proposals share, or a single submission to this node's Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct AttemptId(u64);

/// The unread signals of one proposal. This is far smaller than a channel.
#[derive(Debug, Default)]
struct SignalSlot {
    failure: Mutex<Option<AttemptError>>,
    reply: Mutex<Option<Reply>>,
    proposer: AtomicWaker,
}

#[derive(Debug)]
struct ProposalWaiter {
    signals: Arc<SignalSlot>,
    /// The forwarding stream or local submission of the latest attempt, cleared when that attempt
    /// fails. Failures of earlier attempts are ignored.
    attempt_id: AttemptId,
}

#[derive(Debug, Default)]
struct PendingTable {
    next: u64,
    last_attempt_id: u64,
    waiting: BTreeMap<u64, ProposalWaiter>,
}

/// The proposals that this process has made and that are not yet applied.
#[derive(Debug)]
pub(crate) struct PendingProposals {
    origin: NodeId,
    nonce: u64,
    open: Mutex<PendingTable>,
}

impl ProposalWaiter {
    /// Signals a failed attempt to the proposer, unless an earlier failure is still unread.
    fn fail_attempt(&mut self, error: AttemptError) {
        self.attempt_id = AttemptId::default();
        self.signals.failure.lock().get_or_insert(error);
        self.signals.proposer.wake();
    }
}

impl PendingProposals {
    pub(crate) fn new(origin: NodeId, nonce: u64) -> Self {
        Self {
            origin,
            nonce,
            open: Mutex::new(PendingTable { next: 1, ..PendingTable::default() }),
        }
    }

    /// Registers a proposal with the next sequence number.
    pub(crate) fn open(&self) -> Result<PendingProposal<'_>, ProposeError> {
        let signals = Arc::<SignalSlot>::default();
        let mut open = self.open.lock();
        let sequence = open.next;
        let floor = open.waiting.first_key_value().map_or(sequence, |(lowest, _)| *lowest);
        if sequence - floor >= MAX_IN_FLIGHT {
            return Err(ProposeError::Overloaded { limit: MAX_REPLIES });
        }
        open.next += 1;
        let waiter =
            ProposalWaiter { signals: Arc::clone(&signals), attempt_id: AttemptId::default() };
        open.waiting.insert(sequence, waiter);
        drop(open);
        Ok(PendingProposal { pending: self, sequence, signals })
    }

    /// Returns the lowest sequence number in flight. The state machine may drop its cached replies
    /// to this process's proposals below that number.
    fn floor(&self) -> u64 {
        let open = self.open.lock();
        open.waiting.first_key_value().map_or(open.next, |(lowest, _)| *lowest)
    }

    /// Delivers the reply to the waiting proposer, if this process made the proposal. The state
    /// machine calls this for every proposal that it applies.
    pub(crate) fn applied(&self, id: ProposalId, reply: Reply) {
        if id.origin == self.origin && id.nonce == self.nonce {
            let waiting = self.open.lock().waiting.remove(&id.sequence);
            if let Some(ProposalWaiter { signals, .. }) = waiting {
                *signals.reply.lock() = Some(reply);
                signals.proposer.wake();
            }
        }
    }

    /// Allocates the ID of a new forwarding stream or local submission.
    pub(crate) fn new_attempt_id(&self) -> AttemptId {
        let mut open = self.open.lock();
        open.last_attempt_id += 1;
        AttemptId(open.last_attempt_id)
    }

    /// Records the forwarding stream or local submission that carries a proposal's next attempt.
    pub(crate) fn set_attempt(&self, sequence: u64, attempt_id: AttemptId) {
        if let Some(waiting) = self.open.lock().waiting.get_mut(&sequence) {
            waiting.attempt_id = attempt_id;
        }
    }

    /// Allocates and records the ID for submitting a proposal to this node's own Raft.
    pub(crate) fn start_local_attempt(&self, sequence: u64) -> AttemptId {
        let attempt_id = self.new_attempt_id();
        self.set_attempt(sequence, attempt_id);
        attempt_id
    }

    /// Signals that an attempt failed, unless a later attempt has superseded it.
    pub(crate) fn attempt_failed(&self, sequence: u64, attempt_id: AttemptId, error: AttemptError) {
        let mut open = self.open.lock();
        let waiting = open.waiting.get_mut(&sequence);
        if let Some(waiting) = waiting.filter(|waiting| waiting.attempt_id == attempt_id) {
            waiting.fail_attempt(error);
        }
    }

    /// Signals `LinkLost` to the proposals that were last sent on the closed forwarding stream
    /// `attempt_id`. They may or may not have reached the leader.
    pub(crate) fn lost(&self, attempt_id: AttemptId) {
        let mut open = self.open.lock();
        let lost = open.waiting.values_mut().filter(|waiting| waiting.attempt_id == attempt_id);
        lost.for_each(|waiting| waiting.fail_attempt(AttemptError::LinkLost));
    }

    /// Returns the sequence numbers of the proposals in flight. Used after installing a snapshot,
    /// which may include proposals whose entries this node never applies.
    pub(crate) fn sequences(&self) -> Vec<u64> {
        self.open.lock().waiting.keys().copied().collect()
    }

    pub(crate) const fn origin(&self) -> NodeId {
        self.origin
    }

    pub(crate) const fn nonce(&self) -> u64 {
        self.nonce
    }

    /// Returns the number of proposals in flight.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().waiting.len()
    }
}

/// A proposal in flight. Dropping it releases its sequence number.
#[derive(Debug)]
pub(crate) struct PendingProposal<'a> {
    pending: &'a PendingProposals,
    sequence: u64,
    signals: Arc<SignalSlot>,
}

impl PendingProposal<'_> {
    /// Returns the proposal's ID, which includes the lowest sequence number still in flight (the
    /// floor).
    pub(crate) fn id(&self) -> ProposalId {
        ProposalId {
            origin: self.pending.origin,
            nonce: self.pending.nonce,
            sequence: self.sequence,
            floor: self.pending.floor(),
        }
    }

    /// Waits for the proposal's next signal.
    pub(crate) async fn signal(&mut self) -> Signal {
        let SignalSlot { failure, reply, proposer } = &*self.signals;
        poll_fn(|context| {
            proposer.register(context.waker());
            let failure = failure.lock().take().map(Signal::AttemptFailed);
            let signal = failure.or_else(|| reply.lock().take().map(Signal::Applied));
            signal.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.pending.open.lock().waiting.remove(&self.sequence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn apply_completes_and_the_floor_rises() {
        let pending = PendingProposals::new(7, 3);
        let mut first = pending.open().unwrap();
        let second = pending.open().unwrap();
        assert_eq!((first.id().sequence, second.id().sequence, second.id().floor), (1, 2, 1));
        for _ in 0..9 {
            pending.attempt_failed(1, AttemptId::default(), AttemptError::NotLeader);
        }
        pending.applied(ProposalId { nonce: 2, ..first.id() }, Reply::default());
        pending.applied(first.id(), Reply { version: 4, ..Reply::default() });
        assert!(matches!(first.signal().await, Signal::AttemptFailed(AttemptError::NotLeader)));
        assert!(matches!(first.signal().await, Signal::Applied(Reply { version: 4, .. })));
        assert_eq!(second.id().floor, 2);
        drop(second);
        assert_eq!((pending.len(), pending.floor()), (0, 3));
    }

    #[tokio::test]
    async fn only_latest_attempt_can_fail_proposal() {
        let pending = PendingProposals::new(7, 3);
        let mut moved = pending.open().unwrap();
        let mut stays = pending.open().unwrap();
        let old = pending.new_attempt_id();
        let new = pending.new_attempt_id();
        pending.set_attempt(1, old);
        pending.set_attempt(2, old);
        pending.set_attempt(1, new);
        pending.attempt_failed(1, old, AttemptError::NotLeader);
        pending.lost(old);
        pending.attempt_failed(1, new, AttemptError::Overloaded);
        assert!(matches!(moved.signal().await, Signal::AttemptFailed(AttemptError::Overloaded)));
        assert!(matches!(stays.signal().await, Signal::AttemptFailed(AttemptError::LinkLost)));
    }

    #[test]
    fn in_flight_window_is_bounded() {
        let pending = PendingProposals::new(1, 1);
        let oldest = pending.open().unwrap();
        let mut others: Vec<_> = (1..MAX_IN_FLIGHT).map(|_| pending.open().unwrap()).collect();
        assert!(matches!(pending.open(), Err(ProposeError::Overloaded { .. })));
        others.truncate(10);
        assert!(matches!(pending.open(), Err(ProposeError::Overloaded { .. })));
        drop(oldest);
        assert!(pending.open().is_ok());
    }
}
