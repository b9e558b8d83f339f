//! Reads snapshots. A state is returned only after all sections are verified.

use std::hint::black_box;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;

use super::corruption::SnapshotCorruption;
use super::layout::{Layout, ThrottledReader, open};
use super::row_splitter::RowSplitter;
use super::section_reader::{MAX_BLOCK_BYTES, SectionReader, corrupt};
use super::{SnapshotFileError, SnapshotFileHeader, SnapshotFileInfo, State, Throttle};
use crate::encryption::Keys;
use crate::model::history::{self, HistorySummary};
use crate::proto::RecordError;
use crate::store::StateBuilder;
use crate::store::disk::history::HistoryKeys;
use crate::store::id_map::IdMap;

/// Reads an unencrypted snapshot. See [`read_with_keys`].
///
/// # Errors
/// Fails like [`read_with_keys`].
pub fn read(path: &Path) -> Result<(State, SnapshotFileInfo), SnapshotFileError> {
    read_with_keys(path, &Keys::default())
}

/// Reads and verifies a snapshot with its parts. Blocks. Uses memory for the state, one block and one
/// row. History payloads go to an unlinked temporary file next to `path`, if one can be created.
///
/// # Errors
/// Returns [`SnapshotFileError`] if a file is missing, unreadable, corrupt, from a newer release or
/// cannot be decrypted.
pub fn read_with_keys(
    path: &Path,
    keys: &Keys,
) -> Result<(State, SnapshotFileInfo), SnapshotFileError> {
    let mut builder = StateBuilder::default();
    let mut is_newer = false;
    let loading = &mut builder;
    let has_newer_row = &mut is_newer;
    let read = read_sections(path, keys, &mut |_| Ok(()), move |header| {
        let history_keys = HistoryKeys { keys: keys.clone(), key: header.key.clone() };
        *loading = StateBuilder::with_temp_file(path, &history_keys);
        move |row| {
            loading.row(row).map_err(|error| {
                *has_newer_row = error == RecordError::UnknownKind;
                SnapshotCorruption::InvalidRow
            })
        }
    });
    if is_newer {
        return Err(SnapshotFileError::NewerRow { path: path.to_path_buf() });
    }
    let info = read?;
    let state = builder
        .finish(&info.header.store_header)
        .map_err(|_| corrupt(path, 0, SnapshotCorruption::RowTotals))?;
    Ok((state, info))
}

/// Verifies an unencrypted snapshot. See [`verify_with_keys`].
///
/// # Errors
/// Fails like [`read_with_keys`].
pub fn verify(
    path: &Path,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    verify_with_keys(path, &Keys::default(), throttle)
}

/// Verifies a snapshot like [`read_with_keys`], but does not decode the rows. Calls `throttle` with
/// the byte count after each MiB; an error from `throttle` aborts the read.
///
/// # Errors
/// Fails like [`read_with_keys`].
pub fn verify_with_keys(
    path: &Path,
    keys: &Keys,
    mut throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    read_sections(path, keys, &mut throttle, |_| |_| Ok(()))
}

/// Reads all sections. `begin` gets the header, and returns the consumer of the state's rows.
fn read_sections<T: FnMut(Bytes) -> Result<(), SnapshotCorruption>>(
    path: &Path,
    keys: &Keys,
    throttle: Throttle<'_>,
    begin: impl FnOnce(&SnapshotFileHeader) -> T,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    let file = open(path)?;
    let mut reader = SectionReader::new(ThrottledReader::new(&file, throttle), path, 0)?;
    let header = reader.unlock(keys)?;
    let mut take = begin(&header);
    let (first, mut rows) = reader.read_rows(&mut take)?;
    if !header.is_incremental {
        reader.expect_end()?;
        return Ok(SnapshotFileInfo { header, rows, bytes: first.bytes, hash: first.hash });
    }
    let layout = Layout::read(&file, path, header.clone())?;
    layout.check_rows(first)?;
    for (part, entries) in layout.parts.iter().zip(layout.read_index(keys)?) {
        let mut unread = IdMap::default();
        for id in entries.blocks.into_iter().flat_map(|block| block.ids) {
            unread.insert(id, ());
        }
        rows += unread.len() as u64;
        layout.read_part(part, throttle, |reader| {
            layout.unlock(reader, keys)?;
            let (found, _) = reader.read_rows(|row| {
                let is_live = unread.remove(history_id(&row)?).is_some();
                if is_live { take(row) } else { Ok(()) }
            })?;
            let lacks_rows = unread.len() > 0;
            if lacks_rows { Err(reader.corrupt(SnapshotCorruption::RowCount)) } else { Ok(found) }
        })?;
    }
    Ok(SnapshotFileInfo { header, rows, bytes: layout.total_bytes(), hash: first.hash })
}

