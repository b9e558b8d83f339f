//! Segment files: their names, header format and preallocation.
//!
//! ```text
//! magic 8 | format version u32 | sequence u64 | first index u64 | salt u64 | facts u32 | crc32c u32
//! ```
//! `facts` is the size of the state records after the header (`SegmentHeader::state_bytes`). The
//! file name also contains the sequence number. A file gets its `.seg` name only after its header
//! is durable, so a `.seg` file without a valid header is corrupt.
//!
//! An encrypted segment has format version 2, and an encryption header after this header.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Buf;
use quorate_core::encryption::{EncryptionHeader, KeyFingerprint};
use quorate_core::file_io::read_range;

use super::LogError;
use super::corruption::LogCorruption;
use super::disk::{LogDisk, is_resource_exhausted};
use super::record;
use super::segment_encryption::SegmentEncryption;
use super::zero_fill;
use crate::types::LogIndex;

/// Size of the header at the start of a segment file.
pub(super) const HEADER_BYTES: usize = 44;

const MAGIC: &[u8; 8] = b"QRTRLOG\0";
const FORMAT_VERSION: u32 = 1;
const ENCRYPTED_FORMAT_VERSION: u32 = 2;
const CHECKED_BYTES: usize = HEADER_BYTES - 4;
const EXTENSION: &str = "seg";
const TEMP_EXTENSION: &str = "tmp";

/// An open segment, shared by the writer and the readers.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) file: Arc<File>,
    pub(super) path: PathBuf,
    pub(super) header: SegmentHeader,
    /// The seed of the record checksums.
    pub(super) seed: u32,
    pub(super) encryption: SegmentEncryption,
}

impl Segment {
    /// Creates a segment from an open file and its header.
    pub(super) fn new(
        file: Arc<File>,
        path: PathBuf,
        header: SegmentHeader,
        encryption: SegmentEncryption,
    ) -> Self {
        let seed = record::seed(header.sequence, header.salt);
        Self { file, path, header, seed, encryption }
    }

    /// Returns the segment's key, or `None` if it is not encrypted.
    pub(super) fn key(&self) -> Option<&KeyFingerprint> {
        self.encryption.header().map(|header| &header.key)
    }

    /// Returns the offset of the first record.
    pub(super) fn first_record(&self) -> u64 {
        let encryption = if self.key().is_some() { EncryptionHeader::BYTES } else { 0 };
        (HEADER_BYTES + encryption) as u64
    }

    /// Encodes the bytes that precede the first record.
    pub(super) fn header_bytes(&self) -> Vec<u8> {
        match self.encryption.header() {
            Some(encryption) => {
                [self.header.encode(ENCRYPTED_FORMAT_VERSION), encryption.encode()].concat()
            }
            None => self.header.bytes(),
        }
    }

    /// Opens a segment and checks its header. An encrypted segment is still locked.
    ///
    /// # Errors
    /// [`LogError::Io`], [`LogError::Corrupt`], [`LogError::NewerFormat`].
    pub(super) fn open(path: &Path, sequence: u64, writable: bool) -> Result<Self, LogError> {
        let file = OpenOptions::new()
            .read(true)
            .write(writable)
            .open(path)
            .map_err(|e| LogError::io(path, "open", e))?;
        let start = read_range(&file, 0, HEADER_BYTES + EncryptionHeader::BYTES)
            .map_err(|e| LogError::io(path, "read", e))?;
        let (header, encryption) = SegmentHeader::parse(&start, path)?;
        if header.sequence != sequence {
            return Err(LogError::corrupt(path, 12, LogCorruption::SequenceMismatch));
        }
        let encryption = encryption.map_or(SegmentEncryption::Plaintext, SegmentEncryption::Locked);
        Ok(Self::new(Arc::new(file), path.to_owned(), header, encryption))
    }
}

/// Identifies a segment by its first bytes. Returns `None` for any other file, and otherwise the
/// segment's key if it is encrypted.
pub(crate) fn segment_file_key(start: &[u8]) -> Option<Option<KeyFingerprint>> {
    let (_, encryption) = SegmentHeader::parse(start, Path::new("")).ok()?;
    Some(encryption.map(|header| header.key))
}

/// The header of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    /// The segment number, one more than that of the previous segment.
    pub(super) sequence: u64,
    /// The next log index at the time that the segment was started.
    pub(super) first_index: LogIndex,
    /// A random checksum salt, so that clients cannot forge a record of this segment.
    pub(super) salt: u64,
    /// Total size of the vote, commit and purge records that directly follow the segment header.
    /// They are synced before the file gets its `.seg` name, so they cannot be torn.
    pub(super) state_bytes: u32,
}

