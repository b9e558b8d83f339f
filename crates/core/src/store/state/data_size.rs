//! Estimates the memory that the replicated data uses, and how a command would change it.
//!
//! The data quota is checked against these estimates before a command enters the log. They are not
//! stored or hashed, and no result of apply depends on them, so a release can change them.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::State;
use crate::capacity::{Tenant, TenantUsage};
use crate::codec::decode_proposal;
use crate::command::{Cause, ChangeItem, Command, GrayChange, Publish, PublishGray, RemoveGray};
use crate::key::GroupKey;
use crate::model::config::{self, ConfigEntry, TextLengths};
use crate::model::gray::GrayRelease;
use crate::model::kv::{self, KvKey, KvOp, Mutation, SEPARATOR, Table};
use crate::model::namespace::Namespace;
use crate::model::policy::{POLICY_GROUP, is_policy_key};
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
/// Size up to which a policy and a rollout's contents are exempt. A freeze is a policy, and under a
/// policy, even a deletion needs a rollout. The server limits rollouts and checks their changes.
const SMALL_RECORD_BYTES: u64 = 64 * 1024;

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

const fn namespace_size(name: &str, description: &str) -> u64 {
    (ENTRY_BYTES + name.len() + description.len()) as u64
}

fn kv_size(key: &KvKey, value: &[u8]) -> u64 {
    (ENTRY_BYTES + key.name.len() + value.len()) as u64
}

/// Returns the namespace or user to which a KV entry counts.
fn kv_tenant(key: &KvKey, value: &Bytes) -> Tenant {
    let user = |name: &[u8]| Tenant::user(&String::from_utf8_lossy(name));
    let tenant = match key.table {
        Table::Service | Table::Instance | Table::Overlay | Table::Applied => {
            key.name.split(SEPARATOR).next().map(Tenant::namespace)
        }
        Table::Lock => Some(user(kv::split_lock_value(value).1)),
        Table::Token => value
            .strip_prefix(br#"{"user":""#)
            .and_then(|rest| rest.split(|byte| *byte == b'"').next())
            .map(user),
        Table::RolloutContent => match decode_proposal(value.clone()).map(|it| it.command) {
            Ok(Command::Changes(items)) => items.first().map(|item| key_tenant(item.key())),
            _ => None,
        },
        Table::Switches
        | Table::Access
        | Table::User
        | Table::Role
        | Table::Audit
        | Table::Rollout
        | Table::Integration
        | Table::Event
        | Table::Operations => None,
    };
    tenant.unwrap_or(Tenant::Unassigned)
}

fn key_tenant(key: &GroupKey) -> Tenant {
    Tenant::namespace(key.namespace())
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
        Table::Service | Table::Instance | Table::RolloutContent | Table::Applied => {
            QuotaRule::Limited
        }
        Table::Lock => QuotaRule::Allowance(0),
        Table::User | Table::Role | Table::Token => QuotaRule::Allowance(1),
        Table::Overlay | Table::Switches | Table::Integration => QuotaRule::Allowance(2),
        Table::Access | Table::Audit | Table::Rollout | Table::Event | Table::Operations => {
            QuotaRule::Exempt
        }
    }
}

/// The running size of a state's configs, gray releases, namespaces and KV entries.
#[derive(Debug, Clone, Default)]
pub(super) struct DataSize {
    usage: TenantUsage,
    /// The parts of `usage` that fall under each [`QuotaRule::Allowance`].
    allowances: [u64; 3],
}

impl DataSize {
    pub(super) fn add(&mut self, key: &GroupKey, bytes: u64) {
        self.usage.add(&key_tenant(key), bytes);
    }

    pub(super) fn subtract(&mut self, key: &GroupKey, bytes: u64) {
        self.usage.subtract(&key_tenant(key), bytes);
    }

    /// Counts the record as unassigned, so that creating namespaces does not create reserves.
    pub(super) fn add_namespace(&mut self, record: &Namespace) {
        self.usage.add(&Tenant::Unassigned, namespace_size(&record.name, &record.description));
    }

    pub(super) fn subtract_namespace(&mut self, record: &Namespace) {
        self.usage.subtract(&Tenant::Unassigned, namespace_size(&record.name, &record.description));
    }

    pub(super) fn add_kv(&mut self, key: &KvKey, value: &Bytes) {
        self.usage.add(&kv_tenant(key, value), kv_size(key, value));
        if let Some(used) = self.allowance(key.table) {
            *used += kv_size(key, value);
        }
    }

    pub(super) fn subtract_kv(&mut self, key: &KvKey, value: &Bytes) {
        self.usage.subtract(&kv_tenant(key, value), kv_size(key, value));
        if let Some(used) = self.allowance(key.table) {
            *used = used.saturating_sub(kv_size(key, value));
        }
    }

    fn allowance(&mut self, table: Table) -> Option<&mut u64> {
        let QuotaRule::Allowance(index) = quota_rule(table) else { return None };
        self.allowances.get_mut(index)
    }
}

/// The purpose of added data. A later variant can use more of the room above a full quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GrowthKind {
    /// A new config, gray release or other entry.
    Addition,
    /// A change to an existing config, or a namespace's rules.
    Correction,
    /// A rollback or restore, or the contents of a rollout, whose result is checked separately.
    Repair,
}

/// The change in one tenant's data size for which a command needs room in the quota.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataGrowth {
    /// The namespace or user whose data changes.
    pub tenant: Tenant,
    /// The lowest kind among the entries that grow.
    pub kind: GrowthKind,
    /// Bytes by which entries are created or enlarged.
    pub added: u64,
    /// Bytes by which other entries are removed or reduced.
    pub freed: u64,
}

