//! Password hashing and verification. One bcrypt check takes at least 90 ms of CPU time, so results
//! are cached and concurrency is limited.

use std::collections::HashMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::{hmac, rand};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use quorate_raft::blocking::spawn_blocking;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::auth::login::limit::LoginAttempt;
use crate::auth::login::queue::LoginQueue;

/// The bcrypt cost that Nacos uses, so that hashes are interchangeable.
const COST: u32 = 10;
/// The bcrypt costs that an imported hash may have. Each increment doubles the time of a check,
/// which delays other logins.
const COSTS: RangeInclusive<u32> = 4..=12;
/// Maximum length of a password, because bcrypt ignores any further bytes.
pub(crate) const MAX_PASSWORD_BYTES: usize = 72;
/// Maximum number of new passwords that wait to be hashed. Further ones get a retryable error.
const MAX_QUEUED_HASHES: usize = 1000;
/// Maximum number of cached results.
const MAX_CACHED: usize = 100_000;
const SUCCESS_TTL: Duration = Duration::from_hours(1);
const FAILURE_TTL: Duration = Duration::from_mins(1);
/// The hash against which an unknown user's password is checked, so that the rejection takes as
/// long as for a known user.
const DUMMY_HASH: &str = "$2a$10$7EqJtq98hPqEX7fNZaFWoOhi5uJcGqGkQhUYgkVjaZQNiWf4dkW1W";

/// Authentication is temporarily unavailable: too many password checks are queued, or the identity
/// provider did not respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AuthUnavailable;

impl fmt::Display for AuthUnavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "authentication is temporarily unavailable: too many password checks are queued, or \
             the identity provider is not responding; try again later",
        )
    }
}

/// Returns whether a string is a bcrypt hash with an accepted cost.
pub fn is_hash(text: &str) -> bool {
    let rest = ["$2a$", "$2b$", "$2y$"].iter().find_map(|version| text.strip_prefix(version));
    let parts = rest.and_then(|rest| rest.split_once('$'));
    parts.is_some_and(|(cost, rest)| {
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"./".contains(&byte);
        let is_cost = cost.len() == 2 && cost.parse().is_ok_and(|cost| COSTS.contains(&cost));
        is_cost && rest.len() == 53 && rest.bytes().all(is_letter)
    })
}

/// An HMAC of a user name, password and bcrypt hash. It serves as a cache key, so that no password
/// stays in memory.
pub(in crate::auth) type PasswordTag = [u8; 32];

/// The password verifier, with its result cache.
pub(in crate::auth) struct Passwords {
    key: hmac::Key,
    cached: Mutex<HashMap<PasswordTag, (Instant, bool)>>,
    permits: Arc<Semaphore>,
    queue: LoginQueue,
    hash_slots: Semaphore,
    checks: Counter,
}

