//! Reads and writes the JSON records of the integration table.

use quorate_core::model::kv::{KvEntry, KvKey, KvOp, Mutation, Precondition, SEPARATOR, Table};
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::Integrations;
use super::error::IntegrationError;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv::put;
use crate::domain::operation::propose::update_kv;

const MAX_NAME_BYTES: usize = 64;
/// The explanation of [`is_valid_name`] in errors.
pub const NAME_RULE: &str = "expected 1 to 64 letters, digits, dots, underscores or hyphens, \
                                    starting with a letter or digit";

/// Returns whether a text can be the name of an endpoint or webhook.
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= MAX_NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '.' | '_' | '-'))
}

/// A kind of record in the integration table.
pub(super) trait IntegrationRecord: Serialize + DeserializeOwned {
    /// The kind's name in messages, and the prefix of its keys.
    const KIND: &'static str;
    /// Maximum number of records per cluster.
    const LIMIT: usize;
}

/// A record with its name and revisions.
#[derive(Debug, Clone)]
pub(super) struct NamedRecord<T> {
    pub(super) name: String,
    pub(super) record: T,
    pub(super) created: Revision,
    pub(super) written: Revision,
}

impl<T: IntegrationRecord> NamedRecord<T> {
    fn decode(name: &str, entry: &KvEntry) -> Option<Self> {
        Some(Self {
            name: name.to_owned(),
            record: serde_json::from_slice(&entry.value).ok()?,
            created: entry.create_revision,
            written: entry.modify_revision,
        })
    }

    /// Returns the write that stores the record unless it has changed since it was read.
    pub(super) fn write(&self) -> KvOp {
        put(key::<T>(&self.name), &self.record, Some(self.written))
    }

    pub(super) fn delete(&self) -> KvOp {
        let precondition = Precondition::Written(self.written);
        KvOp { key: key::<T>(&self.name), precondition, mutation: Mutation::Delete }
    }
}

fn key<T: IntegrationRecord>(name: &str) -> KvKey {
    KvKey::new(Table::Integration, &format!("{}{SEPARATOR}{name}", T::KIND))
}

/// Returns the key of the entry that every administrative change writes. It serializes those
/// changes, so that limits and references hold, and makes a waiting delivery retry.
pub(super) fn version_key() -> KvKey {
    KvKey::new(Table::Integration, "version")
}

pub(super) fn find<T: IntegrationRecord>(state: &State, name: &str) -> Option<NamedRecord<T>> {
    NamedRecord::decode(name, state.kv_entry(&key::<T>(name))?)
}

pub(super) fn require<T: IntegrationRecord>(
    state: &State,
    name: &str,
) -> Result<NamedRecord<T>, IntegrationError> {
    find(state, name)
        .ok_or_else(|| IntegrationError::NotFound { kind: T::KIND, name: name.to_owned() })
}

/// Returns all records of a kind, sorted by name.
pub(super) fn list<T: IntegrationRecord>(state: &State) -> Vec<NamedRecord<T>> {
    let prefix = key::<T>("").name;
    let entries = state.kv_entries_with_prefix(Table::Integration, &prefix);
    let decoded = entries
        .filter_map(|(key, entry)| NamedRecord::decode(key.name.strip_prefix(&*prefix)?, entry));
    decoded.collect()
}

/// Returns the write that creates or replaces a record.
pub(super) fn upsert<T: IntegrationRecord>(
    state: &State,
    name: &str,
    record: &T,
) -> Result<KvOp, IntegrationError> {
    if !is_valid_name(name) {
        return Err(IntegrationError::Invalid { field: "name", reason: NAME_RULE });
    }
    let written = state.kv_entry(&key::<T>(name)).map(|entry| entry.modify_revision);
    if written.is_none() && list::<T>(state).len() >= T::LIMIT {
        return Err(IntegrationError::Limit { kind: T::KIND, limit: T::LIMIT });
    }
    Ok(put(key::<T>(name), record, written))
}

impl Integrations {
    /// Commits the write that `decide` derives from the latest state, and returns its result.
    pub(super) async fn administer<T>(
        &self,
        deadline: Instant,
        mut decide: impl FnMut(&State) -> Result<(KvOp, T), IntegrationError>,
    ) -> Result<T, IntegrationError> {
        // Without this, a follower could report a record that was just created as missing.
        self.node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        let with_version = |state: &State| -> Result<_, IntegrationError> {
            let (write, output) = decide(state)?;
            let version = state.kv_entry(&version_key()).map(|entry| entry.modify_revision);
            Ok((vec![write, put(version_key(), &(), version)], output))
        };
        let (output, _) =
            update_kv(&self.node, Subject::Integrations, deadline, with_version).await?;
        Ok(output)
    }

    /// Encrypts a secret that any node must be able to decrypt when it becomes the leader.
    pub(super) fn encrypt(&self, context: &str, text: &str) -> Result<String, IntegrationError> {
        if !self.is_secret_shared && self.node.members().len() > 1 {
            return Err(IntegrationError::NoClusterSecret);
        }
        self.cipher.encrypt(context, text)
    }
}
