//! Applies commands to the state. Apply is deterministic and never fails: it uses no clock or
//! randomness, and reports a rejection in the reply.

mod transaction;
mod trim;

use std::sync::Arc;

use bytes::Bytes;

use super::data_size::{config_size, gray_size};
use super::history::losses::{ANY_NAMESPACE, HistoryLoss};
use super::{Applied, RowChange, State};
use crate::command::{
    Cause, ChangeEvent, ChangeItem, Command, Outcome, Publish, PublishGray, Remove, RemoveGray,
    RemoveNamespace, Reply, SetNamespace, WriteSource,
};
use crate::key::GroupKey;
use crate::model::cluster::ClusterMetadata;
use crate::model::config::{self, ConfigEntry, PreparedConfigs};
use crate::model::gray::{self, GrayReleases};
use crate::model::history::{self, HistoryPayload, HistoryRecord, Operation};
use crate::model::kv::{
    AUTH_MODE_KEY, AUTH_MODE_UNSET, KvKey, KvOp, MAX_KV_ENTRIES, Mutation, Precondition, Table,
};
use crate::model::namespace::{MAX_NAMESPACES, Namespace};
use crate::store::HistoryEntry;
use crate::time::Revision;

/// The attributes of a write that are recorded in the history.
#[derive(Clone, Copy)]
struct WriteContext<'a> {
    source: &'a WriteSource,
    cause: Cause,
    revision: Revision,
    /// The number of history entries that the command writes.
    parts: u32,
}

fn rejection(revision: Revision, outcome: Outcome) -> Applied {
    let reply = Reply { revision, version: 0, outcome };
    Applied { reply, ..Applied::default() }
}

impl State {
    pub(super) fn execute(
        &mut self,
        revision: Revision,
        command: &Command,
        prepared_configs: &mut PreparedConfigs,
    ) -> Applied {
        if let Some(reply) = self.check_guards(revision, command) {
            return Applied { reply, ..Applied::default() };
        }
        match command {
            Command::Publish(publish) => self.publish(revision, publish, 1, prepared_configs),
            Command::Remove(remove) => self.remove(revision, remove, 1),
            Command::RaiseLevel { level } => {
                self.update_cluster(revision, |cluster| cluster.raise_level(*level))
            }
            Command::Bootstrap { level } => self.bootstrap(revision, *level),
            Command::RetireNodes { nodes } => {
                self.update_cluster(revision, |cluster| cluster.retire(nodes))
            }
            Command::Checkpoint => self.update_cluster(revision, |_| ()),
            Command::PublishGray(publish) => self.publish_gray(revision, publish),
            Command::RemoveGray(remove) => self.remove_gray(revision, remove),
            Command::SetNamespace(set) => self.set_namespace(revision, set),
            Command::RemoveNamespace(remove) => self.remove_namespace(revision, remove),
            Command::TrimHistory(trim) => self.trim_history(revision, *trim),
            Command::EvictHistory(ids) => self.evict_history(revision, ids),
            Command::Changes(items) => self.apply_changes(revision, items, prepared_configs),
            Command::KvTransaction(writes) => self.apply_kv_transaction(revision, writes),
            Command::Transaction(transaction) => {
                self.apply_transaction(revision, transaction, prepared_configs)
            }
        }
    }

    fn update_cluster(
        &mut self,
        revision: Revision,
        update_cluster: impl FnOnce(&mut ClusterMetadata),
    ) -> Applied {
        // If the feature level rises to 9, the floor starts from the estimate of the lower level.
        self.history_index.floor = self.history_floor();
        let initial =
            history::LowestVersionLimit { since: revision, versions: history::MAX_VERSIONS as u64 };
        self.history_index.lowest_limit = self.lowest_version_limit().unwrap_or(initial);
        let had_namespace_floors = self.has_namespace_floors();
        update_cluster(&mut self.header.cluster);
        let last_id = self.history_index.last_id();
        if self.has_namespace_floors() && !had_namespace_floors && last_id > 0 {
            // Lower levels do not record which namespaces lost entries to a version limit.
            self.history_index.losses.record(ANY_NAMESPACE, HistoryLoss::up_to(last_id));
        }
        Applied { reply: Reply { revision, ..Reply::default() }, ..Applied::default() }
    }

