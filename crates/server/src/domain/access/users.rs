//! Management of users and API tokens. Each change is one optimistic transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::model::kv::{KvKey, KvOp, Mutation, Table};
use quorate_core::store::State;
use quorate_core::time::{Revision, to_millis};
use quorate_raft::node::Node;
use serde::de::DeserializeOwned;

use super::name_rules::check_name;
use super::offboarding;
pub(crate) use super::transaction::{AccessChangeError, AccessTransaction};
use super::transaction::{delete_op, invalid, read_versioned};
use crate::auth::credentials::tokens::{api_token, api_token_id, random_id, token_digest};
use crate::auth::records::{
    self, ApiToken, AuthMode, Credential, ModeRecord, Role, User, mode_key, role_key, token_key,
    user_key,
};
use crate::auth::{ANONYMOUS_ROLE, Auth, DNS_ROLE, MAX_PASSWORD_BYTES};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::kv::put;
use crate::platform::clock;

/// The name of the first administrator, as in Nacos.
pub(crate) const FIRST_ADMIN: &str = "nacos";
/// Maximum lifetime of an expiring API token.
pub(crate) const MAX_TOKEN_LIFETIME: Duration = Duration::from_hours(366 * 24);
/// Maximum number of passwords that are valid for one user at a time.
const MAX_PASSWORDS: usize = 4;

/// Validates a user name, and rejects the reserved names, which cannot have credentials.
pub(super) fn check_user_name(name: &str) -> Result<(), AccessChangeError> {
    check_name("username", name)?;
    if [ANONYMOUS_ROLE, DNS_ROLE, "operator", "cluster-secret"].contains(&name) {
        return invalid(format!(
            "username {name} is reserved; to allow anonymous or DNS access, grant permissions to \
             the role {ANONYMOUS_ROLE} or {DNS_ROLE}"
        ));
    }
    Ok(())
}

fn check_password(password: &str) -> Result<(), AccessChangeError> {
    if password.trim().is_empty() {
        return invalid("password is blank");
    }
    if password.len() > MAX_PASSWORD_BYTES {
        return invalid(format!("Password length must not exceed {MAX_PASSWORD_BYTES} characters"));
    }
    // A login takes such a password for a token, so it could never succeed.
    if api_token_id(password).is_some() {
        return invalid(
            "an API token or generated password cannot be set as a password; generate a new one",
        );
    }
    Ok(())
}

async fn credential(access: &Auth, password: &str) -> Result<Credential, AccessChangeError> {
    check_password(password)?;
    let id = random_id()?;
    Ok(Credential { id, hash: access.hash_password(password).await?, until_ms: None })
}

