//! Authentication and authorization. A protocol handler authenticates a request
//! ([`Access::caller`]) and asks the resulting [`Caller`] to authorize each key that it has parsed.
//! Operations accept only the result ([`Allowed`]), so the check cannot be bypassed. The check
//! applies to the key that is read or written, never to the raw request.
//!
//! Users, roles and tokens are replicated KV entries. Any write to them invalidates the session
//! cache, so a request that arrives after a change is applied is authorized against that change.

mod caller;
mod credential;
mod denial;
mod directory;
mod dn;
pub(crate) mod issuers;
mod known;
mod last;
mod login;
mod passwords;
mod proof;
pub(crate) mod records;
mod refusals;
pub(crate) mod rules;
mod seal;
pub(crate) mod signature;
mod token_key;
pub(crate) mod tokens;
mod uses;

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

pub(crate) use self::caller::{Caller, Denied, LONGEST_WRITER, Need, Origin, Session};
pub(crate) use self::directory::{BindAccount, DirectorySettings};
pub(crate) use self::issuers::browser::{IssuerLogin, NoLogin, Returned};
pub(crate) use self::issuers::files::{ClientSecrets, IssuerFiles};
pub(crate) use self::issuers::refresh::{Later, Silences};
pub(crate) use self::last::LastCaller;
pub(crate) use self::login::{Credentials, LoggedIn};
pub(crate) use self::passwords::{Busy, LONGEST_BYTES, is_hash};
pub(crate) use self::proof::{Allowed, Doing, Read, Resource, Write};
pub(crate) use self::refusals::{LATELY_MS, RefusalSummary, Refusals};
pub(crate) use self::rules::{Action, Area, Kind, Place};
pub(crate) use self::token_key::TokenKey;

use self::directory::Directory;
use self::issuers::{Issuers, NO_KEY};
use self::known::SessionCache;
use self::passwords::Passwords;
use self::records::{Chosen, Mode, Role, User};
use self::rules::Rights;
use self::signature::Signed;
use self::uses::Uses;
use crate::audit::Audit;
use crate::clock;

/// Nacos's error text for an unknown user or a wrong password.
const NOBODY: &str = "User not found! Please check user exist or password is right!";
/// The placeholder token that is issued while authentication is off.
pub(crate) const NO_TOKEN: &str = "AUTH_DISABLED";
/// The role whose permissions apply to requests without credentials.
pub(crate) const ANONYMOUS: &str = "anonymous";
/// The role whose permissions apply to DNS queries.
pub(crate) const DNS: &str = "dns";
/// Maximum length of a token in bytes.
const LONGEST_TOKEN: usize = 16 * 1024;

/// Node-local auth settings. They are not replicated.
pub(crate) struct AccessSettings {
    /// Whether the node accepts clients on a non-loopback address.
    pub(crate) is_reachable: bool,
    /// Whether a new cluster rejects requests until its auth mode is set.
    pub(crate) waits: bool,
    /// Whether the data directory was created by a release that supports access control.
    pub(crate) is_made_lately: bool,
    /// The cluster secrets, or the node's own secret if none is configured. The first signs tokens.
    pub(crate) secrets: Vec<String>,
    pub(crate) is_secret_shared: bool,
    /// The key that grants operator access to any process that can read the data directory.
    pub(crate) operator_key: String,
    pub(crate) token_ttl: Duration,
    /// The signing key of a Nacos cluster whose tokens are also accepted.
    pub(crate) token_key: Option<TokenKey>,
    /// CA certificates and client secrets for OIDC providers.
    pub(crate) issuer_files: Arc<IssuerFiles>,
    /// Interval between revalidations of OIDC logins.
    pub(crate) issuer_ask_every: Duration,
    /// The LDAP server that authenticates names without a local user.
    pub(crate) directory: Option<DirectorySettings>,
    /// Counts failed fetches of OIDC signing keys.
    pub(crate) issuer_failures: Counter,
    /// Counts password hash verifications.
    pub(crate) password_checks: Counter,
}

/// The effective auth mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stance {
    /// All requests are allowed.
    Open,
    /// The mode is not set yet. Clients are told to retry.
    Starting,
    /// All requests are allowed, and those that `Enforcing` would deny are recorded.
    Observing,
    Enforcing,
}

/// A state snapshot, and the [`SessionCache::at`] value for sessions derived from it. The counter
/// is read before the state, so a session derived from a newer state is merely computed again.
struct View {
    at: u64,
    state: State,
}

