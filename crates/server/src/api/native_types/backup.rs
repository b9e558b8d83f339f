//! The bodies of `/quorate/v1/backups`. Times are Unix times in milliseconds.

use serde::{Deserialize, Serialize};

use crate::domain::cluster::backup::status::{FailedBackup, VerifiedBackup};
use crate::platform::backup_storage::StoredBackup;
use crate::platform::backup_storage::location::StorageLocation;

/// The response of `GET /quorate/v1/backups`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BackupReport {
    /// Whether this node has backup_url set.
    pub(crate) enabled: bool,
    pub destination: Option<String>,
    pub interval_ms: Option<u64>,
    pub keep: Option<usize>,
    pub keep_daily: Option<usize>,
    /// Unix time in milliseconds. It is not in the future while a backup is due or running.
    pub next_run_at: Option<u64>,
    pub(crate) is_requested: bool,
    pub(crate) is_overdue: bool,
    /// The revision at which the last finished attempt started.
    pub attempt_revision: u64,
    pub last_success: Option<VerifiedBackup>,
    /// Set if the last attempt failed.
    pub last_failure: Option<FailedBackup>,
    pub consecutive_failures: u32,
    pub retention_warning: Option<String>,
    /// The cluster's backups at the destination. Newest first. Null with list=false or a listError.
    pub backups: Option<Vec<BackupRow>>,
    pub list_error: Option<String>,
}

/// A backup at the destination.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BackupRow {
    pub name: String,
    pub url: String,
    /// Unix time in milliseconds.
    pub time: u64,
    pub revision: u64,
    pub size_bytes: u64,
    /// The encryption key; null if the backup is not encrypted.
    pub key_id: Option<String>,
}

impl BackupRow {
    /// Describes a backup that is directly in `directory`.
    pub fn new(directory: &StorageLocation, backup: StoredBackup) -> Self {
        let name = backup.name.to_string();
        Self {
            url: directory.url(&name),
            name,
            time: backup.name.time,
            revision: backup.name.revision,
            size_bytes: backup.size_bytes,
            key_id: backup.name.key_id,
        }
    }
}

/// The response of `POST /quorate/v1/backups`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BackupRequested {
    pub request_revision: u64,
}
