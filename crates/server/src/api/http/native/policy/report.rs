//! The responses that describe a stored policy or a draft of one.

use std::collections::BTreeMap;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde::Serialize;

use crate::auth::{Action, Caller};
use crate::domain::operation::policy_violation::ActiveFreeze;
use crate::domain::operation::policy_violation::DirectWrite;
use crate::domain::operation::policy_violation::InvalidPolicy;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::plan::findings::policy_warnings;
use crate::domain::policy::applicable::ApplicablePolicy;
use crate::domain::policy::document::PolicyDocument;
use crate::domain::policy::dubbo_exemption::check_level;
use crate::domain::policy::ended_periods::FreezePeriod;
use crate::domain::policy::freeze_end;
use crate::domain::policy::freeze_scope::FreezeScope;
use crate::domain::policy::parser::parse_new;
use crate::domain::policy::stored::{NamespacePolicy, Protection};
use crate::domain::policy::strategy::Strategy;
use crate::domain::rollout::affected;

/// The response of `GET /quorate/v1/policy`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Policy"))]
pub(crate) struct PolicyReport<'a> {
    namespace: &'a str,
    exists: bool,
    /// Revision of the policy's config.
    #[cfg_attr(test, schemars(with = "Option<u64>"))]
    revision: Option<Revision>,
    /// The reason the stored policy is invalid. Only the policy itself can then be changed.
    error: Option<String>,
    /// The freeze that is in effect.
    freeze: Option<FreezeReport>,
    /// The current periods of weekly freezes that were ended early. Omitted if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ended_periods: Vec<FreezePeriod>,
    /// The available strategies by name, in the form that a rollout reports.
    strategies: BTreeMap<&'a str, &'a Strategy>,
    /// Approvals that a change of the policy needs.
    policy_approvals: u32,
    /// Whether the caller may administer the whole namespace.
    can_bypass: bool,
    /// What applies to the config that group and dataId name.
    key: Option<ProtectionReport<'a>>,
    /// The part of the policy that concerns the caller. Null if the request names a config.
    applicable: Option<ApplicablePolicy>,
    /// The configs that a freeze blocks. Without permission to read the policy, it has only the
    /// applicable rules. Null if the request names a config.
    freeze_scope: Option<FreezeScope>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct FreezeReport {
    reason: String,
    /// End of the freeze and of any that adjoin it, in Unix milliseconds.
    until: u64,
}

/// The policy's requirements for one config.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ProtectionReport<'a> {
    /// Index of the matching rule, starting at 0.
    rule: Option<usize>,
    approvals: u32,
    /// Name of the required strategy.
    strategy: Option<&'a str>,
    freeze_applies: bool,
    /// The freeze that blocks this config now.
    freeze: Option<FreezeReport>,
    /// Whether the policy allows a change without a rollout.
    is_direct_write_allowed: bool,
    /// Whether the caller may change this config in an emergency.
    can_bypass: bool,
}

impl<'a> PolicyReport<'a> {
    pub(super) fn new(
        snapshot: &QuerySnapshot,
        namespace: &'a str,
        policy: &'a NamespacePolicy,
        key: Option<&GroupKey>,
        caller: &Caller,
        now_ms: u64,
    ) -> Self {
        let freeze = || {
            let ActiveFreeze { reason, until_ms } = policy.active_freeze(now_ms)?;
            Some(FreezeReport { reason, until: until_ms })
        };
        let key = key.map(|key| {
            // An invalid policy is reported in `error`.
            let Protection { rule, approvals, strategy, is_freezable } =
                policy.protection(key).unwrap_or_default();
            ProtectionReport {
                rule,
                approvals,
                strategy,
                freeze_applies: is_freezable,
                freeze: freeze().filter(|_| is_freezable),
                is_direct_write_allowed: policy
                    .check_direct_write(key, DirectWrite::Config, now_ms)
                    .is_ok(),
                can_bypass: caller.can(key, Action::Administer) && caller.can_write(key),
            }
        });
        let strategies = policy.document().into_iter().flat_map(|it| &it.strategies);
        let applicable = key.is_none().then(|| ApplicablePolicy::new(snapshot, namespace, caller));
        Self {
            namespace,
            exists: policy.revision().is_some(),
            revision: policy.revision(),
            error: policy.document().err().map(|error| error.to_string()),
            freeze: freeze(),
            ended_periods: policy.ended_periods_at(now_ms),
            strategies: strategies.map(|(name, strategy)| (name.as_str(), strategy)).collect(),
            policy_approvals: policy.document().map_or(0, PolicyDocument::max_approvals),
            can_bypass: caller.administers(namespace),
            freeze_scope: applicable.as_ref().map(|it| it.freeze_scope(policy, namespace, caller)),
            applicable,
            key,
        }
    }
}

/// The response of `POST /quorate/v1/policy/check`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "PolicyCheck"))]
pub(crate) struct DraftReport {
    valid: bool,
    error: Option<DraftError>,
    /// Approvals that publishing this content needs.
    approvals: u32,
    /// Parts of the policy that have no effect.
    warnings: Vec<String>,
    /// Present if publishing this content needs endFreeze, and the caller may publish it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    ends_freeze: bool,
    /// Warnings about the rollouts that publishing this content would affect. Present if there are
    /// any, and the caller may publish it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rollout_warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DraftError {
    /// Path of the invalid field, or empty for the whole document.
    field: String,
    message: String,
    line: Option<usize>,
    column: Option<usize>,
}

impl DraftReport {
    pub(super) fn new(node: &Node, namespace: &NamespaceId, draft: &[u8], caller: &Caller) -> Self {
        let snapshot = &QuerySnapshot::take(node);
        let now_ms = node.date().0;
        let current = NamespacePolicy::at(snapshot, namespace.as_str());
        let approvals = current.approvals_to_publish(draft, now_ms);
        let supported = |it: PolicyDocument| check_level(&it, node.feature_level()).map(|()| it);
        match parse_new(draft).and_then(supported) {
            Ok(document) => {
                let warnings = policy_warnings(snapshot, caller, namespace, &document);
                // The result depends on the names of configs, so report it only to callers who could
                // publish the draft.
                let may_publish = GroupKey::parse(namespace.as_str(), POLICY_GROUP, POLICY_DATA_ID)
                    .is_ok_and(|key| caller.can_write(&key));
                let ends_freeze = may_publish
                    && freeze_end::is_ended_by(snapshot, namespace.as_str(), draft, now_ms);
                let rollout_warnings = if may_publish {
                    affected::by_policy_change(node, caller, namespace.as_str(), Some(draft))
                } else {
                    Vec::new()
                };
                Self {
                    valid: true,
                    error: None,
                    approvals,
                    warnings,
                    ends_freeze,
                    rollout_warnings,
                }
            }
            Err(InvalidPolicy { field, reason, position }) => {
                let (line, column) = position.map(|it| (it.line, it.column)).unzip();
                let error = Some(DraftError { field, message: reason, line, column });
                Self { valid: false, error, approvals, ..Self::default() }
            }
        }
    }
}
