//! An open store directory: sled, the row files and the history files, kept consistent.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use super::background_sync::BackgroundSync;
use super::history::{HistoryFiles, HistoryKeys};
use super::merged_batch::MergedBatch;
use super::row_cipher::RowCipher;
use super::row_files::RowFiles;
use super::row_writer::RowWriter;
use super::rows::{self, HEADER_KEY, HeaderRow, Totals};
use super::sled_db::{decode_applied_index, decode_header, open_db, read_extent, read_header};
use super::{Batch, DiskOptions, StorageError, directory};
use crate::failpoint;
use crate::store::{HistoryEntry, RowChange, State};

/// Compaction is overdue once the history files have this much excess garbage.
const OVERDUE_BYTES: u64 = 256 * 1024 * 1024;
/// Bytes that compaction reads for each byte of new rows. If the oldest files hold only live rows,
/// garbage then grows by at most a quarter of their size until compaction has passed them.
const ROW_COMPACTION_FACTOR: u64 = 4;

/// An open sled directory. Dropping it discards the changes that are not written yet.
pub(super) struct SledTree {
    /// The job that syncs sled and then deletes a compacted row file. The jobs are declared first,
    /// so that dropping the tree waits for them before it closes sled.
    row_file_deletion: BackgroundSync,
    /// The job of [`SledTree::start_sync`].
    requested_sync: BackgroundSync,
    db: Arc<sled::Db>,
    /// A second handle to sled's log file, for fsync. sled's own flush does not flush the drive's
    /// write cache.
    log: Arc<File>,
    cipher: RowCipher,
    rows: RowWriter,
    /// The log index in the last written state header.
    applied: Option<u64>,
    /// The changes for the next write.
    pub(super) pending: MergedBatch,
    /// The number of log entries and history entries up to the last merged batch.
    merged_entries: u64,
    history_files: HistoryFiles,
    /// History bytes written since the last call to [`SledTree::take_history_growth`].
    history_growth: u64,
    /// Bytes written to the row files since the last call to [`SledTree::compact_rows`].
    row_growth: u64,
}

