//! Checks whether the namespace patterns of an endpoint and a webhook can match a namespace.

use quorate_core::key::{PUBLIC_NAMESPACE, is_key_character};
use quorate_core::model::kv::{SEPARATOR, Table};
use quorate_core::store::State;
use quorate_raft::node::Node;

use super::error::IntegrationError;
use crate::codec::glob;
use crate::domain::namespace;

/// Rejects a pattern that no namespace ID can ever match, such as a list.
pub(super) fn check_matchable(field: &'static str, pattern: &str) -> Result<(), IntegrationError> {
    if pattern.chars().all(|it| it == '*' || is_key_character(it)) {
        return Ok(());
    }
    let reason = "expected one namespace ID, in which * matches any characters; a list is not \
                  supported";
    Err(IntegrationError::Invalid { field, reason })
}

/// Rejects a webhook's namespace filter if its endpoint allows none of those namespaces.
pub(super) fn check_filter(filter: &str, allowed: &str) -> Result<(), IntegrationError> {
    let field = "namespace";
    check_matchable(field, filter)?;
    if glob::overlap(filter, allowed) {
        return Ok(());
    }
    let reason = "the endpoint allows no such namespace, so the webhook would receive no events";
    Err(IntegrationError::Invalid { field, reason })
}

/// Returns whether all patterns match a namespace that was created, or has configs or services.
pub(super) fn matches_existing(node: &Node, state: &State, patterns: [&str; 2]) -> bool {
    let is_match = |id: &str| patterns.iter().all(|pattern| glob::matches(pattern, id));
    let has_records = |table| {
        let mut entries = state.kv_entries_with_prefix(table, "");
        entries.any(|(key, _)| key.name.split(SEPARATOR).next().is_some_and(is_match))
    };
    is_match(PUBLIC_NAMESPACE)
        || state.namespaces().any(|it| is_match(it.id.as_str()))
        || namespace::used(state).any(|id| is_match(&id))
        || node.naming().has_namespace(is_match)
        || has_records(Table::Service)
        || has_records(Table::Instance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_must_share_a_possible_namespace_with_its_endpoint() {
        for (filter, allowed, is_valid) in [
            ("*", "prod", true),
            ("prod-eu", "prod-*", true),
            ("*-eu", "prod-*", true),
            ("dev", "prod-*", false),
            ("orders,billing", "*", false),
        ] {
            assert_eq!(check_filter(filter, allowed).is_ok(), is_valid, "{filter} {allowed}");
        }
    }
}
