//! Warnings about access control changes that look like typos. The changes still succeed, because
//! roles and namespaces may be named before they exist.

use std::collections::BTreeSet;

use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::kind::cell::Table;
use quorate_core::store::State;
use quorate_raft::node::Node;

use super::access::ADMIN_ROLE;
use crate::access::records::{self, Permission, Role, User, role_cell, user_cell};
use crate::access::{ANONYMOUS, DNS};

/// Warns if a role that was bound to a user or a role mapping has no permissions.
pub(crate) fn given_role(node: &Node, role: &str) -> Option<String> {
    let state = node.store().freeze();
    permissions(&state, role).is_empty().then(|| {
        other_role(&state, role).unwrap_or_else(|| {
            format!(
                "role {role} has no permissions; add one with `quorate role grant {role} \
                 RESOURCE ACTIONS`"
            )
        })
    })
}

/// Warns if a token names roles that its user does not have.
pub(crate) fn of_token(node: &Node, name: &str, roles: &BTreeSet<String>) -> Option<String> {
    let user: Option<User> = node.store().look(|state| records::read(state, &user_cell(name)));
    let held = user.map(|user| user.roles).unwrap_or_default();
    let others: Vec<&str> = roles.difference(&held).map(String::as_str).collect();
    (!others.is_empty()).then(|| {
        format!(
            "user {name} does not have role {}, so the token gets no permissions from it",
            others.join(", ")
        )
    })
}

/// Warns if a grant's role or namespace differs from an existing one only in case.
pub(crate) fn granted(node: &Node, role: &str, permission: &Permission) -> Vec<String> {
    let state = node.store().freeze();
    let ids = state.namespaces().map(|namespace| namespace.id.as_str());
    let ids: Vec<&str> = ids.chain([PUBLIC_NAMESPACE]).collect();
    let namespace = permission.resource.trim().split(':').next().filter(|id| !ids.contains(id));
    let namespace = namespace.and_then(|id| in_other_case("namespace", id, ids));
    other_role(&state, role).into_iter().chain(namespace).collect()
}

/// Warns if another permission still grants part of a revoked one on the same resource.
pub(crate) fn revoked(node: &Node, role: &str, taken: &Permission) -> Option<String> {
    let held = permissions(&node.store().freeze(), role);
    let Permission { resource, action } = held.into_iter().find(|held| held.overlaps(taken))?;
    Some(format!("role {role} still has the permission {resource} {action}"))
}

fn permissions(state: &State, role: &str) -> Vec<Permission> {
    let role: Role = records::read(state, &role_cell(role)).unwrap_or_default();
    role.permissions.into_iter().collect()
}

fn other_role(state: &State, role: &str) -> Option<String> {
    let names = state.cells_under(Table::Role, "").map(|(key, _)| &*key.name);
    in_other_case("role", role, names.chain([ADMIN_ROLE, ANONYMOUS, DNS]))
}

/// Returns a warning if a known name differs from `name` only in case.
fn in_other_case<'a>(
    what: &str,
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let other = known.into_iter().find(|it| *it != name && it.eq_ignore_ascii_case(name))?;
    Some(format!(
        "{what} {name} differs from {what} {other} only in case; names are case-sensitive"
    ))
}
