//! Login with a user name and either a password or an API token.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::store::State;

use super::passwords::LoginAttempt;
use super::records::{self, Salts, User};
use super::session_store::LocalCredential;
use super::tokens::{self, Claims, SigningKey};
use super::{Auth, AuthUnavailable, PLACEHOLDER_TOKEN, SessionResult, USER_NOT_FOUND, ldap};
use crate::platform::clock;

/// The credentials that a request carries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Credentials<'a> {
    None,
    Token(Cow<'a, str>),
    Password { name: Cow<'a, str>, password: Cow<'a, str> },
}

impl<'a> Credentials<'a> {
    pub(crate) fn into_owned(self) -> Credentials<'static> {
        let own = |text: Cow<'_, str>| Cow::Owned(text.into_owned());
        match self {
            Self::None => Credentials::None,
            Self::Token(token) => Credentials::Token(own(token)),
            Self::Password { name, password } => {
                Credentials::Password { name: own(name), password: own(password) }
            }
        }
    }

    /// Selects a request's credentials: the bearer token from `Authorization`, then the token
    /// parameter, then the user name and password.
    #[inline]
    pub(crate) fn select(
        bearer: Option<Cow<'a, str>>,
        token: impl FnOnce() -> Option<Cow<'a, str>>,
        login: impl FnOnce() -> (Option<Cow<'a, str>>, Option<Cow<'a, str>>),
    ) -> Self {
        let filled = |text: &Cow<'_, str>| !text.chars().all(char::is_whitespace);
        if let Some(token) = bearer.filter(filled).or_else(|| token().filter(filled)) {
            return if token == PLACEHOLDER_TOKEN { Self::None } else { Self::Token(token) };
        }
        let (name, password) = login();
        match (name.filter(filled), password) {
            (Some(name), Some(password)) => Self::Password { name, password },
            _ => Self::None,
        }
    }
}

/// The result of a successful login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LoggedIn {
    pub(crate) token: String,
    /// Lifetime of the token in seconds.
    pub(crate) ttl: u64,
    pub(crate) is_admin: bool,
}

impl Auth {
    /// Authenticates a user name and password from cached data. Returns `None` if the password must
    /// be checked first.
    pub(super) fn session_for_password(&self, name: &str, password: &str) -> Option<SessionResult> {
        let snapshot = self.snapshot();
        if let Some(id) = tokens::api_token_id(password) {
            let record = self.api_token(&snapshot.state, id, password);
            let Some((record, until)) = record.filter(|(record, _)| record.user == name) else {
                return Some(Err(USER_NOT_FOUND));
            };
            let local = LocalCredential { user: name, id };
            let session = self.session(&snapshot, local, record.roles.as_ref(), until);
            return Some(session.map(|session| {
                self.last_used.record(&session, clock::unix_ms() / 1000);
                Arc::new(session)
            }));
        }
        Some(match self.matching_credential(&snapshot.state, name, password)? {
            Some(id) => self.session_for_credential(&snapshot, name, &id, u64::MAX).map(Arc::new),
            None => Err(USER_NOT_FOUND),
        })
    }

    /// Returns the ID of the credential that matches a password, `Some(None)` if none does, and
    /// `None` if the result is not cached.
    fn matching_credential(
        &self,
        state: &State,
        name: &str,
        password: &str,
    ) -> Option<Option<String>> {
        let user: Option<User> = records::read(state, &records::user_key(name));
        let Some(user) = user else { return self.cached_ldap_credential(state, name, password) };
        let now = clock::unix_ms();
        let mut is_cached = true;
        for credential in user.credentials.iter().filter(|it| it.is_valid_at(now)) {
            match self.passwords.cached(name, password, &credential.hash) {
                Some(true) => return Some(Some(credential.id.clone())),
                Some(false) => {}
                None => is_cached = false,
            }
        }
        is_cached.then_some(None)
    }

    /// Checks a password against the user's valid credentials, or with LDAP, and caches the result.
    pub(super) async fn check_password(
        &self,
        name: &str,
        password: &str,
        from: IpAddr,
    ) -> Result<(), AuthUnavailable> {
        if tokens::api_token_id(password).is_some() {
            return Ok(());
        }
        let hashes = self.valid_hashes(name);
        let attempt = LoginAttempt { name, from, hashes: hashes.as_deref().unwrap_or_default() };
        if let (None, Some(directory)) = (&hashes, &self.ldap) {
            return self.authenticate_ldap(directory, attempt, password).await;
        }
        self.passwords.check(attempt, password).await.map(drop)
    }

