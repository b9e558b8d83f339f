//! The replicated access control records. Each is the JSON value of a KV entry.

pub(crate) mod encryption;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::model::kv::{self, KvKey, Table};
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The cluster's auth mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum AuthMode {
    /// All requests are allowed, but administrative requests must come from the node's own host.
    Off,
    /// Like `Off`, but requests that would be denied are recorded.
    Observe,
    /// Permissions are enforced.
    Enforce,
}

impl AuthMode {
    /// Returns the name used in settings, commands and audit records.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Observe => "observe",
            Self::Enforce => "enforce",
        }
    }
}

/// The value of [`kv::AUTH_MODE_KEY`]. `mode` is `None` until a mode is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ModeRecord {
    pub(crate) mode: Option<AuthMode>,
}

/// The salts with which the token signing keys are derived from the cluster secret.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Salts {
    pub(crate) current: String,
    /// Previous salts, newest first.
    pub(crate) older: Vec<OldSalt>,
}

/// A previous salt. Its tokens stay valid until they expire, or until `until_ms` if that is
/// earlier.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OldSalt {
    pub(crate) salt: String,
    /// The Unix time in milliseconds after which tokens signed with this salt are rejected.
    pub(crate) until_ms: u64,
}

/// One of a user's passwords.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Credential {
    /// A random ID. A login token carries the ID of the password that was used to obtain it.
    pub(crate) id: String,
    /// The bcrypt hash.
    pub(crate) hash: String,
    /// Expiry in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until_ms: Option<u64>,
}

impl Credential {
    pub(crate) fn is_valid_at(&self, now_ms: u64) -> bool {
        self.until_ms.is_none_or(|until| now_ms < until)
    }
}

/// A local user.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct User {
    pub(crate) credentials: Vec<Credential>,
    pub(crate) roles: BTreeSet<String>,
    pub(crate) is_admin: bool,
    pub(crate) is_disabled: bool,
}

/// The action letters: read, write, administer, review and masked read.
pub(crate) const ACTIONS: &str = "rwavm";

/// A grant of actions on a resource pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Permission {
    /// NAMESPACE:GROUP:TYPE/NAME or cluster/AREA.
    pub resource: String,
    /// Permission letters, such as rw.
    pub action: String,
}

impl Permission {
    /// Returns whether the action is a non-empty list of action letters.
    pub(crate) fn has_valid_action(&self) -> bool {
        !self.action.is_empty() && self.action.chars().all(|letter| ACTIONS.contains(letter))
    }

    /// Returns whether the permission grants an action that applies only to configs.
    pub(crate) fn has_config_action(&self) -> bool {
        self.action.contains(['v', 'm'])
    }

    /// Returns whether both permissions share an action on the same resource. Surrounding
    /// whitespace is ignored, and an empty namespace equals `public`.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let mut actions = other.action.chars();
        self.parts() == other.parts() && actions.any(|action| self.action.contains(action))
    }

    /// Splits the resource into its namespace and the rest.
    fn parts(&self) -> (&str, &str) {
        let resource = self.resource.trim();
        let (namespace, rest) = resource.split_once(':').unwrap_or((resource, ""));
        (if namespace.is_empty() { PUBLIC_NAMESPACE } else { namespace }, rest)
    }
}

/// A set of permissions that can be bound to users.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Role {
    pub(crate) permissions: BTreeSet<Permission>,
}

impl Role {
    /// Removes the permission whose resource and action strings equal those of `permission`, as
    /// Nacos does. Returns whether it existed.
    pub(crate) fn remove(&mut self, permission: &Permission) -> bool {
        let Permission { resource, action } = permission;
        let plain = Permission { resource: resource.trim().to_owned(), action: action.clone() };
        self.permissions.remove(permission) || self.permissions.remove(&plain)
    }

    /// Like [`Self::remove`], but without an exact match it removes the actions from the
    /// permissions on that resource. Removing `w` from `rw` leaves `r`.
    pub(crate) fn remove_actions(&mut self, revoked: &Permission) -> bool {
        // Treat the action as a list of letters only if all are valid, so that a word such as
        // `read` does not revoke `r` and `a`.
        let is_list = revoked.action.chars().all(|character| ACTIONS.contains(character));
        if self.remove(revoked) {
            return true;
        }
        let overlaps = |existing: &Permission| is_list && existing.overlaps(revoked);
        let mut parts: Vec<Permission> = self.permissions.extract_if(.., overlaps).collect();
        let is_removed = !parts.is_empty();
        for part in &mut parts {
            part.action.retain(|action| !revoked.action.contains(action));
        }
        self.permissions.extend(parts.into_iter().filter(|part| !part.action.is_empty()));
        is_removed
    }
}

/// An API token, which a client can use in place of a password. It expires when its KV entry does.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ApiToken {
    /// Must stay the first field, from which the data quota reads the user.
    pub(crate) user: String,
    /// SHA-256 of the token, in hexadecimal.
    pub(crate) digest: String,
    /// The subset of the user's roles that applies. `None` grants all of the user's permissions.
    pub(crate) roles: Option<BTreeSet<String>>,
    /// Whether the token serves as the user's password, so that a password change revokes it.
    pub(crate) is_password: bool,
    /// The user who created the token, as in the audit log. Release 0.8.0 ignores the creator, and
    /// drops it when it gives a generated password an overlap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) creator: Option<String>,
    /// Whether the creator had a local account.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_creator_local: bool,
}

