//! Types shared by all proposals: author, cause, preconditions, deduplication ID and reply.

use bytes::Bytes;

use crate::content::Md5;
use crate::proto::{self, RecordError, md5_from_wire};
use crate::time::Revision;

/// The author of a write, and the author's note. All fields may be empty.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WriteSource {
    /// The author's name: Nacos's `src_user` request parameter, or the authenticated identity.
    pub user: String,
    /// The client's IP address, as seen by the API layer.
    pub ip: String,
    /// The author's reason for the write, stored only in the history.
    pub note: String,
}

impl WriteSource {
    /// Creates a source without a note.
    #[must_use]
    pub const fn new(user: String, ip: String) -> Self {
        Self { user, ip, note: String::new() }
    }

    pub(crate) const fn has_note(&self) -> bool {
        !self.note.is_empty()
    }
}

/// The MD5 that a compare-and-set write expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedMd5 {
    /// A valid digest.
    Digest(Md5),
    /// The client sent an invalid digest, which matches no stored MD5.
    NeverEqual,
}

/// A precondition on the existence of a config.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Presence {
    /// The config may or may not exist.
    #[default]
    Any,
    /// The config must not exist.
    MustNotExist,
    /// The config must exist.
    MustExist,
}

impl Presence {
    pub(crate) const fn from_wire(only_new: bool, only_old: bool) -> Self {
        match (only_new, only_old) {
            (true, _) => Self::MustNotExist,
            (false, true) => Self::MustExist,
            (false, false) => Self::Any,
        }
    }
}

/// The kind of action that led to a write, recorded in the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Cause {
    /// An ordinary publish or removal.
    #[default]
    Publish,
    /// An import from an archive.
    Import,
    /// A clone of another config.
    Clone,
    /// A rollback to an earlier version.
    Rollback {
        /// The ID of the history entry that is rolled back.
        history_id: u64,
    },
    /// A point-in-time restore.
    Restore,
}

impl Cause {
    pub(crate) const fn code(self) -> (u32, u64) {
        match self {
            Self::Publish => (0, 0),
            Self::Import => (1, 0),
            Self::Clone => (2, 0),
            Self::Rollback { history_id } => (3, history_id),
            Self::Restore => (4, 0),
        }
    }

    pub(crate) const fn from_code(code: u32, history_id: u64) -> Result<Self, RecordError> {
        match code {
            0 => Ok(Self::Publish),
            1 => Ok(Self::Import),
            2 => Ok(Self::Clone),
            3 => Ok(Self::Rollback { history_id }),
            4 => Ok(Self::Restore),
            _ => Err(RecordError::Field("cause")),
        }
    }
}

/// The unique ID of a proposal, by which apply detects duplicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ProposalId {
    /// The ID of the node that received the request.
    pub origin: u64,
    /// The proposing node's incarnation: a counter that increases with each start.
    pub nonce: u64,
    /// The sequence number within the incarnation, starting at 1. 0 disables deduplication.
    pub sequence: u64,
    /// The lowest sequence number that the proposing node still has in flight. Apply drops that
    /// node's cached replies below it.
    pub floor: u64,
}

/// The outcome of applying a command. Every outcome except `Done` and `Absent` guarantees that the
/// data is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Outcome {
    /// The write succeeded.
    #[default]
    Done,
    /// A compare-and-set failed: the stored MD5 or revision differs.
    CasMismatch,
    /// The proposal was not applied, because it is too old to be checked for being a duplicate.
    Superseded,
    /// The item to remove or update does not exist.
    Absent,
    /// The item to create already exists.
    Exists,
    /// The config already has the maximum number of gray releases.
    TooManyGrayReleases,
    /// The namespace to remove contains configs, or a creation would exceed the limit on namespaces
    /// or KV entries.
    InUse,
    /// The write does not expect the current revision of its namespace's policy.
    PolicyChanged,
    /// A rollout has locked the config. [`Reply::version`] is the rollout's ID.
    InRollout,
}

/// The reply that apply returns to the proposer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reply {
    /// The revision of the applied log entry. For a retried proposal, that of the first attempt.
    pub revision: Revision,
    /// For a publish or removal, the config's version, or 0 if it does not exist. For a history
    /// trim, the number of entries removed. For a rejected multi-config change or KV transaction,
    /// the 1-based position of the operation that failed.
    pub version: u64,
    /// The outcome of the command.
    pub outcome: Outcome,
}

pub(crate) fn expected_to_wire(expected: Option<ExpectedMd5>) -> Option<Bytes> {
    expected.map(|expected| match expected {
        ExpectedMd5::Digest(md5) => Bytes::copy_from_slice(&md5.0),
        ExpectedMd5::NeverEqual => Bytes::new(),
    })
}

pub(crate) fn expected_from_wire(expected: Option<Bytes>) -> Option<ExpectedMd5> {
    expected
        .map(|digest| md5_from_wire(&digest).map_or(ExpectedMd5::NeverEqual, ExpectedMd5::Digest))
}

impl From<Reply> for proto::Reply {
    fn from(reply: Reply) -> Self {
        let outcome = match reply.outcome {
            Outcome::Done => 0,
            Outcome::CasMismatch => 1,
            Outcome::Superseded => 2,
            Outcome::Absent => 3,
            Outcome::Exists => 4,
            Outcome::TooManyGrayReleases => 5,
            Outcome::InUse => 6,
            Outcome::PolicyChanged => 7,
            Outcome::InRollout => 8,
        };
        Self { revision: reply.revision.0, version: reply.version, outcome }
    }
}

impl TryFrom<proto::Reply> for Reply {
    type Error = RecordError;

    fn try_from(reply: proto::Reply) -> Result<Self, RecordError> {
        let outcome = match reply.outcome {
            0 => Outcome::Done,
            1 => Outcome::CasMismatch,
            2 => Outcome::Superseded,
            3 => Outcome::Absent,
            4 => Outcome::Exists,
            5 => Outcome::TooManyGrayReleases,
            6 => Outcome::InUse,
            7 => Outcome::PolicyChanged,
            8 => Outcome::InRollout,
            _ => return Err(RecordError::Field("outcome")),
        };
        Ok(Self { revision: Revision(reply.revision), version: reply.version, outcome })
    }
}
