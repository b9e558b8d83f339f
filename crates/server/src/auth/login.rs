//! Login with a user name and either a password or an API token.

pub(super) mod limit;
pub(super) mod queue;

use std::borrow::Cow;
use std::net::IpAddr;
use std::time::Duration;

use quorate_core::store::State;

use self::limit::{LoginAttempt, LoginRejected};
use super::credentials::tokens::{self, Claims, SigningKey};
use super::records::{self, Salts, User};
use super::session::store::LocalCredential;
use super::{Auth, AuthUnavailable, PLACEHOLDER_TOKEN, Session, ldap};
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
    /// Authenticates a user name and password. Every route that accepts a password calls this
    /// function, and nothing else reads the caches of passwords.
    pub(super) async fn session_for_password(
        &self,
        name: &str,
        password: &str,
        from: IpAddr,
    ) -> Result<Result<Session, LoginRejected>, AuthUnavailable> {
        // An API token cannot be guessed, so the limit does not apply.
        if let Some(id) = tokens::api_token_id(password) {
            return Ok(self.api_token_session(name, id, password).ok_or(LoginRejected::Invalid));
        }
        let user: Option<User> =
            self.node.store().with_state(|state| records::read(state, &records::user_key(name)));
        let now = clock::unix_ms();
        let valid = user.iter().flat_map(|user| &user.credentials).filter(|it| it.is_valid_at(now));
        let (ids, hashes): (Vec<_>, Vec<_>) = valid.map(|it| (&it.id, it.hash.clone())).unzip();
        let attempt = LoginAttempt { name, from, hashes: &hashes };
        let rejected = || match self.login_limit.is_blocked(attempt) {
            true => LoginRejected::Blocked,
            false => LoginRejected::Invalid,
        };
        // LDAP treats a bind with an empty password as anonymous, and reports success.
        if password.is_empty() {
            return Ok(Err(rejected()));
        }
        let Some(admitted) = self.login_limit.admit(attempt, password) else {
            return Ok(Err(LoginRejected::Blocked));
        };
        let credential = if let (None, Some(ldap)) = (&user, &self.ldap) {
            self.authenticate_ldap(ldap, attempt, password).await?
        } else {
            let index = self.passwords.check(attempt, password).await?;
            index.and_then(|index| ids.get(index).copied().cloned())
        };
        // The user may have changed during the check, so read the state again.
        let session = credential
            .and_then(|id| self.session_for_credential(&self.snapshot(), name, &id, u64::MAX).ok());
        // A disabled user's right password counts too, because the count would otherwise reveal it.
        admitted.finish(session.is_some());
        Ok(session.ok_or_else(rejected))
    }

    /// Returns the session of an API token that is sent as the password of the user `name`.
    fn api_token_session(&self, name: &str, id: &str, token: &str) -> Option<Session> {
        let snapshot = self.snapshot();
        let record = self.api_token(&snapshot.state, id, token);
        let (record, until) = record.filter(|(record, _)| record.user == name)?;
        let local = LocalCredential { user: name, id };
        let session = self.session(&snapshot, local, record.roles.as_ref(), until).ok()?;
        self.last_used.record(&session, clock::unix_ms() / 1000);
        Some(session)
    }

    /// Logs a user in and returns the user name, which for an LDAP user can differ from `name`.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(crate) async fn log_in(
        &self,
        name: &str,
        password: &str,
        from: IpAddr,
    ) -> Result<Result<(String, LoggedIn), LoginRejected>, AuthUnavailable> {
        let session = self.session_for_password(name, password, from).await?;
        Ok(session.and_then(|session| {
            let ttl = self.settings.token_ttl.as_secs();
            let exp = clock::unix_ms() / 1000 + ttl;
            let cid = session.credential.to_string();
            let sub = ldap::user_name(&cid).unwrap_or_else(|| name.to_owned());
            let claims = Claims { sub, exp, cid };
            let key = self.signing_keys(&self.snapshot().state).into_iter().next();
            let token = key.and_then(|key| key.sign(&claims)).ok_or(LoginRejected::Invalid)?;
            let is_admin = session.permissions.is_admin();
            Ok((claims.sub, LoggedIn { token, ttl, is_admin }))
        }))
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