/// The node's authenticator and its caches.
pub(crate) struct Access {
    node: Node,
    settings: AccessSettings,
    /// The cached [`Stance`] in the low two bits, and above them the change count that it is valid
    /// for.
    held: AtomicU64,
    known: RwLock<SessionCache>,
    passwords: Passwords,
    signed: Signed,
    issuers: Issuers,
    directory: Option<Directory>,
    uses: Uses,
    pub(crate) refusals: Arc<Refusals>,
}

/// The caller's credential is no longer valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gone;

type Judgement = Result<Arc<Session>, &'static str>;

impl Access {
    pub(crate) fn new(node: Node, mut settings: AccessSettings, audit: Arc<Audit>) -> Self {
        let directory = settings.directory.take().map(Directory::new);
        let issuers =
            Issuers::new(Arc::clone(&settings.issuer_files), settings.issuer_failures.clone());
        let passwords = Passwords::new(settings.password_checks.clone());
        Self {
            node,
            settings,
            held: AtomicU64::new(u64::MAX),
            known: RwLock::default(),
            passwords,
            signed: Signed::default(),
            issuers,
            directory,
            uses: Uses::default(),
            refusals: Arc::new(Refusals::new(audit)),
        }
    }

    /// Returns the effective auth mode. It is cached until the access records change.
    pub(crate) fn stance(&self) -> Stance {
        let changes = self.node.store().access_changes();
        let held = self.held.load(Ordering::Relaxed);
        let all = [Stance::Open, Stance::Starting, Stance::Observing, Stance::Enforcing];
        let number = if held >> 2 == changes {
            held & 3
        } else {
            let stance = self.look();
            // Not cached: on a node that joins a cluster of an older release, any log entry can end
            // this state.
            if stance == Stance::Starting {
                return stance;
            }
            let number = all.iter().position(|it| *it == stance).unwrap_or_default() as u64;
            self.held.store(changes << 2 | number, Ordering::Relaxed);
            number
        };
        all.into_iter().nth(usize::try_from(number).unwrap_or_default()).unwrap_or(Stance::Starting)
    }

    fn look(&self) -> Stance {
        let mode = records::mode_cell();
        let (is_there, chosen): (bool, Option<Chosen>) = self
            .node
            .store()
            .look(|state| (state.cell(&mode).is_some(), records::read(state, &mode)));
        let AccessSettings { waits, is_made_lately, .. } = self.settings;
        let is_new = is_made_lately && self.node.store().has_just_begun();
        match chosen {
            Some(Chosen { mode: Some(Mode::Off) }) => Stance::Open,
            Some(Chosen { mode: Some(Mode::Observe) }) => Stance::Observing,
            Some(Chosen { mode: Some(Mode::Enforce) }) => Stance::Enforcing,
            _ if !waits => Stance::Open,
            Some(Chosen { mode: None }) => Stance::Starting,
            None if is_new => Stance::Starting,
            // A newer release wrote a mode that this one cannot parse, so fail closed.
            None if is_there => Stance::Starting,
            // The data comes from a release without access control.
            None => Stance::Open,
        }
    }

    /// Authenticates a request from cached data. Returns `None` if that requires a password check
    /// or a request to an identity provider.
    pub(crate) fn caller_now(&self, given: &Credentials<'_>, origin: Origin<'_>) -> Option<Caller> {
        let judgement = match given {
            Credentials::None => Ok(self.reserved(ANONYMOUS)),
            Credentials::Token(token) if origin.is_here && self.is_operator(token) => {
                Ok(Arc::new(operator()))
            }
            Credentials::Token(token) => match self.of_token(token) {
                Err(NO_KEY) => return None,
                judgement => judgement,
            },
            Credentials::Password { name, password } => self.of_password(name, password)?,
        };
        Some(self.judged(judgement, origin))
    }

    /// Authenticates a request.
    ///
    /// # Errors
    /// [`Busy`].
    pub(crate) async fn caller(
        &self,
        given: &Credentials<'_>,
        origin: Origin<'_>,
    ) -> Result<Caller, Busy> {
        let asked = match given {
            Credentials::Password { name, password } => {
                self.check(name, password, origin.address).await
            }
            Credentials::Token(token) => self.learn_keys(token).await,
            Credentials::None => Ok(()),
        };
        // Observe mode must not reject requests.
        if self.stance() != Stance::Observing {
            asked?;
        }
        // The result is now cached, unless the user has changed in the meantime.
        let caller = self.caller_now(given, origin);
        Ok(caller.unwrap_or_else(|| self.judged(Err(NOBODY), origin)))
    }

