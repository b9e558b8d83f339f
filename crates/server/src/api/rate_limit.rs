//! Per-node request rate limits for users and client addresses.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::auth::Caller;
use crate::platform::fd_limit::network;

/// Returns the error message for a request that exceeds the limit of this setting.
pub(crate) fn rate_limit_message(setting: &str) -> String {
    format!("rate limit exceeded: too many requests per second ({setting}), try again later")
}

/// The names of the settings, for the diagnosis of a rejected client.
pub(crate) const ADDRESS_LIMIT: &str = "max_requests_per_address";
pub(crate) const USER_LIMIT: &str = "max_requests_per_user";

/// Maximum number of distinct callers that are counted in a one-second window. Further callers are
/// not limited. A node serves fewer requests per second than this, so it is not reached in
/// practice.
const MAX_CALLERS: usize = 100_000;
const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Window {
    started: Instant,
    /// Request counts by the hash of the caller. The hash function has a random key, so a caller
    /// cannot choose a name or address that shares another caller's count.
    counts: HashMap<u64, usize>,
}

/// A rate limiter with a fixed one-second window.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    /// Maximum requests per caller and second. `None` is unlimited.
    limit: Option<usize>,
    hasher: RandomState,
    window: Mutex<Window>,
}

impl RateLimiter {
    pub(crate) fn new(limit: Option<usize>) -> Self {
        let window = Window { started: Instant::now(), counts: HashMap::new() };
        Self { limit, hasher: RandomState::new(), window: Mutex::new(window) }
    }

    /// Counts a request. Returns false if it exceeds the limit.
    pub(crate) fn try_acquire(&self, caller: &(impl Hash + ?Sized)) -> bool {
        let Some(limit) = self.limit else { return true };
        let caller = self.hasher.hash_one(caller);
        let now = Instant::now();
        let mut window = self.window.lock();
        if now.duration_since(window.started) >= SECOND {
            *window = Window { started: now, counts: HashMap::new() };
        }
        if window.counts.len() >= MAX_CALLERS && !window.counts.contains_key(&caller) {
            return true;
        }
        let count = window.counts.entry(caller).or_default();
        *count = count.saturating_add(1);
        *count <= limit
    }
}

/// The per-user and per-address rate limiters.
#[derive(Debug)]
pub(crate) struct RateLimiters {
    users: RateLimiter,
    addresses: RateLimiter,
}

impl RateLimiters {
    pub(crate) fn new(per_user: Option<usize>, per_address: Option<usize>) -> Self {
        Self { users: RateLimiter::new(per_user), addresses: RateLimiter::new(per_address) }
    }

    /// Counts an authenticated user's request. Returns false if it exceeds the limit.
    #[inline]
    pub(crate) fn allows_user(&self, caller: &Caller) -> bool {
        caller.user().is_none_or(|user| self.users.try_acquire(user))
    }

    /// Counts a request from an address. Returns false if it exceeds the limit.
    pub(crate) fn allows_address(&self, address: IpAddr) -> bool {
        self.addresses.try_acquire(&network(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn limit_applies_per_caller_and_second() {
        let rate = RateLimiter::new(Some(2));
        let burst = |caller: &str| {
            [rate.try_acquire(caller), rate.try_acquire(caller), rate.try_acquire(caller)]
        };
        assert_eq!([burst("a"), burst("b")], [[true, true, false]; 2]);
        tokio::time::advance(SECOND / 2).await;
        assert!(!rate.try_acquire("a"));
        tokio::time::advance(SECOND / 2).await;
        assert_eq!(burst("a"), [true, true, false]);
        let any = RateLimiter::new(None);
        assert!((0..9999).all(|_| any.try_acquire("a")) && any.window.lock().counts.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn tracked_callers_are_bounded() {
        let rate = RateLimiter::new(Some(1));
        assert!((0..MAX_CALLERS + 9).all(|caller| rate.try_acquire(&caller)));
        assert_eq!(rate.window.lock().counts.len(), MAX_CALLERS);
        assert!(!rate.try_acquire(&0_usize), "a tracked caller is still limited");
    }

    #[test]
    fn ipv6_prefix_counts_as_one_address() {
        let rates = RateLimiters::new(None, Some(1));
        let try_acquire = |text: &str| rates.allows_address(text.parse().unwrap());
        let seen =
            ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "2001:db8::1", "2001:db8::2:1", "::1"]
                .map(try_acquire);
        assert_eq!(seen, [true, false, true, true, false, true]);
    }
}
