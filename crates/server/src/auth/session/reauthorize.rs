//! Updates the caller of a connection or long poll after permissions have changed.

use std::sync::Arc;

use super::cache::SessionKey;
use crate::auth::{ANONYMOUS_ROLE, Auth, AuthState, Caller, ClientDenial, RequestOrigin, Resource};
use crate::platform::clock;

/// The reason that a caller's credential is no longer valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CredentialInvalid {
    Revoked,
    /// A local password or API token has expired.
    Expired,
    /// The token of an LDAP or OIDC user has expired. The client may already have a new one.
    LoginExpired,
}

impl Auth {
    /// Reauthorizes the caller of a connection or long poll with the current permissions.
    ///
    /// # Errors
    /// The caller's credential is revoked or has expired.
    pub(crate) fn reauthorize(
        &self,
        caller: &Caller,
        origin: RequestOrigin<'_>,
    ) -> Result<Caller, CredentialInvalid> {
        if self.auth_state() == AuthState::Off {
            return Ok(Caller::unrestricted());
        }
        let Some((previous, origin)) = caller.session_and_origin() else {
            return Ok(self.new_caller(Ok(self.reserved_session(ANONYMOUS_ROLE)), origin));
        };
        let now = || clock::unix_ms() / 1000;
        let invalid = || match (previous.expires_at < now(), previous.credential.starts_with('{')) {
            (false, _) => CredentialInvalid::Revoked,
            (true, false) => CredentialInvalid::Expired,
            (true, true) => CredentialInvalid::LoginExpired,
        };
        if self.is_revoked(&previous.credential) {
            return Err(invalid());
        }
        let result = match (&*previous.user, &*previous.credential) {
            (_, "") => Ok(Arc::clone(previous)),
            ("", _) => Ok(self.reserved_session(ANONYMOUS_ROLE)),
            (user, id) => {
                // A local credential is checked against the replicated state, which also determines
                // its expiry. An LDAP or OIDC credential (its ID starts with `{`) is not stored
                // there, so it keeps the expiry of its token.
                let expires_at = if id.starts_with('{') { previous.expires_at } else { u64::MAX };
                self.cached_session(
                    SessionKey::Internal(&format!("{user}\u{2}{id}\u{2}{expires_at}")),
                    |snapshot| self.session_for_credential(snapshot, user, id, expires_at),
                )
            }
        };
        // The session may come from the cache and have expired since, so check its expiry.
        let session =
            result.ok().filter(|session| session.expires_at >= now()).ok_or_else(invalid)?;
        Ok(self.new_caller(Ok(session), origin))
    }

    /// Reauthorizes a caller with the current permissions. Returns `None` if the caller must
    /// authenticate again.
    pub(crate) fn try_reauthorize(&self, caller: &Caller) -> Option<Caller> {
        match caller.session_and_origin() {
            Some((_, origin)) => self.reauthorize(caller, origin).ok(),
            None => (self.auth_state() == AuthState::Off).then(Caller::unrestricted),
        }
    }

    /// Returns the recent denials that the current permissions would repeat, each with its time in
    /// Unix milliseconds.
    pub(crate) fn unresolved_denials(&self) -> Vec<(ClientDenial, u64)> {
        let all = self.denials.clients.list().into_iter();
        all.filter_map(|(denial, (session, last_ms))| {
            let caller = self.new_caller(Ok(session), RequestOrigin::new(denial.address, ""));
            let is_allowed = self.try_reauthorize(&caller)?.can(&denial.key.path(), denial.action);
            (!is_allowed).then_some((denial, last_ms))
        })
        .collect()
    }

    /// Returns whether a caller may still read a key.
    pub(crate) fn can_still_read(&self, caller: &Caller, key: &impl Resource) -> bool {
        let Some((_, origin)) = caller.session_and_origin() else { return true };
        self.reauthorize(caller, origin).is_ok_and(|caller| caller.can_list(key))
    }
}
