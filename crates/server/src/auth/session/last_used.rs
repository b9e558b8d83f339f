//! Tracks when each credential was last used on this node, so that operators can check before
//! revoking it.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::auth::Session;

/// Maximum number of tracked credentials. At the limit the map is cleared and refills with use.
const MAX_TRACKED: usize = 100_000;
/// Resolution of the recorded times, in seconds.
const RESOLUTION_SECS: u64 = 60;

/// Last-use times in Unix seconds, by credential ID.
#[derive(Debug, Default)]
pub(in crate::auth) struct LastUsed(Mutex<HashMap<Box<str>, u64>>);

impl LastUsed {
    /// Records a use. This runs for every request, but takes the lock only once a minute per
    /// session.
    pub(in crate::auth) fn record(&self, session: &Session, now: u64) {
        if session.is_used_since(now.saturating_sub(RESOLUTION_SECS)) {
            return;
        }
        session.mark_used(now);
        // Skip OIDC and LDAP credentials, which are JSON objects of claims and have no ID.
        if session.credential.is_empty() || session.credential.starts_with('{') {
            return;
        }
        let mut all = self.0.lock();
        if all.len() >= MAX_TRACKED && !all.contains_key(&session.credential) {
            all.clear();
        }
        all.insert(session.credential.clone(), now);
    }

    /// Returns the last-use times by credential ID.
    pub(in crate::auth) fn list(&self) -> HashMap<Box<str>, u64> {
        self.0.lock().clone()
    }
}
