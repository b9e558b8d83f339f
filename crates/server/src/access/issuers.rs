//! Verification of OIDC tokens for CI jobs, service accounts and people. Signing keys are fetched
//! only from issuer URLs that an operator has configured, never from a URL in a token. Cached keys
//! stay valid for a day if the provider is unavailable.

pub(super) mod browser;
mod fetch;
pub(super) mod files;
mod groups;
mod parameters;
mod place;
pub(super) mod refresh;
mod said;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Header, Validation, decode, decode_header};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use quorate_core::store::State;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};

use self::browser::{MOST_CHANGED, NoLogin};
use self::fetch::{Discovery, Keys};
use self::files::IssuerFiles;
pub(crate) use self::parameters::RESERVED_PARAMETERS;
pub(crate) use self::place::WebAddress;
pub(super) use self::said::IssuerClaims;
use super::records::{self, Issuer};
use super::{Access, Busy};

/// Maximum age of cached keys.
const KEEP: Duration = Duration::from_hours(24);
/// Age at which the use of cached keys triggers a background refresh.
const FRESH: Duration = Duration::from_hours(1);
/// Minimum interval between fetches from one provider.
const ASK_EVERY: Duration = Duration::from_mins(1);
/// Maximum time that a request waits for keys. Clients time out after three seconds.
const PATIENCE: Duration = Duration::from_secs(2);
/// Timeout for fetching a provider's metadata and keys in the background.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of keys tried for one token, which bounds the work for an unauthenticated request.
const MAX_CANDIDATE_KEYS: usize = 10;
/// Maximum length of the `sub` claim (OpenID Connect Core §2).
const LONGEST_SUBJECT: usize = 255;

/// The issuer URL of LDAP role mappings and tokens.
pub(crate) const DIRECTORY: &str = "ldap";
/// The claim that lists a user's groups.
pub(crate) const GROUPS: &str = "groups";

/// The error for a token whose signing key is not cached. The provider may have rotated its keys.
pub(super) const NO_KEY: &str = "token signing key not found in the issuer's key set";

/// The state of a key fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Asking {
    #[default]
    No,
    Wanted,
    Open,
}

/// The cached keys and metadata of one provider.
#[derive(Debug, Default)]
struct IssuerKeys {
    keys: Keys,
    /// Time of the last successful fetch.
    fetched: Option<Instant>,
    /// Time at which a fetch was last requested.
    asked: Option<Instant>,
    asking: Asking,
    /// Whether the last fetch succeeded.
    is_well: bool,
    /// The error of the last fetch, or empty.
    fault: String,
    /// The discovery document from the last successful fetch.
    about: Arc<Discovery>,
}

impl IssuerKeys {
    /// Requests a fetch unless that is rate limited. Returns whether a fetch is pending.
    fn want(&mut self, now: Instant) -> bool {
        let is_early = self.asked.is_some_and(|asked| now.duration_since(asked) < ASK_EVERY);
        if self.asking == Asking::No && !is_early {
            (self.asking, self.asked) = (Asking::Wanted, Some(now));
        }
        self.asking != Asking::No
    }

    fn take(&mut self, fetched: Result<Keys, ()>, now: Instant) {
        self.asking = Asking::No;
        self.is_well = fetched.is_ok();
        if let Ok(keys) = fetched {
            (self.keys, self.fetched) = (keys, Some(now));
        }
    }
}

#[derive(Deserialize)]
struct IssuerClaim {
    iss: String,
}

/// The key cache for all OIDC providers.
pub(crate) struct Issuers {
    /// Keys by issuer URL. Contains only configured issuers.
    held: Mutex<HashMap<Box<str>, IssuerKeys>>,
    /// Wakes the fetch task.
    wanted: Notify,
    /// Counts completed fetches.
    answers: watch::Sender<u64>,
    files: Arc<IssuerFiles>,
    /// Limits concurrent authorization code exchanges.
    changed: Semaphore,
    failures: Counter,
}

impl Issuers {
    pub(super) fn new(files: Arc<IssuerFiles>, failures: Counter) -> Self {
        let (held, wanted, answers) = Default::default();
        let changed = Semaphore::new(MOST_CHANGED);
        Self { held, wanted, answers, files, changed, failures }
    }

    /// Returns whether a token is a JWT signed with an algorithm that is accepted from providers.
    pub(super) fn is_theirs(token: &str) -> bool {
        let algorithm = decode_header(token).ok().map(|header| header.alg);
        algorithm.is_some_and(|it| [Algorithm::RS256, Algorithm::ES256].contains(&it))
    }

