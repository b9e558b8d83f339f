//! The bodies of the routes for encryption at rest.

use quorate_core::encryption::KeyId;
use serde::{Deserialize, Serialize};

use crate::domain::cluster::encryption::NodeEncryptionState;

/// The response of `GET /quorate/v1/encryption`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EncryptionStatus {
    /// `None` if encryption is off.
    pub active_key: Option<String>,
    /// Whether every member reports that all its files use the active key.
    pub is_complete: bool,
    /// The keys of the retained scheduled backups.
    pub backup_keys: Vec<String>,
    pub has_plaintext_backups: bool,
    pub nodes: Vec<NodeEncryption>,
}

/// The keys and files of one member.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeEncryption {
    pub id: String,
    /// The member's HTTP address.
    pub address: String,
    pub state: NodeEncryptionState,
    pub error: Option<String>,
    /// The keys in the member's key file.
    pub available_keys: Vec<String>,
    /// The keys that the member's files use.
    pub needed_keys: Vec<String>,
    pub plaintext_files: u32,
    /// The number of files that do not use the active key.
    pub pending_files: u32,
    pub leftovers: Vec<LeftoverDirectory>,
}

/// A directory with old data, which the node never rewrites.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LeftoverDirectory {
    pub path: String,
    pub keys: Vec<String>,
    pub has_plaintext: bool,
}

/// The request of `POST /quorate/v1/encryption/rotate`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RotateKey {
    pub key_id: KeyId,
}

/// The response of `POST /quorate/v1/encryption/rotate`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeyRotated {
    pub(crate) active_key: String,
    pub(crate) revision: u64,
}
