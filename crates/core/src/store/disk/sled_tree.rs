//! An open store directory: sled and the history files, kept consistent with each other.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;

use super::history::{HistoryFiles, HistoryKeys};
use super::merged_batch::{MergedBatch, StoreSize};
use super::row_cipher::RowCipher;
use super::rows::{self, HEADER_KEY, HeaderRow, Totals};
use super::sled_db::{catch_sled_panic, decode_applied_index, open_db, read_header};
use super::{Backlog, Batch, DiskOptions, StorageError, directory};
use crate::failpoint;
use crate::store::{HistoryEntry, RowChange, State};

/// Minimum size of a write that runs on a background thread.
const MIN_BACKGROUND_BYTES: u64 = 64 * 1024;
/// Compaction, and the deletion of compacted files, is overdue once the history files exceed their
/// compaction threshold by this many bytes.
const OVERDUE_BYTES: u64 = 256 * 1024 * 1024;

/// The rows in sled, and the state that writing them needs.
struct SledRows {
    db: sled::Db,
    /// A second handle to sled's log file, for fsync. sled's own flush does not flush the drive's
    /// write cache.
    log: File,
    cipher: RowCipher,
    totals: Totals,
}

impl SledRows {
    /// Writes the merged changes and the resulting state header in one atomic sled batch.
    fn write(&mut self, pending: &MergedBatch) -> Result<(), StorageError> {
        let mut batch = sled::Batch::default();
        let mut totals = self.totals;
        for (entry, change) in pending.sorted_changes() {
            // The write loads the same tree node, so reading the old value costs no extra I/O.
            let old = self.db.get(&entry)?;
            let row = rows::encode_change(change);
            let row = row.as_deref().map(|row| self.cipher.encrypt(&entry, row)).transpose()?;
            rows::put(&mut batch, &mut totals, &entry, row.as_deref(), old.as_deref())?;
        }
        self.cipher.put_metadata(&mut batch);
        batch.insert(HEADER_KEY, HeaderRow::encode(totals, pending.header()));
        self.db.apply_batch(batch)?;
        self.totals = totals;
        // sled frees replaced nodes and I/O buffers only every so many calls, and a batch is one
        // call. Without these reads, several times the batch's size stays allocated until the next.
        for _ in 0..pending.backlog().entries {
            self.db.get(HEADER_KEY)?;
        }
        Ok(())
    }

    fn size(&self) -> StoreSize {
        // A store whose size is unknown counts as large.
        let file_bytes = self.log.metadata().map_or(u64::MAX, |metadata| metadata.len());
        StoreSize { rows: self.totals.rows(), file_bytes }
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.db.flush()?;
        Ok(self.log.sync_data()?)
    }
}

/// A write to sled that has been started.
struct InFlightWrite {
    /// The thread that performs the write, or `None` if the write is already complete.
    thread: Option<JoinHandle<Result<(), StorageError>>>,
    applied: Option<u64>,
    backlog: Backlog,
    /// The number of retired history files that can be deleted after this write.
    retired_files: usize,
}