    /// Verifies a token from one of `issuers` and returns its claims.
    ///
    /// # Errors
    /// The reason the token is invalid. After [`NO_KEY`], call [`Issuers::learn`] and try again.
    pub(super) fn read(
        &self,
        token: &str,
        issuers: &[Issuer],
        now: Instant,
    ) -> Result<IssuerClaims, &'static str> {
        let (Ok(header), Some(iss)) = (decode_header(token), named_by(token)) else {
            return Err("token invalid!");
        };
        let audiences: Vec<_> = issuers
            .iter()
            .filter(|it| it.url == iss && iss != DIRECTORY)
            .map(|it| &*it.audience)
            .collect();
        if audiences.is_empty() {
            return Err("token has an unknown issuer (iss)");
        }
        let keys = self.candidate_keys(&iss, &header, now);
        if keys.len() > MAX_CANDIDATE_KEYS {
            return Err(
                "token has no unique key ID (kid), and its issuer has too many keys to try",
            );
        }
        // Without a key ID, a bad signature looks the same as a key that the issuer has just added.
        let mut rejection = NO_KEY;
        for key in keys {
            // The key determines the algorithm, never the token.
            let mut rules = Validation::new(key.algorithm);
            rules.validate_nbf = true;
            rules.set_required_spec_claims(&["exp", "iss", "aud"]);
            rules.set_issuer(&[&iss]);
            rules.set_audience(&audiences);
            match decode::<Value>(token, &key.key, &rules) {
                Ok(decoded) => {
                    let said = IssuerClaims(decoded.claims);
                    let subject = said.subject();
                    if subject.len() > LONGEST_SUBJECT || subject.chars().any(char::is_control) {
                        return Err("token invalid!");
                    }
                    return Ok(said);
                }
                Err(error) if !matches!(error.kind(), ErrorKind::InvalidSignature) => {
                    return Err(fault(error.kind()));
                }
                Err(error) if header.kid.is_some() && key.id.is_some() => {
                    rejection = fault(error.kind());
                }
                Err(_) => {}
            }
        }
        Err(rejection)
    }

    /// Returns the cached keys that may have signed a token with this header: those with its key ID or,
    /// if there are none, those of its algorithm where the token or the key has no ID.
    fn candidate_keys(&self, issuer: &str, header: &Header, now: Instant) -> Keys {
        let candidates = |held: &IssuerKeys| {
            let named = held.keys.iter().filter(|key| key.id.is_some() && key.id == header.kid);
            let mut keys: Keys = named.cloned().collect();
            // Keys of different types may share an ID (RFC 7517 §4.5), so try the token's type first.
            keys.sort_by_key(|key| key.algorithm != header.alg);
            if keys.is_empty() {
                let unnamed =
                    held.keys.iter().filter(|key| key.id.is_none() || header.kid.is_none());
                keys.extend(unnamed.filter(|key| key.algorithm == header.alg).cloned());
            }
            Some(keys)
        };
        self.look(issuer, now, candidates).unwrap_or_default()
    }

    /// Reads a provider's cache entry unless it has expired. Requests a refresh if it is stale.
    fn look<T>(
        &self,
        issuer: &str,
        now: Instant,
        look: impl Fn(&IssuerKeys) -> Option<T>,
    ) -> Option<T> {
        let mut held = self.held.lock();
        let held = held.get_mut(issuer)?;
        let age = now.duration_since(held.fetched?);
        if age > FRESH && held.want(now) {
            self.wanted.notify_one();
        }
        if age <= KEEP { look(held) } else { None }
    }

    /// Returns a provider's discovery document, fetching it if necessary.
    ///
    /// # Errors
    /// The provider is unreachable or its response is invalid.
    async fn about(&self, issuer: &str) -> Result<Arc<Discovery>, NoLogin> {
        let about = || self.look(issuer, Instant::now(), |held| Some(Arc::clone(&held.about)));
        if let Some(about) = about() {
            return Ok(about);
        }
        let learnt = self.learn_of(issuer, browser::PATIENCE).await;
        about().ok_or_else(|| {
            let fault = self.held.lock().get(issuer).map(|held| held.fault.clone());
            // If the fetch was rate limited, report the error of the previous one.
            let fault = fault.filter(|fault| !fault.is_empty());
            fault.map_or_else(|| learnt.err().unwrap_or(Busy).into(), NoLogin::Issuer)
        })
    }

    /// Fetches the keys of a token's issuer after [`NO_KEY`], and waits for them.
    ///
    /// # Errors
    /// [`Busy`]: the fetch failed, timed out or was rate limited.
    pub(super) async fn learn(&self, token: &str, known: &[Issuer]) -> Result<(), Busy> {
        let issuer = &*named_by(token).unwrap_or_default();
        if known.iter().all(|known| known.url != issuer) {
            return Ok(());
        }
        self.held.lock().retain(|url, _| known.iter().any(|issuer| *issuer.url == **url));
        self.learn_of(issuer, PATIENCE).await
    }

    /// Fetches the keys for an issuer URL, and waits up to `patience` for them.
    async fn learn_of(&self, issuer: &str, patience: Duration) -> Result<(), Busy> {
        if !self.held.lock().entry(issuer.into()).or_default().want(Instant::now()) {
            return Err(Busy);
        }
        let mut answers = self.answers.subscribe();
        self.wanted.notify_one();
        let is_over =
            |_: &u64| self.held.lock().get(issuer).is_none_or(|held| held.asking == Asking::No);
        let is_answered = timeout(patience, answers.wait_for(is_over)).await.is_ok();
        let is_well = self.held.lock().get(issuer).is_some_and(|held| held.is_well);
        if is_answered && is_well { Ok(()) } else { Err(Busy) }
    }

    /// Performs the requested fetches until the server stops.
    pub(crate) async fn tend(&self) {
        let mut open = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.wanted.notified() => open.extend(self.begin().map(|it| self.ask(it))),
                () = self.files.trust_changed() => self.allow_retries(),
                Some(()) = open.next() => {}
            }
        }
    }

    /// Lifts the rate limit for providers whose last fetch failed, perhaps for lack of a CA certificate.
    fn allow_retries(&self) {
        for held in self.held.lock().values_mut().filter(|held| !held.is_well) {
            held.asked = None;
        }
    }

    fn begin(&self) -> impl Iterator<Item = Box<str>> + use<> {
        let mut held = self.held.lock();
        let wanted = held.iter_mut().filter(|(_, held)| held.asking == Asking::Wanted);
        let wanted = wanted.map(|(url, held)| {
            held.asking = Asking::Open;
            url.clone()
        });
        wanted.collect::<Vec<_>>().into_iter()
    }

    async fn ask(&self, issuer: Box<str>) {
        let fetched = fetch::all(&issuer, &self.files, FETCH_TIMEOUT).await;
        if let Err(error) = &fetched {
            self.failures.inc();
            tracing::warn!(%issuer, %error, "cannot fetch OIDC signing keys; cached keys stay valid for 24 hours");
        }
        if let Some(held) = self.held.lock().get_mut(&issuer) {
            held.fault = fetched.as_ref().err().map(ToString::to_string).unwrap_or_default();
            let keys = fetched.map(|(keys, about)| {
                held.about = about.into();
                keys
            });
            held.take(keys.map_err(drop), Instant::now());
        }
        self.answers.send_modify(|count| *count += 1);
    }
}

