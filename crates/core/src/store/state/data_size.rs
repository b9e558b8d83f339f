//! Estimates the memory that the replicated data uses, and how a command would change it.
//!
//! The data quota is checked against these estimates before a command enters the log. They are not
//! stored or hashed, and no result of apply depends on them, so a release can change them.

use std::collections::BTreeMap;

use super::State;
use crate::command::{ChangeItem, Command, GrayChange, Publish, PublishGray, RemoveGray};
use crate::key::GroupKey;
use crate::model::config::{self, ConfigEntry, TextLengths};
use crate::model::gray::GrayRelease;
use crate::model::kv::{KvKey, KvOp, Mutation, Table};
use crate::time::{LogTime, Revision};

/// Memory for an entry's fixed fields, allocations and map slot. A config needs about 205 bytes
/// (`docs/decisions/config-memory-layout.md`) and its author.
const ENTRY_BYTES: usize = 256;
/// Length of an author's name and address that [`ENTRY_BYTES`] covers, so that the same content
/// from another client is not growth.
const AUTHOR_BYTES: usize = 64;
/// Growth of an existing KV entry that counts as a status change, such as a failed health check or
/// a disabled user.
const STATUS_CHANGE_BYTES: u64 = 128;
/// Size up to which a rollout's contents are exempt. Under a policy, even a deletion needs a
/// rollout. The number of rollouts is limited, and the server checks their changes at creation.
const SMALL_ROLLOUT_BYTES: u64 = 64 * 1024;

fn config_text_size(key: &GroupKey, TextLengths { data, author }: TextLengths) -> u64 {
    (ENTRY_BYTES + key.as_str().len() + data + author.saturating_sub(AUTHOR_BYTES)) as u64
}

pub(super) fn config_size(key: &GroupKey, entry: &ConfigEntry) -> u64 {
    config_text_size(key, entry.text_lengths())
}

pub(super) fn gray_size(key: &GroupKey, gray: &GrayRelease) -> u64 {
    let texts = [&*gray.name, gray.rule.expression(), &*gray.app, &*gray.encrypted_data_key];
    // A gray release has one allocation per field, and so twice the overhead of a config.
    let data = ENTRY_BYTES + gray.content.len() + texts.map(str::len).iter().sum::<usize>();
    let author = gray.source.user.len() + gray.source.ip.len();
    config_text_size(key, TextLengths { data, author })
}

pub(super) const fn namespace_size(name: &str, description: &str) -> u64 {
    (ENTRY_BYTES + name.len() + description.len()) as u64
}

fn kv_size(key: &KvKey, value: &[u8]) -> u64 {
    (ENTRY_BYTES + key.name.len() + value.len()) as u64
}

/// How the data quota applies to a KV table.
enum QuotaRule {
    /// Application data, which cannot grow past the quota.
    Limited,
    /// Records that are needed during an incident. They can grow past the quota while the tables
    /// with this index in [`DataSize::allowances`] are small.
    Allowance(usize),
    /// Logins and the cluster's own records, which expire or have their own limits.
    Exempt,
}

const fn quota_rule(table: Table) -> QuotaRule {
    match table {
        Table::Service | Table::Instance | Table::RolloutContent => QuotaRule::Limited,
        Table::Lock => QuotaRule::Allowance(0),
        Table::User | Table::Role | Table::Token => QuotaRule::Allowance(1),
        Table::Overlay | Table::Switches | Table::Integration => QuotaRule::Allowance(2),
        Table::Access | Table::Audit | Table::Rollout | Table::Event | Table::Operations => {
            QuotaRule::Exempt
        }
    }
}

/// The running size of a state's configs, gray releases, namespaces and KV entries.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct DataSize {
    total: u64,
    /// The parts of `total` that fall under each [`QuotaRule::Allowance`].
    allowances: [u64; 3],
}

impl DataSize {
    pub(super) const fn add(&mut self, bytes: u64) {
        self.total += bytes;
    }

    pub(super) const fn subtract(&mut self, bytes: u64) {
        self.total = self.total.saturating_sub(bytes);
    }

    pub(super) fn add_kv(&mut self, key: &KvKey, value: &[u8]) {
        self.add(kv_size(key, value));
        if let Some(used) = self.allowance(key.table) {
            *used += kv_size(key, value);
        }
    }

    pub(super) fn subtract_kv(&mut self, key: &KvKey, value: &[u8]) {
        self.subtract(kv_size(key, value));
        if let Some(used) = self.allowance(key.table) {
            *used = used.saturating_sub(kv_size(key, value));
        }
    }

    fn allowance(&mut self, table: Table) -> Option<&mut u64> {
        let QuotaRule::Allowance(index) = quota_rule(table) else { return None };
        self.allowances.get_mut(index)
    }
}

/// The change in data size for which a command needs room in the quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DataGrowth {
    /// Bytes by which entries are created or enlarged.
    pub added: u64,
    /// Bytes by which other entries are removed or reduced.
    pub freed: u64,
}

