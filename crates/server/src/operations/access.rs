//! Management of users, roles, permissions and API tokens. Each change is one optimistic
//! transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::kind::cell::{CellWrite, Fate, Table};
use quorate_core::store::State;
use quorate_raft::node::Node;

pub(crate) use super::edit::{Edit, EditError};
use super::edit::{held, refused, removed};
use super::issuers;
use super::naming::agreed::put;
use crate::access::records::{
    self, ApiToken, Chosen, Credential, Mode, Permission, Role, User, mode_cell, role_cell,
    token_cell, user_cell,
};
use crate::access::rules::is_unmatchable_lock;
use crate::access::tokens::{api_token, digest_of, random_id};
use crate::access::{ANONYMOUS, Access, DNS, LONGEST_BYTES};
use crate::clock;

/// The name of the first administrator, as in Nacos.
pub(crate) const FIRST: &str = "nacos";
/// Nacos's role name for administrators.
pub(crate) const ADMIN_ROLE: &str = "ROLE_ADMIN";
/// Maximum length of a user or role name, in characters.
const LONGEST_NAME: usize = 64;
/// Maximum length of a permission's resource, in bytes.
pub(super) const LONGEST_RESOURCE: usize = 512;
/// Maximum lifetime of an expiring API token.
pub(crate) const LONGEST_TOKEN: Duration = Duration::from_hours(366 * 24);
/// Maximum number of passwords that are valid for one user at a time.
const MOST_PASSWORDS: usize = 4;

pub(crate) fn check_name(what: &str, name: &str) -> Result<(), EditError> {
    if name.trim().is_empty() {
        return refused(format!("{what} is blank"));
    }
    let is_plain = |letter: char| !letter.is_control() && !letter.is_whitespace();
    if name.chars().count() > LONGEST_NAME || !name.chars().all(is_plain) {
        return refused(format!(
            "{what} must be at most {LONGEST_NAME} characters long, without whitespace or \
             control characters"
        ));
    }
    Ok(())
}

/// Validates a user name, and rejects the reserved names, which cannot have credentials.
pub(super) fn check_user_name(name: &str) -> Result<(), EditError> {
    check_name("username", name)?;
    if [ANONYMOUS, DNS, "operator", "cluster-secret"].contains(&name) {
        return refused(format!(
            "username {name} is reserved; to allow anonymous or DNS access, grant permissions to \
             the role {ANONYMOUS} or {DNS}"
        ));
    }
    Ok(())
}

fn check_password(password: &str) -> Result<(), EditError> {
    if password.trim().is_empty() {
        return refused("password is blank");
    }
    if password.len() > LONGEST_BYTES {
        return refused(format!("Password length must not exceed {LONGEST_BYTES} characters"));
    }
    Ok(())
}

async fn credential(access: &Access, password: &str) -> Result<Credential, EditError> {
    check_password(password)?;
    let id = random_id().map_err(EditError::Refused)?;
    Ok(Credential { id, hash: access.hash(password).await?, until_ms: None })
}

/// Creates a user. A user without a password can use only API tokens.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn create_user(
    edit: Edit<'_>,
    name: &str,
    password: Option<&str>,
    is_admin: bool,
) -> Result<(), EditError> {
    check_user_name(name)?;
    let credentials = match password {
        Some(password) => vec![credential(edit.access, password).await?],
        None => Vec::new(),
    };
    edit.make(("user add", name), |state| {
        let key = user_cell(name);
        if state.cell(&key).is_some() {
            return refused(format!("user '{name}' already exist!"));
        }
        let user = User { credentials: credentials.clone(), is_admin, ..User::default() };
        Ok((vec![put(key, &user, None)], ()))
    })
    .await
}

/// Creates the first administrator. Returns false if an administrator exists. An existing user with
/// the same name is never modified.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn create_first(edit: Edit<'_>, password: &str) -> Result<bool, EditError> {
    if has_admin(edit.node) {
        return Ok(false);
    }
    let credential = credential(edit.access, password).await?;
    edit.make(("user add", FIRST), |state| {
        if is_administered(state) {
            return Ok((Vec::new(), false));
        }
        if state.cell(&user_cell(FIRST)).is_some() {
            return refused(format!(
                "user {FIRST} exists but is disabled or is not an administrator; run `quorate \
                 user enable {FIRST}`, or remove the user first"
            ));
        }
        let credentials = vec![credential.clone()];
        let user = User { credentials, is_admin: true, ..User::default() };
        Ok((vec![put(user_cell(FIRST), &user, None)], true))
    })
    .await
}