    /// Returns the hashes of a user's valid passwords, or `None` if there is no such local user.
    fn valid_hashes(&self, name: &str) -> Option<Vec<String>> {
        let user: User =
            self.node.store().with_state(|state| records::read(state, &records::user_key(name)))?;
        let valid = user.credentials.into_iter().filter(|it| it.is_valid_at(clock::unix_ms()));
        Some(valid.map(|it| it.hash).collect())
    }

    /// Returns whether a name has too many failed logins from an address, whether or not it exists.
    pub(crate) fn is_login_blocked(&self, name: &str, from: IpAddr) -> bool {
        let hashes = &self.valid_hashes(name).unwrap_or_default();
        self.passwords.is_blocked(LoginAttempt { name, from, hashes })
    }

    /// Logs a user in and returns the user name, which for an LDAP user can differ from `name`. Returns `None`
    /// if the name or password is wrong.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(crate) async fn log_in(
        &self,
        name: &str,
        password: &str,
        from: IpAddr,
    ) -> Result<Option<(String, LoggedIn)>, AuthUnavailable> {
        self.check_password(name, password, from).await?;
        let snapshot = self.snapshot();
        let credential = match tokens::api_token_id(password) {
            Some(id) => {
                let record = self.api_token(&snapshot.state, id, password);
                record.filter(|(record, _)| record.user == name).map(|_| id.to_owned())
            }
            None => self.matching_credential(&snapshot.state, name, password).flatten(),
        };
        let Some(cid) = credential else { return Ok(None) };
        // Compute the permissions that the token will have.
        let session = self.session_for_credential(&snapshot, name, &cid, u64::MAX);
        let Ok(session) = session else { return Ok(None) };
        let ttl = self.settings.token_ttl.as_secs();
        let exp = clock::unix_ms() / 1000 + ttl;
        let key = self.signing_keys(&snapshot.state).into_iter().next();
        let sub = ldap::user_name(&cid).unwrap_or_else(|| name.to_owned());
        let claims = Claims { sub, exp, cid };
        let token = key.and_then(|key| key.sign(&claims));
        let is_admin = session.permissions.is_admin();
        Ok(token.map(|token| (claims.sub, LoggedIn { token, ttl, is_admin })))
    }

    /// Returns the user name and remaining lifetime of a token, or `None` if it is invalid.
    ///
    /// # Errors
    /// [`AuthUnavailable`]: the issuer's keys are unavailable.
    pub(crate) async fn log_in_with_token(
        &self,
        token: &str,
    ) -> Result<Option<(String, Option<LoggedIn>)>, AuthUnavailable> {
        self.fetch_missing_keys(token).await?;
        let Ok(session) = self.session_for_token(token) else { return Ok(None) };
        let ttl = session.expires_at.saturating_sub(clock::unix_ms() / 1000);
        let ttl = ttl.min(self.settings.token_ttl.as_secs());
        let is_admin = session.permissions.is_admin();
        let logged_in = LoggedIn { token: token.to_owned(), ttl, is_admin };
        Ok(Some((session.user.to_string(), Some(logged_in))))
    }

    /// Returns the signing keys of login tokens. The first signs new tokens, and the others only
    /// verify older tokens.
    pub(super) fn signing_keys(&self, state: &State) -> Vec<SigningKey> {
        let Salts { current, older } =
            records::read(state, &records::salts_key()).unwrap_or_default();
        let older = older.into_iter().map(|old| (old.salt, old.until_ms / 1000));
        let secrets = &self.settings.secrets;
        let keys_for_salt = |(salt, until): (String, u64)| {
            secrets.iter().map(move |secret| SigningKey::derive(secret.as_bytes(), &salt, until))
        };
        std::iter::once((current, u64::MAX)).chain(older).flat_map(keys_for_salt).collect()
    }

    /// Returns the lifetime of login tokens.
    pub(crate) const fn token_ttl(&self) -> Duration {
        self.settings.token_ttl
    }

    /// Hashes a new password.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(crate) async fn hash_password(&self, password: &str) -> Result<String, AuthUnavailable> {
        self.passwords.hash(password).await
    }
}
