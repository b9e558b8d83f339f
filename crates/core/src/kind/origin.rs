//! Proposal deduplication. Replies are cached per proposing node (origin), so that a retried
//! proposal is applied only once.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::time::Revision;
use crate::wire::{self, RecordError, exact};
use crate::write::{Outcome, ProposalId, Reply};

/// Maximum cached replies per origin. A node has fewer proposals than this in flight.
pub const MAX_REPLIES: usize = 4096;
/// Maximum number of origins. The least recently active origin is evicted.
pub const MAX_ORIGINS: usize = 64;

/// The deduplication window of one origin: replies to the proposals that it may still retry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Origin {
    nonce: u64,
    floor: u64,
    seen: Revision,
    replies: BTreeMap<u64, Reply>,
}

/// The result of the duplicate check for a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The proposal is new: apply it and cache the reply.
    Apply,
    /// The proposal is a duplicate: return this cached reply.
    Repeat(Reply),
    /// The proposal is older than the origin's window: reject it.
    Superseded,
}

impl Origin {
    /// Checks a proposal against the window, and drops the replies below the proposal's floor.
    pub(crate) fn admit(&mut self, id: ProposalId, revision: Revision) -> Verdict {
        if id.nonce < self.nonce {
            return Verdict::Superseded;
        }
        if id.nonce > self.nonce {
            *self = Self { nonce: id.nonce, ..Self::default() };
        }
        self.seen = revision;
        if id.floor > self.floor {
            self.floor = id.floor;
            self.replies = self.replies.split_off(&id.floor);
        }
        if id.sequence < self.floor {
            return Verdict::Superseded;
        }
        self.replies.get(&id.sequence).map_or(Verdict::Apply, |reply| Verdict::Repeat(*reply))
    }

    /// Caches a reply. Beyond [`MAX_REPLIES`], evicts the oldest replies and raises the floor past
    /// them.
    pub(crate) fn keep(&mut self, sequence: u64, reply: Reply) {
        self.replies.insert(sequence, reply);
        while self.replies.len() > MAX_REPLIES {
            if let Some((oldest, _)) = self.replies.pop_first() {
                self.floor = self.floor.max(oldest + 1);
            }
        }
    }

    /// Returns the cached reply to proposal `sequence` of incarnation `nonce`.
    pub(crate) fn kept(&self, nonce: u64, sequence: u64) -> Option<Reply> {
        if nonce == self.nonce { self.replies.get(&sequence).copied() } else { None }
    }

    /// Returns the revision of the origin's latest proposal.
    pub(crate) const fn seen(&self) -> Revision {
        self.seen
    }

    /// Returns the number of cached replies.
    #[must_use]
    pub fn len(&self) -> usize {
        self.replies.len()
    }

    /// Returns whether no reply is cached.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }
}

/// Returns the reply to a superseded proposal.
pub(crate) const fn superseded(revision: Revision) -> Reply {
    Reply { revision, version: 0, outcome: Outcome::Superseded }
}

pub(crate) fn row(id: u64, origin: &Origin) -> Bytes {
    let Origin { nonce, floor, seen, replies } = origin;
    let replies = wire::OriginReplies {
        nonce: *nonce,
        floor: *floor,
        seen: seen.0,
        replies: replies
            .iter()
            .map(|(sequence, reply)| wire::KeptReply {
                sequence: *sequence,
                reply: Some((*reply).into()),
            })
            .collect(),
    };
    exact(&wire::Row {
        row: Some(wire::row::Row::Origin(wire::OriginRow { origin: id, replies: Some(replies) })),
    })
}

pub(crate) fn from_row(row: wire::OriginRow) -> Result<(u64, Origin), RecordError> {
    let kept = row.replies.ok_or(RecordError::Field("replies"))?;
    let mut replies = BTreeMap::new();
    for one in kept.replies {
        let reply = one.reply.ok_or(RecordError::Field("reply"))?;
        replies.insert(one.sequence, reply.try_into()?);
    }
    let origin =
        Origin { nonce: kept.nonce, floor: kept.floor, seen: Revision(kept.seen), replies };
    Ok((row.origin, origin))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(nonce: u64, sequence: u64, floor: u64) -> ProposalId {
        ProposalId { origin: 1, nonce, sequence, floor }
    }

    #[test]
    fn repeats_are_answered_and_old_ones_refused() {
        let mut origin = Origin::default();
        let reply = Reply { revision: Revision(9), version: 1, outcome: Outcome::Done };
        assert_eq!(origin.admit(id(1, 1, 1), Revision(9)), Verdict::Apply);
        origin.keep(1, reply);
        assert_eq!(origin.admit(id(1, 1, 1), Revision(10)), Verdict::Repeat(reply));
        assert_eq!(origin.admit(id(1, 3, 2), Revision(11)), Verdict::Apply);
        assert!(origin.is_empty());
        assert_eq!(origin.admit(id(1, 1, 1), Revision(12)), Verdict::Superseded);
        assert_eq!(origin.admit(id(2, 1, 1), Revision(13)), Verdict::Apply);
        assert_eq!(origin.admit(id(1, 4, 1), Revision(14)), Verdict::Superseded);
    }

    #[test]
    fn the_table_is_bounded() {
        let mut origin = Origin::default();
        for sequence in 1..=MAX_REPLIES as u64 + 10 {
            assert_eq!(origin.admit(id(1, sequence, 1), Revision(sequence)), Verdict::Apply);
            origin.keep(sequence, Reply::default());
        }
        assert_eq!(origin.len(), MAX_REPLIES);
        assert_eq!(origin.admit(id(1, 10, 1), Revision(1)), Verdict::Superseded);
        let row = row(7, &origin);
        let wire::Row { row: Some(wire::row::Row::Origin(row)) } =
            prost::Message::decode(row).unwrap()
        else {
            panic!("expected an origin row")
        };
        assert_eq!(from_row(row).unwrap(), (7, origin));
    }
}
