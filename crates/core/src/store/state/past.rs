//! The in-memory index of history entries.

use std::collections::VecDeque;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::key::GroupKey;
use crate::kind::history::{MAX_VERSIONS, TrimHistory};
use crate::store::Stub;
use crate::time::LogTime;

/// History entries by ID and by config. A clone is O(1) and independent.
#[derive(Debug, Clone, Default)]
pub(super) struct Past {
    by_id: OrdMap<u64, Arc<Stub>>,
    /// The entry IDs of each config, oldest first.
    by_key: OrdMap<GroupKey, Arc<VecDeque<u64>>>,
    beyond: Beyond,
    last: u64,
    /// The total weight of all entries.
    bytes: u64,
    /// Sum of [`Stub::apply_weight`] over all records.
    apply_bytes: u64,
}

/// The configs that exceed a version limit, so that trimming needs no full scan. This is derived
/// data and not part of the state hash.
#[derive(Debug, Clone, Default)]
struct Beyond {
    /// The tracked limit, or `None` if tracking has not started.
    versions: Option<usize>,
    keys: OrdSet<GroupKey>,
}

impl Beyond {
    /// Updates the set after a config gained a history entry.
    fn grown(&mut self, key: &GroupKey, records: usize) {
        if records.checked_sub(1).is_some_and(|before| self.versions == Some(before)) {
            self.keys.insert(key.clone());
        }
    }

    /// Updates the set after a config lost a history entry.
    fn shrunk(&mut self, key: &GroupKey, records: usize) {
        if self.versions == Some(records) {
            self.keys.remove(key);
        }
    }
}

impl Past {
    /// Returns the highest ID ever assigned.
    pub(super) const fn last(&self) -> u64 {
        self.last
    }

    pub(super) const fn set_last(&mut self, last: u64) {
        self.last = last;
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn get(&self, id: u64) -> Option<&Arc<Stub>> {
        self.by_id.get(&id)
    }

    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &Arc<Stub>> {
        self.by_id.values()
    }

    /// Iterates over the entries with an ID below `id`, newest first.
    pub(super) fn before(&self, id: u64) -> impl Iterator<Item = &Arc<Stub>> {
        self.by_id.range(..id).rev().map(|(_, stub)| stub)
    }

    /// Iterates over the entries starting at `id`, oldest first.
    pub(super) fn from(&self, id: u64) -> impl Iterator<Item = &Arc<Stub>> {
        self.by_id.range(id..).map(|(_, stub)| stub)
    }

    /// Iterates over a config's entries, newest first.
    pub(super) fn of<'a>(
        &'a self,
        key: &GroupKey,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Stub>> + use<'a> {
        let ids = self.by_key.get(key).into_iter().flat_map(|ids| ids.iter().rev());
        ids.filter_map(|id| self.by_id.get(id))
    }

    /// Iterates over the configs that exceed the limit passed to [`Self::count_beyond`].
    pub(super) fn beyond(&self) -> impl Iterator<Item = &GroupKey> {
        self.beyond.keys.iter()
    }

    /// Returns whether [`Self::beyond`] tracks this version limit.
    pub(super) fn knows_beyond(&self, versions: usize) -> bool {
        self.beyond.versions == Some(versions)
    }

    /// Makes [`Self::beyond`] track this version limit.
    pub(super) fn count_beyond(&mut self, versions: usize) {
        if self.knows_beyond(versions) {
            return;
        }
        let beyond = self.by_key.iter().filter(|(_, ids)| ids.len() > versions);
        let keys = beyond.map(|(key, _)| key.clone()).collect();
        self.beyond = Beyond { versions: Some(versions), keys };
    }

    /// Returns the number of entries of a config.
    pub(super) fn count_of(&self, key: &GroupKey) -> usize {
        self.by_key.get(key).map_or(0, |ids| ids.len())
    }

    /// Iterates over the IDs of a config's entries, oldest first.
    pub(super) fn ids_of<'a>(&'a self, key: &GroupKey) -> impl Iterator<Item = u64> + use<'a> {
        self.by_key.get(key).into_iter().flat_map(|ids| ids.iter().copied())
    }

    /// Returns the total weight of all entries.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends an entry. Its ID must be one more than [`Self::last`].
    pub(super) fn add(&mut self, record: Arc<Stub>) {
        self.last = record.id;
        self.bytes += record.weight();
        self.apply_bytes += record.apply_weight();
        let ids = Arc::make_mut(self.by_key.entry(record.key.clone()).or_default());
        ids.push_back(record.id);
        self.beyond.grown(&record.key, ids.len());
        self.by_id.insert(record.id, record);
    }

    /// Evicts and returns the oldest entry if `key` exceeds its version limit or the history
    /// exceeds `most_bytes`. Call it repeatedly after adding an entry for `key`.
    pub(super) fn give_way(&mut self, key: &GroupKey, most_bytes: u64) -> Option<Arc<Stub>> {
        let of_key = self.by_key.get(key).filter(|ids| ids.len() > MAX_VERSIONS);
        let oldest = of_key.and_then(|ids| ids.front().copied());
        let oldest = oldest.or_else(|| {
            // The newest entry stays, however large it is.
            let is_too_much = self.apply_bytes > most_bytes && self.by_id.len() > 1;
            self.by_id.keys().next().copied().filter(|_| is_too_much)
        });
        self.remove(oldest?)
    }

    /// See [`super::State::history_excess`].
    pub(super) fn excess(&self, max_bytes: u64, max_records: u32) -> Option<TrimHistory> {
        let mut bytes = self.bytes;
        let mut trim = TrimHistory { before: LogTime(0), versions: 0, limit: 0 };
        // The newest record stays, however large it is.
        for record in self.all().take(self.len().saturating_sub(1)) {
            if bytes <= max_bytes || trim.limit == max_records {
                break;
            }
            bytes -= record.weight();
            trim.limit += 1;
            // The date protects newer records if apply evicts these before the command commits.
            trim.before = trim.before.max(LogTime(record.time.0.saturating_add(1)));
        }
        (trim.limit > 0).then_some(trim)
    }

    /// Inserts an entry loaded from disk. Entries may come in any order.
    pub(super) fn read_back(&mut self, mut record: Stub) -> Arc<Stub> {
        // Share one key string among all entries of a config.
        if let Some((held, _)) = self.by_key.get_key_value(&record.key) {
            record.key = held.clone();
        }
        let ids = Arc::make_mut(self.by_key.entry(record.key.clone()).or_default());
        let place = ids.partition_point(|id| *id < record.id);
        ids.insert(place, record.id);
        self.beyond.grown(&record.key, ids.len());
        self.bytes += record.weight();
        self.apply_bytes += record.apply_weight();
        let record = Arc::new(record);
        self.by_id.insert(record.id, Arc::clone(&record));
        record
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<Arc<Stub>> {
        let record = self.by_id.remove(&id)?;
        self.bytes -= record.weight();
        self.apply_bytes -= record.apply_weight();
        if let Some(ids) = self.by_key.get_mut(&record.key) {
            let ids = Arc::make_mut(ids);
            if let Ok(place) = ids.binary_search(&id) {
                ids.remove(place);
                self.beyond.shrunk(&record.key, ids.len());
            }
            if ids.is_empty() {
                self.by_key.remove(&record.key);
            }
        }
        Some(record)
    }
}
