//! Creates the caller of a request from its credentials.

use std::net::IpAddr;
use std::sync::Arc;

use subtle::ConstantTimeEq;

use super::credentials::request_signing;
use super::oidc::KEY_NOT_FOUND;
use super::permissions::PermissionSet;
use super::{
    ANONYMOUS_ROLE, Auth, AuthState, AuthUnavailable, Caller, Credentials, DNS_ROLE, RequestOrigin,
    Session, SessionResult, USER_NOT_FOUND,
};

impl Auth {
    /// Authenticates a request without waiting. Returns `None` for a password, and for a token that
    /// requires a request to an identity provider.
    pub(crate) fn authenticate_cached(
        &self,
        credentials: &Credentials<'_>,
        origin: RequestOrigin<'_>,
    ) -> Option<Caller> {
        let result = match credentials {
            Credentials::None => Ok(self.reserved_session(ANONYMOUS_ROLE)),
            Credentials::Token(token) if origin.is_local && self.is_operator(token) => {
                Ok(Arc::new(Session::operator()))
            }
            Credentials::Token(token) => match self.session_for_token(token) {
                Err(KEY_NOT_FOUND) => return None,
                result => result,
            },
            Credentials::Password { .. } => return None,
        };
        Some(self.new_caller(result, origin))
    }

    /// Authenticates a request.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(crate) async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
        origin: RequestOrigin<'_>,
    ) -> Result<Caller, AuthUnavailable> {
        let invalid = || self.new_caller(Err(USER_NOT_FOUND), origin);
        let cached = || self.authenticate_cached(credentials, origin).unwrap_or_else(invalid);
        let caller = match credentials {
            Credentials::Password { name, password } => {
                let result = self.session_for_password(name, password, origin.address).await;
                result.map(|result| {
                    self.new_caller(Ok(Arc::new(result.unwrap_or_else(Session::rejected))), origin)
                })
            }
            Credentials::Token(token) => self.fetch_missing_keys(token).await.map(|()| cached()),
            Credentials::None => Ok(cached()),
        };
        match caller {
            // Observe mode must not reject requests, so it ignores a check that could not be completed.
            Err(AuthUnavailable) if self.auth_state() == AuthState::Observing => Ok(invalid()),
            caller => caller,
        }
    }

    /// Returns the caller for a DNS query.
    pub(crate) fn dns_caller(&self, address: IpAddr) -> Caller {
        let origin = RequestOrigin::new(address, DNS_ROLE);
        self.new_caller(Ok(self.reserved_session(DNS_ROLE)), origin)
    }

    /// Returns whether a request is signed with a cluster secret and is not a replay.
    pub(crate) fn verify_signature(
        &self,
        request: &request_signing::SignedRequest<'_>,
        signature: &str,
    ) -> bool {
        let mut secrets = self.settings.secrets.iter();
        secrets.any(|secret| self.nonces.verify(secret.as_bytes(), request, signature))
    }

    /// Authenticates a request that is signed with a cluster secret.
    pub(crate) fn authenticate_signed(
        &self,
        request: &request_signing::SignedRequest<'_>,
        signature: &str,
        origin: RequestOrigin<'_>,
    ) -> Caller {
        let is_valid = self.verify_signature(request, signature);
        let session = is_valid.then(|| Arc::new(Session::cluster_secret()));
        self.new_caller(session.ok_or("Invalid signature"), origin)
    }

    pub(super) fn new_caller(&self, result: SessionResult, origin: RequestOrigin<'_>) -> Caller {
        let is_enforced = match self.auth_state() {
            AuthState::Off => return Caller::unrestricted(),
            AuthState::Observing => false,
            AuthState::Pending | AuthState::Enforcing => true,
        };
        let session = result.unwrap_or_else(|error| {
            Arc::new(Session::unauthenticated(PermissionSet::default(), "", error))
        });
        Caller::new(session, origin, Arc::clone(&self.denials), is_enforced)
    }

    /// Returns whether a token is the operator key from the data directory.
    #[inline]
    pub(crate) fn is_operator(&self, token: &str) -> bool {
        let key = &self.settings.operator_key;
        token.len() == key.len()
            && !key.is_empty()
            && bool::from(token.as_bytes().ct_eq(key.as_bytes()))
    }
}
