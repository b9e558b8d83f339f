//! Password hashing and verification. One bcrypt check takes at least 90 ms of CPU time, so results
//! are cached, concurrency is limited, and repeated failures from an address are rejected without a
//! check.

use std::collections::HashMap;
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

use super::login_queue::{LoginQueue, folded_name};
use crate::platform::fd_limit::network;

/// The bcrypt cost that Nacos uses, so that hashes are interchangeable.
const COST: u32 = 10;
/// The bcrypt costs that an imported hash may have. Each increment doubles the time of a check,
/// which delays other logins.
const COSTS: RangeInclusive<u32> = 4..=12;
/// Maximum length of a password, because bcrypt ignores any further bytes.
pub(crate) const MAX_PASSWORD_BYTES: usize = 72;
/// Maximum number of new passwords that wait to be hashed. Further ones get a retryable error.
const MAX_QUEUED_HASHES: usize = 1000;
/// Maximum number of cached results, and of tracked failure counts.
const MAX_CACHED: usize = 100_000;
const SUCCESS_TTL: Duration = Duration::from_hours(1);
const FAILURE_TTL: Duration = Duration::from_mins(1);
/// The number of distinct wrong passwords at which a user name is blocked for a client address.
const MAX_FAILURES: usize = 10;
/// The number of an address's wrong passwords, for all names, from which the strict limit applies to
/// each name. The address is never blocked as a whole, because teams share hosts and gateways.
const MAX_ADDRESS_FAILURES: usize = 100;
const STRICT_MAX_FAILURES: usize = 2;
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
    tags: HashMap<PasswordTag, AccountVersion>,
}

/// The tags of an exact user name and of its password hashes.
#[derive(Debug, Clone, Copy)]
struct AccountVersion {
    name: u64,
    hashes: u64,
}

impl AccountVersion {
    const fn is_replaced_by(self, other: Self) -> bool {
        self.name == other.name && self.hashes != other.hashes
    }
}

/// The password verifier, with its result cache and failed-login limits.
pub(super) struct Passwords {
    key: hmac::Key,
    cached: Mutex<HashMap<PasswordTag, (Instant, bool)>>,
    failed_logins: Mutex<HashMap<FailedLoginKey, FailedLogins>>,
    permits: Arc<Semaphore>,
    queue: LoginQueue,
    hash_slots: Semaphore,
    checks: Counter,
}

