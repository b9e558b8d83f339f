//! Append-only files that store history payloads, outside sled and outside memory.
//!
//! A history entry is written once and removed once. sled would copy it repeatedly with its
//! neighbors, at twice the cost of writing the config itself.
//!
//! A file contains `quohist1`, then records ([`Part`]). Each record has the log index of its batch
//! or an earlier one, and is written before the sled batch whose header covers it. Records beyond
//! the header are truncated on open, because the Raft log replays them. The header's checksum over
//! all entries detects records lost in a power failure.
//!
//! When more than half of the data is garbage, the oldest file is compacted: its live records are
//! appended to the newest file, and then it is deleted. Always choosing the oldest file ensures
//! that a tombstone never precedes a copy of its entry, so tombstones can be dropped with their
//! file.

mod part;
mod spool;

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(in crate::store) use self::part::{Part, PartPlace};
use self::part::{Parts, PastFile};
pub(in crate::store) use self::spool::Spool;
use super::{Fault, folder};
use crate::crash;
use crate::files::patiently;
use crate::kind::history;
use crate::store::Stub;

const NAME: &str = "history";
/// Temporary file that an earlier release used when rewriting its single history file.
const UNFINISHED: &str = "history.new";

/// The history files of one directory.
#[derive(Debug)]
pub(super) struct PastFiles {
    dir: PathBuf,
    /// The size at which the newest file is rotated.
    file_bytes: u64,
    /// All files except the newest, with their sizes, oldest first.
    older: VecDeque<(Arc<PastFile>, u64)>,
    newest: Spool,
    /// The live entries, by ID.
    live: BTreeMap<u64, Live>,
    live_bytes: u64,
    /// During compaction, the IDs that may still need to be copied out of the oldest file.
    leaving: Option<std::vec::IntoIter<u64>>,
    /// Unlinked files that are still open, with their remaining sizes.
    nameless: Vec<(Arc<PastFile>, u64)>,
}

/// A live history entry, with the length of its record and the number of its file.
#[derive(Debug)]
struct Live {
    stub: Arc<Stub>,
    bytes: u32,
    file: u32,
}

/// Returns the path of a history file. File 0 keeps the name that earlier releases used for their
/// single file.
fn path_of(dir: &Path, number: u32) -> PathBuf {
    match number {
        0 => dir.join(NAME),
        number => dir.join(format!("{NAME}.{number:08}")),
    }
}

/// Lists the history files in a directory, oldest first.
fn files(dir: &Path) -> io::Result<Vec<(u32, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_prefix(NAME));
        let number = match name {
            Some("") => Some(0),
            Some(rest) => rest.strip_prefix('.').and_then(|number| number.parse().ok()),
            None => None,
        };
        files.extend(number.map(|number| (number, path)));
    }
    files.sort_unstable();
    Ok(files)
}

fn open_file(path: &Path, number: u32) -> io::Result<Arc<PastFile>> {
    let file = patiently(|| File::options().read(true).write(true).open(path))?;
    Ok(Arc::new(PastFile { number, file }))
}

/// Loads the history entries as of log index `applied`. Their payloads stay on disk.
pub(super) fn read(dir: &Path, applied: Option<u64>) -> Result<BTreeMap<u64, Stub>, Fault> {
    let mut live = BTreeMap::new();
    for (number, path) in files(dir)? {
        let mut parts = Parts::open(open_file(&path, number)?, 0, applied)?;
        while let Some((Part { id, row, .. }, place)) = parts.next()? {
            if row.is_empty() {
                live.remove(&id);
            } else {
                live.insert(id, Stub::at(&history::decode(row)?, place));
            }
        }
        if parts.is_cut()? {
            break;
        }
    }
    Ok(live)
}

impl PastFiles {
    /// Creates the first history file in a new directory.
    pub(super) fn create(dir: &Path, file_bytes: u64) -> Result<Self, Fault> {
        let newest = Spool::create(&path_of(dir, 0), 0)?;
        Ok(Self::new(dir, file_bytes, newest))
    }

    fn new(dir: &Path, file_bytes: u64, newest: Spool) -> Self {
        Self {
            dir: dir.to_path_buf(),
            file_bytes,
            older: VecDeque::new(),
            newest,
            live: BTreeMap::new(),
            live_bytes: 0,
            leaving: None,
            nameless: Vec::new(),
        }
    }

