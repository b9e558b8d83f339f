//! Errors of domain operations, with their status codes and client messages.

use std::fmt;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::gray::MAX_GRAY_RELEASES;
use quorate_core::model::history::MAX_NOTE_CHARS;
use quorate_core::naming::ServiceKey;
use quorate_core::time::Revision;
use quorate_raft::error::{ProposeError, ReadError};
use quorate_raft::membership::FLOOR_LEVEL;

use crate::domain::operation::policy_violation::PolicyViolation;
use crate::platform::work_queue::WorkError;

/// The target of a write.
#[derive(Debug, Clone)]
pub enum Subject {
    /// A config or one of its gray releases.
    Config(GroupKey),
    Namespace(NamespaceId),
    Service(ServiceKey),
    /// The naming switches.
    Switches,
    /// The capacity limits of a namespace or group.
    Capacity,
    /// An atomic change with this many publishes and deletions.
    Changes(usize),
    Lock(Box<str>),
    /// The status of scheduled backups.
    Backup,
    /// Endpoints, webhooks or the event ring.
    Integrations,
    /// The active key for encryption at rest.
    EncryptionKey,
    /// Access control records.
    Access,
    /// The rollout with this ID.
    Rollout(u64),
}

impl Subject {
    /// Returns the field that names the target in an error message.
    fn as_field(&self) -> String {
        if let Self::Changes(count) = self {
            format!("changes={count}")
        } else {
            format!("key={self}")
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(key) => key.fmt(f),
            Self::Namespace(id) => id.fmt(f),
            Self::Service(key) => key.fmt(f),
            Self::Switches => f.write_str("switches"),
            Self::Backup => f.write_str("backup"),
            Self::EncryptionKey => f.write_str("encryption key"),
            Self::Capacity => f.write_str("capacity"),
            Self::Changes(1) => f.write_str("1 change"),
            Self::Changes(count) => write!(f, "{count} changes"),
            Self::Integrations => f.write_str("integrations"),
            Self::Access => f.write_str("access-control"),
            Self::Lock(name) => write!(f, "lock {name}"),
            Self::Rollout(id) => write!(f, "rollout {id}"),
        }
    }
}

/// Nacos's error code for a full cluster, which a write over the data quota gets.
pub(crate) const OVER_CLUSTER_QUOTA: u32 = 5031;

/// The capacity limit that a write exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExceededCapacity {
    /// Number of configs in a group.
    GroupQuota,
    /// Number of configs in a namespace.
    NamespaceQuota,
    /// Size of one config's content.
    Size,
}

impl ExceededCapacity {
    /// Returns Nacos's error code and message.
    pub(crate) const fn code_and_message(self) -> (u32, &'static str) {
        match self {
            Self::GroupQuota => (5032, "group capacity reach quota"),
            Self::NamespaceQuota => (5033, "tenant capacity reach quota"),
            Self::Size => (5034, "config content size is over limit"),
        }
    }
}

