//! Opens sled, reads its state header, and catches its panics.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

use prost::Message as _;

use super::rows::{
    CHUNKED_FORMAT, ENCRYPTED_CHUNKED_FORMAT, ENCRYPTED_FORMAT, EXTENT_KEY, FORMAT, FORMAT_KEY,
    HEADER_KEY, HeaderRow, RowExtent,
};
use super::{DiskOptions, StorageError, directory};
use crate::proto;

/// Interval of sled's background flush.
const FLUSH_EVERY_MS: u64 = 500;
/// Maximum attempts to open sled while its file is locked, two seconds in total. After a handle is
/// dropped, sled's I/O threads can hold the lock briefly, and release it without notice.
const MAX_LOCK_ATTEMPTS: u32 = 100;
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Runs code that calls sled, and converts a panic into an error. sled panics on many unexpected
/// conditions.
pub(super) fn catch_sled_panic<T>(
    run: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    // `AssertUnwindSafe` is justified because sled is closed after every error, so no code uses
    // state that a panic left inconsistent.
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|cause| {
        let text = cause
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| cause.downcast_ref::<&str>().copied())
            .unwrap_or("unknown");
        Err(StorageError::Panicked(text.to_owned()))
    })
}

pub(super) fn open_db(dir: &Path, options: &DiskOptions) -> Result<sled::Db, StorageError> {
    if dir.exists() {
        directory::remove_generating(dir)?;
    }
    let config = sled::Config::new()
        .path(dir)
        .cache_capacity(options.cache_bytes)
        .flush_every_ms(Some(FLUSH_EVERY_MS));
    for _ in 1..MAX_LOCK_ATTEMPTS {
        match config.open() {
            Err(sled::Error::Io(error)) if error.to_string().contains("acquire lock") => {
                std::thread::sleep(LOCK_RETRY_DELAY);
            }
            opened => return Ok(opened?),
        }
    }
    Ok(config.open()?)
}

/// Checks the layout version, and reads the state header and row totals. Every batch writes them,
/// so their absence is an error: sled lost its data and created an empty database.
pub(super) fn read_header(db: &sled::Db) -> Result<HeaderRow, StorageError> {
    let format = db
        .get(FORMAT_KEY)?
        .ok_or(StorageError::Malformed("store: the format version is missing"))?;
    let format = <[u8; 4]>::try_from(&*format).map_err(|_| StorageError::Malformed("format"))?;
    match u32::from_be_bytes(format) {
        FORMAT | ENCRYPTED_FORMAT | CHUNKED_FORMAT | ENCRYPTED_CHUNKED_FORMAT => {}
        other => return Err(StorageError::Format(other)),
    }
    let value =
        db.get(HEADER_KEY)?.ok_or(StorageError::Malformed("store: the header is missing"))?;
    HeaderRow::decode(&value)
}

/// Reads the extent of the row files. A store that an earlier release wrote has none.
pub(super) fn read_extent(db: &sled::Db) -> Result<RowExtent, StorageError> {
    db.get(EXTENT_KEY)?.map_or(Ok(RowExtent::default()), |value| RowExtent::decode(&value))
}

pub(super) fn decode_header(header: &[u8]) -> Result<proto::StoreHeader, StorageError> {
    proto::StoreHeader::decode(header).map_err(|_| StorageError::Malformed("header"))
}

pub(super) fn decode_applied_index(header: &[u8]) -> Result<Option<u64>, StorageError> {
    let header = decode_header(header)?;
    Ok(header.has_applied.then_some(header.applied_index))
}