impl DataGrowth {
    const fn record(&mut self, before: u64, after: u64) {
        self.added += after.saturating_sub(before);
        self.freed += before.saturating_sub(after);
    }
}

impl State {
    /// Returns the estimated memory of all replicated data except the history. O(1).
    #[must_use]
    pub const fn data_bytes(&self) -> u64 {
        self.size.total
    }

    /// Returns the growth that a command would cause, without the parts that are exempt from the
    /// quota. Locks, accounts and operators' settings are each exempt up to `allowance` bytes.
    #[must_use]
    pub fn growth(&self, command: &Command, allowance: u64) -> DataGrowth {
        let mut estimate = GrowthEstimate { state: self, growth: DataGrowth::default() };
        match command {
            Command::Publish(publish) => estimate.publish(publish),
            Command::PublishGray(publish) => estimate.publish_gray(publish),
            Command::Changes(items) => estimate.changes(items),
            Command::KvTransaction(writes) => estimate.kv(writes, allowance),
            Command::SetNamespace(set) => {
                let before = self.namespace(&set.id);
                let before = before.map_or(0, |it| namespace_size(&it.name, &it.description));
                estimate.growth.record(before, namespace_size(&set.name, &set.description));
            }
            Command::Transaction(transaction) if transaction.rollout.is_none() => {
                estimate.changes(&transaction.changes);
                for change in &transaction.grays {
                    match change {
                        GrayChange::Publish(publish) => estimate.publish_gray(publish),
                        GrayChange::Remove(remove) => estimate.remove_gray(remove),
                        GrayChange::SetRule { .. } => {}
                    }
                }
                estimate.kv(&transaction.kv, allowance);
            }
            // A rollout's contents were admitted at its creation, and it must not stop halfway.
            Command::Transaction(_)
            | Command::Remove(_)
            | Command::RemoveGray(_)
            | Command::RemoveNamespace(_)
            | Command::TrimHistory(_)
            | Command::EvictHistory(_)
            | Command::RaiseLevel { .. }
            | Command::Bootstrap { .. }
            | Command::RetireNodes { .. }
            | Command::Checkpoint => {}
        }
        estimate.growth
    }
}

/// Adds up the growth of a command's parts.
struct GrowthEstimate<'a> {
    state: &'a State,
    growth: DataGrowth,
}

impl GrowthEstimate<'_> {
    fn stored_config(&self, key: &GroupKey) -> u64 {
        self.state.config(key).map_or(0, |entry| config_size(key, entry))
    }

    fn publish(&mut self, publish: &Publish) {
        let before = self.state.config(&publish.key);
        let after = config_text_size(&publish.key, config::text_lengths_after(before, publish));
        self.growth.record(before.map_or(0, |entry| config_size(&publish.key, entry)), after);
    }

    fn changes(&mut self, items: &[ChangeItem]) {
        // Only the last change of a key counts, so that a repeated removal frees nothing more.
        let last: BTreeMap<_, _> = items.iter().map(|item| (item.key(), item)).collect();
        for (key, item) in last {
            match item {
                ChangeItem::Publish(publish) => self.publish(publish),
                ChangeItem::Remove(_) => self.growth.record(self.stored_config(key), 0),
            }
        }
    }

    fn publish_gray(&mut self, publish: &PublishGray) {
        let (key, name) = (&publish.key, publish.rule.release_name());
        let before = self.state.gray_releases(key).and_then(|all| all.get(&name)).map(|it| &**it);
        let after = GrayRelease::next(before, publish, Revision::default(), LogTime::default());
        self.growth.record(before.map_or(0, |it| gray_size(key, it)), gray_size(key, &after));
    }

    fn remove_gray(&mut self, RemoveGray { key, name, .. }: &RemoveGray) {
        let before = self.state.gray_releases(key).and_then(|all| all.get(name));
        self.growth.record(before.map_or(0, |it| gray_size(key, it)), 0);
    }

    fn kv(&mut self, writes: &[KvOp], allowance: u64) {
        let writes = writes.iter().filter(|write| write.mutation != Mutation::Keep);
        let last: BTreeMap<_, _> = writes.map(|write| (&write.key, &write.mutation)).collect();
        let mut size = self.state.size;
        for (key, mutation) in last {
            let before = self.state.kv_entries.get(key).map_or(0, |it| kv_size(key, &it.value));
            let after = match mutation {
                Mutation::Put { value, .. } => kv_size(key, value),
                Mutation::Delete | Mutation::Keep => 0,
            };
            let is_exempt = match quota_rule(key.table) {
                QuotaRule::Exempt => true,
                QuotaRule::Allowance(_) => size.allowance(key.table).is_some_and(|used| {
                    *used += after.saturating_sub(before);
                    *used <= allowance
                }),
                QuotaRule::Limited => {
                    key.table == Table::RolloutContent && after <= SMALL_ROLLOUT_BYTES
                }
            };
            // A new entry is never a status change, because its overhead alone is larger.
            if !is_exempt && !(before..=before + STATUS_CHANGE_BYTES).contains(&after) {
                self.growth.record(before, after);
            }
        }
    }
}