/// Creates a user. A user without a password can use only API tokens.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn create_user(
    transaction: AccessTransaction<'_>,
    name: &str,
    password: Option<&str>,
    is_admin: bool,
) -> Result<(), AccessChangeError> {
    check_user_name(name)?;
    let credentials = match password {
        Some(password) => vec![credential(transaction.access, password).await?],
        None => Vec::new(),
    };
    transaction
        .commit("user add", name, |state| {
            let key = user_key(name);
            if state.kv_entry(&key).is_some() {
                return Err(AccessChangeError::exists(
                    "user",
                    name,
                    format!("user '{name}' already exist!"),
                ));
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
/// [`AccessChangeError`].
pub(crate) async fn create_first_admin(
    transaction: AccessTransaction<'_>,
    password: &str,
) -> Result<bool, AccessChangeError> {
    if has_admin(transaction.node) {
        return Ok(false);
    }
    let credential = credential(transaction.access, password).await?;
    transaction.commit("user add", FIRST_ADMIN, |state| {
        if has_enabled_admin(state) {
            return Ok((Vec::new(), false));
        }
        if state.kv_entry(&user_key(FIRST_ADMIN)).is_some() {
            return invalid(format!(
                "user {FIRST_ADMIN} exists but is disabled or is not an administrator; run `quorate \
                 user enable {FIRST_ADMIN}`, or remove the user first"
            ));
        }
        let credentials = vec![credential.clone()];
        let user = User { credentials, is_admin: true, ..User::default() };
        Ok((vec![put(user_key(FIRST_ADMIN), &user, None)], true))
    })
    .await
}

fn has_enabled_admin(state: &State) -> bool {
    records::all::<User>(state, Table::User).any(|(_, user, _)| user.is_admin && !user.is_disabled)
}

/// Returns whether a local user has this name.
pub(crate) fn has_user(node: &Node, name: &str) -> bool {
    node.store().with_state(|state| state.kv_entry(&user_key(name)).is_some())
}

/// Returns whether an enabled administrator exists.
pub(crate) fn has_admin(node: &Node) -> bool {
    has_enabled_admin(&node.store().snapshot())
}

/// Replaces a user's password. If `password` is `None`, generates and returns an API token that
/// serves as the password. Previous passwords, and the login tokens obtained with them, stay valid
/// for the grace period `overlap`.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn set_password(
    transaction: AccessTransaction<'_>,
    name: &str,
    password: Option<&str>,
    overlap: Duration,
) -> Result<Option<String>, AccessChangeError> {
    let (fresh, token) = match password {
        Some(password) => (Some(credential(transaction.access, password).await?), None),
        None => (None, Some(NewToken::generate(transaction)?)),
    };
    let overlap_ms = to_millis(overlap);
    let cluster_time = transaction.node.monotonic_time();
    transaction
        .commit("user password", name, |state| {
            let key = user_key(name);
            let Some((mut user, revision)) = read_versioned::<User>(state, &key) else {
                return Err(AccessChangeError::user_not_found(
                    name,
                    format!("user {name} not exist!"),
                ));
            };
            let now = clock::unix_ms();
            let until_ms = now.saturating_add(overlap_ms);
            user.credentials.retain(|it| overlap_ms > 0 && it.is_valid_at(now));
            for old in &mut user.credentials {
                old.until_ms = Some(old.until_ms.map_or(until_ms, |until| until.min(until_ms)));
            }
            // Drop the oldest passwords, so that repeated changes cannot grow the record without limit.
            user.credentials.drain(..user.credentials.len().saturating_sub(MAX_PASSWORDS - 1));
            user.credentials.extend(fresh.clone());
            let mut writes = vec![put(key, &user, Some(revision))];
            let tokens = records::tokens_of(state, name);
            for (id, old, revision) in tokens.filter(|(_, it, _)| it.is_password) {
                let ends = state.kv_entry(&token_key(id)).and_then(|entry| entry.expires);
                if overlap_ms == 0 {
                    writes.push(delete_op(token_key(id), revision));
                } else if ends.is_none_or(|ends| ends.0 > cluster_time.0.saturating_add(overlap_ms))
                {
                    writes
                        .push(with_ttl(put(token_key(id), &old, Some(revision)), Some(overlap_ms)));
                }
            }
            writes.extend(token.as_ref().map(|token| token.write(state, name, None, None)));
            Ok((writes, ()))
        })
        .await?;
    Ok(token.map(|token| token.text))
}

/// Sets the TTL of the KV entry that `write` stores. `None` means that it never expires.
pub(super) fn with_ttl(mut write: KvOp, milliseconds: Option<u64>) -> KvOp {
    if let Mutation::Put { ttl_ms: lifetime_ms, .. } = &mut write.mutation {
        *lifetime_ms = milliseconds;
    }
    write
}

/// A generated API token that is not stored yet.
struct NewToken {
    id: String,
    text: String,
    creator: Option<String>,
}

impl NewToken {
    fn generate(transaction: AccessTransaction<'_>) -> Result<Self, AccessChangeError> {
        let id = random_id()?;
        let text = api_token(&id)?;
        let creator = Some(transaction.actor.user.clone()).filter(|user| !user.is_empty());
        Ok(Self { id, text, creator })
    }

    /// Returns the write that stores the token. A token without a lifetime serves as the user's
    /// password.
    fn write(
        &self,
        state: &State,
        user: &str,
        roles: Option<BTreeSet<String>>,
        lifetime_ms: Option<u64>,
    ) -> KvOp {
        let user = user.to_owned();
        let digest = token_digest(&self.text);
        let is_password = lifetime_ms.is_none();
        let creator = self.creator.clone();
        let is_creator_local =
            creator.as_ref().is_some_and(|name| state.kv_entry(&user_key(name)).is_some());
        let record = ApiToken { user, digest, roles, is_password, creator, is_creator_local };
        with_ttl(put(token_key(&self.id), &record, None), lifetime_ms)
    }
}

/// Disables or enables a user. Disabling revokes login tokens permanently, while API tokens work
/// again once the user is enabled. The last administrator cannot be disabled. Returns the warnings
/// about the tokens that a disabled user created for others.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn set_disabled(
    transaction: AccessTransaction<'_>,
    name: &str,
    is_disabled: bool,
) -> Result<Vec<String>, AccessChangeError> {
    let ids = (0..MAX_PASSWORDS).map(|_| random_id());
    let ids = ids.collect::<Result<Vec<_>, _>>()?;
    let action = if is_disabled { "user disable" } else { "user enable" };
    let decide = |state: &State| {
        let warnings = if is_disabled { offboarding::warnings(state, name) } else { Vec::new() };
        Ok((disabling_writes(state, name, is_disabled, &ids)?, warnings))
    };
    transaction.commit(action, name, decide).await
}

/// Returns the writes of [`set_disabled`]. `ids` are the new IDs of a disabled user's passwords.
pub(super) fn disabling_writes(
    state: &State,
    name: &str,
    is_disabled: bool,
    ids: &[String],
) -> Result<Vec<KvOp>, AccessChangeError> {
    let Some((mut user, revision)) = read_versioned::<User>(state, &user_key(name)) else {
        return Err(AccessChangeError::user_not_found(name, format!("user {name} not exist!")));
    };
    if is_disabled && is_last_admin(state, name, &user) {
        return invalid(format!("cannot disable admin: {name} is the last enabled administrator"));
    }
    // A login token names the ID of the password that it was obtained with, so giving the passwords
    // new IDs revokes all login tokens.
    for (credential, id) in user.credentials.iter_mut().zip(ids).filter(|_| is_disabled) {
        credential.id.clone_from(id);
    }
    let user = User { is_disabled, ..user };
    Ok(vec![put(user_key(name), &user, Some(revision))])
}

/// Deletes a user and the user's API tokens. Returns the warnings about the tokens that the user
/// created for others, or `None` if the user does not exist. The last administrator cannot be deleted.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn remove_user(
    transaction: AccessTransaction<'_>,
    name: &str,
) -> Result<Option<Vec<String>>, AccessChangeError> {
    let decide = |state: &State| {
        let writes = removal_writes(state, name)?;
        let warnings = (!writes.is_empty()).then(|| offboarding::warnings(state, name));
        Ok((writes, warnings))
    };
    transaction.commit("user remove", name, decide).await
}

/// Returns the writes of [`remove_user`].
pub(super) fn removal_writes(state: &State, name: &str) -> Result<Vec<KvOp>, AccessChangeError> {
    let key = user_key(name);
    let Some((user, revision)) = read_versioned::<User>(state, &key) else {
        return Ok(Vec::new());
    };
    if is_last_admin(state, name, &user) {
        return invalid(format!("cannot delete admin: {name}"));
    }
    let tokens = records::tokens_of(state, name);
    let mut writes: Vec<_> =
        tokens.map(|(id, _, revision)| delete_op(token_key(id), revision)).collect();
    writes.push(delete_op(key, revision));
    Ok(writes)
}

fn is_last_admin(state: &State, name: &str, user: &User) -> bool {
    let mut others = records::all::<User>(state, Table::User).filter(|(other, ..)| *other != name);
    user.is_admin && !others.any(|(_, other, _)| other.is_admin && !other.is_disabled)
}

/// Creates and returns an API token, which cannot be retrieved later. A token without a lifetime
/// serves as the user's password.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn create_token(
    transaction: AccessTransaction<'_>,
    name: &str,
    roles: Option<BTreeSet<String>>,
    lifetime: Option<Duration>,
) -> Result<String, AccessChangeError> {
    if lifetime.is_some_and(|lifetime| lifetime.is_zero() || lifetime > MAX_TOKEN_LIFETIME) {
        return invalid("token lifetime must be greater than zero and at most 366 days");
    }
    let token = NewToken::generate(transaction)?;
    let lifetime_ms = lifetime.map(to_millis);
    transaction
        .commit("token add", &format!("{} of {name}", token.id), |state| {
            if state.kv_entry(&user_key(name)).is_none() {
                return Err(AccessChangeError::user_not_found(
                    name,
                    format!("user '{name}' not found!"),
                ));
            }
            Ok((vec![token.write(state, name, roles.clone(), lifetime_ms)], ()))
        })
        .await?;
    Ok(token.text)
}

