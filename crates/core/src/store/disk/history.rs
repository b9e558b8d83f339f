//! Append-only files that store the payloads of config history entries, outside sled and memory.
//!
//! A history entry is written once and removed once. sled would rewrite it repeatedly with the
//! other entries of its tree node, at twice the cost of writing the config itself.
//!
//! A file contains a header, then records ([`FileRecord`]). Each record carries
//! a Raft log index no higher than that of its batch, and is written before that batch and its
//! state header go to sled. On open, records with an index above the one in sled's state header are
//! truncated, because the Raft log replays them. The state header's checksum over all entries
//! detects records lost in a power failure.
//!
//! When the oldest file is nearly all garbage, or more than half of all data is, that file is
//! compacted: its live records are appended to the newest file, and then it is deleted. Always
//! choosing the oldest file ensures that a tombstone never precedes a copy of its entry, so
//! tombstones can be dropped with their file.

mod appender;
mod layout;
mod load;
mod record;

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(in crate::store) use self::appender::HistoryAppender;
use self::layout::{file_path, files, open_file};
pub(super) use self::load::read;
pub use self::record::history_file_key;
pub(in crate::store) use self::record::{FileRecord, HistoryKeys, RecordLocation};
use self::record::{HistoryFile, RecordReader};
use super::{StorageError, directory};
use crate::failpoint;
use crate::store::HistoryEntry;
use crate::store::id_map::IdMap;

/// The oldest file is nearly all garbage when at most this fraction of it is live.
const NEARLY_DEAD_FRACTION: u64 = 16;
/// Temporary file that an earlier release used when rewriting its single history file.
const LEGACY_TEMP_FILE: &str = "history.new";

/// The history files of one directory.
#[derive(Debug)]
pub(super) struct HistoryFiles {
    dir: PathBuf,
    keys: HistoryKeys,
    /// The size at which the newest file is rotated.
    file_bytes: u64,
    /// All files except the newest, with their sizes, oldest first.
    older: VecDeque<(Arc<HistoryFile>, u64)>,
    newest: HistoryAppender,
    live: LiveEntries,
    /// During compaction, the IDs that may still need to be copied out of the oldest file.
    to_copy: Option<std::vec::IntoIter<u64>>,
    /// Deleted files that are still open, with the bytes that each still occupies on disk.
    unlinked: Vec<(Arc<HistoryFile>, u64)>,
}

/// A live history entry, with the length of its record and the number of its file.
#[derive(Debug, Clone)]
struct LiveEntry {
    entry: Arc<HistoryEntry>,
    bytes: u32,
    file: u32,
}

/// The history entries that have not been removed.
#[derive(Debug, Default)]
struct LiveEntries {
    by_id: IdMap<LiveEntry>,
    /// The total length of their records, by file number.
    file_bytes: BTreeMap<u32, u64>,
}

impl LiveEntries {
    /// Adds an entry, or moves it to another file.
    fn insert(&mut self, live: LiveEntry) {
        *self.file_bytes.entry(live.file).or_default() += u64::from(live.bytes);
        if let Some(before) = self.by_id.insert(live.entry.id, live) {
            self.release(&before);
        }
    }

    /// Removes an entry, and returns whether it was live.
    fn remove(&mut self, id: u64) -> bool {
        self.by_id.remove(id).inspect(|removed| self.release(removed)).is_some()
    }

    fn release(&mut self, record: &LiveEntry) {
        if let Some(bytes) = self.file_bytes.get_mut(&record.file) {
            *bytes -= u64::from(record.bytes);
        }
    }
}

impl HistoryFiles {
    /// Creates the first history file in a new directory.
    pub(super) fn create(
        dir: &Path,
        file_bytes: u64,
        keys: HistoryKeys,
    ) -> Result<Self, StorageError> {
        let newest = HistoryAppender::create(&file_path(dir, 0), 0, &keys)?;
        Ok(Self::new(dir, file_bytes, newest, keys))
    }

    fn new(dir: &Path, file_bytes: u64, newest: HistoryAppender, keys: HistoryKeys) -> Self {
        Self {
            dir: dir.to_path_buf(),
            keys,
            file_bytes,
            older: VecDeque::new(),
            newest,
            live: LiveEntries::default(),
            to_copy: None,
            unlinked: Vec::new(),
        }
    }

