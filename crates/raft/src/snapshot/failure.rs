//! Tells an unreadable snapshot file from a corrupt one, and logs both.

use std::path::Path;

use quorate_core::file_io::is_inaccessible;
use quorate_core::store::snapshot::SnapshotFileError;

use crate::types::LogId;

/// Returns the file's name and the cause, if the error says nothing about the file's content.
pub(crate) fn describe_unreadable(error: &SnapshotFileError) -> Option<String> {
    let SnapshotFileError::Io { path, source, .. } = error else { return None };
    is_inaccessible(source).then(|| format!("{}: {source}", path.display()))
}

pub(super) fn log_verification_error(id: &LogId, path: &Path, error: &SnapshotFileError) {
    match describe_unreadable(error) {
        Some(error) => tracing::warn!(index = id.index, %error, "cannot read a snapshot"),
        None => {
            tracing::error!(index = id.index, path = %path.display(), %error, "snapshot verification failed");
        }
    }
}
