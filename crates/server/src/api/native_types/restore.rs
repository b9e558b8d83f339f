//! The requests and responses of the point-in-time restore.

use serde::{Deserialize, Serialize};

use super::cluster::HexId;
use super::config::ConfigName;
use crate::domain::config::omissions::Omission;
use crate::domain::config::restore::past_state::UnknownReason;
use crate::domain::config::restore::plan::RestoreChange;
use crate::domain::config::restore::version::RestoredVersion;

/// Give one of namespace and all, and one of revision and time.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestorePlanRequest {
    pub namespace: Option<String>,
    /// Restore all namespaces.
    pub all: bool,
    /// Default: all groups except QUORATE.
    pub group: Option<String>,
    pub revision: Option<u64>,
    /// Unix milliseconds.
    pub time: Option<u64>,
    /// Delete the configs that did not exist at the target.
    pub prune: bool,
}

/// The response of `POST /quorate/v1/restore/plan`.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RestorePlan"))]
pub struct RestorePlanReport {
    /// The target revision.
    pub revision: u64,
    /// Time of the last retained change at or before the target, in Unix milliseconds.
    pub time: Option<u64>,
    pub current_revision: u64,
    /// False if configs that were deleted after the target may be missing from all lists.
    pub is_complete: bool,
    /// The first revision whose plan is complete.
    pub complete_from: u64,
    /// Whether the caller may not read some of the configs.
    pub omits_unreadable: bool,
    pub changes: Vec<RestoreRow>,
    /// Configs whose version at the target is not known.
    pub unknown: Vec<UnknownRow>,
    /// Configs that did not exist at the target and are kept.
    pub created_later: Vec<ConfigName>,
    /// Configs that differ from the target, and are kept because Dubbo publishes them. Omitted if
    /// there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dubbo: Vec<ConfigName>,
    pub unchanged: usize,
    /// The data that the operation leaves out.
    #[serde(default)]
    pub omissions: Vec<Omission>,
    /// The ID of this cluster, for comparison with that of a backup.
    pub cluster_id: Option<HexId>,
}

/// One write of a plan.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoreRow {
    #[serde(flatten)]
    pub name: ConfigName,
    #[serde(flatten)]
    pub change: RestoreChange,
}

/// A config whose version at the target is not known.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnknownRow {
    #[serde(flatten)]
    pub name: ConfigName,
    pub reason: UnknownReason,
}

/// The body of `POST /quorate/v1/restore`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Restore"))]
pub struct RestoreRequest {
    /// The plan's target revision.
    pub revision: u64,
    /// Several changes can have at most 8 MiB in total.
    #[cfg_attr(test, schemars(length(min = 1, max = 1000)))]
    pub changes: Vec<RestorePart>,
    /// Author for the history, if the caller is not authenticated.
    pub user: Option<String>,
    /// Note for the history. Default: names the target revision.
    pub note: Option<String>,
    /// Reason for bypassing the policy. Requires the administer permission.
    pub emergency: Option<String>,
    /// Create a rollout instead of writing. All changes must be in one namespace.
    #[serde(default)]
    pub request_approval: bool,
    /// With requestApproval, as in a request for a rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub attach: bool,
    /// Checks the batch and writes nothing. The response has the current revision, or the error of
    /// a real request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// One config to restore. Without `version` and `absent`, its version comes from the history.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestorePart {
    #[serde(default)]
    pub namespace: String,
    pub group: String,
    pub data_id: String,
    /// As in the plan: 0 if the config must not exist.
    pub expected_revision: u64,
    /// A version from a backup. Default: the version in the history.
    pub version: Option<Box<RestoredVersion>>,
    /// Delete the config, because a backup shows that it did not exist.
    #[serde(default)]
    pub absent: bool,
}

/// The response of `POST /quorate/v1/restore`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoreResult {
    pub revision: u64,
    pub(crate) changes: usize,
    /// ID of the rollout, with requestApproval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
    /// Number of approvals that the rollout needs. Also present in a dry run.
    #[serde(rename = "requiredApprovals", skip_serializing_if = "Option::is_none")]
    pub(crate) required_approvals: Option<u32>,
    /// Warnings about the rollout, or about the pending rollouts that a change of the policy affects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