fn is_administered(state: &State) -> bool {
    records::all::<User>(state, Table::User).any(|(_, user, _)| user.is_admin && !user.is_disabled)
}

/// Returns whether a local user has this name.
pub(crate) fn has_user(node: &Node, name: &str) -> bool {
    node.store().look(|state| state.cell(&user_cell(name)).is_some())
}

/// Returns whether an enabled administrator exists.
pub(crate) fn has_admin(node: &Node) -> bool {
    is_administered(&node.store().freeze())
}

/// Replaces a user's password. If `password` is `None`, generates and returns an API token that
/// serves as the password. Previous passwords and their login tokens stay valid for `overlap`.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn set_password(
    edit: Edit<'_>,
    name: &str,
    password: Option<&str>,
    overlap: Duration,
) -> Result<Option<String>, EditError> {
    let (fresh, token) = match password {
        Some(password) => (Some(credential(edit.access, password).await?), None),
        None => (None, Some(FreshToken::make()?)),
    };
    let overlap_ms = u64::try_from(overlap.as_millis()).unwrap_or(u64::MAX);
    let steady = edit.node.steady_time();
    edit.make(("user password", name), |state| {
        let key = user_cell(name);
        let Some((mut user, at)) = held::<User>(state, &key) else {
            return refused(format!("user {name} not exist!"));
        };
        let now = clock::unix_ms();
        let until_ms = now.saturating_add(overlap_ms);
        user.credentials.retain(|it| overlap_ms > 0 && it.counts(now));
        for old in &mut user.credentials {
            old.until_ms = Some(old.until_ms.map_or(until_ms, |until| until.min(until_ms)));
        }
        // Drop the oldest passwords, so that repeated changes cannot grow the record without limit.
        user.credentials.drain(..user.credentials.len().saturating_sub(MOST_PASSWORDS - 1));
        user.credentials.extend(fresh.clone());
        let mut writes = vec![put(key, &user, Some(at))];
        let tokens = records::all::<ApiToken>(state, Table::Token);
        for (id, old, at) in tokens.filter(|(_, it, _)| it.user == name && it.is_password) {
            let ends = state.cell(&token_cell(id)).and_then(|cell| cell.expires);
            if overlap_ms == 0 {
                writes.push(removed(token_cell(id), at));
            } else if ends.is_none_or(|ends| ends.0 > steady.0.saturating_add(overlap_ms)) {
                writes.push(lasting(put(token_cell(id), &old, Some(at)), Some(overlap_ms)));
            }
        }
        writes.extend(token.as_ref().map(|token| token.write(name, None, None)));
        Ok((writes, ()))
    })
    .await?;
    Ok(token.map(|token| token.text))
}

/// Sets the lifetime of a write's entry. `None` means that it never expires.
pub(super) fn lasting(mut write: CellWrite, milliseconds: Option<u64>) -> CellWrite {
    if let Fate::Put { lifetime_ms, .. } = &mut write.fate {
        *lifetime_ms = milliseconds;
    }
    write
}

/// A generated API token that is not stored yet.
struct FreshToken {
    id: String,
    text: String,
}

impl FreshToken {
    fn make() -> Result<Self, EditError> {
        let id = random_id().map_err(EditError::Refused)?;
        let text = api_token(&id).map_err(EditError::Refused)?;
        Ok(Self { id, text })
    }

    /// Returns the write that stores the token. A token without a lifetime serves as the user's
    /// password.
    fn write(
        &self,
        user: &str,
        roles: Option<BTreeSet<String>>,
        lifetime_ms: Option<u64>,
    ) -> CellWrite {
        let (user, digest) = (user.to_owned(), digest_of(&self.text));
        let kept = ApiToken { user, digest, roles, is_password: lifetime_ms.is_none() };
        lasting(put(token_cell(&self.id), &kept, None), lifetime_ms)
    }
}

