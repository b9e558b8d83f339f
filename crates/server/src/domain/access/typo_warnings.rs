//! Warnings about access control changes that look like typos. The changes still succeed, because
//! roles and namespaces may be named before they exist.

use std::collections::BTreeSet;

use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::model::kv::Table;
use quorate_core::store::State;
use quorate_raft::node::Node;

use super::name_rules::ADMIN_ROLE;
use crate::auth::records::{self, Permission, Role, User, role_key, user_key};
use crate::auth::{ANONYMOUS_ROLE, DNS_ROLE};
use crate::codec::shell;

/// Warns if a role that was bound to a user or a role mapping has no permissions.
pub(crate) fn for_bound_role(node: &Node, role: &str) -> Option<String> {
    let state = node.store().snapshot();
    permissions(&state, role).is_empty().then(|| {
        role_case_warning(&state, role).unwrap_or_else(|| {
            format!(
                "role {role} has no permissions; add one with `quorate role grant {} \
                 RESOURCE ACTIONS`",
                shell::quote(role)
            )
        })
    })
}

/// Warns if a token names roles that its user does not have.
pub(crate) fn for_token(node: &Node, name: &str, roles: &BTreeSet<String>) -> Option<String> {
    let user: Option<User> = node.store().with_state(|state| records::read(state, &user_key(name)));
    let existing = user.map(|user| user.roles).unwrap_or_default();
    let others: Vec<&str> = roles.difference(&existing).map(String::as_str).collect();
    (!others.is_empty()).then(|| {
        format!(
            "user {name} does not have role {}, so the token gets no permissions from it",
            others.join(", ")
        )
    })
}

/// Warns if a grant's role or namespace differs from an existing one only in case.
pub(crate) fn for_grant(node: &Node, role: &str, permission: &Permission) -> Vec<String> {
    let state = node.store().snapshot();
    let ids = state.namespaces().map(|namespace| namespace.id.as_str());
    let ids: Vec<&str> = ids.chain([PUBLIC_NAMESPACE]).collect();
    let namespace = permission.resource.trim().split(':').next().filter(|id| !ids.contains(id));
    let namespace = namespace.and_then(|id| case_warning("namespace", id, ids));
    role_case_warning(&state, role).into_iter().chain(namespace).collect()
}

/// Warns if, after a revocation, another permission of the role still grants one of the revoked
/// actions on the same resource.
pub(crate) fn for_revoke(node: &Node, role: &str, revoked: &Permission) -> Option<String> {
    let existing = permissions(&node.store().snapshot(), role);
    let Permission { resource, action } =
        existing.into_iter().find(|existing| existing.overlaps(revoked))?;
    Some(format!("role {role} still has the permission {resource} {action}"))
}

fn permissions(state: &State, role: &str) -> Vec<Permission> {
    let role: Role = records::read(state, &role_key(role)).unwrap_or_default();
    role.permissions.into_iter().collect()
}

fn role_case_warning(state: &State, role: &str) -> Option<String> {
    let names = state.kv_entries_with_prefix(Table::Role, "").map(|(key, _)| &*key.name);
    case_warning("role", role, names.chain([ADMIN_ROLE, ANONYMOUS_ROLE, DNS_ROLE]))
}

/// Returns a warning if a known name differs from `name` only in case.
fn case_warning<'a>(
    kind: &str,
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let other = known.into_iter().find(|it| *it != name && it.eq_ignore_ascii_case(name))?;
    Some(format!(
        "{kind} {name} differs from {kind} {other} only in case; names are case-sensitive"
    ))
}
