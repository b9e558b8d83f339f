//! Merges changes to sled, so that each key is written once.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{change_bytes, rows};
use crate::store::RowChange;

/// The last change to each sled key, and the last state header.
#[derive(Default)]
pub(super) struct MergedBatch {
    changes: BTreeMap<Vec<u8>, RowChange>,
    header: Option<Bytes>,
    bytes: u64,
}

impl MergedBatch {
    pub(super) fn put(&mut self, change: RowChange) {
        self.bytes = self.bytes.saturating_add(change_bytes(&change));
        if let Some(before) = self.changes.insert(rows::key_for_change(&change), change) {
            self.bytes = self.bytes.saturating_sub(change_bytes(&before));
        }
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

    pub(super) fn keys(&self) -> usize {
        self.changes.len()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = (&Vec<u8>, &RowChange)> {
        self.changes.iter()
    }

    pub(super) fn header(&self) -> &[u8] {
        self.header.as_deref().unwrap_or_default()
    }
}
