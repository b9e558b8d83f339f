//! The two guards on config writes: a namespace's policy, and the lock that a rollout holds on its
//! keys. Apply checks both, so they also hold for a write from a node whose state is outdated.

use super::State;
use crate::command::{
    ChangeItem, Command, GrayChange, Outcome, Publish, PublishGray, Remove, RemoveGray, Reply,
    Transaction,
};
use crate::key::GroupKey;
use crate::model::config::ConfigEntry;
use crate::model::gray::ROLLOUT;
use crate::model::policy::is_policy_key;
use crate::model::transaction::POLICY_LEVEL;
use crate::time::Revision;

impl State {
    /// Returns whether any namespace has a policy. O(1).
    ///
    /// Below feature level 9, a config with a policy's name is an ordinary config, so that an old
    /// log replays to the same state.
    #[must_use]
    pub fn has_policies(&self) -> bool {
        !self.policies.is_empty() && self.header.cluster.feature_level >= POLICY_LEVEL
    }

    /// Returns the config that holds a namespace's policy.
    #[must_use]
    pub fn policy(&self, namespace: &str) -> Option<&ConfigEntry> {
        if self.has_policies() { self.config(self.policies.get(namespace)?) } else { None }
    }

    /// Returns the revision of the last write to a namespace's policy.
    #[must_use]
    pub fn policy_revision(&self, namespace: &str) -> Option<Revision> {
        self.policy(namespace).map(ConfigEntry::modify_revision)
    }

    /// Returns the ID of the rollout that has locked a config.
    #[must_use]
    pub fn rollout_of(&self, key: &GroupKey) -> Option<u64> {
        self.gray_releases(key)?.get(ROLLOUT)?.rule.rollout_id()
    }

    /// Updates the index of policies after a config was created or removed.
    pub(super) fn index_policy(&mut self, key: &GroupKey) {
        if !is_policy_key(key) {
            return;
        }
        if self.configs.contains_key(key) {
            self.policies.insert(key.namespace().to_owned(), key.clone());
        } else {
            self.policies.remove(key.namespace());
        }
    }

    /// Builds the index of policies for a loaded state.
    pub(super) fn index_all_policies(&mut self) {
        let keys = self.configs.keys().filter(|key| is_policy_key(key));
        self.policies = keys.map(|key| (key.namespace().to_owned(), key.clone())).collect();
    }

    /// Returns the reply with which a guard rejects a command, or `None` if the command may run.
    pub(super) fn check_guards(&self, revision: Revision, command: &Command) -> Option<Reply> {
        match command {
            Command::Publish(Publish { key, .. })
            | Command::Remove(Remove { key, .. })
            | Command::PublishGray(PublishGray { key, .. })
            | Command::RemoveGray(RemoveGray { key, .. }) => {
                self.guard_plain_write(revision, std::iter::once(key))
            }
            Command::Changes(items) => {
                self.guard_plain_write(revision, items.iter().map(ChangeItem::key))
            }
            Command::Transaction(transaction) => self.guard_transaction(revision, transaction),
            Command::RaiseLevel { .. }
            | Command::Bootstrap { .. }
            | Command::RetireNodes { .. }
            | Command::Checkpoint
            | Command::SetNamespace(_)
            | Command::RemoveNamespace(_)
            | Command::TrimHistory(_)
            | Command::EvictHistory(_)
            | Command::KvTransaction(_) => None,
        }
    }

    fn guard_plain_write<'a>(
        &self,
        revision: Revision,
        keys: impl Iterator<Item = &'a GroupKey> + Clone,
    ) -> Option<Reply> {
        if self.has_policies() && keys.clone().any(|key| self.policy(key.namespace()).is_some()) {
            return Some(Reply { revision, version: 0, outcome: Outcome::PolicyChanged });
        }
        self.guard_locks(revision, keys, None)
    }

    fn guard_transaction(&self, revision: Revision, transaction: &Transaction) -> Option<Reply> {
        let Transaction { policies, rollout, changes, grays, .. } = transaction;
        let changed = changes.iter().map(ChangeItem::key);
        // No policy may delay a rollback.
        let is_rollback = |change: &GrayChange| matches!(change, GrayChange::Remove(remove) if remove.name == ROLLOUT);
        let is_undecided = |key: &GroupKey| {
            self.policy(key.namespace()).is_some()
                && !policies.iter().any(|policy| policy.namespace == key.namespace())
        };
        let subject_to_policy = grays.iter().filter(|it| !is_rollback(it)).map(GrayChange::key);
        if policies.iter().any(|policy| self.policy_revision(&policy.namespace) != policy.revision)
            || changed.clone().chain(subject_to_policy).any(is_undecided)
        {
            return Some(Reply { revision, version: 0, outcome: Outcome::PolicyChanged });
        }
        self.guard_locks(revision, changed.chain(grays.iter().map(GrayChange::key)), *rollout)
    }

    /// Rejects a write to a key that is locked by a rollout other than `own`.
    fn guard_locks<'a>(
        &self,
        revision: Revision,
        keys: impl Iterator<Item = &'a GroupKey>,
        own: Option<u64>,
    ) -> Option<Reply> {
        let other = keys.filter_map(|key| self.rollout_of(key)).find(|id| Some(*id) != own)?;
        Some(Reply { revision, version: other, outcome: Outcome::InRollout })
    }
}