impl Access {
    /// Verifies a provider's token. Returns `None` if no issuers are configured or the token does
    /// not look like a provider's token.
    pub(super) fn said_by_issuer(
        &self,
        state: &State,
        token: &str,
    ) -> Option<Result<IssuerClaims, &'static str>> {
        let mut known = records::issuers(state).map(|(_, issuer, _)| issuer).peekable();
        if !Issuers::is_theirs(token) || known.peek().is_none() {
            return None;
        }
        let known: Vec<_> = known.collect();
        Some(self.issuers.read(token, &known, Instant::now()).and_then(|said| {
            said.check_groups(&known)?;
            Ok(said)
        }))
    }

    /// Fetches the keys of a token's issuer if the token's signing key is not cached.
    pub(super) async fn learn_keys(&self, token: &str) -> Result<(), Busy> {
        if self.of_token(token).err() != Some(NO_KEY) {
            return Ok(());
        }
        let known: Vec<Issuer> =
            self.node.store().look(|state| records::issuers(state).map(|it| it.1).collect());
        self.issuers.learn(token, &known).await
    }

    /// Fetches providers' keys on demand until the server stops.
    pub(crate) async fn ask_issuers(&self) {
        self.issuers.tend().await;
    }
}

/// Returns a token's `iss` claim without verifying the token.
fn named_by(token: &str) -> Option<String> {
    insecure_decode_claims::<IssuerClaim>(token).ok().map(|named| named.iss)
}

fn fault(kind: &ErrorKind) -> &'static str {
    if matches!(kind, ErrorKind::ExpiredSignature) {
        "token expired!"
    } else if matches!(kind, ErrorKind::InvalidSignature) {
        "Invalid signature"
    } else if matches!(kind, ErrorKind::InvalidAudience) {
        "token has the wrong audience (aud)"
    } else {
        "token invalid!"
    }
}
