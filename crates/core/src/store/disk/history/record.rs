//! The format of history files. A file starts with `quohist1`, or with `quohist2` and an encryption
//! header if its rows are encrypted. Each record is `crc32c | length | log index | id | row`. A
//! record with an empty row is a tombstone.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::super::StorageError;
use crate::encryption::{
    EncryptionError, EncryptionHeader, FileCipher, FileKind, KeyFingerprint, Keys,
};
use crate::file_io::{at_path, read_into, read_range};

pub(super) const MAGIC: &[u8; 8] = b"quohist1";
const ENCRYPTED_MAGIC: &[u8; 8] = b"quohist2";
const MAGIC_BYTES: u64 = 8;

/// Size of a record's header: CRC32C, row length, Raft log index and history entry ID.
const HEADER_BYTES: usize = 4 + 4 + 8 + 8;
/// Maximum row size: enough for the largest content and its metadata.
const MAX_ROW_BYTES: u32 = 64 * 1024 * 1024;
/// Size of the reads that load a file. It fits in a CPU cache.
const READ_BYTES: usize = 128 * 1024;

/// The encryption of new history files.
#[derive(Debug, Clone, Default)]
pub(in crate::store) struct HistoryKeys {
    pub(in crate::store) keys: Keys,
    /// The key that encrypts new files, or `None` for plaintext.
    pub(in crate::store) key: Option<KeyFingerprint>,
}

/// Identifies a history file by its first bytes. Returns `None` for any other file, and otherwise
/// the file's key if it is encrypted.
#[must_use]
pub fn history_file_key(start: &[u8]) -> Option<Option<KeyFingerprint>> {
    Some(parse_file_header(start)?.map(|header| header.key))
}

fn parse_file_header(start: &[u8]) -> Option<Option<EncryptionHeader>> {
    if start.starts_with(MAGIC) {
        return Some(None);
    }
    EncryptionHeader::decode(start.strip_prefix(ENCRYPTED_MAGIC)?).map(Some)
}

/// An open history file.
#[derive(Debug)]
pub(in crate::store) struct HistoryFile {
    /// The file's sequence number, starting at 0.
    pub(super) number: u32,
    pub(super) file: File,
    pub(super) cipher: Option<FileCipher>,
    /// The offset of the first record, or 0 if the file's header is torn or corrupt.
    pub(super) first_record: u64,
}

impl HistoryFile {
    /// Writes the header of a new file.
    pub(super) fn create(file: File, number: u32, cipher: Option<FileCipher>) -> io::Result<Self> {
        let header = match &cipher {
            Some(cipher) => [ENCRYPTED_MAGIC.as_slice(), &cipher.header().encode()].concat(),
            None => MAGIC.to_vec(),
        };
        file.write_all_at(&header, 0)?;
        Ok(Self { number, file, cipher, first_record: header.len() as u64 })
    }

    /// Reads the header of an existing file.
    pub(super) fn open(
        file: File,
        number: u32,
        path: &Path,
        keys: &Keys,
    ) -> Result<Self, StorageError> {
        let encrypted_bytes = ENCRYPTED_MAGIC.len() + EncryptionHeader::BYTES;
        let (cipher, first_record) =
            match parse_file_header(&read_range(&file, 0, encrypted_bytes).map_err(at_path(path))?)
            {
                None => (None, 0),
                Some(None) => (None, MAGIC_BYTES),
                Some(Some(header)) => {
                    (Some(keys.open(FileKind::History, header, path)?), encrypted_bytes as u64)
                }
            };
        Ok(Self { number, file, cipher, first_record })
    }

    /// Returns the row of history entry `id` from the bytes that this file, at `path`, stores.
    pub(super) fn decrypt<'a>(
        &self,
        id: u64,
        stored: &'a [u8],
        path: &Path,
    ) -> Result<Cow<'a, [u8]>, EncryptionError> {
        match &self.cipher {
            Some(cipher) => Ok(cipher.decrypt(&id.to_be_bytes(), stored, path)?.into()),
            None => Ok(stored.into()),
        }
    }
}

