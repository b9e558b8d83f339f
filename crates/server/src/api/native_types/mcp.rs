//! The bodies of the MCP routes.

use serde::{Deserialize, Serialize};

/// The body of `POST /quorate/v1/mcp/update`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "McpUpdate"))]
pub struct McpUpdateRequest {
    #[serde(default)]
    pub namespace: String,
    pub name: String,
    /// By default the latest. Required for set_latest.
    pub version: Option<String>,
    pub action: McpUpdateAction,
    /// The tool to enable or disable, instead of the version.
    pub tool: Option<String>,
    pub note: Option<String>,
    /// Submit the change as a rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub request_approval: bool,
    /// Reason for bypassing the policy. Needs the administer permission on the name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub emergency: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum McpUpdateAction {
    SetLatest,
    Enable,
    Disable,
}

/// The version that an update changed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "McpUpdated"))]
pub struct McpUpdateResult {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub version: String,
    /// The rollout that will make the change, if approval was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
}
