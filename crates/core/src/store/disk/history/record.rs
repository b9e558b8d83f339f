//! The record format of history files: `crc32c | length | log index | id | row`. A record with an
//! empty row is a tombstone.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;

use super::super::StorageError;

pub(super) const MAGIC: &[u8; 8] = b"quohist1";
pub(super) const MAGIC_BYTES: u64 = 8;

/// Size of a record's header: CRC32C, row length, Raft log index and history entry ID.
const HEADER_BYTES: usize = 4 + 4 + 8 + 8;
/// Maximum row size: enough for the largest content and its metadata.
const MAX_ROW_BYTES: u32 = 64 * 1024 * 1024;

/// An open history file.
#[derive(Debug)]
pub(in crate::store) struct HistoryFile {
    /// The file's sequence number, starting at 0.
    pub(super) number: u32,
    pub(super) file: File,
}

/// The location of a record. It keeps the file open, so the record stays readable after the file is
/// unlinked.
#[derive(Debug, Clone)]
pub(in crate::store) struct RecordLocation {
    pub(super) file: Arc<HistoryFile>,
    pub(super) offset: u64,
    pub(super) bytes: u32,
}

impl RecordLocation {
    /// Reads the record's raw bytes without validating them.
    pub(in crate::store) fn read(&self) -> io::Result<Bytes> {
        let mut record = vec![0; self.bytes as usize];
        self.file.file.read_exact_at(&mut record, self.offset)?;
        Ok(record.into())
    }

    pub(super) fn end(&self) -> u64 {
        self.offset + u64::from(self.bytes)
    }
}

/// A decoded record of a history file.
pub(in crate::store) struct FileRecord {
    pub(in crate::store) id: u64,
    /// A Raft log index at which this record's change was already applied. Loading stops at the
    /// first record whose index is above sled's applied index.
    pub(in crate::store) index: u64,
    pub(in crate::store) row: Bytes,
}

/// The fixed-size fields at the start of each record in a history file.
struct HistoryRecordHeader {
    crc: u32,
    length: u32,
    index: u64,
    id: u64,
}

impl HistoryRecordHeader {
    fn decode(header: [u8; HEADER_BYTES]) -> Self {
        let [c0, c1, c2, c3, l0, l1, l2, l3, rest @ ..] = header;
        let [i0, i1, i2, i3, i4, i5, i6, i7, id @ ..] = rest;
        Self {
            crc: u32::from_be_bytes([c0, c1, c2, c3]),
            length: u32::from_be_bytes([l0, l1, l2, l3]),
            index: u64::from_be_bytes([i0, i1, i2, i3, i4, i5, i6, i7]),
            id: u64::from_be_bytes(id),
        }
    }
}

impl FileRecord {
    pub(in crate::store) fn encode(&self) -> io::Result<Bytes> {
        let length = u32::try_from(self.row.len()).ok().filter(|length| *length <= MAX_ROW_BYTES);
        let length =
            length.ok_or_else(|| io::Error::other("history entry exceeds the maximum row size"))?;
        let numbers =
            [&length.to_be_bytes()[..], &self.index.to_be_bytes(), &self.id.to_be_bytes()];
        let covered = numbers.concat();
        let crc = crc32c::crc32c_append(crc32c::crc32c(&covered), &self.row);
        Ok([&crc.to_be_bytes()[..], &covered, &self.row].concat().into())
    }

    /// Decodes a record. Returns `None` if its length or checksum is wrong.
    pub(in crate::store) fn decode(record: &Bytes) -> Option<Self> {
        let HistoryRecordHeader { crc, length, index, id } =
            HistoryRecordHeader::decode(*record.first_chunk()?);
        let (_, covered) = record.split_at_checked(4)?;
        let is_complete =
            record.len() == HEADER_BYTES + length as usize && crc == crc32c::crc32c(covered);
        is_complete.then(|| Self { id, index, row: record.slice(HEADER_BYTES..) })
    }
}

/// A sequential reader over a shared file handle.
struct OffsetReader {
    file: Arc<HistoryFile>,
    offset: u64,
}

impl Read for OffsetReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

/// Reads a history file's records in order. Stops at the first record above log index `applied`, at
/// a torn record, or at the end of the file.
pub(super) struct RecordReader {
    pub(super) file: Arc<HistoryFile>,
    source: BufReader<OffsetReader>,
    /// The offset just after the last record read.
    pub(super) offset: u64,
    applied: Option<u64>,
}

impl RecordReader {
    /// Starts reading at `offset`, which must be a record boundary.
    pub(super) fn open(
        file: Arc<HistoryFile>,
        offset: u64,
        applied: Option<u64>,
    ) -> Result<Self, StorageError> {
        let mut magic = [0; MAGIC.len()];
        let has_magic = is_complete(file.file.read_exact_at(&mut magic, 0))? && magic == *MAGIC;
        // Offset 0 marks a file without the magic number: it yields no records and needs
        // truncation.
        let offset = if has_magic { offset.max(MAGIC_BYTES) } else { 0 };
        let reader = OffsetReader { file: Arc::clone(&file), offset };
        let source = BufReader::with_capacity(1024 * 1024, reader);
        Ok(Self { file, source, offset, applied })
    }

    pub(super) fn next(&mut self) -> Result<Option<(FileRecord, RecordLocation)>, StorageError> {
        let mut header = [0; HEADER_BYTES];
        if self.offset < MAGIC_BYTES || !is_complete(self.source.read_exact(&mut header))? {
            return Ok(None);
        }
        let HistoryRecordHeader { length, index, .. } = HistoryRecordHeader::decode(header);
        if length > MAX_ROW_BYTES || Some(index) > self.applied {
            return Ok(None);
        }
        let mut record = vec![0; HEADER_BYTES + length as usize];
        let (first, row) = record.split_at_mut(HEADER_BYTES);
        first.copy_from_slice(&header);
        if !is_complete(self.source.read_exact(row))? {
            return Ok(None);
        }
        let bytes =
            u32::try_from(record.len()).map_err(|_| StorageError::Malformed("history part"))?;
        let Some(record) = FileRecord::decode(&record.into()) else { return Ok(None) };
        let location = RecordLocation { file: Arc::clone(&self.file), offset: self.offset, bytes };
        self.offset = location.end();
        Ok(Some((record, location)))
    }

    /// Returns whether the file has no magic number or has data after the last record read.
    pub(super) fn needs_truncation(&self) -> io::Result<bool> {
        Ok(self.offset < self.file.file.metadata()?.len().max(MAGIC_BYTES))
    }
}

/// Maps the result of `read_exact` to whether the buffer was filled. An early end of file gives
/// false rather than an error.
fn is_complete(read: io::Result<()>) -> io::Result<bool> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}
