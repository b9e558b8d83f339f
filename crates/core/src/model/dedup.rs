//! Proposal deduplication. Replies are cached per proposing node (origin), so that a retried
//! proposal is applied only once.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::proposal::{Outcome, ProposalId, Reply};
use crate::proto::{self, RecordError, encode_exact};
use crate::time::Revision;

/// Maximum number of cached replies per proposing node. A node limits its proposals in flight to
/// the same number.
pub const MAX_REPLIES: usize = 4096;
/// Maximum number of proposing nodes (origins) with cached replies. The least recently active one
/// is evicted.
pub const MAX_ORIGINS: usize = 64;

/// The deduplication window of one proposing node (origin): the replies to the proposals that it
/// may still retry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DedupWindow {
    nonce: u64,
    floor: u64,
    last_revision: Revision,
    replies: BTreeMap<u64, Reply>,
}

/// The result of the duplicate check for a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DedupResult {
    /// The proposal is new: apply it and cache the reply.
    Apply,
    /// The proposal is a duplicate: return this cached reply.
    Duplicate(Reply),
    /// The proposal is too old for duplicate detection: reject it.
    Superseded,
}

impl DedupWindow {
    /// Checks whether a proposal is new, a duplicate or too old. Also drops the replies below the
    /// proposal's floor, the lowest sequence number that its origin still has in flight.
    pub(crate) fn admit(&mut self, id: ProposalId, revision: Revision) -> DedupResult {
        if id.nonce < self.nonce {
            return DedupResult::Superseded;
        }
        if id.nonce > self.nonce {
            *self = Self { nonce: id.nonce, ..Self::default() };
        }
        self.last_revision = revision;
        if id.floor > self.floor {
            self.floor = id.floor;
            while let Some(oldest) = self.replies.first_entry().filter(|it| *it.key() < id.floor) {
                oldest.remove();
            }
        }
        if id.sequence < self.floor {
            return DedupResult::Superseded;
        }
        self.replies
            .get(&id.sequence)
            .map_or(DedupResult::Apply, |reply| DedupResult::Duplicate(*reply))
    }

    /// Caches a reply. Beyond [`MAX_REPLIES`], evicts the oldest replies and raises `floor`, the
    /// lowest accepted sequence number, so that a retry of their proposals is rejected rather than
    /// applied again.
    pub(crate) fn cache_reply(&mut self, sequence: u64, reply: Reply) {
        self.replies.insert(sequence, reply);
        while self.replies.len() > MAX_REPLIES {
            if let Some((oldest, _)) = self.replies.pop_first() {
                self.floor = self.floor.max(oldest + 1);
            }
        }
    }

    /// Returns the cached reply to proposal `sequence` of incarnation `nonce`.
    pub(crate) fn cached_reply(&self, nonce: u64, sequence: u64) -> Option<Reply> {
        if nonce == self.nonce { self.replies.get(&sequence).copied() } else { None }
    }

    /// Returns the revision of the proposing node's latest proposal.
    pub(crate) const fn last_revision(&self) -> Revision {
        self.last_revision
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

/// Returns the reply that rejects a proposal older than its deduplication window.
pub(crate) const fn superseded(revision: Revision) -> Reply {
    Reply { revision, version: 0, outcome: Outcome::Superseded }
}

pub(crate) fn row(id: u64, origin: &DedupWindow) -> Bytes {
    let DedupWindow { nonce, floor, last_revision, replies } = origin;
    let replies = proto::OriginReplies {
        nonce: *nonce,
        floor: *floor,
        seen: last_revision.0,
        replies: replies
            .iter()
            .map(|(sequence, reply)| proto::KeptReply {
                sequence: *sequence,
                reply: Some((*reply).into()),
            })
            .collect(),
    };
    encode_exact(&proto::Row {
        row: Some(proto::row::Row::Origin(proto::OriginRow { origin: id, replies: Some(replies) })),
    })
}

pub(crate) fn from_row(row: proto::OriginRow) -> Result<(u64, DedupWindow), RecordError> {
    let stored = row.replies.ok_or(RecordError::Field("replies"))?;
    let mut replies = BTreeMap::new();
    for cached in stored.replies {
        let reply = cached.reply.ok_or(RecordError::Field("reply"))?;
        replies.insert(cached.sequence, reply.try_into()?);
    }
    let origin = DedupWindow {
        nonce: stored.nonce,
        floor: stored.floor,
        last_revision: Revision(stored.seen),
        replies,
    };
    Ok((row.origin, origin))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(nonce: u64, sequence: u64, floor: u64) -> ProposalId {
        ProposalId { origin: 1, nonce, sequence, floor }
    }

    #[test]
    fn admit_returns_cached_reply_and_rejects_superseded() {
        let mut origin = DedupWindow::default();
        let reply = Reply { revision: Revision(9), version: 1, outcome: Outcome::Done };
        assert_eq!(origin.admit(id(1, 1, 1), Revision(9)), DedupResult::Apply);
        origin.cache_reply(1, reply);
        assert_eq!(origin.admit(id(1, 1, 1), Revision(10)), DedupResult::Duplicate(reply));
        assert_eq!(origin.admit(id(1, 3, 2), Revision(11)), DedupResult::Apply);
        assert!(origin.is_empty());
        assert_eq!(origin.admit(id(1, 1, 1), Revision(12)), DedupResult::Superseded);
        assert_eq!(origin.admit(id(2, 1, 1), Revision(13)), DedupResult::Apply);
        assert_eq!(origin.admit(id(1, 4, 1), Revision(14)), DedupResult::Superseded);
    }

    #[test]
    fn dedup_window_is_bounded() {
        let mut origin = DedupWindow::default();
        for sequence in 1..=MAX_REPLIES as u64 + 10 {
            assert_eq!(origin.admit(id(1, sequence, 1), Revision(sequence)), DedupResult::Apply);
            origin.cache_reply(sequence, Reply::default());
        }
        assert_eq!(origin.len(), MAX_REPLIES);
        assert_eq!(origin.admit(id(1, 10, 1), Revision(1)), DedupResult::Superseded);
        let row = row(7, &origin);
        let proto::Row { row: Some(proto::row::Row::Origin(row)) } =
            prost::Message::decode(row).unwrap()
        else {
            panic!("expected an origin row")
        };
        assert_eq!(from_row(row).unwrap(), (7, origin));
    }
}
