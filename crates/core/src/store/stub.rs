//! What memory has of a history record: what lists, bounds and the state hash need. The rest is in a
//! file ([`super::disk`]), and is read when somebody asks for it.
//!
//! A record is whole in memory until that file has it: apply waits for no disk and depends on none.
//! Where it lies is no part of the state, so that it may change under all copies of the state at once.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::disk::past::{Part, PartPlace};
use crate::key::GroupKey;
use crate::kind::history::{self, History, Operation};
use crate::time::{LogTime, Revision};

/// Why a history record cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// The file system refused.
    #[error("cannot read history entry {id} from the on-disk store: {source}")]
    Io {
        /// Its id.
        id: u64,
        /// Why.
        source: io::Error,
    },
    /// Not what was written. Snapshot and log still have it.
    #[error(
        "history entry {id} is corrupt in the on-disk store: restart this node to rebuild the \
         store"
    )]
    Damaged {
        /// Its id.
        id: u64,
    },
}

/// One history record without what it keeps. Shared by all copies of the state.
#[derive(Debug)]
pub struct Stub {
    /// From 1, one more for each record of the cluster.
    pub id: u64,
    /// Of which configuration.
    pub key: GroupKey,
    /// What was done.
    pub operation: Operation,
    /// To which gray release; `None`: to the formal content.
    pub gray_name: Option<Box<str>>,
    /// By which command.
    pub revision: Revision,
    /// The leader's time of it.
    pub time: LogTime,
    /// Length of what it keeps: far below 4 GiB.
    bytes: u32,
    /// Size of a gray release's address list and other metadata, in addition to `bytes`.
    gray_metadata_bytes: u32,
    /// In bytes, which need no alignment.
    digest: [u8; 16],
    whole: Mutex<Whole>,
}

/// Where the whole record is.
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

    /// Of a record that no file has yet.
    pub(super) fn of(record: History) -> Self {
        let record = Arc::new(record);
        Self::new(&record, Whole::Memory(Arc::clone(&record)))
    }

    /// Of a record that was read from a file, and stays there.
    pub(super) fn at(record: &History, place: PartPlace) -> Self {
        Self::new(record, Whole::File(place))
    }

    /// The whole record. Blocks: it may have to be read from a file.
    ///
    /// # Errors
    /// [`Unreadable`].
    pub fn read(&self) -> Result<Arc<History>, Unreadable> {
        match self.whole() {
            Whole::Memory(record) => Ok(record),
            Whole::File(place) => {
                let damaged = |_| Unreadable::Damaged { id: self.id };
                let record = history::decode(self.row_at(&place)?).map_err(damaged)?;
                // One text for all records of a configuration.
                Ok(Arc::new(History { key: self.key.clone(), ..record }))
            }
        }
    }

    /// The row that keeps the record in a snapshot. Blocks as [`Self::read`] does.
    ///
    /// # Errors
    /// [`Unreadable`].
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

    /// The part that keeps the record in a file, as it lies in another one. Damage is copied: it is one
    /// record's, and no reason to keep the others from being written.
    pub(super) fn part(&self, index: u64) -> io::Result<Bytes> {
        match self.whole() {
            Whole::Memory(record) => {
                Part { id: self.id, index, row: history::row(&record) }.encode()
            }
            Whole::File(place) => place.read(),
        }
    }

    /// A file has the record: memory lets it go.
    pub(super) fn is_at(&self, place: PartPlace) {
        // Freed when the lock is open again.
        drop(std::mem::replace(&mut *self.whole.lock(), Whole::File(place)));
    }

    /// Where it lies, if a file has it.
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

    /// Its share of the state hash.
    pub(super) const fn digest(&self) -> u128 {
        u128::from_be_bytes(self.digest)
    }
}
