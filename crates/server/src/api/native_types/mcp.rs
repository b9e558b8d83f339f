//! The bodies of the MCP routes.

use serde::{Deserialize, Serialize};

/// The body of `POST /quorate/v1/mcp/update`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct McpUpdateRequest {
    #[serde(default)]
    pub namespace: String,
    pub name: String,
    /// The version to change, by default the latest.
    pub version: Option<String>,
    pub action: McpUpdateAction,
    /// The tool to enable or disable, instead of the whole version.
    pub tool: Option<String>,
    pub note: Option<String>,
    /// Whether to submit the change as a rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub request_approval: bool,
    /// The reason for bypassing the policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub emergency: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum McpUpdateAction {
    SetLatest,
    Enable,
    Disable,
}

/// The version that an update changed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct McpUpdateResult {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub version: String,
    /// The rollout that will make the change, if approval was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
}