impl SegmentHeader {
    /// Creates a header with a new salt.
    ///
    /// # Errors
    /// Fails if the system's random number generator is unavailable.
    pub(super) fn new(
        disk: &LogDisk,
        sequence: u64,
        first_index: LogIndex,
        state_bytes: u32,
    ) -> io::Result<Self> {
        let salt = disk.host.random()?;
        Ok(Self { sequence, first_index, salt, state_bytes })
    }

    /// Encodes the header of an unencrypted segment.
    pub(super) fn bytes(&self) -> Vec<u8> {
        self.encode(FORMAT_VERSION)
    }

    fn encode(&self, version: u32) -> Vec<u8> {
        let Self { sequence, first_index, salt, state_bytes } = self;
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&version.to_le_bytes());
        bytes.extend_from_slice(&sequence.to_le_bytes());
        bytes.extend_from_slice(&first_index.to_le_bytes());
        bytes.extend_from_slice(&salt.to_le_bytes());
        bytes.extend_from_slice(&state_bytes.to_le_bytes());
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the headers at the start of a segment. Later format versions must keep the layout of
    /// the first, so that this release can distinguish a newer segment from a corrupt one.
    fn parse(start: &[u8], path: &Path) -> Result<(Self, Option<EncryptionHeader>), LogError> {
        let corrupt = |offset, reason| LogError::corrupt(path, offset, reason);
        let (bytes, after) = start
            .split_at_checked(HEADER_BYTES)
            .ok_or_else(|| corrupt(0, LogCorruption::MissingSegmentHeader))?;
        let (checked, mut crc) = bytes.split_at(CHECKED_BYTES);
        if crc.try_get_u32_le() != Ok(crc32c::crc32c(checked)) {
            return Err(corrupt(0, LogCorruption::SegmentHeaderChecksum));
        }
        let (magic, mut rest) = checked.split_at(MAGIC.len());
        if magic != MAGIC {
            return Err(corrupt(0, LogCorruption::NotASegment));
        }
        let short = |_| corrupt(0, LogCorruption::TruncatedSegmentHeader);
        let encryption = match rest.try_get_u32_le().map_err(short)? {
            FORMAT_VERSION => None,
            ENCRYPTED_FORMAT_VERSION => {
                let invalid =
                    || corrupt(HEADER_BYTES as u64, LogCorruption::InvalidEncryptionHeader);
                Some(EncryptionHeader::decode(after).ok_or_else(invalid)?)
            }
            0 => return Err(corrupt(8, LogCorruption::InvalidVersion)),
            version => return Err(LogError::NewerFormat { path: path.to_owned(), version }),
        };
        let header = Self {
            sequence: rest.try_get_u64_le().map_err(short)?,
            first_index: rest.try_get_u64_le().map_err(short)?,
            salt: rest.try_get_u64_le().map_err(short)?,
            state_bytes: rest.try_get_u32_le().map_err(short)?,
        };
        Ok((header, encryption))
    }
}

/// A preallocated file that reads as zeros, and is not yet a segment.
#[derive(Debug)]
pub(super) struct PreallocatedFile {
    pub(super) file: Arc<File>,
    /// The temporary path.
    pub(super) path: PathBuf,
    /// The sequence number that the segment will have.
    pub(super) sequence: u64,
    /// The file size.
    pub(super) bytes: u64,
    /// Whether the space is only reserved, and [`Self::fill`] has not run.
    pub(super) needs_fill: bool,
    /// The number of zeros that have been written. The rest of the file is only reserved.
    pub(super) filled_bytes: u64,
}

