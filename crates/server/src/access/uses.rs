//! Tracks when each credential was last used on this node, so that operators can check before
//! revoking it.

use std::collections::HashMap;

use parking_lot::Mutex;

use super::Session;

/// Maximum number of tracked credentials. At the limit the map is cleared and refills with use.
const MOST: usize = 100_000;
/// Resolution of the recorded times, in seconds.
const TOGETHER: u64 = 60;

/// Last-use times in Unix seconds, by credential ID.
#[derive(Debug, Default)]
pub(super) struct Uses(Mutex<HashMap<Box<str>, u64>>);

impl Uses {
    /// Records a use. This runs for every request, but takes the lock only once a minute per
    /// session.
    pub(super) fn note(&self, session: &Session, now: u64) {
        if session.is_used_since(now.saturating_sub(TOGETHER)) {
            return;
        }
        session.use_at(now);
        // OIDC and LDAP credentials have no ID.
        if session.credential.is_empty() || session.credential.starts_with('{') {
            return;
        }
        let mut all = self.0.lock();
        if all.len() >= MOST && !all.contains_key(&session.credential) {
            all.clear();
        }
        all.insert(session.credential.clone(), now);
    }

    /// Returns the last-use times by credential ID.
    pub(super) fn list(&self) -> HashMap<Box<str>, u64> {
        self.0.lock().clone()
    }
}
