//! What can go wrong past the parameters, and the one table of codes.

use std::fmt;

use hyper::StatusCode;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::kind::gray::MAX_RELEASES;
use quorate_core::naming::ServiceKey;
use quorate_core::time::Revision;
use quorate_raft::error::{ProposeError, ReadError};

/// What a write was about.
#[derive(Debug, Clone)]
pub(crate) enum Subject {
    /// A configuration, or a release of it.
    Config(GroupKey),
    /// A namespace.
    Namespace(NamespaceId),
    /// A service of naming.
    Service(ServiceKey),
    /// Switches of naming.
    Switches,
    /// What a namespace or a group may hold.
    Capacity,
    /// Several configurations.
    Changes(usize),
    /// A lock.
    Lock(Box<str>),
    /// Who may do what.
    Access,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(key) => key.fmt(f),
            Self::Namespace(id) => id.fmt(f),
            Self::Service(key) => key.fmt(f),
            Self::Switches => f.write_str("switches"),
            Self::Capacity => f.write_str("capacity"),
            Self::Changes(count) => write!(f, "{count} changes"),
            Self::Access => f.write_str("access-control"),
            Self::Lock(name) => write!(f, "lock {name}"),
        }
    }
}

/// Which capacity is used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExceededCapacity {
    /// Configurations of a group.
    GroupQuota,
    /// Configurations of a namespace.
    NamespaceQuota,
    /// Bytes of one content.
    Size,
}

impl ExceededCapacity {
    /// Code and text.
    pub(crate) const fn row(self) -> (u32, &'static str) {
        match self {
            Self::GroupQuota => (5032, "group capacity reach quota"),
            Self::NamespaceQuota => (5033, "tenant capacity reach quota"),
            Self::Size => (5034, "config content size is over limit"),
        }
    }
}

/// Why an operation was not done, whatever the dialect.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// Compare-and-set: the stored md5 is another one.
    #[error("the stored MD5 does not match the expected MD5")]
    CasMismatch {
        /// Of an atomic change: which part refused it, from 1.
        part: u64,
    },
    /// The same of a gray release.
    #[error("Cas publish gray config fail, server md5 may have changed.")]
    ReleaseCasMismatch,
    /// It was to be created and is there.
    #[error("the resource already exists")]
    Exists {
        /// As above.
        part: u64,
    },
    /// It was to be changed and is not there.
    #[error("the resource does not exist")]
    Absent {
        /// As above.
        part: u64,
        /// Of the command that found it so.
        revision: Revision,
    },
    /// The configuration has as many gray releases as it may.
    #[error("gray config version is over max count :{MAX_RELEASES}")]
    TooManyReleases,
    /// The namespace holds configurations, or there are too many namespaces.
    #[error("the resource is in use, or the limit for this kind of resource has been reached")]
    InUse,
    /// The content is not as its namespace demands.
    #[error("{text}")]
    Invalid {
        /// Of an atomic change: which part, from 1.
        part: u64,
        /// What is wrong.
        text: String,
    },
    /// There is no room for it, or it is larger than it may be.
    #[error(
        "Configuration {} exceeded [group={}, namespaceId={}].",
        if *.what == ExceededCapacity::Size { "content size limit" } else { "limit" },
        .key.group(),
        .key.namespace()
    )]
    OverCapacity {
        /// What is used up.
        what: ExceededCapacity,
        /// Of an atomic change: which part, from 1.
        part: u64,
        /// Of which configuration.
        key: GroupKey,
    },
    /// Some member of the cluster cannot apply this yet.
    #[error("this operation requires feature level {wanted}, but the cluster is at level {has}")]
    FeatureLevel {
        /// Level of the command.
        wanted: u32,
        /// Level of the cluster.
        has: u32,
    },
    /// A descriptive field is over its limit.
    #[error("{0}")]
    FieldTooLong(String),
    /// A field without a limit of its own is longer than the reference's store takes.
    #[error("a field exceeds its maximum length")]
    FieldDoesNotFit,
    /// Apply refused a repeat that it no longer remembers: the first may have been written.
    #[error("outcome unknown: a retried write of {subject} is too old to be deduplicated")]
    Superseded {
        /// What was to be written.
        subject: Subject,
    },
    /// The write did not end with a reply.
    #[error("cannot complete the write of {subject}")]
    Propose {
        /// What was to be written.
        subject: Subject,
        /// Why.
        #[source]
        cause: ProposeError,
    },
    /// A history record is damaged on this node's disk.
    #[error("cannot read the history on this node; try another node")]
    History,
    /// "cannot complete the read"
    #[error("read")]
    Read(#[source] ReadError),
    /// The bodies of all requests together are as large as this node holds.
    #[error("too many request bytes in flight")]
    BodiesInFlight,
    /// The same of answers that their clients have not taken yet.
    #[error("too many response bytes in flight")]
    AnswersInFlight,
}

