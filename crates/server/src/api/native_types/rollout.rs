//! The responses of the native routes for rollouts. Times are Unix milliseconds.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use crate::domain::config::masking::ContentDiff;
use crate::domain::config::redelivery::RedeliveryOffer;
use crate::domain::safe_changes::rollout::actions::RolloutAction;
use crate::domain::safe_changes::rollout::decision::WaitReason;
use crate::domain::safe_changes::rollout::gates::report::{ClientsByVersion, GateResult};
use crate::domain::safe_changes::rollout::progress::RolloutState;
use crate::domain::safe_changes::rollout::query::MetadataChange;
use crate::domain::safe_changes::rollout::record::{
    PlannedChange, PlannedOperation, RolloutCause, TimelineEntry, UserAndTime,
};
use crate::domain::safe_changes::strategy::Strategy;

/// The response of `GET /quorate/v1/rollouts`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RolloutList<R = RolloutView> {
    pub rollouts: Vec<R>,
    pub next: Option<String>,
}

/// A rollout. In a list, `gates`, `clients` and `timeline` are empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RolloutView {
    /// 0 in a dry run.
    pub id: u64,
    pub namespace: String,
    pub state: RolloutState,
    pub author: String,
    pub reason: String,
    pub(crate) request_id: Option<String>,
    pub created: u64,
    pub(crate) updated: u64,
    pub(crate) not_before: Option<u64>,
    pub not_after: u64,
    /// The revision of the rollout's last change.
    pub revision: u64,
    pub changes: Vec<RolloutChangeView>,
    /// The MCP server or agent, if the AI registry created the rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_name: Option<String>,
    /// `None` for an inline strategy, and for a rollout without steps.
    pub strategy_name: Option<String>,
    pub strategy: Strategy,
    pub required_approvals: u32,
    pub approvals: Vec<UserAndTime>,
    /// The current step, starting at 1.
    pub step: Option<usize>,
    pub(crate) step_started: Option<u64>,
    /// `None` until the cohort has the new content.
    pub bake_ends: Option<u64>,
    pub cause: Option<RolloutCause>,
    pub waiting: Option<RolloutWait>,
    /// The revision that published the changes.
    pub completed_revision: Option<u64>,
    pub reverted: Option<UserAndTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back_before: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrecovered: Option<Vec<String>>,
    /// Absent in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<RedeliveryOffer>,
    /// The actions that the caller may take now.
    pub(crate) actions: Vec<RolloutAction>,
    pub gates: Vec<GateResult>,
    pub clients: Option<ClientsByVersion>,
    pub timeline: Vec<TimelineEntry>,
    /// Only in the response to a creation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RolloutChangeView {
    #[serde(flatten)]
    pub change: PlannedChange,
    /// `None` if the diff was not requested, is too large, or a version is no longer stored.
    #[serde(default)]
    pub diff: Option<ContentDiff>,
    /// The metadata fields that change. Empty without `diff`.
    #[serde(default)]
    pub metadata: Vec<MetadataChange>,
}

/// The reason a pending rollout has not started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutWait {
    pub(crate) code: WaitReason,
    pub message: String,
}

/// The response of `GET /quorate/v1/configs/rollouts`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OpenChangeList {
    #[serde(default)]
    pub changes: Vec<OpenChangeRow>,
}

/// A config that a pending, running or paused rollout changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OpenChangeRow {
    #[serde(flatten)]
    pub name: ConfigName,
    pub operation: PlannedOperation,
    pub rollout: u64,
    pub state: RolloutState,
}
