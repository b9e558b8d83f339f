//! Raft commands: one variant per replicated write. The payload types are defined in
//! [`crate::model`].

use crate::content::Md5;
use crate::key::GroupKey;
pub use crate::model::config::{ChangeItem, ConfigMetadata, Publish, Remove};
use crate::model::gray::GrayRule;
pub use crate::model::gray::{PublishGray, RemoveGray};
use crate::model::history::NAMESPACE_FLOOR_LEVEL;
pub use crate::model::history::TrimHistory;
use crate::model::kv::{self, KvOp};
pub use crate::model::namespace::{RemoveNamespace, SetNamespace};
pub use crate::model::transaction::{
    ExpectedPolicy, ExpectedRevision, GrayChange, TRANSACTION_LEVEL, Transaction,
};
pub use crate::proposal::{Cause, ExpectedMd5, Outcome, Presence, ProposalId, Reply, WriteSource};
use crate::time::Timestamp;

/// Minimum feature level at which a publish can keep the stored content type.
pub const KEEP_TYPE_LEVEL: u32 = 7;
/// Minimum feature level at which a write can have a note, the author's reason for the change.
pub const NOTE_LEVEL: u32 = 8;

/// A replicated write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Publishes a config.
    Publish(Publish),
    /// Removes a config.
    Remove(Remove),
    /// Raises the cluster's feature level. Requires feature level 2.
    RaiseLevel {
        /// The new level. A value below the current level has no effect.
        level: u32,
    },
    /// Bootstraps a new cluster: sets its first feature level and records that no auth mode has
    /// been chosen. If the cluster already has a feature level, or was in use without one, only
    /// raises the level. Requires feature level 7.
    Bootstrap {
        /// The initial feature level.
        level: u32,
    },
    /// Records node IDs that must never rejoin. Requires feature level 2.
    RetireNodes {
        /// The retired node IDs.
        nodes: Vec<u64>,
    },
    /// Changes no data, but makes each replica record its state hash at this revision, so that
    /// replicas can be compared. Requires feature level 2.
    Checkpoint,
    /// Publishes a gray release. Requires feature level 3.
    PublishGray(PublishGray),
    /// Removes a gray release. Requires feature level 3.
    RemoveGray(RemoveGray),
    /// Creates or updates a namespace. Requires feature level 3.
    SetNamespace(SetNamespace),
    /// Removes a namespace. Requires feature level 3.
    RemoveNamespace(RemoveNamespace),
    /// Removes old history entries. Requires feature level 3.
    TrimHistory(TrimHistory),
    /// Removes the history entries with these IDs, each only if it is by then the oldest of its
    /// config. Requires feature level 11.
    EvictHistory(Vec<u64>),
    /// Publishes and removes several configs atomically. Requires feature level 3.
    Changes(Vec<ChangeItem>),
    /// Checks and writes several KV entries in one transaction. Requires feature level 4.
    KvTransaction(Vec<KvOp>),
    /// Changes configs, gray releases and KV entries atomically. Requires feature level 9.
    Transaction(Box<Transaction>),
}

impl Command {
    /// Returns the minimum feature level at which this command may be proposed.
    #[must_use]
    pub fn level(&self) -> u32 {
        let level_for = |presence: Presence, cause: Cause| {
            if presence == Presence::Any && cause == Cause::Publish { 1 } else { 3 }
        };
        let keeps_type = |item: &ChangeItem| match item {
            ChangeItem::Publish(publish) => publish.metadata.keeps_type,
            ChangeItem::Remove(_) => false,
        };
        let is_restore = |item: &ChangeItem| {
            let (ChangeItem::Publish(Publish { cause, .. })
            | ChangeItem::Remove(Remove { cause, .. })) = item;
            *cause == Cause::Restore
        };
        match self {
            Self::Transaction(_)
            | Self::Publish(Publish { cause: Cause::Restore, .. })
            | Self::Remove(Remove { cause: Cause::Restore, .. })
            | Self::PublishGray(PublishGray {
                rule: GrayRule::Labels(_) | GrayRule::Rollout(_),
                ..
            }) => TRANSACTION_LEVEL,
            Self::Changes(items) if items.iter().any(is_restore) => TRANSACTION_LEVEL,
            Self::Publish(Publish { source, .. })
            | Self::Remove(Remove { source, .. })
            | Self::PublishGray(PublishGray { source, .. })
            | Self::RemoveGray(RemoveGray { source, .. })
                if source.has_note() =>
            {
                NOTE_LEVEL
            }
            Self::Changes(items) if items.iter().any(|item| item.source().has_note()) => NOTE_LEVEL,
            Self::Publish(publish) if publish.metadata.keeps_type => KEEP_TYPE_LEVEL,
            Self::Changes(items) if items.iter().any(keeps_type) => KEEP_TYPE_LEVEL,
            Self::Publish(publish) => level_for(publish.presence, publish.cause),
            Self::Remove(remove) if remove.expected.is_some() => 3,
            Self::Remove(remove) => level_for(remove.presence, remove.cause),
            Self::RaiseLevel { .. } | Self::RetireNodes { .. } | Self::Checkpoint => 2,
            Self::PublishGray(_)
            | Self::RemoveGray(_)
            | Self::SetNamespace(_)
            | Self::RemoveNamespace(_)
            | Self::TrimHistory(_)
            | Self::Changes(_) => 3,
            Self::KvTransaction(writes) => {
                writes.iter().map(|write| write.key.table.level()).max().unwrap_or(kv::LEVEL)
            }
            Self::EvictHistory(_) => NAMESPACE_FLOOR_LEVEL,
            Self::Bootstrap { .. } => kv::AUTH_LEVEL,
        }
    }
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
