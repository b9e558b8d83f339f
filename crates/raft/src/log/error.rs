//! The errors of the Raft log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::encryption::EncryptionError;

use super::corruption::LogCorruption;

/// An error of the Raft log.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A file system operation failed.
    #[error("cannot {op} {}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The failed operation.
        op: &'static str,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Durable data is corrupt.
    #[error("corrupt Raft log: {} at offset {offset}: {reason}", path.display())]
    Corrupt {
        /// The corrupt file.
        path: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// The kind of corruption.
        reason: LogCorruption,
    },
    /// A segment has the format of a newer release.
    #[error("{} has format version {version}, which is newer than this release supports: run a newer \
         release", path.display())]
    NewerFormat {
        /// The segment file.
        path: PathBuf,
        /// The segment's format version.
        version: u32,
    },
    /// A segment in a supported format contains a record from a newer release.
    #[error(
        "{} at offset {offset} has a record written by a newer release: run that release",
        path.display()
    )]
    NewerRecord {
        /// The segment file.
        path: PathBuf,
        /// The byte offset of the record.
        offset: u64,
    },
    /// A segment cannot be decrypted.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    /// Another process has the log open.
    #[error("the Raft log is in use by another process: {} is locked", path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// The log was shut down, or its thread has ended.
    #[error("the Raft log is closed")]
    Stopped,
}

impl LogError {
    pub(super) fn io(path: &Path, op: &'static str, source: io::Error) -> Self {
        Self::Io { path: path.to_owned(), op, source }
    }

    pub(super) fn corrupt(path: &Path, offset: u64, reason: LogCorruption) -> Self {
        Self::Corrupt { path: path.to_owned(), offset, reason }
    }

    /// Converts the error that stopped the log into an `io::Error` for one waiting caller.
    pub(super) fn shared(error: &Arc<Self>) -> io::Error {
        io::Error::new(error.kind(), Arc::clone(error))
    }

    pub(super) fn kind(&self) -> io::ErrorKind {
        match self {
            Self::Io { source, .. } => source.kind(),
            Self::Corrupt { .. } | Self::NewerFormat { .. } | Self::NewerRecord { .. } => {
                io::ErrorKind::InvalidData
            }
            Self::Encryption(_) => io::ErrorKind::InvalidData,
            Self::Locked { .. } => io::ErrorKind::ResourceBusy,
            Self::Stopped => io::ErrorKind::BrokenPipe,
        }
    }
}

impl From<LogError> for io::Error {
    fn from(error: LogError) -> Self {
        Self::new(error.kind(), error)
    }
}
