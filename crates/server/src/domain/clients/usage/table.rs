//! The bounded table that every client read updates.
//!
//! A repeated read locks one shard and allocates nothing. A read of an existing item always updates
//! its time, but new readers are added at a limited rate. Missing items have shards of their own,
//! so that reads of random names evict nothing that exists.

use std::collections::HashMap;
use std::hash::BuildHasher as _;

use parking_lot::{Mutex, MutexGuard};

use super::record::{ClientRead, ReadSource, ReadVersion, UsageRecord};
use crate::codec::fast_hash::FastHash;
use crate::domain::clients::signature::{ItemSignature, NameBits, UsageKey};

const SHARDS: usize = 16;
const EXISTING: ShardLimits = ShardLimits { keys: 12_500, reader_bytes: 1 << 20 };
const MISSING: ShardLimits = ShardLimits { keys: 625, reader_bytes: 256 << 10 };
/// Maximum number of readers of one item.
const MAX_READERS: usize = 2000;
/// Maximum number of one client's connections among the readers of a config, so that a frequent job
/// does not displace other clients.
const MAX_CONNECTIONS: usize = 32;
/// The time in which a shard earns the right to add one reader.
const ADMISSION_MS: u64 = 4;
/// Maximum time that a shard can save up for a burst of new readers.
const BURST_MS: u64 = 16_000;
/// Only items with fewer readers than this may use the second half of a burst, so that heavy
/// traffic does not hide the only reader of another item.
const FEW_READERS: usize = 3;

#[derive(Debug, Clone, Copy)]
struct ShardLimits {
    keys: usize,
    reader_bytes: usize,
}

/// The rate limit for new readers: the time up to which the allowance is spent.
#[derive(Debug, Default)]
struct ReaderAllowance(u64);

impl ReaderAllowance {
    fn take(&mut self, readers: usize, now_ms: u64) -> bool {
        self.0 = self.0.clamp(now_ms.saturating_sub(BURST_MS), now_ms);
        let reserved_ms = if readers < FEW_READERS { 0 } else { BURST_MS / 2 };
        let is_allowed = now_ms - self.0 >= reserved_ms + ADMISSION_MS;
        if is_allowed {
            self.0 += ADMISSION_MS;
        }
        is_allowed
    }
}

#[derive(Debug)]
struct UsageShard<K> {
    limits: ShardLimits,
    records: HashMap<K, UsageRecord, FastHash>,
    reader_bytes: usize,
    allowance: ReaderAllowance,
    /// The latest [`UsageRecord::used_ms`] of an evicted record.
    evicted_ms: u64,
}

impl<K: UsageKey> UsageShard<K> {
    fn new(limits: ShardLimits) -> Self {
        let (records, allowance) = Default::default();
        Self { limits, records, reader_bytes: 0, allowance, evicted_ms: 0 }
    }

    /// Records a read. Returns `None` if the key has no record, and otherwise whether it has recorded
    /// the reader's first read of this version.
    fn read(
        &mut self,
        key: &K,
        source: &ReadSource<'_>,
        version: Option<ReadVersion>,
        now_ms: u64,
    ) -> Option<bool> {
        let record = self.records.get_mut(key)?;
        record.read_ms = record.read_ms.max(now_ms);
        let fingerprint = source.fingerprint();
        let index = record.readers.partition_point(|(other, _)| *other < fingerprint);
        if let Some((_, read)) = record.readers.get_mut(index).filter(|it| it.0 == fingerprint) {
            let is_first = read.revision != version.map(|it| it.revision);
            read.repeat(version, now_ms);
            Some(is_first)
        } else if self.allowance.take(record.readers.len(), now_ms) {
            let read = Box::new(ClientRead::new(source, version, now_ms));
            if version.is_some() && !read.connection.is_empty() {
                let is_same = |other: &ClientRead| other.client == read.client;
                self.reader_bytes -= record.keep_connections(MAX_CONNECTIONS - 1, is_same);
            }
            let index = record.readers.partition_point(|(other, _)| *other < fingerprint);
            self.reader_bytes += read.bytes();
            read.add_names(&mut record.names);
            record.readers.insert(index, (fingerprint, read));
            if record.readers.len() > MAX_READERS {
                self.reader_bytes -= record.keep_newest(MAX_READERS / 4 * 3);
            }
            self.evict_readers(now_ms);
            Some(true)
        } else {
            record.is_cut = true;
            Some(false)
        }
    }

    /// Returns the record of a key, which is `initial` if there was none.
    fn insert(&mut self, key: &K, initial: UsageRecord) -> &mut UsageRecord {
        self.evict_records();
        self.records.entry(key.clone()).or_insert_with(|| {
            self.reader_bytes += initial.reader_bytes();
            UsageRecord { item: key.signature(), ..initial }
        })
    }

