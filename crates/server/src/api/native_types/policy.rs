//! The bodies of the routes for freezes, and the parts of the policy routes that the CLI reads.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::domain::policy::ended_periods::FreezePeriod;

/// Specify exactly one of until, durationMs and weekly.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "NewFreeze"))]
pub struct FreezeRequest {
    /// Namespace ID. Blank means public.
    pub namespace: String,
    /// Start, in RFC 3339 format. The default is now.
    pub from: Option<String>,
    /// End, in RFC 3339 format.
    pub until: Option<String>,
    /// Length of the freeze.
    pub duration_ms: Option<u64>,
    /// Period in every week, such as Fri 18:00-Mon 08:00.
    pub weekly: Option<String>,
    /// Offset of the weekly times from UTC, such as +08:00.
    pub utc_offset: Option<String>,
    /// One line of at most 256 characters.
    pub reason: Option<String>,
}

/// A freeze as a policy stores it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StoredFreeze {
    /// Start, in RFC 3339 format. The default is now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// End, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Period in every week, such as Fri 18:00-Mon 08:00.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weekly: Option<String>,
    /// Offset of the weekly times from UTC, such as +08:00.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utc_offset: Option<String>,
    /// One line of at most 256 characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

/// The response of `POST /quorate/v1/freezes`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "FreezeAdded"))]
pub struct FreezeResult {
    pub revision: u64,
    /// Whether the namespace had no policy, and now has one that freezes every config.
    pub created_policy: bool,
    pub freeze: StoredFreeze,
    /// Descriptions of the configs that the freeze does not cover.
    pub exemptions: Vec<String>,
}

/// The request of `POST /quorate/v1/freezes/end`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Unfreeze"))]
pub struct UnfreezeRequest {
    /// Namespace ID. Blank means public.
    pub namespace: String,
    /// Also remove the dated freezes that have not started.
    pub scheduled: bool,
    /// Reason for the change, stored in the history. One line without control characters.
    pub note: Option<String>,
    /// Reason for skipping the policy's approvals, as one line of 1 to 256 characters. It is recorded
    /// in the audit log and as an event.
    pub emergency: Option<String>,
}

/// The response of `POST /quorate/v1/freezes/end`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "FreezesEnded"))]
pub struct UnfreezeResult {
    pub revision: u64,
    /// Number of changed configs: 1, the policy.
    pub changes: usize,
    /// The dated freezes that are removed from the policy.
    #[cfg_attr(test, schemars(with = "Vec<StoredFreeze>"))]
    pub removed: Vec<Value>,
    /// The periods of weekly freezes that end.
    pub ended_periods: Vec<FreezePeriod>,
    /// The rollout that ends the freezes once it is approved. Null if they have ended.
    pub rollout: Option<u64>,
    /// Warnings about the affected rollouts.
    pub warnings: Vec<String>,
}

/// The response of `GET /quorate/v1/policy`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FreezeStatus {
    pub freeze: Option<FreezeInEffect>,
    pub ended_periods: Vec<FreezePeriod>,
}

/// The freeze that is in effect.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FreezeInEffect {
    pub reason: String,
    /// End, in Unix milliseconds.
    pub until: u64,
}
