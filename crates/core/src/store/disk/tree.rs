//! The sled wrapper: opens and writes the database, and catches its panics.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;

use super::past::PastFiles;
use super::rows::{self, FORMAT, FORMAT_KEY, HEADER_KEY, HeaderRow, Totals};
use super::writer::Pending;
use super::{DiskOptions, Fault, folder};
use crate::crash;
use crate::store::{RowChange, State, Stub};
use crate::wire;

/// Interval of sled's background flush.
const FLUSH_EVERY_MS: u64 = 500;
/// After a handle is dropped, sled's I/O threads can hold the file lock briefly, and release it
/// without notice. Opening retries for two seconds in total.
const LOCK_TRIES: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(20);
/// History bytes above the compaction threshold at which compaction becomes urgent.
const OVERDUE_BYTES: u64 = 256 * 1024 * 1024;

/// Runs code that calls sled, and converts a panic into an error. sled panics on many unexpected
/// conditions.
pub(super) fn guarded<T>(run: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
    // Unwinding is safe here, because sled is closed after every error.
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|cause| {
        let text = cause
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| cause.downcast_ref::<&str>().copied())
            .unwrap_or("unknown");
        Err(Fault::Panicked(text.to_owned()))
    })
}

/// An open sled directory.
pub(super) struct Tree {
    db: sled::Db,
    /// A second handle to sled's log, for syncing. sled's own flush does not flush the disk's
    /// cache.
    log: File,
    totals: Totals,
    applied: Option<u64>,
    past: PastFiles,
    /// History bytes written since the last call to [`Tree::take_grown`].
    grown: u64,
}

/// The urgency of history compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Chores {
    Nothing,
    /// The history files use more space than they should.
    Due,
    /// The history files use far too much space.
    Overdue,
}

impl Tree {
    /// Opens an existing directory. `history` opens the history files up to the applied log index.
    pub(super) fn open(
        dir: &Path,
        options: &DiskOptions,
        history: impl FnOnce(Option<u64>) -> Result<PastFiles, Fault>,
    ) -> Result<Self, Fault> {
        let db = open_db(dir, options)?;
        let HeaderRow { totals, header } = header_of(&db)?;
        let applied = applied_of(&header)?;
        let past = history(applied)?;
        Ok(Self { db, log: log_of(dir)?, totals, applied, past, grown: 0 })
    }

    /// Creates a directory. Fill it with [`Self::stage`] and finish with [`Self::write`].
    pub(super) fn create(dir: &Path, options: &DiskOptions) -> Result<Self, Fault> {
        let db = open_db(dir, options)?;
        let past = PastFiles::create(dir, options.history_file_bytes)?;
        let (log, totals) = (log_of(dir)?, Totals::default());
        Ok(Self { db, log, totals, applied: None, past, grown: 0 })
    }

    /// Closes sled and returns the history files, still open.
    pub(super) fn into_history(self) -> PastFiles {
        self.past
    }

    /// Returns the index of the last log entry written to this tree.
    pub(super) const fn applied(&self) -> Option<u64> {
        self.applied
    }

    /// Writes the merged changes and the header that covers them, in one batch.
    pub(super) fn write(&mut self, pending: &Pending) -> Result<(), Fault> {
        let mut batch = sled::Batch::default();
        let mut totals = self.totals;
        let applied = applied_of(pending.header())?;
        for (entry, change) in pending.changes() {
            if let RowChange::History(id, kept) = change {
                let index = applied.unwrap_or_default();
                match kept {
                    Some(stub) => self.past.put(stub, index)?,
                    None => self.past.remove(*id, index)?,
                }
                continue;
            }
            // The insert reads the same node, so fetching the old value costs no extra I/O.
            let old = self.db.get(entry)?;
            let (_, row) = rows::entry_of(change);
            rows::put(&mut batch, &mut totals, entry, row.as_deref(), old.as_deref())?;
        }
        batch.insert(FORMAT_KEY, &FORMAT.to_be_bytes());
        batch.insert(HEADER_KEY, HeaderRow::encode(totals, pending.header()));
        // Write the history records before the header that covers them.
        let before = self.past.bytes();
        self.past.commit()?;
        self.grown += self.past.bytes() - before;
        self.db.apply_batch(batch)?;
        (self.totals, self.applied) = (totals, applied);
        Ok(())
    }

