//! The KV entry that names the cluster's active encryption key.

use super::State;
use crate::command::Command;
use crate::encryption::KeyFingerprint;
use crate::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};

fn kv_key() -> KvKey {
    KvKey::new(Table::Operations, "encryption-key")
}

/// Returns the command that makes `key` the active encryption key.
#[must_use]
pub fn activate_key(key: &KeyFingerprint, precondition: Precondition) -> Command {
    let mutation = Mutation::Put { value: key.encode().into(), ttl_ms: None };
    Command::KvTransaction(vec![KvOp { key: kv_key(), precondition, mutation }])
}

impl State {
    /// Returns the cluster's active encryption key, or `None` if encryption at rest is off.
    #[must_use]
    pub fn active_key(&self) -> Option<KeyFingerprint> {
        KeyFingerprint::decode(&self.kv_entry(&kv_key())?.value)
    }
}
