//! The report on its keys and files that a node sends in hello responses and join requests.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::encryption::{KeyFingerprint, KeyId};
use serde::{Deserialize, Serialize};

/// A node's keys and the state of its files. It contains no key material.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyReport {
    /// The keys in the node's key file.
    pub available: Vec<KeyFingerprint>,
    /// The reason why the key file could not be reloaded.
    pub key_file_error: Option<String>,
    /// The key of the node's new files.
    pub write_key: Option<KeyFingerprint>,
    /// The result of the last scan of the node's files.
    pub progress: RewriteProgress,
}

/// A node's progress in converting its files to the active key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RewriteProgress {
    /// The active key at the time of the scan.
    pub target: Option<KeyFingerprint>,
    /// The current step.
    pub phase: RewritePhase,
    /// The reason for [`RewritePhase::Blocked`].
    pub error: Option<String>,
    /// The keys that the node's files use.
    pub needed: BTreeSet<KeyFingerprint>,
    /// The number of unencrypted files.
    pub plaintext_files: u32,
    /// The number of files that do not use the target key.
    pub pending_files: u32,
    /// The directories that the node never rewrites.
    pub leftovers: Vec<Leftover>,
}

/// A step of converting a node's files to the active key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RewritePhase {
    /// No file needs rewriting.
    #[default]
    Idle,
    /// The node waits for its turn.
    Waiting,
    /// The node is writing new files.
    Rewriting,
    /// The new files are written, and the old ones are being deleted.
    Deleting,
    /// The last attempt failed. The node retries.
    Blocked,
}

/// A directory with old data that only the operator deletes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Leftover {
    /// The directory.
    pub path: String,
    /// The keys that its files use.
    pub keys: BTreeSet<KeyId>,
    /// Whether it contains unencrypted data.
    pub has_plaintext: bool,
}

/// The reason why a node cannot use a key. The text follows the node's name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnusableKey {
    /// The key file has no key with this ID.
    #[error("does not have encryption key \"{0}\": add it to that node's encryption_key_file")]
    Missing(KeyId),
    /// The key file has another key with this ID.
    #[error(
        "has a different encryption key with the ID \"{0}\": use the same encryption_key_file on \
         all nodes"
    )]
    Different(KeyId),
    /// The key file is invalid, so the node could not restart.
    #[error("cannot reload its key file: {0}")]
    InvalidFile(String),
}

impl KeyReport {
    /// Encodes the report as JSON. The report of a node without encryption is empty.
    pub(crate) fn encode(&self) -> Bytes {
        if *self == Self::default() {
            return Bytes::new();
        }
        // Serializing strings and numbers cannot fail.
        serde_json::to_vec(self).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes a peer's report. An empty or malformed one has no keys.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }

    /// Checks that the node has `key`, and would still have it after a restart.
    ///
    /// # Errors
    /// Returns the reason why it does not.
    pub fn check_key(&self, key: &KeyFingerprint) -> Result<(), UnusableKey> {
        if let Some(error) = &self.key_file_error {
            return Err(UnusableKey::InvalidFile(error.clone()));
        }
        match self.available.iter().find(|available| available.id == key.id) {
            Some(available) if available == key => Ok(()),
            Some(_) => Err(UnusableKey::Different(key.id.clone())),
            None => Err(UnusableKey::Missing(key.id.clone())),
        }
    }

    /// Checks that the node has every key that it needs to restart.
    ///
    /// # Errors
    /// Returns the first reason why it does not.
    pub fn check_needed_keys(&self) -> Result<(), UnusableKey> {
        let mut needed = self.progress.target.iter().chain(&self.progress.needed);
        needed.try_for_each(|key| self.check_key(key))?;
        self.key_file_error.clone().map_or(Ok(()), |error| Err(UnusableKey::InvalidFile(error)))
    }
}

/// Returns the reason for rejecting a joining node that lacks the cluster's `active` key. `report`
/// is the node's encoded report.
pub(crate) fn join_rejection(active: Option<&KeyFingerprint>, report: &[u8]) -> Option<String> {
    let reason = KeyReport::decode(report).check_key(active?).err()?;
    Some(format!("the cluster is encrypted at rest, and the joining node {reason}"))
}
