//! The bodies of the routes for encryption at rest.

use quorate_core::encryption::KeyId;
use serde::{Deserialize, Serialize};

use crate::domain::cluster::encryption::NodeEncryptionState;

/// The response of `GET /quorate/v1/encryption`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct EncryptionStatus {
    /// `None` if encryption is off.
    pub(crate) active_key: Option<String>,
    /// Whether every member reports that all its files use the active key.
    pub(crate) is_complete: bool,
    /// The keys of the retained scheduled backups.
    pub(crate) backup_keys: Vec<String>,
    pub(crate) has_plaintext_backups: bool,
    pub(crate) nodes: Vec<NodeEncryption>,
}

/// The keys and files of one member.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct NodeEncryption {
    pub(crate) id: String,
    /// The member's HTTP address.
    pub(crate) address: String,
    pub(crate) state: NodeEncryptionState,
    pub(crate) error: Option<String>,
    /// The keys in the member's key file.
    pub(crate) available_keys: Vec<String>,
    /// The keys that the member's files use.
    pub(crate) needed_keys: Vec<String>,
    pub(crate) plaintext_files: u32,
    /// The number of files that do not use the active key.
    pub(crate) pending_files: u32,
    pub(crate) leftovers: Vec<LeftoverDirectory>,
}

/// A directory with old data, which the node never rewrites.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct LeftoverDirectory {
    pub(crate) path: String,
    pub(crate) keys: Vec<String>,
    pub(crate) has_plaintext: bool,
}

/// The request of `POST /quorate/v1/encryption/rotate`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RotateKey {
    pub(crate) key_id: KeyId,
}

/// The response of `POST /quorate/v1/encryption/rotate`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct KeyRotated {
    pub(crate) active_key: String,
    pub(crate) revision: u64,
}
