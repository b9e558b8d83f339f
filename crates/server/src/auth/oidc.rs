//! Verification of OIDC tokens for CI jobs, service accounts and people. Signing keys are fetched
//! only from issuer URLs that an operator has configured, never from a URL in a token. Cached keys
//! stay valid for a day if the provider is unavailable.

mod authorization_params;
pub(super) mod ca_and_secret_files;
mod claims;
pub(super) mod code_flow;
mod discovery;
mod group_claim_diagnosis;
mod http_client;
mod provider_check;
pub(super) mod refresh;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Header, Validation, decode};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use quorate_core::store::State;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};

pub(crate) use self::authorization_params::RESERVED_PARAMETERS;
use self::ca_and_secret_files::IssuerFiles;
pub(super) use self::claims::IssuerClaims;
use self::code_flow::{MAX_CODE_EXCHANGES, OidcLoginError};
use self::discovery::{Discovery, Keys};
pub(crate) use self::http_client::ProviderUrl;
use super::records::{self, Issuer};
use super::role_mapping::LDAP_ISSUER;
use super::{Auth, AuthUnavailable};
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::platform::clock;

/// Maximum age of cached keys.
const KEY_TTL: Duration = Duration::from_hours(24);
/// Age at which the use of cached keys triggers a background refresh.
const REFRESH_AFTER: Duration = Duration::from_hours(1);
/// Minimum interval between fetches from one provider.
const MIN_FETCH_INTERVAL: Duration = Duration::from_mins(1);
/// Maximum time that a request waits for keys. Clients time out after three seconds.
const KEY_WAIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for fetching a provider's metadata and keys in the background.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of keys tried for one token, which bounds the work for an unauthenticated request.
const MAX_CANDIDATE_KEYS: usize = 10;
/// Maximum length of the `sub` claim (OpenID Connect Core 1.0, section 2).
const MAX_SUBJECT_BYTES: usize = 255;

/// The error for a token whose signing key is not cached. The provider may have rotated its keys.
pub(super) const KEY_NOT_FOUND: &str = "token signing key not found in the issuer's key set";

/// The state of a key fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum FetchState {
    #[default]
    Idle,
    Requested,
    InFlight,
}

/// The cached keys and metadata of one provider.
#[derive(Debug, Default)]
struct IssuerKeys {
    keys: Keys,
    /// Time of the last successful fetch.
    fetched: Option<Instant>,
    /// Time at which a fetch was last requested.
    requested_at: Option<Instant>,
    fetch_state: FetchState,
    /// Whether the last fetch succeeded.
    last_fetch_ok: bool,
    /// The error of the last fetch, or empty.
    last_error: String,
    /// The discovery document from the last successful fetch.
    discovery: Arc<Discovery>,
}

impl IssuerKeys {
    /// Requests a fetch unless that is rate limited. Returns whether a fetch is pending.
    fn request_fetch(&mut self, now: Instant) -> bool {
        let is_early = self
            .requested_at
            .is_some_and(|requested_at| now.duration_since(requested_at) < MIN_FETCH_INTERVAL);
        if self.fetch_state == FetchState::Idle && !is_early {
            self.fetch_state = FetchState::Requested;
            self.requested_at = Some(now);
        }
        self.fetch_state != FetchState::Idle
    }

    fn finish_fetch(&mut self, fetched: Result<Keys, ()>, now: Instant) {
        self.fetch_state = FetchState::Idle;
        self.last_fetch_ok = fetched.is_ok();
        if let Ok(keys) = fetched {
            self.keys = keys;
            self.fetched = Some(now);
        }
    }
}

#[derive(Deserialize)]
struct IssuerClaim {
    iss: String,
}

