//! Proposals of this node that are still open: numbered, bounded, completed by apply.
//!
//! A proposal is answered by this node's own apply, which sees every committed proposal with its
//! id. So an answer always means "a majority has it on disk and this node has applied it", whoever
//! led and however often it was sent.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_core::command::{ProposalId, Reply};
use quorate_core::kind::origin::MAX_REPLIES;
use tokio::sync::mpsc;

use crate::error::ProposeError;
use crate::log::Lack;
use crate::types::NodeId;

/// Most proposals of one node that are open at once, and furthest a sequence may be from the
/// lowest open one: what apply remembers.
pub(crate) const MAX_OPEN: u64 = MAX_REPLIES as u64;

/// What the waiting proposer is told.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Signal {
    /// Applied here; the end.
    Applied(Reply),
    /// The leader it was sent to did not take it: nothing was written by this attempt.
    NotTaken(NotTaken),
}

/// Why an attempt came to nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NotTaken {
    /// Not a leader, or a leader that lost its majority.
    NotLeader,
    /// The leader's queue is full.
    Overloaded,
    /// Too few nodes have space in their logs, for want of this.
    NoSpace(Lack),
    /// The connection broke: it may or may not have been taken.
    LinkLost,
}

/// Names one way to a leader: a stream, or a single attempt at this node's own Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Way(u64);

#[derive(Debug)]
struct Proposer {
    signals: mpsc::Sender<Signal>,
    /// The way that the last attempt went, until its proposer is told that it came to nothing. What
    /// becomes of earlier ones is of no interest.
    way: Way,
}

#[derive(Debug, Default)]
struct Open {
    next: u64,
    ways: u64,
    waiting: BTreeMap<u64, Proposer>,
}

/// The open proposals of this run of this node.
#[derive(Debug)]
pub(crate) struct OpenProposals {
    origin: NodeId,
    nonce: u64,
    open: Mutex<Open>,
}

impl Proposer {
    /// Called under the lock: two refusals at once must not take the place of the reply.
    fn refuse(&mut self, why: NotTaken) {
        self.way = Way::default();
        if self.signals.capacity() > 1 && self.signals.try_send(Signal::NotTaken(why)).is_err() {
            tracing::trace!("dropping a rejection: the proposer is no longer waiting");
        }
    }
}

impl OpenProposals {
    pub(crate) fn new(origin: NodeId, nonce: u64) -> Self {
        Self { origin, nonce, open: Mutex::new(Open { next: 1, ..Open::default() }) }
    }

    /// Opens a proposal under a new sequence.
    pub(crate) fn open(&self) -> Result<OpenProposal<'_>, ProposeError> {
        // Two signals fit: one refusal that nobody has read yet, and the reply.
        let (sender, signals) = mpsc::channel(2);
        let mut open = self.open.lock();
        let sequence = open.next;
        let floor = open.waiting.first_key_value().map_or(sequence, |(lowest, _)| *lowest);
        if sequence - floor >= MAX_OPEN {
            return Err(ProposeError::Overloaded { limit: MAX_REPLIES });
        }
        open.next += 1;
        open.waiting.insert(sequence, Proposer { signals: sender, way: Way::default() });
        drop(open);
        Ok(OpenProposal { pending: self, sequence, signals })
    }

    /// The lowest open sequence: replies below it may be forgotten.
    fn floor(&self) -> u64 {
        let open = self.open.lock();
        open.waiting.first_key_value().map_or(open.next, |(lowest, _)| *lowest)
    }

    /// Called by apply for each proposal: completes it if it is one of ours.
    pub(crate) fn applied(&self, id: ProposalId, reply: Reply) {
        if id.origin == self.origin && id.nonce == self.nonce {
            let waiting = self.open.lock().waiting.remove(&id.sequence);
            if waiting.is_some_and(|it| it.signals.try_send(Signal::Applied(reply)).is_err()) {
                tracing::trace!(id.sequence, "dropping a reply: the proposer is no longer waiting");
            }
        }
    }

    /// A way that nobody has gone yet.
    pub(crate) fn new_way(&self) -> Way {
        let mut open = self.open.lock();
        open.ways += 1;
        Way(open.ways)
    }

    /// The next attempt of a proposal goes this way,
    pub(crate) fn goes(&self, sequence: u64, way: Way) {
        if let Some(waiting) = self.open.lock().waiting.get_mut(&sequence) {
            waiting.way = way;
        }
    }

    /// or one of its own.
    pub(crate) fn goes_alone(&self, sequence: u64) -> Way {
        let way = self.new_way();
        self.goes(sequence, way);
        way
    }

    /// An attempt came to nothing. One that was given up for another is passed over.
    pub(crate) fn not_taken(&self, sequence: u64, way: Way, why: NotTaken) {
        let mut open = self.open.lock();
        let waiting = open.waiting.get_mut(&sequence);
        if let Some(waiting) = waiting.filter(|waiting| waiting.way == way) {
            waiting.refuse(why);
        }
    }

    /// A way has ended: what went it last may or may not have arrived.
    pub(crate) fn lost(&self, way: Way) {
        let mut open = self.open.lock();
        let lost = open.waiting.values_mut().filter(|waiting| waiting.way == way);
        lost.for_each(|waiting| waiting.refuse(NotTaken::LinkLost));
    }

    /// Sequences that are open, for a snapshot install that skipped their entries.
    pub(crate) fn sequences(&self) -> Vec<u64> {
        self.open.lock().waiting.keys().copied().collect()
    }

    pub(crate) const fn origin(&self) -> NodeId {
        self.origin
    }

    pub(crate) const fn nonce(&self) -> u64 {
        self.nonce
    }

    /// How many are open.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().waiting.len()
    }
}