    /// Opens the files from which `records` were just loaded, and truncates everything after log
    /// index `applied`.
    pub(super) fn open(
        dir: &Path,
        file_bytes: u64,
        applied: Option<u64>,
        records: Vec<Arc<Stub>>,
    ) -> Result<Self, Fault> {
        folder::remove_file(&dir.join(UNFINISHED))?;
        let (mut live, mut live_bytes) = (BTreeMap::new(), 0);
        let mut held: BTreeMap<u32, Arc<PastFile>> = BTreeMap::new();
        // Loading already validated everything up to the last live record.
        let mut known = (0, 0);
        for stub in records {
            let place = stub
                .place()
                .ok_or(Fault::Malformed("history: an entry has no location in this store"))?;
            let (file, bytes) = (place.file.number, place.bytes);
            known = known.max((file, place.end()));
            live_bytes += u64::from(bytes);
            live.insert(stub.id, Live { stub, bytes, file });
            held.entry(file).or_insert(place.file);
        }
        let mut older = VecDeque::new();
        let mut is_cut = false;
        for (number, path) in files(dir)? {
            if is_cut {
                fs::remove_file(path)?;
                continue;
            }
            let file = held.remove(&number).map_or_else(|| open_file(&path, number), Ok)?;
            let mut end = file.file.metadata()?.len();
            if number >= known.0 {
                let offset = if number == known.0 { known.1 } else { 0 };
                let mut parts = Parts::open(Arc::clone(&file), offset, applied)?;
                while parts.next()?.is_some() {}
                is_cut = parts.is_cut()?;
                end = parts.offset;
            }
            older.push_back((file, end));
        }
        if !held.is_empty() {
            return Err(Fault::Malformed("history: a file is missing"));
        }
        let newest = match older.pop_back() {
            // The file has no valid magic number.
            Some((file, 0)) => Spool::create(&path_of(dir, file.number), file.number)?,
            Some((file, end)) => {
                file.file.set_len(end)?;
                Spool::resume(file, end)
            }
            None => Spool::create(&path_of(dir, 0), 0)?,
        };
        Ok(Self { older, live, live_bytes, ..Self::new(dir, file_bytes, newest) })
    }

    /// Updates the path after the directory was renamed.
    pub(super) fn moved_to(mut self, dir: &Path) -> Self {
        self.dir = dir.to_path_buf();
        self
    }

    /// Buffers an entry at a log index. Its payload stays in memory until [`Self::commit`].
    pub(super) fn put(&mut self, stub: &Arc<Stub>, index: u64) -> Result<(), Fault> {
        let bytes = self.newest.put(stub, index)?;
        let live = Live { stub: Arc::clone(stub), bytes, file: self.newest.file.number };
        self.live_bytes += u64::from(bytes);
        let before = self.live.insert(stub.id, live);
        self.live_bytes -= before.map_or(0, |before| u64::from(before.bytes));
        Ok(())
    }

    /// Buffers a tombstone for an entry at a log index.
    pub(super) fn remove(&mut self, id: u64, index: u64) -> Result<(), Fault> {
        // An entry that was added and removed between two writes needs no tombstone.
        if let Some(gone) = self.live.remove(&id) {
            self.live_bytes -= u64::from(gone.bytes);
            self.newest.put_removal(id, index)?;
        }
        Ok(())
    }

    /// Buffers an entry from another directory, and commits if the buffer is full. Returns whether
    /// it committed.
    pub(super) fn stage(&mut self, stub: &Arc<Stub>, index: u64) -> Result<bool, Fault> {
        if let Some(PartPlace { file, .. }) = stub.place()
            && !self.nameless.iter().rev().any(|(held, _)| Arc::ptr_eq(held, &file))
        {
            // The source directory was deleted. Hold the file open, so that its last reader does
            // not free it all at once.
            let bytes = file.file.metadata()?.len();
            self.nameless.push((file, bytes));
        }
        self.put(stub, index)?;
        let is_due = self.newest.is_due();
        if is_due {
            self.commit()?;
        }
        Ok(is_due)
    }

