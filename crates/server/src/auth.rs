//! Authentication and authorization. A protocol handler authenticates a request
//! ([`Auth::authenticate`]) and asks the resulting [`Caller`] to authorize each key that it has parsed.
//! Operations accept only the result ([`Allowed`]), so the check cannot be bypassed. The check
//! applies to the key that is read or written, never to the raw request.
//!
//! Long file: authentication and the session cache must agree on when a credential becomes invalid.
//!
//! Users, roles and tokens are replicated KV entries. Any write to them invalidates the session
//! cache, so a request that arrives after a change is applied is authorized against that change.
//!
//! - [`caller`], [`authorized`], [`policy`]: the caller, its authorized keys and the permission rules.
//! - [`session`]: the identity and permissions of a credential.
//! - [`login`], [`passwords`], [`tokens`], [`request_signing`], [`oidc`], [`ldap`]: credentials.
//! - [`records`], [`encryption`]: the stored records and their secrets.
//! - [`cache`], [`connection_cache`]: caches of authenticated callers.
//! - [`denial`], [`denials`], [`last_used`]: reasons for a denial, recent denials and last use.

mod authorized;
mod cache;
mod caller;
mod connection_cache;
mod denial;
mod denials;
mod dn;
mod encryption;
mod last_used;
mod ldap;
mod login;
mod nacos_token_key;
pub(crate) mod oidc;
mod passwords;
pub(crate) mod policy;
pub(crate) mod records;
pub(crate) mod request_signing;
mod session;
mod session_lookup;
pub(crate) mod tokens;

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use quorate_core::store::State;
use quorate_raft::node::Node;
use subtle::ConstantTimeEq;

pub(crate) use self::authorized::{ActionMarker, Allowed, Read, Resource, Write};
use self::cache::SessionCache;
pub(crate) use self::caller::{Caller, Denied, MAX_AUTHOR_UNITS, RequestOrigin, RequiredAccess};
pub(crate) use self::connection_cache::LastCaller;
pub(crate) use self::denials::{DenialSummary, Denials, RECENT_MS};
use self::last_used::LastUsed;
use self::ldap::LdapClient;
pub(crate) use self::ldap::{BindAccount, LdapSettings};
pub(crate) use self::login::{Credentials, LoggedIn};
pub(crate) use self::nacos_token_key::NacosTokenKey;
pub(crate) use self::oidc::code_flow::{AuthorizationResponse, OidcLogin, OidcLoginError};
pub(crate) use self::oidc::files::{ClientSecrets, IssuerFiles};
pub(crate) use self::oidc::refresh::{RefreshFailures, RefreshOutcome};
use self::oidc::{KEY_NOT_FOUND, OidcKeyCache};
use self::passwords::Passwords;
pub(crate) use self::passwords::{AuthUnavailable, MAX_PASSWORD_BYTES, is_hash};
use self::policy::PermissionSet;
pub(crate) use self::policy::{Action, Area, ResourceKind, ResourcePath};
use self::records::{AuthMode, ModeRecord, Role, User};
use self::request_signing::NonceCache;
pub(crate) use self::session::Session;
use crate::audit::AuditLog;
use crate::platform::clock;

/// Nacos's error text for an unknown user or a wrong password.
const USER_NOT_FOUND: &str = "User not found! Please check user exist or password is right!";
/// The placeholder token that is issued while authentication is off.
pub(crate) const PLACEHOLDER_TOKEN: &str = "AUTH_DISABLED";
/// The role whose permissions apply to requests without credentials.
pub(crate) const ANONYMOUS_ROLE: &str = "anonymous";
/// The role whose permissions apply to DNS queries.
pub(crate) const DNS_ROLE: &str = "dns";
/// Maximum length of a token in bytes.
const MAX_TOKEN_BYTES: usize = 16 * 1024;

/// Node-local auth settings. They are not replicated.
pub(crate) struct AuthSettings {
    /// Whether the node accepts clients on a non-loopback address.
    pub(crate) is_exposed: bool,
    /// Whether a new cluster rejects requests until its auth mode is set.
    pub(crate) waits_for_mode: bool,
    /// Whether the data directory was created by a release that supports access control.
    pub(crate) was_created_with_auth: bool,
    /// The cluster secrets, or the node's own secret if none is configured. The first signs tokens.
    pub(crate) secrets: Vec<String>,
    pub(crate) is_secret_shared: bool,
    /// The key that grants operator access to any process that can read the data directory.
    pub(crate) operator_key: String,
    pub(crate) token_ttl: Duration,
    /// The signing key of a Nacos cluster whose tokens are also accepted.
    pub(crate) token_key: Option<NacosTokenKey>,
    /// CA certificates and client secrets for OIDC providers.
    pub(crate) issuer_files: Arc<IssuerFiles>,
    /// Interval between revalidations of OIDC logins.
    pub(crate) oidc_revalidation_interval: Duration,
    /// The LDAP server that authenticates names without a local user.
    pub(crate) ldap: Option<LdapSettings>,
    /// Counts failed fetches of OIDC signing keys.
    pub(crate) issuer_failures: Counter,
    /// Counts password hash verifications.
    pub(crate) password_checks: Counter,
}