    /// Returns the caller for a DNS query.
    pub(crate) fn caller_of_dns(&self, address: IpAddr) -> Caller {
        let origin = Origin { address, client: DNS, is_here: false };
        self.judged(Ok(self.reserved(DNS)), origin)
    }

    /// Returns whether a request is signed with a cluster secret and is not a replay.
    pub(crate) fn is_signed(&self, request: &signature::SignedRequest<'_>, given: &str) -> bool {
        let mut secrets = self.settings.secrets.iter();
        secrets.any(|secret| self.signed.is_right(secret.as_bytes(), request, given))
    }

    /// Authenticates a request that is signed with a cluster secret.
    pub(crate) fn caller_of_nodes(
        &self,
        request: &signature::SignedRequest<'_>,
        given: &str,
        origin: Origin<'_>,
    ) -> Caller {
        let is_right = self.is_signed(request, given);
        let session = is_right.then(|| {
            let mut rights = Rights::default();
            for area in ["backup", "members", "operations", "state"] {
                rights.grant(&format!("cluster/{area}"), "rw");
            }
            let (user, credential) = ("cluster-secret".into(), "".into());
            let (rights, until, used) = (Arc::new(rights), u64::MAX, AtomicU64::default());
            Arc::new(Session { user, credential, rights, until, is_whole: false, fault: "", used })
        });
        self.judged(session.ok_or("Invalid signature"), origin)
    }

    fn judged(&self, judgement: Judgement, origin: Origin<'_>) -> Caller {
        let is_enforced = match self.stance() {
            Stance::Open => return Caller::anybody(),
            Stance::Observing => false,
            Stance::Starting | Stance::Enforcing => true,
        };
        let session =
            judgement.unwrap_or_else(|fault| Arc::new(nobody(Rights::default(), "", fault)));
        Caller::new(session, origin, Arc::clone(&self.refusals), is_enforced)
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
    fn reserved(&self, name: &'static str) -> Arc<Session> {
        self.remembered((name, false), |view| {
            Ok(nobody(rights_of(&view.state, [name]), name, NOBODY))
        })
        .unwrap_or_else(|_| Arc::new(nobody(Rights::default(), name, NOBODY)))
    }

    /// Returns the cached session for a key, or creates it with `make`. The flag tells whether the
    /// key is a client's token. The cache is valid until the access records change.
    fn remembered(
        &self,
        text: (&str, bool),
        make: impl FnOnce(&View) -> Result<Session, &'static str>,
    ) -> Judgement {
        let at = self.node.store().access_changes();
        {
            let known = self.known.read();
            if let Some(session) = known.session(text).filter(|_| known.at == at) {
                return Ok(Arc::clone(session));
            }
        }
        let session = Arc::new(make(&View { at, state: self.node.store().freeze() })?);
        let mut known = self.known.write();
        known.renew(at);
        known.remember(text, Arc::clone(&session));
        Ok(session)
    }

    fn view(&self) -> View {
        let at = self.node.store().access_changes();
        View { at, state: self.node.store().freeze() }
    }

    fn of_token(&self, token: &str) -> Judgement {
        if token.len() > LONGEST_TOKEN {
            return Err("token invalid!");
        }
        let session = self.remembered((token, true), |view| self.read_token(view, token))?;
        let now = clock::unix_ms() / 1000;
        if session.until < now || self.is_taken_back(&session.credential) {
            return Err("token expired!");
        }
        self.uses.note(&session, now);
        Ok(session)
    }

    /// Reauthorizes the caller of a connection or long poll with the current permissions.
    ///
    /// # Errors
    /// The caller's credential is revoked or has expired.
    pub(crate) fn renewed(&self, caller: &Caller, origin: Origin<'_>) -> Result<Caller, Gone> {
        if self.stance() == Stance::Open {
            return Ok(Caller::anybody());
        }
        let Some((held, origin)) = caller.judged_as() else {
            return Ok(self.judged(Ok(self.reserved(ANONYMOUS)), origin));
        };
        if self.is_taken_back(&held.credential) {
            return Err(Gone);
        }
        let judgement = match (&*held.user, &*held.credential) {
            (_, "") => Ok(Arc::clone(held)),
            ("", _) => Ok(self.reserved(ANONYMOUS)),
            (user, id) => {
                // Local credentials are checked against the replicated state. An LDAP or OIDC login is not
                // stored there, so it ends with its token.
                let until = if id.starts_with('{') { held.until } else { u64::MAX };
                self.remembered((&format!("{user}\u{2}{id}\u{2}{until}"), false), |view| {
                    self.of_credential(view, user, id, until)
                })
            }
        };
        // A cached session may have expired.
        let now = clock::unix_ms() / 1000;
        let session = judgement.ok().filter(|session| session.until >= now).ok_or(Gone)?;
        Ok(self.judged(Ok(session), origin))
    }

    /// Reauthorizes a caller with the current permissions. Returns `None` if the caller must
    /// authenticate again.
    pub(crate) fn current(&self, caller: &Caller) -> Option<Caller> {
        match caller.judged_as() {
            Some((_, origin)) => self.renewed(caller, origin).ok(),
            None => (self.stance() == Stance::Open).then(Caller::anybody),
        }
    }

    /// Returns whether a caller may still read a key.
    pub(crate) fn still_sees(&self, caller: &Caller, key: &impl Resource) -> bool {
        let Some((_, origin)) = caller.judged_as() else { return true };
        self.renewed(caller, origin).is_ok_and(|caller| caller.sees(key))
    }

    /// Creates a session for a user, limited to the roles in `only` if that is set.
    fn session(
        &self,
        view: &View,
        (name, credential): (&str, &str),
        only: Option<&BTreeSet<String>>,
        until: u64,
    ) -> Result<Session, &'static str> {
        let user: Option<User> = records::read(&view.state, &records::user_cell(name));
        let user = user.filter(|user| !user.is_disabled).ok_or(NOBODY)?;
        let rights = match only {
            Some(only) => {
                let roles = user.roles.intersection(only).map(String::as_str);
                Arc::new(rights_of(&view.state, roles))
            }
            None => self.rights_of_user(view, name, &user),
        };
        let (user, credential, is_whole) = (name.into(), credential.into(), only.is_none());
        let used = AtomicU64::default();
        Ok(Session { user, credential, rights, until, is_whole, fault: "", used })
    }

