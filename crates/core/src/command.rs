//! Raft commands: one variant per replicated write. The payload types are defined in
//! [`crate::model`].

use crate::content::Md5;
use crate::key::GroupKey;
pub use crate::model::config::{ChangeItem, ConfigMetadata, Publish, Remove};
pub use crate::model::gray::{PublishGray, RemoveGray};
pub use crate::model::history::TrimHistory;
use crate::model::kv::KvOp;
pub use crate::model::namespace::{RemoveNamespace, SetNamespace};
pub use crate::model::transaction::{ExpectedPolicy, ExpectedRevision, GrayChange, Transaction};
pub use crate::proposal::{Cause, ExpectedMd5, Outcome, Presence, ProposalId, Reply, WriteSource};
use crate::time::Timestamp;

/// A replicated write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Publishes a config.
    Publish(Publish),
    /// Removes a config.
    Remove(Remove),
    /// Raises the cluster's feature level.
    RaiseLevel {
        /// The new level. A value below the current level has no effect.
        level: u32,
    },
    /// Bootstraps a new cluster: sets its first feature level and records that no auth mode has
    /// been chosen. If the cluster already has a feature level, or was in use without one, only
    /// raises the level.
    Bootstrap {
        /// The initial feature level.
        level: u32,
    },
    /// Records node IDs that must never rejoin.
    RetireNodes {
        /// The retired node IDs.
        nodes: Vec<u64>,
    },
    /// Changes no data, but makes each replica record its state hash at this revision, so that
    /// replicas can be compared.
    Checkpoint,
    /// Publishes a gray release.
    PublishGray(PublishGray),
    /// Removes a gray release.
    RemoveGray(RemoveGray),
    /// Creates or updates a namespace.
    SetNamespace(SetNamespace),
    /// Removes a namespace.
    RemoveNamespace(RemoveNamespace),
    /// Removes old history entries.
    TrimHistory(TrimHistory),
    /// Removes the history entries with these IDs, each only if it is by then the oldest of its
    /// config.
    EvictHistory(Vec<u64>),
    /// Publishes and removes several configs atomically.
    Changes(Vec<ChangeItem>),
    /// Checks and writes several KV entries in one transaction.
    KvTransaction(Vec<KvOp>),
    /// Changes configs, gray releases and KV entries atomically.
    Transaction(Box<Transaction>),
}

/// The payload of one log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The ID by which apply recognizes a retried proposal.
    pub id: ProposalId,
    /// The leader's timestamp.
    pub time: Timestamp,
    /// The command to apply.
    pub command: Command,
}

/// A config change that listeners may need to be notified of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeEvent {
    /// The changed config.
    pub key: GroupKey,
    /// The MD5 of the formal (non-gray) content after the change, or `None` if the config does not
    /// exist.
    pub md5: Option<Md5>,
}
