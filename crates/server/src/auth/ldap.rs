//! LDAP authentication. A login name without a local user is searched for on the LDAP server, and the password
//! is verified by binding as that user. Passwords are not stored; results are cached for a few minutes.

mod account_status;
pub(super) mod dn;
mod search;
mod settings;
mod token_revocation;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ldap3::{LdapConnAsync, LdapConnSettings, LdapError, StdStream};
use parking_lot::Mutex;
use quorate_core::store::State;
use quorate_raft::resolver::SERVERS;
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

pub(crate) use self::settings::{BindAccount, LdapSettings};
pub(super) use self::token_revocation::user_name;

use self::account_status::AccountStatus;
use self::dn::{is_dn, normalize};
use self::search::{LdapRequestError, Membership, Searcher};
use self::token_revocation::LdapTokens;
use super::credentials::passwords::PasswordTag;
use super::login::limit::{LoginAttempt, LoginLimit};
use super::login::queue::{LoginQueue, folded_name};
use super::role_mapping::{GROUPS, LDAP_ISSUER};
use super::{Auth, AuthUnavailable, records};
use crate::codec::glob::matches;
use crate::platform::http_client::Url;
use crate::platform::tls::explain_handshake_error;

/// Time limit for all LDAP requests about one user. Nacos clients give up on a login after three seconds.
const TIMEOUT: Duration = Duration::from_millis(2500);
/// Maximum number of concurrent logins. Further logins get a retryable error.
const MAX_CONCURRENT_LOGINS: usize = 32;
/// Number of consecutive failed LDAP lookups that are tolerated while the users who hold tokens are
/// rechecked. One more failure aborts that round of rechecks.
const MAX_FAILURES: usize = 2;
/// Maximum number of cached login results.
const MAX_CACHED: usize = 20_000;
/// Cache lifetime of a rejected login.
const REJECTION_TTL: Duration = Duration::from_mins(1);
/// Bind result codes that reject the user (RFC 4511 section 4.1.9): `invalidCredentials`, and the
/// `constraintViolation` and `unwillingToPerform` that 389 Directory Server returns for locked accounts.
const BIND_REJECTIONS: [u32; 3] = [49, 19, 53];

/// A user whose password the LDAP server accepted.
struct LdapUser {
    name: String,
    groups: Membership,
}

/// The user of a successful LDAP login, or `None` if the login was rejected.
type LoginResult = Option<Arc<LdapUser>>;

/// The outcome of a login at the LDAP server.
enum BindOutcome {
    Finished(LoginResult),
    /// The user's own name is blocked for the client's address, so the password was not tried.
    Blocked,
}

/// Connects to the server of an LDAP URL. The LDAP library would not use the node's resolver.
async fn connect(url: &str) -> std::io::Result<std::net::TcpStream> {
    let url = Url::parse(url).map_err(std::io::Error::other)?;
    let port = url.port().unwrap_or(if url.scheme() == "ldaps" { 636 } else { 389 });
    let address = format!("{}:{port}", url.host_str().unwrap_or_default());
    SERVERS.connect(&address, TIMEOUT).await?.into_std()
}

/// The LDAP client and its caches.
pub(super) struct LdapClient {
    settings: LdapSettings,
    /// Login results and when they expire.
    cache: Mutex<HashMap<PasswordTag, (Instant, LoginResult)>>,
    tokens: LdapTokens,
    logins: Semaphore,
    queue: LoginQueue,
}

impl LdapClient {
    pub(super) fn new(settings: LdapSettings) -> Self {
        let tokens = LdapTokens::default();
        let logins = Semaphore::new(MAX_CONCURRENT_LOGINS);
        let queue = LoginQueue::new(MAX_CONCURRENT_LOGINS / 2);
        Self { settings, cache: Mutex::default(), tokens, logins, queue }
    }

    fn cached(&self, tag: &PasswordTag) -> Option<LoginResult> {
        let cache = self.cache.lock();
        let (until, result) = cache.get(tag)?;
        (Instant::now() < *until).then(|| result.clone())
    }

    async fn authenticate(
        &self,
        limit: &LoginLimit,
        attempt: LoginAttempt<'_>,
        password: &str,
    ) -> Result<BindOutcome, AuthUnavailable> {
        let _permit = self.logins.try_acquire().map_err(|_| AuthUnavailable)?;
        let result = timeout(TIMEOUT, self.search_and_bind(limit, attempt, password)).await;
        result.unwrap_or_else(|elapsed| Err(elapsed.into())).or_else(|error| {
            // Retrying does not help against a rejected TLS certificate, so reject the login
            // instead of returning a retryable error.
            let is_permanent = self.log_failure(&error);
            if is_permanent { Ok(BindOutcome::Finished(None)) } else { Err(AuthUnavailable) }
        })
    }