/// The location of a record. It keeps the file open, so the record stays readable after the file is
/// unlinked.
#[derive(Debug, Clone)]
pub(in crate::store) struct RecordLocation {
    pub(super) file: Arc<HistoryFile>,
    offset: u32,
    pub(super) bytes: u32,
}

impl RecordLocation {
    /// Creates a location. The limit on the whole history keeps every file below 4 GiB.
    pub(super) fn new(file: &Arc<HistoryFile>, offset: u64, bytes: usize) -> io::Result<Self> {
        match (u32::try_from(offset), u32::try_from(bytes)) {
            (Ok(offset), Ok(bytes)) => Ok(Self { file: Arc::clone(file), offset, bytes }),
            _ => Err(io::Error::other("history file exceeds 4 GiB")),
        }
    }

    /// Reads the record's raw bytes without validating them.
    pub(in crate::store) fn read(&self) -> io::Result<Bytes> {
        let mut record = vec![0; self.bytes as usize];
        self.file.file.read_exact_at(&mut record, self.offset.into())?;
        Ok(record.into())
    }

    /// Validates and decrypts the raw bytes of this record, which belongs to history entry `id`.
    /// Returns `None` if they are corrupt.
    pub(in crate::store) fn decode(&self, id: u64, raw: &Bytes) -> Option<FileRecord> {
        let record = FileRecord::decode(raw).filter(|record| record.id == id)?;
        // The path only appears in the error, which is dropped.
        let row = match self.file.decrypt(id, &record.row, Path::new("")).ok()? {
            Cow::Borrowed(_) => record.row.clone(),
            Cow::Owned(row) => row.into(),
        };
        Some(FileRecord { id, index: record.index, row })
    }

    /// Returns this record for another file, whose cipher is `target`. A corrupt record stays
    /// corrupt, so that it does not prevent copying the others.
    pub(in crate::store) fn copy(&self, id: u64, target: Option<&FileCipher>) -> io::Result<Bytes> {
        let raw = self.read()?;
        if self.file.cipher.is_none() && target.is_none() {
            return Ok(raw);
        }
        match self.decode(id, &raw) {
            Some(record) => record.encode_for(target),
            // Write only a header with a wrong checksum, because the raw bytes may be plaintext.
            None => Ok(Bytes::from_static(&[0; HEADER_BYTES])),
        }
    }

    /// Overwrites the record's checksum.
    #[cfg(test)]
    pub(in crate::store) fn damage(&self) {
        std::os::unix::fs::FileExt::write_all_at(&self.file.file, b"oops", self.offset.into())
            .unwrap();
    }

