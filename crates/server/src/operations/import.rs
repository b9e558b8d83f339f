//! Users and roles of another cluster, taken over as they are there, passwords by their hashes. What is here and
//! differs stays, unless it is to be replaced.

mod expressions;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::kind::cell::{CellWrite, Table};
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

use super::access::{ADMIN_ROLE, LONGEST_RESOURCE, check_name, check_user_name};
use super::edit::{Edit, EditError, held, refused, removed};
use super::naming::agreed::put;
use crate::access::records::{
    self, ApiToken, Credential, Permission, Role, User, role_cell, token_cell, user_cell,
};
use crate::access::rules::is_understood;
use crate::access::tokens::random_id;
use crate::access::{ANONYMOUS, DNS, is_hash};
use crate::clock;

/// Users and roles of one request, in all.
const MOST: usize = 1000;

/// What is to be here.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Import {
    #[serde(default)]
    users: Vec<NewUser>,
    #[serde(default)]
    roles: Vec<NewRole>,
    /// What is here and differs is overwritten.
    #[serde(default)]
    replace: bool,
    /// Nothing is written.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct NewUser {
    name: String,
    /// bcrypt; none: somebody gives it a password later.
    hash: Option<String>,
    #[serde(default)]
    roles: BTreeSet<String>,
    #[serde(default)]
    is_admin: bool,
    #[serde(default)]
    is_disabled: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct NewRole {
    name: String,
    #[serde(default)]
    permissions: BTreeSet<Permission>,
}

/// What came of it, a line for each.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ImportReport {
    /// Was not here.
    taken: Vec<String>,
    /// Is here and differs: overwritten, if that was asked for.
    changed: Vec<String>,
    /// Users that cannot log in before somebody gives them a password.
    disabled: Vec<String>,
    /// Cannot be here, or grants nothing.
    not_understood: Vec<String>,
}

/// Takes over what is not here, in one write.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn import(edit: Edit<'_>, wanted: &Import) -> Result<ImportReport, EditError> {
    let Import { users, roles, replace: _, dry_run } = wanted;
    if users.len() + roles.len() > MOST {
        return refused(format!("up to {MOST} users and roles at one time are allowed"));
    }
    let names: BTreeSet<_> = users.iter().map(|it| (true, &it.name)).collect();
    let names = names.into_iter().chain(roles.iter().map(|it| (false, &it.name)));
    if names.collect::<BTreeSet<_>>().len() < users.len() + roles.len() {
        return refused("a name stands there twice");
    }
    for role in users.iter().flat_map(|user| &user.roles) {
        check_name("role", role)?;
        if role == ADMIN_ROLE {
            return refused(format!("write isAdmin for the role {ADMIN_ROLE}"));
        }
    }
    let ids = users.iter().map(|_| random_id()).collect::<Result<Vec<_>, _>>();
    let ids = ids.map_err(EditError::Refused)?;
    let permissions = roles.iter().flat_map(|role| &role.permissions);
    let odd = permissions.map(|it| &it.resource).filter(|it| !is_understood(it));
    let (odd, state): (Vec<_>, _) = (odd.cloned().collect(), edit.node.store().freeze());
    let matched = tokio::task::spawn_blocking(move || expressions::matched(&state, odd));
    // Without it there is less to read.
    let matched = matched.await.unwrap_or_default();
    let what = format!("{} users, {} roles", users.len(), roles.len());
    edit.make(("access import", &what), |state| {
        let (writes, report) = plan(state, wanted, &ids, &matched);
        Ok((if *dry_run { Vec::new() } else { writes }, report))
    })
    .await
}

fn plan(
    state: &State,
    wanted: &Import,
    ids: &[String],
    matched: &BTreeMap<String, String>,
) -> (Vec<CellWrite>, ImportReport) {
    let Import { users, roles, replace, dry_run: _ } = wanted;
    let (mut writes, mut report) = (Vec::new(), ImportReport::default());
    for role in roles {
        plan_role(state, (role, matched), *replace, &mut writes, &mut report);
    }
    let admins = records::all::<User>(state, Table::User);
    let mut admins = admins.filter(|(_, it, _)| it.is_admin && !it.is_disabled).count();
    for (user, id) in users.iter().zip(ids) {
        plan_user(state, (user, id), (*replace, &mut admins), &mut writes, &mut report);
    }
    (writes, report)
}