/// The effective auth mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuthState {
    /// All requests are allowed.
    Off,
    /// The mode is not set yet. Clients receive a retryable error.
    Pending,
    /// All requests are allowed, and those that `Enforcing` would deny are recorded.
    Observing,
    Enforcing,
}

/// A state snapshot, and the [`SessionCache::version`] value for sessions derived from it. The counter
/// is read before the state, so a session derived from a newer state is merely computed again.
struct AuthSnapshot {
    version: u64,
    state: State,
}

/// The node's authenticator and its caches.
pub(crate) struct Auth {
    node: Node,
    settings: AuthSettings,
    /// The cached [`AuthState`] in the low two bits, and above them the change count that it is valid
    /// for.
    cached_state: AtomicU64,
    cache: RwLock<SessionCache>,
    passwords: Passwords,
    nonces: NonceCache,
    oidc_keys: OidcKeyCache,
    ldap: Option<LdapClient>,
    last_used: LastUsed,
    pub(crate) denials: Arc<Denials>,
}

/// The caller's credential is no longer valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CredentialInvalid;

type SessionResult = Result<Arc<Session>, &'static str>;

impl Auth {
    pub(crate) fn new(node: Node, mut settings: AuthSettings, audit: Arc<AuditLog>) -> Self {
        let ldap = settings.ldap.take().map(LdapClient::new);
        let oidc_keys =
            OidcKeyCache::new(Arc::clone(&settings.issuer_files), settings.issuer_failures.clone());
        let passwords = Passwords::new(settings.password_checks.clone());
        Self {
            node,
            settings,
            cached_state: AtomicU64::new(u64::MAX),
            cache: RwLock::default(),
            passwords,
            nonces: NonceCache::default(),
            oidc_keys,
            ldap,
            last_used: LastUsed::default(),
            denials: Arc::new(Denials::new(audit)),
        }
    }

    /// Returns the effective auth mode. It is cached until the access records change.
    pub(crate) fn auth_state(&self) -> AuthState {
        let version = self.node.store().auth_generation();
        let cached = self.cached_state.load(Ordering::Relaxed);
        let all = [AuthState::Off, AuthState::Pending, AuthState::Observing, AuthState::Enforcing];
        let number = if cached >> 2 == version {
            cached & 3
        } else {
            let auth_state = self.read_auth_state();
            // Not cached: on a node that joins a cluster of an older release, any log entry can end
            // this state.
            if auth_state == AuthState::Pending {
                return auth_state;
            }
            let number = all.iter().position(|it| *it == auth_state).unwrap_or_default() as u64;
            self.cached_state.store(version << 2 | number, Ordering::Relaxed);
            number
        };
        all.into_iter()
            .nth(usize::try_from(number).unwrap_or_default())
            .unwrap_or(AuthState::Pending)
    }

    fn read_auth_state(&self) -> AuthState {
        let mode = records::mode_key();
        let (exists, record): (bool, Option<ModeRecord>) = self
            .node
            .store()
            .with_state(|state| (state.kv_entry(&mode).is_some(), records::read(state, &mode)));
        let AuthSettings { waits_for_mode, was_created_with_auth, .. } = self.settings;
        let is_new = was_created_with_auth && self.node.store().is_new_cluster();
        match record {
            Some(ModeRecord { mode: Some(AuthMode::Off) }) => AuthState::Off,
            Some(ModeRecord { mode: Some(AuthMode::Observe) }) => AuthState::Observing,
            Some(ModeRecord { mode: Some(AuthMode::Enforce) }) => AuthState::Enforcing,
            _ if !waits_for_mode => AuthState::Off,
            Some(ModeRecord { mode: None }) => AuthState::Pending,
            None if is_new => AuthState::Pending,
            // A newer release wrote a mode that this one cannot parse, so fail closed.
            None if exists => AuthState::Pending,
            // The data comes from a release without access control.
            None => AuthState::Off,
        }
    }

