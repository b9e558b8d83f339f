//! The limit on password guesses: ten different wrong passwords per user name and client address in
//! ten minutes.
//!
//! A password counts from the moment it arrives until it is found to be right. Cached passwords are
//! accepted without a wait, so a client learns that a guess is wrong from the wait alone, before the
//! check has finished and even if the check never runs.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use super::queue::folded_name;
use crate::platform::fd_limit::network;

const LOG_TARGET: &str = "quorate::auth::passwords";

/// The number of different wrong passwords at which a user name is blocked for a client address.
const MAX_GUESSES: usize = 10;
/// The time for which a wrong password counts.
const WINDOW: Duration = Duration::from_mins(10);
/// Maximum number of tracked pairs of a name and an address, and of names known to be accounts.
const MAX_TRACKED: usize = 50_000;

/// The explanation that a blocked client receives.
pub(crate) const LOGIN_BLOCKED: &str = "too many failed logins for this user name from this \
                                        address; wait up to 10 minutes, or reset the password";

/// The reason that a user name and password are rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoginRejected {
    /// The name or password is wrong, or the user is disabled.
    Invalid,
    /// The address has tried too many wrong passwords for the name, whether or not the user exists.
    Blocked,
}

/// The user name and client address of a login.
#[derive(Clone, Copy)]
pub(in crate::auth) struct LoginAttempt<'a> {
    pub(in crate::auth) name: &'a str,
    pub(in crate::auth) from: IpAddr,
    /// The hashes of the valid passwords, if the name is that of a local user.
    pub(in crate::auth) hashes: &'a [String],
}

/// A hash with a random key. It keeps passwords out of memory, also those typed as a user name.
type KeyedHash = u64;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct GuessSource {
    network: IpAddr,
    name: KeyedHash,
}

/// An exact user name and its valid passwords.
#[derive(Clone, Copy)]
struct AccountVersion {
    name: KeyedHash,
    hashes: KeyedHash,
}

struct Guess {
    password: KeyedHash,
    account: AccountVersion,
    first_tried: Instant,
    /// Whether a check has rejected the password.
    is_wrong: bool,
}

impl Guess {
    /// Returns whether the guess is recent, and the user's password has not changed since.
    fn counts_against(&self, current: AccountVersion) -> bool {
        let is_replaced =
            self.account.name == current.name && self.account.hashes != current.hashes;
        !is_replaced && self.is_recent()
    }

    fn is_recent(&self) -> bool {
        self.first_tried.elapsed() < WINDOW
    }
}

/// The passwords that count against one [`GuessSource`].
#[derive(Default)]
struct Guesses {
    list: Vec<Guess>,
    /// Whether the current block has been logged and counted.
    is_reported: bool,
}

#[derive(Default)]
struct GuessTable {
    sources: HashMap<GuessSource, Guesses>,
    /// The names that have a local password or have logged in.
    accounts: HashSet<KeyedHash>,
}

impl GuessTable {
    /// Makes room for another source. Guesses against accounts are evicted last, so that a flood of
    /// invented names does not lift a block.
    fn make_room(&mut self) {
        if self.sources.len() < MAX_TRACKED {
            return;
        }
        self.sources.retain(|_, guesses| guesses.list.iter().any(Guess::is_recent));
        // Free at least a tenth, so that a flood does not cause a scan per request.
        let target = MAX_TRACKED - MAX_TRACKED / 10;
        if self.sources.len() > target {
            self.sources.retain(|source, _| self.accounts.contains(&source.name));
        }
        if self.sources.len() > target {
            self.sources.clear();
        }
    }

    fn add_account(&mut self, name: KeyedHash) {
        if self.accounts.len() >= MAX_TRACKED {
            self.accounts.clear();
        }
        self.accounts.insert(name);
    }
}

/// The recent password guesses at this node.
pub(in crate::auth) struct LoginLimit {
    hasher: RandomState,
    /// Whether names that differ only in case or spaces share a count, as LDAP requires.
    folds_names: bool,
    table: Mutex<GuessTable>,
    blocks: Counter,
}

