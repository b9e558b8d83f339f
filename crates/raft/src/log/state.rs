//! The log's in-memory state: its bounds, a cache of the newest entries, and the locations of the
//! others.
//!
//! It holds two views of the log. The *logical* view (`purged`, `last` and the cache) changes as
//! soon as Raft requests an operation. The *placed* view (`segments`) records where entries are on
//! disk, and changes only when the writer thread has written the operation. The placed view lags,
//! but both agree below the first cached entry: an entry is evicted from the cache only after it
//! was written, and only while no truncation is pending.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::LogError;
use super::record::RECORD_HEADER_BYTES;
use super::segment::Segment;
use crate::types::{Entry, LogId, LogIndex, Record, Vote};
use openraft::EntryPayload;

/// Memory overhead of a cached entry, in addition to its payload.
const ENTRY_OVERHEAD: usize = 128;

/// The in-memory state of the log.
#[derive(Debug, Default)]
pub(super) struct LogIndexState {
    /// The last log ID that was purged.
    pub(super) purged: Option<LogId>,
    /// The last log ID, or the purged one if no entry is left.
    pub(super) last: Option<LogId>,
    /// The last vote that was fsynced.
    pub(super) vote: Option<Vote>,
    /// The last committed log ID that Raft reported.
    pub(super) committed: Option<LogId>,
    /// The error that stopped the log.
    pub(super) failed: Option<Arc<LogError>>,
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    segments: VecDeque<SegmentEntries>,
    truncations: u64,
    truncations_placed: u64,
    purge_placed: bool,
}

/// The entries of one segment.
#[derive(Debug)]
struct SegmentEntries {
    segment: Arc<Segment>,
    first: LogIndex,
    locations: VecDeque<EntryLocation>,
    bytes: u64,
}

/// The location of an entry in its segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryLocation {
    /// The offset of the record.
    pub(super) offset: u32,
    /// The size of the payload.
    pub(super) len: u32,
}

impl EntryLocation {
    /// Returns the size of the record, including its header.
    pub(super) fn bytes(self) -> u64 {
        u64::from(self.len) + RECORD_HEADER_BYTES as u64
    }
}

/// A change to the log that the writer thread has written to a segment. It updates the in-memory
/// entry locations, in write order.
#[derive(Debug)]
pub(super) enum Placement {
    /// An entry was written at this location in the newest segment.
    Entry(LogIndex, EntryLocation),
    /// The entries from this index on were removed.
    TruncateFrom(LogIndex),
    /// The entries up to and including this index were removed.
    Purge(LogIndex),
}

/// A consistent view of a range of entries, of which the uncached ones must still be read.
#[derive(Debug, Default)]
pub(super) struct ReadPlan {
    /// The older entries, on disk.
    pub(super) disk: Vec<EntryRange>,
    /// The newer entries, from the cache.
    pub(super) cached: Vec<Entry>,
}

/// A run of adjacent entries in one segment.
#[derive(Debug)]
pub(super) struct EntryRange {
    /// The segment. It stays readable after its file was deleted.
    pub(super) segment: Arc<Segment>,
    /// The index of the first entry.
    pub(super) first: LogIndex,
    /// The location of each entry.
    pub(super) locations: Vec<EntryLocation>,
}

impl LogIndexState {
    /// Returns the index of the next entry.
    pub(super) fn next_index(&self) -> LogIndex {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// Returns whether an entry with this index can be appended. An empty log accepts any index.
    pub(super) fn accepts(&self, index: LogIndex) -> bool {
        self.last.is_none() || index == self.next_index()
    }

    /// Returns whether the entry with this index was purged.
    pub(super) fn has_purged(&self, index: LogIndex) -> bool {
        self.purged.is_some_and(|purged| index <= purged.index)
    }

    /// Adds an entry.
    pub(super) fn append(&mut self, entry: Entry) {
        self.last = Some(entry.log_id);
        self.cache_bytes += cache_cost(&entry);
        self.cache.push_back(entry);
    }

    /// Removes the entries after `after` from the cache and the log's bounds. Their disk locations
    /// stay until the truncation is written.
    pub(super) fn truncate_after(&mut self, after: Option<LogId>) {
        self.truncations += 1;
        let after = after.max(self.purged);
        if after.map_or(0, |id| id.index + 1) >= self.next_index() {
            return;
        }
        while let Some(entry) = self.cache.back()
            && after.is_none_or(|id| entry.log_id.index > id.index)
        {
            self.cache_bytes -= cache_cost(entry);
            self.cache.pop_back();
        }
        self.last = after;
    }

    /// Removes the entries up to and including `upto` from the cache and the log's bounds. Their
    /// disk locations stay until the purge is written.
    pub(super) fn purge(&mut self, upto: LogId) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        self.purged = Some(upto);
        while let Some(entry) = self.cache.front()
            && entry.log_id.index <= upto.index
        {
            self.cache_bytes -= cache_cost(entry);
            self.cache.pop_front();
        }
        if self.last.is_none_or(|last| last.index < upto.index) {
            self.last = Some(upto);
        }
    }

