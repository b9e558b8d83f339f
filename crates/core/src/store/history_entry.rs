//! The in-memory part of a history entry: the fields needed for listing, size limits and the state
//! hash. The payload is in a file ([`super::disk`]) and is read on demand.
//!
//! The payload stays in memory until it is written, so apply never waits for or depends on the
//! disk. The payload's location is not replicated state. All clones of the state share this entry,
//! so they all see the new location when the payload moves.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::disk::history::{FileRecord, RecordLocation};
use crate::encryption::FileCipher;
use crate::key::GroupKey;
use crate::model::history::{self, HistoryRecord, HistorySummary, Operation};
use crate::proto::RecordError;
use crate::time::{LogTime, Revision};

/// An error while reading a history entry's payload.
#[derive(Debug, thiserror::Error)]
pub enum HistoryReadError {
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
         store, and if it has no peers, try to save a backup first"
    )]
    Corrupt {
        /// The history entry's ID.
        id: u64,
    },
}

/// A history entry without its payload. Shared by all copies of the state.
#[derive(Debug)]
pub struct HistoryEntry {
    /// The cluster-wide sequential ID, starting at 1.
    pub id: u64,
    /// The config's key.
    pub key: GroupKey,
    /// The type of write.
    pub operation: Operation,
    /// `None` for formal content.
    gray: Option<Box<GrayFields>>,
    /// The revision of the command that created this entry.
    pub revision: Revision,
    /// The time of the write, by the leader's clock.
    pub time: LogTime,
    /// The size of the recorded content and metadata in bytes. Size limits keep it far below 4 GiB.
    bytes: u32,
    /// The entry's contribution to the state hash. An array avoids the padding that a `u128` needs.
    digest: [u8; 16],
    /// The [`fingerprint`] of the author's name. It is neither stored nor part of the state hash.
    author: [u8; 2],
    payload: Mutex<PayloadLocation>,
}

// With its reference counts, an entry exactly fills one of the allocator's size classes.
const _: () = assert!(size_of::<HistoryEntry>() <= 96);

/// The fields that only the entries of gray releases need.
#[derive(Debug)]
struct GrayFields {
    name: Box<str>,
    /// Size of the address list and other metadata, in addition to the entry's `bytes`.
    metadata_bytes: usize,
}

/// The location of the complete history entry, including its payload.
#[derive(Debug, Clone)]
enum PayloadLocation {
    Memory(Arc<HistoryRecord>),
    File(RecordLocation),
}

/// Returns a checksum of a user name that fits in the padding of a [`HistoryEntry`]. A long name has
/// the same checksum as its truncated form, which the audit log shows.
fn fingerprint(user: &str) -> [u8; 2] {
    let [first, second, ..] = crc32c::crc32c(history::bounded(user).as_bytes()).to_le_bytes();
    [first, second]
}

impl HistoryEntry {
    fn new(summary: &HistorySummary<'_>, key: GroupKey, payload: PayloadLocation) -> Self {
        Self {
            id: summary.id,
            key,
            operation: summary.operation,
            gray: summary.gray_name.map(|name| {
                Box::new(GrayFields {
                    name: name.into(),
                    metadata_bytes: summary.gray_metadata_bytes,
                })
            }),
            revision: summary.revision,
            time: summary.time,
            bytes: u32::try_from(summary.bytes).unwrap_or(u32::MAX),
            digest: summary.digest().to_be_bytes(),
            author: fingerprint(summary.user),
            payload: Mutex::new(payload),
        }
    }

    /// Creates an entry whose payload is in memory.
    pub(super) fn in_memory(record: HistoryRecord) -> Self {
        let record = Arc::new(record);
        let payload = PayloadLocation::Memory(Arc::clone(&record));
        Self::new(&HistorySummary::from(&*record), record.key.clone(), payload)
    }

    /// Creates an entry from its row, which stays on disk at `location`.
    pub(super) fn on_disk(row: &[u8], location: RecordLocation) -> Result<Self, RecordError> {
        let payload = PayloadLocation::File(location);
        if let Some(summary) = HistorySummary::parse_row(row) {
            return Ok(Self::new(&summary, GroupKey::from_record(summary.key)?, payload));
        }
        let record = history::decode(Bytes::copy_from_slice(row))?;
        Ok(Self::new(&HistorySummary::from(&record), record.key.clone(), payload))
    }