    fn remove(&mut self, key: &K) -> Option<UsageRecord> {
        self.records.remove(key).inspect(|record| self.reader_bytes -= record.reader_bytes())
    }

    /// Removes the least recently used quarter of the records if the shard is full.
    fn evict_records(&mut self) {
        if self.records.len() < self.limits.keys {
            return;
        }
        let mut times: Vec<_> = self.records.values().map(UsageRecord::used_ms).collect();
        let count = times.len() / 4;
        let cutoff = *times.select_nth_unstable(count).1;
        let evicted = self.records.extract_if(|_, record| record.used_ms() <= cutoff).take(count);
        self.reader_bytes -= evicted.map(|(_, record)| record.reader_bytes()).sum::<usize>();
        self.evicted_ms = self.evicted_ms.max(cutoff);
    }

    /// Removes a quarter of the readers if they use too much memory.
    fn evict_readers(&mut self, now_ms: u64) {
        if self.reader_bytes <= self.limits.reader_bytes {
            return;
        }
        // Weighting the age by the rank within its record removes the replaced pods of a popular
        // item before the last reader of a rarely used one.
        let scores = |record: &UsageRecord| {
            let ranked = record.read_times().into_iter().zip(1_u64..);
            ranked
                .map(move |(ms, rank)| (now_ms.saturating_sub(ms) + 1).saturating_mul(rank * rank))
        };
        let mut all: Vec<_> = self.records.values().flat_map(scores).collect();
        let kept = all.len() / 4 * 3;
        let cutoff = *all.select_nth_unstable(kept).1;
        for record in self.records.values_mut() {
            let count = scores(record).take_while(|score| *score < cutoff).count();
            self.reader_bytes -= record.keep_newest(count);
        }
    }
}

/// The records of the existing and the missing items whose keys hash to one lock.
#[derive(Debug)]
struct ShardPair<K> {
    existing: UsageShard<K>,
    missing: UsageShard<K>,
}

impl<K: UsageKey> ShardPair<K> {
    /// Returns the record of an existing item, with the reads from before its creation.
    fn promote(&mut self, key: &K) -> &mut UsageRecord {
        self.existing.insert(key, self.missing.remove(key).unwrap_or_default())
    }
}

/// The usage records of configs or of services. Visitors run under a lock that reads wait for.
#[derive(Debug)]
pub(crate) struct UsageTable<K> {
    hasher: FastHash,
    shards: [Mutex<ShardPair<K>>; SHARDS],
}

impl<K: UsageKey> Default for UsageTable<K> {
    fn default() -> Self {
        let pair =
            || ShardPair { existing: UsageShard::new(EXISTING), missing: UsageShard::new(MISSING) };
        Self { hasher: FastHash::default(), shards: std::array::from_fn(|_| Mutex::new(pair())) }
    }
}

