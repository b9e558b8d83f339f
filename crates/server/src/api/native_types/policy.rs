//! The bodies of `POST /quorate/v1/freezes`, and the part of a policy check that the CLI reads.

use serde::{Deserialize, Serialize};

/// The body of `POST /quorate/v1/freezes`. It needs one of `until`, `duration_ms` and `weekly`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct FreezeRequest {
    pub namespace: String,
    pub from: Option<String>,
    pub until: Option<String>,
    pub duration_ms: Option<u64>,
    pub weekly: Option<String>,
    pub utc_offset: Option<String>,
    pub reason: Option<String>,
}

/// A freeze as a policy stores it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StoredFreeze {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weekly: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utc_offset: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

/// The response of `POST /quorate/v1/freezes`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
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
#[serde(default)]
pub struct PolicyCheckResult {
    pub approvals: u32,
    pub warnings: Vec<String>,
}
