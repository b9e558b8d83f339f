//! Management of role bindings and permissions. Each change is one optimistic transaction.

use quorate_core::model::kv::{KvOp, Table};
use quorate_core::store::State;

use super::issuers;
use super::name_rules::{ADMIN_ROLE, check_name};
use super::transaction::{
    AccessChangeError, AccessTransaction, delete_op, invalid, read_versioned,
};
use crate::auth::ANONYMOUS_ROLE;
use crate::auth::permissions::is_unmatchable_lock;
use crate::auth::records::{self, Permission, Role, User, role_key, user_key};
use crate::codec::excerpt::excerpt;
use crate::domain::operation::kv::put;

/// Maximum length of a permission's resource, in bytes.
pub(super) const MAX_RESOURCE_BYTES: usize = 512;

/// Binds a role to a user.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn bind(
    transaction: AccessTransaction<'_>,
    role: &str,
    name: &str,
) -> Result<(), AccessChangeError> {
    check_name("role", role)?;
    if role == ADMIN_ROLE {
        return invalid(format!("role '{ADMIN_ROLE}' is not permitted to create!"));
    }
    transaction
        .commit("role bind", &format!("{role} to {name}"), |state| {
            let Some((mut user, revision)) = read_versioned::<User>(state, &user_key(name)) else {
                return Err(AccessChangeError::user_not_found(
                    name,
                    format!("user '{name}' not found!"),
                ));
            };
            if !user.roles.insert(role.to_owned()) {
                return Err(AccessChangeError::exists(
                    "role_binding",
                    role,
                    format!("user '{name}' already bound to the role '{role}'!"),
                ));
            }
            let mut writes = vec![put(user_key(name), &user, Some(revision))];
            // Create a missing role, so that it appears in listings.
            if state.kv_entry(&role_key(role)).is_none() {
                writes.push(put(role_key(role), &Role::default(), None));
            }
            Ok((writes, ()))
        })
        .await
}

/// Unbinds a role from a user or, if `name` is `None`, deletes the role and its permissions.
/// Returns false if nothing changed.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn unbind(
    transaction: AccessTransaction<'_>,
    role: &str,
    name: Option<&str>,
) -> Result<bool, AccessChangeError> {
    // A grant through Nacos's route can store a role of this name, which applies to no user.
    let is_stored = || transaction.node.store().kv_revision(&role_key(role)).is_some();
    if role == ADMIN_ROLE && (name.is_some() || !is_stored()) {
        return invalid(format!("role '{ADMIN_ROLE}' is not permitted to delete!"));
    }
    let resource = format!("{role} from {}", name.unwrap_or("all"));
    let decide = |state: &State| Ok(unbinding_writes(state, role, name));
    transaction.commit_if_any("role unbind", &resource, decide).await
}

/// Returns the writes of [`unbind`].
pub(super) fn unbinding_writes(state: &State, role: &str, name: Option<&str>) -> Vec<KvOp> {
    let users: Vec<(&str, User, _)> = match name {
        Some(name) => {
            let user = read_versioned::<User>(state, &user_key(name));
            Vec::from_iter(user.map(|(record, revision)| (name, record, revision)))
        }
        None => records::mentioning(state, Table::User, role).collect(),
    };
    let mut writes: Vec<_> = users
        .into_iter()
        .filter(|(_, record, _)| record.roles.contains(role))
        .map(|(user, mut record, revision)| {
            record.roles.remove(role);
            put(user_key(user), &record, Some(revision))
        })
        .collect();
    if name.is_none() {
        writes.extend(issuers::remove_role(state, role));
    }
    let entry = read_versioned::<Role>(state, &role_key(role)).filter(|_| name.is_none());
    writes.extend(entry.and_then(|(record, revision)| match role {
        // Keep the anonymous role, but without permissions. If it were deleted, the next
        // change of the auth mode would recreate it with its default permissions.
        ANONYMOUS_ROLE if record.permissions.is_empty() => None,
        ANONYMOUS_ROLE => Some(put(role_key(role), &Role::default(), Some(revision))),
        _ => Some(delete_op(role_key(role), revision)),
    }));
    writes
}

/// Grants a permission to a role.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn grant(
    transaction: AccessTransaction<'_>,
    role: &str,
    permission: &Permission,
) -> Result<(), AccessChangeError> {
    check_name("role", role)?;
    let Permission { resource, action } = permission;
    let resource = resource.trim();
    let permission = &Permission { resource: resource.to_owned(), action: action.clone() };
    if !permission.has_valid_action() {
        return invalid(format!(
            "invalid action {action:?}: use r, w, a, v, m or a combination such as rw",
            action = excerpt(&action)
        ));
    }
    if permission.has_config_action() && resource.starts_with("cluster/") {
        return invalid(format!(
            "invalid action {action:?} for {resource}: v and m apply only to configs; use r or w",
            action = excerpt(&action)
        ));
    }
    if resource.is_empty() || resource.len() > MAX_RESOURCE_BYTES {
        return invalid(format!("resource must be 1 to {MAX_RESOURCE_BYTES} bytes long"));
    }
    if is_unmatchable_lock(resource) {
        return invalid(format!(
            "resource {resource} can never match a lock: locks have no namespace or group; use \
             public:*:lock/NAME"
        ));
    }
    transaction
        .commit("role grant", &format!("{role}: {resource} {action}"), |state| {
            let (mut record, revision) = match read_versioned::<Role>(state, &role_key(role)) {
                Some((record, revision)) => (record, Some(revision)),
                None => (Role::default(), None),
            };
            if !record.permissions.insert(permission.clone()) {
                return Ok((Vec::new(), ()));
            }
            Ok((vec![put(role_key(role), &record, revision)], ()))
        })
        .await
}

/// Revokes a permission with [`Role::remove`] or [`Role::remove_actions`]. Returns false if the
/// role does not have it.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn revoke(
    transaction: AccessTransaction<'_>,
    role: &str,
    permission: &Permission,
    remove: fn(&mut Role, &Permission) -> bool,
) -> Result<bool, AccessChangeError> {
    let resource = format!("{role}: {} {}", permission.resource, permission.action);
    let decide = |state: &State| Ok(revocation_writes(state, role, permission, remove));
    transaction.commit_if_any("role revoke", &resource, decide).await
}

/// Returns the writes of [`revoke`].
pub(super) fn revocation_writes(
    state: &State,
    role: &str,
    permission: &Permission,
    remove: fn(&mut Role, &Permission) -> bool,
) -> Vec<KvOp> {
    let Some((mut record, revision)) = read_versioned::<Role>(state, &role_key(role)) else {
        return Vec::new();
    };
    if !remove(&mut record, permission) {
        return Vec::new();
    }
    vec![put(role_key(role), &record, Some(revision))]
}