    pub(super) fn end(&self) -> u64 {
        u64::from(self.offset) + u64::from(self.bytes)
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
    /// Encodes a history entry's record for a file with this cipher.
    pub(in crate::store) fn encode_for(mut self, cipher: Option<&FileCipher>) -> io::Result<Bytes> {
        if let Some(cipher) = cipher {
            self.row = cipher.encrypt(&self.id.to_be_bytes(), &self.row)?.into();
        }
        let mut record = Vec::with_capacity(HEADER_BYTES + self.row.len());
        Self::encode_with(self.id, self.index, &mut record, |out| {
            out.extend_from_slice(&self.row)
        })?;
        Ok(record.into())
    }

    /// Appends a record to `out`. `encode_row` appends the bytes that it stores.
    pub(in crate::store) fn encode_with(
        id: u64,
        index: u64,
        out: &mut Vec<u8>,
        encode_row: impl FnOnce(&mut Vec<u8>),
    ) -> io::Result<()> {
        let start = out.len();
        // Leave space for the checksum and the length.
        for field in [0, index, id] {
            out.extend_from_slice(&field.to_be_bytes());
        }
        encode_row(out);
        let length = u32::try_from(out.len() - start - HEADER_BYTES).unwrap_or(u32::MAX);
        if length <= MAX_ROW_BYTES
            && let Some((crc, covered)) = out.split_at_mut(start).1.split_first_chunk_mut()
            && let Some(length_field) = covered.first_chunk_mut()
        {
            *length_field = length.to_be_bytes();
            *crc = crc32c::crc32c(covered).to_be_bytes();
            return Ok(());
        }
        out.truncate(start);
        Err(io::Error::other("history entry exceeds the maximum row size"))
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

/// A record that passed its checksum.
pub(super) struct ScannedRecord<'a> {
    pub(super) id: u64,
    pub(super) location: RecordLocation,
    /// The row as the file stores it. Empty for a tombstone.
    pub(super) stored: &'a [u8],
}

/// Reads a history file's records in order. Stops at the first record above log index `applied`, at
/// a torn record, or at the end of the file.
pub(super) struct RecordReader {
    file: Arc<HistoryFile>,
    /// The offset just after the last record read.
    pub(super) offset: u64,
    applied: Option<u64>,
    buffer: Vec<u8>,
    /// The part of `buffer` that holds the bytes from `offset` on.
    unread: Range<usize>,
}

impl RecordReader {
    /// Starts reading at `offset`, which must be a record boundary.
    pub(super) fn open(file: Arc<HistoryFile>, offset: u64, applied: Option<u64>) -> Self {
        // Offset 0 marks a file without a valid header: it yields no records and needs truncation.
        let offset = if file.first_record > 0 { offset.max(file.first_record) } else { 0 };
        Self { file, offset, applied, buffer: Vec::new(), unread: 0..0 }
    }

    /// Reads ahead, if necessary, so that the next `bytes` are buffered unless the file ends first.
    fn fill(&mut self, bytes: usize) -> io::Result<()> {
        if self.unread.len() < bytes {
            self.buffer.resize(self.buffer.len().max(bytes).max(READ_BYTES), 0);
            self.unread = 0..read_into(&self.file.file, &mut self.buffer, self.offset)?;
        }
        Ok(())
    }

    pub(super) fn next(&mut self) -> io::Result<Option<ScannedRecord<'_>>> {
        if self.offset < MAGIC_BYTES {
            return Ok(None);
        }
        self.fill(HEADER_BYTES)?;
        let header = self.buffer.get(self.unread.clone()).and_then(<[u8]>::first_chunk);
        let Some(header) = header else { return Ok(None) };
        let HistoryRecordHeader { crc, length, index, id } = HistoryRecordHeader::decode(*header);
        if length > MAX_ROW_BYTES || Some(index) > self.applied {
            return Ok(None);
        }
        let bytes = HEADER_BYTES + length as usize;
        self.fill(bytes)?;
        let unread = self.buffer.get(self.unread.clone()).unwrap_or_default();
        let (Some(covered), Some(stored)) = (unread.get(4..bytes), unread.get(HEADER_BYTES..bytes))
        else {
            return Ok(None);
        };
        if crc32c::crc32c(covered) != crc {
            return Ok(None);
        }
        self.unread.start += bytes;
        let location = RecordLocation::new(&self.file, self.offset, bytes)?;
        self.offset = location.end();
        Ok(Some(ScannedRecord { id, location, stored }))
    }

    /// Returns whether the reader has stopped because the data ends, possibly within a record. Zeros
    /// may follow it, because ext4 can extend a file before it writes the content.
    pub(super) fn is_at_end(&self) -> io::Result<bool> {
        let header = self.buffer.get(self.unread.clone()).and_then(<[u8]>::first_chunk);
        let length = header.map_or(0, |header| HistoryRecordHeader::decode(*header).length);
        if length > MAX_ROW_BYTES {
            return Ok(false);
        }
        // Start at the record's last byte: if that was written, the record is damaged, not cut off.
        let mut offset = self.offset + HEADER_BYTES as u64 + u64::from(length) - 1;
        loop {
            let bytes = read_range(&self.file.file, offset, READ_BYTES)?;
            if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
                return Ok(bytes.is_empty());
            }
            offset += bytes.len() as u64;
        }
    }

    /// Returns whether the file has no magic number or has data after the last record read.
    pub(super) fn needs_truncation(&self) -> io::Result<bool> {
        Ok(self.offset < self.file.file.metadata()?.len().max(MAGIC_BYTES))
    }
}
