//! The places of an incremental snapshot's sections.
//!
//! ```text
//! stored:    rows | index | index length u64 | magic "QRTPARTS"   and one file HASH.part per part
//! received:  rows | part ... | index | index length u64 | magic "QRTPARTS"
//! ```
//!
//! `rows` has the state without its history, and each part has history rows. The header of the index
//! lists the other sections, and is readable without the encryption key. The index has one row for
//! each part, with its live entries. The file's length tells whether it contains its parts.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use prost::Message as _;

use super::corruption::SnapshotCorruption;
use super::section_reader::{SectionReader, corrupt};
use super::{BLOCK_BYTES, SectionId, SnapshotFileError, SnapshotFileHeader, Throttle};
use crate::encryption::Keys;
use crate::file_io::{read_into, retry_on_fd_exhaustion};
use crate::proto;

const TAIL_MAGIC: [u8; 8] = *b"QRTPARTS";
const TAIL_BYTES: u64 = 16;
const PART_SUFFIX: &str = ".part";

/// A range of bytes in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileExtent {
    /// The file.
    pub path: PathBuf,
    /// The offset of the first byte.
    pub offset: u64,
    /// The number of bytes.
    pub bytes: u64,
}

/// Returns the extents whose concatenation is the snapshot at `path` as one self-contained file. They
/// name every file that the snapshot needs. Reads only headers. Blocks.
///
/// # Errors
/// Returns [`SnapshotFileError`] if a header is unreadable, corrupt or from a newer release.
pub fn stored_extents(path: &Path) -> Result<Vec<FileExtent>, SnapshotFileError> {
    let file = open(path)?;
    let bytes = file.metadata().map_err(SnapshotFileError::io(path, "read"))?.len();
    let extent = |offset, bytes| FileExtent { path: path.to_owned(), offset, bytes };
    let layout = Layout::read_if_incremental(&file, path)?;
    let Some(layout) = layout.filter(|it| it.parts.iter().any(|part| part.path != path)) else {
        return Ok(vec![extent(0, bytes)]);
    };
    let mut extents = vec![extent(0, layout.rows.bytes)];
    let parts = layout.parts.into_iter();
    extents.extend(parts.map(|it| FileExtent { path: it.path, offset: 0, bytes: it.id.bytes }));
    extents.push(extent(layout.index_offset, layout.index_bytes + TAIL_BYTES));
    Ok(extents)
}

/// Returns whether a file name is that of a history part.
#[must_use]
pub fn is_part_name(name: &OsStr) -> bool {
    let hash = name.to_str().and_then(|name| name.strip_suffix(PART_SUFFIX));
    hash.is_some_and(|hash| hash.len() == 32 && hash.bytes().all(|it| it.is_ascii_hexdigit()))
}

pub(super) fn open(path: &Path) -> Result<File, SnapshotFileError> {
    retry_on_fd_exhaustion(|| File::open(path)).map_err(SnapshotFileError::io(path, "open"))
}

/// Returns the bytes that follow an index of this size.
pub(super) fn tail(index_bytes: u64) -> Vec<u8> {
    [index_bytes.to_le_bytes(), TAIL_MAGIC].concat()
}

impl SectionId {
    pub(super) fn to_wire(self) -> proto::SnapshotSection {
        proto::SnapshotSection { hash: self.hash.to_vec().into(), bytes: self.bytes, crc: self.crc }
    }

    fn from_wire(wire: &proto::SnapshotSection) -> Option<Self> {
        Some(Self { hash: (*wire.hash).try_into().ok()?, bytes: wire.bytes, crc: wire.crc })
    }

    /// Returns the path of this part, if the snapshot at `snapshot` does not contain it.
    pub(super) fn part_path(self, snapshot: &Path) -> PathBuf {
        snapshot.with_file_name(format!("{:032x}{PART_SUFFIX}", u128::from_be_bytes(self.hash)))
    }
}

/// The place of a part: its own file, or a range of a received snapshot.
#[derive(Debug, Clone)]
pub(super) struct PartPlace {
    pub(super) id: SectionId,
    pub(super) path: PathBuf,
    pub(super) offset: u64,
}

