//! The requests and responses of the point-in-time restore.

use serde::{Deserialize, Serialize};

use super::cluster::HexId;
use super::config::ConfigName;
use crate::domain::config::omissions::Omission;
use crate::domain::config::restore::past_state::UnknownReason;
use crate::domain::config::restore::plan::RestoreChange;
use crate::domain::config::restore::version::RestoredVersion;

/// The body of `POST /quorate/v1/restore/plan`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RestorePlanRequest {
    pub namespace: Option<String>,
    pub all: bool,
    pub group: Option<String>,
    pub revision: Option<u64>,
    /// Unix time in milliseconds.
    pub time: Option<u64>,
    pub prune: bool,
}

/// The response of `POST /quorate/v1/restore/plan`.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorePlanReport {
    pub revision: u64,
    /// The time of the last retained change at or before `revision`, in Unix milliseconds.
    pub time: Option<u64>,
    pub current_revision: u64,
    /// False if configs that were deleted after `revision` may be missing from all lists.
    pub is_complete: bool,
    pub complete_from: u64,
    pub omits_unreadable: bool,
    pub changes: Vec<RestoreRow>,
    pub unknown: Vec<UnknownRow>,
    pub created_later: Vec<ConfigName>,
    pub unchanged: usize,
    /// The data that will still differ from the target. Older servers omit this and the next field.
    #[serde(default)]
    pub omissions: Vec<Omission>,
    pub cluster_id: Option<HexId>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct RestoreRow {
    #[serde(flatten)]
    pub name: ConfigName,
    #[serde(flatten)]
    pub change: RestoreChange,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct UnknownRow {
    #[serde(flatten)]
    pub name: ConfigName,
    pub reason: UnknownReason,
}

/// The body of `POST /quorate/v1/restore`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RestoreRequest {
    pub revision: u64,
    pub changes: Vec<RestorePart>,
    pub user: Option<String>,
    pub note: Option<String>,
    pub emergency: Option<String>,
    #[serde(default)]
    pub request_approval: bool,
    /// As in a request for a rollout. Omitted if false, because older servers reject it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub attach: bool,
    /// Whether only to check that the batch would be accepted. Omitted if false, like `attach`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// One config to restore. Without `version` and `absent`, its version comes from the history.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RestorePart {
    #[serde(default)]
    pub namespace: String,
    pub group: String,
    pub data_id: String,
    /// 0 if the config must not exist.
    pub expected_revision: u64,
    pub version: Option<Box<RestoredVersion>>,
    #[serde(default)]
    pub absent: bool,
}

/// The response of `POST /quorate/v1/restore`.
#[derive(Debug, Serialize, Deserialize)]
pub struct RestoreResult {
    pub revision: u64,
    pub(crate) changes: usize,
    /// The rollout that holds the changes until they are approved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
    /// The warnings about that rollout.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
