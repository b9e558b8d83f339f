//! Builds conditional writes of JSON records to the KV tables.

use bytes::Bytes;
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition};
use quorate_core::time::Revision;
use serde::Serialize;

/// Returns a write that succeeds only if the entry was last modified at `revision`. If `revision`
/// is `None`, the entry must not exist.
pub(crate) fn put(key: KvKey, value: &impl Serialize, revision: Option<Revision>) -> KvOp {
    let expected = revision.map_or(Precondition::Absent, Precondition::Written);
    // Serializing strings and numbers cannot fail.
    let value = serde_json::to_vec(value).map(Bytes::from).unwrap_or_default();
    KvOp { key, precondition: expected, mutation: Mutation::Put { value, ttl_ms: None } }
}
