//! What the cluster remembers of who may do what: the values of the cells, in JSON.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::kind::cell::{self, CellKey, Table};
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How callers are judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mode {
    /// Everybody may do anything; administration is for who is on the node's machine.
    Off,
    /// The same, and who would be refused is listed.
    Observe,
    /// Rights count.
    Enforce,
}

impl Mode {
    /// Returns the name used in settings, commands and audit records.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Observe => "observe",
            Self::Enforce => "enforce",
        }
    }
}

/// The cell [`cell::MODE`]: without a mode nobody has chosen one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Chosen {
    pub(crate) mode: Option<Mode>,
}

/// What login tokens are signed with, beside the cluster's secret.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Salts {
    pub(crate) current: String,
    /// Those before it, the newest first.
    pub(crate) older: Vec<OldSalt>,
}

/// What tokens were signed with: they count until they end, but no longer than until then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OldSalt {
    pub(crate) salt: String,
    /// In milliseconds since 1970.
    pub(crate) until_ms: u64,
}

/// One way to prove to be a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Credential {
    /// Tokens name the one that they came from.
    pub(crate) id: String,
    /// bcrypt
    pub(crate) hash: String,
    /// From then on it does not count, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until_ms: Option<u64>,
}

impl Credential {
    pub(crate) fn counts(&self, now_ms: u64) -> bool {
        self.until_ms.is_none_or(|until| now_ms < until)
    }
}

/// Somebody who logs in.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct User {
    pub(crate) credentials: Vec<Credential>,
    pub(crate) roles: BTreeSet<String>,
    pub(crate) is_admin: bool,
    pub(crate) is_disabled: bool,
}

/// The letters of actions.
pub(crate) const ACTIONS: &str = "rwa";

/// Something that may be done.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Permission {
    pub(crate) resource: String,
    pub(crate) action: String,
}

impl Permission {
    /// Whether both have an action on the same resource, however they write it.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let mut actions = other.action.chars();
        self.parts() == other.parts() && actions.any(|action| self.action.contains(action))
    }

    /// The namespace, and what follows it.
    fn parts(&self) -> (&str, &str) {
        let resource = self.resource.trim();
        let (namespace, rest) = resource.split_once(':').unwrap_or((resource, ""));
        (if namespace.is_empty() { PUBLIC_NAMESPACE } else { namespace }, rest)
    }
}

/// What those who have it may do.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Role {
    pub(crate) permissions: BTreeSet<Permission>,
}

impl Role {
    /// Removes the permission that is written so, as the reference does; false: there is none.
    pub(crate) fn remove(&mut self, permission: &Permission) -> bool {
        let Permission { resource, action } = permission;
        let plain = Permission { resource: resource.trim().to_owned(), action: action.clone() };
        self.permissions.remove(permission) || self.permissions.remove(&plain)
    }

    /// The same; where none is written so, takes its actions from those of its resource: `w` leaves `r` of `rw`.
    pub(crate) fn remove_actions(&mut self, taken: &Permission) -> bool {
        // A word such as `read` is no list of actions.
        let is_list = taken.action.chars().all(|letter| ACTIONS.contains(letter));
        if self.remove(taken) {
            return true;
        }
        let overlaps = |held: &Permission| is_list && held.overlaps(taken);
        let mut parts: Vec<Permission> = self.permissions.extract_if(.., overlaps).collect();
        let is_taken = !parts.is_empty();
        for part in &mut parts {
            part.action.retain(|action| !taken.action.contains(action));
        }
        self.permissions.extend(parts.into_iter().filter(|part| !part.action.is_empty()));
        is_taken
    }
}

/// A token that is used in place of a password. Its cell's lifetime is its own.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ApiToken {
    pub(crate) user: String,
    /// SHA-256 of the token, in hexadecimal digits.
    pub(crate) digest: String,
    /// Some of the user's roles; `None`: all that the user may.
    pub(crate) roles: Option<BTreeSet<String>>,
    /// Whether it is the user's password: another one ends it.
    pub(crate) is_password: bool,
}

