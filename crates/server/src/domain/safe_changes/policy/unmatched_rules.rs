//! Finds the rules of a policy that protect no existing config, which usually have a typo.

use quorate_core::key::NamespaceId;
use quorate_core::model::policy::is_policy_key;

use super::document::{PolicyDocument, PolicyRule};
use crate::auth::Caller;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Maximum number of comparisons of a config with a rule. Beyond it, nothing is reported.
const MAX_COMPARISONS: usize = 1_000_000;

/// Returns a warning for each protecting rule that matches no config. Blocking.
///
/// Returns none if a config is hidden from the caller, whose patterns could otherwise find its name.
pub(crate) fn warnings(
    snapshot: &QuerySnapshot,
    caller: &Caller,
    namespace: &NamespaceId,
    policy: &PolicyDocument,
) -> Vec<String> {
    let is_suspect = |(_, rule): &(usize, &PolicyRule)| {
        let protects = rule.approvals > 0 || rule.strategy.is_some() || rule.freeze;
        protects && (rule.group != "*" || rule.data_id != "*")
    };
    let keys = || {
        let keys = snapshot.state.configs_in(namespace).map(|(key, _)| key);
        keys.filter(|key| !is_policy_key(key))
    };
    let mut unmatched: Vec<_> = policy.rules.iter().enumerate().filter(is_suspect).collect();
    if unmatched.is_empty() || !keys().all(|key| caller.can_list_masked(key)) {
        return Vec::new();
    }
    let mut comparisons = 0;
    for key in keys() {
        comparisons += unmatched.len();
        unmatched.retain(|(_, rule)| !rule.matches(key));
        if unmatched.is_empty() || comparisons > MAX_COMPARISONS {
            return Vec::new();
        }
    }
    let warn = |(index, rule): (usize, &PolicyRule)| {
        format!("{} matches no existing config; check its patterns", rule.describe(index))
    };
    unmatched.into_iter().map(warn).collect()
}