impl State {
    /// Returns the estimated memory of all replicated data except the history.
    #[must_use]
    pub const fn data_usage(&self) -> &TenantUsage {
        &self.size.usage
    }

    /// Returns the growth that a command would cause, without the parts that are exempt from the
    /// quota. Locks, accounts and operators' settings are each exempt up to `allowance` bytes.
    #[must_use]
    pub fn growth(&self, command: &Command, allowance: u64) -> Vec<DataGrowth> {
        let mut estimate = GrowthEstimate { state: self, growth: Vec::new() };
        match command {
            Command::Publish(publish) => estimate.publish(publish),
            Command::PublishGray(publish) => estimate.publish_gray(publish),
            Command::Changes(items) => estimate.changes(items),
            Command::KvTransaction(writes) => estimate.kv(writes, allowance),
            Command::SetNamespace(set) => {
                let before = self.namespace(&set.id);
                let before = before.map_or(0, |it| namespace_size(&it.name, &it.description));
                let after = namespace_size(&set.name, &set.description);
                estimate.record(Tenant::Unassigned, GrowthKind::Addition, before, after);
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
    growth: Vec<DataGrowth>,
}

impl GrowthEstimate<'_> {
    fn record(&mut self, tenant: Tenant, kind: GrowthKind, before: u64, after: u64) {
        let added = after.saturating_sub(before);
        let freed = before.saturating_sub(after);
        let kind = if added == 0 { GrowthKind::Repair } else { kind };
        if let Some(sum) = self.growth.iter_mut().rfind(|it| it.tenant == tenant) {
            sum.kind = sum.kind.min(kind);
            sum.added += added;
            sum.freed += freed;
        } else {
            self.growth.push(DataGrowth { tenant, kind, added, freed });
        }
    }

    fn stored_config(&self, key: &GroupKey) -> u64 {
        self.state.config(key).map_or(0, |entry| config_size(key, entry))
    }

    fn publish(&mut self, publish: &Publish) {
        let key = &publish.key;
        let before = self.state.config(key);
        let after = config_text_size(key, config::text_lengths_after(before, publish));
        if after <= SMALL_RECORD_BYTES && is_policy_key(key) {
            return;
        }
        let kind = if matches!(publish.cause, Cause::Rollback { .. } | Cause::Restore) {
            GrowthKind::Repair
        } else if before.is_some() || key.group() == POLICY_GROUP {
            GrowthKind::Correction
        } else {
            GrowthKind::Addition
        };
        self.record(key_tenant(key), kind, before.map_or(0, |it| config_size(key, it)), after);
    }

    fn changes(&mut self, items: &[ChangeItem]) {
        // Only the last change of a key counts, so that a repeated removal frees nothing more.
        let last: BTreeMap<_, _> = items.iter().map(|item| (item.key(), item)).collect();
        for (key, item) in last {
            match item {
                ChangeItem::Publish(publish) => self.publish(publish),
                ChangeItem::Remove(_) => {
                    self.record(key_tenant(key), GrowthKind::Repair, self.stored_config(key), 0);
                }
            }
        }
    }

    fn publish_gray(&mut self, publish: &PublishGray) {
        let key = &publish.key;
        let name = publish.rule.release_name();
        let before = self.state.gray_releases(key).and_then(|all| all.get(&name)).map(|it| &**it);
        let after = GrayRelease::next(before, publish, Revision::default(), LogTime::default());
        let before = before.map_or(0, |it| gray_size(key, it));
        self.record(key_tenant(key), GrowthKind::Addition, before, gray_size(key, &after));
    }

    fn remove_gray(&mut self, RemoveGray { key, name, .. }: &RemoveGray) {
        let before = self.state.gray_releases(key).and_then(|all| all.get(name));
        let before = before.map_or(0, |it| gray_size(key, it));
        self.record(key_tenant(key), GrowthKind::Repair, before, 0);
    }

    fn kv(&mut self, writes: &[KvOp], allowance: u64) {
        let writes = writes.iter().filter(|write| write.mutation != Mutation::Keep);
        let last: BTreeMap<_, _> = writes.map(|write| (&write.key, &write.mutation)).collect();
        let state = self.state;
        let mut size = self.state.size.clone();
        for (key, mutation) in last {
            let stored = state.kv_entries.get(key).map(|it| &it.value);
            let written = match mutation {
                Mutation::Put { value, .. } => Some(value),
                Mutation::Delete | Mutation::Keep => None,
            };
            let Some(value) = written.or(stored) else { continue };
            let [before, after] = [stored, written].map(|it| it.map_or(0, |it| kv_size(key, it)));
            let is_exempt = match quota_rule(key.table) {
                QuotaRule::Exempt => true,
                QuotaRule::Allowance(_) => size.allowance(key.table).is_some_and(|used| {
                    *used += after.saturating_sub(before);
                    *used <= allowance
                }),
                QuotaRule::Limited => {
                    key.table == Table::RolloutContent && after <= SMALL_RECORD_BYTES
                }
            };
            // A new entry is never a status change, because its overhead alone is larger.
            if !is_exempt && !(before..=before + STATUS_CHANGE_BYTES).contains(&after) {
                let kind = if key.table == Table::RolloutContent {
                    GrowthKind::Repair
                } else if key.table == Table::Applied {
                    // The first record of an existing config must not block its correction.
                    GrowthKind::Correction
                } else {
                    GrowthKind::Addition
                };
                self.record(kv_tenant(key, value), kind, before, after);
            }
        }
    }
}