    /// Evicts the oldest cached entries beyond `capacity` bytes, if they can be read from disk.
    pub(super) fn evict(&mut self, capacity: usize) {
        if self.truncations != self.truncations_placed {
            return;
        }
        let placed = self.placed_end();
        while self.cache_bytes > capacity
            && let Some(entry) = self.cache.front()
            && entry.log_id.index < placed
        {
            self.cache_bytes -= cache_cost(entry);
            self.cache.pop_front();
        }
    }

    /// Adds a new, empty segment.
    pub(super) fn add_segment(&mut self, segment: Arc<Segment>) {
        self.segments.push_back(SegmentEntries {
            segment,
            first: 0,
            locations: VecDeque::new(),
            bytes: 0,
        });
    }

    /// Updates the entries' disk locations for a change that was written to a segment.
    pub(super) fn place(&mut self, change: &Placement) {
        match *change {
            Placement::Entry(index, location) => {
                if let Some(placed) = self.segments.back_mut() {
                    if placed.locations.is_empty() {
                        placed.first = index;
                    }
                    placed.bytes += location.bytes();
                    placed.locations.push_back(location);
                }
            }
            Placement::TruncateFrom(index) => {
                self.truncations_placed += 1;
                for placed in self.segments.iter_mut().rev() {
                    while placed.end() > index
                        && let Some(location) = placed.locations.pop_back()
                    {
                        placed.bytes -= location.bytes();
                    }
                }
            }
            Placement::Purge(index) => {
                self.purge_placed = true;
                for placed in &mut self.segments {
                    while placed.first <= index
                        && let Some(location) = placed.locations.pop_front()
                    {
                        placed.bytes -= location.bytes();
                        placed.first += 1;
                    }
                }
            }
        }
    }

    /// Removes and returns the oldest segments that have no entries left, but never the newest.
    /// Before the first purge it removes nothing, not even a segment emptied by truncation, because
    /// recovery would report the start of a never-purged log as missing.
    pub(super) fn take_emptied(&mut self) -> Vec<Arc<Segment>> {
        let mut emptied = Vec::new();
        while self.purge_placed
            && self.segments.len() > 1
            && let Some(oldest) = self.segments.front()
            && oldest.locations.is_empty()
        {
            emptied.extend(self.segments.pop_front().map(|placed| placed.segment));
        }
        emptied
    }

    /// Returns the segment that is being written.
    pub(super) fn newest_segment(&self) -> Option<&Segment> {
        self.segments.back().map(|placed| &*placed.segment)
    }

    /// Returns the segments that precede the one being written, oldest first.
    pub(super) fn older_segments(&self) -> Vec<Arc<Segment>> {
        let older = self.segments.iter().take(self.segments.len().saturating_sub(1));
        older.map(|placed| Arc::clone(&placed.segment)).collect()
    }

    /// Returns the index of the last entry in the newest segment that `matches` or in an older one,
    /// or 0 if they have no entries. Returns `None` if no segment matches.
    pub(super) fn last_index_through(
        &self,
        matches: impl Fn(&Segment) -> bool,
    ) -> Option<LogIndex> {
        let through = self.segments.iter().rev().skip_while(|placed| !matches(&placed.segment));
        through.map(|placed| placed.end().saturating_sub(1)).max()
    }

    /// Returns the index of the oldest entry on disk that was not purged.
    pub(super) fn placed_first(&self) -> Option<LogIndex> {
        self.segments.iter().find(|placed| !placed.locations.is_empty()).map(|placed| placed.first)
    }

    fn placed_end(&self) -> LogIndex {
        let newest = self.segments.iter().rev().find(|placed| !placed.locations.is_empty());
        newest.map_or(0, SegmentEntries::end)
    }