    /// Returns a user's permissions, which all sessions of that user share.
    fn rights_of_user(&self, view: &View, name: &str, user: &User) -> Arc<Rights> {
        let (at, state) = (view.at, &view.state);
        let known = self.known.read();
        if let Some(rights) = known.rights.get(name).filter(|_| known.at == at) {
            return Arc::clone(rights);
        }
        drop(known);
        let rights = Arc::new(if user.is_admin {
            Rights::all()
        } else {
            rights_of(state, user.roles.iter().map(String::as_str))
        });
        let mut known = self.known.write();
        known.renew(at);
        known.rights.insert(name.into(), Arc::clone(&rights));
        rights
    }

    /// Returns whether a token issued by one node is valid on every node.
    pub(crate) fn has_common_tokens(&self) -> bool {
        self.settings.is_secret_shared || self.node.members().len() <= 1
    }

    /// Returns a counter that grows whenever local or LDAP permissions change.
    #[inline]
    pub(crate) fn changes(&self) -> u64 {
        let of_directory = self.directory.as_ref().map_or(0, Directory::changes);
        self.node.store().access_changes() + of_directory
    }

    /// Returns the time of each credential's last use on this node, in Unix seconds, by credential
    /// ID.
    pub(crate) fn uses(&self) -> HashMap<Box<str>, u64> {
        self.uses.list()
    }

    /// Returns whether the node accepts clients on a non-loopback address.
    pub(crate) const fn is_reachable(&self) -> bool {
        self.settings.is_reachable
    }
}

/// Returns the session for the operator key, which has all permissions.
fn operator() -> Session {
    let rights = Arc::new(Rights::all());
    let (user, credential, used) = ("operator".into(), "".into(), AtomicU64::default());
    Session { user, credential, rights, until: u64::MAX, is_whole: true, fault: "", used }
}

fn nobody(rights: Rights, name: &str, fault: &'static str) -> Session {
    let rights = Arc::new(rights);
    let (user, credential, used) = ("".into(), name.into(), AtomicU64::default());
    Session { user, credential, rights, until: u64::MAX, is_whole: false, fault, used }
}

fn rights_of<'a>(state: &State, roles: impl IntoIterator<Item = &'a str>) -> Rights {
    let mut rights = Rights::default();
    for role in roles {
        let role: Role = records::read(state, &records::role_cell(role)).unwrap_or_default();
        for permission in &role.permissions {
            rights.grant(&permission.resource, &permission.action);
        }
    }
    rights
}