impl PartPlace {
    /// Returns a reader of this part's bytes in its open `file`.
    pub(super) const fn reader<'a>(&self, file: &'a File) -> RangeReader<'a> {
        RangeReader { file, offset: self.offset, remaining: self.id.bytes }
    }
}

/// The sections of one incremental snapshot.
pub(super) struct Layout<'a> {
    file: &'a File,
    path: &'a Path,
    header: SnapshotFileHeader,
    rows: SectionId,
    pub(super) parts: Vec<PartPlace>,
    index_offset: u64,
    index_bytes: u64,
}

impl<'a> Layout<'a> {
    /// Reads the layout of a file that may consist of a single section.
    pub(super) fn read_if_incremental(
        file: &'a File,
        path: &'a Path,
    ) -> Result<Option<Self>, SnapshotFileError> {
        let source = RangeReader { file, offset: 0, remaining: u64::MAX };
        let header = SectionReader::new(source, path, 0)?.read_headers()?.header;
        header.is_incremental.then(|| Self::read(file, path, header)).transpose()
    }

    /// Reads the layout of the incremental snapshot that starts with `header`.
    pub(super) fn read(
        file: &'a File,
        path: &'a Path,
        header: SnapshotFileHeader,
    ) -> Result<Self, SnapshotFileError> {
        let file_bytes = file.metadata().map_err(SnapshotFileError::io(path, "read"))?.len();
        let tail_offset = file_bytes.saturating_sub(TAIL_BYTES);
        let invalid = || corrupt(path, tail_offset, SnapshotCorruption::InvalidIndex);
        let mut tail = [[0; 8]; 2];
        read_into(file, tail.as_flattened_mut(), tail_offset)
            .map_err(SnapshotFileError::io(path, "read"))?;
        let [index_bytes, TAIL_MAGIC] = tail else { return Err(invalid()) };
        let index_bytes = u64::from_le_bytes(index_bytes);
        let index_offset = tail_offset.checked_sub(index_bytes).ok_or_else(invalid)?;

        let source = RangeReader { file, offset: index_offset, remaining: index_bytes };
        let data = SectionReader::new(source, path, index_offset)?.read_headers()?.data;
        let listed = proto::SnapshotHeader::decode(data).map_err(|_| invalid())?.sections;
        let listed: Option<Vec<_>> = listed.iter().map(SectionId::from_wire).collect();
        let (&rows, parts) = listed.as_ref().and_then(|it| it.split_first()).ok_or_else(invalid)?;
        let total = parts.iter().try_fold(rows.bytes, |sum, part| sum.checked_add(part.bytes));
        let contains_parts = total.ok_or_else(invalid)? == index_offset;
        if !contains_parts && rows.bytes != index_offset {
            return Err(invalid());
        }
        let mut end = rows.bytes;
        let place = |&id: &SectionId| {
            end += id.bytes;
            if contains_parts {
                PartPlace { id, path: path.to_owned(), offset: end - id.bytes }
            } else {
                PartPlace { id, path: id.part_path(path), offset: 0 }
            }
        };
        let parts = parts.iter().map(place).collect();
        Ok(Self { file, path, header, rows, parts, index_offset, index_bytes })
    }

    /// Returns the size of the snapshot with its parts.
    pub(super) fn total_bytes(&self) -> u64 {
        let sections = self.parts.iter().map(|part| part.id.bytes).sum::<u64>() + self.rows.bytes;
        sections.saturating_add(self.index_bytes + TAIL_BYTES)
    }

    /// Checks that the index lists the first section, which was read as `found`.
    pub(super) fn check_rows(&self, found: SectionId) -> Result<(), SnapshotFileError> {
        let unlisted = || corrupt(self.path, 0, SnapshotCorruption::UnlistedSection);
        (found == self.rows).then_some(()).ok_or_else(unlisted)
    }

    fn index_reader(&self) -> Result<SectionReader<'a, RangeReader<'a>>, SnapshotFileError> {
        let offset = self.index_offset;
        let source = RangeReader { file: self.file, offset, remaining: self.index_bytes };
        SectionReader::new(source, self.path, offset)
    }

