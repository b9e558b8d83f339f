//! Merges changes to sled, so that each key is written once.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use super::{Backlog, DiskOptions, change_bytes, rows};
use crate::key::GroupKey;
use crate::store::RowChange;

/// Maximum number of keys in one write. However small a change is, sled holds its tree node, with
/// up to 16 other rows, until the write ends.
pub(super) const MAX_KEYS: u64 = 2048;
/// Maximum size of one write, in multiples of [`DiskOptions::merge_bytes`]. A backlog of large rows
/// then shares one fsync. sled gets only their locations, so `MAX_KEYS` bounds its memory.
const BACKLOG_FACTOR: u64 = 8;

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
    }

    /// Sets the state header to write with the changes. It describes the state after the last
    /// change.
    pub(super) fn set_header(&mut self, header: Bytes) {
        self.header = Some(header);
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn backlog(&self) -> Backlog {
        let entries = (self.configs.len() + self.others.len()) as u64;
        Backlog { batches: 0, entries, bytes: self.bytes }
    }

    /// Returns whether the changes must be written before more are merged.
    pub(super) fn is_full(&self, options: &DiskOptions) -> bool {
        self.bytes >= options.merge_bytes.saturating_mul(BACKLOG_FACTOR)
            || self.backlog().entries >= MAX_KEYS
    }

    /// Returns the changes with their sled keys, sorted by key.
    pub(super) fn sorted_changes(&self) -> Vec<(Vec<u8>, &RowChange)> {
        let changes = self.configs.values().chain(self.others.values());
        let mut changes: Vec<_> =
            changes.map(|(change, _)| (rows::key_for_change(change), change)).collect();
        changes.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        changes
    }

    pub(super) fn header(&self) -> Option<&[u8]> {
        self.header.as_deref()
    }
}
