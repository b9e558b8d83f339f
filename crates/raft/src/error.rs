//! Errors of writes, reads and peer queries. Each variant of [`ProposeError`] and [`ReadError`]
//! indicates whether the caller should retry.

use std::fmt;
use std::time::Duration;

/// The size of the replicated data, and its quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaUsage {
    /// The estimated memory of the data.
    pub used_bytes: u64,
    /// The lowest quota among the voters.
    pub quota_bytes: u64,
}

impl fmt::Display for QuotaUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Round up, so that a full quota does not appear to have room.
        let [used, quota] =
            [self.used_bytes, self.quota_bytes].map(|it| it.saturating_mul(10).div_ceil(1 << 20));
        write!(f, "{}.{} of {}.{} MiB used", used / 10, used % 10, quota / 10, quota % 10)
    }
}

/// The error of a write that was not applied, or whose outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// No leader was known until the deadline. Nothing was written: try again.
    #[error("no leader")]
    NoLeader,
    /// This node has too many proposals in flight. Nothing was written: back off.
    #[error("too many writes in progress (the limit is {limit})")]
    Overloaded {
        /// The maximum number of proposals in flight.
        limit: usize,
    },
    /// The command is too large for a message between nodes. Nothing was written: split the write.
    #[error("the write is too large: {bytes} bytes, and the limit is {limit}")]
    TooLarge {
        /// The size of the command.
        bytes: usize,
        /// The maximum size.
        limit: usize,
    },
    /// The disk of this node, or of too many other nodes, is full. Nothing was written: retry after
    /// space is freed.
    #[error("disk full")]
    DiskFull,
    /// Like [`ProposeError::DiskFull`], but file descriptors are exhausted.
    #[error("too many open files")]
    TooManyOpenFiles,
    /// The write would take the data over its quota. Nothing was written: delete data first.
    #[error("data quota exceeded ({usage}{limit_source})")]
    OverQuota {
        /// The size of the data and the quota.
        usage: QuotaUsage,
        /// The clause that names the voter that sets the quota, if the voters' quotas differ.
        limit_source: String,
    },
    /// A member does not support the feature level that the write needs, or holds it back. Nothing was
    /// written: finish the upgrade first.
    #[error("this operation requires feature level {required}, but the cluster is at level {has}")]
    FeatureLevel {
        /// The level that the write requires.
        required: u32,
        /// The cluster's level.
        has: u32,
    },
    /// A leader accepted the write, but no majority confirmed it before the deadline. It may still
    /// commit: read before retrying.
    #[error("no majority confirmed the write within {waited:?}")]
    NoMajority {
        /// The time that the caller waited.
        waited: Duration,
    },
    /// The leader was lost, or this node did not apply the write in time. It may have committed:
    /// read before retrying.
    #[error("outcome unknown after {waited:?}")]
    OutcomeUnknown {
        /// The time that the caller waited.
        waited: Duration,
    },
    /// This node is stopping or has stopped. The outcome of the write is unknown.
    #[error("node is stopping")]
    Stopped,
}

/// A read whose consistency requirement this node could not meet.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// No leader confirmed a read index within the deadline.
    #[error("no leader confirmed the read within {waited:?}")]
    NoLeader {
        /// The time that the caller waited.
        waited: Duration,
    },
    /// This node did not apply the requested revision before the deadline.
    #[error(
        "revision {requested} was not applied within {waited:?}; this node is at revision {applied}"
    )]
    Behind {
        /// The requested revision.
        requested: u64,
        /// The revision that this node has applied.
        applied: u64,
        /// The time that the caller waited.
        waited: Duration,
    },
    /// This node's instance lists are incomplete: use another node, or retry.
    #[error("this node is still receiving the instances of the other nodes")]
    IncompleteLists,
    /// This node is stopping.
    #[error("node is stopping")]
    Stopped,
}

/// A query to this node or to a peer that returned no response.
#[derive(Debug, thiserror::Error)]
pub enum PeerQueryError {
    /// The target is not in the membership.
    #[error("the node is not a cluster member")]
    NotMember,
    /// The peer's address cannot be parsed.
    #[error(transparent)]
    InvalidAddress(#[from] tonic::transport::Error),
    /// The connection failed, or the peer returned an error.
    #[error("{}", .0.message())]
    Call(#[from] tonic::Status),
    /// The peer did not respond before the deadline.
    #[error("request timed out")]
    TimedOut,
    /// This node has no query handler yet.
    #[error("the node is not ready for peer queries")]
    NotReady,
    /// This node's query handler failed.
    #[error("{0}")]
    Handler(Box<dyn std::error::Error + Send + Sync>),
}
