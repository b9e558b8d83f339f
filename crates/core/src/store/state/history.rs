//! The in-memory index of history entries.

mod key_ids;
pub(super) mod losses;
mod selection;

use std::ops::Range;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use self::key_ids::HistoryIds;
use self::losses::NamespaceLosses;
use crate::key::GroupKey;
use crate::model::history::{HistoryFloor, LowestVersionLimit, TrimHistory};
use crate::store::HistoryEntry;
use crate::store::id_map::IdMap;
use crate::time::LogTime;

/// Memory for a history entry's fixed fields and its slots in the maps, if it is the only entry of
/// its config.
const INDEX_ENTRY_BYTES: usize = 256;

/// Returns the estimated memory of an entry whose payload is on disk.
fn memory_size(entry: &HistoryEntry) -> u64 {
    let names = entry.key.as_str().len() + entry.gray_name().map_or(0, str::len);
    (INDEX_ENTRY_BYTES + names) as u64
}

/// A way to measure the size of the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryMeasure {
    /// The [`HistoryEntry::weight`] of the entries.
    Stored,
    /// Like `Stored`, without the metadata of gray releases, as apply counts it.
    Applied,
    /// The memory of the index.
    Memory,
}

impl HistoryMeasure {
    /// Returns the size of one entry in bytes.
    #[must_use]
    pub fn of(self, entry: &HistoryEntry) -> u64 {
        match self {
            Self::Stored => entry.weight(),
            Self::Applied => entry.apply_weight(),
            Self::Memory => memory_size(entry),
        }
    }
}

/// History entries by ID and by config. A clone is O(1) and independent.
#[derive(Debug, Clone, Default)]
pub(in crate::store) struct HistoryIndex {
    by_id: IdMap<Arc<HistoryEntry>>,
    /// The entry IDs of each config, oldest first.
    by_key: OrdMap<GroupKey, HistoryIds>,
    over_limit: OverLimitKeys,
    last_id: u64,
    /// Meaningful only from feature level 9 on. See [`super::State::history_floor`].
    pub(super) floor: HistoryFloor,
    /// Meaningful only from feature level 9 on. See [`super::State::lowest_version_limit`].
    pub(super) lowest_limit: LowestVersionLimit,
    pub(super) losses: NamespaceLosses,
    /// The size of all entries as counted against the history limit: the sum of
    /// `HistoryEntry::weight`.
    bytes: u64,
    /// Sum of [`HistoryEntry::apply_weight`] over all records.
    apply_bytes: u64,
    /// Sum of [`memory_size`] over all records.
    memory_bytes: u64,
}

/// The configs that have more than `versions` history entries, tracked so that trimming needs no
/// full scan. This is derived data and not part of the state hash.
#[derive(Debug, Clone, Default)]
struct OverLimitKeys {
    /// The maximum number of entries per config, or `None` if tracking has not started.
    versions: Option<usize>,
    keys: OrdSet<GroupKey>,
}

impl OverLimitKeys {
    /// Updates the set after a config gained a history entry and now has `records` of them.
    fn on_added(&mut self, key: &GroupKey, records: usize) {
        if records.checked_sub(1).is_some_and(|before| self.versions == Some(before)) {
            self.keys.insert(key.clone());
        }
    }

    /// Updates the set after a config lost a history entry and now has `records` of them.
    fn on_removed(&mut self, key: &GroupKey, records: usize) {
        if self.versions == Some(records) {
            self.keys.remove(key);
        }
    }
}

impl HistoryIndex {
    /// Returns the highest ID ever assigned.
    pub(super) const fn last_id(&self) -> u64 {
        self.last_id
    }

    pub(super) const fn set_last_id(&mut self, last_id: u64) {
        self.last_id = last_id;
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(in crate::store) fn get(&self, id: u64) -> Option<&Arc<HistoryEntry>> {
        self.by_id.get(id)
    }

    pub(in crate::store) fn all(&self) -> impl DoubleEndedIterator<Item = &Arc<HistoryEntry>> {
        self.by_id.values()
    }

    /// Iterates over the entries with an ID below `id`, newest first.
    pub(super) fn before(&self, id: u64) -> impl Iterator<Item = &Arc<HistoryEntry>> {
        self.by_id.values_before(id).rev()
    }

    /// Iterates over the entries starting at `id`, oldest first.
    pub(super) fn from(&self, id: u64) -> impl Iterator<Item = &Arc<HistoryEntry>> {
        self.by_id.values_from(id)
    }

    /// Iterates over a config's entries, newest first.
    pub(super) fn for_key<'a>(
        &'a self,
        key: &GroupKey,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<HistoryEntry>> + use<'a> {
        let ids = self.by_key.get(key).into_iter().flat_map(|ids| ids.iter().rev());
        ids.filter_map(|id| self.by_id.get(id))
    }

    /// Iterates over the IDs of the entries of the configs in a range.
    pub(super) fn ids_in(&self, keys: Range<GroupKey>) -> impl Iterator<Item = u64> {
        self.by_key.range(keys).flat_map(|(_, ids)| ids.iter())
    }