impl LoginLimit {
    /// Creates a limit. `blocks` counts the times that a name becomes blocked for an address.
    pub(in crate::auth) fn new(blocks: Counter, folds_names: bool) -> Self {
        Self { hasher: RandomState::new(), folds_names, table: Mutex::default(), blocks }
    }

    fn source(&self, attempt: LoginAttempt<'_>) -> GuessSource {
        let name = match self.folds_names {
            true => self.hasher.hash_one(folded_name(attempt.name)),
            false => self.hasher.hash_one(attempt.name),
        };
        GuessSource { network: network(attempt.from), name }
    }

    fn account(&self, attempt: LoginAttempt<'_>) -> AccountVersion {
        let name = self.hasher.hash_one(attempt.name);
        AccountVersion { name, hashes: self.hasher.hash_one(attempt.hashes) }
    }

    /// Counts a password as a guess. Returns `None` if the name is blocked for the address, in which
    /// case the password must not be compared with anything.
    pub(in crate::auth) fn admit(
        &self,
        attempt: LoginAttempt<'_>,
        password: &str,
    ) -> Option<Admitted<'_>> {
        let source = self.source(attempt);
        let account = self.account(attempt);
        let password = self.hasher.hash_one((attempt.name, password));
        let mut table = self.table.lock();
        table.make_room();
        if !attempt.hashes.is_empty() {
            table.add_account(source.name);
        }
        let guesses = table.sources.entry(source).or_default();
        guesses.list.retain(|guess| guess.counts_against(account));
        let is_full = guesses.list.len() >= MAX_GUESSES;
        match guesses.list.iter().find(|guess| guess.password == password) {
            // The last free guess may be the right password of a whole fleet.
            Some(guess) if !is_full || !guess.is_wrong => {}
            None if !is_full => {
                let first_tried = Instant::now();
                guesses.list.push(Guess { password, account, first_tried, is_wrong: false });
                guesses.is_reported = false;
            }
            _ => {
                self.report_block(guesses, attempt.from);
                return None;
            }
        }
        Some(Admitted { limit: self, source, from: attempt.from, password })
    }

    /// Returns whether a name is blocked for an address.
    pub(in crate::auth) fn is_blocked(&self, attempt: LoginAttempt<'_>) -> bool {
        let source = self.source(attempt);
        let account = self.account(attempt);
        self.table.lock().sources.get(&source).is_some_and(|guesses| {
            guesses.list.iter().filter(|it| it.counts_against(account)).count() >= MAX_GUESSES
        })
    }

    fn report_block(&self, guesses: &mut Guesses, from: IpAddr) {
        if !std::mem::replace(&mut guesses.is_reported, true) {
            self.blocks.inc();
            // Do not log the user name: it may be a password typed into the wrong field.
            tracing::warn!(
                target: LOG_TARGET,
                %from,
                window = ?WINDOW,
                "too many failed logins; blocking a user name for this address"
            );
        }
    }
}

/// A password that may be checked. It counts as a guess unless it is accepted.
#[must_use]
pub(in crate::auth) struct Admitted<'a> {
    limit: &'a LoginLimit,
    source: GuessSource,
    from: IpAddr,
    password: KeyedHash,
}