/// The key cache for all OIDC providers.
pub(crate) struct OidcKeyCache {
    /// Keys by issuer URL. Contains only configured issuers.
    cache: Mutex<HashMap<Box<str>, IssuerKeys>>,
    /// Wakes the fetch task.
    fetch_requested: Notify,
    /// Counts completed fetches.
    completed_fetches: watch::Sender<u64>,
    files: Arc<IssuerFiles>,
    /// Limits concurrent authorization code exchanges.
    exchange_permits: Semaphore,
    failures: Counter,
}

impl OidcKeyCache {
    pub(super) fn new(files: Arc<IssuerFiles>, failures: Counter) -> Self {
        let (cache, fetch_requested, completed_fetches) = Default::default();
        let exchange_permits = Semaphore::new(MAX_CODE_EXCHANGES);
        Self { cache, fetch_requested, completed_fetches, files, exchange_permits, failures }
    }

    /// Returns whether a token is a JWT signed with an algorithm that is accepted from providers.
    pub(super) fn is_provider_token(token: &str) -> bool {
        let algorithm = unverified_header(token).map(|header| header.alg);
        algorithm.is_some_and(|it| [Algorithm::RS256, Algorithm::ES256].contains(&it))
    }

    /// Verifies a token from one of `issuers` and returns its claims.
    ///
    /// # Errors
    /// The reason the token is invalid. After [`KEY_NOT_FOUND`], call [`OidcKeyCache::fetch_keys_for_token`] and try again.
    pub(super) fn verify(
        &self,
        token: &str,
        issuers: &[Issuer],
        now: Instant,
    ) -> Result<IssuerClaims, &'static str> {
        let (Some(header), Some(iss)) = (unverified_header(token), unverified_issuer(token)) else {
            return Err("token invalid!");
        };
        let audiences: Vec<_> = issuers
            .iter()
            .filter(|it| it.url == iss && iss != LDAP_ISSUER)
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
        // An invalid signature is final only if the token and the key both have a key ID.
        // Otherwise, the issuer may have added a key that is not cached yet, so return
        // `KEY_NOT_FOUND`, which makes the caller fetch the keys.
        let mut rejection = KEY_NOT_FOUND;
        for key in keys {
            // Take the algorithm from the key. The `alg` in the token's header is not trusted.
            let mut validation = Validation::new(key.algorithm);
            // The library would use the system clock.
            validation.validate_exp = false;
            validation.set_required_spec_claims(&["exp", "iss", "aud"]);
            validation.set_issuer(&[&iss]);
            validation.set_audience(&audiences);
            match decode::<Value>(token, &key.key, &validation) {
                Ok(decoded) => {
                    let claims = IssuerClaims(decoded.claims);
                    claims.check_lifetime(clock::unix_ms() / 1000, validation.leeway)?;
                    let subject = claims.subject();
                    if subject.len() > MAX_SUBJECT_BYTES || subject.chars().any(char::is_control) {
                        return Err("token invalid!");
                    }
                    return Ok(claims);
                }
                Err(error) if !matches!(error.kind(), ErrorKind::InvalidSignature) => {
                    return Err(error_message(error.kind()));
                }
                Err(error) if header.kid.is_some() && key.id.is_some() => {
                    rejection = error_message(error.kind());
                }
                Err(_) => {}
            }
        }
        Err(rejection)
    }

    /// Returns the cached keys that may have signed a token with this JWT header: those with the
    /// token's key ID (`kid`). If there are none, falls back to the keys with the token's
    /// algorithm. If the token has a key ID, the fallback includes only keys that have none.
    fn candidate_keys(&self, issuer: &str, header: &Header, now: Instant) -> Keys {
        let candidates = |cache: &IssuerKeys| {
            let named = cache.keys.iter().filter(|key| key.id.is_some() && key.id == header.kid);
            let mut keys: Keys = named.cloned().collect();
            // Keys of different types may share an ID (RFC 7517, section 4.5), so try those with
            // the token's algorithm first.
            keys.sort_by_key(|key| key.algorithm != header.alg);
            if keys.is_empty() {
                let unnamed =
                    cache.keys.iter().filter(|key| key.id.is_none() || header.kid.is_none());
                keys.extend(unnamed.filter(|key| key.algorithm == header.alg).cloned());
            }
            Some(keys)
        };
        self.with_cached(issuer, now, candidates).unwrap_or_default()
    }

    /// Reads a provider's cache entry unless it has expired. Requests a refresh if it is stale.
    fn with_cached<T>(
        &self,
        issuer: &str,
        now: Instant,
        with_cached: impl Fn(&IssuerKeys) -> Option<T>,
    ) -> Option<T> {
        let mut cache = self.cache.lock();
        let cache = cache.get_mut(issuer)?;
        let age = now.duration_since(cache.fetched?);
        if age > REFRESH_AFTER && cache.request_fetch(now) {
            self.fetch_requested.notify_one();
        }
        if age <= KEY_TTL { with_cached(cache) } else { None }
    }

    /// Returns a provider's discovery document, fetching it if necessary.
    ///
    /// # Errors
    /// The provider is unreachable or its response is invalid.
    async fn discovery(&self, issuer: &str) -> Result<Arc<Discovery>, OidcLoginError> {
        let discovery =
            || self.with_cached(issuer, Instant::now(), |cache| Some(Arc::clone(&cache.discovery)));
        if let Some(discovery) = discovery() {
            return Ok(discovery);
        }
        let result = self.fetch_keys(issuer, code_flow::PROVIDER_TIMEOUT).await;
        discovery().ok_or_else(|| {
            let last_error = self.cache.lock().get(issuer).map(|cache| cache.last_error.clone());
            // If the fetch was rate limited, report the error of the previous one.
            let last_error = last_error.filter(|last_error| !last_error.is_empty());
            last_error.map_or_else(
                || result.err().unwrap_or(AuthUnavailable).into(),
                OidcLoginError::Provider,
            )
        })
    }

    /// Fetches the keys of a token's issuer after [`KEY_NOT_FOUND`], and waits for them.
    ///
    /// # Errors
    /// [`AuthUnavailable`]: the fetch failed, timed out or was rate limited.
    pub(super) async fn fetch_keys_for_token(
        &self,
        token: &str,
        mappings: &[Issuer],
    ) -> Result<(), AuthUnavailable> {
        let issuer = &*unverified_issuer(token).unwrap_or_default();
        if mappings.iter().all(|mappings| mappings.url != issuer) {
            return Ok(());
        }
        self.cache.lock().retain(|url, _| mappings.iter().any(|issuer| *issuer.url == **url));
        self.fetch_keys(issuer, KEY_WAIT_TIMEOUT).await
    }

    /// Fetches the keys for an issuer URL, and waits up to `max_wait` for them.
    async fn fetch_keys(&self, issuer: &str, max_wait: Duration) -> Result<(), AuthUnavailable> {
        if !self.cache.lock().entry(issuer.into()).or_default().request_fetch(Instant::now()) {
            return Err(AuthUnavailable);
        }
        let mut completed_fetches = self.completed_fetches.subscribe();
        self.fetch_requested.notify_one();
        let is_idle = |_: &u64| {
            self.cache.lock().get(issuer).is_none_or(|cache| cache.fetch_state == FetchState::Idle)
        };
        let is_finished = timeout(max_wait, completed_fetches.wait_for(is_idle)).await.is_ok();
        let last_fetch_ok = self.cache.lock().get(issuer).is_some_and(|cache| cache.last_fetch_ok);
        if is_finished && last_fetch_ok { Ok(()) } else { Err(AuthUnavailable) }
    }

    /// Performs the requested fetches until the server stops.
    pub(crate) async fn run_fetches(&self) {
        let mut in_flight = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.fetch_requested.notified() => in_flight.extend(self.start_fetches().map(|it| self.fetch_provider(it))),
                () = self.files.trust_changed() => self.allow_retries(),
                Some(()) = in_flight.next() => {}
            }
        }
    }

    /// Lifts the rate limit for providers whose last fetch failed, perhaps for lack of a CA certificate.
    fn allow_retries(&self) {
        for cache in self.cache.lock().values_mut().filter(|cache| !cache.last_fetch_ok) {
            cache.requested_at = None;
        }
    }

    fn start_fetches(&self) -> impl Iterator<Item = Box<str>> + use<> {
        let mut cache = self.cache.lock();
        let requested =
            cache.iter_mut().filter(|(_, cache)| cache.fetch_state == FetchState::Requested);
        let requested = requested.map(|(url, cache)| {
            cache.fetch_state = FetchState::InFlight;
            url.clone()
        });
        requested.collect::<Vec<_>>().into_iter()
    }

    async fn fetch_provider(&self, issuer: Box<str>) {
        let fetched = discovery::fetch_keys_and_metadata(&issuer, &self.files, FETCH_TIMEOUT).await;
        if let Err(error) = &fetched {
            self.failures.inc();
            tracing::warn!(%issuer, %error, "cannot fetch OIDC signing keys; cached keys stay valid for 24 hours");
        }
        if let Some(cache) = self.cache.lock().get_mut(&issuer) {
            cache.last_error = fetched.as_ref().err().map(ToString::to_string).unwrap_or_default();
            let keys = fetched.map(|(keys, discovery)| {
                cache.discovery = discovery.into();
                keys
            });
            cache.finish_fetch(keys.map_err(drop), Instant::now());
        }
        self.completed_fetches.send_modify(|count| *count += 1);
    }
}

