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

use crate::sockets::network;

/// The bcrypt cost that Nacos uses, so that hashes are interchangeable.
const COST: u32 = 10;
/// Accepted costs of imported hashes. Each step doubles the time of a check, which delays other
/// logins.
const COSTS: RangeInclusive<u32> = 4..=12;
/// bcrypt ignores any further bytes of a password.
pub(crate) const LONGEST_BYTES: usize = 72;
/// Maximum number of queued checks.
const WAITING: usize = 1000;
/// Maximum number of cached results, and of tracked failure counts.
const REMEMBERED: usize = 100_000;
const RIGHT_FOR: Duration = Duration::from_hours(1);
const WRONG_FOR: Duration = Duration::from_mins(1);
/// Maximum number of distinct wrong passwords from one address: for one user name, and in total.
const GUESSES: (usize, usize) = (10, 100);
/// The window in which wrong passwords are counted.
const GUESSES_FOR: Duration = Duration::from_mins(10);
/// A dummy hash, so that an unknown user takes as long to reject as a known one.
const NOBODY: &str = "$2a$10$7EqJtq98hPqEX7fNZaFWoOhi5uJcGqGkQhUYgkVjaZQNiWf4dkW1W";

/// Authentication is temporarily unavailable: too many password checks are queued, or the identity
/// provider did not respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Busy;

impl fmt::Display for Busy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "authentication is temporarily unavailable: too many password checks are queued, or \
             the identity provider is not responding; try again later",
        )
    }
}

/// Returns whether a string is a bcrypt hash with an accepted cost.
pub(crate) fn is_hash(text: &str) -> bool {
    let rest = ["$2a$", "$2b$", "$2y$"].iter().find_map(|version| text.strip_prefix(version));
    let parts = rest.and_then(|rest| rest.split_once('$'));
    parts.is_some_and(|(cost, rest)| {
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"./".contains(&byte);
        let is_cost = cost.len() == 2 && cost.parse().is_ok_and(|cost| COSTS.contains(&cost));
        is_cost && rest.len() == 53 && rest.bytes().all(is_letter)
    })
}

/// An HMAC of a user name, password and hash. It serves as a cache key, so that no password stays
/// in memory.
pub(super) type Tag = [u8; 32];

/// A client address and the user name that it tries. `None` stands for all names.
type Guesser = (IpAddr, Option<Box<str>>);

/// The wrong passwords of one [`Guesser`], and the time of the first.
#[derive(Debug)]
struct Guesses {
    since: Instant,
    tags: HashSet<Tag>,
}

/// The password verifier, with its result cache and failed-login limits.
pub(super) struct Passwords {
    key: hmac::Key,
    remembered: Mutex<HashMap<Tag, (Instant, bool)>>,
    guesses: Mutex<HashMap<Guesser, Guesses>>,
    turns: Arc<Semaphore>,
    waiting: Semaphore,
    checks: Counter,
}