    /// Authenticates a request from cached data. Returns `None` if that requires a password check
    /// or a request to an identity provider.
    pub(crate) fn authenticate_cached(
        &self,
        credentials: &Credentials<'_>,
        origin: RequestOrigin<'_>,
    ) -> Option<Caller> {
        let result = match credentials {
            Credentials::None => Ok(self.reserved_session(ANONYMOUS_ROLE)),
            Credentials::Token(token) if origin.is_local && self.is_operator(token) => {
                Ok(Arc::new(operator_session()))
            }
            Credentials::Token(token) => match self.session_for_token(token) {
                Err(KEY_NOT_FOUND) => return None,
                result => result,
            },
            Credentials::Password { name, password } => {
                self.session_for_password(name, password)?
            }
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
        let result = match credentials {
            Credentials::Password { name, password } => {
                self.check_password(name, password, origin.address).await
            }
            Credentials::Token(token) => self.fetch_missing_keys(token).await,
            Credentials::None => Ok(()),
        };
        // Observe mode must not reject requests.
        if self.auth_state() != AuthState::Observing {
            result?;
        }
        // The result is now cached, unless the user has changed in the meantime.
        let caller = self.authenticate_cached(credentials, origin);
        Ok(caller.unwrap_or_else(|| self.new_caller(Err(USER_NOT_FOUND), origin)))
    }

    /// Returns the caller for a DNS query.
    pub(crate) fn dns_caller(&self, address: IpAddr) -> Caller {
        let origin = RequestOrigin { address, client: DNS_ROLE, is_local: false };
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
        let session = is_valid.then(|| {
            let mut permissions = PermissionSet::default();
            for area in ["backup", "members", "operations", "state"] {
                permissions.grant(&format!("cluster/{area}"), "rw");
            }
            let (user, credential) = ("cluster-secret".into(), "".into());
            let (permissions, expires_at, used) =
                (Arc::new(permissions), u64::MAX, AtomicU64::default());
            Arc::new(Session {
                user,
                credential,
                permissions,
                expires_at,
                is_unrestricted: false,
                auth_error: "",
                last_used: used,
            })
        });
        self.new_caller(session.ok_or("Invalid signature"), origin)
    }

    fn new_caller(&self, result: SessionResult, origin: RequestOrigin<'_>) -> Caller {
        let is_enforced = match self.auth_state() {
            AuthState::Off => return Caller::unrestricted(),
            AuthState::Observing => false,
            AuthState::Pending | AuthState::Enforcing => true,
        };
        let session = result.unwrap_or_else(|error| {
            Arc::new(unauthenticated_session(PermissionSet::default(), "", error))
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

    /// Returns the session of a reserved name, which has the permissions of the role with that
    /// name.
    fn reserved_session(&self, name: &'static str) -> Arc<Session> {
        self.cached_session((name, false), |snapshot| {
            Ok(unauthenticated_session(
                role_permissions(&snapshot.state, [name]),
                name,
                USER_NOT_FOUND,
            ))
        })
        .unwrap_or_else(|_| {
            Arc::new(unauthenticated_session(PermissionSet::default(), name, USER_NOT_FOUND))
        })
    }

    /// Returns the cached session for a key, or creates it with `make`. The flag indicates whether the
    /// key is a client's token. The cache is valid until the access records change.
    fn cached_session(
        &self,
        key: (&str, bool),
        make: impl FnOnce(&AuthSnapshot) -> Result<Session, &'static str>,
    ) -> SessionResult {
        let version = self.node.store().auth_generation();
        {
            let cache = self.cache.read();
            if let Some(session) = cache.session(key).filter(|_| cache.version == version) {
                return Ok(Arc::clone(session));
            }
        }
        let session =
            Arc::new(make(&AuthSnapshot { version, state: self.node.store().snapshot() })?);
        let mut cache = self.cache.write();
        cache.clear_if_stale(version);
        cache.insert(key, Arc::clone(&session));
        Ok(session)
    }

    fn snapshot(&self) -> AuthSnapshot {
        let version = self.node.store().auth_generation();
        AuthSnapshot { version, state: self.node.store().snapshot() }
    }

    fn session_for_token(&self, token: &str) -> SessionResult {
        if token.len() > MAX_TOKEN_BYTES {
            return Err("token invalid!");
        }
        let session =
            self.cached_session((token, true), |snapshot| self.read_token(snapshot, token))?;
        let now = clock::unix_ms() / 1000;
        if session.expires_at < now || self.is_revoked(&session.credential) {
            return Err("token expired!");
        }
        self.last_used.record(&session, now);
        Ok(session)
    }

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
        if self.is_revoked(&previous.credential) {
            return Err(CredentialInvalid);
        }
        let result = match (&*previous.user, &*previous.credential) {
            (_, "") => Ok(Arc::clone(previous)),
            ("", _) => Ok(self.reserved_session(ANONYMOUS_ROLE)),
            (user, id) => {
                // Local credentials are checked against the replicated state. An LDAP or OIDC login is not
                // stored there, so it ends with its token.
                let expires_at = if id.starts_with('{') { previous.expires_at } else { u64::MAX };
                self.cached_session(
                    (&format!("{user}\u{2}{id}\u{2}{expires_at}"), false),
                    |snapshot| self.session_for_credential(snapshot, user, id, expires_at),
                )
            }
        };
        // A cached session may have expired.
        let now = clock::unix_ms() / 1000;
        let session =
            result.ok().filter(|session| session.expires_at >= now).ok_or(CredentialInvalid)?;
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

    /// Returns whether a caller may still read a key.
    pub(crate) fn can_still_read(&self, caller: &Caller, key: &impl Resource) -> bool {
        let Some((_, origin)) = caller.session_and_origin() else { return true };
        self.reauthorize(caller, origin).is_ok_and(|caller| caller.can_list(key))
    }

    /// Creates a session for a user, limited to the roles in `role_filter` if that is set.
    fn session(
        &self,
        snapshot: &AuthSnapshot,
        (name, credential): (&str, &str),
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
        let (user, credential, is_whole) = (name.into(), credential.into(), role_filter.is_none());
        let used = AtomicU64::default();
        Ok(Session {
            user,
            credential,
            permissions,
            expires_at,
            is_unrestricted: is_whole,
            auth_error: "",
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
        let (version, state) = (snapshot.version, &snapshot.state);
        let cache = self.cache.read();
        if let Some(permissions) = cache.permissions.get(name).filter(|_| cache.version == version)
        {
            return Arc::clone(permissions);
        }
        drop(cache);
        let permissions = Arc::new(if user.is_admin {
            PermissionSet::all()
        } else {
            role_permissions(state, user.roles.iter().map(String::as_str))
        });
        let mut cache = self.cache.write();
        cache.clear_if_stale(version);
        cache.permissions.insert(name.into(), Arc::clone(&permissions));
        permissions
    }

    /// Returns whether a token issued by one node is valid on every node.
    pub(crate) fn has_shared_token_key(&self) -> bool {
        self.settings.is_secret_shared || self.node.members().len() <= 1
    }

    /// Returns a counter that grows whenever local or LDAP permissions change.
    #[inline]
    pub(crate) fn permissions_version(&self) -> u64 {
        let ldap_version = self.ldap.as_ref().map_or(0, LdapClient::version);
        self.node.store().auth_generation() + ldap_version
    }

    /// Returns the time of each credential's last use on this node, in Unix seconds, by credential
    /// ID.
    pub(crate) fn last_used(&self) -> HashMap<Box<str>, u64> {
        self.last_used.list()
    }

    /// Returns whether the node accepts clients on a non-loopback address.
    pub(crate) const fn is_exposed(&self) -> bool {
        self.settings.is_exposed
    }
}

/// Returns the session for the operator key, which has all permissions.
fn operator_session() -> Session {
    let permissions = Arc::new(PermissionSet::all());
    let (user, credential, used) = ("operator".into(), "".into(), AtomicU64::default());
    Session {
        user,
        credential,
        permissions,
        expires_at: u64::MAX,
        is_unrestricted: true,
        auth_error: "",
        last_used: used,
    }
}

fn unauthenticated_session(permissions: PermissionSet, name: &str, error: &'static str) -> Session {
    let permissions = Arc::new(permissions);
    let (user, credential, used) = ("".into(), name.into(), AtomicU64::default());
    Session {
        user,
        credential,
        permissions,
        expires_at: u64::MAX,
        is_unrestricted: false,
        auth_error: error,
        last_used: used,
    }
}

fn role_permissions<'a>(state: &State, roles: impl IntoIterator<Item = &'a str>) -> PermissionSet {
    let mut permissions = PermissionSet::default();
    for role in roles {
        let role: Role = records::read(state, &records::role_key(role)).unwrap_or_default();
        for permission in &role.permissions {
            permissions.grant(&permission.resource, &permission.action);
        }
    }
    permissions
}
