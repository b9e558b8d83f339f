//! The replicated record of a rollout.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::command::ExpectedRevision;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::gray::RolloutRule;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};

use super::gates::report::GateResult;
use super::progress::RolloutProgress;
use crate::auth::authorization::reviewer::Person;
use crate::auth::permissions::RULES_GROUP;
use crate::auth::{Action, AiName, Caller};
use crate::domain::config::applied::AppliedWrite;
use crate::domain::policy::ended_periods::FreezePeriod;
use crate::domain::policy::strategy::Strategy;
use crate::domain::policy::strategy::step::cohort_rule;

/// A change that waits for approvals or a scheduled time, or is released in steps. Its changes and
/// strategy never change, so an approval refers to exactly what ships.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rollout {
    pub(crate) id: u64,
    pub(crate) namespace: String,
    /// The author's name, as in the history.
    pub(crate) author: String,
    /// The author's account, if the author had one.
    pub(crate) person: Option<Person>,
    /// Whether the author lacked `a` on a changed config in the group `QUORATE` at the submission.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_proposal: bool,
    pub(crate) reason: String,
    pub(crate) request_id: Option<String>,
    /// A digest of the changes, to recognize a repeated request. It is never shown.
    pub(crate) digest: String,
    /// All times in a record are Unix milliseconds.
    pub(crate) created: u64,
    pub(crate) updated: u64,
    pub(crate) not_before: Option<u64>,
    pub(crate) not_after: u64,
    pub(crate) changes: Vec<PlannedChange>,
    /// The MCP server or agent, if the AI registry created the rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) registry_name: Option<String>,
    pub(crate) strategy_name: Option<String>,
    pub(crate) strategy: Strategy,
    /// The number of approvals that the policy required at the creation or the start.
    pub(crate) required_approvals: u32,
    /// While the rollout is pending, this includes approvals that no longer count: see
    /// [`super::access::counted_approvals`].
    pub(crate) approvals: Vec<Approval>,
    pub(crate) progress: RolloutProgress,
    pub(crate) step_started: Option<u64>,
    /// The expected end of the bake time, for display.
    pub(crate) bake_ends: Option<u64>,
    pub(crate) ended: Option<u64>,
    /// The reason the rollout is paused or has ended.
    pub(crate) cause: Option<RolloutCause>,
    pub(crate) reverted: Option<UserAndTime>,
    /// The revision at which a staged rollout created its new configs. Set at completion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) creation_revision: Option<u64>,
    /// Whether the change to the policy ends a freeze.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ends_freeze: bool,
    /// The periods of weekly freezes that end when the policy is published.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) ended_periods: Vec<FreezePeriod>,
    /// The records of `quorate apply` that the completion writes. Empty once the rollout has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) applied: Vec<AppliedWrite>,
    /// The addresses that `count` and `percent` steps have selected by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) selected: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) waivers: BTreeSet<RolloutWaiver>,
    /// Whether an earlier selection had any client.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) had_clients: bool,
    /// The number of keys that the updates add to their configs. Set at the start.
    #[serde(default)]
    pub(crate) added_keys: usize,
    /// The last rollout that had one of the same contents and was rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rolled_back_before: Option<u64>,
    /// By the index of a change, the last rollout that had the same change and was rejected. Shown
    /// only to callers who may read that config.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) rejected_before: BTreeMap<usize, u64>,
    /// The clients that still fail their probes after a rollback, once that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unrecovered: Option<Vec<String>>,
    pub(crate) timeline: Vec<TimelineEntry>,
}

/// A check that a person has overruled when approving or resuming the rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RolloutWaiver {
    /// The rollout starts although its external gates have not passed.
    FirstCheck,
    /// The first step may reach all clients of an application, because they share an address.
    SharedAddress,
    /// The rollout completes if it still has no listeners.
    NoListeners,
}

/// One change of a rollout, without its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedChange {
    pub group: String,
    pub data_id: String,
    pub operation: PlannedOperation,
    /// The content type.
    pub(crate) r#type: String,
    /// The config's revision when the rollout was created, or null if it did not exist.
    pub(crate) base_revision: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum PlannedOperation {
    Create,
    Update,
    Remove,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Approval {
    pub(crate) person: Person,
    pub(crate) time: u64,
    /// Whether [`Rollout::is_administered_by`] held for the reviewer's credential. Only in a proposal.
    #[serde(default, rename = "byAdministrator", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_by_administrator: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UserAndTime {
    pub user: String,
    /// Time, in Unix milliseconds.
    pub time: u64,
}

/// The machine-readable reason a rollout is paused or has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum CauseCode {
    User,
    ManualStep,
    Freeze,
    GateUnknown,
    Restored,
    GateFailed,
    Aborted,
    Rejected,
    Expired,
    KeyChanged,
    KeyInRollout,
    /// The content no longer passes validation or quotas.
    Invalid,
    PolicyChanged,
    Promoted,
}

