//! Authentication and authorization. A protocol handler authenticates a request
//! ([`Auth::authenticate`]) and asks the resulting [`Caller`] to authorize each key that it has parsed.
//! Operations accept only the result ([`Allowed`]), so the check cannot be bypassed. The check
//! applies to the key that is read or written, never to the raw request.
//!
//! Users, roles and tokens are replicated KV entries. Any write to them invalidates the session
//! cache, so a request that arrives after a change is applied is authorized against that change.
//!
//! - [`authenticate`]: creates the caller of a request.
//! - [`authorization`], [`permissions`]: the checks on a caller, and the permission rules.
//! - [`denial`]: the error of a denied request, and recent denials.
//! - [`login`]: logins with a name and password, and their limits.
//! - [`session`]: the identity and permissions of a credential, and their caches.
//! - [`credentials`]: passwords, tokens and operator signatures.
//! - [`oidc`], [`ldap`], [`role_mapping`]: external identity providers, and the claim names they share.
//! - [`records`]: the stored records and their secrets.
//! - [`settings`], [`mode`]: the node's settings and the effective auth mode.

mod authenticate;
pub(crate) mod authorization;
pub mod credentials;
mod denial;
mod ldap;
mod login;
mod mode;
pub(crate) mod oidc;
pub mod permissions;
pub mod records;
pub(crate) mod role_mapping;
mod session;
mod settings;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::RwLock;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::sync::Semaphore;

pub(crate) use self::authorization::ai::AiName;
pub use self::authorization::ai::{AGENT_ENDPOINTS_GROUP, MCP_ENDPOINTS_GROUP};
pub(crate) use self::authorization::authorized::{
    ActionMarker, Administer, Allowed, Masked, Preview, Read, Resource, Review, Submit, Write,
};
pub(crate) use self::authorization::caller::{
    Caller, MAX_AUTHOR_UNITS, RequestOrigin, RequiredAccess,
};
pub(crate) use self::credentials::nacos_token_key::{NacosTokenKey, TokenKeyError};
use self::credentials::passwords::Passwords;
pub use self::credentials::passwords::is_hash;
pub(crate) use self::credentials::passwords::{AuthUnavailable, MAX_PASSWORD_BYTES};
use self::credentials::request_signing::NonceCache;
pub(crate) use self::denial::clients::{ClientDenial, MAX_DENIED_BODY_BYTES, RequestedKey};
pub(crate) use self::denial::denied::Denied;
pub(crate) use self::denial::summary::{DenialSummary, Denials, MAX_CLIENT_CHARS, RECENT_MS};
use self::ldap::LdapClient;
pub(crate) use self::ldap::{BindAccount, LdapSettings};
use self::login::limit::LoginLimit;
pub(crate) use self::login::limit::{LOGIN_BLOCKED, LoginRejected};
pub(crate) use self::login::{Credentials, LoggedIn};
pub(crate) use self::mode::{AuthState, StoredMode, enforcement_reader};
use self::oidc::OidcKeyCache;
pub(crate) use self::oidc::ca_and_secret_files::{ClientSecrets, IssuerFiles};
pub(crate) use self::oidc::code_flow::{
    AuthorizationResponse, LoginRedirect, OidcLogin, OidcLoginError,
};
pub(crate) use self::oidc::refresh::{RefreshFailures, RefreshOutcome};
pub(crate) use self::permissions::{Action, Area, ResourceKind, ResourcePath};
pub(crate) use self::session::Session;
use self::session::cache::SessionCache;
pub(crate) use self::session::connection_cache::LastCaller;
pub(crate) use self::session::console::{ConsoleSession, Logouts};
use self::session::last_used::LastUsed;
pub(crate) use self::session::reauthorize::CredentialInvalid;
pub(crate) use self::settings::AuthSettings;
pub use self::settings::OPERATOR_KEY;
use crate::audit::AuditLog;

/// Nacos's error text for an unknown user or a wrong password.
const USER_NOT_FOUND: &str = "User not found! Please check user exist or password is right!";
/// The placeholder token that is issued while authentication is off.
pub const PLACEHOLDER_TOKEN: &str = "AUTH_DISABLED";
/// The role whose permissions apply to requests without credentials.
pub(crate) const ANONYMOUS_ROLE: &str = "anonymous";
/// The role whose permissions apply to DNS queries.
pub(crate) const DNS_ROLE: &str = "dns";

/// A snapshot of the replicated state, and the [`SessionCache::version`] under which the sessions
/// built from it are cached.
///
/// The version must be read before the state. If users, roles or tokens change in between, a
/// current session is cached under an outdated version and is merely built again. In the opposite
/// order, an outdated session could be cached under the current version.
struct AuthSnapshot {
    version: u64,
    state: State,
}

/// The node's authenticator and its caches.
pub(crate) struct Auth {
    node: Node,
    settings: AuthSettings,
    /// The cached [`AuthState`] in the low two bits. The remaining bits hold the store's
    /// `auth_generation` for which it is valid.
    cached_state: AtomicU64,
    cache: RwLock<SessionCache>,
    passwords: Passwords,
    login_limit: LoginLimit,
    nonces: NonceCache,
    oidc_keys: OidcKeyCache,
    ldap: Option<LdapClient>,
    last_used: LastUsed,
    pub(crate) denials: Arc<Denials>,
    /// The turn to change access control. Every change conflicts with every other one, because each
    /// extends the replicated audit log.
    pub(crate) change_turn: Semaphore,
}

type SessionResult = Result<Arc<Session>, &'static str>;

impl Auth {
    pub(crate) fn new(node: Node, mut settings: AuthSettings, audit: Arc<AuditLog>) -> Self {
        let ldap = settings.ldap.take().map(LdapClient::new);
        let oidc_keys =
            OidcKeyCache::new(Arc::clone(&settings.issuer_files), settings.issuer_failures.clone());
        let passwords = Passwords::new(settings.password_checks.clone());
        let login_limit = LoginLimit::new(settings.login_blocks.clone(), ldap.is_some());
        Self {
            node,
            settings,
            cached_state: AtomicU64::new(u64::MAX),
            cache: RwLock::default(),
            passwords,
            login_limit,
            nonces: NonceCache::default(),
            oidc_keys,
            ldap,
            last_used: LastUsed::default(),
            denials: Arc::new(Denials::new(audit)),
            change_turn: Semaphore::new(1),
        }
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
