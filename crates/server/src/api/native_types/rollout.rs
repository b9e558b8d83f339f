//! The responses of the native routes for rollouts. Times are Unix milliseconds.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use crate::domain::config::masking::ContentDiff;
use crate::domain::policy::strategy::Strategy;
use crate::domain::rollout::actions::RolloutAction;
use crate::domain::rollout::decision::WaitReason;
use crate::domain::rollout::gates::report::{ClientsByVersion, GateResult};
use crate::domain::rollout::outlook::StartObstacle;
use crate::domain::rollout::progress::RolloutState;
use crate::domain::rollout::query::MetadataChange;
use crate::domain::rollout::record::{
    PlannedChange, PlannedOperation, RolloutCause, TimelineEntry, UserAndTime,
};
use crate::domain::rollout::redelivery::RedeliveryOffer;

/// The response of `GET /quorate/v1/rollouts`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct RolloutList<R = RolloutView> {
    pub rollouts: Vec<R>,
    pub next: Option<String>,
}

/// A rollout. In a list, `gates`, `clients` and `timeline` are empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Rollout"))]
pub struct RolloutView {
    /// 0 in a dry run.
    pub id: u64,
    pub namespace: String,
    pub state: RolloutState,
    pub author: String,
    pub reason: String,
    pub(crate) request_id: Option<String>,
    /// Time of creation, in Unix milliseconds.
    pub created: u64,
    /// Time of the last change, in Unix milliseconds.
    pub(crate) updated: u64,
    /// Earliest start, in Unix milliseconds.
    pub(crate) not_before: Option<u64>,
    /// Latest start, in Unix milliseconds.
    pub not_after: u64,
    /// Revision of the rollout's last change.
    pub revision: u64,
    pub changes: Vec<RolloutChangeView>,
    /// The MCP server or agent, if the AI registry created the rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_name: Option<String>,
    /// Null for an inline strategy, and for a rollout without steps.
    pub strategy_name: Option<String>,
    pub strategy: Strategy,
    pub required_approvals: u32,
    pub approvals: Vec<UserAndTime>,
    /// Current step, starting at 1.
    pub step: Option<usize>,
    /// Start of the step, in Unix milliseconds.
    pub(crate) step_started: Option<u64>,
    /// Expected end of the bake time, in Unix milliseconds. Null until the cohort has the new
    /// content.
    pub bake_ends: Option<u64>,
    /// Reason the rollout is paused or has ended.
    pub cause: Option<RolloutCause>,
    /// Reason a pending rollout has not started.
    pub waiting: Option<RolloutWait>,
    /// Revision that published the changes.
    pub completed_revision: Option<u64>,
    pub reverted: Option<UserAndTime>,
    /// The last rollout that had one of the same contents and was rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back_before: Option<u64>,
    /// The clients that still fail their probes after a rollback. Absent while that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrecovered: Option<Vec<String>>,
    /// Absent in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<RedeliveryOffer>,
    /// Actions that the caller may take now.
    pub actions: Vec<RolloutAction>,
    /// The leader's latest results. Only in GET /rollouts/{id}.
    pub gates: Vec<GateResult>,
    pub clients: Option<ClientsByVersion>,
    /// Empty in a list.
    pub timeline: Vec<TimelineEntry>,
    /// In the response to a creation. For a pending change of the policy, also in the responses of a
    /// read and an approval. Omitted if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One change of a rollout.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RolloutChangeView {
    #[serde(flatten)]
    pub change: PlannedChange,
    /// Null without diff=true, if a version is no longer stored, or after 32 MiB or 10 seconds of
    /// diffs.
    #[serde(default)]
    pub diff: Option<ContentDiff>,
    /// The metadata fields that change. Empty if diff is null. The value of encryptedDataKey is not
    /// shown.
    #[serde(default)]
    pub metadata: Vec<MetadataChange>,
}

/// The reason a pending rollout has not started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RolloutWait {
    pub(crate) code: WaitReason,
    pub message: String,
    /// Present if the rollout would end as conflicted instead of starting. Validation is not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) obstacle: Option<StartObstacle>,
    /// End of the freeze that applies at the earliest start, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) frozen_until: Option<u64>,
    /// The code after the caller's approval. Only in GET /rollouts/{id}, if the caller can approve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) after_approval: Option<WaitReason>,
}

impl RolloutWait {
    /// Returns whether the rollout has to be submitted again, because waiting cannot start it.
    #[must_use]
    pub const fn is_futile(&self) -> bool {
        matches!(self.obstacle, Some(StartObstacle::KeyChanged | StartObstacle::AuthorRemoved))
    }
}

/// The response of `GET /quorate/v1/configs/rollouts`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OpenChangeList {
    #[serde(default)]
    pub changes: Vec<OpenChangeRow>,
}

/// A config that a pending, running or paused rollout changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OpenChangeRow {
    #[serde(flatten)]
    pub name: ConfigName,
    pub operation: PlannedOperation,
    pub rollout: u64,
    #[cfg_attr(test, schemars(with = "String", extend("enum" = ["pending", "running", "paused"])))]
    pub state: RolloutState,
    /// Whether the caller has permission to abort the rollout.
    #[serde(rename = "mayAbort", skip_serializing_if = "Option::is_none")]
    pub may_abort: Option<bool>,
}