    /// Returns the complete entry. Blocks if it must be read from disk.
    ///
    /// # Errors
    /// Returns [`HistoryReadError`] on an I/O error or corruption.
    pub fn read(&self) -> Result<Arc<HistoryRecord>, HistoryReadError> {
        match self.payload() {
            PayloadLocation::Memory(record) => Ok(record),
            PayloadLocation::File(location) => {
                let corrupt = |_| HistoryReadError::Corrupt { id: self.id };
                let record = history::decode(self.row_at(&location)?).map_err(corrupt)?;
                // Share one key string among all entries of a config.
                Ok(Arc::new(HistoryRecord { key: self.key.clone(), ..record }))
            }
        }
    }

    /// Returns the entry's snapshot row. Blocks if it must be read from disk.
    ///
    /// # Errors
    /// Returns [`HistoryReadError`] on an I/O error or corruption.
    pub(super) fn row(&self) -> Result<Bytes, HistoryReadError> {
        match self.payload() {
            PayloadLocation::Memory(record) => Ok(history::row(&record)),
            PayloadLocation::File(location) => self.row_at(&location),
        }
    }

    fn row_at(&self, location: &RecordLocation) -> Result<Bytes, HistoryReadError> {
        let id = self.id;
        let file_record = location.read().map_err(|source| {
            let is_truncated = source.kind() == io::ErrorKind::UnexpectedEof;
            if is_truncated {
                HistoryReadError::Corrupt { id }
            } else {
                HistoryReadError::Io { id, source }
            }
        })?;
        Ok(location.decode(id, &file_record).ok_or(HistoryReadError::Corrupt { id })?.row)
    }

    /// Appends the entry's record for a history file with this cipher to `out`.
    pub(super) fn encode_file_record(
        &self,
        index: u64,
        cipher: Option<&FileCipher>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let record = match self.payload() {
            PayloadLocation::Memory(record) if cipher.is_none() => {
                return FileRecord::encode_with(self.id, index, out, |out| record.encode_row(out));
            }
            PayloadLocation::Memory(record) => {
                FileRecord { id: self.id, index, row: history::row(&record) }.encode_for(cipher)?
            }
            PayloadLocation::File(location) => location.copy(self.id, cipher)?,
        };
        out.extend_from_slice(&record);
        Ok(())
    }

    /// Records the payload's location on disk, and releases the in-memory copy.
    pub(super) fn set_location(&self, location: RecordLocation) {
        // Dropping the old value releases the in-memory payload.
        drop(std::mem::replace(&mut *self.payload.lock(), PayloadLocation::File(location)));
    }

    /// Returns the payload's location, or `None` if it is still in memory.
    pub(super) fn location(&self) -> Option<RecordLocation> {
        match self.payload() {
            PayloadLocation::Memory(_) => None,
            PayloadLocation::File(location) => Some(location),
        }
    }

    fn payload(&self) -> PayloadLocation {
        self.payload.lock().clone()
    }

    /// Returns a predicate that accepts every entry that `user` wrote, without reading from disk.
    /// It also accepts the entries of about one in 65,536 other users.
    pub fn may_be_by(user: &str) -> impl Fn(&Self) -> bool + use<> {
        let author = fingerprint(user);
        move |entry: &Self| entry.author == author
    }

    /// Returns the name of the gray release, or `None` for formal content.
    #[must_use]
    pub fn gray_name(&self) -> Option<&str> {
        self.gray.as_ref().map(|gray| &*gray.name)
    }

    /// Returns the size of the record's content and metadata.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes as usize + self.gray.as_ref().map_or(0, |gray| gray.metadata_bytes)
    }

    /// Returns the bytes that this entry counts against [`history::MAX_BYTES`]: its size plus a
    /// fixed overhead.
    #[must_use]
    pub fn weight(&self) -> u64 {
        self.bytes() as u64 + history::OVERHEAD_BYTES
    }

    /// Returns the size that apply counts when it evicts records: [`Self::weight`] without the
    /// metadata of gray releases. Changing this formula would make the replicas of a mixed-version
    /// cluster evict different records.
    pub(super) fn apply_weight(&self) -> u64 {
        u64::from(self.bytes) + history::OVERHEAD_BYTES
    }

    /// Returns the entry's contribution to the state hash.
    pub(super) const fn digest(&self) -> u128 {
        u128::from_be_bytes(self.digest)
    }
}
