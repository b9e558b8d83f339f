//! The authentication state of a connection, and its reauthorization when permissions change.

use std::collections::HashMap;

use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use tokio::time::{Duration, Instant};

use super::{CloseReason, Connection};
use crate::auth::{Auth, AuthState, Caller, CredentialInvalid, Read};
use crate::platform::clock;

/// Maximum number of revoked resources that are recorded per connection. If the user regains access
/// to a recorded one, the client is forced to reconnect.
const MAX_REVOKED: usize = 100;
/// Time that a connected client has to obtain a real token after access control changes from off to
/// observe mode. It is longer than the lifetime of the placeholder token that the client got while
/// access control was off (`PLACEHOLDER_TTL` in `http::nacos::login`), after which the client logs
/// in again.
const LOGIN_GRACE_PERIOD: Duration = Duration::from_mins(11);

/// A resource that was removed from a connection because its user lost the permission.
#[derive(Debug)]
pub(in crate::api::grpc) enum RevokedResource {
    Watch(GroupKey),
    Subscription(ServiceKey),
    Instances(ServiceKey),
}

impl RevokedResource {
    fn is_allowed(&self, caller: &Caller) -> bool {
        match self {
            Self::Watch(key) => caller.can_list(key),
            Self::Subscription(service) => caller.can_list(service),
            Self::Instances(service) => caller.can_register(service),
        }
    }
}

/// The authentication state of a connection.
#[derive(Debug, Default)]
pub(super) struct ConnectionAuth {
    /// The last authenticated caller.
    caller: Caller,
    /// The value of `Auth::permissions_version` when the caller was last authorized. `None` forces
    /// a new check.
    permissions_version: Option<u64>,
    /// Expiry of the credential, as Unix time in seconds. `None` until the first check.
    expires_at: Option<u64>,
    /// Deadline to authenticate, for a client that has not done so since access control left the
    /// `off` mode.
    login_deadline: Option<Instant>,
    revoked: Vec<RevokedResource>,
}

impl Connection {
    /// Records the caller of a request. An anonymous request does not replace a known user, because
    /// clients omit credentials from some requests.
    pub(in crate::api::grpc) fn record_caller(&self, caller: &Caller) {
        let mut auth = self.auth.lock();
        if auth.caller.is_same(caller) {
            return;
        }
        if caller.user().is_some() || auth.caller.user().is_none() {
            if auth.caller.identity() != caller.identity() {
                auth.permissions_version = None;
            }
            let is_new_user = auth.caller.user() != caller.user();
            auth.expires_at = auth.expires_at.map(|_| caller.expires_at());
            auth.caller = caller.clone();
            drop(auth);
            if is_new_user {
                self.record_identity();
            }
        }
    }

    /// Returns the last recorded caller.
    pub(in crate::api::grpc) fn caller(&self) -> Caller {
        self.auth.lock().caller.clone()
    }

    /// Records a listener, subscription or registration that was removed for lack of permission.
    pub(in crate::api::grpc) fn record_revoked(&self, revoked: RevokedResource) {
        let mut auth = self.auth.lock();
        if auth.revoked.len() < MAX_REVOKED {
            auth.revoked.push(revoked);
        }
    }

    /// Forces a reconnect if the client has listeners or services and missed its deadline to
    /// authenticate.
    fn enforce_login_deadline(&self) {
        {
            let mut auth = self.auth.lock();
            if auth.login_deadline.take_if(|by| Instant::now() >= *by).is_none()
                || auth.caller.user().is_some()
            {
                return;
            }
        }
        if self.watches() > 0 || self.with_services(|it| !it.is_empty()) == Some(true) {
            self.force_reconnect();
        }
    }

    /// Reauthorizes the connection if permissions have changed or its credential has expired.
    ///
    /// Closes the connection if the credential is no longer valid. Otherwise removes the listeners
    /// that the caller may no longer read, and returns the updated caller.
    ///
    /// Forces a reconnect in two cases: the client connected before access control was enforced and
    /// has not authenticated since, or it has regained a resource that was removed. Clients do not
    /// register or listen again on their own.
    pub(in crate::api::grpc) fn reauthorize(&self, access: &Auth) -> Option<Caller> {
        let permissions_version = access.permissions_version();
        let (previous, was_auth_off) = {
            let mut auth = self.auth.lock();
            let is_expired =
                auth.expires_at.is_some_and(|expires_at| expires_at < clock::unix_ms() / 1000);
            if auth.permissions_version == Some(permissions_version) && !is_expired {
                drop(auth);
                self.enforce_login_deadline();
                return None;
            }
            let was_auth_off = auth.permissions_version.replace(permissions_version).is_some()
                && auth.caller.is_unrestricted();
            (auth.caller.clone(), was_auth_off)
        };
        let caller = match access.reauthorize(&previous, self.origin()) {
            Ok(caller) => caller,
            Err(invalid) => {
                self.close_with(match invalid {
                    // Observe mode also serves the client when it returns without a credential.
                    _ if access.auth_state() == AuthState::Observing => {
                        CloseReason::Reauthentication
                    }
                    CredentialInvalid::Revoked => CloseReason::CredentialRevoked,
                    CredentialInvalid::Expired => CloseReason::CredentialExpired,
                    CredentialInvalid::LoginExpired => CloseReason::Reauthentication,
                });
                return None;
            }
        };
        {
            let mut auth = self.auth.lock();
            // `permissions_version` is `None` if a request has recorded a different caller in the
            // meantime. The next call authorizes that caller.
            auth.permissions_version?;
            if !auth.caller.is_same(&previous) && auth.caller.expires_at() > caller.expires_at() {
                // Keep the token that the client refreshed meanwhile, and authorize it next time.
                auth.permissions_version = None;
                return None;
            }
            auth.caller = caller.clone();
            auth.expires_at = Some(caller.expires_at());
            if auth.revoked.iter().any(|revoked| revoked.is_allowed(&caller)) {
                self.force_reconnect();
                return None;
            }
            let is_observed = !caller.is_unrestricted() && !caller.is_enforced();
            if is_observed && auth.login_deadline.is_some() && caller.user().is_none() {
                return None;
            }
            if is_observed && was_auth_off {
                // The client may have credentials but no real token yet. Checking its listeners now
                // would record denials for an anonymous caller, so give it time to log in.
                let spread = Duration::from_millis(self.created_ms % 600_000);
                auth.login_deadline = Some(Instant::now() + LOGIN_GRACE_PERIOD + spread);
                return None;
            }
        }
        let watches = self.watches.lock();
        let revoked = watches
            .iter()
            .flat_map(HashMap::keys)
            .filter(|key| !caller.is_still_allowed::<Read>(*key));
        let revoked: Vec<GroupKey> = revoked.cloned().collect();
        drop(watches);
        if !revoked.is_empty() && caller.is_unauthenticated() {
            self.force_reconnect();
            return None;
        }
        for key in revoked {
            self.unlisten(&key);
            self.record_revoked(RevokedResource::Watch(key));
        }
        Some(caller)
    }
}