    fn bootstrap(&mut self, revision: Revision, level: u32) -> Applied {
        let is_first = self.is_new_cluster(revision);
        let mut applied = self.update_cluster(revision, |cluster| cluster.raise_level(level));
        if is_first {
            let key = KvKey::new(Table::Access, AUTH_MODE_KEY);
            let mutation =
                Mutation::Put { value: Bytes::from_static(AUTH_MODE_UNSET), ttl_ms: None };
            let write = KvOp { key, precondition: Precondition::Absent, mutation };
            applied.changes = self.apply_kv_transaction(revision, &[write]).changes;
        }
        applied
    }

    fn publish(
        &mut self,
        revision: Revision,
        publish: &Publish,
        parts: u32,
        prepared_configs: &mut PreparedConfigs,
    ) -> Applied {
        let stored = self.configs.get_key_value_mut(&publish.key);
        let before = stored.as_ref().map(|(_, before)| &**before);
        let time = self.header.time;
        let (entry, reply) = config::publish(before, publish, prepared_configs, revision, time);
        let Some(entry) = entry else {
            return Applied { reply, ..Applied::default() };
        };
        let (key, before) = if let Some((key, stored)) = stored {
            // Reuse the existing key, so that its string stays shared.
            (key.clone(), Some(std::mem::replace(stored, entry.clone())))
        } else {
            self.configs.insert(publish.key.clone(), entry.clone());
            (publish.key.clone(), None)
        };
        let changed = before.as_ref().map(ConfigEntry::md5) != Some(entry.md5());
        self.config_hash = self.config_hash.wrapping_add(entry.digest(&key));
        self.size.add(&key, config_size(&key, &entry));
        self.size.subtract(&key, before.as_ref().map_or(0, |before| config_size(&key, before)));
        match &before {
            Some(before) => self.config_hash = self.config_hash.wrapping_sub(before.digest(&key)),
            None => self.index_policy(&key),
        }
        let md5 = Some(entry.md5());
        let mut applied = Applied { reply, ..Applied::default() };
        let is_restored = match publish.cause {
            Cause::Rollback { history_id: of } => {
                self.update_withdrawal(&key, Some(of), None, &mut applied)
            }
            Cause::Publish | Cause::Import | Cause::Clone | Cause::Restore => false,
        };
        if changed || is_restored {
            applied.events.push(ChangeEvent { key: key.clone(), md5 });
        }
        applied.changes.push(RowChange::Config(key.clone(), Some(entry.clone())));
        let (operation, payload) = match before {
            None => (Operation::Insert, entry),
            Some(before) => (Operation::Update, before),
        };
        let context =
            WriteContext { source: &publish.source, cause: publish.cause, revision, parts };
        self.record_history(key, operation, HistoryPayload::Formal(payload), context, &mut applied);
        applied
    }

    fn remove(&mut self, revision: Revision, remove: &Remove, parts: u32) -> Applied {
        let before = self.configs.get(&remove.key);
        if let Some(outcome) = config::check_preconditions(before, remove.expected, remove.presence)
        {
            return rejection(revision, outcome);
        }
        let Some(entry) = self.configs.remove(&remove.key) else {
            return rejection(revision, Outcome::Absent);
        };
        self.config_hash = self.config_hash.wrapping_sub(entry.digest(&remove.key));
        self.size.subtract(&remove.key, config_size(&remove.key, &entry));
        self.index_policy(&remove.key);
        let mut applied = Applied {
            reply: Reply { revision, version: entry.version(), outcome: Outcome::Done },
            events: vec![ChangeEvent { key: remove.key.clone(), md5: None }],
            changes: vec![RowChange::Config(remove.key.clone(), None)],
        };
        let context = WriteContext { source: &remove.source, cause: remove.cause, revision, parts };
        let payload = HistoryPayload::Formal(entry);
        self.record_history(remove.key.clone(), Operation::Delete, payload, context, &mut applied);
        // Withdraw the config's gray releases: they stay listed, but no client receives them. A
        // removal that rolls back the config's creation leaves them active.
        if !matches!(remove.cause, Cause::Rollback { .. }) {
            self.update_withdrawal(
                &remove.key,
                None,
                Some(self.history_index.last_id()),
                &mut applied,
            );
        }
        applied
    }