impl Passwords {
    /// Creates a verifier. `checks` counts the bcrypt verifications.
    pub(in crate::auth) fn new(checks: Counter) -> Self {
        let mut key = [0; 32];
        // If the random number generator fails, the HMAC key is known and the cached tags would
        // expose passwords to guessing. In that case create no permits, so that no password check
        // runs.
        let is_random = rand::fill(&mut key).is_ok();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let concurrency = (processors / 2).max(1);
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            cached: Mutex::default(),
            permits: Arc::new(Semaphore::new(if is_random { concurrency } else { 0 })),
            queue: LoginQueue::new(concurrency),
            hash_slots: Semaphore::new(MAX_QUEUED_HASHES),
            checks,
        }
    }

    pub(in crate::auth) fn tag(&self, name: &str, password: &str, hash: &str) -> PasswordTag {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [name, password, hash] {
            context.update(&part.len().to_be_bytes());
            context.update(part.as_bytes());
        }
        context.sign().as_ref().try_into().unwrap_or_default()
    }

    /// Returns the cached result of a password check.
    fn cached(&self, name: &str, password: &str, hash: &str) -> Option<bool> {
        let tag = self.tag(name, password, hash);
        let (until, is_valid) = *self.cached.lock().get(&tag)?;
        (Instant::now() < until).then_some(is_valid)
    }

    /// Returns the index of the attempt's hash that a password matches. A cached result does not wait
    /// in the queue.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(in crate::auth) async fn check(
        &self,
        attempt: LoginAttempt<'_>,
        password: &str,
    ) -> Result<Option<usize>, AuthUnavailable> {
        if attempt.hashes.is_empty() {
            let dummy = LoginAttempt { hashes: &[DUMMY_HASH.to_owned()], ..attempt };
            return self.find_hash(dummy, password).await.map(|_| None);
        }
        self.find_hash(attempt, password).await
    }

    async fn find_hash(
        &self,
        LoginAttempt { name, from, hashes }: LoginAttempt<'_>,
        password: &str,
    ) -> Result<Option<usize>, AuthUnavailable> {
        let results: Vec<_> = hashes.iter().map(|hash| self.cached(name, password, hash)).collect();
        let matching = results.iter().position(|result| *result == Some(true));
        if matching.is_some() || !results.contains(&None) {
            return Ok(matching);
        }
        let _turn = self.queue.enter(name, from).await.ok_or(AuthUnavailable)?;
        for (index, hash) in hashes.iter().enumerate() {
            // A request ahead in the queue may have had the same password.
            let is_match = match self.cached(name, password, hash) {
                Some(is_match) => is_match,
                None => self.verify(name, password, hash).await?,
            };
            if is_match {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// Runs bcrypt, and caches the result.
    async fn verify(
        &self,
        name: &str,
        password: &str,
        hash: &str,
    ) -> Result<bool, AuthUnavailable> {
        let permit = self.acquire_permit().await?;
        self.checks.inc();
        let text = password.to_owned();
        let hashed = hash.to_owned();
        let is_valid =
            compute(permit, move || bcrypt::verify(text, &hashed).unwrap_or(false)).await?;
        let until = Instant::now() + if is_valid { SUCCESS_TTL } else { FAILURE_TTL };
        let mut cached = self.cached.lock();
        if cached.len() >= MAX_CACHED {
            cached.clear();
        }
        cached.insert(self.tag(name, password, hash), (until, is_valid));
        Ok(is_valid)
    }

    /// Hashes a new password.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(in crate::auth) async fn hash(&self, password: &str) -> Result<String, AuthUnavailable> {
        let _slot = self.hash_slots.try_acquire().map_err(|_| AuthUnavailable)?;
        let text = password.to_owned();
        let hashed = compute(self.acquire_permit().await?, move || {
            let parts = bcrypt::hash_with_result(text, COST).ok()?;
            Some(parts.format_for_version(bcrypt::Version::TwoA))
        });
        hashed.await?.ok_or(AuthUnavailable)
    }

    /// Waits for a permit to run bcrypt.
    async fn acquire_permit(&self) -> Result<OwnedSemaphorePermit, AuthUnavailable> {
        Arc::clone(&self.permits).acquire_owned().await.map_err(|_| AuthUnavailable)
    }
}

async fn compute<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, AuthUnavailable> {
    let done = spawn_blocking(move || {
        let _turn = permit;
        work()
    });
    done.await.map_err(|_| AuthUnavailable)
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use futures_util::FutureExt as _;

    use super::*;

    const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    const fn attempt<'a>(name: &'a str, hashes: &'a [String]) -> LoginAttempt<'a> {
        LoginAttempt { name, from: LOCALHOST, hashes }
    }

    #[tokio::test]
    async fn check_results_are_cached() {
        let passwords = Passwords::new(Counter::default());
        let hash = passwords.hash("right").await.unwrap();
        assert!(hash.starts_with("$2a$10$") && hash.len() == 60, "{hash}");
        let check = async |password, hashes: &[&str]| {
            let hashes: Vec<_> = hashes.iter().map(ToString::to_string).collect();
            passwords.check(attempt("me", &hashes), password).await
        };
        assert_eq!(passwords.cached("me", "right", &hash), None);
        assert_eq!(check("right", &[&hash]).await, Ok(Some(0)));
        assert_eq!(check("wrong", &[&hash]).await, Ok(None));
        assert_eq!(check("", &[&hash]).await, Ok(None));
        assert_eq!(check("right", &[]).await, Ok(None), "unknown user");
        assert_eq!(passwords.cached("me", "right", &hash), Some(true));
        assert_eq!(passwords.cached("me", "wrong", &hash), Some(false));
        assert_eq!(passwords.cached("other", "right", &hash), None);
    }

    #[tokio::test]
    async fn cached_password_does_not_wait_for_queue() {
        let passwords = Passwords::new(Counter::default());
        let hashes = ["old", "new"].map(|password| bcrypt::hash(password, 4).unwrap());
        assert_eq!(passwords.check(attempt("me", &hashes), "new").await, Ok(Some(1)));
        let _turn = passwords.queue.enter("me", LOCALHOST).await.unwrap();
        let check = |password| passwords.check(attempt("me", &hashes), password).now_or_never();
        assert_eq!(check("new"), Some(Ok(Some(1))));
        assert_eq!(check("old"), None);
    }

    /// Hashes imported from other programs can have any of these bcrypt version prefixes.
    #[tokio::test]
    async fn check_accepts_all_bcrypt_versions() {
        // The hash of Nacos's default password.
        let hash = "$2a$10$EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
        let passwords = Passwords::new(Counter::default());
        for version in ["$2a$", "$2b$", "$2y$"] {
            let hash = hash.replacen("$2a$", version, 1);
            assert_eq!(passwords.check(attempt("nacos", &[hash]), "nacos").await, Ok(Some(0)));
        }
    }

    #[test]
    fn is_hash_rejects_malformed_and_costly_hashes() {
        let rest = "EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
        for (head, expected) in [
            ("$2a$10$", true),
            ("$2b$04$", true),
            ("$2y$12$", true),
            ("$2a$13$", false),
            ("$2a$31$", false),
            ("$2a$4$", false),
            ("$2x$10$", false),
            ("$1$10$", false),
            ("", false),
        ] {
            assert_eq!(is_hash(&format!("{head}{rest}")), expected, "{head}");
        }
        let character = format!("$2a$10${}", rest.replacen("EuW", "ä.", 1));
        for wrong in ["******", "$2a$10$", &format!("$2a$10${rest}u"), &character] {
            assert!(!is_hash(wrong), "{wrong}");
        }
    }
}
