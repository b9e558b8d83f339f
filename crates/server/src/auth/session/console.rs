//! The console's login session. Its cookie holds a login token and a session ID, encrypted with the
//! cluster secret. A login therefore needs no quorum, whatever revokes the token also ends the
//! session, and the cookie's value is not a valid token. Only logouts are replicated.

use quorate_core::model::kv::{KvKey, Table};
use serde::{Deserialize, Serialize};

use crate::auth::Auth;
use crate::auth::credentials::tokens::{random_id, token_digest};
use crate::auth::login::LoggedIn;
use crate::auth::records::encryption;
use crate::auth::records::{self, LOGOUT};
use crate::platform::clock;

/// The AES-GCM associated data of a session cookie. It distinguishes a cookie from other values
/// that are encrypted with the cluster secret.
const PURPOSE: &str = "console session";
/// Maximum number of logouts that are stored individually for one user.
const MAX_LOGOUTS: usize = 100;
/// Extra time for which a logout is stored after its session expires, because the nodes' dates
/// can differ.
const MAX_CLOCK_SKEW_MS: u64 = 10 * 60 * 1000;

/// The identity and lifetime of a session. The times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SessionStamp {
    id: String,
    issued_ms: u64,
    expires_ms: u64,
}

impl SessionStamp {
    /// Returns the time until no node accepts the session any more.
    const fn remaining_ms(&self, now_ms: u64) -> u64 {
        self.expires_ms.saturating_add(MAX_CLOCK_SKEW_MS).saturating_sub(now_ms)
    }
}

/// The content of a session cookie.
#[derive(Serialize, Deserialize)]
pub(crate) struct ConsoleSession {
    stamp: SessionStamp,
    pub(crate) user: String,
    /// The login token. It must never be sent to the browser.
    pub(crate) token: String,
}

impl ConsoleSession {
    /// Returns the key of the user's [`Logouts`]. The name is hashed because an OIDC name has no length limit.
    pub(crate) fn logouts_key(&self) -> KvKey {
        KvKey::new(Table::Audit, &format!("{LOGOUT}{}", token_digest(&self.user)))
    }

    /// Returns how long a logout of this session must be stored.
    pub(crate) const fn logout_ttl_ms(&self, now_ms: u64) -> u64 {
        self.stamp.remaining_ms(now_ms)
    }
}

/// The sessions of one user that were logged out and have not expired.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Logouts {
    sessions: Vec<SessionStamp>,
    /// A cutoff in Unix milliseconds. Every session issued at or before it counts as logged out,
    /// even if it is not in `sessions`.
    through_ms: u64,
}

impl Logouts {
    pub(crate) fn contains(&self, session: &ConsoleSession) -> bool {
        session.stamp.issued_ms <= self.through_ms || self.sessions.contains(&session.stamp)
    }

    /// Adds a logout. Above [`MAX_LOGOUTS`], the oldest entry is removed and `through_ms` advances
    /// to its issue time, so that the removed session stays logged out.
    pub(crate) fn add(&mut self, session: &ConsoleSession, now_ms: u64) {
        self.sessions.retain(|stamp| stamp.remaining_ms(now_ms) > 0);
        self.sessions.push(session.stamp.clone());
        self.sessions.sort_by_key(|stamp| stamp.issued_ms);
        if self.sessions.len() > MAX_LOGOUTS {
            self.through_ms = self.through_ms.max(self.sessions.remove(0).issued_ms);
        }
    }
}

impl Auth {
    /// Returns the cookie value of a new session, or `None` if the random number generator fails.
    pub(crate) fn seal_console_session(&self, user: &str, login: &LoggedIn) -> Option<String> {
        let issued_ms = clock::unix_ms();
        let expires_ms = issued_ms.saturating_add(login.ttl.saturating_mul(1000));
        let stamp = SessionStamp { id: random_id().ok()?, issued_ms, expires_ms };
        let session = ConsoleSession { stamp, user: user.to_owned(), token: login.token.clone() };
        let text = serde_json::to_string(&session).ok()?;
        encryption::encrypt(self.settings.secrets.first()?, PURPOSE, &text)
    }

    /// Decrypts a cookie value. Returns `None` if it is invalid, expired or logged out. The token is not checked.
    pub(crate) fn open_console_session(&self, value: &str) -> Option<ConsoleSession> {
        let text = encryption::decrypt(&self.settings.secrets, PURPOSE, value)?;
        let session: ConsoleSession = serde_json::from_str(&text).ok()?;
        let key = session.logouts_key();
        let logouts: Option<Logouts> =
            self.node.store().with_state(|state| records::read(state, &key));
        let is_logged_out = logouts.is_some_and(|logouts| logouts.contains(&session));
        (!is_logged_out && clock::unix_ms() <= session.stamp.expires_ms).then_some(session)
    }

    /// Returns whether a session's token has neither expired nor been revoked.
    pub(crate) fn is_console_session_valid(&self, session: &ConsoleSession) -> bool {
        self.session_for_token(&session.token).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(issued_ms: u64) -> ConsoleSession {
        let stamp =
            SessionStamp { id: issued_ms.to_string(), issued_ms, expires_ms: issued_ms + 1000 };
        ConsoleSession { stamp, user: "ada".to_owned(), token: String::new() }
    }

    #[test]
    fn logouts_are_bounded_and_never_forgotten_before_expiry() {
        let mut logouts = Logouts::default();
        let even: Vec<_> = (1..=150).rev().map(|number| session(2 * number)).collect();
        for ended in &even {
            logouts.add(ended, 500);
        }
        assert_eq!(logouts.sessions.len(), MAX_LOGOUTS);
        assert!(even.iter().all(|ended| logouts.contains(ended)));
        assert!(!logouts.contains(&session(101)), "a session after the cutoff stays valid");
    }

    #[test]
    fn logouts_drop_expired_sessions() {
        let mut logouts = Logouts::default();
        logouts.add(&session(1), 1);
        logouts.add(&session(2), 1000 + MAX_CLOCK_SKEW_MS);
        assert_eq!(logouts.sessions.len(), 2);
        logouts.add(&session(3), 1001 + MAX_CLOCK_SKEW_MS);
        assert_eq!(logouts.sessions, [session(2).stamp, session(3).stamp]);
    }
}
