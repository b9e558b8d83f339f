//! Buffered appends to a history file.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::super::background_sync::BackgroundSync;
use super::super::{StorageError, directory};
use super::record::{FileRecord, HistoryFile, HistoryKeys, RecordLocation};
use crate::encryption::FileKind;
use crate::file_io::retry_on_fd_exhaustion;
use crate::store::HistoryEntry;

/// Buffer size at which records are written out.
const BUFFER_BYTES: usize = 1024 * 1024;
/// A write of at least this many bytes indicates continuous load.
const MIN_BUSY_WRITE_BYTES: u64 = 64 * 1024;
/// Bytes written between fsyncs of a history file, unless the previous fsync is still running.
/// Syncing more at once would stall the Raft log's fsyncs.
const SYNC_BYTES: u64 = 4 * 1024 * 1024;

/// A buffered writer that appends records to one history file.
#[derive(Debug)]
pub(in crate::store) struct HistoryAppender {
    pub(super) file: Arc<HistoryFile>,
    /// The offset of the next write.
    pub(super) end: u64,
    /// Encoded records to write at offset `end`. `pending` lists their history entries, each with
    /// the location that it will have.
    buffer: Vec<u8>,
    pending: Vec<(Arc<HistoryEntry>, RecordLocation)>,
    /// Bytes written since the last sync, or `None` for a temporary file, which is never synced.
    unsynced: Option<u64>,
    /// The fsync after every `SYNC_BYTES`. No write depends on it.
    periodic_sync: BackgroundSync,
}

impl HistoryAppender {
    /// Creates an empty history file.
    pub(super) fn create(
        path: &Path,
        number: u32,
        keys: &HistoryKeys,
    ) -> Result<Self, StorageError> {
        let mut options = File::options();
        Self::begin(options.create(true).truncate(true), path, number, keys)
    }

    fn begin(
        options: &mut OpenOptions,
        path: &Path,
        number: u32,
        keys: &HistoryKeys,
    ) -> Result<Self, StorageError> {
        let cipher = keys.keys.create(FileKind::History, keys.key.as_ref())?;
        let file = retry_on_fd_exhaustion(|| options.read(true).write(true).open(path))?;
        let file = HistoryFile::create(file, number, cipher)?;
        let end = file.first_record;
        Ok(Self::resume(Arc::new(file), end))
    }

    /// Creates an unlinked temporary file in the directory of `near`. It holds the history payloads
    /// of a loaded snapshot, to keep them out of memory, and is freed when no entry refers to it.
    pub(in crate::store) fn temporary(
        near: &Path,
        keys: &HistoryKeys,
    ) -> Result<Self, StorageError> {
        let path = directory::sibling(near, ".history");
        let appender = Self::begin(File::options().create_new(true), &path, 0, keys)?;
        fs::remove_file(&path)?;
        Ok(Self { unsynced: None, ..appender })
    }

    /// Continues appending to `file` at offset `end`.
    pub(super) fn resume(file: Arc<HistoryFile>, end: u64) -> Self {
        let (buffer, pending) = Default::default();
        Self {
            file,
            end,
            buffer,
            pending,
            unsynced: Some(0),
            periodic_sync: BackgroundSync::default(),
        }
    }

    /// Buffers a history entry, marked with Raft log index `index`, and returns its record's
    /// length. The payload stays in memory until [`Self::commit`].
    pub(super) fn put(
        &mut self,
        entry: &Arc<HistoryEntry>,
        index: u64,
    ) -> Result<u32, StorageError> {
        let start = self.buffer.len();
        entry.encode_file_record(index, self.file.cipher.as_ref(), &mut self.buffer)?;
        let offset = self.end + start as u64;
        let location = RecordLocation::new(&self.file, offset, self.buffer.len() - start)?;
        let bytes = location.bytes;
        self.pending.push((Arc::clone(entry), location));
        Ok(bytes)
    }

    /// Buffers a tombstone for history entry `id`, marked with Raft log index `index`.
    pub(super) fn put_tombstone(&mut self, id: u64, index: u64) -> Result<(), StorageError> {
        Ok(FileRecord::encode_with(id, index, &mut self.buffer, |_| ())?)
    }

    /// Returns whether the buffer is full enough to be written.
    pub(super) fn is_buffer_full(&self) -> bool {
        self.buffer.len() >= BUFFER_BYTES
    }

    /// Buffers an entry, and commits if the buffer is full.
    pub(in crate::store) fn stage(
        &mut self,
        entry: &Arc<HistoryEntry>,
    ) -> Result<(), StorageError> {
        self.put(entry, 0)?;
        if self.is_buffer_full() { self.commit() } else { Ok(()) }
    }

    /// Writes the buffered records and releases their payloads from memory.
    pub(in crate::store) fn commit(&mut self) -> Result<(), StorageError> {
        self.file.file.write_all_at(&self.buffer, self.end)?;
        let written = self.buffer.len() as u64;
        self.end += written;
        self.buffer.clear();
        // Keep the allocation only under load, when the next records follow immediately.
        self.buffer.shrink_to(if written < MIN_BUSY_WRITE_BYTES { 0 } else { 2 * BUFFER_BYTES });
        for (entry, location) in std::mem::take(&mut self.pending) {
            entry.set_location(location);
        }
        if let Some(unsynced) = &mut self.unsynced {
            *unsynced += written;
            self.periodic_sync.poll()?;
            if *unsynced >= SYNC_BYTES && !self.periodic_sync.is_occupied() {
                *unsynced = 0;
                let file = Arc::clone(&self.file);
                self.periodic_sync.start(move || Ok(file.file.sync_data()?))?;
            }
        }
        Ok(())
    }

    /// Makes the written records durable.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        self.file.file.sync_data()?;
        // The kernel reports a failed write to only one of two fsyncs on the same descriptor.
        self.periodic_sync.wait()
    }
}