    /// Withdraws or restores a config's gray releases, by changing `withdrawn_by` to `after` in
    /// those where it equals `before`. Returns whether any release changed.
    fn update_withdrawal(
        &mut self,
        key: &GroupKey,
        before: Option<u64>,
        after: Option<u64>,
        applied: &mut Applied,
    ) -> bool {
        let Some(releases) = self.gray_releases(key).cloned() else { return false };
        let is_affected = |gray: &&Arc<gray::GrayRelease>| gray.withdrawn_by == before;
        let has_level = self.header.cluster.feature_level >= gray::WITHDRAW_LEVEL;
        if !has_level || !releases.iter().any(|gray| is_affected(&gray)) {
            return false;
        }
        let changed = releases.replace_withdrawn_by(before, after);
        for (old, new) in releases.iter().zip(changed.iter()).filter(|(old, _)| is_affected(old)) {
            self.extra.subtract(old.digest(key));
            self.extra.add(new.digest(key));
            let change = RowChange::Gray(key.clone(), new.name.clone(), Some(Arc::clone(new)));
            applied.changes.push(change);
        }
        self.grays.insert(key.clone(), changed);
        true
    }

    /// Adds a history entry and evicts those over the limits. Does nothing below feature level 3,
    /// or for the gray release of a rollout, whose record has its own timeline.
    fn record_history(
        &mut self,
        key: GroupKey,
        operation: Operation,
        payload: HistoryPayload,
        context: WriteContext<'_>,
        applied: &mut Applied,
    ) {
        let is_rollout =
            matches!(&payload, HistoryPayload::Gray(gray) if gray.rule.rollout_id().is_some());
        if !self.records_history() || is_rollout {
            return;
        }
        let WriteContext { source, cause, revision, parts } = context;
        let record = Arc::new(HistoryEntry::in_memory(HistoryRecord {
            id: self.history_index.last_id() + 1,
            key,
            operation,
            payload,
            source: source.clone(),
            cause,
            revision,
            time: self.header.time,
            parts,
        }));
        self.extra.add(record.digest());
        applied.changes.push(RowChange::History(record.id, Some(Arc::clone(&record))));
        let key = record.key.clone();
        let count = self.history_index.add(record);
        for _ in history::MAX_VERSIONS..count {
            let Some(oldest) = self.history_index.ids_for_key(&key).next() else { break };
            self.remove_history(oldest, applied);
        }
        self.limit_history_size(applied);
    }

    fn publish_gray(&mut self, revision: Revision, publish: &PublishGray) -> Applied {
        let key = self.shared_key(&publish.key);
        let releases = self.grays.get(&key).cloned();
        let (gray, reply) = gray::publish(releases.as_ref(), publish, revision, self.header.time);
        let Some(gray) = gray else {
            return Applied { reply, ..Applied::default() };
        };
        let mut applied = Applied { reply, ..Applied::default() };
        let before = releases.as_ref().and_then(|releases| releases.get(&gray.name)).cloned();
        if let Some(before) = &before {
            self.extra.subtract(before.digest(&key));
            self.size.subtract(&key, gray_size(&key, before));
        }
        self.extra.add(gray.digest(&key));
        self.size.add(&key, gray_size(&key, &gray));
        if let Some(releases) = GrayReleases::with(releases.as_ref(), &gray) {
            self.grays.insert(key.clone(), releases);
        }
        let same = |before: &gray::GrayRelease| {
            before.md5 == gray.md5 && before.rule == gray.rule && before.is_active()
        };
        if !before.as_deref().is_some_and(same) {
            self.emit_change(&key, &mut applied);
        }
        applied.changes.push(RowChange::Gray(
            key.clone(),
            gray.name.clone(),
            Some(Arc::clone(&gray)),
        ));
        let (operation, payload) = match before {
            None => (Operation::Insert, gray),
            Some(before) => (Operation::Update, before),
        };
        let context =
            WriteContext { source: &publish.source, cause: Cause::Publish, revision, parts: 1 };
        self.record_history(key, operation, HistoryPayload::Gray(payload), context, &mut applied);
        applied
    }

