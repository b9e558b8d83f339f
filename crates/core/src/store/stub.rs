//! The in-memory part of a history entry: the fields needed for listing, size limits and the state
//! hash. The payload is in a file ([`super::disk`]) and is read on demand.
//!
//! The payload stays in memory until it is written, so apply never waits for or depends on the
//! disk. Its location is not part of the state, and can change for all copies of the state at once.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::disk::past::{Part, PartPlace};
use crate::key::GroupKey;
use crate::kind::history::{self, History, Operation};
use crate::time::{LogTime, Revision};

/// An error while reading a history entry's payload.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// An I/O operation failed.
    #[error("cannot read history entry {id} from the on-disk store: {source}")]
    Io {
        /// The history entry's ID.
        id: u64,
        /// The underlying error.
        source: io::Error,
    },
    /// The record is corrupt. The snapshot and the Raft log still contain the entry.
    #[error(
        "history entry {id} is corrupt in the on-disk store: restart this node to rebuild the \
         store"
    )]
    Damaged {
        /// The history entry's ID.
        id: u64,
    },
}

/// A history entry without its payload. Shared by all copies of the state.
#[derive(Debug)]
pub struct Stub {
    /// The cluster-wide sequential ID, starting at 1.
    pub id: u64,
    /// The config's key.
    pub key: GroupKey,
    /// The type of write.
    pub operation: Operation,
    /// The name of the gray release, or `None` for formal content.
    pub gray_name: Option<Box<str>>,
    /// The revision of the command.
    pub revision: Revision,
    /// The time of the write, by the leader's clock.
    pub time: LogTime,
    /// The payload size, which is far below 4 GiB.
    bytes: u32,
    /// Size of a gray release's address list and other metadata, in addition to `bytes`.
    gray_metadata_bytes: u32,
    /// Stored as bytes to avoid the alignment of `u128`.
    digest: [u8; 16],
    whole: Mutex<Whole>,
}

/// The location of the complete entry.
#[derive(Debug, Clone)]
enum Whole {
    Memory(Arc<History>),
    File(PartPlace),
}

impl Stub {
    fn new(record: &History, whole: Whole) -> Self {
        Self {
            id: record.id,
            key: record.key.clone(),
            operation: record.operation,
            gray_name: record.kept.gray_name().map(Into::into),
            revision: record.revision,
            time: record.time,
            bytes: u32::try_from(record.bytes()).unwrap_or(u32::MAX),
            gray_metadata_bytes: u32::try_from(record.gray_metadata_bytes()).unwrap_or(u32::MAX),
            digest: record.digest().to_be_bytes(),
            whole: Mutex::new(whole),
        }
    }

    /// Creates an entry whose payload is in memory.
    pub(super) fn of(record: History) -> Self {
        let record = Arc::new(record);
        Self::new(&record, Whole::Memory(Arc::clone(&record)))
    }

    /// Creates an entry whose payload stays on disk at `place`.
    pub(super) fn at(record: &History, place: PartPlace) -> Self {
        Self::new(record, Whole::File(place))
    }

    /// Returns the complete entry. Blocks if it must be read from disk.
    ///
    /// # Errors
    /// Returns [`Unreadable`] on an I/O error or corruption.
    pub fn read(&self) -> Result<Arc<History>, Unreadable> {
        match self.whole() {
            Whole::Memory(record) => Ok(record),
            Whole::File(place) => {
                let damaged = |_| Unreadable::Damaged { id: self.id };
                let record = history::decode(self.row_at(&place)?).map_err(damaged)?;
                // Share one key string among all entries of a config.
                Ok(Arc::new(History { key: self.key.clone(), ..record }))
            }
        }
    }

    /// Returns the entry's snapshot row. Blocks if it must be read from disk.
    ///
    /// # Errors
    /// Returns [`Unreadable`] on an I/O error or corruption.
    pub(super) fn row(&self) -> Result<Bytes, Unreadable> {
        match self.whole() {
            Whole::Memory(record) => Ok(history::row(&record)),
            Whole::File(place) => self.row_at(&place),
        }
    }

    fn row_at(&self, place: &PartPlace) -> Result<Bytes, Unreadable> {
        let id = self.id;
        let part = place.read().map_err(|source| {
            let is_cut = source.kind() == io::ErrorKind::UnexpectedEof;
            if is_cut { Unreadable::Damaged { id } } else { Unreadable::Io { id, source } }
        })?;
        let part = Part::decode(&part).filter(|part| part.id == id);
        Ok(part.ok_or(Unreadable::Damaged { id })?.row)
    }

    /// Returns the entry's record for a history file. A record already on disk is copied without
    /// validation, so that one corrupt entry does not prevent writing the others.
    pub(super) fn part(&self, index: u64) -> io::Result<Bytes> {
        match self.whole() {
            Whole::Memory(record) => {
                Part { id: self.id, index, row: history::row(&record) }.encode()
            }
            Whole::File(place) => place.read(),
        }
    }

    /// Records the payload's location on disk, and releases the in-memory copy.
    pub(super) fn is_at(&self, place: PartPlace) {
        // Free the payload after the lock is released.
        drop(std::mem::replace(&mut *self.whole.lock(), Whole::File(place)));
    }

    /// Returns the payload's location, or `None` if it is still in memory.
    pub(super) fn place(&self) -> Option<PartPlace> {
        match self.whole() {
            Whole::Memory(_) => None,
            Whole::File(place) => Some(place),
        }
    }

    fn whole(&self) -> Whole {
        self.whole.lock().clone()
    }

    /// Returns the size of the record's content and metadata.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes as usize + self.gray_metadata_bytes as usize
    }

    /// Returns the bytes that the record counts against [`history::MAX_BYTES`].
    #[must_use]
    pub fn weight(&self) -> u64 {
        self.apply_weight() + u64::from(self.gray_metadata_bytes)
    }

    /// Returns the part of [`Self::weight`] by which apply evicts records. Changing this formula
    /// would make the replicas of a mixed-version cluster evict different records.
    pub(super) fn apply_weight(&self) -> u64 {
        u64::from(self.bytes) + history::OVERHEAD_BYTES
    }

    /// Returns the entry's contribution to the state hash.
    pub(super) const fn digest(&self) -> u128 {
        u128::from_be_bytes(self.digest)
    }
}
