//! Buffered appends to a history file.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::super::{Fault, folder};
use super::part::{MAGIC, MAGIC_BYTES, Part, PartPlace, PastFile};
use crate::files::patiently;
use crate::store::Stub;

/// Buffer size that triggers a write during bulk loading.
const STAGED_BYTES: usize = 1024 * 1024;
/// Bytes written between syncs. A larger sync would stall those of the Raft log.
const SYNC_BYTES: u64 = 4 * 1024 * 1024;

/// The append side of a history file.
#[derive(Debug)]
pub(in crate::store) struct Spool {
    pub(super) file: Arc<PastFile>,
    /// The offset of the next write.
    pub(super) end: u64,
    /// Encoded records to write at `end`. `waiting` lists their entries and future locations.
    buffer: Vec<u8>,
    waiting: Vec<(Arc<Stub>, PartPlace)>,
    /// Bytes written since the last sync, or `None` for a temporary file, which is never synced.
    unsynced: Option<u64>,
}

impl Spool {
    /// Creates an empty history file.
    pub(super) fn create(path: &Path, number: u32) -> Result<Self, Fault> {
        let mut options = File::options();
        Self::begin(options.create(true).truncate(true), path, number)
    }

    fn begin(options: &mut OpenOptions, path: &Path, number: u32) -> Result<Self, Fault> {
        let file = patiently(|| options.read(true).write(true).open(path))?;
        file.write_all_at(MAGIC, 0)?;
        Ok(Self::resume(Arc::new(PastFile { number, file }), MAGIC_BYTES))
    }

    /// Creates an unlinked temporary file next to `beside`, which keeps the payloads of a loaded
    /// snapshot out of memory. It is freed when no entry refers to it.
    pub(in crate::store) fn unnamed(beside: &Path) -> Result<Self, Fault> {
        let path = folder::sibling(beside, ".history");
        let spool = Self::begin(File::options().create_new(true), &path, 0)?;
        fs::remove_file(&path)?;
        Ok(Self { unsynced: None, ..spool })
    }

    /// Continues appending to `file` at offset `end`.
    pub(super) fn resume(file: Arc<PastFile>, end: u64) -> Self {
        let (buffer, waiting) = Default::default();
        Self { file, end, buffer, waiting, unsynced: Some(0) }
    }

    /// Buffers an entry at a log index and returns its record length. The payload stays in memory
    /// until [`Self::commit`].
    pub(super) fn put(&mut self, stub: &Arc<Stub>, index: u64) -> Result<u32, Fault> {
        let part = stub.part(index)?;
        let bytes = u32::try_from(part.len()).map_err(|_| Fault::Malformed("history part"))?;
        let offset = self.end + self.buffer.len() as u64;
        self.buffer.extend_from_slice(&part);
        let place = PartPlace { file: Arc::clone(&self.file), offset, bytes };
        self.waiting.push((Arc::clone(stub), place));
        Ok(bytes)
    }

    /// Buffers a tombstone for an entry at a log index.
    pub(super) fn put_removal(&mut self, id: u64, index: u64) -> Result<(), Fault> {
        self.buffer.extend_from_slice(&Part { id, index, row: Default::default() }.encode()?);
        Ok(())
    }

    /// Returns whether the buffer is full enough to be written.
    pub(super) fn is_due(&self) -> bool {
        self.buffer.len() >= STAGED_BYTES
    }

    /// Buffers an entry, and commits if the buffer is full.
    pub(in crate::store) fn stage(&mut self, stub: &Arc<Stub>) -> Result<(), Fault> {
        self.put(stub, 0)?;
        if self.is_due() { self.commit() } else { Ok(()) }
    }

    /// Writes the buffered records and releases their payloads from memory.
    pub(in crate::store) fn commit(&mut self) -> Result<(), Fault> {
        self.file.file.write_all_at(&self.buffer, self.end)?;
        let written = self.buffer.len() as u64;
        self.end += written;
        self.buffer = Vec::new();
        for (stub, place) in std::mem::take(&mut self.waiting) {
            stub.is_at(place);
        }
        if let Some(unsynced) = &mut self.unsynced {
            *unsynced += written;
            if *unsynced >= SYNC_BYTES {
                *unsynced = 0;
                self.file.file.sync_data()?;
            }
        }
        Ok(())
    }
}