impl<K: UsageKey> UsageTable<K> {
    #[expect(clippy::indexing_slicing, reason = "the index is a remainder of the length")]
    fn lock(&self, key: &K) -> MutexGuard<'_, ShardPair<K>> {
        let [byte, ..] = self.hasher.hash_one(key).to_le_bytes();
        self.shards[usize::from(byte) % SHARDS].lock()
    }

    /// Records a read. Calls `exists`, without a lock, only if the item is not known to have existed.
    /// Returns whether it has recorded the reader's first read of this version of an existing item.
    pub(super) fn record(
        &self,
        key: &K,
        source: &ReadSource<'_>,
        version: Option<ReadVersion>,
        now_ms: u64,
        exists: impl FnOnce() -> bool,
    ) -> bool {
        if let Some(is_first) = self.lock(key).existing.read(key, source, version, now_ms) {
            return is_first;
        }
        let exists = exists();
        let mut pair = self.lock(key);
        if exists {
            pair.promote(key);
            return pair.existing.read(key, source, version, now_ms) == Some(true);
        }
        if pair.missing.read(key, source, version, now_ms).is_none()
            && pair.missing.allowance.take(FEW_READERS, now_ms)
        {
            pair.missing.insert(key, UsageRecord::default());
            pair.missing.read(key, source, version, now_ms);
        }
        false
    }

    /// Marks an existing item as in use until the next [`Self::settle_listeners`].
    pub(super) fn mark_listened(&self, key: &K, exists: impl FnOnce() -> bool) {
        if let Some(record) = self.lock(key).existing.records.get_mut(key) {
            record.is_listened = true;
            return;
        }
        if exists() {
            self.lock(key).promote(key).is_listened = true;
        }
    }

    /// Replaces the marks of [`Self::mark_listened`] with the time `now_ms`.
    pub(super) fn settle_listeners(&self, now_ms: u64) {
        for pair in &self.shards {
            let shard = &mut pair.lock().existing;
            shard.evicted_ms = shard.evicted_ms.min(now_ms);
            for record in shard.records.values_mut().filter(|record| record.is_listened) {
                record.is_listened = false;
                record.listened_ms = now_ms;
            }
        }
    }

    /// Like [`Self::settle_listeners`], for one item.
    pub(super) fn settle_listeners_of(&self, key: &K, now_ms: u64) {
        if let Some(record) = self.lock(key).existing.records.get_mut(key)
            && std::mem::take(&mut record.is_listened)
        {
            record.listened_ms = now_ms;
        }
    }

    /// Returns the time up to which uses of existing items may have been evicted, at most `now_ms`.
    pub(super) fn evicted_ms(&self, now_ms: u64) -> u64 {
        self.shards.iter().map(|pair| pair.lock().existing.evicted_ms).fold(0, u64::max).min(now_ms)
    }

    pub(crate) fn get(&self, key: &K) -> UsageRecord {
        let pair = self.lock(key);
        let record = pair.existing.records.get(key).or_else(|| pair.missing.records.get(key));
        record.cloned().unwrap_or_default()
    }

    /// Reads the record of an existing item, if it has one.
    pub(super) fn read_existing<T>(
        &self,
        key: &K,
        read: impl FnOnce(&UsageRecord) -> T,
    ) -> Option<T> {
        self.lock(key).existing.records.get(key).map(read)
    }

    /// Reads the records of all existing items, one shard at a time.
    pub(super) fn read_all_existing<T>(
        &self,
        read: impl Fn(&K, &UsageRecord) -> T,
    ) -> impl Iterator<Item = T> {
        self.shards.iter().flat_map(move |pair| {
            let records = &pair.lock().existing.records;
            Vec::from_iter(records.iter().map(|(key, record)| read(key, record)))
        })
    }

    /// Adds a saved record of an existing item.
    pub(super) fn restore(&self, key: &K, mut record: UsageRecord) {
        record.rebuild_names();
        self.lock(key).existing.insert(key, record);
    }

    /// Visits the reads of existing and missing items from `since_ms` on. Blocking.
    pub(crate) fn visit(&self, since_ms: u64, visit: impl FnMut(&K, &ClientRead)) {
        self.visit_selected(since_ms, |_, _| true, visit);
    }

    /// Like [`Self::visit`], for the items that are selected by their key or their readers' names.
    pub(crate) fn visit_selected(
        &self,
        since_ms: u64,
        select: impl Fn(&K, &NameBits) -> bool,
        visit: impl FnMut(&K, &ClientRead),
    ) {
        self.visit_items(since_ms, |key, _, readers| select(key, readers), visit);
    }

    /// Like [`Self::visit_selected`]. The item's signature is much faster to read than its key.
    pub(crate) fn visit_items(
        &self,
        since_ms: u64,
        select: impl Fn(&K, ItemSignature, &NameBits) -> bool,
        mut visit: impl FnMut(&K, &ClientRead),
    ) {
        let is_selected = |key: &K, record: &UsageRecord| select(key, record.item, &record.names);
        self.visit_records(is_selected, |key, record| {
            let reads = record.reads().filter(|read| read.last_ms >= since_ms);
            reads.for_each(|read| visit(key, read));
        });
    }

    /// Like [`Self::visit`], for one existing item.
    pub(crate) fn visit_one(&self, key: &K, since_ms: u64, mut visit: impl FnMut(&K, &ClientRead)) {
        if let Some(record) = self.lock(key).existing.records.get(key) {
            record
                .reads()
                .filter(|read| read.last_ms >= since_ms)
                .for_each(|read| visit(key, read));
        }
    }

    /// Like [`Self::visit_selected`]. The visitor must not change a read's [`ClientRead::bytes`].
    pub(super) fn visit_mut(
        &self,
        since_ms: u64,
        select: impl Fn(&K, &NameBits) -> bool,
        mut visit: impl FnMut(&K, &mut ClientRead),
    ) {
        let is_selected = |key: &K, record: &UsageRecord| select(key, &record.names);
        self.visit_records(is_selected, |key, record| {
            for (_, read) in record.readers.iter_mut().filter(|it| it.1.last_ms >= since_ms) {
                visit(key, read);
                read.add_names(&mut record.names);
            }
        });
    }

    fn visit_records(
        &self,
        select: impl Fn(&K, &UsageRecord) -> bool,
        mut visit: impl FnMut(&K, &mut UsageRecord),
    ) {
        for pair in &self.shards {
            let ShardPair { existing, missing } = &mut *pair.lock();
            for (key, record) in existing.records.iter_mut().chain(&mut missing.records) {
                if select(key, record) {
                    visit(key, record);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
