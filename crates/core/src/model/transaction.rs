//! The transaction command, which changes configs, gray releases and KV entries atomically, and its
//! protobuf encoding.

use super::config::ChangeItem;
use super::gray::{GrayRule, PublishGray, RemoveGray};
use super::kv::{self, KvOp};
use crate::key::GroupKey;
use crate::proto::{self, RecordError};
use crate::time::Revision;

/// Minimum feature level at which apply enforces policies.
pub(crate) const POLICY_LEVEL: u32 = 9;

/// A command that applies all of its parts or none. If a part is rejected, the reply has its
/// position, counted from 1 through `changes`, `grays` and `kv`.
///
/// Removing a missing config or gray release has no effect and is not a rejection.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Transaction {
    /// The policies under which the transaction was decided. It must list every namespace that has
    /// a policy and in which it changes a config or gray release.
    pub policies: Vec<ExpectedPolicy>,
    /// Preconditions on configs. If one fails, the reply has the position of the change to that
    /// config, or 0 if there is none.
    pub expected: Vec<ExpectedRevision>,
    /// The rollout that makes this transaction, which may write the keys that it has locked.
    pub rollout: Option<u64>,
    /// The configs to publish or remove.
    pub changes: Vec<ChangeItem>,
    /// The changes to gray releases.
    pub grays: Vec<GrayChange>,
    /// The KV operations.
    pub kv: Vec<KvOp>,
}

/// A precondition on a namespace's policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedPolicy {
    /// The namespace ID.
    pub namespace: String,
    /// The revision of the policy's last write, or `None` if there must be no policy.
    pub revision: Option<Revision>,
}

/// A precondition on a config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedRevision {
    /// The config's key.
    pub key: GroupKey,
    /// The revision of the config's last write, or `None` if the config must not exist.
    pub revision: Option<Revision>,
}

/// A transaction's change to a gray release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrayChange {
    /// Creates or replaces a gray release.
    Publish(PublishGray),
    /// Removes a gray release.
    Remove(RemoveGray),
    /// Replaces only the rule of an existing gray release, and writes no history entry.
    SetRule {
        /// The config's key.
        key: GroupKey,
        /// The new rule, which also determines the release's name.
        rule: GrayRule,
    },
}

impl GrayChange {
    /// Returns the key of the target config.
    #[must_use]
    pub const fn key(&self) -> &GroupKey {
        match self {
            Self::Publish(PublishGray { key, .. })
            | Self::Remove(RemoveGray { key, .. })
            | Self::SetRule { key, .. } => key,
        }
    }

    fn to_wire(&self) -> proto::GrayChange {
        use crate::proto::gray_change::Change;
        let change = match self {
            Self::Publish(publish) => Change::Publish(publish.to_wire()),
            Self::Remove(remove) => Change::Remove(remove.to_wire()),
            Self::SetRule { key, rule } => Change::SetRule(proto::SetGrayRule {
                key: key.as_str().to_owned(),
                rule_kind: rule.code(),
                expression: rule.expression().to_owned(),
            }),
        };
        proto::GrayChange { change: Some(change) }
    }

    fn from_wire(change: proto::GrayChange) -> Result<Self, RecordError> {
        use crate::proto::gray_change::Change;
        Ok(match change.change.ok_or(RecordError::UnknownKind)? {
            Change::Publish(publish) => Self::Publish(PublishGray::from_wire(publish)?),
            Change::Remove(remove) => Self::Remove(RemoveGray::from_wire(remove)?),
            Change::SetRule(set) => Self::SetRule {
                key: GroupKey::from_record(&set.key)?,
                rule: GrayRule::from_wire(set.rule_kind, set.expression.into())?,
            },
        })
    }
}

impl Transaction {
    pub(crate) fn to_wire(&self) -> proto::Transaction {
        let Self { policies, expected, rollout, changes, grays, kv } = self;
        let to_wire = |name: &str, revision: Option<Revision>| proto::ExpectedRevision {
            name: name.to_owned(),
            revision: revision.map(|revision| revision.0),
        };
        proto::Transaction {
            policies: policies.iter().map(|it| to_wire(&it.namespace, it.revision)).collect(),
            expected: expected.iter().map(|it| to_wire(it.key.as_str(), it.revision)).collect(),
            rollout: *rollout,
            changes: changes.iter().map(ChangeItem::to_wire).collect(),
            grays: grays.iter().map(GrayChange::to_wire).collect(),
            writes: kv.iter().map(kv::write_to_wire).collect(),
        }
    }

    pub(crate) fn from_wire(transaction: proto::Transaction) -> Result<Self, RecordError> {
        let proto::Transaction { policies, expected, rollout, changes, grays, writes } =
            transaction;
        let policy = |it: proto::ExpectedRevision| ExpectedPolicy {
            namespace: it.name,
            revision: it.revision.map(Revision),
        };
        let config = |it: proto::ExpectedRevision| -> Result<_, RecordError> {
            let key = GroupKey::from_record(&it.name)?;
            Ok(ExpectedRevision { key, revision: it.revision.map(Revision) })
        };
        Ok(Self {
            policies: policies.into_iter().map(policy).collect(),
            expected: expected.into_iter().map(config).collect::<Result<_, _>>()?,
            rollout,
            changes: changes.into_iter().map(ChangeItem::from_wire).collect::<Result<_, _>>()?,
            grays: grays.into_iter().map(GrayChange::from_wire).collect::<Result<_, _>>()?,
            kv: writes.into_iter().map(kv::write_from_wire).collect::<Result<_, _>>()?,
        })
    }
}
