//! Finds the groups that a policy with approvals has left out.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP, is_policy_key};
use quorate_core::store::State;

use super::report::{Problem, ProblemSeverity, ProblemSubject};
use crate::auth::Caller;
use crate::codec::shell;
use crate::domain::namespace;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::dubbo::is_dubbo_data;
use crate::domain::policy::document::PolicyDocument;
use crate::domain::policy::stored::NamespacePolicy;

/// Returns a problem for each group in which no config matches a rule, if the viewer may list one of
/// them. Blocking.
pub(super) fn check(state: &State, viewer: &Caller, within: Option<&str>) -> Vec<Problem> {
    let mut problems = Vec::new();
    let ids = namespace::used(state)
        .filter(|id| within.is_none_or(|it| it == id) && viewer.can_access_namespace(id));
    for id in ids.filter_map(|id| NamespaceId::parse(&id).ok()) {
        let policy = NamespacePolicy::load(state, id.as_str());
        // An invalid policy blocks every change.
        let Ok(document) = policy.document() else { continue };
        if document.max_approvals() > 0 {
            problems.extend(unprotected(state, viewer, &id, document).map(problem));
        }
    }
    problems
}

/// Returns one config of each such group.
fn unprotected<'a>(
    state: &'a State,
    viewer: &Caller,
    namespace: &NamespaceId,
    policy: &PolicyDocument,
) -> impl Iterator<Item = &'a GroupKey> + use<'a> {
    let mut covered = BTreeSet::new();
    let mut examples = BTreeMap::new();
    for (key, entry) in state.configs_in(namespace) {
        let group = key.group();
        if covered.contains(group) {
            continue;
        }
        if policy.rule_for(key).is_some() {
            covered.insert(group);
            examples.remove(group);
        } else if !examples.contains_key(group)
            && viewer.can_list_masked(key)
            && needs_rule(key, entry)
        {
            examples.insert(group, key);
        }
    }
    examples.into_values()
}

/// Returns whether people change a config. It reads the content only if Dubbo may have published it.
fn needs_rule(key: &GroupKey, entry: &ConfigEntry) -> bool {
    match ConfigKind::by_name(key.parts()) {
        ConfigKind::Ordinary => !is_dubbo_data(key, entry),
        // The policy protects itself.
        ConfigKind::Rules => !is_policy_key(key),
        // Applications release MCP servers and agents, and cannot request approval.
        ConfigKind::McpServer | ConfigKind::Agent | ConfigKind::MigrationState => false,
    }
}

fn problem(example: &GroupKey) -> Problem {
    let [namespace, group, data_id] = example.parts();
    Problem {
        code: "group_unprotected".to_owned(),
        severity: ProblemSeverity::Warning,
        summary: format!("No rule of the policy covers group {namespace}/{group}"),
        cause: format!(
            "The policy requires approvals, but {data_id} and the group's other configurations can \
             change without one."
        ),
        next_step: format!(
            "Add a rule for the group, or for *, to {namespace}/{POLICY_GROUP}/{POLICY_DATA_ID}. To \
             leave the group open, give its rule no approvals."
        ),
        command: Some(format!(
            "quorate config list {} {}",
            shell::option("-n", namespace),
            shell::option("-g", group)
        )),
        time: None,
        subject: ProblemSubject::Group { namespace: namespace.to_owned(), group: group.to_owned() },
    }
}
