//! Imports the users and roles of another cluster, with their password hashes. An existing user or
//! role that differs is kept unless the request asks to replace it.

mod audit_items;
pub(crate) mod metadata;
mod regex_permissions;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::model::kv::{KvOp, Table};
use quorate_core::store::State;
use quorate_raft::blocking::spawn_blocking;
use serde::{Deserialize, Serialize};

use super::name_rules::{ADMIN_ROLE, check_name};
use super::roles::MAX_RESOURCE_BYTES;
use super::transaction::{
    AccessChangeError, AccessTransaction, delete_op, invalid, read_versioned,
};
use super::users::check_user_name;
use crate::auth::credentials::tokens::random_id;
use crate::auth::permissions::is_valid_resource;
use crate::auth::records::{
    self, ApiToken, Credential, Permission, Role, User, role_key, token_key, user_key,
};
use crate::auth::{ANONYMOUS_ROLE, DNS_ROLE, is_hash};
use crate::codec::excerpt::excerpt;
use crate::domain::operation::kv::put;
use crate::platform::clock;

/// Maximum total number of users and roles in one request.
const MAX_ENTRIES: usize = 1000;

/// The users and roles to import.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AccessImport {
    #[serde(default)]
    pub users: Vec<NewUser>,
    #[serde(default)]
    pub roles: Vec<NewRole>,
    /// Overwrite entries that differ.
    #[serde(default)]
    pub replace: bool,
    /// Whether to report the result without writing.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewUser {
    pub name: String,
    /// bcrypt hash. Without one, the user is created disabled.
    pub hash: Option<String>,
    #[serde(default)]
    pub roles: BTreeSet<String>,
    #[serde(default)]
    pub is_admin: bool,
    #[serde(default)]
    pub is_disabled: bool,
    /// Whether a user without a hash is created enabled, to get a credential later. It does not
    /// apply to an administrator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_credential: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewRole {
    pub name: String,
    #[serde(default)]
    pub permissions: BTreeSet<Permission>,
}

/// The result of an import. Each string is a line of text about one user, role or permission.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "AccessImported"))]
pub struct ImportReport {
    /// Created users and roles.
    pub taken: Vec<String>,
    /// Entries that differ; overwritten only with replace.
    pub changed: Vec<String>,
    /// Created users that cannot log in yet.
    pub disabled: Vec<String>,
    /// Invalid or unsupported entries.
    pub not_understood: Vec<String>,
}

/// Imports users and roles in one atomic write.
///
/// # Errors
/// Returns [`AccessChangeError`] if the request is invalid or the write fails.
pub(crate) async fn import(
    transaction: AccessTransaction<'_>,
    request: &AccessImport,
) -> Result<ImportReport, AccessChangeError> {
    let AccessImport { users, roles, replace: _, dry_run } = request;
    if users.len() + roles.len() > MAX_ENTRIES {
        return invalid(format!(
            "cannot import more than {MAX_ENTRIES} users and roles in one request"
        ));
    }
    let mut seen = BTreeSet::new();
    let user_names = users.iter().map(|user| ("user", &user.name));
    let mut names = user_names.chain(roles.iter().map(|role| ("role", &role.name)));
    if let Some((kind, name)) = names.find(|name| !seen.insert(*name)) {
        return invalid(format!(
            "the {kind} {name:?} appears twice in the import",
            name = excerpt(&name)
        ));
    }
    for role in users.iter().flat_map(|user| &user.roles) {
        check_name("role", role)?;
        if role == ADMIN_ROLE {
            return invalid(format!("the role {ADMIN_ROLE} cannot be bound; set isAdmin instead"));
        }
    }
    let ids = users.iter().map(|_| random_id()).collect::<Result<Vec<_>, _>>()?;
    let permissions = roles.iter().flat_map(|role| &role.permissions);
    let unsupported = permissions.map(|it| &it.resource).filter(|it| !is_valid_resource(it));
    let unsupported: Vec<_> = unsupported.cloned().collect();
    let state = transaction.node.store().snapshot();
    let matched = spawn_blocking(move || regex_permissions::matched(&state, unsupported));
    // The configs that match each regular expression only add detail to the report, so a failed
    // scan is not fatal.
    let matched = matched.await.unwrap_or_default();
    let what = format!("{} users, {} roles", users.len(), roles.len());
    transaction
        .commit_itemized("access import", &what, audit_items::describe, |state| {
            let (writes, report) = plan(state, request, &ids, &matched);
            Ok((if *dry_run { Vec::new() } else { writes }, report))
        })
        .await
}

/// Returns the writes of [`import`], for a preview. The IDs of new passwords are blank.
pub(super) fn preview_writes(state: &State, request: &AccessImport) -> Vec<KvOp> {
    let ids = vec![String::new(); request.users.len()];
    plan(state, request, &ids, &BTreeMap::new()).0
}

fn plan(
    state: &State,
    request: &AccessImport,
    ids: &[String],
    matched: &BTreeMap<String, String>,
) -> (Vec<KvOp>, ImportReport) {
    let AccessImport { users, roles, replace, dry_run: _ } = request;
    let mut writes = Vec::new();
    let mut report = ImportReport::default();
    for role in roles {
        plan_role(state, role, matched, *replace, &mut writes, &mut report);
    }
    let admins = records::all::<User>(state, Table::User);
    let mut admins = admins.filter(|(_, it, _)| it.is_admin && !it.is_disabled).count();
    for (user, id) in users.iter().zip(ids) {
        plan_user(state, user, id, *replace, &mut admins, &mut writes, &mut report);
    }
    (writes, report)
}

