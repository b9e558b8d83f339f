//! The sled wrapper: opens and writes the database, and catches its panics.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;

use super::history::{HistoryFiles, HistoryKeys};
use super::merged_batch::MergedBatch;
use super::row_cipher::RowCipher;
use super::rows::{self, ENCRYPTED_FORMAT, FORMAT, FORMAT_KEY, HEADER_KEY, HeaderRow, Totals};
use super::{Batch, DiskOptions, StorageError, directory};
use crate::store::{HistoryEntry, RowChange, State};
use crate::{failpoint, proto};

/// Interval of sled's background flush.
const FLUSH_EVERY_MS: u64 = 500;
/// Maximum attempts to open sled while its file is locked, two seconds in total. After a handle is
/// dropped, sled's I/O threads can hold the lock briefly, and release it without notice.
const MAX_LOCK_ATTEMPTS: u32 = 100;
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(20);
/// Compaction is overdue once the history files exceed their compaction threshold by this many
/// bytes.
const OVERDUE_BYTES: u64 = 256 * 1024 * 1024;

/// Runs code that calls sled, and converts a panic into an error. sled panics on many unexpected
/// conditions.
pub(super) fn catch_sled_panic<T>(
    run: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    // `AssertUnwindSafe` is justified because sled is closed after every error, so no code uses
    // state that a panic left inconsistent.
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|cause| {
        let text = cause
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| cause.downcast_ref::<&str>().copied())
            .unwrap_or("unknown");
        Err(StorageError::Panicked(text.to_owned()))
    })
}

/// An open sled directory.
pub(super) struct SledTree {
    db: sled::Db,
    /// A second handle to sled's log file, for fsync. sled's own flush does not flush the drive's
    /// write cache.
    log: File,
    cipher: RowCipher,
    totals: Totals,
    applied: Option<u64>,
    history_files: HistoryFiles,
    /// History bytes written since the last call to [`SledTree::take_history_growth`].
    history_growth: u64,
}

/// The urgency of history compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CompactionNeed {
    NotNeeded,
    /// The history files exceed their compaction threshold, or deleted files still occupy space.
    Due,
    /// The history files exceed their compaction threshold by more than `OVERDUE_BYTES`.
    Overdue,
}

impl SledTree {
    /// Opens an existing directory. `history` opens the history files up to the applied log index.
    pub(super) fn open(
        dir: &Path,
        options: &DiskOptions,
        history: impl FnOnce(Option<u64>, HistoryKeys) -> Result<HistoryFiles, StorageError>,
    ) -> Result<Self, StorageError> {
        let db = open_db(dir, options)?;
        let HeaderRow { totals, header } = read_header(&db)?;
        let applied = decode_applied_index(&header)?;
        let cipher = RowCipher::open(&db, dir, &options.keys)?;
        let history_files = history(applied, cipher.history_keys(&options.keys))?;
        Ok(Self {
            db,
            log: open_log(dir)?,
            cipher,
            totals,
            applied,
            history_files,
            history_growth: 0,
        })
    }

    /// Creates a directory. Fill it with [`Self::stage`] and finish with [`Self::write`].
    pub(super) fn create(dir: &Path, options: &DiskOptions) -> Result<Self, StorageError> {
        let db = open_db(dir, options)?;
        let cipher = RowCipher::create(&options.keys)?;
        let history_keys = cipher.history_keys(&options.keys);
        let history_files = HistoryFiles::create(dir, options.history_file_bytes, history_keys)?;
        let (log, totals) = (open_log(dir)?, Totals::default());
        Ok(Self { db, log, cipher, totals, applied: None, history_files, history_growth: 0 })
    }

    /// Closes sled and returns the history files, still open.
    pub(super) fn into_history(self) -> HistoryFiles {
        self.history_files
    }

    /// Returns the index of the last log entry written to this tree.
    pub(super) const fn applied(&self) -> Option<u64> {
        self.applied
    }

    /// Buffers the history changes of a batch, and merges its other changes into `pending`.
    pub(super) fn merge(
        &mut self,
        batch: Batch,
        pending: &mut MergedBatch,
    ) -> Result<(), StorageError> {
        let index = decode_applied_index(&batch.header)?.unwrap_or_default();
        for change in batch.changes {
            if let RowChange::History(id, value) = &change {
                match value {
                    Some(history_entry) => self.history_files.put(history_entry, index)?,
                    None => self.history_files.remove(*id, index)?,
                }
            } else {
                pending.put(change);
            }
        }
        pending.set_header(batch.header);
        if self.history_files.is_buffer_full() { self.write_history() } else { Ok(()) }
    }

    /// Writes the buffered history records. They may be ahead of sled.
    pub(super) fn write_history(&mut self) -> Result<(), StorageError> {
        let before = self.history_files.bytes();
        self.history_files.commit()?;
        self.history_growth += self.history_files.bytes() - before;
        Ok(())
    }

    /// Writes the merged changes and the resulting state header in one atomic sled batch.
    pub(super) fn write(&mut self, pending: &MergedBatch) -> Result<(), StorageError> {
        let mut batch = sled::Batch::default();
        let mut totals = self.totals;
        let applied = decode_applied_index(pending.header())?;
        for (entry, change) in pending.changes() {
            // The write loads the same tree node, so reading the old value costs no extra I/O.
            let old = self.db.get(entry)?;
            let (_, row) = rows::encode_change(change);
            let row = row.as_deref().map(|row| self.cipher.encrypt(entry, row)).transpose()?;
            rows::put(&mut batch, &mut totals, entry, row.as_deref(), old.as_deref())?;
        }
        self.cipher.put_metadata(&mut batch);
        batch.insert(HEADER_KEY, HeaderRow::encode(totals, pending.header()));
        // Write the history records first, because the state header in the sled batch counts them.
        self.write_history()?;
        self.db.apply_batch(batch)?;
        (self.totals, self.applied) = (totals, applied);
        Ok(())
    }

