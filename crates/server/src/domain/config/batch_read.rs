//! Reads several configs from one snapshot.

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;

use crate::auth::{Allowed, Read};
use crate::codec::json_size::escaped_bytes;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Maximum size of the content and metadata in a batch. A larger config gets a batch of its own.
pub(crate) const MAX_READ_BYTES: usize = 4 * 1024 * 1024;

/// An upper bound for the JSON of a row's field names, numbers and type.
const ROW_BYTES: usize = 384;

/// The configs of one batch.
#[derive(Default)]
pub(crate) struct ReadBatch {
    /// Each key with its formal version, if it has one.
    pub(crate) entries: Vec<(GroupKey, Option<ConfigEntry>)>,
    /// An upper bound for the size of the entries as JSON.
    pub(crate) bytes: usize,
}

/// Returns the first of `keys` that fit in [`MAX_READ_BYTES`], and at least one. Blocks.
pub(crate) fn read(
    QuerySnapshot { state }: &QuerySnapshot,
    keys: &Allowed<Read, Vec<GroupKey>>,
) -> ReadBatch {
    let mut batch = ReadBatch::default();
    for key in keys.iter() {
        let entry = state.config(key);
        let name_bytes = key.namespace().len() + key.group().len() + key.data_id().len();
        let bytes = batch.bytes + ROW_BYTES + name_bytes + entry.map_or(0, json_bytes);
        if bytes > MAX_READ_BYTES && !batch.entries.is_empty() {
            break;
        }
        batch.bytes = bytes;
        batch.entries.push((key.clone(), entry.cloned()));
    }
    batch
}

fn json_bytes(entry: &ConfigEntry) -> usize {
    let detail = entry.detail();
    let metadata = [
        &detail.description,
        &detail.tags,
        &detail.app,
        &detail.used_for,
        &detail.effect,
        &detail.schema,
        &detail.encrypted_data_key,
        &detail.source.user,
        &detail.source.ip,
    ];
    let metadata_bytes: usize = metadata.iter().map(|it| escaped_bytes(it.as_bytes())).sum();
    escaped_bytes(&entry.content()) + metadata_bytes
}