    fn remove_gray(&mut self, revision: Revision, remove: &RemoveGray) -> Applied {
        let key = self.shared_key(&remove.key);
        let releases = self.grays.get(&key).cloned();
        let existing = releases.as_ref().and_then(|releases| releases.get(&remove.name)).cloned();
        let Some(gray) = existing else { return rejection(revision, Outcome::Absent) };
        self.extra.subtract(gray.digest(&key));
        self.size.subtract(&key, gray_size(&key, &gray));
        match GrayReleases::from_unsorted(GrayReleases::without(releases.as_ref(), &remove.name)) {
            Some(rest) => drop(self.grays.insert(key.clone(), rest)),
            None => drop(self.grays.remove(&key)),
        }
        let reply = Reply { revision, version: gray.version, outcome: Outcome::Done };
        let mut applied = Applied { reply, ..Applied::default() };
        self.emit_change(&key, &mut applied);
        applied.changes.push(RowChange::Gray(key.clone(), gray.name.clone(), None));
        let context =
            WriteContext { source: &remove.source, cause: Cause::Publish, revision, parts: 1 };
        self.record_history(
            key,
            Operation::Delete,
            HistoryPayload::Gray(gray),
            context,
            &mut applied,
        );
        applied
    }

    /// Returns a key equal to `key`. If the config exists, it shares the stored key's allocation.
    fn shared_key(&self, key: &GroupKey) -> GroupKey {
        self.configs
            .get_key_value(key)
            .map_or_else(|| key.clone(), |(existing, _)| existing.clone())
    }

    /// Emits a change event for a key. The dispatcher determines which clients are affected.
    fn emit_change(&self, key: &GroupKey, applied: &mut Applied) {
        let md5 = self.config(key).map(|entry| entry.md5());
        applied.events.push(ChangeEvent { key: key.clone(), md5 });
    }

    fn set_namespace(&mut self, revision: Revision, set: &SetNamespace) -> Applied {
        let before = self.namespaces.get(&set.id).cloned();
        match (&before, set.is_new) {
            (Some(_), true) => return rejection(revision, Outcome::Exists),
            (None, false) => return rejection(revision, Outcome::Absent),
            (None, true) if self.namespaces.len() >= MAX_NAMESPACES => {
                return rejection(revision, Outcome::InUse);
            }
            _ => {}
        }
        let namespace = Namespace::next(before.as_deref(), set, revision, self.header.time);
        if let Some(before) = before {
            self.extra.subtract(before.digest());
            self.size.subtract_namespace(&before);
        }
        self.extra.add(namespace.digest());
        self.size.add_namespace(&namespace);
        self.namespaces.insert(set.id.clone(), Arc::clone(&namespace));
        Applied {
            reply: Reply { revision, ..Reply::default() },
            changes: vec![RowChange::Namespace(set.id.clone(), Some(namespace))],
            ..Applied::default()
        }
    }