/// Revokes an API token. Returns false if it does not exist.
///
/// # Errors
/// [`AccessChangeError`].
pub(crate) async fn revoke_token(
    transaction: AccessTransaction<'_>,
    id: &str,
) -> Result<bool, AccessChangeError> {
    // The token may have just been created through another node.
    transaction.node.read_barrier(transaction.deadline).await.map_err(OperationError::Read)?;
    let token: Option<ApiToken> =
        transaction.node.store().with_state(|state| records::read(state, &token_key(id)));
    let resource = token.map_or_else(|| id.to_owned(), |token| format!("{id} of {}", token.user));
    transaction
        .commit("token revoke", &resource, |state| {
            let entry = state.kv_entry(&token_key(id));
            let writes = entry.map(|entry| delete_op(token_key(id), entry.modify_revision));
            Ok((writes.into_iter().collect(), entry.is_some()))
        })
        .await
}

/// A snapshot of users, roles and API tokens.
#[derive(Default)]
pub(crate) struct AccessRecords {
    pub(crate) mode: Option<AuthMode>,
    pub(crate) users: Vec<(String, User)>,
    pub(crate) roles: Vec<(String, Role)>,
    pub(crate) tokens: Vec<(String, ApiToken)>,
    /// The IDs of the tokens whose creator's account has been removed.
    pub(crate) orphaned_tokens: BTreeSet<String>,
}

