//! Password hashing and verification. One bcrypt check takes at least 90 ms of CPU time, so results
//! are cached, concurrency is limited, and repeated failures from an address are rejected without a
//! check.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::{hmac, rand};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use crate::platform::fd_limit::network;

/// The bcrypt cost that Nacos uses, so that hashes are interchangeable.
const COST: u32 = 10;
/// The bcrypt costs that an imported hash may have. Each increment doubles the time of a check,
/// which delays other logins.
const COSTS: RangeInclusive<u32> = 4..=12;
/// Maximum length of a password, because bcrypt ignores any further bytes.
pub(crate) const MAX_PASSWORD_BYTES: usize = 72;
/// Maximum number of password checks that wait to run bcrypt. Further ones get a retryable error.
const MAX_QUEUED_CHECKS: usize = 1000;
/// Maximum number of cached results, and of tracked failure counts.
const MAX_CACHED: usize = 100_000;
const SUCCESS_TTL: Duration = Duration::from_hours(1);
const FAILURE_TTL: Duration = Duration::from_mins(1);
/// The number of distinct wrong passwords at which a client address is blocked: for one user name,
/// and for all user names together.
const MAX_FAILED_LOGINS: (usize, usize) = (10, 100);
/// The window in which wrong passwords are counted.
const FAILED_LOGIN_WINDOW: Duration = Duration::from_mins(10);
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
pub(super) type PasswordTag = [u8; 32];

/// The key under which failed logins are counted: a client address and the user name that it tries,
/// or `None` for the address's total over all names.
type FailedLoginKey = (IpAddr, Option<Box<str>>);

/// The wrong passwords of one [`FailedLoginKey`], and the time of the first.
#[derive(Debug)]
struct FailedLogins {
    since: Instant,
    tags: HashSet<PasswordTag>,
}

/// The password verifier, with its result cache and failed-login limits.
pub(super) struct Passwords {
    key: hmac::Key,
    cached: Mutex<HashMap<PasswordTag, (Instant, bool)>>,
    failed_logins: Mutex<HashMap<FailedLoginKey, FailedLogins>>,
    permits: Arc<Semaphore>,
    queue_slots: Semaphore,
    checks: Counter,
}

/// The user name and source address of a login. Failed logins are counted for each pair.
#[derive(Clone, Copy)]
pub(super) struct LoginAttempt<'a> {
    pub(super) name: &'a str,
    pub(super) from: IpAddr,
}