/// Disables or enables a user. Disabling revokes login tokens permanently, while API tokens work
/// again once the user is enabled. The last administrator cannot be disabled.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn set_disabled(
    edit: Edit<'_>,
    name: &str,
    is_disabled: bool,
) -> Result<(), EditError> {
    let ids = (0..MOST_PASSWORDS).map(|_| random_id());
    let ids = ids.collect::<Result<Vec<_>, _>>().map_err(EditError::Refused)?;
    edit.make((if is_disabled { "user disable" } else { "user enable" }, name), |state| {
        let Some((mut user, at)) = held::<User>(state, &user_cell(name)) else {
            return refused(format!("user {name} not exist!"));
        };
        if is_disabled && is_last_admin(state, name, &user) {
            return refused(format!(
                "cannot disable admin: {name} is the last enabled administrator"
            ));
        }
        // Login tokens carry a credential ID, so new IDs revoke them.
        for (credential, id) in user.credentials.iter_mut().zip(&ids).filter(|_| is_disabled) {
            credential.id.clone_from(id);
        }
        let user = User { is_disabled, ..user };
        Ok((vec![put(user_cell(name), &user, Some(at))], ()))
    })
    .await
}

/// Deletes a user and the user's API tokens. Returns false if the user does not exist. The last
/// administrator cannot be deleted.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn remove_user(edit: Edit<'_>, name: &str) -> Result<bool, EditError> {
    edit.make(("user remove", name), |state| {
        let key = user_cell(name);
        let Some((user, at)) = held::<User>(state, &key) else { return Ok((Vec::new(), false)) };
        if is_last_admin(state, name, &user) {
            return refused(format!("cannot delete admin: {name}"));
        }
        let tokens = records::all::<ApiToken>(state, Table::Token);
        let tokens = tokens.filter(|(_, token, _)| token.user == name);
        let mut writes: Vec<_> = tokens.map(|(id, _, at)| removed(token_cell(id), at)).collect();
        writes.push(removed(key, at));
        Ok((writes, true))
    })
    .await
}

fn is_last_admin(state: &State, name: &str, user: &User) -> bool {
    let mut others = records::all::<User>(state, Table::User).filter(|(other, ..)| *other != name);
    user.is_admin && !others.any(|(_, other, _)| other.is_admin && !other.is_disabled)
}

/// Binds a role to a user.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn bind(edit: Edit<'_>, role: &str, name: &str) -> Result<(), EditError> {
    check_name("role", role)?;
    if role == ADMIN_ROLE {
        return refused(format!("role '{ADMIN_ROLE}' is not permitted to create!"));
    }
    edit.make(("role bind", &format!("{role} to {name}")), |state| {
        let Some((mut user, at)) = held::<User>(state, &user_cell(name)) else {
            return refused(format!("user '{name}' not found!"));
        };
        if !user.roles.insert(role.to_owned()) {
            return refused(format!("user '{name}' already bound to the role '{role}'!"));
        }
        let mut writes = vec![put(user_cell(name), &user, Some(at))];
        // Create a missing role, so that it appears in listings.
        if state.cell(&role_cell(role)).is_none() {
            writes.push(put(role_cell(role), &Role::default(), None));
        }
        Ok((writes, ()))
    })
    .await
}

/// Unbinds a role from a user or, if `name` is `None`, deletes the role and its permissions.
/// Returns false if nothing changed.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn unbind(
    edit: Edit<'_>,
    role: &str,
    name: Option<&str>,
) -> Result<bool, EditError> {
    if role == ADMIN_ROLE {
        return refused(format!("role '{ADMIN_ROLE}' is not permitted to delete!"));
    }
    edit.make(("role unbind", &format!("{role} from {}", name.unwrap_or("all"))), |state| {
        let bound = records::all::<User>(state, Table::User).filter(|(user, held, _)| {
            held.roles.contains(role) && name.is_none_or(|name| name == *user)
        });
        let mut writes: Vec<_> = bound
            .map(|(user, mut held, at)| {
                held.roles.remove(role);
                put(user_cell(user), &held, Some(at))
            })
            .collect();
        if name.is_none() {
            writes.extend(issuers::without(state, role));
        }
        let cell = held::<Role>(state, &role_cell(role)).filter(|_| name.is_none());
        writes.extend(cell.and_then(|(held, at)| match role {
            // Keep the role but empty it. Otherwise the next mode change would restore its
            // defaults.
            ANONYMOUS if held.permissions.is_empty() => None,
            ANONYMOUS => Some(put(role_cell(role), &Role::default(), Some(at))),
            _ => Some(removed(role_cell(role), at)),
        }));
        let is_there = !writes.is_empty();
        Ok((writes, is_there))
    })
    .await
}