/// The reason an operation failed, independent of the protocol.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// A compare-and-set precondition failed.
    #[error("the stored MD5 does not match the expected MD5")]
    CasMismatch {
        /// The position of the failing item in an atomic change, starting at 1.
        part: u64,
    },
    /// The compare-and-set of a gray release failed.
    #[error("Cas publish gray config fail, server md5 may have changed.")]
    GrayCasMismatch,
    /// The resource to create already exists.
    #[error("the resource already exists")]
    Exists {
        /// The position of the failing item in an atomic change, starting at 1.
        part: u64,
    },
    /// The resource to change does not exist.
    #[error("the resource does not exist")]
    NotFound {
        /// The position of the failing item in an atomic change, starting at 1.
        part: u64,
        /// The revision at which the resource was missing.
        revision: Revision,
    },
    /// The config has the maximum number of gray releases.
    #[error("gray config version is over max count :{MAX_GRAY_RELEASES}")]
    TooManyGrayReleases,
    /// The namespace is not empty, or the limit on namespaces or KV entries is reached.
    #[error("the resource is in use, or the limit for this kind of resource has been reached")]
    InUse,
    /// The namespace's policy blocks the change.
    #[error("{violation}")]
    Policy {
        /// The position of the failing item in an atomic change, starting at 1.
        part: u64,
        violation: Box<PolicyViolation>,
    },
    /// The namespace's policy changed after the write was checked against it.
    #[error("the namespace's policy changed during the write; nothing was written, try again")]
    PolicyChanged,
    /// A rollout has locked the config.
    #[error(
        "the config is locked by rollout {rollout}; wait for it to end, or abort it with `quorate \
         rollout abort {rollout}`"
    )]
    InRollout { rollout: u64 },
    /// The content violates its namespace's validation rules.
    #[error("{text}")]
    Invalid {
        /// The position of the failing item in an atomic change, starting at 1.
        part: u64,
        text: String,
    },
    /// The write exceeds a quota or the content size limit.
    #[error(
        "Configuration {} exceeded [group={}, namespaceId={}].",
        if *.limit == ExceededCapacity::Size { "content size limit" } else { "limit" },
        .key.group(),
        .key.namespace()
    )]
    OverCapacity {
        limit: ExceededCapacity,
        /// The position of the failing item in an atomic change, starting at 1.
        part: u64,
        key: GroupKey,
    },
    /// A metadata field exceeds its limit.
    #[error("{0}")]
    FieldTooLong(String),
    /// The application name, encrypted data key or author is longer than its column in Nacos's
    /// database.
    #[error("{field} exceeds its maximum length of {limit} characters")]
    FieldDoesNotFit { field: &'static str, limit: usize },
    /// The note that describes a change is too long or contains a control character.
    #[error("invalid note: expected one line of at most {MAX_NOTE_CHARS} characters")]
    InvalidNote,
    /// A retry arrived after its deduplication record was evicted. The first attempt may have been
    /// applied.
    #[error("outcome unknown: a retried write of {subject} is too old to be deduplicated")]
    Superseded {
        /// The target of the write.
        subject: Subject,
    },
    /// The proposal failed, or its outcome is unknown.
    #[error("cannot complete the write of {subject}: {cause}")]
    Propose {
        /// The target of the write.
        subject: Subject,
        /// The error from Raft.
        cause: ProposeError,
    },
    /// A history entry is corrupt on this node's disk.
    #[error("cannot read the history on this node; try another node")]
    History,
    /// This node cannot serve the read with the requested consistency.
    #[error("cannot complete the read: {0}")]
    Read(ReadError),
    /// The memory budget for request bodies is exhausted.
    #[error("too many request bytes in flight")]
    BodiesInFlight,
    /// The memory budget for unsent responses is exhausted.
    #[error("too many response bytes in flight")]
    ResponsesInFlight,
    /// The work queue did not run a check.
    #[error(transparent)]
    Work(#[from] WorkError),
}

impl From<PolicyViolation> for OperationError {
    fn from(violation: PolicyViolation) -> Self {
        Self::Policy { part: 0, violation: Box::new(violation) }
    }
}

impl OperationError {
    /// Returns whether a policy or a rollout blocked the write. Every protocol reports that as a
    /// conflict with its reason, even on routes where Nacos has a fixed error response.
    pub(crate) const fn is_blocked(&self) -> bool {
        matches!(self, Self::Policy { .. } | Self::PolicyChanged | Self::InRollout { .. })
    }

    /// Returns whether the data quota rejected the write.
    pub(crate) const fn is_over_quota(&self) -> bool {
        matches!(self, Self::Propose { cause: ProposeError::OverQuota { .. }, .. })
    }

    /// Returns the position of the failing item in an atomic change, starting at 1, or 0 if there
    /// is none.
    pub(crate) const fn part(&self) -> u64 {
        match self {
            Self::CasMismatch { part }
            | Self::Exists { part }
            | Self::NotFound { part, .. }
            | Self::Invalid { part, .. }
            | Self::Policy { part, .. }
            | Self::OverCapacity { part, .. } => *part,
            Self::GrayCasMismatch
            | Self::TooManyGrayReleases
            | Self::InUse
            | Self::PolicyChanged
            | Self::InRollout { .. }
            | Self::FieldTooLong(_)
            | Self::FieldDoesNotFit { .. }
            | Self::InvalidNote
            | Self::Superseded { .. }
            | Self::Propose { .. }
            | Self::History
            | Self::Read(_)
            | Self::Work(_)
            | Self::BodiesInFlight
            | Self::ResponsesInFlight => 0,
        }
    }

    /// Returns the message for the client, or `None` where Nacos responds only with `false`.
    pub(crate) fn client_message(&self) -> Option<String> {
        let message = match self {
            Self::CasMismatch { .. }
            | Self::GrayCasMismatch
            | Self::FieldTooLong(_)
            | Self::FieldDoesNotFit { .. }
            | Self::TooManyGrayReleases => return None,
            Self::Exists { .. }
            | Self::NotFound { .. }
            | Self::InUse
            | Self::PolicyChanged
            | Self::InRollout { .. }
            | Self::Policy { .. }
            | Self::Invalid { .. }
            | Self::InvalidNote
            | Self::OverCapacity { .. }
            | Self::History => self.to_string(),
            Self::Superseded { subject } => {
                format!("data publish outcome unknown, {}", subject.as_field())
            }
            Self::Propose { subject, cause } => propose_message(subject, cause),
            Self::Read(cause) => read_message(cause),
            Self::ResponsesInFlight => format!("{self}, try again later or request less data"),
            Self::Work(_) | Self::BodiesInFlight => {
                format!("{self}, try again later")
            }
        };
        Some(message)
    }
}

fn propose_message(subject: &Subject, cause: &ProposeError) -> String {
    let field = subject.as_field();
    match cause {
        ProposeError::NoLeader => "no leader".to_owned(),
        ProposeError::Overloaded { .. } => {
            format!("too many writes in progress, data not published, {field}")
        }
        ProposeError::TooLarge { .. } => format!("{cause}, nothing was written, {field}"),
        ProposeError::OverQuota { .. } => format!(
            "{cause}, nothing was written, {field}; delete unused data, or raise the memory \
             limit or data_quota_bytes on every voter"
        ),
        ProposeError::DiskFull | ProposeError::TooManyOpenFiles => {
            format!("{cause}, data not published, {field}")
        }
        ProposeError::FeatureLevel { required: FLOOR_LEVEL, .. } => {
            format!("{cause}; upgrade or stop the members that run an older release")
        }
        ProposeError::FeatureLevel { .. } => format!(
            "{cause}; upgrade all members first, and run `quorate cluster finish-upgrade` if the \
             level is held"
        ),
        ProposeError::NoMajority { .. } => {
            format!("data publish failed, caused failed to notify majority, {field}")
        }
        ProposeError::OutcomeUnknown { .. } => {
            format!("data publish outcome unknown, {field}")
        }
        ProposeError::Stopped => {
            format!("node is stopping, data publish outcome unknown, {field}")
        }
    }
}

fn read_message(cause: &ReadError) -> String {
    match cause {
        ReadError::NoLeader { .. } => "no leader confirmed the read".to_owned(),
        ReadError::Behind { requested: required, applied, .. } => {
            format!("revision {required} not reached: this node has applied revision {applied}")
        }
        ReadError::IncompleteLists => format!("{cause}; try again later, or use another node"),
        ReadError::Stopped => "node is stopping".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_core::key::{DataId, Group, NamespaceId};

    use super::*;

    #[test]
    fn display_includes_raft_cause() {
        let write =
            OperationError::Propose { subject: Subject::Switches, cause: ProposeError::NoLeader };
        assert_eq!(write.to_string(), "cannot complete the write of switches: no leader");
        let read = OperationError::Read(ReadError::Stopped).to_string();
        assert_eq!(read, format!("cannot complete the read: {}", ReadError::Stopped));
    }

    #[test]
    fn write_errors_distinguish_unknown_outcome_from_failure() {
        let key = || {
            GroupKey::new(
                &NamespaceId::public(),
                &Group::parse("G").unwrap(),
                &DataId::parse("d").unwrap(),
            )
        };
        let guard = Duration::from_secs(5);
        for (cause, expected) in [
            (ProposeError::NoLeader, "no leader"),
            (
                ProposeError::Overloaded { limit: 1 },
                "too many writes in progress, data not published, key=d+G+public",
            ),
            (ProposeError::DiskFull, "disk full, data not published, key=d+G+public"),
            (
                ProposeError::TooManyOpenFiles,
                "too many open files, data not published, key=d+G+public",
            ),
            (
                ProposeError::NoMajority { waited: guard },
                "data publish failed, caused failed to notify majority, key=d+G+public",
            ),
            (
                ProposeError::OutcomeUnknown { waited: guard },
                "data publish outcome unknown, key=d+G+public",
            ),
            (
                ProposeError::Stopped,
                "node is stopping, data publish outcome unknown, key=d+G+public",
            ),
        ] {
            let error = OperationError::Propose { subject: Subject::Config(key()), cause };
            assert_eq!(error.client_message().as_deref(), Some(expected));
            assert_eq!(error.status(), 503);
        }
        for (error, expected) in [
            (OperationError::BodiesInFlight, "too many request bytes in flight, try again later"),
            (
                OperationError::ResponsesInFlight,
                "too many response bytes in flight, try again later or request less data",
            ),
        ] {
            assert_eq!(
                (error.status().as_u16(), error.client_message().as_deref()),
                (503, Some(expected))
            );
        }
        assert_eq!(
            (
                OperationError::CasMismatch { part: 0 }.status().as_u16(),
                OperationError::CasMismatch { part: 0 }.client_message(),
            ),
            (500, None)
        );
    }
}
