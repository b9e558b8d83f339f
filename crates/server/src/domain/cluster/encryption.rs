//! Encryption at rest: the state of each member, and key rotation.

use std::time::Duration;

use quorate_core::encryption::{KeyFingerprint, KeyId};
use quorate_core::time::Revision;
use quorate_raft::encryption::report::{KeyReport, RewritePhase};
use quorate_raft::encryption::rotation::RotationError;
use quorate_raft::error::ReadError;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::domain::operation::error::{OperationError, Subject};

/// Time added to a write's deadline for asking the members for their keys.
const KEY_CHECK_TIME: Duration = Duration::from_secs(3);

/// A member's progress in converting its files to the active key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum NodeEncryptionState {
    /// The cluster has no active key.
    Off,
    /// All files use the active key.
    Complete,
    /// The member has not seen the active key yet, or waits for its turn.
    Waiting,
    Rewriting,
    /// The last attempt to rewrite files failed.
    Blocked,
    /// The member is unreachable.
    #[default]
    #[serde(other)]
    Unknown,
}

impl NodeEncryptionState {
    pub(crate) fn new(active: Option<&KeyFingerprint>, report: &KeyReport) -> Self {
        match report.progress.phase {
            _ if active.is_none() => Self::Off,
            _ if active != report.progress.target.as_ref() => Self::Waiting,
            RewritePhase::Idle => Self::Complete,
            RewritePhase::Waiting => Self::Waiting,
            RewritePhase::Rewriting | RewritePhase::Deleting => Self::Rewriting,
            RewritePhase::Blocked => Self::Blocked,
        }
    }
}

/// A failure to change the active key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RotateKeyError {
    /// The current membership could not be read. Nothing was changed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A member lacks the key or did not respond. Nothing was changed.
    #[error(transparent)]
    Rejected(RotationError),
    #[error(transparent)]
    Write(#[from] OperationError),
}

/// Makes a key the active one, which enables encryption if it was off. Every member then rewrites
/// its files in the background.
///
/// # Errors
/// [`RotateKeyError`] if a member lacks the key, or the write fails.
pub(crate) async fn rotate(
    node: &Node,
    id: &KeyId,
    deadline: Instant,
) -> Result<Revision, RotateKeyError> {
    node.read_barrier(deadline).await?;
    node.rotate_key(id, deadline + KEY_CHECK_TIME).await.map_err(|error| match error {
        RotationError::Propose(cause) => {
            OperationError::Propose { subject: Subject::EncryptionKey, cause }.into()
        }
        RotationError::UnknownKeys { .. }
        | RotationError::KeyUnusable { .. }
        | RotationError::Rejected(_) => RotateKeyError::Rejected(error),
    })
}
