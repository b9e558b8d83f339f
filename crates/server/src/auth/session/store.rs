//! Builds sessions from the user and role records, and caches them until those records change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_core::store::State;

use super::cache::SessionKey;
use crate::auth::permissions::PermissionSet;
use crate::auth::records::{self, Role, User};
use crate::auth::{Auth, AuthSnapshot, Session, SessionResult, USER_NOT_FOUND};
use crate::platform::clock;

/// Maximum length of a token in bytes.
const MAX_TOKEN_BYTES: usize = 16 * 1024;

/// A verified credential of a local user.
#[derive(Clone, Copy)]
pub(in crate::auth) struct LocalCredential<'a> {
    pub(in crate::auth) user: &'a str,
    /// The ID of the password or API token.
    pub(in crate::auth) id: &'a str,
}

impl Auth {
    /// Returns an unauthenticated session with the permissions of the reserved role `name`, which
    /// is `anonymous` or `dns`.
    pub(in crate::auth) fn reserved_session(&self, name: &'static str) -> Arc<Session> {
        self.cached_session(SessionKey::Internal(name), |snapshot| {
            Ok(Session::unauthenticated(
                role_permissions(&snapshot.state, [name]),
                name,
                USER_NOT_FOUND,
            ))
        })
        .unwrap_or_else(|_| {
            Arc::new(Session::unauthenticated(PermissionSet::default(), name, USER_NOT_FOUND))
        })
    }

    /// Returns the cached session for a key, or creates it with `make`. The cache
    /// is valid until the access records change.
    pub(in crate::auth) fn cached_session(
        &self,
        key: SessionKey<'_>,
        make: impl FnOnce(&AuthSnapshot) -> Result<Session, &'static str>,
    ) -> SessionResult {
        let version = self.node.store().auth_generation();
        let cache = self.cache.read();
        let cached = cache.session(key).filter(|_| cache.version == version).map(Arc::clone);
        drop(cache);
        // An API token expires by monotonic cluster time. If the date has jumped, its cached expiry
        // is wrong, so confirm it.
        let is_live = |session: &Session| session.expires_at >= clock::unix_ms() / 1000;
        let session = match cached {
            Some(session) if is_live(&session) => return Ok(session),
            Some(_) => make(&self.snapshot()).ok().filter(is_live).ok_or("token expired!"),
            None => make(&self.snapshot()),
        };
        let session = Arc::new(session?);
        let mut cache = self.cache.write();
        cache.clear_if_stale(version);
        cache.insert(key, Arc::clone(&session));
        Ok(session)
    }

    pub(in crate::auth) fn snapshot(&self) -> AuthSnapshot {
        let version = self.node.store().auth_generation();
        AuthSnapshot { version, state: self.node.store().snapshot() }
    }

    pub(in crate::auth) fn session_for_token(&self, token: &str) -> SessionResult {
        if token.len() > MAX_TOKEN_BYTES {
            return Err("token invalid!");
        }
        let session = self.cached_session(SessionKey::Token(token), |snapshot| {
            self.read_token(snapshot, token)
        })?;
        let now = clock::unix_ms() / 1000;
        if session.expires_at < now || self.is_revoked(&session.credential) {
            return Err("token expired!");
        }
        self.last_used.record(&session, now);
        Ok(session)
    }

    /// Creates a session for a user, limited to the roles in `role_filter` if that is set.
    pub(in crate::auth) fn session(
        &self,
        snapshot: &AuthSnapshot,
        LocalCredential { user: name, id: credential }: LocalCredential<'_>,
        role_filter: Option<&BTreeSet<String>>,
        expires_at: u64,
    ) -> Result<Session, &'static str> {
        let user: Option<User> = records::read(&snapshot.state, &records::user_key(name));
        let user = user.filter(|user| !user.is_disabled).ok_or(USER_NOT_FOUND)?;
        let permissions = match role_filter {
            Some(role_filter) => {
                let roles = user.roles.intersection(role_filter).map(String::as_str);
                Arc::new(role_permissions(&snapshot.state, roles))
            }
            None => self.user_permissions(snapshot, name, &user),
        };
        let user = name.into();
        let credential = credential.into();
        let is_unrestricted = role_filter.is_none();
        let used = AtomicU64::default();
        Ok(Session {
            user,
            credential,
            permissions,
            expires_at,
            is_unrestricted,
            auth_error: "",
            is_blocked: false,
            last_used: used,
        })
    }

    /// Returns a user's permissions, which all sessions of that user share.
    fn user_permissions(
        &self,
        snapshot: &AuthSnapshot,
        name: &str,
        user: &User,
    ) -> Arc<PermissionSet> {
        let version = snapshot.version;
        let state = &snapshot.state;
        let cache = self.cache.read();
        if let Some(permissions) = cache.permissions.get(name).filter(|_| cache.version == version)
        {
            return Arc::clone(permissions);
        }
        drop(cache);
        let permissions = Arc::new(account_permissions(state, user));
        let mut cache = self.cache.write();
        cache.clear_if_stale(version);
        cache.permissions.insert(name.into(), Arc::clone(&permissions));
        permissions
    }
}

/// Returns all permissions of an enabled local user.
pub(in crate::auth) fn account_permissions(state: &State, user: &User) -> PermissionSet {
    if user.is_admin {
        PermissionSet::all()
    } else {
        role_permissions(state, user.roles.iter().map(String::as_str))
    }
}

pub(in crate::auth) fn role_permissions<'a>(
    state: &State,
    roles: impl IntoIterator<Item = &'a str>,
) -> PermissionSet {
    let mut permissions = PermissionSet::default();
    for role in roles {
        let role: Role = records::read(state, &records::role_key(role)).unwrap_or_default();
        for permission in &role.permissions {
            permissions.grant(&permission.resource, &permission.action);
        }
    }
    permissions
}
