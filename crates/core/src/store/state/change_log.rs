//! Reads the config history and the event ring, and reports how far back the history reaches.

use std::ops::Bound;
use std::sync::Arc;

use super::State;
use crate::key::GroupKey;
use crate::model::history::{HistoryFloor, LowestVersionLimit, TrimHistory};
use crate::model::kv::{KvEntry, KvKey, OPERATIONS_LEVEL, Table};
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
        self.history_index.bytes()
    }

    /// Returns the command that removes the oldest history records, at most `max_records` of them,
    /// until the history fits in `max_bytes`. Returns `None` if it already fits.
    #[must_use]
    pub fn history_excess(&self, max_bytes: u64, max_records: u32) -> Option<TrimHistory> {
        self.history_index.excess(max_bytes, max_records)
    }

    /// Like [`Self::history_excess`], but `max_bytes` limits the memory of the history index.
    #[must_use]
    pub fn history_index_excess(&self, max_bytes: u64, max_records: u32) -> Option<TrimHistory> {
        self.history_index.memory_excess(max_bytes, max_records)
    }

    /// Returns the history floor. Below feature level 9 no floor is recorded, so this assumes that
    /// everything before the oldest entry was trimmed.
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
        (self.header.cluster.feature_level >= OPERATIONS_LEVEL).then_some(self.history_index.floor)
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
    }

    /// Iterates over the history entries written after a revision, oldest first.
    pub fn history_after(&self, revision: Revision) -> impl Iterator<Item = &Arc<HistoryEntry>> {
        // Revisions never decrease with the ID, so a binary search over the IDs finds the start.
        let (mut low, mut high) = (0, self.history_index.last_id() + 1);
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