impl Failure {
    /// The HTTP status.
    pub(crate) const fn status(&self) -> StatusCode {
        match self {
            Self::CasMismatch { .. }
            | Self::ReleaseCasMismatch
            | Self::FieldDoesNotFit
            | Self::History => StatusCode::INTERNAL_SERVER_ERROR,
            Self::FieldTooLong(_) | Self::TooManyReleases | Self::InUse | Self::Invalid { .. } => {
                StatusCode::BAD_REQUEST
            }
            Self::OverCapacity { .. } => StatusCode::TOO_MANY_REQUESTS,
            Self::Exists { .. } => StatusCode::GONE,
            Self::Propose { cause: ProposeError::TooLarge { .. }, .. } => {
                StatusCode::PAYLOAD_TOO_LARGE
            }
            Self::Absent { .. } => StatusCode::NOT_FOUND,
            Self::FeatureLevel { .. }
            | Self::Superseded { .. }
            | Self::Propose { .. }
            | Self::Read(_)
            | Self::BodiesInFlight
            | Self::AnswersInFlight => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Of an atomic change: which part refused it, from 1; else 0.
    pub(crate) const fn part(&self) -> u64 {
        match self {
            Self::CasMismatch { part }
            | Self::Exists { part }
            | Self::Absent { part, .. }
            | Self::Invalid { part, .. }
            | Self::OverCapacity { part, .. } => *part,
            Self::ReleaseCasMismatch
            | Self::TooManyReleases
            | Self::InUse
            | Self::FeatureLevel { .. }
            | Self::FieldTooLong(_)
            | Self::FieldDoesNotFit
            | Self::Superseded { .. }
            | Self::Propose { .. }
            | Self::History
            | Self::Read(_)
            | Self::BodiesInFlight
            | Self::AnswersInFlight => 0,
        }
    }

    /// The text for the client; `None` where the reference answers `false` alone.
    pub(crate) fn text(&self) -> Option<String> {
        let text = match self {
            Self::CasMismatch { .. }
            | Self::ReleaseCasMismatch
            | Self::FieldTooLong(_)
            | Self::FieldDoesNotFit
            | Self::TooManyReleases => return None,
            Self::Exists { .. }
            | Self::Absent { .. }
            | Self::InUse
            | Self::Invalid { .. }
            | Self::OverCapacity { .. }
            | Self::History => self.to_string(),
            Self::FeatureLevel { .. } => format!("{self}; upgrade all members first"),
            Self::Superseded { subject } => format!("data publish outcome unknown, key={subject}"),
            Self::Propose { subject, cause } => propose_text(subject, cause),
            Self::Read(cause) => read_text(cause),
            Self::BodiesInFlight | Self::AnswersInFlight => format!("{self}, try again later"),
        };
        Some(text)
    }
}

fn propose_text(key: &Subject, cause: &ProposeError) -> String {
    match cause {
        ProposeError::NoLeader => "no leader".to_owned(),
        ProposeError::Overloaded { .. } => {
            format!("too many writes in progress, data not published, key={key}")
        }
        ProposeError::TooLarge { .. } => format!("{cause}, nothing was written, key={key}"),
        ProposeError::DiskFull | ProposeError::NoFiles => {
            format!("{cause}, data not published, key={key}")
        }
        ProposeError::NoMajority { .. } => {
            format!("data publish failed, caused failed to notify majority, key={key}")
        }
        ProposeError::OutcomeUnknown { .. } => {
            format!("data publish outcome unknown, key={key}")
        }
        ProposeError::Stopped => {
            format!("node is stopping, data publish outcome unknown, key={key}")
        }
    }
}

fn read_text(cause: &ReadError) -> String {
    match cause {
        ReadError::NoLeader { .. } => "no leader confirmed the read".to_owned(),
        ReadError::Behind { wanted, applied, .. } => {
            format!("revision {wanted} not reached: this node has applied revision {applied}")
        }
        ReadError::Stopped => "node is stopping".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_core::key::{DataId, Group, NamespaceId};

    use super::*;

    #[test]
    fn writes_tell_unknown_from_failed() {
        let key = || {
            GroupKey::new(
                &NamespaceId::public(),
                &Group::parse("G").unwrap(),
                &DataId::parse("d").unwrap(),
            )
        };
        let waited = Duration::from_secs(5);
        for (cause, want) in [
            (ProposeError::NoLeader, "no leader"),
            (
                ProposeError::Overloaded { limit: 1 },
                "too many writes in progress, data not published, key=d+G+public",
            ),
            (ProposeError::DiskFull, "disk full, data not published, key=d+G+public"),
            (ProposeError::NoFiles, "too many open files, data not published, key=d+G+public"),
            (
                ProposeError::NoMajority { waited },
                "data publish failed, caused failed to notify majority, key=d+G+public",
            ),
            (
                ProposeError::OutcomeUnknown { waited },
                "data publish outcome unknown, key=d+G+public",
            ),
            (
                ProposeError::Stopped,
                "node is stopping, data publish outcome unknown, key=d+G+public",
            ),
        ] {
            let failure = Failure::Propose { subject: Subject::Config(key()), cause };
            assert_eq!(failure.text().as_deref(), Some(want));
            assert_eq!(failure.status(), 503);
        }
        for (failure, want) in [
            (Failure::BodiesInFlight, "too many request bytes in flight, try again later"),
            (Failure::AnswersInFlight, "too many response bytes in flight, try again later"),
        ] {
            assert_eq!((failure.status().as_u16(), failure.text().as_deref()), (503, Some(want)));
        }
        assert_eq!(
            (
                Failure::CasMismatch { part: 0 }.status().as_u16(),
                Failure::CasMismatch { part: 0 }.text(),
            ),
            (500, None)
        );
    }
}