    /// Reads the headers of a section. Another key would let a plaintext section replace it.
    pub(super) fn unlock(
        &self,
        reader: &mut SectionReader<'_, impl Read>,
        keys: &Keys,
    ) -> Result<(), SnapshotFileError> {
        let has_same_key = reader.unlock(keys)?.key == self.header.key;
        has_same_key
            .then_some(())
            .ok_or_else(|| reader.corrupt(SnapshotCorruption::UnlistedSection))
    }

    /// Reads the live entries of each part.
    pub(super) fn read_index(
        &self,
        keys: &Keys,
    ) -> Result<Vec<proto::PartEntries>, SnapshotFileError> {
        let mut reader = self.index_reader()?;
        self.unlock(&mut reader, keys)?;
        let mut index = Vec::new();
        reader.read_rows(|row| {
            let entries = proto::PartEntries::decode(row);
            index.push(entries.map_err(|_| SnapshotCorruption::InvalidIndex)?);
            Ok(())
        })?;
        reader.expect_end()?;
        if index.len() != self.parts.len() {
            return Err(reader.corrupt(SnapshotCorruption::InvalidIndex));
        }
        Ok(index)
    }

    /// Verifies the checksums of the index, without decrypting it.
    pub(super) fn skip_index(&self) -> Result<(), SnapshotFileError> {
        let mut reader = self.index_reader()?;
        reader.read_headers()?;
        reader.skip_rows()?;
        reader.expect_end()
    }

    /// Passes a part to `read`, and checks that the result is the listed section.
    pub(super) fn read_part(
        &self,
        part: &PartPlace,
        throttle: Throttle<'_>,
        read: impl FnOnce(&mut SectionReader<'_, &mut dyn Read>) -> Result<SectionId, SnapshotFileError>,
    ) -> Result<(), SnapshotFileError> {
        let opened = (part.path != self.path).then(|| self.open_part(part)).transpose()?;
        let source = part.reader(opened.as_ref().unwrap_or(self.file));
        let source: &mut dyn Read = &mut ThrottledReader::new(source, throttle);
        let found = read(&mut SectionReader::new(source, &part.path, part.offset)?)?;
        let unlisted = || corrupt(&part.path, part.offset, SnapshotCorruption::UnlistedSection);
        (found == part.id).then_some(()).ok_or_else(unlisted)
    }

    fn open_part(&self, part: &PartPlace) -> Result<File, SnapshotFileError> {
        match open(&part.path) {
            Err(SnapshotFileError::Io { source, .. })
                if source.kind() == io::ErrorKind::NotFound =>
            {
                let path = self.path.to_owned();
                Err(SnapshotFileError::MissingPart { path, part: part.path.clone() })
            }
            opened => opened,
        }
    }
}

/// A reader of a range of a file. It does not move the file's cursor.
pub(super) struct RangeReader<'a> {
    file: &'a File,
    offset: u64,
    remaining: u64,
}

impl Read for RangeReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = usize::try_from(self.remaining).unwrap_or(usize::MAX).min(buffer.len());
        let read = read_into(self.file, buffer.split_at_mut(length).0, self.offset)?;
        self.offset += read as u64;
        self.remaining -= read as u64;
        Ok(read)
    }
}

/// A reader that calls a throttle after each MiB.
pub(super) struct ThrottledReader<'a, R> {
    source: R,
    throttle: Throttle<'a>,
    /// Bytes read since the last call to `throttle`.
    bytes: usize,
}

impl<'a, R> ThrottledReader<'a, R> {
    pub(super) fn new(source: R, throttle: Throttle<'a>) -> Self {
        Self { source, throttle, bytes: 0 }
    }
}

impl<R: Read> Read for ThrottledReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes >= BLOCK_BYTES {
            (self.throttle)(std::mem::take(&mut self.bytes))?;
        }
        let read = self.source.read(buffer)?;
        self.bytes += read;
        Ok(read)
    }
}
