//! Per-node request rate limits for users and client addresses.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::access::Caller;
use crate::sockets::network;

/// The error message for a rate-limited request.
pub(crate) const OVER_RATE: &str =
    "rate limit exceeded: too many requests per second, try again later";

/// Maximum number of callers tracked in one second. A node serves fewer requests than that.
const CALLERS: usize = 100_000;
const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Window {
    begun: Instant,
    /// Counts by keyed hash, so that a caller cannot choose to collide with another.
    counts: HashMap<u64, usize>,
}

/// A rate limiter with a fixed one-second window.
#[derive(Debug)]
pub(crate) struct Rate {
    /// Maximum requests per caller and second. `None` is unlimited.
    most: Option<usize>,
    hasher: RandomState,
    window: Mutex<Window>,
}

impl Rate {
    pub(crate) fn new(most: Option<usize>) -> Self {
        let window = Window { begun: Instant::now(), counts: HashMap::new() };
        Self { most, hasher: RandomState::new(), window: Mutex::new(window) }
    }

    /// Counts a request. Returns false if it exceeds the limit.
    pub(crate) fn admits(&self, caller: &(impl Hash + ?Sized)) -> bool {
        let Some(most) = self.most else { return true };
        let caller = self.hasher.hash_one(caller);
        let now = Instant::now();
        let mut window = self.window.lock();
        if now.duration_since(window.begun) >= SECOND {
            *window = Window { begun: now, counts: HashMap::new() };
        }
        if window.counts.len() >= CALLERS && !window.counts.contains_key(&caller) {
            return true;
        }
        let count = window.counts.entry(caller).or_default();
        *count = count.saturating_add(1);
        *count <= most
    }
}

/// The per-user and per-address rate limiters.
#[derive(Debug)]
pub(crate) struct Rates {
    users: Rate,
    addresses: Rate,
}

impl Rates {
    pub(crate) fn new(per_user: Option<usize>, per_address: Option<usize>) -> Self {
        Self { users: Rate::new(per_user), addresses: Rate::new(per_address) }
    }

    /// Counts an authenticated user's request. Returns false if it exceeds the limit.
    #[inline]
    pub(crate) fn admits_user(&self, caller: &Caller) -> bool {
        caller.user().is_none_or(|user| self.users.admits(user))
    }

    /// Counts a request from an address. Returns false if it exceeds the limit.
    pub(crate) fn admits_address(&self, address: IpAddr) -> bool {
        self.addresses.admits(&network(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_caller_has_so_many_a_second() {
        let rate = Rate::new(Some(2));
        let of = |caller: &str| [rate.admits(caller), rate.admits(caller), rate.admits(caller)];
        assert_eq!([of("a"), of("b")], [[true, true, false]; 2]);
        tokio::time::advance(SECOND / 2).await;
        assert!(!rate.admits("a"));
        tokio::time::advance(SECOND / 2).await;
        assert_eq!(of("a"), [true, true, false]);
        let any = Rate::new(None);
        assert!((0..9999).all(|_| any.admits("a")) && any.window.lock().counts.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_counted_is_bounded() {
        let rate = Rate::new(Some(1));
        assert!((0..CALLERS + 9).all(|caller| rate.admits(&caller)));
        assert_eq!(rate.window.lock().counts.len(), CALLERS);
        assert!(!rate.admits(&0_usize), "a tracked caller is still limited");
    }

    #[test]
    fn a_network_of_ipv6_is_one_address() {
        let rates = Rates::new(None, Some(1));
        let admits = |text: &str| rates.admits_address(text.parse().unwrap());
        let seen =
            ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "2001:db8::1", "2001:db8::2:1", "::1"]
                .map(admits);
        assert_eq!(seen, [true, false, true, true, false, true]);
    }
}