/// The reason a rollout is paused or has ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RolloutCause {
    pub(crate) code: CauseCode,
    pub message: String,
    /// The gate that failed or could not decide.
    pub gate: Option<GateResult>,
    /// Up to 100 clients that received a change which was rolled back.
    #[serde(default, rename = "restartAddresses", skip_serializing_if = "Vec::is_empty")]
    pub(crate) restart_addresses: Vec<String>,
}

impl RolloutCause {
    pub(crate) fn new(code: CauseCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), gate: None, restart_addresses: Vec::new() }
    }
}

/// One event in the life of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TimelineEntry {
    /// Time, in Unix milliseconds.
    pub time: u64,
    /// The new state, or approved, step, reselected, measurement, resumed, reverted, stalled,
    /// unrecovered or recovered.
    pub event: String,
    /// Empty for an action of the controller.
    pub user: String,
    pub step: Option<usize>,
    pub message: String,
}

impl Rollout {
    pub(crate) fn has_unrecovered(&self) -> bool {
        self.unrecovered.as_ref().is_some_and(|it| !it.is_empty())
    }

    /// Returns the warning about content that is submitted again.
    pub(super) fn resubmission(&self) -> Option<String> {
        let id = self.rolled_back_before?;
        Some(format!("rollout {id} had the same content and was rolled back"))
    }

    /// Returns the keys of the changes, in their order.
    pub(crate) fn keys(&self) -> Vec<GroupKey> {
        self.base_revisions().into_iter().map(|base| base.key).collect()
    }

    /// Returns each key with the revision on which its change is based.
    pub(crate) fn base_revisions(&self) -> Vec<ExpectedRevision> {
        let base = |change: &PlannedChange| {
            // The parts come from a valid key, so this never fails.
            let key = GroupKey::parse(&self.namespace, &change.group, &change.data_id).ok()?;
            Some(ExpectedRevision { key, revision: change.base_revision.map(Revision) })
        };
        self.changes.iter().filter_map(base).collect()
    }

    /// Returns the keys of the configs that exist and stay. Only their changes can be staged.
    pub(crate) fn updated_keys(&self) -> Vec<GroupKey> {
        self.keys_with(PlannedOperation::Update)
    }

    /// Returns the keys to which a policy's strategy applies. Queries of the AI registry ignore gray
    /// releases, so steps would test nothing.
    pub(crate) fn stageable_keys(&self) -> Vec<GroupKey> {
        if self.registry_name.is_some() { Vec::new() } else { self.updated_keys() }
    }

    /// Returns whether an `ai/` permission stands in for the permission on the rollout's configs.
    pub(crate) fn is_granted_by_name(&self, caller: &Caller, action: Action) -> bool {
        let Some(name) = &self.registry_name else { return false };
        NamespaceId::parse(&self.namespace).is_ok_and(|namespace| {
            let name = AiName::new(namespace, name);
            caller.can(&name, Action::Read) && caller.can(&name, action)
        })
    }

    /// Returns whether the caller has `a` on all of the rollout's configs in the group `QUORATE`.
    pub(crate) fn is_administered_by(&self, caller: &Caller) -> bool {
        let is_rules = |key: &&GroupKey| key.group() == RULES_GROUP;
        self.keys().iter().filter(is_rules).all(|key| caller.can(key, Action::Administer))
    }

    /// Returns whether a list response may include the rollout for the caller.
    pub(crate) fn is_listed_for(&self, caller: &Caller) -> bool {
        self.is_granted_by_name(caller, Action::Read)
            || self.keys().iter().all(|key| caller.can_list_masked(key))
    }

    /// Returns the keys of the changes that make one kind of operation.
    pub(crate) fn keys_with(&self, operation: PlannedOperation) -> Vec<GroupKey> {
        let changes = self.keys().into_iter().zip(&self.changes);
        changes.filter(|(_, change)| change.operation == operation).map(|(key, _)| key).collect()
    }

    /// Returns the rule that selects the current cohort.
    pub(crate) fn rule(&self) -> RolloutRule {
        let RolloutProgress { step, cohort, .. } = self.progress;
        cohort_rule(self.id, &self.strategy.steps, step, cohort.threshold, &self.selected)
    }

    /// Returns the current step, starting at 1, or `None` if the rollout has entered none.
    pub(crate) fn step(&self) -> Option<usize> {
        Some(self.progress.step).filter(|step| *step > 0)
    }
}
