//! Reads the config history and the event ring, and reports how far back the history reaches.

use std::ops::Bound;
use std::sync::Arc;

use prost::Message;

use super::{HistoryLoss, HistoryMeasure, State};
use crate::key::GroupKey;
use crate::model::history::{
    self, HistoryFloor, LowestVersionLimit, NAMESPACE_FLOOR_LEVEL, RECORDED_FLOOR_LEVEL,
    TrimHistory,
};
use crate::model::kv::{KvEntry, KvKey, Table};
use crate::store::HistoryEntry;
use crate::time::Revision;

impl State {
    /// Returns the history entry with this ID.
    #[must_use]
    pub fn history(&self, id: u64) -> Option<&Arc<HistoryEntry>> {
        self.history_index.get(id)
    }

    /// Iterates over a config's history, newest first.
    pub fn config_history<'a>(
        &'a self,
        key: &GroupKey,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<HistoryEntry>> + use<'a> {
        self.history_index.for_key(key)
    }

    /// Iterates over all history entries, oldest first.
    pub fn all_history(&self) -> impl DoubleEndedIterator<Item = &Arc<HistoryEntry>> {
        self.history_index.all()
    }

    /// Iterates over the history entries with an ID below `id`, newest first.
    pub fn history_before(&self, id: u64) -> impl Iterator<Item = &Arc<HistoryEntry>> {
        self.history_index.before(id)
    }

    /// Returns the number of history entries.
    #[must_use]
    pub fn history_count(&self) -> usize {
        self.history_index.len()
    }

    /// Returns the total [`HistoryEntry::weight`] of the history, in bytes.
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.history_size(HistoryMeasure::Stored)
    }

    /// Returns the size of the history in bytes.
    #[must_use]
    pub const fn history_size(&self, measure: HistoryMeasure) -> u64 {
        self.history_index.size(measure)
    }

    /// Returns the command that removes the oldest history records, at most `max_records` of them,
    /// until the history fits in `max_bytes`. Returns `None` if it already fits.
    #[must_use]
    pub fn history_excess(
        &self,
        measure: HistoryMeasure,
        max_bytes: u64,
        max_records: u32,
    ) -> Option<TrimHistory> {
        self.history_index.excess(measure, max_bytes, max_records)
    }

    /// Returns the IDs to evict, in order, to reduce the history to `target` bytes. They come from
    /// the largest namespace, and within it from the configs with the most entries. O(n log n).
    #[must_use]
    pub fn select_history_evictions(&self, measure: HistoryMeasure, target: u64) -> Vec<u64> {
        self.history_index.select_evictions(measure, target)
    }

    /// Returns whether writes are added to the history. The entries of the oldest logs are not.
    #[must_use]
    pub const fn records_history(&self) -> bool {
        self.header.cluster.feature_level >= history::LEVEL
    }

    /// Returns whether the feature level allows eviction by namespace.
    #[must_use]
    pub const fn has_namespace_floors(&self) -> bool {
        self.header.cluster.feature_level >= NAMESPACE_FLOOR_LEVEL
    }

    /// Returns the entries that the selected namespaces may have lost.
    pub fn history_loss(&self, selects: impl Fn(&str) -> bool) -> HistoryLoss {
        let index = &self.history_index;
        let floor = self.history_floor();
        let removed_id = if self.has_namespace_floors() { floor.id } else { index.last_id() };
        index.losses.merged(HistoryLoss { floor, ..HistoryLoss::up_to(removed_id) }, selects)
    }

    /// Returns the cluster's floor, up to which every entry has been removed. A namespace can have
    /// a higher one: see [`Self::history_loss`]. Below feature level 9 no floor is recorded, so this
    /// assumes that everything before the oldest entry was trimmed.
    #[must_use]
    pub fn history_floor(&self) -> HistoryFloor {
        self.replicated_history_floor().unwrap_or_else(|| match self.all_history().next() {
            // Unless it is the first entry ever, others of the same revision may be missing.
            Some(oldest) => HistoryFloor {
                id: oldest.id.saturating_sub(1),
                revision: Revision(oldest.revision.0.saturating_sub(u64::from(oldest.id == 1))),
                time: oldest.time,
            },
            None => HistoryFloor {
                id: self.history_index.last_id(),
                revision: self.header.revision,
                time: self.header.time,
            },
        })
    }

    /// Returns the floor if the feature level makes it part of the replicated state.
    pub(super) fn replicated_history_floor(&self) -> Option<HistoryFloor> {
        (self.header.cluster.feature_level >= RECORDED_FLOOR_LEVEL)
            .then_some(self.history_index.floor)
    }

    /// Returns the lowest version limit that has removed history entries, or `None` below feature
    /// level 9, where it is not recorded.
    #[must_use]
    pub fn lowest_version_limit(&self) -> Option<LowestVersionLimit> {
        self.replicated_history_floor().map(|_| self.history_index.lowest_limit)
    }

    /// Appends the replicated floor, if any, to the bytes from which the state hash is computed.
    pub(super) fn hash_history_floor(&self, buffer: &mut Vec<u8>) {
        if let Some(HistoryFloor { id, revision, time }) = self.replicated_history_floor() {
            let LowestVersionLimit { since, versions } = self.history_index.lowest_limit;
            buffer.extend(
                [id, revision.0, time.0, since.0, versions].into_iter().flat_map(u64::to_be_bytes),
            );
        }
        for loss in self.history_index.losses.to_wire() {
            buffer.extend(loss.encode_length_delimited_to_vec());
        }
    }

    /// Iterates over the history entries written after a revision, oldest first.
    pub fn history_after(&self, revision: Revision) -> impl Iterator<Item = &Arc<HistoryEntry>> {
        // Revisions never decrease with the ID, so a binary search over the IDs finds the start.
        let mut low = 0;
        let mut high = self.history_index.last_id() + 1;
        while low < high {
            let middle = low.midpoint(high);
            match self.history_index.from(middle).next() {
                Some(entry) if entry.revision <= revision => low = entry.id + 1,
                Some(_) | None => high = middle,
            }
        }
        self.history_index.from(low)
    }

    /// Iterates over the event ring's entries written after a revision, oldest first.
    pub fn events_after(&self, revision: Revision) -> impl Iterator<Item = &Arc<KvEntry>> {
        let range = (Bound::Excluded(KvKey::event(revision)), Bound::Unbounded);
        let entries = self.kv_entries.range(range);
        entries.take_while(|(key, _)| key.table == Table::Event).map(|(_, entry)| entry)
    }
}