/// The user name and source address of a login. Failed logins are counted for each pair.
#[derive(Clone, Copy)]
pub(super) struct LoginAttempt<'a> {
    pub(super) name: &'a str,
    pub(super) from: IpAddr,
    /// The hashes of the valid passwords, if the name is that of a local user.
    pub(super) hashes: &'a [String],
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
        let concurrency = (processors / 2).max(1);
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            cached: Mutex::default(),
            failed_logins: Mutex::default(),
            permits: Arc::new(Semaphore::new(if is_random { concurrency } else { 0 })),
            queue: LoginQueue::new(concurrency),
            hash_slots: Semaphore::new(MAX_QUEUED_HASHES),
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

    /// Returns whether a password matches one of the attempt's hashes.
    ///
    /// # Errors
    /// [`AuthUnavailable`].
    pub(super) async fn check(
        &self,
        attempt: LoginAttempt<'_>,
        password: &str,
    ) -> Result<bool, AuthUnavailable> {
        if password.is_empty() {
            return Ok(false);
        }
        let LoginAttempt { name, from, hashes } = attempt;
        let dummy = [DUMMY_HASH.to_owned()];
        let hashes = if hashes.is_empty() { &dummy } else { hashes };
        let mut turn = None;
        // Requests ahead in the queue may cache the result or reach the failure limit, so look again
        // after the wait.
        loop {
            let results: Vec<_> = hashes.iter().map(|it| self.cached(name, password, it)).collect();
            if results.contains(&Some(true)) || !results.contains(&None) {
                return Ok(results.contains(&Some(true)));
            }
            if self.is_blocked(attempt) {
                drop(turn);
                sleep(Duration::from_secs(1)).await;
                return Ok(false);
            }
            if turn.is_some() {
                break;
            }
            turn = Some(self.queue.enter(name, from).await.ok_or(AuthUnavailable)?);
        }
        for hash in hashes {
            if self.verify(name, password, hash).await? {
                return Ok(true);
            }
        }
        // Count one failure, however many passwords the user has.
        self.record_failure(attempt, password);
        Ok(false)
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
        let (text, hashed) = (password.to_owned(), hash.to_owned());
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
    pub(super) async fn hash(&self, password: &str) -> Result<String, AuthUnavailable> {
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

    fn version(&self, attempt: LoginAttempt<'_>) -> AccountVersion {
        let [name, hashes] = [attempt.name, &attempt.hashes.concat()].map(|text| {
            self.tag(text, "", "").first_chunk().copied().map_or(0, u64::from_be_bytes)
        });
        AccountVersion { name, hashes }
    }

    /// Returns whether a name has failed too often at an address since its password last changed.
    pub(super) fn is_blocked(&self, attempt: LoginAttempt<'_>) -> bool {
        let (version, name) = (self.version(attempt), folded_name(attempt.name));
        let failed_logins = self.failed_logins.lock();
        let [of_name, of_address] = [Some(name), None].map(|name| {
            let failures = failed_logins.get(&(network(attempt.from), name));
            let recent = failures.filter(|it| it.since.elapsed() < FAILED_LOGIN_WINDOW);
            recent.map_or(0, |it| it.tags.values().filter(|it| !it.is_replaced_by(version)).count())
        });
        of_name
            >= if of_address < MAX_ADDRESS_FAILURES { MAX_FAILURES } else { STRICT_MAX_FAILURES }
    }

    pub(super) fn record_failure(&self, attempt: LoginAttempt<'_>, password: &str) {
        let LoginAttempt { name, from, .. } = attempt;
        let (version, tag, name) =
            (self.version(attempt), self.tag(name, password, ""), folded_name(name));
        let mut failed_logins = self.failed_logins.lock();
        if failed_logins.len() >= MAX_CACHED {
            failed_logins.retain(|_, failures| failures.since.elapsed() < FAILED_LOGIN_WINDOW);
        }
        if failed_logins.len() >= MAX_CACHED {
            failed_logins.clear();
        }
        for (name, max) in [(Some(name), MAX_FAILURES), (None, MAX_ADDRESS_FAILURES)] {
            let now = || FailedLogins { since: Instant::now(), tags: HashMap::new() };
            let failures = failed_logins.entry((network(from), name)).or_insert_with(now);
            if failures.since.elapsed() >= FAILED_LOGIN_WINDOW {
                *failures = now();
            }
            let tags = &mut failures.tags;
            tags.retain(|_, it| !it.is_replaced_by(version));
            // Do not log the user name: it may be a password typed into the wrong field.
            if tags.len() < max && tags.insert(tag, version).is_none() && tags.len() == max {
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
        let hashes = [old, new];
        assert_eq!(passwords.check(attempt("me", &hashes), "new").await, Ok(true));
        assert!(passwords.failed_logins.lock().is_empty());
        assert_eq!(passwords.check(attempt("me", &hashes), "other").await, Ok(false));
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
        let check = async |guess: &String| {
            passwords.check(attempt("me", std::slice::from_ref(&hash)), guess).await
        };
        let all = futures_util::future::join_all(failed_logins.iter().map(check)).await;
        assert!(all.iter().all(|it| *it == Ok(false)));
        assert_eq!(passwords.cached.lock().len(), MAX_FAILURES);
    }

    /// Hashes imported from other programs can have any of these bcrypt version prefixes.
    #[tokio::test]
    async fn check_accepts_all_bcrypt_versions() {
        // The hash of Nacos's default password.
        let hash = "$2a$10$EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
        let passwords = Passwords::new(Counter::default());
        for version in ["$2a$", "$2b$", "$2y$"] {
            let hash = hash.replacen("$2a$", version, 1);
            assert_eq!(passwords.check(attempt("nacos", &[hash]), "nacos").await, Ok(true));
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
    async fn block_ends_with_window_or_password_change() {
        let passwords = Passwords::new(Counter::default());
        let (old, new) = (["old".to_owned()], ["new".to_owned()]);
        let (me, other) = (attempt("me", &old), attempt("other", &[]));
        for guess in 0..MAX_FAILURES {
            passwords.record_failure(me, &guess.to_string());
            // Repeating the same wrong password counts once.
            passwords.record_failure(other, "same");
        }
        // Another spelling neither lifts the block nor reveals a local user.
        passwords.record_failure(attempt("ME", &[]), "x");
        assert!(passwords.is_blocked(me) && passwords.is_blocked(attempt("ME", &[])));
        for free in [other, attempt("me", &new), LoginAttempt { from: [10, 0, 0, 1].into(), ..me }]
        {
            assert!(!passwords.is_blocked(free));
        }
        tokio::time::advance(FAILED_LOGIN_WINDOW).await;
        assert!(!passwords.is_blocked(me));
    }

    #[test]
    fn failures_of_other_names_only_lower_the_limit() {
        let passwords = Passwords::new(Counter::default());
        (0..1000).for_each(|name| passwords.record_failure(attempt(&name.to_string(), &[]), "x"));
        for guess in ["a", "b"] {
            assert!(!passwords.is_blocked(attempt("pay", &[])));
            passwords.record_failure(attempt("pay", &[]), guess);
        }
        assert!(passwords.is_blocked(attempt("pay", &[])));
    }
}