/// One open proposal. Dropping it closes the sequence.
#[derive(Debug)]
pub(crate) struct OpenProposal<'a> {
    pending: &'a OpenProposals,
    sequence: u64,
    signals: mpsc::Receiver<Signal>,
}

impl OpenProposal<'_> {
    /// Its name, with the floor as it is now.
    pub(crate) fn id(&self) -> ProposalId {
        ProposalId {
            origin: self.pending.origin,
            nonce: self.pending.nonce,
            sequence: self.sequence,
            floor: self.pending.floor(),
        }
    }

    /// The next thing that happened to it.
    pub(crate) async fn signal(&mut self) -> Option<Signal> {
        self.signals.recv().await
    }
}

impl Drop for OpenProposal<'_> {
    fn drop(&mut self) {
        self.pending.open.lock().waiting.remove(&self.sequence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn apply_completes_and_the_floor_rises() {
        let pending = OpenProposals::new(7, 3);
        let mut first = pending.open().unwrap();
        let second = pending.open().unwrap();
        assert_eq!((first.id().sequence, second.id().sequence, second.id().floor), (1, 2, 1));
        for _ in 0..9 {
            pending.not_taken(1, Way::default(), NotTaken::NotLeader);
        }
        pending.applied(ProposalId { nonce: 2, ..first.id() }, Reply::default());
        pending.applied(first.id(), Reply { version: 4, ..Reply::default() });
        assert!(matches!(first.signal().await, Some(Signal::NotTaken(NotTaken::NotLeader))));
        assert!(matches!(first.signal().await, Some(Signal::Applied(Reply { version: 4, .. }))));
        assert_eq!(second.id().floor, 2);
        drop(second);
        assert_eq!((pending.len(), pending.floor()), (0, 3));
    }

    #[tokio::test]
    async fn only_the_last_way_of_a_proposal_counts() {
        let pending = OpenProposals::new(7, 3);
        let (mut moved, mut stays) = (pending.open().unwrap(), pending.open().unwrap());
        let (old, new) = (pending.new_way(), pending.new_way());
        pending.goes(1, old);
        pending.goes(2, old);
        pending.goes(1, new);
        pending.not_taken(1, old, NotTaken::NotLeader);
        pending.lost(old);
        pending.not_taken(1, new, NotTaken::Overloaded);
        assert!(matches!(moved.signal().await, Some(Signal::NotTaken(NotTaken::Overloaded))));
        assert!(matches!(stays.signal().await, Some(Signal::NotTaken(NotTaken::LinkLost))));
    }

    #[test]
    fn the_window_is_bounded() {
        let pending = OpenProposals::new(1, 1);
        let oldest = pending.open().unwrap();
        let mut others: Vec<_> = (1..MAX_OPEN).map(|_| pending.open().unwrap()).collect();
        assert!(matches!(pending.open(), Err(ProposeError::Overloaded { .. })));
        others.truncate(10);
        assert!(matches!(pending.open(), Err(ProposeError::Overloaded { .. })));
        drop(oldest);
        assert!(pending.open().is_ok());
    }
}
