//! Revocation of LDAP users' tokens. A token is valid for hours, so each node records the credentials that it has
//! seen and rechecks their users with the LDAP server.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::search::Membership;
use crate::auth::role_mapping::{GROUP_DNS, GROUPS, LDAP_ISSUER};

/// Maximum number of tracked credentials. One that is evicted is tracked again on its next use.
const MAX_TRACKED: usize = 20_000;
/// Minimum time between two early rechecks of one revoked credential. Using such a credential
/// requests a recheck before the next periodic round.
const EARLY_RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the credential that a token carries for an LDAP user.
pub(super) fn credential(name: &str, groups: &[&String], group_dns: &[&String]) -> String {
    json!({"iss": LDAP_ISSUER, "sub": name, GROUPS: groups, GROUP_DNS: group_dns}).to_string()
}

/// Returns the user name in an LDAP user's credential.
pub(in crate::auth) fn user_name(credential: &str) -> Option<String> {
    LdapClaims::parse(credential).map(|claims| claims.sub)
}

/// The parsed claims of an LDAP user's [`credential`].
#[derive(Debug, Deserialize)]
struct LdapClaims {
    iss: String,
    /// The value of the user name attribute.
    sub: String,
    #[serde(default)]
    groups: Vec<String>,
    /// The normalized DNs of the user's groups.
    #[serde(default)]
    group_dns: Vec<String>,
}

impl LdapClaims {
    fn parse(credential: &str) -> Option<Self> {
        serde_json::from_str(credential).ok().filter(|claims: &Self| claims.iss == LDAP_ISSUER)
    }

    fn are_covered_by(&self, current: &Membership) -> bool {
        self.groups.iter().all(|name| current.names.contains(name))
            && self.group_dns.iter().all(|dn| current.dns.contains(dn))
    }
}

#[derive(Debug)]
struct TrackedCredential {
    claims: LdapClaims,
    is_revoked: bool,
    /// When an early recheck was last requested.
    requested: Instant,
}

/// The credentials of LDAP users that this node has seen.
#[derive(Debug, Default)]
pub(super) struct LdapTokens {
    tracked: Mutex<HashMap<Box<str>, TrackedCredential>>,
    /// Users to recheck before the next periodic round.
    early: Mutex<BTreeSet<String>>,
    has_early: Notify,
    version: AtomicU64,
}

impl LdapTokens {
    /// Returns whether a credential is revoked, and starts to track it if this node has not seen it
    /// before.
    ///
    /// Two cases request an immediate recheck with the LDAP server. A new credential may have been
    /// revoked before this node saw it. A revoked credential may be valid again, because its user
    /// may have been unlocked and logged in at another node.
    pub(super) fn is_revoked(&self, credential: &str) -> bool {
        let mut tracked = self.tracked.lock();
        if let Some(entry) = tracked.get_mut(credential) {
            if entry.is_revoked && entry.requested.elapsed() >= EARLY_RECHECK_INTERVAL {
                entry.requested = Instant::now();
                self.recheck_early(entry.claims.sub.clone());
            }
            return entry.is_revoked;
        }
        let Some(claims) = LdapClaims::parse(credential) else { return false };
        if tracked.len() >= MAX_TRACKED {
            tracked.retain(|_, entry| entry.is_revoked);
            if tracked.len() >= MAX_TRACKED / 2 {
                tracked.clear();
            }
            // A new version makes idle connections reauthorize, so that their evicted credentials
            // are tracked again.
            self.version.fetch_add(1, Ordering::Release);
        }
        let requested = Instant::now();
        self.recheck_early(claims.sub.clone());
        let new = TrackedCredential { claims, is_revoked: false, requested };
        tracked.insert(credential.into(), new);
        false
    }

    fn recheck_early(&self, subject: String) {
        let mut early = self.early.lock();
        if early.len() < MAX_TRACKED {
            early.insert(subject);
        }
        self.has_early.notify_one();
    }

    /// Waits until an early recheck is requested, and returns the users concerned. Cancel safe.
    pub(super) async fn early_subjects(&self) -> BTreeSet<String> {
        self.has_early.notified().await;
        std::mem::take(&mut *self.early.lock())
    }

    /// Returns the users of all tracked credentials.
    pub(super) fn subjects(&self) -> BTreeSet<String> {
        self.tracked.lock().values().map(|entry| entry.claims.sub.clone()).collect()
    }

    /// Returns a counter that grows whenever a credential is revoked or restored.
    pub(super) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Revokes or restores a user's credentials. `current` is `None` if the user is deleted, locked or disabled.
    pub(super) fn update(&self, subject: &str, current: Option<&Membership>) {
        let mut tracked = self.tracked.lock();
        for entry in tracked.values_mut().filter(|entry| entry.claims.sub == subject) {
            let is_revoked = !current.is_some_and(|current| entry.claims.are_covered_by(current));
            if std::mem::replace(&mut entry.is_revoked, is_revoked) != is_revoked {
                self.version.fetch_add(1, Ordering::Release);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn membership(names: &[&str], dns: &[&str]) -> Membership {
        let set = |texts: &[&str]| texts.iter().map(|it| (*it).to_owned()).collect();
        Membership { names: set(names), dns: set(dns), ..Membership::default() }
    }

    #[test]
    fn credential_is_revoked_when_user_or_group_is_lost() {
        let tokens = LdapTokens::default();
        let ada = credential("ada", &[&"ops".to_owned()], &[&"cn=dev,o=x".to_owned()]);
        let bob = credential("bob", &[], &[]);
        for other in [&*ada, &*bob, "0123456789ab", r#"{"iss":"https://a.example","sub":"e"}"#] {
            assert!(!tokens.is_revoked(other));
        }
        assert_eq!(Vec::from_iter(tokens.subjects()), ["ada", "bob"]);
        for (current, is_revoked) in [
            (Some(membership(&["ops", "new"], &["cn=dev,o=x"])), false),
            (Some(membership(&["new"], &["cn=dev,o=x"])), true),
            (Some(membership(&["ops", "dev"], &["cn=dev,o=y"])), true),
            (None, true),
            (Some(membership(&["ops"], &["cn=dev,o=x"])), false),
        ] {
            tokens.update("ada", current.as_ref());
            assert_eq!(tokens.is_revoked(&ada), is_revoked, "{current:?}");
            assert!(!tokens.is_revoked(&bob));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn revoked_credential_requests_recheck_at_limited_rate() {
        let tokens = LdapTokens::default();
        let ada = credential("ada", &[], &[]);
        let requests_recheck = || {
            tokens.is_revoked(&ada);
            tokens.early_subjects().now_or_never().is_some()
        };
        assert_eq!([requests_recheck(), requests_recheck()], [true, false]);
        tokio::time::advance(EARLY_RECHECK_INTERVAL).await;
        assert!(!requests_recheck());
        tokens.update("ada", None);
        assert_eq!([requests_recheck(), requests_recheck()], [true, false]);
    }
}