    /// Iterates over the configs that exceed the limit passed to [`Self::track_version_limit`].
    pub(super) fn over_limit(&self) -> impl Iterator<Item = &GroupKey> {
        self.over_limit.keys.iter()
    }

    /// Returns whether [`Self::over_limit`] tracks this version limit.
    pub(super) fn tracks_version_limit(&self, versions: usize) -> bool {
        self.over_limit.versions == Some(versions)
    }

    /// Makes [`Self::over_limit`] track this version limit.
    pub(super) fn track_version_limit(&mut self, versions: usize) {
        if self.tracks_version_limit(versions) {
            return;
        }
        let over_limit = self.by_key.iter().filter(|(_, ids)| ids.len() > versions);
        let keys = over_limit.map(|(key, _)| key.clone()).collect();
        self.over_limit = OverLimitKeys { versions: Some(versions), keys };
    }

    /// Returns the number of entries of a config.
    pub(super) fn count_for_key(&self, key: &GroupKey) -> usize {
        self.by_key.get(key).map_or(0, HistoryIds::len)
    }

    /// Iterates over the IDs of a config's entries, oldest first.
    pub(super) fn ids_for_key<'a>(&'a self, key: &GroupKey) -> impl Iterator<Item = u64> + use<'a> {
        self.by_key.get(key).into_iter().flat_map(HistoryIds::iter)
    }

    /// Returns the size of all entries in bytes.
    pub(in crate::store) const fn size(&self, measure: HistoryMeasure) -> u64 {
        match measure {
            HistoryMeasure::Stored => self.bytes,
            HistoryMeasure::Applied => self.apply_bytes,
            HistoryMeasure::Memory => self.memory_bytes,
        }
    }

    /// Appends an entry. Its ID must be one more than [`Self::last_id`]. Returns the number of
    /// entries that its config now has.
    pub(super) fn add(&mut self, record: Arc<HistoryEntry>) -> usize {
        self.last_id = record.id;
        self.bytes += record.weight();
        self.apply_bytes += record.apply_weight();
        self.memory_bytes += memory_size(&record);
        let count = if let Some(ids) = self.by_key.get_mut(&record.key) {
            ids.push(record.id);
            ids.len()
        } else {
            self.by_key.insert(record.key.clone(), HistoryIds::One(record.id));
            1
        };
        self.over_limit.on_added(&record.key, count);
        self.by_id.insert(record.id, record);
        count
    }

    /// Raises the floor to an entry that is about to be trimmed by age or size.
    pub(super) fn raise_floor(&mut self, id: u64) {
        if let Some(entry) = self.by_id.get(id).filter(|_| id > self.floor.id) {
            self.floor = HistoryFloor { id, revision: entry.revision, time: entry.time };
        }
    }

    /// Returns the command that trims the history to `max_bytes`, or `None` if it already fits. See
    /// [`super::State::history_excess`].
    pub(super) fn excess(
        &self,
        measure: HistoryMeasure,
        max_bytes: u64,
        max_records: u32,
    ) -> Option<TrimHistory> {
        let mut excess = self.size(measure).saturating_sub(max_bytes);
        let mut trim = TrimHistory { before: LogTime(0), versions: 0, limit: 0 };
        // Never trim the newest entry, however large it is.
        for record in self.all().take(self.len().saturating_sub(1)) {
            if excess == 0 || trim.limit == max_records {
                break;
            }
            excess = excess.saturating_sub(measure.of(record));
            trim.limit += 1;
            // Also limit the trim by date. If apply evicts these records before the command
            // commits, a count alone would remove newer records instead.
            trim.before = trim.before.max(LogTime(record.time.0.saturating_add(1)));
        }
        (trim.limit > 0).then_some(trim)
    }

    /// Inserts an entry loaded from disk. Entries may come in any order.
    pub(super) fn insert_loaded(&mut self, mut record: Arc<HistoryEntry>) -> Arc<HistoryEntry> {
        let count = if let Some((existing, ids)) = self.by_key.get_key_value_mut(&record.key) {
            // Share one key string among all entries of a config.
            if let Some(record) = Arc::get_mut(&mut record) {
                record.key = existing.clone();
            }
            ids.insert(record.id);
            ids.len()
        } else {
            self.by_key.insert(record.key.clone(), HistoryIds::One(record.id));
            1
        };
        self.over_limit.on_added(&record.key, count);
        self.bytes += record.weight();
        self.apply_bytes += record.apply_weight();
        self.memory_bytes += memory_size(&record);
        self.by_id.insert(record.id, Arc::clone(&record));
        record
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<Arc<HistoryEntry>> {
        let record = self.by_id.remove(id)?;
        self.bytes -= record.weight();
        self.apply_bytes -= record.apply_weight();
        self.memory_bytes -= memory_size(&record);
        if let Some(remaining) = self.by_key.get_mut(&record.key).and_then(|ids| ids.remove(id)) {
            self.over_limit.on_removed(&record.key, remaining);
            if remaining == 0 {
                self.by_key.remove(&record.key);
            }
        }
        Some(record)
    }
}
