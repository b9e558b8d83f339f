//! The operations with which the log is moved to another encryption key.

use quorate_core::encryption::KeyFingerprint;

use super::queue::LogOperation;
use super::{LogError, LogHandle};
use crate::types::LogIndex;

impl LogHandle {
    /// Returns the key of the newest segment, or `None` if it is not encrypted.
    pub(crate) fn key(&self) -> Option<KeyFingerprint> {
        self.shared.state.lock().newest_segment()?.key().cloned()
    }

    /// Returns the index through which the log must be purged so that only segments with `key`
    /// remain, or `None` if all have it.
    pub(crate) fn last_index_with_other_key(&self, key: &KeyFingerprint) -> Option<LogIndex> {
        self.shared.state.lock().last_index_through(|segment| segment.key() != Some(key))
    }

    /// Instructs the writer to start a new segment if the write key has changed, and to delete emptied
    /// segments. It does not start one while the next file is not preallocated, so repeat the
    /// request until [`Self::key`] changes.
    pub(crate) async fn follow_write_key(&self) -> Result<(), LogError> {
        self.shared.queue.reserve(0).await?.push(LogOperation::FollowWriteKey)
    }
}