impl Admitted<'_> {
    /// Records the result of the password's check.
    pub(in crate::auth) fn finish(self, is_right: bool) {
        let mut table = self.limit.table.lock();
        if is_right {
            table.add_account(self.source.name);
        }
        let Some(guesses) = table.sources.get_mut(&self.source) else { return };
        if is_right {
            guesses.list.retain(|guess| guess.password != self.password);
        } else if let Some(guess) = guesses.list.iter_mut().find(|it| it.password == self.password)
        {
            guess.is_wrong = true;
        }
        if guesses.list.iter().filter(|guess| guess.is_wrong).count() >= MAX_GUESSES {
            self.limit.report_block(guesses, self.from);
        }
        if guesses.list.is_empty() {
            table.sources.remove(&self.source);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::time::advance;

    use super::*;

    const fn attempt<'a>(name: &'a str, hashes: &'a [String]) -> LoginAttempt<'a> {
        LoginAttempt { name, from: IpAddr::V4(Ipv4Addr::LOCALHOST), hashes }
    }

    fn fail(limit: &LoginLimit, attempt: LoginAttempt<'_>, guesses: std::ops::Range<usize>) {
        for guess in guesses {
            limit.admit(attempt, &guess.to_string()).unwrap().finish(false);
        }
    }

    #[test]
    fn block_applies_to_one_name_address_and_password() {
        let limit = LoginLimit::new(Counter::default(), true);
        let old = ["old".to_owned()];
        let new = ["new".to_owned()];
        let me = attempt("me", &old);
        fail(&limit, me, 0..MAX_GUESSES);
        assert_eq!(limit.blocks.get(), 1);
        // Another spelling neither lifts the block nor reveals a local user.
        for blocked in [me, attempt("ME", &[])] {
            assert!(limit.admit(blocked, "0").is_none() && limit.admit(blocked, "x").is_none());
        }
        let elsewhere = LoginAttempt { from: [10, 0, 0, 1].into(), ..me };
        for free in [attempt("other", &old), elsewhere, attempt("me", &new)] {
            assert!(!limit.is_blocked(free) && limit.admit(free, "x").is_some());
        }
        assert_eq!(limit.blocks.get(), 1);
    }

    #[test]
    fn spellings_are_other_names_without_ldap() {
        let limit = LoginLimit::new(Counter::default(), false);
        fail(&limit, attempt("alice", &[]), 0..MAX_GUESSES);
        assert!(!limit.is_blocked(attempt("Alice", &[])));
    }

    #[test]
    fn repeated_and_right_passwords_do_not_block() {
        let limit = LoginLimit::new(Counter::default(), true);
        let me = attempt("me", &[]);
        for _ in 0..100 {
            fail(&limit, me, 0..MAX_GUESSES - 1);
            let fleet: Vec<_> = (0..20).map(|_| limit.admit(me, "right").unwrap()).collect();
            fleet.into_iter().for_each(|admitted| admitted.finish(true));
        }
        assert!(!limit.is_blocked(me));
        assert_eq!(limit.blocks.get(), 0);
        // A login of the real user gives a guessing neighbor no further guesses.
        fail(&limit, me, MAX_GUESSES - 1..MAX_GUESSES);
        assert!(limit.is_blocked(me));
    }

    #[test]
    fn unfinished_checks_count() {
        let limit = LoginLimit::new(Counter::default(), true);
        let me = attempt("me", &[]);
        let admitted = (0..100).filter_map(|guess| limit.admit(me, &guess.to_string()));
        assert_eq!(admitted.count(), MAX_GUESSES);
        assert!(limit.admit(me, "right").is_none());
        assert_eq!(limit.blocks.get(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn each_guess_counts_for_ten_minutes() {
        let limit = LoginLimit::new(Counter::default(), true);
        let me = attempt("me", &[]);
        fail(&limit, me, 0..1);
        advance(WINDOW / 2).await;
        fail(&limit, me, 1..MAX_GUESSES);
        advance(WINDOW / 2).await;
        fail(&limit, me, 20..21);
        assert!(limit.admit(me, "x").is_none());
        assert_eq!(limit.blocks.get(), 2);
        advance(WINDOW / 2).await;
        assert!(!limit.is_blocked(me));
    }

    #[test]
    fn flood_of_names_neither_lifts_nor_causes_a_block() {
        let limit = LoginLimit::new(Counter::default(), true);
        let hashes = ["hash".to_owned()];
        let local = attempt("local", &hashes);
        let ldap = attempt("ldap", &[]);
        limit.admit(ldap, "right").unwrap().finish(true);
        fail(&limit, local, 0..MAX_GUESSES);
        fail(&limit, ldap, 0..MAX_GUESSES);
        for name in 0..=MAX_TRACKED {
            fail(&limit, attempt(&name.to_string(), &[]), 0..1);
        }
        assert!(limit.table.lock().sources.len() <= MAX_TRACKED);
        assert!(limit.is_blocked(local) && limit.is_blocked(ldap));
        fail(&limit, attempt("colleague", &hashes), 0..MAX_GUESSES);
    }
}
