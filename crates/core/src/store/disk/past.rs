//! What history records keep, beside sled and not in memory: appended to files that form a ring.
//!
//! A record is written once and removed once. In sled it would be copied with its neighbours again
//! and again, at twice the cost of the configuration that it is about.
//!
//! A file: `quohist1`, then parts ([`Part`]), each with the log index of its batch or an earlier one.
//! They are written before the batch in sled whose header covers them: what is beyond the header is cut
//! off when the files are opened, for the log replays it. What is missing, after a loss of power, is
//! noticed by the header's sum over all records.
//!
//! Once more than half of what lies in them is gone, the oldest file is cleaned: what is left of it is
//! appended to the newest like a new record, then it is deleted. Always the oldest one, so that the
//! removal of a record never lies before a copy of that record, and can go with its file.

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
/// What an earlier release wrote into before it replaced its only file.
const UNFINISHED: &str = "history.new";

/// The history files of one directory.
#[derive(Debug)]
pub(super) struct PastFiles {
    dir: PathBuf,
    /// The newest file is ended at this size.
    file_bytes: u64,
    /// All files but the newest, with their sizes, the oldest first.
    older: VecDeque<(Arc<PastFile>, u64)>,
    newest: Spool,
    /// The records that are not gone.
    live: BTreeMap<u64, Live>,
    live_bytes: u64,
    /// Records that may still have to leave the oldest file, while that is cleaned.
    leaving: Option<std::vec::IntoIter<u64>>,
    /// Files without a name, and what they still take.
    nameless: Vec<(Arc<PastFile>, u64)>,
}

/// A record that is not gone: the length of its part, and the file in which that is.
#[derive(Debug)]
struct Live {
    stub: Arc<Stub>,
    bytes: u32,
    file: u32,
}

/// The first file is named as the only one of earlier releases was.
fn path_of(dir: &Path, number: u32) -> PathBuf {
    match number {
        0 => dir.join(NAME),
        number => dir.join(format!("{NAME}.{number:08}")),
    }
}

/// The history files of a directory, the oldest first.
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

/// Reads the records of a directory as they were at a log index. What they keep stays in the files.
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
    /// The first file, in a directory that is made.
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

    /// The files from which these records were just read, without what is beyond a log index.
    pub(super) fn open(
        dir: &Path,
        file_bytes: u64,
        applied: Option<u64>,
        records: Vec<Arc<Stub>>,
    ) -> Result<Self, Fault> {
        folder::remove_file(&dir.join(UNFINISHED))?;
        let (mut live, mut live_bytes) = (BTreeMap::new(), 0);
        let mut held: BTreeMap<u32, Arc<PastFile>> = BTreeMap::new();
        // Up to the last record that is not gone all was read.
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
            // Not even begun.
            Some((file, 0)) => Spool::create(&path_of(dir, file.number), file.number)?,
            Some((file, end)) => {
                file.file.set_len(end)?;
                Spool::resume(file, end)
            }
            None => Spool::create(&path_of(dir, 0), 0)?,
        };
        Ok(Self { older, live, live_bytes, ..Self::new(dir, file_bytes, newest) })
    }

    /// The directory that they are in was renamed.
    pub(super) fn moved_to(mut self, dir: &Path) -> Self {
        self.dir = dir.to_path_buf();
        self
    }

    /// Notes a record at a log index. Written by [`Self::commit`]: until then memory has it.
    pub(super) fn put(&mut self, stub: &Arc<Stub>, index: u64) -> Result<(), Fault> {
        let bytes = self.newest.put(stub, index)?;
        let live = Live { stub: Arc::clone(stub), bytes, file: self.newest.file.number };
        self.live_bytes += u64::from(bytes);
        let before = self.live.insert(stub.id, live);
        self.live_bytes -= before.map_or(0, |before| u64::from(before.bytes));
        Ok(())
    }

    /// Notes that a record is gone, at a log index.
    pub(super) fn remove(&mut self, id: u64, index: u64) -> Result<(), Fault> {
        // Else it came and went between two writes.
        if let Some(gone) = self.live.remove(&id) {
            self.live_bytes -= u64::from(gone.bytes);
            self.newest.put_removal(id, index)?;
        }
        Ok(())
    }

    /// [`Self::put`] of a record of another directory, and writes when enough has come together. Whether
    /// it did.
    pub(super) fn stage(&mut self, stub: &Arc<Stub>, index: u64) -> Result<bool, Fault> {
        if let Some(PartPlace { file, .. }) = stub.place()
            && !self.nameless.iter().rev().any(|(held, _)| Arc::ptr_eq(held, &file))
        {
            // Its directory is gone. Held, so that it is not freed at one go by whoever reads it last.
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

    /// Has these records, which come by their ids, and no others. Written by [`Self::commit`].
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

    /// Writes what was put, and has memory let it go.
    pub(super) fn commit(&mut self) -> Result<(), Fault> {
        self.newest.commit()?;
        if self.newest.end >= self.file_bytes { self.roll() } else { Ok(()) }
    }

    /// Ends the newest file and goes on in another one.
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

    /// What all files with a name take.
    pub(super) fn bytes(&self) -> u64 {
        self.older.iter().map(|(_, bytes)| bytes).sum::<u64>() + self.newest.end
    }

    /// What may lie in them before they are cleaned.
    pub(super) const fn most_bytes(&self) -> u64 {
        2 * (self.live_bytes + self.file_bytes)
    }

    /// Copies up to so many bytes of what is left in the oldest file. True once nothing is: when all
    /// that was written so far is durable, and a header in sled that covers it, [`Self::drop_oldest`]
    /// may follow.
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
            // Else it is gone by now.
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

    /// Makes what was written durable.
    pub(super) fn sync(&self) -> Result<(), Fault> {
        Ok(self.newest.file.file.sync_data()?)
    }

    /// Deletes the oldest file. What it took is freed by [`Self::free`].
    pub(super) fn drop_oldest(&mut self) -> Result<(), Fault> {
        self.leaving = None;
        if let Some((file, bytes)) = self.older.pop_front() {
            folder::remove_file(&path_of(&self.dir, file.number))?;
            self.nameless.push((file, bytes));
            crash::point("history-deleted");
        }
        Ok(())
    }

    /// Whether files without a name take room.
    pub(super) const fn is_to_free(&self) -> bool {
        !self.nameless.is_empty()
    }

    /// Frees some of what files without a name take. Whether there was any that nobody reads.
    pub(super) fn free(&mut self) -> Result<bool, Fault> {
        // A frozen state has places in the others.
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
