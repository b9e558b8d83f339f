//! Merges changes to sled, so that each key is written once.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use super::{Backlog, DiskOptions, change_bytes, rows};
use crate::key::GroupKey;
use crate::store::RowChange;

/// Maximum number of changes that are merged. After a crash, Raft replays them in about a second.
const MAX_CHANGES: usize = 128 * 1024;
/// A store is small if its size is at most this multiple of [`DiskOptions::merge_bytes`].
const SMALL_STORE_FACTOR: u64 = 6;
/// The highest expected ratio of the size of sled's file to the size of its rows.
const MAX_SPACE_AMPLIFICATION: u64 = 8;

/// The size of the data in sled.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StoreSize {
    pub(super) rows: u64,
    /// The length of sled's file, including garbage.
    pub(super) file_bytes: u64,
}

/// A change and its estimated size in bytes.
type SizedChange = (RowChange, u64);

/// The last change to each sled key, and the last state header.
#[derive(Default)]
pub(super) struct MergedBatch {
    /// The changes of configs. They are the most frequent, and hashing finds them fastest.
    configs: HashMap<GroupKey, SizedChange>,
    /// All other changes, by sled key.
    others: BTreeMap<Vec<u8>, SizedChange>,
    header: Option<Bytes>,
    bytes: u64,
    /// The number of changes that were added, including those that were replaced.
    changes: usize,
}

impl MergedBatch {
    pub(super) fn put(&mut self, change: RowChange) {
        let bytes = change_bytes(&change);
        let replaced = if let RowChange::Config(key, _) = &change {
            self.configs.insert(key.clone(), (change, bytes))
        } else {
            self.others.insert(rows::key_for_change(&change), (change, bytes))
        };
        self.bytes = self.bytes + bytes - replaced.map_or(0, |(_, bytes)| bytes);
        self.changes += 1;
    }

    /// Sets the state header to write with the changes. It describes the state after the last
    /// change.
    pub(super) fn set_header(&mut self, header: Bytes) {
        self.header = Some(header);
    }

    /// Returns whether there is nothing to write, not even a state header.
    pub(super) const fn is_empty(&self) -> bool {
        self.header.is_none()
    }

    fn keys(&self) -> usize {
        self.configs.len() + self.others.len()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn backlog(&self) -> Backlog {
        Backlog { batches: 0, entries: self.keys() as u64, bytes: self.bytes }
    }

    /// Returns whether the changes must be written now to a store of this size.
    ///
    /// During a write, sled holds a copy of each changed row's tree node, which has up to 16 rows.
    /// The byte limit bounds that memory. It does not apply to a small store, where the size of the
    /// store bounds it.
    pub(super) fn is_full(&self, options: &DiskOptions, store: StoreSize) -> bool {
        let keys = self.keys() as u64;
        let is_small_store = || {
            let max_bytes = options.merge_bytes.saturating_mul(SMALL_STORE_FACTOR);
            // Estimate the data from the changed rows. The file size rules out a store whose other
            // rows are far larger.
            keys <= store.rows
                && (self.bytes / keys.max(1)).saturating_mul(store.rows) <= max_bytes
                && store.file_bytes <= max_bytes.saturating_mul(MAX_SPACE_AMPLIFICATION)
        };
        self.changes >= MAX_CHANGES
            || self.keys() >= options.merge_keys
            || (self.bytes >= options.merge_bytes && !is_small_store())
    }

    /// Returns the changes with their sled keys, sorted by key.
    pub(super) fn sorted_changes(&self) -> Vec<(Vec<u8>, &RowChange)> {
        let changes = self.configs.values().chain(self.others.values());
        let mut changes: Vec<_> =
            changes.map(|(change, _)| (rows::key_for_change(change), change)).collect();
        changes.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        changes
    }

    pub(super) fn header(&self) -> &[u8] {
        self.header.as_deref().unwrap_or_default()
    }
}