impl Passwords {
    /// Creates a verifier. `checks` counts the bcrypt verifications.
    pub(super) fn new(checks: Counter) -> Self {
        let mut key = [0; 32];
        // Without a random key the tags would be predictable, so no check gets a permit.
        let is_random = rand::fill(&mut key).is_ok();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            remembered: Mutex::default(),
            guesses: Mutex::default(),
            turns: Arc::new(Semaphore::new(if is_random { (processors / 2).max(1) } else { 0 })),
            waiting: Semaphore::new(WAITING),
            checks,
        }
    }

    pub(super) fn tag(&self, name: &str, password: &str, hash: &str) -> Tag {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [name, password, hash] {
            context.update(&part.len().to_be_bytes());
            context.update(part.as_bytes());
        }
        context.sign().as_ref().try_into().unwrap_or_default()
    }

    /// Returns the cached result of a password check.
    pub(super) fn remembered(&self, name: &str, password: &str, hash: &str) -> Option<bool> {
        let tag = self.tag(name, password, hash);
        let (until, is_right) = *self.remembered.lock().get(&tag)?;
        (Instant::now() < until).then_some(is_right)
    }

    /// Returns whether a password matches one of `hashes`, which is empty for an unknown user.
    ///
    /// # Errors
    /// [`Busy`].
    pub(super) async fn check(
        &self,
        (name, from): (&str, IpAddr),
        password: &str,
        hashes: &[&str],
    ) -> Result<bool, Busy> {
        if password.is_empty() {
            return Ok(false);
        }
        let hashes = if hashes.is_empty() { &[NOBODY] } else { hashes };
        for hash in hashes {
            match self.check_one((name, from), password, hash).await? {
                Some(true) => return Ok(true),
                Some(false) => {}
                None => {
                    sleep(Duration::from_secs(1)).await;
                    return Ok(false);
                }
            }
        }
        // Count one failure, however many passwords the user has.
        self.note_guess(name, from, self.tag(name, password, ""));
        Ok(false)
    }

    /// Checks one hash. Returns `None` if the check was skipped after too many failed logins.
    async fn check_one(
        &self,
        (name, from): (&str, IpAddr),
        password: &str,
        hash: &str,
    ) -> Result<Option<bool>, Busy> {
        let known = || match self.remembered(name, password, hash) {
            None if self.guesses_too_much(name, from) => Some(None),
            None => None,
            known => Some(known),
        };
        if let Some(known) = known() {
            return Ok(known);
        }
        let turn = self.turn().await?;
        // Requests ahead in the queue may have cached this result or reached the failure limit.
        if let Some(known) = known() {
            return Ok(known);
        }
        self.checks.inc();
        let (text, hashed) = (password.to_owned(), hash.to_owned());
        let is_right =
            compute(turn, move || bcrypt::verify(text, &hashed).unwrap_or(false)).await?;
        let until = Instant::now() + if is_right { RIGHT_FOR } else { WRONG_FOR };
        let mut remembered = self.remembered.lock();
        if remembered.len() >= REMEMBERED {
            remembered.clear();
        }
        remembered.insert(self.tag(name, password, hash), (until, is_right));
        Ok(Some(is_right))
    }

    /// Hashes a new password.
    ///
    /// # Errors
    /// [`Busy`].
    pub(super) async fn hash(&self, password: &str) -> Result<String, Busy> {
        let text = password.to_owned();
        let hashed = compute(self.turn().await?, move || {
            let parts = bcrypt::hash_with_result(text, COST).ok()?;
            Some(parts.format_for_version(bcrypt::Version::TwoA))
        });
        hashed.await?.ok_or(Busy)
    }

    /// Waits for a permit to run bcrypt, or fails if the queue is full.
    async fn turn(&self) -> Result<OwnedSemaphorePermit, Busy> {
        let _waits = self.waiting.try_acquire().map_err(|_| Busy)?;
        Arc::clone(&self.turns).acquire_owned().await.map_err(|_| Busy)
    }

    pub(super) fn guesses_too_much(&self, name: &str, from: IpAddr) -> bool {
        let guesses = self.guesses.lock();
        let (of_name, of_all) = GUESSES;
        [(Some(name.into()), of_name), (None, of_all)].into_iter().any(|(name, most)| {
            let held = guesses.get(&(network(from), name));
            held.is_some_and(|it| it.since.elapsed() < GUESSES_FOR && it.tags.len() >= most)
        })
    }

    pub(super) fn note_guess(&self, name: &str, from: IpAddr, tag: Tag) {
        let mut guesses = self.guesses.lock();
        if guesses.len() >= REMEMBERED {
            guesses.retain(|_, held| held.since.elapsed() < GUESSES_FOR);
        }
        if guesses.len() >= REMEMBERED {
            guesses.clear();
        }
        for (name, most) in [(Some(name.into()), GUESSES.0), (None, GUESSES.1)] {
            let now = || Guesses { since: Instant::now(), tags: HashSet::new() };
            let held = guesses.entry((network(from), name)).or_insert_with(now);
            if held.since.elapsed() >= GUESSES_FOR {
                *held = now();
            }
            // Do not log the user name: it may be a password typed into the wrong field.
            if held.tags.insert(tag) && held.tags.len() == most {
                tracing::warn!(
                    %from,
                    window = ?GUESSES_FOR,
                    "too many failed logins; blocking further password attempts from this address"
                );
            }
        }
    }
}

