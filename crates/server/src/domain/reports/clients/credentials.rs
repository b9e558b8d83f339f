//! Finds the old passwords and the expiring API tokens that connected clients use.
//!
//! A channel reports the credential that its client logged in with, never the login token. The tokens
//! that an SDK renews by itself therefore do not appear.

use std::collections::{BTreeSet, HashMap, HashSet};

use quorate_core::model::kv::{KvEntry, Table};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::auth::records::{self, ApiToken, User};
use crate::auth::{Action, Area, Caller};
use crate::domain::clients::model::facts::credential_id;
use crate::domain::clients::model::process::{ClientProcess, ReportedChannel};
use crate::platform::clock;

/// Maximum time before its expiry at which a credential becomes a problem.
const MAX_WARNING_MS: u64 = 7 * 24 * 3_600_000;

/// An old password during its overlap, or an API token with a lifetime.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ExpiringCredential {
    /// End of the overlap or lifetime, in Unix milliseconds.
    pub expires_ms: u64,
    pub(crate) user: String,
    /// ID of the API token, or null for an old password.
    pub token_id: Option<String>,
    /// Whether at most a quarter of the overlap or lifetime, and at most 7 days, remain.
    pub expires_soon: bool,
    // Distinguishes old passwords whose overlaps end together.
    #[serde(skip)]
    id: u64,
}

impl ExpiringCredential {
    pub(super) const fn is_password(&self) -> bool {
        self.token_id.is_none()
    }
}

/// The expiring credentials that a viewer may see, by user and by [`credential_id`].
#[derive(Debug, Default)]
pub(super) struct CredentialIndex(HashMap<String, HashMap<u64, ExpiringCredential>>);

impl CredentialIndex {
    /// Reads the access control records for the users of some processes. Blocking.
    pub(super) fn load(node: &Node, viewer: &Caller, processes: &[ClientProcess]) -> Self {
        let mut index = Self::default();
        // Otherwise, an expiry locks no client out, and any caller passes the permission checks.
        if !viewer.is_enforced() {
            return index;
        }
        let state = node.store().snapshot();
        let now_ms = clock::unix_ms();
        let cluster_ms = node.monotonic_time().0;
        let mut add = |user: &str, id: &str, token_id, entry: &KvEntry, remaining_ms: u64| {
            // The last write of a record began its overlap or lifetime. The exception is a user
            // that was changed again: the start of a typed password's overlap is not stored.
            let elapsed_ms = cluster_ms.saturating_sub(entry.modified.0);
            let credential = ExpiringCredential {
                expires_ms: now_ms.saturating_add(remaining_ms),
                user: user.to_owned(),
                token_id,
                expires_soon: expires_soon(elapsed_ms, remaining_ms),
                id: credential_id(id),
            };
            if remaining_ms > 0 && is_visible(&credential, viewer) {
                index.0.entry(user.to_owned()).or_default().insert(credential.id, credential);
            }
        };
        let channels = processes.iter().flat_map(|it| &it.channels);
        let users: HashSet<_> = channels.clone().map(|it| it.identity.user.as_str()).collect();
        let used: HashSet<_> = channels.filter_map(|it| it.credential).collect();
        // A name sorts before all other names that start with it.
        let stored = users.into_iter().filter_map(|name| {
            let first = state.kv_entries_with_prefix(Table::User, name).next();
            first.filter(|(key, _)| *key.name == *name)
        });
        for (key, entry) in stored {
            let Some(user) = records::read::<User>(&state, key) else { continue };
            for password in user.credentials {
                let Some(until_ms) = password.until_ms else { continue };
                add(&key.name, &password.id, None, entry, until_ms.saturating_sub(now_ms));
            }
        }
        for (key, entry) in state.kv_entries_with_prefix(Table::Token, "") {
            let is_used = || used.contains(&credential_id(&key.name));
            let Some(expires) = entry.expires.filter(|_| is_used()) else { continue };
            let Some(token) = records::read::<ApiToken>(&state, key) else { continue };
            // A generated password is stored as a token, which expires only once it is replaced.
            let token_id = (!token.is_password).then(|| key.name.to_string());
            add(&token.user, &key.name, token_id, entry, expires.0.saturating_sub(cluster_ms));
        }
        index
    }

    /// Returns the expiring credentials of the open channels, the earliest expiry first.
    pub(super) fn used_by(&self, channels: &[ReportedChannel]) -> BTreeSet<ExpiringCredential> {
        let open = channels.iter().filter(|it| it.is_open());
        open.filter_map(|it| self.0.get(&it.identity.user)?.get(&it.credential?)).cloned().collect()
    }
}

fn expires_soon(elapsed_ms: u64, remaining_ms: u64) -> bool {
    remaining_ms <= MAX_WARNING_MS.min(elapsed_ms.saturating_add(remaining_ms) / 4)
}

/// Returns whether the viewer may list all tokens, or this is its own token or old password.
fn is_visible(credential: &ExpiringCredential, viewer: &Caller) -> bool {
    // An LDAP or OIDC user can have the same name, but has no local credential.
    let is_own = viewer.user() == Some(&*credential.user)
        && viewer
            .local_credential()
            .is_some_and(|own| credential.token_id.as_deref().is_none_or(|id| id == own));
    is_own || viewer.can_in_area(Area::Access, Action::Read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_starts_in_last_quarter_and_at_most_seven_days_ahead() {
        const HOUR_MS: u64 = 3_600_000;
        for (elapsed, remaining) in [(18, 6), (358 * 24, 7 * 24)] {
            assert!(expires_soon(elapsed * HOUR_MS, remaining * HOUR_MS));
            assert!(!expires_soon(elapsed * HOUR_MS - 1, remaining * HOUR_MS + 1));
        }
    }
}
