//! The bodies of `POST /quorate/v1/freezes`, and the part of a policy check that the CLI reads.

use serde::{Deserialize, Serialize};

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

/// The response of `POST /quorate/v1/policy/check`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PolicyCheckResult {
    pub approvals: u32,
    pub warnings: Vec<String>,
    pub rollout_warnings: Vec<String>,
}