impl Auth {
    /// Verifies a provider's token. Returns `None` if no issuers are configured or the token does
    /// not look like a provider's token.
    pub(super) fn verify_oidc_token(
        &self,
        state: &State,
        token: &str,
    ) -> Option<Result<IssuerClaims, &'static str>> {
        let mut mappings = records::issuers(state).map(|(_, issuer, _)| issuer).peekable();
        if !OidcKeyCache::is_provider_token(token) || mappings.peek().is_none() {
            return None;
        }
        let mappings: Vec<_> = mappings.collect();
        Some(self.oidc_keys.verify(token, &mappings, Instant::now()).and_then(|claims| {
            claims.check_groups(&mappings)?;
            Ok(claims)
        }))
    }

    /// Fetches the keys of a token's issuer if the token's signing key is not cached.
    pub(super) async fn fetch_missing_keys(&self, token: &str) -> Result<(), AuthUnavailable> {
        if self.session_for_token(token).err() != Some(KEY_NOT_FOUND) {
            return Ok(());
        }
        let mappings: Vec<Issuer> =
            self.node.store().with_state(|state| records::issuers(state).map(|it| it.1).collect());
        self.oidc_keys.fetch_keys_for_token(token, &mappings).await
    }

    /// Fetches providers' keys on demand until the server stops.
    pub(crate) async fn run_oidc_key_fetches(&self) {
        self.oidc_keys.run_fetches().await;
    }
}

/// Returns a token's header. Anyone can send one, and its unknown fields are parsed into a tree.
fn unverified_header(token: &str) -> Option<Header> {
    const MAX_HEADER_BYTES: usize = 64 << 10;
    let header = token.rsplitn(3, '.').nth(2).filter(|it| it.len() <= MAX_HEADER_BYTES)?;
    bounded_json::parse(&BASE64_URL_SAFE_NO_PAD.decode(header).ok()?, REQUEST_MEMORY).ok()
}

/// Returns a token's `iss` claim without verifying the token.
fn unverified_issuer(token: &str) -> Option<String> {
    insecure_decode_claims::<IssuerClaim>(token).ok().map(|named| named.iss)
}

fn error_message(kind: &ErrorKind) -> &'static str {
    if matches!(kind, ErrorKind::InvalidSignature) {
        "Invalid signature"
    } else if matches!(kind, ErrorKind::InvalidAudience) {
        "token has the wrong audience (aud)"
    } else {
        "token invalid!"
    }
}