/// The records that a listing has.
#[derive(Debug)]
pub(crate) enum AccessSelection {
    All,
    None,
    /// A user, and the user's tokens.
    User(String),
    Role(String),
    Token(String),
}

pub(crate) fn list(node: &Node, selection: &AccessSelection) -> AccessRecords {
    let state = node.store().snapshot();
    let record: Option<ModeRecord> = records::read(&state, &mode_key());
    let mut found =
        AccessRecords { mode: record.and_then(|it| it.mode), ..AccessRecords::default() };
    match selection {
        AccessSelection::All => {
            found.users = with_names(records::all(&state, Table::User));
            found.roles = with_names(records::all(&state, Table::Role));
            found.tokens = with_names(records::all(&state, Table::Token));
        }
        AccessSelection::None => {}
        AccessSelection::User(name) => {
            found.users.extend(read_named::<User>(&state, &user_key(name)));
            found.tokens = with_names(records::tokens_of(&state, name));
        }
        AccessSelection::Role(name) => {
            found.roles.extend(read_named::<Role>(&state, &role_key(name)))
        }
        AccessSelection::Token(id) => {
            found.tokens.extend(read_named::<ApiToken>(&state, &token_key(id)))
        }
    }
    let tokens = found.tokens.iter();
    let orphaned = tokens.filter(|(id, token)| offboarding::is_creator_removed(&state, id, token));
    found.orphaned_tokens = orphaned.map(|(id, _)| id.clone()).collect();
    found
}

fn with_names<'a, T>(records: impl Iterator<Item = (&'a str, T, Revision)>) -> Vec<(String, T)> {
    records.map(|(name, record, _)| (name.to_owned(), record)).collect()
}

fn read_named<T: DeserializeOwned>(state: &State, key: &KvKey) -> Option<(String, T)> {
    Some((key.name.to_string(), records::read(state, key)?))
}
