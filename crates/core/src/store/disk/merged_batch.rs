//! Merges submitted batches, so that each key is written once.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::queue::QueuePermit;
use super::{Batch, change_bytes, rows};
use crate::store::RowChange;

/// Several batches merged into one: the last change to each sled key, and the last state header.
#[derive(Default)]
pub(super) struct MergedBatch {
    changes: BTreeMap<Vec<u8>, RowChange>,
    /// The number of changes that go to sled rather than to the history files.
    pub(super) sled_keys: usize,
    pub(super) header: Option<Bytes>,
    pub(super) bytes: u64,
    permits: Vec<QueuePermit>,
}

impl MergedBatch {
    pub(super) fn add(&mut self, batch: Batch, permit: QueuePermit) {
        batch.changes.into_iter().for_each(|change| self.put(change));
        self.set_header(batch.header);
        self.permits.push(permit);
    }

    pub(super) fn put(&mut self, change: RowChange) {
        self.bytes = self.bytes.saturating_add(change_bytes(&change));
        let key = rows::key_for_change(&change);
        let is_history = matches!(change, RowChange::History(..));
        match self.changes.insert(key, change) {
            Some(before) => self.bytes = self.bytes.saturating_sub(change_bytes(&before)),
            None => self.sled_keys += usize::from(!is_history),
        }
    }

    /// Sets the state header to write with the changes. It describes the state after the last
    /// change.
    pub(super) fn set_header(&mut self, header: Bytes) {
        self.header = Some(header);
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