/// The urgency of history compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CompactionNeed {
    NotNeeded,
    /// The oldest history file needs compaction, or deleted files still occupy space.
    Due,
    /// The history files have more than `OVERDUE_BYTES` of excess garbage.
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
        let tree = Self::new(dir, options, db, cipher, totals, history_files)?;
        Ok(Self { applied, ..tree })
    }

    fn new(
        dir: &Path,
        options: &DiskOptions,
        db: sled::Db,
        cipher: RowCipher,
        totals: Totals,
        history_files: HistoryFiles,
    ) -> Result<Self, StorageError> {
        let files = RowFiles::open(dir, options.row_file_bytes, read_extent(&db)?)?;
        Ok(Self {
            row_file_deletion: BackgroundSync::default(),
            requested_sync: BackgroundSync::default(),
            db: Arc::new(db),
            log: Arc::new(File::options().read(true).write(true).open(dir.join("db"))?),
            cipher,
            rows: RowWriter { files, totals },
            applied: None,
            pending: MergedBatch::default(),
            merged_entries: 0,
            history_files,
            history_growth: 0,
            row_growth: 0,
        })
    }

    /// Creates a directory. It can be loaded once a state header has been written.
    pub(super) fn create(dir: &Path, options: &DiskOptions) -> Result<Self, StorageError> {
        let db = open_db(dir, options)?;
        let cipher = RowCipher::create(&options.keys)?;
        let history_keys = cipher.history_keys(&options.keys);
        let history_files = HistoryFiles::create(dir, options.history_file_bytes, history_keys)?;
        Self::new(dir, options, db, cipher, Totals::default(), history_files)
    }

    /// Closes sled and returns the history files, still open.
    pub(super) fn into_history(self) -> HistoryFiles {
        self.history_files
    }

    /// Returns the index of the last log entry written to this tree.
    pub(super) const fn applied(&self) -> Option<u64> {
        self.applied
    }

    /// Returns a count that grows with the log and the history, and is the same on all nodes.
    pub(super) const fn merged_entries(&self) -> u64 {
        self.merged_entries
    }

    /// Buffers the history changes of a batch, and merges its other changes into `pending`.
    pub(super) fn merge(&mut self, batch: Batch) -> Result<(), StorageError> {
        let header = decode_header(&batch.header)?;
        let index = if header.has_applied { header.applied_index } else { 0 };
        self.merged_entries = index.wrapping_add(header.last_history);
        for change in batch.changes {
            if let RowChange::History(id, value) = &change {
                match value {
                    Some(history_entry) => self.history_files.put(history_entry, index)?,
                    None => self.history_files.remove(*id, index)?,
                }
            } else {
                self.pending.put(change);
            }
        }
        self.pending.set_header(batch.header);
        if self.history_files.is_buffer_full() { self.write_history() } else { Ok(()) }
    }

    /// Writes the buffered history records. They may be ahead of sled.
    pub(super) fn write_history(&mut self) -> Result<(), StorageError> {
        let before = self.history_files.bytes();
        self.history_files.commit()?;
        self.history_growth += self.history_files.bytes() - before;
        Ok(())
    }

    /// Writes the pending changes and their state header in one atomic sled batch. After a write
    /// without a header, the stored totals do not match the rows, so the directory does not load.
    pub(super) fn write(&mut self) -> Result<(), StorageError> {
        // Write the history records first, because the state header in the sled batch counts them.
        self.write_history()?;
        let pending = std::mem::take(&mut self.pending);
        let mut batch = sled::Batch::default();
        let before = self.rows.files.bytes();
        for (entry, change) in pending.sorted_changes() {
            let row = rows::encode_change(change);
            let row = row.as_deref().map(|row| self.cipher.encrypt(&entry, row)).transpose()?;
            self.rows.put(&self.db, &mut batch, &entry, row.as_deref())?;
        }
        self.row_growth += self.rows.files.bytes() - before;
        self.cipher.put_metadata(&mut batch);
        let mut applied = self.applied;
        if let Some(header) = pending.header() {
            batch.insert(HEADER_KEY, HeaderRow::encode(self.rows.totals, header));
            applied = decode_applied_index(header)?;
        }
        self.rows.apply(&self.db, batch)?;
        self.applied = applied;
        Ok(())
    }

    /// Buffers a history entry during a rebuild. Returns whether the buffer was written.
    pub(super) fn stage_history(
        &mut self,
        history_entry: &Arc<HistoryEntry>,
        index: u64,
    ) -> Result<bool, StorageError> {
        self.history_files.stage(history_entry, index)
    }

    /// Makes the history files match `state`. The caller must then write that state's header to
    /// sled.
    pub(super) fn reconcile_history(&mut self, state: &State) -> Result<(), StorageError> {
        self.history_files.reconcile(state.all_history(), state.applied_index())
    }

    /// Returns how urgently [`Self::compact_step`] needs to run.
    pub(super) fn compaction_need(&self) -> CompactionNeed {
        if self.history_files.excess_garbage() > OVERDUE_BYTES {
            CompactionNeed::Overdue
        } else if self.history_files.needs_compaction() || self.history_files.has_unlinked_files() {
            CompactionNeed::Due
        } else {
            CompactionNeed::NotNeeded
        }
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
            && self.history_files.needs_compaction()
            && self.history_files.compact_oldest(max_bytes)?
        {
            // After a crash, an older state header would expect entries that only this file holds.
            self.write()?;
            self.history_files.sync()?;
            let sync_sled = self.sled_sync_job();
            sync_sled()?;
            failpoint::point("history-durable");
            self.history_files.delete_oldest()?;
        }
        Ok(())
    }

    /// Returns whether [`Self::compact_rows`] has work to do.
    pub(super) fn needs_row_compaction(&self) -> bool {
        self.rows.files.needs_compaction()
    }

    /// Compacts the row files if they need it. Reads about `min_bytes` bytes, or more if many rows
    /// were written since the last call.
    pub(super) fn compact_rows(&mut self, min_bytes: u64) -> Result<(), StorageError> {
        let mut budget =
            min_bytes.max(ROW_COMPACTION_FACTOR * std::mem::take(&mut self.row_growth));
        while budget > 0
            && self.needs_row_compaction()
            && self.rows.compact_oldest(&self.db, &mut budget)?
            && let Some(path) = self.rows.files.take_oldest()
        {
            let sync_sled = self.sled_sync_job();
            self.row_file_deletion.start(move || {
                // After a power loss, an older batch would refer to records that only this file holds.
                sync_sled()?;
                failpoint::point("rows-durable");
                directory::remove_file(&path)?;
                failpoint::point("rows-deleted");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Returns a job that makes sled's writes durable.
    fn sled_sync_job(&self) -> impl FnOnce() -> Result<(), StorageError> + use<> {
        let db = Arc::clone(&self.db);
        let log = Arc::clone(&self.log);
        move || {
            db.flush()?;
            Ok(log.sync_data()?)
        }
    }

    /// Returns a job that makes all writes so far durable.
    fn full_sync_job(&self, dir: &Path) -> impl FnOnce() -> Result<(), StorageError> + use<> {
        let sync_sled = self.sled_sync_job();
        let dir = dir.to_path_buf();
        let durable =
            self.rows.files.closed_paths().chain(self.history_files.closed_paths()).collect();
        move || {
            sync_sled()?;
            // Also sync the newest history file, sled's other files and the directory entries.
            Ok(directory::sync_tree(&dir, &durable)?)
        }
    }

    /// Makes all writes durable.
    pub(super) fn sync(&self, dir: &Path) -> Result<(), StorageError> {
        let sync = self.full_sync_job(dir);
        sync()
    }

    /// Starts making all writes so far durable, and calls `on_durable` unless that fails. Waits
    /// only for an earlier call's job.
    pub(super) fn start_sync(
        &mut self,
        dir: &Path,
        on_durable: impl FnOnce() + Send + 'static,
    ) -> Result<(), StorageError> {
        let sync = self.full_sync_job(dir);
        self.requested_sync.start(|| sync().map(|()| on_durable()))
    }

    /// Returns whether [`Self::poll_jobs`] has yet to see the result of a background job.
    pub(super) const fn has_jobs(&self) -> bool {
        self.row_file_deletion.is_occupied() || self.requested_sync.is_occupied()
    }

    /// Returns the error of a background job that has failed.
    pub(super) fn poll_jobs(&mut self) -> Result<(), StorageError> {
        self.row_file_deletion.poll()?;
        self.requested_sync.poll()
    }
}
