//! One record, or its removal, as it lies in a history file: `crc32c | length | log index | id | row`,
//! with an empty row for a removal.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;

use super::super::Fault;

pub(super) const MAGIC: &[u8; 8] = b"quohist1";
pub(super) const MAGIC_BYTES: u64 = 8;

/// crc32c, length of the row, log index, id.
const HEAD: usize = 4 + 4 + 8 + 8;
/// Longest row: a content of its greatest size, and its fields.
const MAX_ROW_BYTES: u32 = 64 * 1024 * 1024;

/// An open history file.
#[derive(Debug)]
pub(in crate::store) struct PastFile {
    /// From 0, in the order in which they are made.
    pub(super) number: u32,
    pub(super) file: File,
}

/// Where a record's part lies. The file is there as long as a place in it is, though it may have lost
/// its name.
#[derive(Debug, Clone)]
pub(in crate::store) struct PartPlace {
    pub(super) file: Arc<PastFile>,
    pub(super) offset: u64,
    pub(super) bytes: u32,
}

impl PartPlace {
    /// The part's bytes, whatever they are.
    pub(in crate::store) fn read(&self) -> io::Result<Bytes> {
        let mut part = vec![0; self.bytes as usize];
        self.file.file.read_exact_at(&mut part, self.offset)?;
        Ok(part.into())
    }

    pub(super) fn end(&self) -> u64 {
        self.offset + u64::from(self.bytes)
    }
}

/// What a part says.
pub(in crate::store) struct Part {
    pub(in crate::store) id: u64,
    /// Of a log entry that the state with the record includes.
    pub(in crate::store) index: u64,
    pub(in crate::store) row: Bytes,
}

/// What stands before a row.
struct PartHead {
    crc: u32,
    length: u32,
    index: u64,
    id: u64,
}

impl PartHead {
    fn decode(head: [u8; HEAD]) -> Self {
        let [c0, c1, c2, c3, l0, l1, l2, l3, rest @ ..] = head;
        let [i0, i1, i2, i3, i4, i5, i6, i7, id @ ..] = rest;
        Self {
            crc: u32::from_be_bytes([c0, c1, c2, c3]),
            length: u32::from_be_bytes([l0, l1, l2, l3]),
            index: u64::from_be_bytes([i0, i1, i2, i3, i4, i5, i6, i7]),
            id: u64::from_be_bytes(id),
        }
    }
}

impl Part {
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

    /// `None` when it is not as it was written.
    pub(in crate::store) fn decode(part: &Bytes) -> Option<Self> {
        let PartHead { crc, length, index, id } = PartHead::decode(*part.first_chunk()?);
        let (_, covered) = part.split_at_checked(4)?;
        let is_whole = part.len() == HEAD + length as usize && crc == crc32c::crc32c(covered);
        is_whole.then(|| Self { id, index, row: part.slice(HEAD..) })
    }
}

/// Reads on from an offset, with no handle of its own.
struct Rest {
    file: Arc<PastFile>,
    offset: u64,
}

impl Read for Rest {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

/// Reads the parts of a file up to a log index, a torn one, or the end.
pub(super) struct Parts {
    pub(super) file: Arc<PastFile>,
    source: BufReader<Rest>,
    /// Behind the last part that was read.
    pub(super) offset: u64,
    applied: Option<u64>,
}

impl Parts {
    /// Begins at an offset where a part does.
    pub(super) fn open(
        file: Arc<PastFile>,
        offset: u64,
        applied: Option<u64>,
    ) -> Result<Self, Fault> {
        let mut magic = [0; MAGIC.len()];
        let is_begun = is_whole(file.file.read_exact_at(&mut magic, 0))? && magic == *MAGIC;
        // Not even begun: nothing is read, and all of it is cut off.
        let offset = if is_begun { offset.max(MAGIC_BYTES) } else { 0 };
        let rest = Rest { file: Arc::clone(&file), offset };
        let source = BufReader::with_capacity(1024 * 1024, rest);
        Ok(Self { file, source, offset, applied })
    }

    pub(super) fn next(&mut self) -> Result<Option<(Part, PartPlace)>, Fault> {
        let mut head = [0; HEAD];
        if self.offset < MAGIC_BYTES || !is_whole(self.source.read_exact(&mut head))? {
            return Ok(None);
        }
        let PartHead { length, index, .. } = PartHead::decode(head);
        if length > MAX_ROW_BYTES || Some(index) > self.applied {
            return Ok(None);
        }
        let mut part = vec![0; HEAD + length as usize];
        let (first, row) = part.split_at_mut(HEAD);
        first.copy_from_slice(&head);
        if !is_whole(self.source.read_exact(row))? {
            return Ok(None);
        }
        let bytes = u32::try_from(part.len()).map_err(|_| Fault::Malformed("history part"))?;
        let Some(part) = Part::decode(&part.into()) else { return Ok(None) };
        let place = PartPlace { file: Arc::clone(&self.file), offset: self.offset, bytes };
        self.offset = place.end();
        Ok(Some((part, place)))
    }

    /// Whether something is left behind the last part that was read.
    pub(super) fn is_cut(&self) -> io::Result<bool> {
        Ok(self.offset < self.file.file.metadata()?.len().max(MAGIC_BYTES))
    }
}

/// Whether as much was there as was asked for.
fn is_whole(read: io::Result<()>) -> io::Result<bool> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}