    /// Adds a new row to `batch` without updating the state header. Use it only while filling a new
    /// directory.
    pub(super) fn stage(
        &mut self,
        batch: &mut sled::Batch,
        entry: &[u8],
        row: &[u8],
    ) -> Result<(), StorageError> {
        let row = self.cipher.encrypt(entry, row)?;
        rows::put(batch, &mut self.totals, entry, Some(&*row), None)
    }

    /// Buffers a history entry during a rebuild. Returns whether the buffer was written.
    pub(super) fn stage_history(
        &mut self,
        history_entry: &Arc<HistoryEntry>,
        index: u64,
    ) -> Result<bool, StorageError> {
        self.history_files.stage(history_entry, index)
    }

    pub(super) fn commit_staged(&self, batch: sled::Batch) -> Result<(), StorageError> {
        Ok(self.db.apply_batch(batch)?)
    }

    /// Makes the history files match `state`. The caller must then write that state's header to
    /// sled.
    pub(super) fn reconcile_history(&mut self, state: &State) -> Result<(), StorageError> {
        self.history_files.reconcile(state.all_history(), state.applied_index())
    }

    /// Returns how urgently [`Self::compact_step`] needs to run.
    pub(super) fn compaction_need(&self) -> CompactionNeed {
        let (bytes, max_bytes) =
            (self.history_files.bytes(), self.history_files.compaction_threshold());
        if bytes > max_bytes + OVERDUE_BYTES {
            CompactionNeed::Overdue
        } else if bytes > max_bytes || self.history_files.has_unlinked_files() {
            CompactionNeed::Due
        } else {
            CompactionNeed::NotNeeded
        }
    }

    /// Returns the history bytes written since the last call.
    pub(super) const fn take_history_growth(&mut self) -> u64 {
        std::mem::replace(&mut self.history_growth, 0)
    }

    /// Runs one compaction step: frees part of an unlinked file, or copies about `max_bytes` bytes.
    /// Returns true if the oldest history file is ready for [`Self::drop_oldest_history`].
    pub(super) fn compact_step(&mut self, max_bytes: u64) -> Result<bool, StorageError> {
        Ok(!self.history_files.reclaim_step()?
            && self.history_files.bytes() > self.history_files.compaction_threshold()
            && self.history_files.compact_oldest(max_bytes)?)
    }

    /// Deletes the oldest history file. All merged changes must have been written to sled.
    pub(super) fn drop_oldest_history(&mut self) -> Result<(), StorageError> {
        // Make sled's latest state header durable before deleting the file. After a crash, an older
        // one would expect history entries that only the deleted file held.
        self.db.flush()?;
        self.log.sync_data()?;
        self.history_files.sync()?;
        failpoint::point("history-durable");
        self.history_files.drop_oldest()
    }

    /// Makes everything written so far durable.
    pub(super) fn sync(&self, dir: &Path) -> Result<(), StorageError> {
        self.db.flush()?;
        self.log.sync_data()?;
        // Also sync the history files, sled's other files and the directory entries.
        Ok(directory::sync_tree(dir)?)
    }
}

pub(super) fn open_db(dir: &Path, options: &DiskOptions) -> Result<sled::Db, StorageError> {
    if dir.exists() {
        directory::remove_generating(dir)?;
    }
    let config = sled::Config::new()
        .path(dir)
        .cache_capacity(options.cache_bytes)
        .flush_every_ms(Some(FLUSH_EVERY_MS));
    for _ in 1..MAX_LOCK_ATTEMPTS {
        match config.open() {
            Err(sled::Error::Io(error)) if error.to_string().contains("acquire lock") => {
                std::thread::sleep(LOCK_RETRY_DELAY);
            }
            opened => return Ok(opened?),
        }
    }
    Ok(config.open()?)
}

fn open_log(dir: &Path) -> Result<File, StorageError> {
    Ok(File::options().read(true).write(true).open(dir.join("db"))?)
}

/// Checks the layout version, and reads the state header and row totals. Every batch writes them,
/// so their absence is an error: sled lost its data and created an empty database.
pub(super) fn read_header(db: &sled::Db) -> Result<HeaderRow, StorageError> {
    let format = db
        .get(FORMAT_KEY)?
        .ok_or(StorageError::Malformed("store: the format version is missing"))?;
    let format = <[u8; 4]>::try_from(&*format).map_err(|_| StorageError::Malformed("format"))?;
    match u32::from_be_bytes(format) {
        FORMAT | ENCRYPTED_FORMAT => {}
        other => return Err(StorageError::Format(other)),
    }
    let value =
        db.get(HEADER_KEY)?.ok_or(StorageError::Malformed("store: the header is missing"))?;
    HeaderRow::decode(&value)
}

pub(super) fn decode_applied_index(header: &[u8]) -> Result<Option<u64>, StorageError> {
    let header =
        proto::StoreHeader::decode(header).map_err(|_| StorageError::Malformed("header"))?;
    Ok(header.has_applied.then_some(header.applied_index))
}
