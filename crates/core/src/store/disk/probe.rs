//! Examines a store's directory without loading it: whether its files are accessible, and which log
//! position its header records.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use bytes::Bytes;

use super::sled_db::{self, catch_sled_panic, decode_header, open_db};
use super::{DiskOptions, StorageError, StoreFault, directory};
use crate::file_io::{at_path, retry_on_fd_exhaustion};
use crate::store::State;
use crate::time::{LogTime, Revision};

/// Bytes that are read from a file whose reader reports its own errors.
const SAMPLE_BYTES: u64 = 4096;

/// The result of reading a store's state header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreHeader {
    /// The store has applied no log entry.
    Empty,
    /// The store has applied the log up to this position.
    At(StorePosition),
    /// The header is corrupt or missing.
    Corrupt,
    /// The header may be intact, but cannot be read for this reason.
    Inaccessible(String),
}

/// The last log entry that a store has applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorePosition {
    /// The entry's term.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
    /// The cluster membership, in the raft crate's encoding.
    pub membership: Bytes,
    revision: Revision,
    time: LogTime,
    last_history: u64,
}

impl StorePosition {
    /// Returns whether the history of `state` has a change that this same log entry made.
    #[must_use]
    pub fn is_in_history_of(&self, state: &State) -> bool {
        let entry = state.history_from(self.last_history).next();
        entry.is_some_and(|entry| entry.revision == self.revision && entry.time == self.time)
    }
}

pub(super) fn read_header(dir: &Path) -> StoreHeader {
    let read = || {
        fs::metadata(dir.join(directory::SLED_LOG)).map_err(at_path(dir))?;
        check_sled_files(dir)?;
        with_attempt_limit(dir, || {
            decode_header(&sled_db::read_header(&open_db(dir, &DiskOptions::default())?)?.header)
        })
    };
    match read() {
        Ok(header) if header.has_applied => StoreHeader::At(StorePosition {
            term: header.applied_term,
            index: header.applied_index,
            membership: Bytes::copy_from_slice(&header.membership),
            revision: Revision(header.revision),
            time: LogTime(header.time_ms),
            last_history: header.last_history,
        }),
        Ok(_) => StoreHeader::Empty,
        // A later release can read its own format.
        Err(error @ StorageError::Format(_)) => StoreHeader::Inaccessible(error.to_string()),
        Err(error) => match error.fault() {
            StoreFault::Corrupt | StoreFault::UncleanShutdown => StoreHeader::Corrupt,
            StoreFault::Inaccessible | StoreFault::ResourceExhausted => {
                StoreHeader::Inaccessible(error.to_string())
            }
        },
    }
}

/// Runs `read`, which opens sled, unless too many earlier attempts never returned.
pub(super) fn with_attempt_limit<T>(
    dir: &Path,
    read: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    if !directory::record_open_attempt(dir)? {
        return Err(StorageError::OpenInterrupted);
    }
    let result = catch_sled_panic(read);
    directory::clear_open_attempts(dir)?;
    // sled's own errors name no file.
    if let Err(StorageError::Sled(sled::Error::Io(error))) = result {
        return Err(at_path(dir)(error).into());
    }
    result
}

/// Checks that every file of the store can be read and written, before opening sled changes any.
pub(super) fn check_all_files(dir: &Path) -> io::Result<()> {
    check_sled_files(dir)?;
    check_files(dir, &["history", "rows."], SAMPLE_BYTES)
}

/// Reads sled's own files completely, because sled takes a read error for the end of its log, and
/// overwrites the rest.
fn check_sled_files(dir: &Path) -> io::Result<()> {
    check_files(dir, &[directory::SLED_LOG, "conf", "snap."], u64::MAX)?;
    check_files(&dir.join("blobs"), &[""], u64::MAX)
}

/// Opens the files whose names have one of the `prefixes` for writing, and reads up to `bytes`.
fn check_files(dir: &Path, prefixes: &[&str], bytes: u64) -> io::Result<()> {
    let entries = match retry_on_fd_exhaustion(|| fs::read_dir(dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(at_path(dir))?,
    };
    for entry in entries {
        let entry = entry.map_err(at_path(dir))?;
        let name = entry.file_name();
        if !prefixes.iter().any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes())) {
            continue;
        }
        let path = entry.path();
        let file = retry_on_fd_exhaustion(|| File::options().read(true).write(true).open(&path));
        match file.and_then(|file| io::copy(&mut file.take(bytes), &mut io::sink())) {
            // After sled is closed, its threads may still delete an old snapshot.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            read => drop(read.map_err(at_path(&path))?),
        }
    }
    Ok(())
}