async fn compute<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Busy> {
    let done = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    done.await.map_err(|_| Busy)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[tokio::test]
    async fn what_was_checked_is_remembered() {
        let passwords = Passwords::new(Counter::default());
        let hash = passwords.hash("right").await.unwrap();
        assert!(hash.starts_with("$2a$10$") && hash.len() == 60, "{hash}");
        let check =
            async |password, hashes: &[&str]| passwords.check(("me", HERE), password, hashes).await;
        assert_eq!(passwords.remembered("me", "right", &hash), None);
        assert_eq!(check("right", &[&hash]).await, Ok(true));
        assert_eq!(check("wrong", &[&hash]).await, Ok(false));
        assert_eq!(check("", &[&hash]).await, Ok(false));
        assert_eq!(check("right", &[]).await, Ok(false), "unknown user");
        assert_eq!(passwords.remembered("me", "right", &hash), Some(true));
        assert_eq!(passwords.remembered("me", "wrong", &hash), Some(false));
        assert_eq!(passwords.remembered("other", "right", &hash), None);
    }

    /// Two passwords are valid during a rotation.
    #[tokio::test]
    async fn a_right_password_is_no_guess() {
        let passwords = Passwords::new(Counter::default());
        let (old, new) =
            (passwords.hash("old").await.unwrap(), passwords.hash("new").await.unwrap());
        let hashes = [&*old, &*new];
        assert_eq!(passwords.check(("me", HERE), "new", &hashes).await, Ok(true));
        assert!(passwords.guesses.lock().is_empty());
        assert_eq!(passwords.check(("me", HERE), "other", &hashes).await, Ok(false));
        let counts: Vec<_> = passwords.guesses.lock().values().map(|it| it.tags.len()).collect();
        assert_eq!(counts, [1, 1], "one count per user name and one per address");
    }

    #[tokio::test]
    async fn guesses_that_come_together_are_not_all_checked() {
        let passwords = Passwords::new(Counter::default());
        let hash = passwords.hash("right").await.unwrap();
        let guesses: Vec<_> = (0..40).map(|guess| guess.to_string()).collect();
        tokio::time::pause();
        let check = async |guess: &String| passwords.check(("me", HERE), guess, &[&hash]).await;
        let all = futures_util::future::join_all(guesses.iter().map(check)).await;
        assert!(all.iter().all(|it| *it == Ok(false)));
        let checked = passwords.remembered.lock().len();
        let at_once = std::thread::available_parallelism().map_or(1, usize::from);
        assert!((GUESSES.0..=GUESSES.0 + at_once).contains(&checked), "{checked}");
    }

    #[tokio::test]
    async fn one_more_than_may_wait_is_sent_away() {
        let passwords = Passwords::new(Counter::default());
        let crowd = passwords.waiting.try_acquire_many(u32::try_from(WAITING).unwrap()).unwrap();
        assert_eq!(passwords.check(("me", HERE), "wrong", &[]).await, Err(Busy));
        drop(crowd);
        assert_eq!(passwords.check(("me", HERE), "wrong", &[]).await, Ok(false));
    }

    /// Other programs use different bcrypt version prefixes.
    #[tokio::test]
    async fn hashes_of_others_are_taken() {
        // The hash of Nacos's default password.
        let hash = "$2a$10$EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
        let passwords = Passwords::new(Counter::default());
        for version in ["$2a$", "$2b$", "$2y$"] {
            let hash = hash.replacen("$2a$", version, 1);
            assert_eq!(passwords.check(("nacos", HERE), "nacos", &[&hash]).await, Ok(true));
        }
    }

    #[test]
    fn hashes_of_others_are_bounded() {
        let rest = "EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
        for (head, want) in [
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
            assert_eq!(is_hash(&format!("{head}{rest}")), want, "{head}");
        }
        let letter = format!("$2a$10${}", rest.replacen("EuW", "ä.", 1));
        for wrong in ["******", "$2a$10$", &format!("$2a$10${rest}u"), &letter] {
            assert!(!is_hash(wrong), "{wrong}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_guesses_is_answered_without_a_check() {
        let passwords = Passwords::new(Counter::default());
        let there = IpAddr::from([10, 0, 0, 1]);
        for guess in 0..GUESSES.0 {
            passwords.note_guess("me", HERE, [u8::try_from(guess).unwrap(); 32]);
        }
        // Repeating the same wrong password counts once.
        (0..100).for_each(|_| passwords.note_guess("other", there, [1; 32]));
        let too_much = |name, from| passwords.guesses_too_much(name, from);
        assert!(too_much("me", HERE) && !too_much("me", there) && !too_much("other", HERE));
        assert!(!too_much("other", there));
        tokio::time::advance(GUESSES_FOR).await;
        assert!(!too_much("me", HERE));
    }
}