    /// Opens the files from which `records` were just loaded, and truncates everything after log
    /// index `applied`.
    pub(super) fn open(
        dir: &Path,
        file_bytes: u64,
        applied: Option<u64>,
        records: Vec<Arc<HistoryEntry>>,
        keys: HistoryKeys,
    ) -> Result<Self, StorageError> {
        directory::remove_file(&dir.join(LEGACY_TEMP_FILE))?;
        let mut live = LiveEntries::default();
        let mut existing: BTreeMap<u32, Arc<HistoryFile>> = BTreeMap::new();
        // `validated` becomes the (file number, offset) at which the last live record ends. Loading
        // already checked everything before it, so only the rest is read again.
        let mut validated = (0, 0);
        for entry in records {
            let location = entry.location().ok_or(StorageError::Malformed(
                "history: an entry has no location in this store",
            ))?;
            let file = location.file.number;
            let bytes = location.bytes;
            validated = validated.max((file, location.end()));
            live.insert(LiveEntry { entry, bytes, file });
            existing.entry(file).or_insert(location.file);
        }
        let mut older = VecDeque::new();
        let mut is_truncated = false;
        for (number, path) in files(dir)? {
            if is_truncated {
                fs::remove_file(path)?;
                continue;
            }
            let file = existing
                .remove(&number)
                .map_or_else(|| open_file(&path, number, &keys.keys), Ok)?;
            let mut end = file.file.metadata()?.len();
            if number >= validated.0 {
                let offset = if number == validated.0 { validated.1 } else { 0 };
                let mut reader = RecordReader::open(Arc::clone(&file), offset, applied);
                while reader.next()?.is_some() {}
                is_truncated = reader.needs_truncation()?;
                end = reader.offset;
            }
            older.push_back((file, end));
        }
        if !existing.is_empty() {
            return Err(StorageError::Malformed("history: a file is missing"));
        }
        let newest = match older.pop_back() {
            // The newest file lacks the magic number, so create it again.
            Some((file, 0)) => {
                HistoryAppender::create(&file_path(dir, file.number), file.number, &keys)?
            }
            Some((file, end)) => {
                file.file.set_len(end)?;
                HistoryAppender::resume(file, end)
            }
            None => HistoryAppender::create(&file_path(dir, 0), 0, &keys)?,
        };
        Ok(Self { older, live, ..Self::new(dir, file_bytes, newest, keys) })
    }

    /// Updates the path after the directory was renamed.
    pub(super) fn moved_to(mut self, dir: &Path) -> Self {
        self.dir = dir.to_path_buf();
        self
    }

    /// Buffers a history entry, marked with Raft log index `index`. Its payload stays in memory
    /// until [`Self::commit`].
    pub(super) fn put(
        &mut self,
        entry: &Arc<HistoryEntry>,
        index: u64,
    ) -> Result<(), StorageError> {
        let bytes = self.newest.put(entry, index)?;
        let file = self.newest.file.number;
        self.live.insert(LiveEntry { entry: Arc::clone(entry), bytes, file });
        Ok(())
    }

    /// Buffers a tombstone for history entry `id`, marked with Raft log index `index`.
    pub(super) fn remove(&mut self, id: u64, index: u64) -> Result<(), StorageError> {
        // An entry that never reached these files needs no tombstone.
        if self.live.remove(id) {
            self.newest.put_tombstone(id, index)?;
        }
        Ok(())
    }

    /// Buffers a history entry for a rebuild, which copies it from memory or from the old
    /// directory. Commits if the buffer is full, and returns whether it did.
    pub(super) fn stage(
        &mut self,
        entry: &Arc<HistoryEntry>,
        index: u64,
    ) -> Result<bool, StorageError> {
        if let Some(RecordLocation { file, .. }) = entry.location()
            && !self.unlinked.iter().rev().any(|(existing, _)| Arc::ptr_eq(existing, &file))
        {
            // The entry's old file was deleted with its directory. Keep the file open here and free
            // it in steps. Otherwise its last reader would free all its blocks at once, which can
            // stall the disk.
            let bytes = file.file.metadata()?.len();
            self.unlinked.push((file, bytes));
        }
        self.put(entry, index)?;
        let is_due = self.newest.is_buffer_full();
        if is_due {
            self.commit()?;
        }
        Ok(is_due)
    }

