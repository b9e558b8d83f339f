//! The part of a policy that concerns one caller, who may lack permission to read the whole policy.

use std::collections::BTreeMap;

use quorate_core::key::GroupKey;
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde::Serialize;
use serde_json::Value;

use super::document::PolicyRule;
use super::fields::parse_json;
use super::freeze_scope::FreezeScope;
use super::stored::NamespacePolicy;
use crate::auth::{Action, Caller, ResourceKind};
use crate::codec::glob::{matches, overlap};
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::registry_document::RegistryDocument;

/// The rules that can match a caller's configs, in order, and the freezes to which they are subject.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ApplicablePolicy {
    /// The rules that can match a config on which the caller has a permission, in order.
    rules: Vec<PolicyRule>,
    /// The policy's freezes, if one of these rules is subject to them.
    // The freezes as written, which preserves their time zones.
    #[cfg_attr(test, schemars(with = "Vec<serde_json::Map<String, Value>>"))]
    freezes: Vec<Value>,
}

impl ApplicablePolicy {
    pub(crate) fn new(snapshot: &QuerySnapshot, namespace: &str, caller: &Caller) -> Self {
        let mut patterns = caller.config_patterns(namespace);
        if caller.can_on_kind(namespace, ResourceKind::Ai, Action::Write) {
            // An empty data ID selects only the rules for a whole group, which name no agent.
            patterns.extend(RegistryDocument::ALL.map(|kind| [kind.group(), ""]));
        }
        let policy = NamespacePolicy::at(snapshot, namespace);
        let rules = policy.document().map(|it| select(&it.rules, &patterns)).unwrap_or_default();
        let entry = snapshot.state.policy(namespace).filter(|_| rules.iter().any(|it| it.freeze));
        let stored = entry.and_then(|entry| parse_json(&entry.content()).ok());
        let freezes = stored.as_ref().and_then(|it| it.get("freezes")?.as_array());
        Self { rules, freezes: freezes.cloned().unwrap_or_default() }
    }

    /// Returns the scope of the freezes. It has only the applicable rules, unless the caller may read
    /// the policy.
    pub(crate) fn freeze_scope(
        &self,
        policy: &NamespacePolicy,
        namespace: &str,
        caller: &Caller,
    ) -> FreezeScope {
        let Ok(document) = policy.document() else { return FreezeScope::new(&[], false) };
        let may_read = GroupKey::parse(namespace, POLICY_GROUP, POLICY_DATA_ID)
            .is_ok_and(|key| caller.can(&key, Action::Read));
        let rules = if may_read { &document.rules } else { &self.rules };
        FreezeScope::new(rules, document.exempts_dubbo())
    }
}

/// Returns the rules that overlap a pair of patterns, up to the first rule that covers the pair.
fn select(rules: &[PolicyRule], patterns: &[[&str; 2]]) -> Vec<PolicyRule> {
    let mut selected = BTreeMap::new();
    for [group, data_id] in patterns {
        for (index, rule) in rules.iter().enumerate() {
            if overlap(&rule.group, group) && overlap(&rule.data_id, data_id) {
                selected.insert(index, rule);
            }
            if matches(&rule.group, group) && matches(&rule.data_id, data_id) {
                break;
            }
        }
    }
    selected.into_values().cloned().collect()
}