    /// Adds and removes entries so that exactly `records`, which must be sorted by ID, are live.
    /// Call [`Self::commit`] afterward.
    pub(super) fn settle<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Arc<Stub>>,
        index: u64,
    ) -> Result<(), Fault> {
        let held: Vec<u64> = self.live.keys().copied().collect();
        let mut held = held.into_iter().peekable();
        for stub in records {
            while let Some(gone) = held.next_if(|id| *id < stub.id) {
                self.remove(gone, index)?;
            }
            if held.next_if_eq(&stub.id).is_none() {
                self.stage(stub, index)?;
            }
        }
        held.try_for_each(|gone| self.remove(gone, index))
    }

    /// Writes the buffered records and releases their payloads from memory.
    pub(super) fn commit(&mut self) -> Result<(), Fault> {
        self.newest.commit()?;
        if self.newest.end >= self.file_bytes { self.roll() } else { Ok(()) }
    }

    /// Syncs the newest file and starts a new one.
    fn roll(&mut self) -> Result<(), Fault> {
        let ended = &self.newest;
        ended.file.file.sync_data()?;
        let number = ended
            .file
            .number
            .checked_add(1)
            .ok_or(Fault::Malformed("history: the file number overflowed"))?;
        let next = Spool::create(&path_of(&self.dir, number), number)?;
        folder::sync_dir(&self.dir)?;
        let ended = std::mem::replace(&mut self.newest, next);
        self.older.push_back((ended.file, ended.end));
        crash::point("history-rolled");
        Ok(())
    }

    /// Returns the total size of the files, excluding unlinked ones.
    pub(super) fn bytes(&self) -> u64 {
        self.older.iter().map(|(_, bytes)| bytes).sum::<u64>() + self.newest.end
    }

    /// Returns the total size above which compaction starts.
    pub(super) const fn most_bytes(&self) -> u64 {
        2 * (self.live_bytes + self.file_bytes)
    }

    /// Copies about `most` bytes of live records out of the oldest file. Returns true when none
    /// remain. Call [`Self::drop_oldest`] only after the copies and a sled header that covers them
    /// are durable.
    pub(super) fn empty_oldest(&mut self, most: u64) -> Result<bool, Fault> {
        if self.older.is_empty() {
            self.roll()?;
        }
        let Some((oldest, _)) = self.older.front() else { return Ok(false) };
        let oldest = oldest.number;
        let mut leaving = match self.leaving.take() {
            Some(leaving) => leaving,
            None => {
                let here = self.live.iter().filter(|(_, live)| live.file == oldest);
                here.map(|(id, _)| *id).collect::<Vec<_>>().into_iter()
            }
        };
        let mut copied = 0;
        while copied < most
            && let Some(id) = leaving.next()
        {
            // Skip entries removed since the compaction started.
            if let Some(Live { stub, bytes, .. }) = self.live.get(&id) {
                copied += u64::from(*bytes);
                let stub = Arc::clone(stub);
                self.put(&stub, 0)?;
            }
        }
        let is_empty = leaving.len() == 0;
        self.leaving = Some(leaving);
        self.commit()?;
        crash::point("history-copied");
        Ok(is_empty)
    }

    /// Makes the written records durable.
    pub(super) fn sync(&self) -> Result<(), Fault> {
        Ok(self.newest.file.file.sync_data()?)
    }

    /// Unlinks the oldest file. [`Self::free`] reclaims its space.
    pub(super) fn drop_oldest(&mut self) -> Result<(), Fault> {
        self.leaving = None;
        if let Some((file, bytes)) = self.older.pop_front() {
            folder::remove_file(&path_of(&self.dir, file.number))?;
            self.nameless.push((file, bytes));
            crash::point("history-deleted");
        }
        Ok(())
    }

    /// Returns whether unlinked files still use disk space.
    pub(super) const fn is_to_free(&self) -> bool {
        !self.nameless.is_empty()
    }

    /// Frees part of an unlinked file. Returns false if no such file is free of readers.
    pub(super) fn free(&mut self) -> Result<bool, Fault> {
        // A state snapshot may still refer to the other files.
        let unread = self.nameless.iter().position(|(file, _)| Arc::strong_count(file) == 1);
        let Some(at) = unread else { return Ok(false) };
        let (file, bytes) = self.nameless.swap_remove(at);
        let left = bytes.saturating_sub(folder::FREED_BYTES);
        if left > 0 {
            file.file.set_len(left)?;
            self.nameless.push((file, left));
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