/// An issuer of tokens, and what those may do of whom it says this.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Issuer {
    pub(crate) url: String,
    /// For whom a token must be made.
    pub(crate) audience: String,
    /// Patterns of claims by their names: all must fit.
    pub(crate) claims: BTreeMap<String, String>,
    pub(crate) roles: BTreeSet<String>,
    /// Whether people log in there by browser, too: the audience is the client's id then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_for_login: bool,
    /// What else it is asked for when they do (RFC 6749 §3.3).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) scopes: BTreeSet<String>,
    /// Extra parameters of the authorization request, such as Google's `access_type`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) auth_params: BTreeMap<String, String>,
}

/// Somebody who has logged in by browser at an issuer, which is asked now and then whether that one may still
/// come in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Login {
    /// Named by the person's tokens. It changes when the issuer takes its word back: those with another are
    /// over.
    pub(crate) id: String,
    /// Of the person, as lists show it.
    pub(crate) name: String,
    /// What the issuer has said, as tokens carry it.
    pub(crate) said: String,
}

/// By what an issuer is asked again about somebody, until it takes its word back. It may change with each
/// question, and nobody's rights do: so it stands beside [`Login`], in [`Table::Audit`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RefreshToken {
    /// Of use to this cluster alone.
    pub(crate) sealed: String,
}

/// Before the names of issuers in [`Table::Access`].
const ISSUER: &str = "issuer\u{2}";
/// The same of people who have logged in at one, there and in [`Table::Audit`].
pub(crate) const LOGIN: &str = "login\u{2}";

/// The value of a cell, if it is there.
pub(crate) fn read<T: DeserializeOwned>(state: &State, key: &CellKey) -> Option<T> {
    serde_json::from_slice(&state.cell(key)?.value).ok()
}

/// All of a table by their names, and the revisions that wrote them.
pub(crate) fn all<T: DeserializeOwned>(
    state: &State,
    table: Table,
) -> impl Iterator<Item = (&str, T, Revision)> {
    state.cells_under(table, "").filter_map(|(key, cell)| {
        let value = serde_json::from_slice(&cell.value).ok()?;
        // One that has expired is not there.
        state.cell(key).map(|_| (&*key.name, value, cell.modify_revision))
    })
}

/// All entries of issuers by their names, and the revisions that wrote them.
pub(crate) fn issuers(state: &State) -> impl Iterator<Item = (&str, Issuer, Revision)> {
    state.cells_under(Table::Access, ISSUER).filter_map(|(key, cell)| {
        let name = key.name.strip_prefix(ISSUER)?;
        Some((name, serde_json::from_slice(&cell.value).ok()?, cell.modify_revision))
    })
}

/// Those of whom an issuer is asked again, by what tells each from all others.
pub(crate) fn people_asked_about(state: &State) -> impl Iterator<Item = &str> {
    let cells = state.cells_under(Table::Audit, LOGIN);
    cells.filter_map(|(key, _)| key.name.strip_prefix(LOGIN))
}

/// Of a person, by what tells one from all others.
pub(crate) fn login_cell(person: &str) -> CellKey {
    CellKey::new(Table::Access, &format!("{LOGIN}{person}"))
}

/// The same of the [`RefreshToken`].
pub(crate) fn refresh_token_cell(person: &str) -> CellKey {
    CellKey::new(Table::Audit, &format!("{LOGIN}{person}"))
}

pub(crate) fn issuer_cell(name: &str) -> CellKey {
    CellKey::new(Table::Access, &format!("{ISSUER}{name}"))
}

pub(crate) fn mode_cell() -> CellKey {
    CellKey::new(Table::Access, cell::MODE)
}

pub(crate) fn salts_cell() -> CellKey {
    CellKey::new(Table::Access, "salts")
}

pub(crate) fn user_cell(name: &str) -> CellKey {
    CellKey::new(Table::User, name)
}

pub(crate) fn role_cell(name: &str) -> CellKey {
    CellKey::new(Table::Role, name)
}

pub(crate) fn token_cell(id: &str) -> CellKey {
    CellKey::new(Table::Token, id)
}
