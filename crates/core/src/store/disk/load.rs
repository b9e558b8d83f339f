//! Loads the sled directory at startup.
//!
//! The scan copies one range of entries (a slice) at a time, and closes sled before adding the
//! slice to the state. Closing frees sled's cache, which evicts nothing until a cache shard has had
//! 64 accesses, regardless of its capacity. A single scan touches each page once, so it would keep
//! the entire directory in memory. It would also allocate the long-lived state between cache pages,
//! and so fragment the heap.

use std::fs;
use std::ops::{Bound, Range};
use std::path::Path;

use bytes::Bytes;

use super::row_cipher::RowCipher;
use super::rows::{self, Body, EntryValue, FORMAT_KEY, HEADER_KEY, HeaderRow, Totals};
use super::sled_tree::{decode_applied_index, open_db, read_header};
use super::{DiskOptions, StorageError, history};
use crate::store::{State, StateBuilder};

/// Minimum and maximum number of bytes copied out of sled each time that it is opened (one slice).
const SLICE_BYTES: (u64, u64) = (8 * 1024 * 1024, 64 * 1024 * 1024);
/// Number of slices in which a directory is read, unless `SLICE_BYTES` limits their size.
const SLICES: u64 = 16;

/// Loads the state from a directory.
pub(super) fn read(dir: &Path, options: &DiskOptions) -> Result<State, StorageError> {
    let (min_bytes, max_bytes) = SLICE_BYTES;
    let slice = fs::metadata(dir.join("db"))?.len() / SLICES;
    read_sliced(dir, options, slice.clamp(min_bytes, max_bytes))
}

pub(super) fn read_sliced(
    dir: &Path,
    options: &DiskOptions,
    slice: u64,
) -> Result<State, StorageError> {
    let db = open_db(dir, options)?;
    let HeaderRow { totals: expected, header } = read_header(&db)?;
    let cipher = RowCipher::open(&db, dir, &options.keys)?;
    drop(db);
    let mut scan = Scan { dir, options, slice, current: Slice::default(), next: 0, is_last: false };
    let mut builder = StateBuilder::default();
    let mut totals = Totals::default();
    let mut key = Vec::new();
    while let Some((found, value)) = scan.next()? {
        found.clone_into(&mut key);
        if *key == *FORMAT_KEY || *key == *HEADER_KEY || cipher.is_metadata(&key) {
            continue;
        }
        if rows::is_unescaped(&key) {
            // An earlier release wrote this key without escaping it. Updates would go to the
            // escaped key and leave this entry stale, so fail and let the store be rebuilt.
            return Err(StorageError::UnescapedKey);
        }
        let EntryValue { crc, body } = EntryValue::decode(value)?;
        let row = match body {
            Body::Inline(row) => Bytes::copy_from_slice(row),
            Body::Chunked { length, chunks } => join_chunks(&mut scan, &key, length, chunks)?,
        };
        if crc != rows::entry_crc(&key, &row) {
            return Err(StorageError::Malformed("entry checksum"));
        }
        totals.add(&key, crc);
        builder.row(cipher.decrypt(&key, row, dir)?)?;
    }
    if totals != expected {
        return Err(StorageError::Malformed("totals"));
    }
    for entry in history::read(dir, decode_applied_index(&header)?, &options.keys)?.into_values() {
        builder.history(entry);
    }
    Ok(builder.finish(&header)?)
}

/// Reassembles a large row from the chunks that follow sled key `entry`. Allocates for the data
/// actually read, not for the unverified `length`.
fn join_chunks(
    scan: &mut Scan<'_>,
    entry: &[u8],
    length: u32,
    chunks: u32,
) -> Result<Bytes, StorageError> {
    let mut row = Vec::new();
    for index in 0..chunks {
        let (key, value) = scan.next()?.ok_or(StorageError::Malformed("chunk"))?;
        if *key != *rows::chunk_key(entry, index) {
            return Err(StorageError::Malformed("chunk"));
        }
        row.extend_from_slice(value);
    }
    if u32::try_from(row.len()) != Ok(length) {
        return Err(StorageError::Malformed("chunk length"));
    }
    Ok(row.into())
}

/// A key and its value.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// A range of consecutive sled entries, copied into one buffer.
#[derive(Default)]
struct Slice {
    bytes: Vec<u8>,
    /// The ranges of each key and value within `bytes`.
    entries: Vec<(Range<usize>, Range<usize>)>,
}

impl Slice {
    fn put(&mut self, bytes: &[u8]) -> Range<usize> {
        let begin = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        begin..self.bytes.len()
    }

    fn get(&self, index: usize) -> Option<Pair<'_>> {
        let (key, value) = self.entries.get(index)?;
        Some((self.bytes.get(key.clone())?, self.bytes.get(value.clone())?))
    }
}

/// A cursor over all sled entries in key order. It reopens sled for each slice.
struct Scan<'a> {
    dir: &'a Path,
    options: &'a DiskOptions,
    slice: u64,
    current: Slice,
    next: usize,
    is_last: bool,
}

impl Scan<'_> {
    fn next(&mut self) -> Result<Option<Pair<'_>>, StorageError> {
        if self.next == self.current.entries.len() && !self.is_last {
            self.read_slice()?;
        }
        self.next += 1;
        Ok(self.current.get(self.next - 1))
    }

    fn read_slice(&mut self) -> Result<(), StorageError> {
        let last =
            self.current.entries.len().checked_sub(1).and_then(|last| self.current.get(last));
        // Resume after the last key read. The first slice starts after the empty key, which sorts
        // first and is unused.
        let last = last.map(|(key, _)| key.to_vec()).unwrap_or_default();
        self.current = Slice::default();
        self.next = 0;
        let db = open_db(self.dir, self.options)?;
        for entry in db.range::<&[u8], _>((Bound::Excluded(last.as_slice()), Bound::Unbounded)) {
            let (key, value) = entry?;
            let (key, value) = (self.current.put(&key), self.current.put(&value));
            self.current.entries.push((key, value));
            if self.current.bytes.len() as u64 >= self.slice {
                return Ok(());
            }
        }
        self.is_last = true;
        Ok(())
    }
}