    /// Logs a failed request, and returns whether a certificate was the cause.
    fn log_failure(&self, error: &LdapRequestError) -> bool {
        let url = self.settings.url.as_str();
        let reason = explain_handshake_error(error);
        match &reason {
            Some(reason) => tracing::error!(%reason, url, "LDAP TLS handshake failed"),
            None => tracing::warn!(%error, url, "LDAP request failed"),
        }
        reason.is_some()
    }

    /// Runs `work` on a new connection that is bound as the search account.
    async fn with_connection<T>(
        &self,
        work: impl AsyncFnOnce(Searcher<'_>) -> Result<T, LdapRequestError>,
    ) -> Result<T, LdapRequestError> {
        let LdapSettings { url, is_loopback: is_here, tls, bind, .. } = &self.settings;
        let stream = StdStream::Tcp(connect(url).await.map_err(LdapError::from)?);
        let settings = LdapConnSettings::new().set_conn_timeout(TIMEOUT).set_std_stream(stream);
        let settings = settings.set_starttls(!is_here).set_config(Arc::clone(tls));
        let (connection, mut ldap) = LdapConnAsync::with_settings(settings, url).await?;
        let working = async {
            if let Some(account) = bind {
                let password = account.password().await;
                let bound = ldap.with_timeout(TIMEOUT).simple_bind(&account.dn, &password).await?;
                bound.success().map_err(|source| LdapRequestError::Bind {
                    dn: account.dn.clone(),
                    source: Box::new(source),
                })?;
            }
            work(Searcher { ldap: ldap.clone(), settings: &self.settings }).await
        };
        tokio::select! {
            done = working => done,
            ended = connection.drive() => Err(ended.err().unwrap_or(LdapError::EndOfStream).into()),
        }
    }

    async fn search_and_bind(
        &self,
        limit: &LoginLimit,
        attempt: LoginAttempt<'_>,
        password: &str,
    ) -> Result<BindOutcome, LdapRequestError> {
        self.with_connection(async |mut searcher| {
            let Some(user) = searcher.user_by_login(attempt.name).await? else {
                return Ok(BindOutcome::Finished(None));
            };
            if let AccountStatus::Disabled(attribute) = user.status {
                tracing::debug!(dn = user.dn, attribute, "LDAP account is locked or disabled");
                return Ok(BindOutcome::Finished(None));
            }
            // Look up the groups first: binding as the user replaces the search account's identity
            // on this connection.
            let groups = searcher.groups(&user).await?;
            // The server finds one user under many logins, such as a mail address or equivalent
            // Unicode letters. They all count against the user's own name too.
            let mut admitted = None;
            if folded_name(&user.name) != folded_name(attempt.name) {
                admitted = limit.admit(LoginAttempt { name: &user.name, ..attempt }, password);
                if admitted.is_none() {
                    return Ok(BindOutcome::Blocked);
                }
            }
            let bound = searcher.ldap.simple_bind(&user.dn, password).await?;
            let result = if BIND_REJECTIONS.contains(&bound.rc) {
                tracing::debug!(dn = user.dn, result = %bound, "LDAP bind rejected");
                None
            } else {
                bound.success()?;
                Some(Arc::new(LdapUser { name: user.name, groups }))
            };
            if let Some(admitted) = admitted {
                admitted.finish(result.is_some());
            }
            Ok(BindOutcome::Finished(result))
        })
        .await
    }

    /// Returns a counter that grows whenever a credential is revoked or restored.
    pub(super) fn version(&self) -> u64 {
        self.tokens.version()
    }

    /// Looks up the LDAP users who hold tokens again, periodically and on request, and revokes or
    /// restores their tokens.
    async fn run_rechecks(&self) {
        let mut ticks = interval(self.settings.revalidation_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let subjects = tokio::select! {
                _ = ticks.tick() => self.tokens.subjects(),
                subjects = self.tokens.early_subjects() => subjects,
            };
            // If the LDAP server is unavailable, no token is revoked or restored.
            if !subjects.is_empty()
                && let Err(error) = self.recheck(&subjects).await
            {
                self.log_failure(&error);
            }
        }
    }

    async fn recheck(&self, subjects: &BTreeSet<String>) -> Result<(), LdapRequestError> {
        self.with_connection(async |mut searcher| {
            let mut failures = 0;
            for subject in subjects {
                let found = timeout(TIMEOUT, current_groups(&mut searcher, subject)).await;
                match found.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    Ok(groups) => {
                        failures = 0;
                        self.tokens.update(subject, groups.as_ref());
                        if groups.is_none() {
                            // The user is deleted, locked or disabled, so remove the user's cached
                            // logins. They would otherwise succeed and return a revoked token.
                            self.cache.lock().retain(|_, (_, user)| {
                                user.as_ref().is_none_or(|user| user.name != *subject)
                            });
                        }
                    }
                    // One user's failure must not keep the others from being rechecked.
                    Err(error) if failures < MAX_FAILURES => {
                        tracing::warn!(%error, ?subject, "LDAP user could not be rechecked");
                        failures += 1;
                    }
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
        .await
    }
}

/// Returns the groups of a token's user, or `None` if the user is deleted, locked or disabled.
async fn current_groups(
    searcher: &mut Searcher<'_>,
    name: &str,
) -> Result<Option<Membership>, LdapRequestError> {
    let user = searcher.user_by_name(name).await?;
    match user.filter(|user| user.status == AccountStatus::Active) {
        Some(user) => searcher.groups(&user).await.map(Some),
        None => Ok(None),
    }
}

/// The group patterns of the LDAP role mappings.
struct GroupPatterns {
    names: Vec<String>,
    /// The patterns that are DNs, in normalized form.
    dns: Vec<String>,
}

impl GroupPatterns {
    fn read(state: &State) -> Self {
        let mappings = records::issuers(state).map(|(_, mapping, _)| mapping);
        let patterns = mappings
            .filter(|it| it.url == LDAP_ISSUER)
            .filter_map(|mut it| it.claims.remove(GROUPS));
        let (dns, names): (Vec<String>, Vec<String>) = patterns.partition(|it| is_dn(it));
        Self { names, dns: dns.iter().map(|it| normalize(it)).collect() }
    }
}

fn is_mapped(patterns: &[String], group: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, group))
}

impl Auth {
    /// Rechecks LDAP users who hold tokens, for as long as the server runs.
    pub(crate) async fn run_ldap_rechecks(&self) {
        if let Some(ldap) = &self.ldap {
            ldap.run_rechecks().await;
        }
    }

    /// Returns whether a credential belongs to an LDAP user who is deleted, locked or disabled, or
    /// who has left one of the groups that the credential lists.
    pub(super) fn is_revoked(&self, credential: &str) -> bool {
        let ldap = self.ldap.as_ref().filter(|_| credential.starts_with('{'));
        ldap.is_some_and(|ldap| ldap.tokens.is_revoked(credential))
    }

    /// Authenticates a login from the cache or with the LDAP server, and returns the user's credential.
    /// The password must not be empty.
    pub(super) async fn authenticate_ldap(
        &self,
        ldap: &LdapClient,
        attempt: LoginAttempt<'_>,
        password: &str,
    ) -> Result<Option<String>, AuthUnavailable> {
        let Some(user) = self.ldap_user(ldap, attempt, password).await? else { return Ok(None) };
        // A user can be in hundreds of groups, so tokens carry only those that have a role.
        let patterns = self.node.store().with_state(GroupPatterns::read);
        let Membership { names, dns, .. } = &user.groups;
        let names: Vec<_> = names.iter().filter(|it| is_mapped(&patterns.names, it)).collect();
        let dns: Vec<_> = dns.iter().filter(|it| is_mapped(&patterns.dns, it)).collect();
        Ok(Some(token_revocation::credential(&user.name, &names, &dns)))
    }

    async fn ldap_user(
        &self,
        ldap: &LdapClient,
        attempt: LoginAttempt<'_>,
        password: &str,
    ) -> Result<LoginResult, AuthUnavailable> {
        let tag = self.passwords.tag(attempt.name, password, "");
        if let Some(result) = ldap.cached(&tag) {
            return Ok(result);
        }
        let turn = timeout(TIMEOUT, ldap.queue.enter(attempt.name, attempt.from)).await;
        let _turn = turn.ok().flatten().ok_or(AuthUnavailable)?;
        // A request ahead in the queue may have had the same password.
        if let Some(result) = ldap.cached(&tag) {
            return Ok(result);
        }
        let result = match ldap.authenticate(&self.login_limit, attempt, password).await? {
            BindOutcome::Finished(result) => result,
            // The cache serves all addresses, so it must not hold the block of one.
            BindOutcome::Blocked => return Ok(None),
        };
        let ttl = if let Some(user) = &result {
            ldap.tokens.update(&user.name, Some(&user.groups));
            self.warn_about_ambiguous_groups(user);
            ldap.settings.revalidation_interval
        } else {
            REJECTION_TTL
        };
        let mut cache = ldap.cache.lock();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(tag, (Instant::now() + ttl, result.clone()));
        Ok(result)
    }

    /// Logs a warning for each role mapping that does not apply to the user because it identifies a
    /// group by a name that several groups have.
    fn warn_about_ambiguous_groups(&self, user: &LdapUser) {
        let patterns = self.node.store().with_state(GroupPatterns::read);
        for (group, other) in &user.groups.ambiguous {
            if is_mapped(&patterns.names, group) {
                tracing::warn!(
                    user = user.name,
                    group,
                    other,
                    "ambiguous LDAP group name grants no role; map the group by DN or set ldap_group_base"
                );
            }
        }
    }
}