    /// Adds and removes entries so that exactly `records`, which must be sorted by ID, are live.
    /// Call [`Self::commit`] afterward.
    pub(super) fn reconcile<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Arc<HistoryEntry>>,
        index: u64,
    ) -> Result<(), StorageError> {
        let existing: Vec<u64> = self.live.by_id.values().map(|live| live.entry.id).collect();
        let mut existing = existing.into_iter().peekable();
        for entry in records {
            while let Some(removed) = existing.next_if(|id| *id < entry.id) {
                self.remove(removed, index)?;
            }
            if existing.next_if_eq(&entry.id).is_none() {
                self.stage(entry, index)?;
            }
        }
        existing.try_for_each(|removed| self.remove(removed, index))
    }

    /// Returns whether enough records are buffered for one write.
    pub(super) fn is_buffer_full(&self) -> bool {
        self.newest.is_buffer_full()
    }

    /// Writes the buffered records and releases their payloads from memory.
    pub(super) fn commit(&mut self) -> Result<(), StorageError> {
        self.newest.commit()?;
        if self.newest.end >= self.file_bytes { self.rotate() } else { Ok(()) }
    }

    /// Syncs the newest file and starts a new one.
    fn rotate(&mut self) -> Result<(), StorageError> {
        self.sync()?;
        let number = self
            .newest
            .file
            .number
            .checked_add(1)
            .ok_or(StorageError::Malformed("history: the file number overflowed"))?;
        let next = HistoryAppender::create(&file_path(&self.dir, number), number, &self.keys)?;
        directory::sync_dir(&self.dir)?;
        let previous = std::mem::replace(&mut self.newest, next);
        self.older.push_back((previous.file, previous.end));
        failpoint::point("history-rolled");
        Ok(())
    }

    /// Returns the total size of the files, excluding unlinked ones.
    pub(super) fn bytes(&self) -> u64 {
        self.older.iter().map(|(_, bytes)| bytes).sum::<u64>() + self.newest.end
    }

    /// Returns the bytes by which the garbage exceeds the live records and two files.
    pub(super) fn excess_garbage(&self) -> u64 {
        let live_bytes: u64 = self.live.file_bytes.values().sum();
        self.bytes().saturating_sub(2 * (live_bytes + self.file_bytes))
    }

    /// Returns whether the oldest file should be compacted. Entries mostly leave in the order of
    /// their age, so that file often frees its space for little or no copying.
    pub(super) fn needs_compaction(&self) -> bool {
        let is_nearly_dead = |(file, bytes): &(Arc<HistoryFile>, u64)| {
            let live_bytes = self.live.file_bytes.get(&file.number).copied().unwrap_or_default();
            live_bytes <= bytes / NEARLY_DEAD_FRACTION
        };
        self.older.front().is_some_and(is_nearly_dead) || self.excess_garbage() > 0
    }

    /// Copies about `max_bytes` bytes of live records from the oldest file to the newest. Returns
    /// true when none remain. The file is then ready for [`Self::delete_oldest`].
    pub(super) fn compact_oldest(&mut self, max_bytes: u64) -> Result<bool, StorageError> {
        if self.older.is_empty() {
            self.rotate()?;
        }
        let Some((oldest, _)) = self.older.front() else { return Ok(false) };
        let oldest = oldest.number;
        let mut to_copy = match self.to_copy.take() {
            Some(to_copy) => to_copy,
            None => {
                let in_oldest = self.live.by_id.values().filter(|live| live.file == oldest);
                in_oldest.map(|live| live.entry.id).collect::<Vec<_>>().into_iter()
            }
        };
        let mut copied = 0;
        while copied < max_bytes
            && let Some(id) = to_copy.next()
        {
            // Skip entries removed since the compaction started.
            if let Some(LiveEntry { entry, bytes, .. }) = self.live.by_id.get(id) {
                copied += u64::from(*bytes);
                let entry = Arc::clone(entry);
                self.put(&entry, 0)?;
            }
        }
        let is_empty = to_copy.len() == 0;
        self.to_copy = Some(to_copy);
        self.commit()?;
        failpoint::point("history-copied");
        Ok(is_empty)
    }

    /// Makes the written records durable.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        self.newest.sync()
    }

    /// Returns the paths of all files except the newest. They are durable.
    pub(super) fn closed_paths(&self) -> impl Iterator<Item = PathBuf> {
        self.older.iter().map(|(file, _)| file_path(&self.dir, file.number))
    }

    /// Unlinks the oldest file. [`Self::reclaim_step`] reclaims its space.
    pub(super) fn delete_oldest(&mut self) -> Result<(), StorageError> {
        self.to_copy = None;
        let Some((file, bytes)) = self.older.pop_front() else { return Ok(()) };
        self.live.file_bytes.remove(&file.number);
        directory::remove_file(&file_path(&self.dir, file.number))?;
        self.unlinked.push((file, bytes));
        failpoint::point("history-deleted");
        // The next file, which may hold this file's tombstones, must not disappear first.
        Ok(directory::sync_dir(&self.dir)?)
    }

    /// Returns whether unlinked files still use disk space.
    pub(super) const fn has_unlinked_files(&self) -> bool {
        !self.unlinked.is_empty()
    }

    /// Frees up to one truncation step of a deleted file. Returns false if there is no deleted file
    /// without readers.
    pub(super) fn reclaim_step(&mut self) -> Result<bool, StorageError> {
        // Skip files that have other references, because an in-memory snapshot of the state may
        // still read from them.
        let unreferenced = self.unlinked.iter().position(|(file, _)| Arc::strong_count(file) == 1);
        let Some(at) = unreferenced else { return Ok(false) };
        let (file, bytes) = self.unlinked.swap_remove(at);
        let remaining = bytes.saturating_sub(directory::TRUNCATE_STEP_BYTES);
        if remaining > 0 {
            file.file.set_len(remaining)?;
            self.unlinked.push((file, remaining));
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
