//! The conditions that a change can meet: the user's permissions, and the state of the namespace.

use serde_json::{Value, json};

use super::fixture::{ACL, ADDED, APP, Case, OLD, Site, held_strategy, write};
use crate::policy::caller::ok;

/// The parts of the messages that name each cause of a rejection.
pub(super) const NO_WRITE: &str = "does not have write permission";
pub(super) const NO_ADMINISTER: &str = "does not have administer permission";
pub(super) const NEEDS_APPROVAL: &str = "need 1 approval";
pub(super) const NEEDS_ROLLOUT: &str = "need a rollout";
pub(super) const FROZEN: &str = "is frozen until";
pub(super) const LOCKED: &str = "quorate rollout abort";
pub(super) const INVALID: &str = "validation failed";
pub(super) const TOO_LARGE: &str = "content size limit exceeded";
pub(super) const TOO_MANY: &str = "Configuration limit exceeded";

/// The reason of an emergency. A printed command that repeats it must quote it.
pub(super) const EMERGENCY: &str = "INC-1: the pool's size";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Condition {
    Unprotected,
    /// The user has no `w` at all.
    ReadOnly,
    /// The user has `w`, but only on [`ACL`].
    PartialWrite,
    Approval,
    /// The policy requires a strategy, and no approval.
    Strategy,
    /// The errors are those of `Approval`, so this one is not in [`Self::ALL`].
    ApprovalAndStrategy,
    Freeze,
    /// A paused rollout updates [`APP`] and creates [`ADDED`].
    RolloutLock,
    /// A schema accepts the old content and rejects the new one.
    Validation,
    /// The old content has exactly the namespace's `maxSize`.
    SizeQuota,
    /// The namespace has exactly as many configs as its quota allows.
    CountQuota,
    /// An administrator declares an emergency to bypass an approval and a freeze.
    AdminEmergency,
    /// A user without the administer permission tries the same.
    DeveloperEmergency,
}

impl Condition {
    pub(super) const ALL: [Self; 12] = [
        Self::Unprotected,
        Self::ReadOnly,
        Self::PartialWrite,
        Self::Approval,
        Self::Strategy,
        Self::Freeze,
        Self::RolloutLock,
        Self::Validation,
        Self::SizeQuota,
        Self::CountQuota,
        Self::AdminEmergency,
        Self::DeveloperEmergency,
    ];

    /// Returns the token of the user who makes the change.
    pub(super) fn user(self, site: &Site) -> &str {
        let others = [
            (Self::ReadOnly, &site.reader),
            (Self::PartialWrite, &site.acl_writer),
            (Self::AdminEmergency, &site.admin),
        ];
        others.into_iter().find(|(it, _)| *it == self).map_or(&site.developer, |(_, token)| token)
    }

    pub(super) fn is_emergency(self) -> bool {
        matches!(self, Self::AdminEmergency | Self::DeveloperEmergency)
    }

    pub(super) async fn impose(self, case: &Case<'_>) {
        match self {
            Self::Unprotected | Self::ReadOnly | Self::PartialWrite => {}
            Self::Approval => protect(case, json!({"approvals": 1})).await,
            Self::Strategy => protect(case, json!({"strategy": "held"})).await,
            Self::ApprovalAndStrategy => {
                protect(case, json!({"approvals": 1, "strategy": "held"})).await;
            }
            Self::Freeze => {
                protect(case, json!({"freeze": true})).await;
                freeze(case).await;
            }
            Self::RolloutLock => {
                let changes = [APP, ADDED].map(|data_id| case.change(data_id, "pool: 2"));
                case.hold_rollout(&changes).await;
            }
            Self::Validation => {
                let schema = json!({"properties": {"pool": {"maximum": 100}}});
                let schemas = [APP, ADDED].map(|it| json!({"dataId": it, "schema": schema}));
                let rules = json!({"schemas": schemas}).to_string();
                write(&case.admin, "QUORATE", &[("validation.json", &rules)]).await;
            }
            Self::SizeQuota => limit(case, "maxSize", OLD.len()).await,
            Self::CountQuota => limit(case, "quota", 2).await,
            Self::AdminEmergency | Self::DeveloperEmergency => {
                protect(case, json!({"approvals": 1, "freeze": true})).await;
                freeze(case).await;
            }
        }
    }
}

/// Publishes a policy that applies `rule` to every config of the case's group except [`ACL`].
async fn protect(case: &Case<'_>, mut rule: Value) {
    rule["group"] = case.group.into();
    let mut policy = json!({"rules": [{"dataId": ACL}], "strategies": {"held": held_strategy()}});
    policy["rules"].as_array_mut().unwrap().push(rule);
    ok(&case.admin.publish_policy(&policy.to_string()).await);
}

pub(super) async fn freeze(case: &Case<'_>) {
    let freeze = json!({"namespace": case.namespace(), "durationMs": 3_600_000});
    ok(&case.admin.post("freezes", &freeze).await);
}

pub(super) async fn limit(case: &Case<'_>, name: &str, value: usize) {
    let path = format!("/nacos/v1/cs/capacity?tenant={}&{name}={value}", case.namespace());
    assert_eq!(ok(&case.admin.send("POST", &path, &Value::Null).await)["code"], 200);
}