impl PreallocatedFile {
    /// Creates and syncs a file that reads as zeros. Writes the zeros only if the file system cannot
    /// reserve the space otherwise.
    ///
    /// # Errors
    /// Returns the file system's error, or `Interrupted` if `should_continue` returns false. The file is then
    /// removed.
    pub(super) fn create(
        disk: &LogDisk,
        dir: &Path,
        sequence: u64,
        bytes: u64,
        should_continue: impl Fn() -> bool,
    ) -> io::Result<Self> {
        let path = dir.join(format!("{sequence:08}.{TEMP_EXTENSION}"));
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&path)?;
        disk.host.created(&path);
        let needs_fill = disk.reserve(&file, bytes);
        let allocated = if needs_fill {
            disk.host.sync(&file)
        } else {
            zero(disk, &file, 0, bytes, should_continue)
        };
        let filled_bytes = if needs_fill { 0 } else { bytes };
        match allocated {
            Ok(()) => {
                Ok(Self { file: Arc::new(file), path, sequence, bytes, needs_fill, filled_bytes })
            }
            Err(error) => {
                // Remove the partial file, so that it takes no space on a disk that may be full.
                disk.host.remove(&path)?;
                Err(error)
            }
        }
    }

    /// Writes the zeros of a reserved file, so that overwriting them needs no journal commit. Ends
    /// early if `should_continue` returns false or the disk is full, which only slows later fsyncs.
    ///
    /// # Errors
    /// Returns any other error of the file system.
    pub(super) fn fill(
        self,
        disk: &LogDisk,
        should_continue: impl Fn() -> bool,
    ) -> io::Result<Self> {
        let mut filled_bytes = self.filled_bytes;
        while filled_bytes < self.bytes && should_continue() {
            let end = self.bytes.min(filled_bytes + u64::from(zero_fill::CHUNK_BYTES));
            match zero(disk, &self.file, filled_bytes, end, || true) {
                Ok(()) => filled_bytes = end,
                Err(error) if is_resource_exhausted(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(Self { needs_fill: false, filled_bytes, ..self })
    }

    /// Returns the path that the file will have as a segment.
    pub(super) fn final_path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{:08}.{EXTENSION}", self.sequence))
    }
}

/// Writes zeros from offset `start` to `end`. Syncs after each MiB, so that an fsync of the log
/// never has to wait for all of the zeros.
///
/// # Errors
/// Returns the file system's error, or `Interrupted` if `should_continue` returns false.
pub(super) fn zero(
    disk: &LogDisk,
    file: &File,
    start: u64,
    end: u64,
    should_continue: impl Fn() -> bool,
) -> io::Result<()> {
    let mut offset = start;
    while offset < end {
        if !should_continue() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let chunk_end = end.min(offset + u64::from(zero_fill::CHUNK_BYTES));
        disk.write_zeros(file, offset..chunk_end)?;
        disk.host.sync(file)?;
        offset = chunk_end;
    }
    Ok(())
}

/// Lists the segment files of a directory with their sequence numbers, oldest first.
///
/// # Errors
/// [`LogError::Io`], or [`LogError::Corrupt`] if a segment is missing.
pub(super) fn list(dir: &Path) -> Result<Vec<(u64, PathBuf)>, LogError> {
    let mut found = Vec::new();
    for path in paths(dir)? {
        let sequence = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        let sequence =
            sequence.ok_or_else(|| LogError::corrupt(&path, 0, LogCorruption::InvalidFileName))?;
        found.push((sequence, path));
    }
    found.sort_unstable();
    for pair in found.windows(2) {
        if let [(before, _), (after, path)] = pair
            && *after != before + 1
        {
            return Err(LogError::corrupt(path, 0, LogCorruption::PreviousSegmentMissing));
        }
    }
    Ok(found)
}

/// Returns the paths of the segment files of a directory, sorted by name.
pub(super) fn paths(dir: &Path) -> Result<Vec<PathBuf>, LogError> {
    let mut paths = files(dir)?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == EXTENSION));
    paths.sort_unstable();
    Ok(paths)
}

/// Returns the total size of the segment files of a directory.
pub(super) fn disk_bytes(dir: &Path) -> Result<i64, LogError> {
    let mut bytes = 0;
    for (_, path) in list(dir)? {
        let metadata = fs::metadata(&path).map_err(|e| LogError::io(&path, "stat", e))?;
        bytes += i64::try_from(metadata.len()).unwrap_or(i64::MAX);
    }
    Ok(bytes)
}

/// Removes the preallocated files that an earlier process left behind.
///
/// # Errors
/// [`LogError::Io`] if a file operation fails.
pub(super) fn remove_preallocated(disk: &LogDisk, dir: &Path) -> Result<(), LogError> {
    for path in files(dir)? {
        if path.extension().is_some_and(|extension| extension == TEMP_EXTENSION) {
            disk.host.remove(&path).map_err(|e| LogError::io(&path, "remove", e))?;
        }
    }
    Ok(())
}

fn files(dir: &Path) -> Result<Vec<PathBuf>, LogError> {
    let wrap = |e| LogError::io(dir, "list", e);
    let entries = fs::read_dir(dir).map_err(wrap)?;
    entries.map(|entry| entry.map(|entry| entry.path()).map_err(wrap)).collect()
}
