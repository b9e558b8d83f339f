//! Adds a freeze to a namespace's policy.

use bytes::Bytes;
use quorate_core::command::{
    ChangeItem, Command, ConfigMetadata, ExpectedRevision, Transaction, WriteSource,
};
use quorate_core::content::ContentType;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::propose::propose_config_write;
use super::{PublishRequest, check, stored_metadata};
use crate::auth::{Allowed, Write};
use crate::domain::events::ring::{self, NewEvent};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::policy_violation::InvalidPolicy;
use crate::domain::operation::policy_violation::PolicyViolation;
use crate::domain::operation::propose::is_conflict;
use crate::domain::policy::fields::parse_json;
use crate::domain::policy::freeze::FreezeWindow;
use crate::domain::policy::parser::parse_freeze;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::policy::{dubbo_exemption, ended_periods};

/// A valid freeze that is not over, in the JSON form of a policy.
#[derive(Debug, Clone)]
pub(crate) struct NewFreeze {
    json: Value,
    window: FreezeWindow,
    reason: String,
}

impl NewFreeze {
    /// Validates a freeze.
    ///
    /// # Errors
    /// [`InvalidPolicy`] names the invalid field.
    pub(crate) fn new(json: Value, now_ms: u64) -> Result<Self, InvalidPolicy> {
        let freeze = parse_freeze(&json, "")?;
        if freeze.window.is_over(now_ms) {
            return Err(InvalidPolicy::new("until", "must be in the future"));
        }
        Ok(Self { json, window: freeze.window, reason: freeze.reason })
    }
}

/// The result of adding a freeze.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AddedFreeze {
    pub(crate) revision: Revision,
    /// Whether the namespace had no policy, and now has one that freezes every config.
    pub(crate) is_new_policy: bool,
    /// Descriptions of the configs that the freeze does not cover.
    pub(crate) exemptions: Vec<String>,
}

/// Adds a freeze to the policy at `policy_key`, and drops the freezes that are over. A weekly
/// freeze applies at once, even if its current period was ended.
///
/// # Errors
/// [`OperationError::Policy`] if the policy is invalid or no rule allows freezes, and the errors of
/// a publish.
pub(crate) async fn add(
    node: &Node,
    policy_key: &Allowed<Write, GroupKey>,
    freeze: &NewFreeze,
    write_source: &WriteSource,
    deadline: Instant,
) -> Result<AddedFreeze, OperationError> {
    // Catch up with the leader, because the policy may have just been published through another
    // node.
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    let key = GroupKey::clone(policy_key);
    let namespace = policy_key.namespace();
    loop {
        let (current, _) = node.store().config(&key);
        let policy = match &current {
            Some(entry) => freezable_policy(namespace, entry)?,
            None => new_policy(node).await,
        };
        let content = with_freeze(policy, freeze, node.date().0);
        let request = PublishRequest {
            content_type: ContentType::parse_or_text("json"),
            metadata: current.as_ref().map_or_else(ConfigMetadata::default, stored_metadata),
            ..PublishRequest::new(policy_key.clone(), content.clone(), write_source.clone())
        };
        check(node, &request).await?;
        let revision = current.as_ref().map(ConfigEntry::modify_revision);
        let mut transaction = Transaction {
            expected: vec![ExpectedRevision { key: key.clone(), revision }],
            changes: vec![ChangeItem::Publish(request.into_publish())],
            kv: vec![ring::append(NewEvent {
                kind: "policy.frozen".to_owned(),
                actor: write_source.user.clone(),
                namespace: namespace.to_owned(),
                reason: Some(freeze.reason.clone()).filter(|reason| !reason.is_empty()),
                ..NewEvent::default()
            })],
            ..Transaction::default()
        };
        if let Some(period) = freeze.window.period_at(node.date().0) {
            let write = node.store().with_state(|it| ended_periods::remove(it, namespace, period));
            transaction.kv.extend(write);
        }
        let command = Command::Transaction(Box::new(transaction));
        let failure =
            match propose_config_write(node, Subject::Config(key.clone()), command, deadline).await
            {
                Ok(reply) => {
                    let is_new_policy = current.is_none();
                    let policy = NamespacePolicy::draft(namespace, Some(&content[..]));
                    let rules = policy.document();
                    let exemptions = rules.map(|it| it.freeze_exemptions()).unwrap_or_default();
                    return Ok(AddedFreeze { revision: reply.revision, is_new_policy, exemptions });
                }
                Err(failure) => failure,
            };
        // After a concurrent change of the policy, the content lacks that change. The write then
        // fails its precondition, or seems to weaken the policy.
        let is_outdated = node.store().config(&key).0.map(|it| it.modify_revision()) != revision
            && (is_conflict(&failure) || matches!(failure, OperationError::Policy { .. }));
        if !is_outdated || Instant::now() >= deadline {
            return Err(failure);
        }
    }
}

/// Returns the policy for a namespace that has none. Only this one gets the exemption for Dubbo,
/// which in an existing policy would also lift approvals and earlier freezes.
async fn new_policy(node: &Node) -> Value {
    let rules = json!([{"group": "*", "dataId": "*", "freeze": true}]);
    if dubbo_exemption::is_supported(node).await {
        json!({"rules": rules, (dubbo_exemption::FIELD): true})
    } else {
        json!({"rules": rules})
    }
}

/// Returns the JSON of a stored policy, if a freeze would have an effect in it.
fn freezable_policy(namespace: &str, entry: &ConfigEntry) -> Result<Value, PolicyViolation> {
    let stored = NamespacePolicy::from_entry(namespace, Some(entry));
    let namespace = namespace.to_owned();
    if !stored.document()?.has_freezable_rule() {
        return Err(PolicyViolation::NothingToFreeze { namespace });
    }
    parse_json(&entry.content())
        .map_err(|cause| PolicyViolation::InvalidStoredPolicy { namespace, cause })
}

/// Returns the content of a policy with a freeze added.
fn with_freeze(mut policy: Value, freeze: &NewFreeze, now_ms: u64) -> Bytes {
    // A valid policy is an object, and its freezes are an array.
    let freezes = policy.as_object_mut().map(|it| it.entry("freezes").or_insert_with(|| json!([])));
    if let Some(Value::Array(freezes)) = freezes {
        let is_over = |it: &Value| parse_freeze(it, "").is_ok_and(|it| it.window.is_over(now_ms));
        freezes.retain(|existing| *existing != freeze.json && !is_over(existing));
        freezes.push(freeze.json.clone());
    }
    format!("{policy:#}\n").into_bytes().into_boxed_slice().into()
}