    /// Returns the number of entries on disk that were neither purged nor truncated.
    pub(super) fn placed_entries(&self) -> usize {
        self.segments.iter().map(|placed| placed.locations.len()).sum()
    }

    /// Returns the size on disk of the entries in `range` that have been written.
    pub(super) fn bytes_between(&self, range: &Range<LogIndex>) -> u64 {
        self.segments
            .iter()
            .map(|placed| {
                if range.start <= placed.first && placed.end() <= range.end {
                    return placed.bytes;
                }
                placed.between(range).map(|(_, location)| location.bytes()).sum()
            })
            .sum()
    }

    /// Returns the lowest index such that the entries from it to the end take at most `bytes` on
    /// disk.
    pub(super) fn first_index_within(&self, bytes: u64) -> LogIndex {
        let mut remaining = bytes;
        let mut keep = self.next_index();
        for placed in self.segments.iter().rev().filter(|placed| !placed.locations.is_empty()) {
            if let Some(rest) = remaining.checked_sub(placed.bytes) {
                remaining = rest;
                keep = placed.first;
                continue;
            }
            let newest_first = (placed.first..placed.end()).rev();
            for (index, location) in newest_first.zip(placed.locations.iter().rev()) {
                let Some(rest) = remaining.checked_sub(location.bytes()) else { return keep };
                remaining = rest;
                keep = index;
            }
        }
        keep
    }

    /// Returns the size of the cached entries.
    #[cfg(test)]
    pub(super) fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Plans a read of `range`. With a `limit`, includes only the first entries that fit in that
    /// many bytes, but at least one.
    pub(super) fn plan(&self, range: Range<LogIndex>, limit: Option<u64>) -> ReadPlan {
        let end = range.end.min(self.next_index());
        let live = self.purged.map_or(0, |purged| purged.index + 1);
        let start = range.start.max(live);
        let mut plan = ReadPlan::default();
        let mut budget = ReadBudget { remaining: limit, taken: false };
        let cached = self.cache.front().map_or(end, |entry| entry.log_id.index);
        let older = start..end.min(cached);
        for placed in &self.segments {
            let mut entry_range = EntryRange {
                segment: Arc::clone(&placed.segment),
                first: 0,
                locations: Vec::new(),
            };
            for (index, location) in placed.between(&older) {
                if !budget.take(location.bytes()) {
                    break;
                }
                if entry_range.locations.is_empty() {
                    entry_range.first = index;
                }
                entry_range.locations.push(location);
            }
            if !entry_range.locations.is_empty() {
                plan.disk.push(entry_range);
            }
        }
        let skip = usize::try_from(start.saturating_sub(cached)).unwrap_or(usize::MAX);
        plan.cached = self
            .cache
            .iter()
            .skip(skip)
            .take_while(|entry| entry.log_id.index < end && budget.take(cache_cost(entry) as u64))
            .cloned()
            .collect();
        plan
    }
}

impl SegmentEntries {
    fn end(&self) -> LogIndex {
        if self.locations.is_empty() { 0 } else { self.first + self.locations.len() as u64 }
    }

    fn between(&self, range: &Range<LogIndex>) -> impl Iterator<Item = (LogIndex, EntryLocation)> {
        let within = |index: LogIndex| {
            let past = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
            past.min(self.locations.len())
        };
        let start = within(range.start);
        let end = within(range.end);
        let first = self.first + start as u64;
        (first..).zip(self.locations.range(start..end.max(start)).copied())
    }
}

/// The remaining byte budget of a read.
struct ReadBudget {
    remaining: Option<u64>,
    taken: bool,
}

impl ReadBudget {
    /// Consumes `bytes` and returns whether they fit. The first call always succeeds. After one
    /// failure, all calls fail.
    fn take(&mut self, bytes: u64) -> bool {
        let Some(remaining) = self.remaining else { return true };
        let rest = remaining.checked_sub(bytes);
        let fits = rest.is_some() || !self.taken;
        self.remaining = Some(if fits { rest.unwrap_or(0) } else { 0 });
        self.taken = true;
        fits
    }
}

fn cache_cost(entry: &Entry) -> usize {
    ENTRY_OVERHEAD
        + match &entry.payload {
            EntryPayload::Blank => 0,
            EntryPayload::Normal(Record(bytes)) => bytes.len(),
            EntryPayload::Membership(members) => members.nodes().count() * 3 * ENTRY_OVERHEAD,
        }
}
