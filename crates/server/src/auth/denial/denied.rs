//! The error of a denied request.

use std::fmt;
use std::sync::Arc;

use super::reason::{DenialReason, MissingPermission, RequiredGrant};
use crate::auth::permissions::Action;
use crate::auth::session::Session;

/// An authentication or authorization failure, displayed with Nacos's error text.
#[derive(Debug, Clone)]
pub struct Denied(&'static str, Option<Box<DenialReason>>);

impl Denied {
    /// The caller is authenticated but lacks the permission.
    pub(in crate::auth) const FORBIDDEN: Self = Self("", None);

    pub(in crate::auth) const fn unauthenticated(error: &'static str) -> Self {
        Self(error, None)
    }

    /// Returns a sentence that names the caller and the missing permission.
    pub(crate) fn reason(&self) -> String {
        self.1.as_ref().map_or_else(|| "permission denied".to_owned(), ToString::to_string)
    }

    /// Returns whether the caller has no valid credentials.
    pub(crate) const fn is_unauthenticated(&self) -> bool {
        !self.0.is_empty()
    }

    /// Explains the denial of a write whose Basic credentials were ignored. The message still starts
    /// with Nacos's text.
    pub(crate) fn explain_basic(&mut self) {
        if self.0.starts_with("User not found!") {
            self.0 = "User not found! Basic authentication is accepted only for reads. To write, \
                      POST username and password to /v1/auth/login, or run `quorate token create`, \
                      and send the token in the accessToken header";
        }
    }

    /// Returns the permission that would allow the request.
    pub(crate) fn required_grant(&self) -> Option<RequiredGrant> {
        self.1.as_ref()?.missing.required_grant()
    }

    /// Removes the resource name from the reason. Use this when the server looked the key up, for example by ID.
    pub(crate) fn redacted(mut self) -> Self {
        if let Some(reason) = &mut self.1 {
            reason.redact();
        }
        self
    }

    /// Like [`Self::redacted`], for a request that needs the administer permission on any config, so
    /// that naming the permission reveals nothing about the key.
    pub(crate) fn redacted_administer(self) -> Self {
        let mut denied = self;
        if let Some(reason) = &mut denied.1 {
            reason.missing = MissingPermission::UnnamedConfig(Action::Administer);
        }
        denied
    }

    #[cold]
    pub(in crate::auth) fn with_reason(
        self,
        session: &Arc<Session>,
        missing: MissingPermission,
    ) -> Self {
        let session = Arc::clone(session);
        Self(self.0, Some(Box::new(DenialReason { session, missing })))
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            "" => f.write_str("Code: 403, Message: authorization failed!."),
            auth_error => write!(f, "Code: 401, Message: {auth_error}."),
        }
    }
}
