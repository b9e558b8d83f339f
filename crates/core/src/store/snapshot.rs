//! The snapshot file format: one state as rows in checksummed blocks. A snapshot is rejected entirely
//! if any byte is corrupt.
//!
//! A backup, and a snapshot below [`INCREMENTAL_LEVEL`], is one *section* with all rows. An
//! incremental snapshot consists of several sections, which `layout` describes. A section is:
//!
//! ```text
//! magic "QRTSNAP1" | version u32
//! block: SnapshotHeader
//! blocks: rows, each after its length as a varint, in order; a row may run on into the next block
//! 0 u32 | rows u64 | md5 of everything before it | crc32c u32 of rows and md5 | magic "QRTSNEND"
//!
//! block: length u32 | crc32c u32 | flags u8 | data
//! ```
//!
//! Numbers are little-endian. A block's checksum covers its length, flags and data. The data is at
//! most 1 MiB before compression. The MD5 covers the section up to and including the 0 that ends the
//! blocks. The raft crate names, selects and transfers snapshot files.
//!
//! A state with an active encryption key is written as version 2. An encryption header follows the
//! version, the blocks of rows are encrypted, and an empty encrypted block marks their end.

mod block;
mod block_cipher;
mod corruption;
mod incremental;
mod layout;
mod parts;
mod read;
mod row_splitter;
mod section_reader;
mod section_writer;
mod write;

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::State;
use crate::encryption::{EncryptionError, EncryptionHeader, KeyFingerprint};
use crate::proto::{self, RecordError};
use crate::time::Revision;

pub use corruption::SnapshotCorruption;
pub use incremental::{PendingSnapshot, prepare};
pub use layout::{FileExtent, is_part_name, stored_extents};
pub use parts::has_overdue_part;
pub use read::{
    fuzz_block, read, read_header, read_with_keys, verify, verify_checksums, verify_stream,
    verify_with_keys,
};
pub use write::{
    SnapshotTarget, finish_rename, write, write_complete, write_stream, write_with_keys,
};

/// The feature level from which a node's own snapshots keep the history in parts.
pub const INCREMENTAL_LEVEL: u32 = 12;

const MAGIC: [u8; 8] = *b"QRTSNAP1";
const END_MAGIC: [u8; 8] = *b"QRTSNEND";
/// The format version of an unencrypted file.
const VERSION: u32 = 1;
/// The format version of an encrypted file, and the highest that this release reads.
const ENCRYPTED_VERSION: u32 = 2;
/// Size of a block of rows before compression.
const BLOCK_BYTES: usize = 1024 * 1024;
/// Maximum row size. The largest content is 30 MiB (10 Mi UTF-16 units of three bytes each).
const MAX_ROW_BYTES: usize = 64 * 1024 * 1024;

/// Identifies a snapshot file by its first bytes. Returns `None` for any other file, and otherwise
/// the file's key if it is encrypted.
#[must_use]
pub fn snapshot_file_key(start: &[u8]) -> Option<Option<KeyFingerprint>> {
    let (version, rest) = start.strip_prefix(&MAGIC)?.split_first_chunk::<4>()?;
    match u32::from_le_bytes(*version) {
        VERSION => Some(None),
        ENCRYPTED_VERSION => Some(Some(EncryptionHeader::decode(rest)?.key)),
        _ => None,
    }
}

/// The header of a snapshot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFileHeader {
    /// The ID of the cluster that wrote the snapshot.
    pub cluster_id: u64,
    /// The term and index of the last included log entry.
    pub applied: Option<(u64, u64)>,
    /// The revision of the last included log entry.
    pub revision: Revision,
    /// The cluster membership, in the raft crate's encoding.
    pub membership: Bytes,
    /// The number of configs.
    pub config_count: u64,
    /// The cluster's feature level, or 0 if it was never raised.
    pub feature_level: u32,
    /// The key with which the file is encrypted, or `None` if it is not encrypted.
    pub key: Option<KeyFingerprint>,
    is_incremental: bool,
    store_header: Bytes,
}

impl SnapshotFileHeader {
    fn decode(bytes: Bytes, key: Option<KeyFingerprint>) -> Result<Self, RecordError> {
        let proto::SnapshotHeader { cluster_id, store_header, is_incremental, .. } =
            prost::Message::decode(bytes)?;
        let header: proto::StoreHeader = prost::Message::decode(store_header.clone())?;
        Ok(Self {
            cluster_id,
            applied: header.has_applied.then_some((header.applied_term, header.applied_index)),
            revision: Revision(header.revision),
            membership: Bytes::copy_from_slice(&header.membership),
            config_count: header.config_count,
            feature_level: header.feature_level,
            key,
            is_incremental,
            store_header: Bytes::copy_from_slice(&store_header),
        })
    }
}

/// A summary of a written or verified snapshot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFileInfo {
    /// The file's header.
    pub header: SnapshotFileHeader,
    /// The number of the state's rows of all types.
    pub rows: u64,
    /// The size in bytes, including all parts.
    pub bytes: u64,
    /// The MD5 of the first section without its trailer.
    pub hash: [u8; 16],
}

/// The size and checksums of a section, which identify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SectionId {
    /// The MD5 in the trailer.
    hash: [u8; 16],
    bytes: u64,
    /// The CRC-32C of all bytes, which is much faster to check than the MD5.
    crc: u32,
}

/// A callback that gets the number of bytes read or written, and may sleep. Its error aborts the work.
type Throttle<'a> = &'a mut dyn FnMut(usize) -> io::Result<()>;

/// An error while writing or reading a snapshot file.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotFileError {
    /// An I/O operation failed.
    #[error("cannot {op} {}", path.display())]
    Io {
        /// The snapshot file.
        path: PathBuf,
        /// The operation that failed.
        op: &'static str,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The file is corrupt.
    #[error("{} is corrupt near byte {offset}: {reason}", path.display())]
    Corrupt {
        /// The snapshot file.
        path: PathBuf,
        /// The offset of the corrupt block or field.
        offset: u64,
        /// The kind of corruption.
        reason: SnapshotCorruption,
    },
    /// A part that an incremental snapshot lists does not exist.
    #[error("{} is incomplete: its history part {} is missing", path.display(), part.display())]
    MissingPart {
        /// The snapshot file.
        path: PathBuf,
        /// The part's file.
        part: PathBuf,
    },
    /// The file's key is missing or wrong, or the file was modified.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    /// The file has a newer format version.
    #[error(
        "snapshot format version {version} is newer than this release supports (up to \
         {ENCRYPTED_VERSION}): run a newer release"
    )]
    NewerFormat {
        /// The file's format version.
        version: u32,
    },
    /// The file contains a row type that this release does not know.
    #[error("{} contains a row written by a newer release: run that release", path.display())]
    NewerRow {
        /// The snapshot file.
        path: PathBuf,
    },
}

impl SnapshotFileError {
    fn io(path: &Path, op: &'static str) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { path: path.to_path_buf(), op, source }
    }
}

#[cfg(test)]
mod tests;
