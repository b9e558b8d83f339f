//! The reasons why a node cannot start, each with its remedy.

use std::io;
use std::path::{Path, PathBuf};

use quorate_core::encryption::{DecryptFailure, EncryptionError};
use quorate_core::time::Revision;

use super::identity::IdentityError;
use super::version::FEATURE_LEVEL;
use crate::integrity::advice::LostDataAdvice;
use crate::log::LogError;

/// A failure to start a node.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process holds the data directory's lock.
    #[error("the data directory {0} is in use by another process")]
    Locked(PathBuf),
    /// The identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log is corrupt, and the node knows no peer that could repair it.
    #[error(
        "{0}; if the cluster has other voters, list them in `peers` so that they repair the log. \
         Otherwise, restore a backup, or run `quorate cluster recover` if its --dry-run shows a \
         higher revision"
    )]
    Unrepairable(LogError),
    /// The only voter's log has lost entries that its on-disk store has. The caller adds the
    /// recovery command, which depends on its settings.
    #[error(
        "the Raft log ends at revision {log}, but the on-disk store has revision {store}, and no \
         other voter can repair the log"
    )]
    LogBehindStore {
        /// The last revision of the log and the snapshot.
        log: Revision,
        /// The store's revision.
        store: Revision,
    },
    /// A file's encryption key is missing or wrong, or the file was modified.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    /// A file or socket operation failed.
    #[error("cannot {operation}")]
    Io {
        /// The failed operation.
        operation: &'static str,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The readable files do not give the complete state, and this one may have the rest.
    #[error(
        "cannot access {0}; the other files do not have all of this node's data. Nothing was moved \
         or deleted: correct the file's owner and mode, or repair the disk, and try again"
    )]
    Inaccessible(String),
    /// The data was read, and is incomplete or cannot be trusted.
    #[error("{problem}; {advice}")]
    DataLost {
        /// What is wrong with the data.
        problem: String,
        /// What the operator can do.
        advice: LostDataAdvice,
    },
    /// The data has this feature level, which only a newer release supports.
    #[error(
        "the cluster is at feature level {0}, but this release supports levels up to \
         {FEATURE_LEVEL}: run the release that the other members run"
    )]
    NewerFeatureLevel(u32),
    /// The system's random number generator failed.
    #[error("cannot generate a random number: {0}")]
    Random(io::Error),
    /// TLS keys cannot be derived from the cluster secret.
    #[error("cannot set up TLS between nodes: {0}")]
    Secret(rustls::Error),
    /// openraft rejected the settings or failed to start.
    #[error("cannot start Raft: {0}")]
    Raft(Box<dyn std::error::Error + Send + Sync>),
}

impl StartError {
    /// Creates the error for data that was read and found unusable. Blocking.
    pub(super) fn data_lost(data_dir: &Path, problem: String) -> Self {
        Self::DataLost { problem, advice: LostDataAdvice::for_data_dir(data_dir) }
    }

    /// Adds the advice for lost data to an error of another module that needs it. Blocking.
    pub(super) fn with_advice(self, data_dir: &Path) -> Self {
        let is_modified = matches!(
            &self,
            Self::Encryption(error) | Self::Log(LogError::Encryption(error))
                if matches!(error.failure, DecryptFailure::Modified(_))
        );
        if is_modified || matches!(self, Self::Identity(IdentityError::MissingIdentity(_))) {
            Self::data_lost(data_dir, self.to_string())
        } else {
            self
        }
    }
}

pub(crate) fn io_error(operation: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::Io { operation, source }
}