    /// Adds a new row without updating the header. Only for a directory that is not yet in use.
    pub(super) fn stage(
        &mut self,
        batch: &mut sled::Batch,
        entry: &[u8],
        row: &[u8],
    ) -> Result<(), Fault> {
        rows::put(batch, &mut self.totals, entry, Some(row), None)
    }

    /// Buffers a history entry during a rebuild. Returns whether the buffer was written.
    pub(super) fn stage_history(&mut self, stub: &Arc<Stub>, index: u64) -> Result<bool, Fault> {
        self.past.stage(stub, index)
    }

    pub(super) fn commit_staged(&self, batch: sled::Batch) -> Result<(), Fault> {
        Ok(self.db.apply_batch(batch)?)
    }

    /// Makes the history files match `state`. The caller must then write a header that covers them.
    pub(super) fn settle_history(&mut self, state: &State) -> Result<(), Fault> {
        self.past.settle(state.all_history(), state.applied_index())
    }

    /// Returns how urgently [`Self::tidy`] needs to run.
    pub(super) fn chores(&self) -> Chores {
        let (bytes, most) = (self.past.bytes(), self.past.most_bytes());
        if bytes > most + OVERDUE_BYTES {
            Chores::Overdue
        } else if bytes > most || self.past.is_to_free() {
            Chores::Due
        } else {
            Chores::Nothing
        }
    }

    /// Returns the history bytes written since the last call.
    pub(super) const fn take_grown(&mut self) -> u64 {
        std::mem::replace(&mut self.grown, 0)
    }

    /// Runs one compaction step: frees part of an unlinked file, or copies about `most` bytes.
    pub(super) fn tidy(&mut self, most: u64) -> Result<(), Fault> {
        let is_freed = self.past.free()?;
        if !is_freed
            && self.past.bytes() > self.past.most_bytes()
            && self.past.empty_oldest(most)?
        {
            // Sync the header first. An older header would expect entries that the deleted file
            // held.
            self.db.flush()?;
            self.log.sync_data()?;
            self.past.sync()?;
            crash::point("history-durable");
            self.past.drop_oldest()?;
        }
        Ok(())
    }

    /// Makes everything written so far durable.
    pub(super) fn sync(&self, dir: &Path) -> Result<(), Fault> {
        self.db.flush()?;
        self.log.sync_data()?;
        // Also sync the other files and the directory entries.
        Ok(folder::sync_tree(dir)?)
    }
}

pub(super) fn open_db(dir: &Path, options: &DiskOptions) -> Result<sled::Db, Fault> {
    if dir.exists() {
        folder::remove_generating(dir)?;
    }
    let config = sled::Config::new()
        .path(dir)
        .cache_capacity(options.cache_bytes)
        .flush_every_ms(Some(FLUSH_EVERY_MS));
    for _ in 1..LOCK_TRIES {
        match config.open() {
            Err(sled::Error::Io(error)) if error.to_string().contains("acquire lock") => {
                std::thread::sleep(LOCK_PAUSE);
            }
            opened => return Ok(opened?),
        }
    }
    Ok(config.open()?)
}

fn log_of(dir: &Path) -> Result<File, Fault> {
    Ok(File::options().read(true).write(true).open(dir.join("db"))?)
}

/// Reads the header, which every directory has after its first batch. A missing header means that
/// sled lost its data and created an empty database.
pub(super) fn header_of(db: &sled::Db) -> Result<HeaderRow, Fault> {
    let format =
        db.get(FORMAT_KEY)?.ok_or(Fault::Malformed("store: the format version is missing"))?;
    let format = <[u8; 4]>::try_from(&*format).map_err(|_| Fault::Malformed("format"))?;
    match u32::from_be_bytes(format) {
        FORMAT => {}
        other => return Err(Fault::Format(other)),
    }
    let value = db.get(HEADER_KEY)?.ok_or(Fault::Malformed("store: the header is missing"))?;
    HeaderRow::decode(&value)
}

pub(super) fn applied_of(header: &[u8]) -> Result<Option<u64>, Fault> {
    let header = wire::StoreHeader::decode(header).map_err(|_| Fault::Malformed("header"))?;
    Ok(header.has_applied.then_some(header.applied_index))
}