    fn remove_namespace(&mut self, revision: Revision, remove: &RemoveNamespace) -> Applied {
        let Some(namespace) = self.namespaces.get(&remove.id).cloned() else {
            return rejection(revision, Outcome::Absent);
        };
        if !remove.force && self.configs_in(&remove.id).next().is_some() {
            return rejection(revision, Outcome::InUse);
        }
        self.namespaces.remove(&remove.id);
        self.extra.subtract(namespace.digest());
        self.size.subtract_namespace(&namespace);
        Applied {
            reply: Reply { revision, ..Reply::default() },
            changes: vec![RowChange::Namespace(remove.id.clone(), None)],
            ..Applied::default()
        }
    }

    /// Applies a KV transaction atomically. All preconditions are checked before the first write.
    fn apply_kv_transaction(&mut self, revision: Revision, writes: &[KvOp]) -> Applied {
        let now = self.header.monotonic;
        let reject = |outcome, number| Applied {
            reply: Reply { revision, version: number, outcome },
            ..Applied::default()
        };
        for (number, write) in (1..).zip(writes) {
            let before = self.kv_entries.get(&write.key);
            if !write.holds(before, now) {
                let outcome = match write.precondition {
                    Precondition::Any | Precondition::Absent => Outcome::Exists,
                    Precondition::Present => Outcome::Absent,
                    Precondition::Created(_) | Precondition::Written(_) => Outcome::CasMismatch,
                };
                return reject(outcome, number);
            }
            let is_new = before.is_none() && matches!(write.mutation, Mutation::Put { .. });
            if is_new && self.kv_entries.len() >= MAX_KV_ENTRIES {
                return reject(Outcome::InUse, number);
            }
        }
        let mut applied = Applied::default();
        for write in writes.iter().filter(|write| write.mutation != Mutation::Keep) {
            let key = write.key_at(revision);
            let before = self.kv_entries.get(&key).cloned();
            let next = write.next(before.as_ref(), revision, now);
            if let Some(before) = before {
                self.extra.subtract(before.digest(&key));
                self.size.subtract_kv(&key, &before.value);
            }
            match &next {
                Some(entry) => {
                    self.extra.add(entry.digest(&key));
                    self.size.add_kv(&key, &entry.value);
                    self.kv_entries.insert(key.clone(), Arc::clone(entry));
                }
                None => drop(self.kv_entries.remove(&key)),
            }
            applied.changes.push(RowChange::Kv(key, next));
        }
        applied.reply = Reply { revision, version: 0, outcome: Outcome::Done };
        applied
    }

    /// Applies a multi-config change atomically. All preconditions are checked before the first
    /// write.
    fn apply_changes(
        &mut self,
        revision: Revision,
        items: &[ChangeItem],
        prepared_configs: &mut PreparedConfigs,
    ) -> Applied {
        for (number, item) in (1..).zip(items) {
            let before = self.configs.get(item.key());
            let reject = match item {
                ChangeItem::Publish(it) => {
                    config::check_preconditions(before, it.expected, it.presence)
                }
                ChangeItem::Remove(it) => {
                    config::check_preconditions(before, it.expected, it.presence)
                }
            };
            if let Some(outcome) = reject {
                let reply = Reply { revision, version: number, outcome };
                return Applied { reply, ..Applied::default() };
            }
        }
        // Count the history entries that the command writes. Removing a missing config writes none.
        let writes_history = |item: &&ChangeItem| match item {
            ChangeItem::Publish(_) => true,
            ChangeItem::Remove(remove) => self.configs.contains_key(&remove.key),
        };
        let parts = u32::try_from(items.iter().filter(writes_history).count()).unwrap_or(u32::MAX);
        let mut applied = Applied::default();
        for item in items {
            let Applied { reply: _, events, changes } = match item {
                ChangeItem::Publish(publish) => {
                    self.publish(revision, publish, parts, prepared_configs)
                }
                ChangeItem::Remove(remove) => self.remove(revision, remove, parts),
            };
            applied.events.extend(events);
            applied.changes.extend(changes);
        }
        applied.reply = Reply { revision, version: 0, outcome: Outcome::Done };
        applied
    }
}