impl Passwords {
    /// Creates a verifier. `checks` counts the bcrypt verifications.
    pub(super) fn new(checks: Counter) -> Self {
        let mut key = [0; 32];
        // If the random number generator fails, the HMAC key is known and the cached tags would
        // expose passwords to guessing. In that case create no permits, so that no password check
        // runs.
        let is_random = rand::fill(&mut key).is_ok();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            cached: Mutex::default(),
            failed_logins: Mutex::default(),
            permits: Arc::new(Semaphore::new(if is_random { (processors / 2).max(1) } else { 0 })),
            queue_slots: Semaphore::new(MAX_QUEUED_CHECKS),
            checks,
        }
    }

    pub(super) fn tag(&self, name: &str, password: &str, hash: &str) -> PasswordTag {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [name, password, hash] {
            context.update(&part.len().to_be_bytes());
            context.update(part.as_bytes());
        }
        context.sign().as_ref().try_into().unwrap_or_default()
    }

    /// Returns the cached result of a password check.
    pub(super) fn cached(&self, name: &str, password: &str, hash: &str) -> Option<bool> {
        let tag = self.tag(name, password, hash);
        let (until, is_valid) = *self.cached.lock().get(&tag)?;
        (Instant::now() < until).then_some(is_valid)
    }

    /// Returns whether a password matches one of `hashes`, which is empty for an unknown user.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(super) async fn check(
        &self,
        LoginAttempt { name, from }: LoginAttempt<'_>,
        password: &str,
        hashes: &[&str],
    ) -> Result<bool, AuthUnavailable> {
        if password.is_empty() {
            return Ok(false);
        }
        let hashes = if hashes.is_empty() { &[DUMMY_HASH] } else { hashes };
        for hash in hashes {
            match self.check_one(LoginAttempt { name, from }, password, hash).await? {
                Some(true) => return Ok(true),
                Some(false) => {}
                None => {
                    sleep(Duration::from_secs(1)).await;
                    return Ok(false);
                }
            }
        }
        // Count one failure, however many passwords the user has.
        self.record_failure(name, from, self.tag(name, password, ""));
        Ok(false)
    }

    /// Checks one hash. Returns `None` if the check was skipped after too many failed logins.
    async fn check_one(
        &self,
        LoginAttempt { name, from }: LoginAttempt<'_>,
        password: &str,
        hash: &str,
    ) -> Result<Option<bool>, AuthUnavailable> {
        let cached_result = || match self.cached(name, password, hash) {
            None if self.is_blocked(name, from) => Some(None),
            None => None,
            cached_result => Some(cached_result),
        };
        if let Some(cached_result) = cached_result() {
            return Ok(cached_result);
        }
        let permit = self.acquire_permit().await?;
        // Requests ahead in the queue may have cached this result or reached the failure limit.
        if let Some(cached_result) = cached_result() {
            return Ok(cached_result);
        }
        self.checks.inc();
        let (text, hashed) = (password.to_owned(), hash.to_owned());
        let is_valid =
            compute(permit, move || bcrypt::verify(text, &hashed).unwrap_or(false)).await?;
        let until = Instant::now() + if is_valid { SUCCESS_TTL } else { FAILURE_TTL };
        let mut cached = self.cached.lock();
        if cached.len() >= MAX_CACHED {
            cached.clear();
        }
        cached.insert(self.tag(name, password, hash), (until, is_valid));
        Ok(Some(is_valid))
    }

    /// Hashes a new password.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(super) async fn hash(&self, password: &str) -> Result<String, AuthUnavailable> {
        let text = password.to_owned();
        let hashed = compute(self.acquire_permit().await?, move || {
            let parts = bcrypt::hash_with_result(text, COST).ok()?;
            Some(parts.format_for_version(bcrypt::Version::TwoA))
        });
        hashed.await?.ok_or(AuthUnavailable)
    }

    /// Waits for a permit to run bcrypt, or fails if the queue is full.
    async fn acquire_permit(&self) -> Result<OwnedSemaphorePermit, AuthUnavailable> {
        let _slot = self.queue_slots.try_acquire().map_err(|_| AuthUnavailable)?;
        Arc::clone(&self.permits).acquire_owned().await.map_err(|_| AuthUnavailable)
    }

    pub(super) fn is_blocked(&self, name: &str, from: IpAddr) -> bool {
        let failed_logins = self.failed_logins.lock();
        let (per_name, per_address) = MAX_FAILED_LOGINS;
        [(Some(name.into()), per_name), (None, per_address)].into_iter().any(|(name, max)| {
            let failures = failed_logins.get(&(network(from), name));
            failures
                .is_some_and(|it| it.since.elapsed() < FAILED_LOGIN_WINDOW && it.tags.len() >= max)
        })
    }

    pub(super) fn record_failure(&self, name: &str, from: IpAddr, tag: PasswordTag) {
        let mut failed_logins = self.failed_logins.lock();
        if failed_logins.len() >= MAX_CACHED {
            failed_logins.retain(|_, failures| failures.since.elapsed() < FAILED_LOGIN_WINDOW);
        }
        if failed_logins.len() >= MAX_CACHED {
            failed_logins.clear();
        }
        for (name, max) in [(Some(name.into()), MAX_FAILED_LOGINS.0), (None, MAX_FAILED_LOGINS.1)] {
            let now = || FailedLogins { since: Instant::now(), tags: HashSet::new() };
            let failures = failed_logins.entry((network(from), name)).or_insert_with(now);
            if failures.since.elapsed() >= FAILED_LOGIN_WINDOW {
                *failures = now();
            }
            // Do not log the user name: it may be a password typed into the wrong field.
            if failures.tags.insert(tag) && failures.tags.len() == max {
                tracing::warn!(
                    %from,
                    window = ?FAILED_LOGIN_WINDOW,
                    "too many failed logins; blocking further password attempts from this address"
                );
            }
        }
    }
}

