//! Per-connection cache of the last authenticated caller. A busy client sends the same token with
//! every request, so the token is looked up only once a second and whenever permissions change. A
//! cache entry is valid until the end of the current second, and credentials expire on whole
//! seconds, so an entry never outlives its credential.

use std::net::IpAddr;

use parking_lot::Mutex;
use subtle::ConstantTimeEq;

use crate::auth::{Auth, Caller, Credentials, RequestOrigin};
use crate::platform::clock;

/// Maximum combined size of a token and client name that a connection caches. OIDC tokens are
/// larger and are not cached.
const MAX_CACHED_BYTES: usize = 512;

/// The last token used on a connection, and its caller.
#[derive(Default)]
pub(crate) struct LastCaller(Mutex<Option<Box<TokenUse>>>);

impl std::fmt::Debug for LastCaller {
    /// Omits the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LastCaller")
    }
}

/// The permissions version and the second in which a caller was cached. The cache entry is valid
/// while both are unchanged. Both are read before authentication.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct CacheEpoch {
    permissions_version: u64,
    unix_seconds: u64,
}

struct TokenUse {
    /// The token followed by the client name, in one allocation for cache locality.
    texts: Box<[u8]>,
    token_bytes: usize,
    address: IpAddr,
    application: Box<str>,
    time: CacheEpoch,
    caller: Caller,
}

impl TokenUse {
    fn new(token: &str, origin: RequestOrigin<'_>, time: CacheEpoch, caller: Caller) -> Self {
        let texts = [token.as_bytes(), origin.client.as_bytes()].concat().into();
        let address = origin.address;
        let application = origin.application.into();
        Self { texts, token_bytes: token.len(), address, application, time, caller }
    }

    #[inline]
    fn matches(&self, token: &str, origin: RequestOrigin<'_>) -> bool {
        let RequestOrigin { address, client, application, port: _, is_local: is_here } = origin;
        let (cached_token, cached_client) = self.texts.split_at(self.token_bytes);
        // Avoid `==` on an empty slice: its dangling pointer costs about 200 ns on some processors.
        let is_client = cached_client.len() == client.len()
            && (client.is_empty() || cached_client == client.as_bytes());
        !is_here
            && self.address == address
            && is_client
            && self.application.bytes().eq(application.bytes())
            && constant_time_eq(cached_token, token.as_bytes())
    }
}

/// Compares two tokens in constant time, sixteen bytes at a time.
#[inline]
fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    let (words, rest) = one.as_chunks();
    let (other_words, other_rest) = other.as_chunks();
    let is_equal =
        words.iter().zip(other_words).fold(rest.ct_eq(other_rest), |is_equal, (a, b)| {
            is_equal & u128::from_ne_bytes(*a).ct_eq(&u128::from_ne_bytes(*b))
        });
    one.len() == other.len() && is_equal.into()
}

impl Auth {
    /// Like [`Auth::authenticate_cached`], but reuses the caller in `last`, the connection's cache,
    /// if the token and origin are the same. They are compared for every request, because a proxy
    /// can send the requests of different callers on one connection.
    #[inline]
    pub(crate) fn authenticate_on_connection(
        &self,
        last: &LastCaller,
        credentials: &Credentials<'_>,
        origin: RequestOrigin<'_>,
    ) -> Option<Caller> {
        let Credentials::Token(token) = credentials else {
            return self.authenticate_cached(credentials, origin);
        };
        let time = CacheEpoch {
            permissions_version: self.permissions_version(),
            unix_seconds: clock::unix_ms() / 1000,
        };
        if let Some(last) = &*last.0.lock()
            && last.time == time
            && last.matches(token, origin)
        {
            return Some(last.caller.clone());
        }
        let caller = self.authenticate_cached(credentials, origin)?;
        // Do not cache the operator key, whose validity depends on whether each request is local.
        // Do not cache in observe mode either, because it records the denials of each request.
        let is_cacheable = !origin.is_local
            && caller.is_enforced()
            && caller.user().is_some()
            && token.len() + origin.client.len() + origin.application.len() <= MAX_CACHED_BYTES;
        let used = || TokenUse::new(token, origin, time, caller.clone());
        *last.0.lock() = is_cacheable.then(used).map(Box::new);
        Some(caller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_caller_requires_same_token_client_and_address() {
        let origin = RequestOrigin::new([127, 0, 0, 1].into(), "java");
        let token = "0123456789".repeat(4);
        let used = TokenUse::new(&token, origin, CacheEpoch::default(), Caller::unrestricted());
        assert!(used.matches(&token, origin));
        for at in 0..token.len() {
            let mut other = token.clone();
            other.replace_range(at..=at, "x");
            assert!(!used.matches(&other, origin), "{other}");
            other.clone_from(&token);
            other.truncate(at);
            assert!(!used.matches(&other, origin), "{other}");
        }
        // A shorter token with the same first 16 bytes and the same last 8 bytes must not match.
        assert!(!used.matches("012345678901234523456789", origin));
        assert!(!used.matches(&format!("{token}ja"), RequestOrigin { client: "va", ..origin }));
        for other in [
            RequestOrigin { client: "", ..origin },
            RequestOrigin { client: "jav!", ..origin },
            RequestOrigin { address: [127, 0, 0, 2].into(), ..origin },
            RequestOrigin { application: "shop", ..origin },
            RequestOrigin { is_local: true, ..origin },
        ] {
            assert!(!used.matches(&token, other), "{other:?}");
        }
    }
}