impl Drop for InFlightWrite {
    /// Waits for the thread, so that sled is closed when its [`SledTree`] has been dropped.
    fn drop(&mut self) {
        // Ignore the result. The state header in sled shows whether the write took effect.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// An open sled directory.
pub(super) struct SledTree {
    in_flight: Option<InFlightWrite>,
    rows: Arc<Mutex<SledRows>>,
    /// The size and the last log index, as of the last finished write.
    size: StoreSize,
    applied: Option<u64>,
    /// The log index of the last merged batch.
    merged_index: u64,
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
        Ok(Self::new(SledRows { db, log: open_log(dir)?, cipher, totals }, applied, history_files))
    }

    fn new(rows: SledRows, applied: Option<u64>, history_files: HistoryFiles) -> Self {
        Self {
            in_flight: None,
            size: rows.size(),
            rows: Arc::new(Mutex::new(rows)),
            applied,
            merged_index: applied.unwrap_or_default(),
            history_files,
            history_growth: 0,
        }
    }

    /// Creates a directory. Fill it with [`Self::stage`] and finish with [`Self::write`].
    pub(super) fn create(dir: &Path, options: &DiskOptions) -> Result<Self, StorageError> {
        let db = open_db(dir, options)?;
        let cipher = RowCipher::create(&options.keys)?;
        let history_keys = cipher.history_keys(&options.keys);
        let history_files = HistoryFiles::create(dir, options.history_file_bytes, history_keys)?;
        let (log, totals) = (open_log(dir)?, Totals::default());
        Ok(Self::new(SledRows { db, log, cipher, totals }, None, history_files))
    }

    /// Closes sled and returns the history files, still open.
    pub(super) fn into_history(self) -> HistoryFiles {
        self.history_files
    }

    /// Returns the index of the last log entry written to this tree.
    pub(super) const fn applied(&self) -> Option<u64> {
        self.applied
    }

    /// Returns the log index of the last merged batch.
    pub(super) const fn merged_index(&self) -> u64 {
        self.merged_index
    }

    /// Returns the size of the data in sled.
    pub(super) const fn size(&self) -> StoreSize {
        self.size
    }

    /// Buffers the history changes of a batch, and merges its other changes into `pending`.
    pub(super) fn merge(
        &mut self,
        batch: Batch,
        pending: &mut MergedBatch,
    ) -> Result<(), StorageError> {
        let index = decode_applied_index(&batch.header)?.unwrap_or_default();
        self.merged_index = index;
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
        self.finish_write()?;
        // Write the history records first, because the state header in the sled batch counts them.
        self.write_history()?;
        let mut rows = self.rows.lock();
        rows.write(pending)?;
        self.size = rows.size();
        self.applied = decode_applied_index(pending.header())?;
        Ok(())
    }

    /// Finishes the previous write and starts to write all merged changes, if there are any. A
    /// large write runs on its own thread, so that the caller can merge further batches meanwhile.
    pub(super) fn start_write(&mut self, pending: MergedBatch) -> Result<(), StorageError> {
        self.finish_write()?;
        // Write the history records first, because the state header in the sled batch counts them.
        self.write_history()?;
        let applied =
            if pending.is_empty() { self.applied } else { decode_applied_index(pending.header())? };
        let (backlog, retired_files) = (pending.backlog(), self.history_files.retired_files());
        let rows = Arc::clone(&self.rows);
        let write = move || {
            let mut rows = rows.lock();
            if !pending.is_empty() {
                rows.write(&pending)?;
                failpoint::point("store-batch-written");
            }
            if retired_files > 0 { rows.sync() } else { Ok(()) }
        };
        if backlog.bytes < MIN_BACKGROUND_BYTES {
            write()?;
            self.in_flight = Some(InFlightWrite { thread: None, applied, backlog, retired_files });
            return self.finish_write();
        }
        let builder = thread::Builder::new().name("store-write".to_owned());
        let thread = Some(builder.spawn(|| catch_sled_panic(write))?);
        self.in_flight = Some(InFlightWrite { thread, applied, backlog, retired_files });
        Ok(())
    }

    /// Returns the size of the write that was started and not yet finished, if any.
    pub(super) fn in_flight_backlog(&self) -> Option<Backlog> {
        self.in_flight.as_ref().map(|write| write.backlog)
    }

    /// Returns whether [`Self::finish_write`] would have to wait.
    pub(super) fn is_writing(&self) -> bool {
        let thread = self.in_flight.as_ref().and_then(|write| write.thread.as_ref());
        thread.is_some_and(|thread| !thread.is_finished())
    }

    /// Waits for the started write, if any, and deletes the history files that it made obsolete.
    pub(super) fn finish_write(&mut self) -> Result<(), StorageError> {
        let Some(mut write) = self.in_flight.take() else { return Ok(()) };
        if let Some(thread) = write.thread.take() {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        (self.size, self.applied) = (self.rows.lock().size(), write.applied);
        if write.retired_files > 0 {
            self.history_files.sync()?;
            failpoint::point("history-durable");
            self.history_files.delete_retired(write.retired_files)?;
        }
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
        let mut rows = self.rows.lock();
        let row = rows.cipher.encrypt(entry, row)?;
        // The row is new, but the read matters: sled frees replaced nodes and I/O buffers only every
        // so many calls, and a batch is one call. Without it, memory grows by over 1 KiB per row.
        let old = rows.db.get(entry)?;
        rows::put(batch, &mut rows.totals, entry, Some(&*row), old.as_deref())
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
        Ok(self.rows.lock().db.apply_batch(batch)?)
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

    /// Returns whether compacted history files wait for a write to sled, which deletes them.
    pub(super) fn has_retired_history(&self) -> bool {
        self.history_files.retired_files() > 0
    }

    /// Returns whether the retired history files take too much space to wait any longer.
    pub(super) fn is_deletion_overdue(&self) -> bool {
        let files = &self.history_files;
        self.has_retired_history()
            && files.bytes() + files.retired_bytes() > files.compaction_threshold() + OVERDUE_BYTES
    }

    /// Returns the history bytes written since the last [`Self::take_history_growth`].
    pub(super) const fn history_growth(&self) -> u64 {
        self.history_growth
    }

    /// Returns the history bytes written since the last call.
    pub(super) const fn take_history_growth(&mut self) -> u64 {
        std::mem::replace(&mut self.history_growth, 0)
    }

    /// Runs one compaction step: frees part of an unlinked file, or copies about `max_bytes` bytes.
    pub(super) fn compact_step(&mut self, max_bytes: u64) -> Result<(), StorageError> {
        if !self.history_files.reclaim_step()?
            && self.history_files.bytes() > self.history_files.compaction_threshold()
            && self.history_files.compact_oldest(max_bytes)?
        {
            self.history_files.retire_oldest();
        }
        Ok(())
    }

    /// Makes all finished writes durable.
    pub(super) fn sync(&self, dir: &Path) -> Result<(), StorageError> {
        self.rows.lock().sync()?;
        // Also sync the history files, sled's other files and the directory entries.
        Ok(directory::sync_tree(dir)?)
    }
}

fn open_log(dir: &Path) -> Result<File, StorageError> {
    Ok(File::options().read(true).write(true).open(dir.join("db"))?)
}