fn plan_role(
    state: &State,
    (NewRole { name, permissions }, matched): (&NewRole, &BTreeMap<String, String>),
    replace: bool,
    writes: &mut Vec<CellWrite>,
    report: &mut ImportReport,
) {
    let title = format!("role {name}");
    // What these may do is done by people who do not say who they are.
    if [ANONYMOUS, DNS, ADMIN_ROLE].contains(&&**name) {
        report
            .not_understood
            .push(format!("{title}: a reserved name: grant its permissions yourself"));
        return;
    }
    if let Err(EditError::Refused(reason)) = check_name("role", name) {
        report.not_understood.push(format!("{title}: {reason}"));
        return;
    }
    let mut role = Role::default();
    for permission in permissions {
        let Permission { resource, action } = permission;
        let is_action = !action.is_empty() && action.chars().all(|it| "rwa".contains(it));
        let fits = is_action && (1..=LONGEST_RESOURCE).contains(&resource.len());
        if !fits || !is_understood(resource) {
            let note = matched.get(resource).map_or("", String::as_str);
            let line = format!("{title}: {resource} {action}: grants nothing here{note}");
            report.not_understood.push(line);
        }
        if fits {
            role.permissions.insert(permission.clone());
        }
    }
    let key = role_cell(name);
    match held::<Role>(state, &key) {
        None => {
            writes.push(put(key, &role, None));
            report.taken.push(title);
        }
        Some((here, _)) if here == role || role.permissions.is_empty() => {}
        // It was bound to somebody before it was said what it may do.
        Some((here, at)) if here.permissions.is_empty() => {
            writes.push(put(key, &role, Some(at)));
            report.taken.push(title);
        }
        Some((_, at)) => {
            if replace {
                writes.push(put(key, &role, Some(at)));
            }
            report.changed.push(format!("{title}: other permissions"));
        }
    }
}

fn plan_user(
    state: &State,
    (wanted, id): (&NewUser, &str),
    // How many administrators are left by what is written so far.
    (replace, admins): (bool, &mut usize),
    writes: &mut Vec<CellWrite>,
    report: &mut ImportReport,
) {
    let NewUser { name, hash, roles, is_admin, is_disabled } = wanted;
    let title = format!("user {name}");
    if let Err(EditError::Refused(reason)) = check_user_name(name) {
        report.not_understood.push(format!("{title}: {reason}"));
        return;
    }
    let known = hash.as_ref().filter(|hash| is_hash(hash));
    if hash.is_some() && known.is_none() {
        report
            .not_understood
            .push(format!("{title}: its password is no bcrypt hash of cost 4 to 12"));
    }
    let credential =
        |hash: &String| Credential { id: id.to_owned(), hash: hash.clone(), until_ms: None };
    let fresh = User {
        credentials: known.map(credential).into_iter().collect(),
        roles: roles.clone(),
        is_admin: *is_admin,
        // Nobody can log in as it: it must not pass for the administrator that has to be there.
        is_disabled: *is_disabled || known.is_none(),
    };
    let key = user_cell(name);
    let Some((here, at)) = held::<User>(state, &key) else {
        writes.push(put(key, &fresh, None));
        report.taken.push(title);
        if known.is_none() || *is_disabled {
            report.disabled.push(format!("user {name}"));
        }
        return;
    };
    let now = clock::unix_ms();
    let has = |hash: &String| here.credentials.iter().any(|it| it.counts(now) && it.hash == *hash);
    let is_other_password = known.is_some_and(|hash| !has(hash));
    let differences: Vec<_> = [
        (is_other_password, "password"),
        (here.roles != *roles, "roles"),
        (here.is_admin != *is_admin, "administrator"),
        // Without a password it was let in by who gave it one here.
        (known.is_some() && here.is_disabled != *is_disabled, "disabled"),
    ]
    .into_iter()
    .filter_map(|(differs, what)| differs.then_some(what))
    .collect();
    if differences.is_empty() {
        return;
    }
    let mut line = format!("{title}: {}", differences.join(", "));
    let is_locked_out = !is_admin || *is_disabled && known.is_some();
    let goes = here.is_admin && !here.is_disabled && is_locked_out;
    if goes && *admins <= 1 {
        line.push_str(" (stays: the last administrator)");
    } else if replace {
        *admins -= usize::from(goes);
        let user = User {
            credentials: if is_other_password { fresh.credentials } else { here.credentials },
            is_disabled: if known.is_some() { *is_disabled } else { here.is_disabled },
            ..fresh
        };
        writes.push(put(key, &user, Some(at)));
        let tokens = records::all::<ApiToken>(state, Table::Token);
        let replaced =
            tokens.filter(|(_, it, _)| is_other_password && it.user == *name && it.is_password);
        writes.extend(replaced.map(|(id, _, at)| removed(token_cell(id), at)));
    }
    report.changed.push(line);
}
