//! The bodies of the routes for encryption at rest.

use quorate_core::encryption::KeyId;
use serde::{Deserialize, Serialize};

use crate::domain::cluster::encryption::NodeEncryptionState;

/// The response of `GET /quorate/v1/encryption`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EncryptionStatus {
    /// Null if encryption is off.
    pub active_key: Option<String>,
    /// Whether all files of all members use the active key.
    pub is_complete: bool,
    /// Keys of the retained scheduled backups.
    pub backup_keys: Vec<String>,
    pub has_plaintext_backups: bool,
    pub nodes: Vec<NodeEncryption>,
}

/// The keys and files of one member.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeEncryption {
    pub id: String,
    /// The member's HTTP address.
    pub address: String,
    pub state: NodeEncryptionState,
    pub error: Option<String>,
    /// Keys in the member's key file.
    pub available_keys: Vec<String>,
    /// Keys that the member's files use.
    pub needed_keys: Vec<String>,
    pub plaintext_files: u32,
    /// The number of files that do not use the active key.
    pub pending_files: u32,
    /// Directories that are never rewritten.
    pub leftovers: Vec<LeftoverDirectory>,
}

/// A directory with old data, which the node never rewrites.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LeftoverDirectory {
    pub path: String,
    pub keys: Vec<String>,
    pub has_plaintext: bool,
}

/// The request of `POST /quorate/v1/encryption/rotate`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RotateKey {
    #[cfg_attr(test, schemars(with = "String"))]
    pub key_id: KeyId,
}

/// The response of `POST /quorate/v1/encryption/rotate`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyRotated {
    pub(crate) active_key: String,
    pub(crate) revision: u64,
}
