//! The plan of a change: the response of `/changes` and `/changes/rollback` to a dry run with
//! `plan=true`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::domain::operation::config_name::ConfigName;
pub use crate::domain::plan::findings::Finding;
pub use crate::domain::plan::{
    BlockingRollout, DiffScope, PlannedAction, PlannedConfig, PlannedListeners,
};

/// Everything that a request would do, and every reason why it would fail.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Plan", !default))]
pub struct PlanReport {
    /// One entry per config, in the order of the request or of the history.
    pub changes: Vec<PlannedConfig>,
    /// The errors that the request would get, at most one of each kind per config. Empty if the
    /// request would succeed.
    pub refusals: Vec<PlanRefusal>,
    /// Present if a policy blocks the changes as a direct write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicyVerdict>,
    /// The versions that the plan saw. Send them as expected with the real request.
    pub expected: Vec<ExpectedVersion>,
    /// Number of nodes whose listeners are missing from the counts.
    pub silent_nodes: usize,
    /// In a rollback, the number of configs outside the request's namespace and group.
    pub skipped: usize,
    /// In a rollback, the number of changed configs that the caller may not list. They are missing
    /// from changes and expected.
    pub hidden: usize,
}

/// An error that the real request would return.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct PlanRefusal {
    /// Position in changes, starting at 1. Absent if the error concerns the whole request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<usize>,
    /// The HTTP status.
    pub status: u16,
    /// The stable error code.
    pub code: String,
    pub message: String,
    /// The details of the error code.
    pub details: BTreeMap<String, String>,
    /// Whether a policy is the cause.
    pub is_policy: bool,
}

/// The ways to make changes that a policy blocks as a direct write.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct PolicyVerdict {
    /// The policy's first objection.
    pub reason: PlanRefusal,
    /// The most approvals that a rule requires for any of the configs.
    pub approvals: u32,
    /// The name of the strategy that a rule requires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strategy: Option<String>,
    /// The freeze that blocks one of the configs now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub freeze: Option<PlannedFreeze>,
    /// Whether the caller may bypass the policy with emergency. The other refusals still apply.
    pub may_bypass: bool,
    /// Number of approvals that a request for approval needs, if it would be accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required_approvals: Option<u32>,
    /// The error that a request for approval would get.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approval_refusal: Option<PlanRefusal>,
    /// Warnings about the rollout that a request for approval would create.
    pub approval_warnings: Vec<String>,
    /// The rollout whose revert undoes this change and others without approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revert_rollout: Option<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedFreeze {
    pub reason: String,
    /// End of the freeze and of any that adjoin it, in Unix milliseconds.
    pub until: u64,
}

/// The version that a config must have for a write to proceed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ExpectedVersion {
    pub namespace: String,
    pub group: String,
    pub data_id: String,
    /// The revision of the config's last change, or 0 if the config must not exist.
    pub revision: u64,
}

impl ExpectedVersion {
    pub fn new(name: ConfigName, revision: u64) -> Self {
        let ConfigName { namespace, group, data_id } = name;
        Self { namespace, group, data_id, revision }
    }
}
