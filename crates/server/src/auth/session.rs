//! The identity and permissions that a credential resolves to.
//!
//! - [`lookup`], [`store`]: find the session of a token, and build it from the records.
//! - [`cache`], [`connection_cache`]: caches of sessions and of authenticated callers.
//! - [`reauthorize`]: updates a caller after a permission change.
//! - [`console`]: the console's login, which a cookie carries.
//! - [`last_used`]: the last use of each credential.

pub(super) mod cache;
pub(super) mod connection_cache;
pub(super) mod console;
pub(super) mod last_used;
pub(super) mod lookup;
pub(super) mod reauthorize;
pub(super) mod store;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::USER_NOT_FOUND;
use super::login::limit::LoginRejected;
use super::permissions::PermissionSet;

/// The identity and permissions of a credential, according to the users, roles and tokens at the
/// time the session was built.
#[derive(Debug)]
pub(crate) struct Session {
    /// Empty for an unauthenticated caller.
    pub(super) user: Box<str>,
    /// The ID of the password or API token, or the claims of an OIDC or LDAP user as JSON. For an
    /// unauthenticated caller, it is the name of the reserved role (`anonymous` or `dns`), if any.
    /// If it is empty, as for the operator key, the session is valid for the life of the process.
    pub(super) credential: Box<str>,
    pub(super) permissions: Arc<PermissionSet>,
    /// Expiry of the credential, in Unix seconds.
    pub(super) expires_at: u64,
    /// Whether the session has all of the user's permissions. Some tokens have a subset.
    pub(super) is_unrestricted: bool,
    /// The reason authentication failed, if `user` is empty.
    pub(super) auth_error: &'static str,
    /// Whether the caller's password was rejected by the limit on failed logins.
    pub(super) is_blocked: bool,
    /// Time of the last use, in Unix seconds.
    pub(super) last_used: AtomicU64,
}

impl Session {
    /// Returns the session of the operator key, which has all permissions.
    pub(super) fn operator() -> Self {
        Self { is_unrestricted: true, ..Self::permanent("operator", PermissionSet::all()) }
    }

    /// Returns the session of a request that is signed with the cluster secret.
    pub(super) fn cluster_secret() -> Self {
        let mut permissions = PermissionSet::default();
        for area in ["backup", "members", "operations", "state"] {
            permissions.grant(&format!("cluster/{area}"), "rw");
        }
        Self::permanent("cluster-secret", permissions)
    }

    /// Returns the session of a caller without valid credentials. `role` is the reserved role that
    /// `permissions` come from (`anonymous` or `dns`), or empty.
    pub(super) fn unauthenticated(
        permissions: PermissionSet,
        role: &str,
        auth_error: &'static str,
    ) -> Self {
        Self { credential: role.into(), auth_error, ..Self::permanent("", permissions) }
    }

    /// Returns the session of a caller whose password was rejected.
    pub(super) fn rejected(reason: LoginRejected) -> Self {
        let session = Self::unauthenticated(PermissionSet::default(), "", USER_NOT_FOUND);
        Self { is_blocked: reason == LoginRejected::Blocked, ..session }
    }

    /// Returns a session that has no credential and never expires.
    pub(super) fn permanent(user: &str, permissions: PermissionSet) -> Self {
        Self {
            user: user.into(),
            credential: "".into(),
            permissions: Arc::new(permissions),
            expires_at: u64::MAX,
            is_unrestricted: false,
            auth_error: "",
            is_blocked: false,
            last_used: AtomicU64::default(),
        }
    }

    pub(super) fn is_used_since(&self, then: u64) -> bool {
        self.last_used.load(Ordering::Relaxed) > then
    }

    pub(super) fn mark_used(&self, now: u64) {
        self.last_used.store(now, Ordering::Relaxed);
    }
}