fn plan_role(
    state: &State,
    NewRole { name, permissions }: &NewRole,
    matched: &BTreeMap<String, String>,
    replace: bool,
    writes: &mut Vec<KvOp>,
    report: &mut ImportReport,
) {
    let title = format!("role {name}");
    // These roles apply to unauthenticated callers or to administrators, so an import must not
    // change them.
    if [ANONYMOUS_ROLE, DNS_ROLE, ADMIN_ROLE].contains(&&**name) {
        report
            .not_understood
            .push(format!("{title}: reserved name; grant its permissions manually"));
        return;
    }
    if let Err(AccessChangeError::Invalid(reason)) = check_name("role", name) {
        report.not_understood.push(format!("{title}: {reason}"));
        return;
    }
    let mut role = Role::default();
    for permission in permissions {
        let Permission { resource, action } = permission;
        let fits =
            permission.has_valid_action() && (1..=MAX_RESOURCE_BYTES).contains(&resource.len());
        if !fits || !is_valid_resource(resource) {
            let note = matched.get(resource).map_or("", String::as_str);
            let line = format!("{title}: {resource} {action}: grants nothing in Quorate{note}");
            report.not_understood.push(line);
        }
        if fits {
            role.permissions.insert(permission.clone());
        }
    }
    let key = role_key(name);
    match read_versioned::<Role>(state, &key) {
        None => {
            writes.push(put(key, &role, None));
            report.taken.push(title);
        }
        Some((stored, _)) if stored == role || role.permissions.is_empty() => {}
        // The stored role has no permissions, as when it was created only by binding it to a user.
        // Filling it in is not a conflict.
        Some((stored, at)) if stored.permissions.is_empty() => {
            writes.push(put(key, &role, Some(at)));
            report.taken.push(title);
        }
        Some((_, at)) => {
            if replace {
                writes.push(put(key, &role, Some(at)));
            }
            report.changed.push(format!("{title}: permissions"));
        }
    }
}

fn plan_user(
    state: &State,
    request: &NewUser,
    id: &str,
    replace: bool,
    // `admins` counts the enabled administrators that remain after the writes planned so far.
    admins: &mut usize,
    writes: &mut Vec<KvOp>,
    report: &mut ImportReport,
) {
    let NewUser { name, hash, roles, is_admin, is_disabled, awaits_credential } = request;
    let title = format!("user {name}");
    if let Err(AccessChangeError::Invalid(reason)) = check_user_name(name) {
        report.not_understood.push(format!("{title}: {reason}"));
        return;
    }
    let valid_hash = hash.as_ref().filter(|hash| is_hash(hash));
    if hash.is_some() && valid_hash.is_none() {
        report
            .not_understood
            .push(format!("{title}: the password is not a bcrypt hash with a cost of 4 to 12"));
    }
    let credential =
        |hash: &String| Credential { id: id.to_owned(), hash: hash.clone(), until_ms: None };
    let new_user = User {
        credentials: valid_hash.map(credential).into_iter().collect(),
        roles: roles.clone(),
        is_admin: *is_admin,
        // A user without a password cannot log in. Disable it, so that the check for the last
        // enabled administrator does not count it.
        is_disabled: *is_disabled || valid_hash.is_none() && (*is_admin || !awaits_credential),
    };
    let key = user_key(name);
    let Some((stored, at)) = read_versioned::<User>(state, &key) else {
        writes.push(put(key, &new_user, None));
        report.taken.push(title);
        if new_user.is_disabled {
            report.disabled.push(format!("user {name}"));
        }
        return;
    };
    let now = clock::unix_ms();
    let has =
        |hash: &String| stored.credentials.iter().any(|it| it.is_valid_at(now) && it.hash == *hash);
    let is_other_password = valid_hash.is_some_and(|hash| !has(hash));
    let differences: Vec<_> = [
        (is_other_password, "password"),
        (stored.roles != *roles, "roles"),
        (stored.is_admin != *is_admin, "administrator"),
        // Compare the disabled flag only if the import has a password. An earlier import without
        // one disabled the user, and an operator may have enabled it since.
        (valid_hash.is_some() && stored.is_disabled != *is_disabled, "disabled"),
    ]
    .into_iter()
    .filter_map(|(differs, what)| differs.then_some(what))
    .collect();
    if differences.is_empty() {
        return;
    }
    let mut line = format!("{title}: {}", differences.join(", "));
    let is_locked_out = !is_admin || *is_disabled && valid_hash.is_some();
    let removes_admin = stored.is_admin && !stored.is_disabled && is_locked_out;
    if removes_admin && *admins <= 1 {
        line.push_str(" (not replaced: this is the last administrator)");
    } else if replace {
        *admins -= usize::from(removes_admin);
        let user = User {
            credentials: if is_other_password { new_user.credentials } else { stored.credentials },
            is_disabled: if valid_hash.is_some() { *is_disabled } else { stored.is_disabled },
            ..new_user
        };
        writes.push(put(key, &user, Some(at)));
        let tokens = records::all::<ApiToken>(state, Table::Token);
        let replaced =
            tokens.filter(|(_, it, _)| is_other_password && it.user == *name && it.is_password);
        writes.extend(replaced.map(|(id, _, at)| delete_op(token_key(id), at)));
    }
    report.changed.push(line);
}