pub(super) fn history_id(row: &Bytes) -> Result<u64, SnapshotCorruption> {
    if let Some(summary) = HistorySummary::parse_row(row) {
        return Ok(summary.id);
    }
    history::decode(row.clone()).map(|it| it.id).map_err(|_| SnapshotCorruption::InvalidRow)
}

/// Verifies the checksums of a snapshot and its parts without decrypting them, and returns its header.
/// This detects corruption, but not deliberate modification.
///
/// # Errors
/// Returns [`SnapshotFileError`] if a file is missing, unreadable, corrupt or from a newer release.
pub fn verify_checksums(path: &Path) -> Result<SnapshotFileHeader, SnapshotFileError> {
    let file = open(path)?;
    let mut reader = SectionReader::new(&file, path, 0)?;
    let header = reader.read_headers()?.header;
    let first = reader.skip_rows()?;
    if !header.is_incremental {
        return reader.expect_end().map(|()| header);
    }
    let layout = Layout::read(&file, path, header.clone())?;
    layout.check_rows(first)?;
    layout.skip_index()?;
    for part in &layout.parts {
        layout.read_part(part, &mut |_| Ok(()), |reader| {
            reader.read_headers()?;
            reader.skip_rows()
        })?;
    }
    Ok(header)
}

/// Like [`verify_checksums`], for a backup that `source` has up to its end. Errors call it `name`.
///
/// # Errors
/// Fails like [`verify_checksums`].
pub fn verify_stream(
    source: impl Read,
    name: &Path,
) -> Result<SnapshotFileHeader, SnapshotFileError> {
    let mut reader = SectionReader::new(source, name, 0)?;
    let header = reader.read_headers()?.header;
    reader.skip_rows()?;
    reader.expect_end().map(|()| header)
}

/// Reads and verifies only the header of a snapshot file.
///
/// # Errors
/// Returns [`SnapshotFileError`] if the header is unreadable, corrupt or from a newer release.
pub fn read_header(path: &Path) -> Result<SnapshotFileHeader, SnapshotFileError> {
    Ok(SectionReader::new(open(path)?, path, 0)?.read_headers()?.header)
}

/// Fuzzing entry point: parses `bytes` as a section, as a block and as rows. It must return without
/// panicking.
#[doc(hidden)]
pub fn fuzz_block(bytes: &[u8]) {
    let path = Path::new("fuzz");
    let mut builder = StateBuilder::default();
    if let Ok(mut reader) = SectionReader::new(bytes, path, 0)
        && let Ok(header) = reader.unlock(&Keys::default())
        && reader
            .read_rows(|row| builder.row(row).map_err(|_| SnapshotCorruption::InvalidRow))
            .is_ok()
    {
        drop(builder.finish(&header.store_header));
    }
    if let Ok(mut reader) = SectionReader::new(bytes, path, 0)
        && let Ok(Some(data)) = reader.block(MAX_BLOCK_BYTES)
    {
        let mut rows = RowSplitter::default();
        let mut builder = StateBuilder::default();
        black_box(
            rows.feed(&data, &mut |row| {
                builder.row(row).map_err(|_| SnapshotCorruption::InvalidRow)
            })
            .is_ok(),
        );
    }
    let mut rows = RowSplitter::default();
    let mut take =
        |row| StateBuilder::default().row(row).map_err(|_| SnapshotCorruption::InvalidRow);
    black_box(rows.feed(bytes, &mut take).is_ok());
}
