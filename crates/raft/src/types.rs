//! The Raft types: node ID, member, log entry, and openraft's type configuration.
//!
//! All use of openraft stays inside this crate.

use std::fmt;

use bytes::Bytes;
use openraft::raft::responder::Responder;
use quorate_core::command::Reply;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};

/// openraft's type parameters. They use the standard leader ID, which allows one leader per term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Record;
    type R = Reply;
    type NodeId = NodeId;
    type Node = Member;
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Member>;
    type Payload = openraft::EntryPayload<Record, Membership>;
    type Entry = openraft::impls::Entry<
        <Self::LeaderId as openraft::vote::RaftLeaderId>::Committed,
        Self::Payload,
    >;
    type AsyncRuntime = crate::host::Runtime;
    type Responder<T>
        = WriteResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// A callback that receives the result of one write. It is called once, on openraft's thread.
pub struct WriteResponder<T>(Box<dyn FnOnce(T) + Send>);

impl<T> WriteResponder<T> {
    /// Wraps a callback, which must be fast and must not block.
    pub fn new(callback: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(callback))
    }
}

impl<T: openraft::OptionalSend + 'static> Responder<TypeConfig, T> for WriteResponder<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// Random 64-bit identity of a node, kept in its data directory and never reused.
pub type NodeId = u64;

/// A log index. Entry 0 is the bootstrap membership.
pub type LogIndex = u64;

/// Returns the revision of an entry: its log index plus 1, so that revision 0 means "nothing
/// applied".
#[must_use]
pub const fn revision_of(index: LogIndex) -> Revision {
    Revision(index + 1)
}

/// The term and index of an entry.
pub type LogId = openraft::alias::LogIdOf<TypeConfig>;
/// A Raft vote: the term, the candidate, and whether a majority granted it.
pub type Vote = openraft::alias::VoteOf<TypeConfig>;
/// An entry of the log.
pub type Entry = openraft::alias::EntryOf<TypeConfig>;
/// The members, and which of them are voters.
pub(crate) type Membership = openraft::Membership<NodeId, Member>;
/// A membership with the ID of its log entry.
pub type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
/// The last log ID and membership of a snapshot.
pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// An encoded proposal (`quorate_core::record::encode_proposal`). The bytes have their own allocation, shared
/// by the log, replication and apply.
#[derive(Clone, PartialEq, Eq)]
pub struct Record(pub Bytes);

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Record({} bytes)", self.0.len())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A member's addresses. They can change and are not part of its identity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Member {
    /// The `host:port` at which other nodes reach this member.
    pub peer: String,
    /// `host:port` where clients reach its HTTP listener.
    pub http: String,
    /// `host:port` where clients reach its gRPC listener.
    pub grpc: String,
    /// Whether the member is excluded from automatic promotion to voter.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stays_learner: bool,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.peer)
    }
}

/// Creates a log ID.
#[must_use]
pub const fn log_id(term: u64, index: LogIndex) -> LogId {
    LogId { leader_id: openraft::vote::leader_id_std::CommittedLeaderId { term }, index }
}

/// Returns the term of a log ID.
#[must_use]
pub const fn term_of(id: &LogId) -> u64 {
    id.leader_id.term
}

/// Describes a log position for an operator.
pub(crate) fn describe_position(id: Option<LogId>) -> String {
    id.map_or_else(
        || "none".to_owned(),
        |id| format!("index {} of term {}", id.index, term_of(&id)),
    )
}
