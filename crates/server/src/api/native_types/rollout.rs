//! The responses of the native routes for rollouts. Times are Unix milliseconds.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use crate::domain::config::masking::ContentDiff;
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
pub(crate) struct RolloutList<R = RolloutView> {
    pub(crate) rollouts: Vec<R>,
    pub(crate) next: Option<String>,
}

/// A rollout. In a list, `gates`, `clients` and `timeline` are empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RolloutView {
    /// 0 in a dry run.
    pub(crate) id: u64,
    pub(crate) namespace: String,
    pub(crate) state: RolloutState,
    pub(crate) author: String,
    pub(crate) reason: String,
    pub(crate) request_id: Option<String>,
    pub(crate) created: u64,
    pub(crate) updated: u64,
    pub(crate) not_before: Option<u64>,
    pub(crate) not_after: u64,
    /// The revision of the rollout's last change.
    pub(crate) revision: u64,
    pub(crate) changes: Vec<RolloutChangeView>,
    /// The MCP server or agent, if the AI registry created the rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) registry_name: Option<String>,
    /// `None` for an inline strategy, and for a rollout without steps.
    pub(crate) strategy_name: Option<String>,
    pub(crate) strategy: Strategy,
    pub(crate) required_approvals: u32,
    pub(crate) approvals: Vec<UserAndTime>,
    /// The current step, starting at 1.
    pub(crate) step: Option<usize>,
    pub(crate) step_started: Option<u64>,
    /// `None` until the cohort has the new content.
    pub(crate) bake_ends: Option<u64>,
    pub(crate) cause: Option<RolloutCause>,
    pub(crate) waiting: Option<RolloutWait>,
    /// The revision that published the changes.
    pub(crate) completed_revision: Option<u64>,
    pub(crate) reverted: Option<UserAndTime>,
    /// The actions that the caller may take now.
    pub(crate) actions: Vec<RolloutAction>,
    pub(crate) gates: Vec<GateResult>,
    pub(crate) clients: Option<ClientsByVersion>,
    pub(crate) timeline: Vec<TimelineEntry>,
    /// Only in the response to a creation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct RolloutChangeView {
    #[serde(flatten)]
    pub(crate) change: PlannedChange,
    /// `None` if the diff was not requested, is too large, or a version is no longer stored.
    #[serde(default)]
    pub(crate) diff: Option<ContentDiff>,
    /// The metadata fields that change. Empty without `diff`.
    #[serde(default)]
    pub(crate) metadata: Vec<MetadataChange>,
}

/// The reason a pending rollout has not started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RolloutWait {
    pub(crate) code: WaitReason,
    pub(crate) message: String,
}

/// The response of `GET /quorate/v1/configs/rollouts`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct OpenChangeList {
    #[serde(default)]
    pub(crate) changes: Vec<OpenChangeRow>,
}

/// A config that a pending, running or paused rollout changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct OpenChangeRow {
    #[serde(flatten)]
    pub(crate) name: ConfigName,
    pub(crate) operation: PlannedOperation,
    pub(crate) rollout: u64,
    pub(crate) state: RolloutState,
}