async fn compute<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, AuthUnavailable> {
    let done = tokio::task::spawn_blocking(move || {
        let _turn = permit;
        work()
    });
    done.await.map_err(|_| AuthUnavailable)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    const fn attempt(name: &str) -> LoginAttempt<'_> {
        LoginAttempt { name, from: LOCALHOST }
    }

    #[tokio::test]
    async fn check_results_are_cached() {
        let passwords = Passwords::new(Counter::default());
        let hash = passwords.hash("right").await.unwrap();
        assert!(hash.starts_with("$2a$10$") && hash.len() == 60, "{hash}");
        let check = async |password, hashes: &[&str]| {
            passwords.check(attempt("me"), password, hashes).await
        };
        assert_eq!(passwords.cached("me", "right", &hash), None);
        assert_eq!(check("right", &[&hash]).await, Ok(true));
        assert_eq!(check("wrong", &[&hash]).await, Ok(false));
        assert_eq!(check("", &[&hash]).await, Ok(false));
        assert_eq!(check("right", &[]).await, Ok(false), "unknown user");
        assert_eq!(passwords.cached("me", "right", &hash), Some(true));
        assert_eq!(passwords.cached("me", "wrong", &hash), Some(false));
        assert_eq!(passwords.cached("other", "right", &hash), None);
    }

    /// A user has two valid passwords during a rotation. Using the second must not count as a
    /// failed login for the first.
    #[tokio::test]
    async fn valid_password_is_not_counted_as_failure() {
        let passwords = Passwords::new(Counter::default());
        let (old, new) =
            (passwords.hash("old").await.unwrap(), passwords.hash("new").await.unwrap());
        let hashes = [&*old, &*new];
        assert_eq!(passwords.check(attempt("me"), "new", &hashes).await, Ok(true));
        assert!(passwords.failed_logins.lock().is_empty());
        assert_eq!(passwords.check(attempt("me"), "other", &hashes).await, Ok(false));
        let counts: Vec<_> =
            passwords.failed_logins.lock().values().map(|it| it.tags.len()).collect();
        assert_eq!(counts, [1, 1], "one count per user name and one per address");
    }

    #[tokio::test]
    async fn concurrent_wrong_passwords_respect_failure_limit() {
        let passwords = Passwords::new(Counter::default());
        let hash = passwords.hash("right").await.unwrap();
        let failed_logins: Vec<_> = (0..40).map(|guess| guess.to_string()).collect();
        tokio::time::pause();
        let check = async |guess: &String| passwords.check(attempt("me"), guess, &[&hash]).await;
        let all = futures_util::future::join_all(failed_logins.iter().map(check)).await;
        assert!(all.iter().all(|it| *it == Ok(false)));
        let checked = passwords.cached.lock().len();
        let concurrency = std::thread::available_parallelism().map_or(1, usize::from);
        assert!(
            (MAX_FAILED_LOGINS.0..=MAX_FAILED_LOGINS.0 + concurrency).contains(&checked),
            "{checked}"
        );
    }

    #[tokio::test]
    async fn check_is_rejected_when_queue_is_full() {
        let passwords = Passwords::new(Counter::default());
        let crowd = passwords
            .queue_slots
            .try_acquire_many(u32::try_from(MAX_QUEUED_CHECKS).unwrap())
            .unwrap();
        assert_eq!(passwords.check(attempt("me"), "wrong", &[]).await, Err(AuthUnavailable));
        drop(crowd);
        assert_eq!(passwords.check(attempt("me"), "wrong", &[]).await, Ok(false));
    }

    /// Hashes imported from other programs can have any of these bcrypt version prefixes.
    #[tokio::test]
    async fn check_accepts_all_bcrypt_versions() {
        // The hash of Nacos's default password.
        let hash = "$2a$10$EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
        let passwords = Passwords::new(Counter::default());
        for version in ["$2a$", "$2b$", "$2y$"] {
            let hash = hash.replacen("$2a$", version, 1);
            assert_eq!(passwords.check(attempt("nacos"), "nacos", &[&hash]).await, Ok(true));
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

    #[tokio::test(start_paused = true)]
    async fn repeated_failures_block_name_and_address() {
        let passwords = Passwords::new(Counter::default());
        let there = IpAddr::from([10, 0, 0, 1]);
        for guess in 0..MAX_FAILED_LOGINS.0 {
            passwords.record_failure("me", LOCALHOST, [u8::try_from(guess).unwrap(); 32]);
        }
        // Repeating the same wrong password counts once.
        (0..100).for_each(|_| passwords.record_failure("other", there, [1; 32]));
        let too_much = |name, from| passwords.is_blocked(name, from);
        assert!(
            too_much("me", LOCALHOST) && !too_much("me", there) && !too_much("other", LOCALHOST)
        );
        assert!(!too_much("other", there));
        tokio::time::advance(FAILED_LOGIN_WINDOW).await;
        assert!(!too_much("me", LOCALHOST));
    }
}