/// Grants a permission to a role.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn grant(
    edit: Edit<'_>,
    role: &str,
    permission: &Permission,
) -> Result<(), EditError> {
    check_name("role", role)?;
    let Permission { resource, action } = permission;
    let resource = resource.trim();
    let permission = &Permission { resource: resource.to_owned(), action: action.clone() };
    let is_action = |letter: char| records::ACTIONS.contains(letter);
    if action.is_empty() || !action.chars().all(is_action) {
        return refused(format!(
            "invalid action {action:?}: use r, w, a or a combination such as rw"
        ));
    }
    if resource.is_empty() || resource.len() > LONGEST_RESOURCE {
        return refused(format!("resource must be 1 to {LONGEST_RESOURCE} bytes long"));
    }
    if is_unmatchable_lock(resource) {
        return refused(format!(
            "resource {resource} can never match a lock: locks have no namespace or group; use \
             public:*:lock/NAME"
        ));
    }
    edit.make(("role grant", &format!("{role}: {resource} {action}")), |state| {
        let (mut held, at) = match held::<Role>(state, &role_cell(role)) {
            Some((held, at)) => (held, Some(at)),
            None => (Role::default(), None),
        };
        if !held.permissions.insert(permission.clone()) {
            return Ok((Vec::new(), ()));
        }
        Ok((vec![put(role_cell(role), &held, at)], ()))
    })
    .await
}

/// Revokes a permission with [`Role::remove`] or [`Role::remove_actions`]. Returns false if the
/// role does not have it.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn revoke(
    edit: Edit<'_>,
    role: &str,
    permission: &Permission,
    remove: fn(&mut Role, &Permission) -> bool,
) -> Result<bool, EditError> {
    edit.make(
        ("role revoke", &format!("{role}: {} {}", permission.resource, permission.action)),
        |state| {
            let Some((mut held, at)) = held::<Role>(state, &role_cell(role)) else {
                return Ok((Vec::new(), false));
            };
            if !remove(&mut held, permission) {
                return Ok((Vec::new(), false));
            }
            Ok((vec![put(role_cell(role), &held, Some(at))], true))
        },
    )
    .await
}

/// Creates and returns an API token, which cannot be retrieved later. A token without a lifetime
/// serves as the user's password.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn create_token(
    edit: Edit<'_>,
    name: &str,
    roles: Option<BTreeSet<String>>,
    lifetime: Option<Duration>,
) -> Result<String, EditError> {
    if lifetime.is_some_and(|lifetime| lifetime.is_zero() || lifetime > LONGEST_TOKEN) {
        return refused("token lifetime must be greater than zero and at most 366 days");
    }
    let token = FreshToken::make()?;
    let lifetime_ms = lifetime.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
    edit.make(("token add", &format!("{} of {name}", token.id)), |state| {
        if state.cell(&user_cell(name)).is_none() {
            return refused(format!("user '{name}' not found!"));
        }
        Ok((vec![token.write(name, roles.clone(), lifetime_ms)], ()))
    })
    .await?;
    Ok(token.text)
}

/// Revokes an API token. Returns false if it does not exist.
///
/// # Errors
/// [`EditError`].
pub(crate) async fn revoke_token(edit: Edit<'_>, id: &str) -> Result<bool, EditError> {
    edit.make(("token revoke", id), |state| {
        let cell = state.cell(&token_cell(id));
        let writes = cell.map(|cell| removed(token_cell(id), cell.modify_revision));
        Ok((writes.into_iter().collect(), cell.is_some()))
    })
    .await
}

/// A snapshot of all users, roles and API tokens.
pub(crate) struct AccessRecords {
    pub(crate) mode: Option<Mode>,
    pub(crate) users: Vec<(String, User)>,
    pub(crate) roles: Vec<(String, Role)>,
    pub(crate) tokens: Vec<(String, ApiToken)>,
}

pub(crate) fn list(node: &Node) -> AccessRecords {
    let state = node.store().freeze();
    let chosen: Option<Chosen> = records::read(&state, &mode_cell());
    AccessRecords {
        mode: chosen.and_then(|chosen| chosen.mode),
        users: records::all(&state, Table::User).map(|(name, it, _)| (name.into(), it)).collect(),
        roles: records::all(&state, Table::Role).map(|(name, it, _)| (name.into(), it)).collect(),
        tokens: records::all(&state, Table::Token).map(|(id, it, _)| (id.into(), it)).collect(),
    }
}