/// An OIDC or LDAP role mapping: the roles granted to tokens with matching claims.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Issuer {
    pub(crate) url: String,
    /// The required `aud` claim.
    pub(crate) audience: String,
    /// Patterns by claim name. All must match.
    pub(crate) claims: BTreeMap<String, String>,
    pub(crate) roles: BTreeSet<String>,
    /// Whether browser login is enabled. If so, `audience` is also the OAuth client ID.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_for_login: bool,
    /// Additional OAuth scopes to request at login (RFC 6749, section 3.3).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) scopes: BTreeSet<String>,
    /// Extra parameters of the authorization request, such as Google's `access_type`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) auth_params: BTreeMap<String, String>,
}

/// An OIDC browser login that is periodically revalidated with the provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Login {
    /// The ID that the user's tokens carry. Revocation replaces it, which invalidates those tokens.
    pub(crate) id: String,
    /// The user's display name.
    pub(crate) name: String,
    /// The user's claims at login, as the JSON that the user's login tokens carry.
    pub(crate) said: String,
}

/// The refresh token that revalidates a [`Login`]. It can change with every refresh, which does not
/// affect permissions. It is therefore stored in [`Table::Audit`], where a write does not clear the
/// session cache.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RefreshToken {
    /// The token, encrypted with the cluster secret.
    pub(crate) sealed: String,
}

/// Key prefix of role mappings in [`Table::Access`].
const ISSUER: &str = "issuer\u{2}";
/// Key prefix of OIDC logins in [`Table::Access`] and of refresh tokens in [`Table::Audit`].
pub(crate) const LOGIN: &str = "login\u{2}";
/// Key prefix of the console's logouts in [`Table::Audit`]. A write to that table does not clear the session cache.
pub(crate) const LOGOUT: &str = "logout\u{2}";

/// Reads a record. Returns `None` if it is missing or malformed.
pub(crate) fn read<T: DeserializeOwned>(state: &State, key: &KvKey) -> Option<T> {
    serde_json::from_slice(&state.kv_entry(key)?.value).ok()
}

/// Returns whether a local user's password or API token with this ID is still valid.
pub(crate) fn is_credential_valid(state: &State, user: &str, id: &str, now_ms: u64) -> bool {
    let Some(user) = read::<User>(state, &user_key(user)) else { return false };
    let is_password = user.credentials.iter().any(|it| it.id == id && it.is_valid_at(now_ms));
    !user.is_disabled && (is_password || state.kv_entry(&token_key(id)).is_some())
}

/// Returns the name, value and modification revision of every record in a table.
pub(crate) fn all<T: DeserializeOwned>(
    state: &State,
    table: Table,
) -> impl Iterator<Item = (&str, T, Revision)> {
    containing(state, table, &[])
}

/// Like [`all`], but only the records that have `text` as one of their strings.
pub(crate) fn mentioning<'a, T: DeserializeOwned>(
    state: &'a State,
    table: Table,
    text: &str,
) -> impl Iterator<Item = (&'a str, T, Revision)> + use<'a, T> {
    containing(state, table, &serde_json::to_vec(text).unwrap_or_default())
}

/// Parses only the records that contain `json`. Searching a record is much faster than parsing it.
fn containing<'a, T: DeserializeOwned>(
    state: &'a State,
    table: Table,
    json: &[u8],
) -> impl Iterator<Item = (&'a str, T, Revision)> + use<'a, T> {
    let finder = memchr::memmem::Finder::new(json).into_owned();
    state.kv_entries_with_prefix(table, "").filter_map(move |(key, entry)| {
        finder.find(&entry.value)?;
        let value = serde_json::from_slice(&entry.value).ok()?;
        // Skip expired entries.
        state.kv_entry(key).map(|_| (&*key.name, value, entry.modify_revision))
    })
}

/// Returns the ID, value and modification revision of each API token of a user.
pub(crate) fn tokens_of<'a>(
    state: &'a State,
    user: &'a str,
) -> impl Iterator<Item = (&'a str, ApiToken, Revision)> {
    let tokens = mentioning::<ApiToken>(state, Table::Token, user);
    tokens.filter(move |(_, token, _)| token.user == user)
}

/// Returns the name, value and modification revision of every role mapping.
pub(crate) fn issuers(state: &State) -> impl Iterator<Item = (&str, Issuer, Revision)> {
    state.kv_entries_with_prefix(Table::Access, ISSUER).filter_map(|(key, entry)| {
        let name = key.name.strip_prefix(ISSUER)?;
        Some((name, serde_json::from_slice(&entry.value).ok()?, entry.modify_revision))
    })
}

/// Returns the IDs of the OIDC users who have a stored refresh token.
pub(crate) fn users_with_refresh_token(state: &State) -> impl Iterator<Item = &str> {
    let cells = state.kv_entries_with_prefix(Table::Audit, LOGIN);
    cells.filter_map(|(key, _)| key.name.strip_prefix(LOGIN))
}

/// Returns the key of an OIDC user's [`Login`].
pub(crate) fn login_key(user_id: &str) -> KvKey {
    KvKey::new(Table::Access, &format!("{LOGIN}{user_id}"))
}

/// Returns the key of an OIDC user's [`RefreshToken`].
pub(crate) fn refresh_token_key(user_id: &str) -> KvKey {
    KvKey::new(Table::Audit, &format!("{LOGIN}{user_id}"))
}

pub(crate) fn issuer_key(name: &str) -> KvKey {
    KvKey::new(Table::Access, &format!("{ISSUER}{name}"))
}

pub(crate) fn mode_key() -> KvKey {
    KvKey::new(Table::Access, kv::AUTH_MODE_KEY)
}

pub(crate) fn salts_key() -> KvKey {
    KvKey::new(Table::Access, "salts")
}

pub(crate) fn user_key(name: &str) -> KvKey {
    KvKey::new(Table::User, name)
}

pub(crate) fn role_key(name: &str) -> KvKey {
    KvKey::new(Table::Role, name)
}

pub(crate) fn token_key(id: &str) -> KvKey {
    KvKey::new(Table::Token, id)
}
