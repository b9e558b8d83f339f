//! Loads the sled directory at startup. One thread scans sled, another loads the history, and the
//! calling thread builds the rest of the state from sled's entries and the row files.

use std::borrow::Cow;
use std::fs;
use std::path::Path;
use std::thread;

use super::row_cipher::RowCipher;
use super::row_files::{self, RowReader};
use super::rows::{
    self, Body, EXTENT_KEY, EntryValue, FORMAT_KEY, HEADER_KEY, HeaderRow, RowExtent, RowLocation,
    Totals,
};
use super::scan::{Scan, Slices};
use super::sled_db::{decode_header, open_db, read_extent, read_header};
use super::{DiskOptions, StorageError, history};
use crate::store::{State, StateBuilder};

/// Minimum number of bytes read from sled each time that it is opened (one slice).
const MIN_SLICE_BYTES: u64 = 8 * 1024 * 1024;
/// A large directory is read in slices of at least this fraction of its size.
const MIN_SLICE_FRACTION: u64 = 8;

/// Loads the state from a directory.
pub(super) fn read(dir: &Path, options: &DiskOptions) -> Result<State, StorageError> {
    // About a third of sled's file is garbage.
    let unread_bytes = fs::metadata(dir.join("db"))?.len() / 3 * 2;
    let min_bytes = MIN_SLICE_BYTES.max(unread_bytes / MIN_SLICE_FRACTION);
    read_sliced(dir, options, Slices { unread_bytes, min_bytes })
}

pub(super) fn read_sliced(
    dir: &Path,
    options: &DiskOptions,
    slices: Slices,
) -> Result<State, StorageError> {
    let db = open_db(dir, options)?;
    let HeaderRow { totals: expected, header } = read_header(&db)?;
    let cipher = RowCipher::open(&db, dir, &options.keys)?;
    let extent = read_extent(&db)?;
    let mut builder = StateBuilder::default();
    let mut add_row = |key: &[u8], row: &[u8]| Ok(builder.row(cipher.decrypt(key, row, dir)?)?);
    let history = thread::scope(|scope| {
        let history = thread::Builder::new()
            .name("store-history".to_owned())
            .spawn_scoped(scope, || read_history(dir, &header, options))?;
        let scan = Scan::start(scope, db, dir, options, slices)?;
        let (totals, in_files) = read_entries(scan, &cipher, &mut add_row)?;
        if totals != expected {
            return Err(StorageError::Malformed("totals"));
        }
        read_row_files(dir, extent, in_files, &mut add_row)?;
        history.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    builder.merge_history(history.builder);
    // sled syncs more often than the history files, so a power loss cuts off their last records.
    // Those are new entries, or the tombstones of old ones.
    let expected = decode_header(&header)?;
    let lacks_records =
        history.newest_id < expected.last_history || builder.extra_count() > expected.extra_count;
    let lacks_tail = history.is_at_end && lacks_records;
    builder
        .finish(&header)
        .map_err(|it| if lacks_tail { StorageError::UncleanShutdown } else { it.into() })
}

/// The content of the history files.
struct LoadedHistory {
    builder: StateBuilder,
    newest_id: u64,
    /// Whether reading stopped at the end of the data, and not at a damaged or later record.
    is_at_end: bool,
}

/// Reads the history of the state that has this header.
fn read_history(
    dir: &Path,
    header: &[u8],
    options: &DiskOptions,
) -> Result<LoadedHistory, StorageError> {
    let header = decode_header(header)?;
    let applied = header.has_applied.then_some(header.applied_index);
    let mut builder = StateBuilder::default();
    let (entries, is_at_end) = history::read(dir, applied, header.history_floor_id, &options.keys)?;
    let newest_id = entries.last().map_or(header.history_floor_id, |entry| entry.id);
    for entry in entries {
        builder.history(entry);
    }
    Ok(LoadedHistory { builder, newest_id, is_at_end })
}

/// A row that sled's entry locates in the row files.
struct RowInFile {
    location: RowLocation,
    crc: u32,
}

/// Passes the key and the stored bytes of each row in sled to `add_row`. Returns the totals of all
/// entries, and the rows that remain to be read from the row files.
fn read_entries(
    mut scan: Scan,
    cipher: &RowCipher,
    add_row: &mut impl FnMut(&[u8], &[u8]) -> Result<(), StorageError>,
) -> Result<(Totals, Vec<RowInFile>), StorageError> {
    let mut totals = Totals::default();
    let mut in_files = Vec::new();
    while let Some((key, value)) = scan.next()? {
        if [FORMAT_KEY, HEADER_KEY, EXTENT_KEY].contains(&&*key) || cipher.is_metadata(&key) {
            continue;
        }
        if rows::is_unescaped(&key) {
            // An earlier release wrote this key without escaping it. Updates would go to the
            // escaped key and leave this entry stale, so fail and let the store be rebuilt.
            return Err(StorageError::UnescapedKey);
        }
        let EntryValue { crc, body } = EntryValue::decode(&value)?;
        totals.add(&key, crc);
        let row = match body {
            Body::Inline(row) => Cow::Borrowed(row),
            Body::InFile(location) => {
                in_files.push(RowInFile { location, crc });
                continue;
            }
            Body::Chunked { length, chunks } => {
                join_chunks(&mut scan, &key, length, chunks)?.into()
            }
        };
        if crc != rows::entry_crc(&key, &row) {
            return Err(StorageError::Malformed("entry checksum"));
        }
        add_row(&key, &row)?;
    }
    Ok((totals, in_files))
}

/// Reads the files sequentially, and passes each of the `live` rows to `add_row`. Also verifies
/// the other records' headers and the extent, on which compaction relies.
fn read_row_files(
    dir: &Path,
    extent: RowExtent,
    mut live: Vec<RowInFile>,
    add_row: &mut impl FnMut(&[u8], &[u8]) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    if live.iter().map(|row| u64::from(row.location.bytes)).sum::<u64>() != extent.live_bytes {
        return Err(StorageError::Malformed("extent of the row files"));
    }
    live.sort_unstable_by_key(|row| row.location);
    let mut live = live.into_iter().peekable();
    let mut row = Vec::new();
    for file in row_files::list_within(dir, extent)? {
        let mut reader = RowReader::open(dir, file, 0)?;
        while let Some(location) = reader.next()? {
            if let Some(RowInFile { crc, .. }) = live.next_if(|row| row.location == location) {
                reader.read_row(crc, &mut row)?;
                add_row(reader.key(), &row)?;
            }
        }
    }
    match live.next() {
        Some(row) => {
            Err(row_files::malformed(dir, row.location.file, "row file: a record is missing"))
        }
        None => Ok(()),
    }
}

/// Reassembles a large row from the chunks that follow sled key `entry`. Allocates for the data
/// actually read, not for the unverified `length`.
fn join_chunks(
    scan: &mut Scan,
    entry: &[u8],
    length: u32,
    chunks: u32,
) -> Result<Vec<u8>, StorageError> {
    let mut row = Vec::new();
    for index in 0..chunks {
        let (key, value) = scan.next()?.ok_or(StorageError::Malformed("chunk"))?;
        if *key != *rows::chunk_key(entry, index) {
            return Err(StorageError::Malformed("chunk"));
        }
        row.extend_from_slice(&value);
    }
    if u32::try_from(row.len()) != Ok(length) {
        return Err(StorageError::Malformed("chunk length"));
    }
    Ok(row)
}
