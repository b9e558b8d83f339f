//! Reads or compares several configs from one snapshot.

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;

use super::masking::ContentDiff;
use super::masking::versions::VersionError;
use crate::auth::{Allowed, Read};
use crate::codec::json_size::escaped_bytes;
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// Maximum size of the content and metadata in a batch. A larger config gets a batch of its own.
const MAX_READ_BYTES: usize = 4 * 1024 * 1024;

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

/// Compares the first of `pairs`, until the diffs reach [`MAX_READ_BYTES`] or the time of a page is over.
/// The size of the diffs counts, because a caller with masked read must not learn that of the content.
pub(crate) fn compare<P>(
    pairs: &[P],
    cancellation: &Cancellation,
    compare_pair: impl Fn(&P) -> Result<ContentDiff, VersionError>,
) -> Result<Vec<ContentDiff>, VersionError> {
    let timer = PageTimer::start(cancellation);
    let mut diffs = Vec::new();
    let mut bytes = 0;
    for pair in pairs {
        let diff = compare_pair(pair)?;
        bytes += diff.before.iter().chain(&diff.after).map(String::len).sum::<usize>();
        diffs.push(diff);
        if bytes >= MAX_READ_BYTES || timer.is_over() {
            break;
        }
    }
    Ok(diffs)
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
