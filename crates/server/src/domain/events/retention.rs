//! Selects the events and ended rollouts that exceed a limit, without favoring a busy namespace.

use std::collections::BTreeMap;

use quorate_core::eviction;
use serde::Deserialize;

/// Returns the first `namespace` field of a record that this server has serialized. Searching for
/// it is much faster than parsing the record. No string can contain the pattern's unescaped quotes.
pub(crate) fn namespace_of(json: &[u8]) -> String {
    const FIELD: &[u8] = br#""namespace":"#;
    let start = json.windows(FIELD.len()).position(|window| window == FIELD);
    let value = start.and_then(|start| json.get(start + FIELD.len()..)).unwrap_or_default();
    String::deserialize(&mut serde_json::Deserializer::from_slice(value)).unwrap_or_default()
}

/// The records of each namespace, oldest first, with their sizes.
pub(crate) type RetainedRecords<T> = BTreeMap<String, Vec<(T, usize)>>;

/// Returns the oldest records of the largest namespaces, so that the rest fit in `max_bytes`, or if
/// they already do, in `max_count`.
pub(crate) fn excess<T>(records: RetainedRecords<T>, max_count: usize, max_bytes: usize) -> Vec<T> {
    let count: usize = records.values().map(Vec::len).sum();
    let bytes: usize = records.values().flatten().map(|(_, bytes)| bytes).sum();
    let selected = if bytes > max_bytes {
        eviction::select(records.into_values(), (bytes - max_bytes) as u64, |(_, it)| *it as u64)
    } else {
        eviction::select(records.into_values(), count.saturating_sub(max_count) as u64, |_| 1)
    };
    selected.into_iter().map(|(record, _)| record).collect()
}
