//! Per-connection cache of the last authenticated caller. A busy client sends the same token with
//! every request, so the token is looked up once a second and whenever permissions change.
//! Credentials expire on whole seconds, so the cache never extends one.

use std::net::IpAddr;

use parking_lot::Mutex;
use subtle::ConstantTimeEq;

use super::{Access, Caller, Credentials, Origin};
use crate::clock;

/// Maximum cached size of the token and client name. OIDC tokens are larger and are not cached.
const KEPT_BYTES: usize = 512;

/// The last token used on a connection, and its caller.
#[derive(Default)]
pub(crate) struct LastCaller(Mutex<Option<Box<TokenUse>>>);

impl std::fmt::Debug for LastCaller {
    /// Omits the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LastCaller")
    }
}

struct TokenUse {
    /// The token followed by the client name, in one allocation for cache locality.
    texts: Box<[u8]>,
    token_bytes: usize,
    address: IpAddr,
    /// [`Access::changes`] and the Unix time in seconds, both read before authentication.
    moment: (u64, u64),
    caller: Caller,
}

impl TokenUse {
    fn new(token: &str, origin: Origin<'_>, moment: (u64, u64), caller: Caller) -> Self {
        let texts = [token.as_bytes(), origin.client.as_bytes()].concat().into();
        Self { texts, token_bytes: token.len(), address: origin.address, moment, caller }
    }

    #[inline]
    fn is_of(&self, token: &str, origin: Origin<'_>) -> bool {
        let Origin { address, client, is_here } = origin;
        let (kept_token, kept_client) = self.texts.split_at(self.token_bytes);
        // Avoid `==` on an empty slice: its dangling pointer costs about 200 ns on some processors.
        let is_client = kept_client.len() == client.len()
            && (client.is_empty() || kept_client == client.as_bytes());
        !is_here && self.address == address && is_client && is_same(kept_token, token.as_bytes())
    }
}

/// Compares two tokens in constant time, sixteen bytes at a time.
#[inline]
fn is_same(one: &[u8], other: &[u8]) -> bool {
    let ((words, rest), (other_words, other_rest)) = (one.as_chunks(), other.as_chunks());
    let is_same = words.iter().zip(other_words).fold(rest.ct_eq(other_rest), |is_same, (a, b)| {
        is_same & u128::from_ne_bytes(*a).ct_eq(&u128::from_ne_bytes(*b))
    });
    one.len() == other.len() && is_same.into()
}

impl Access {
    /// Calls [`Access::caller_now`] through a connection's cache. Behind a proxy, consecutive
    /// requests can come from different callers.
    #[inline]
    pub(crate) fn caller_over(
        &self,
        last: &LastCaller,
        given: &Credentials<'_>,
        origin: Origin<'_>,
    ) -> Option<Caller> {
        let Credentials::Token(token) = given else { return self.caller_now(given, origin) };
        let moment = (self.changes(), clock::unix_ms() / 1000);
        if let Some(last) = &*last.0.lock()
            && last.moment == moment
            && last.is_of(token, origin)
        {
            return Some(last.caller.clone());
        }
        let caller = self.caller_now(given, origin)?;
        // The operator key depends on each request's origin, and observe mode records each request.
        let is_kept = !origin.is_here
            && caller.is_judged()
            && caller.user().is_some()
            && token.len() + origin.client.len() <= KEPT_BYTES;
        let used = || TokenUse::new(token, origin, moment, caller.clone());
        *last.0.lock() = is_kept.then(used).map(Box::new);
        Some(caller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_is_of_the_same_token_client_and_address_alone() {
        let origin = Origin { address: [127, 0, 0, 1].into(), client: "java", is_here: false };
        let token = "0123456789".repeat(4);
        let used = TokenUse::new(&token, origin, (0, 0), Caller::anybody());
        assert!(used.is_of(&token, origin));
        for at in 0..token.len() {
            let mut other = token.clone();
            other.replace_range(at..=at, "x");
            assert!(!used.is_of(&other, origin), "{other}");
            other.clone_from(&token);
            other.truncate(at);
            assert!(!used.is_of(&other, origin), "{other}");
        }
        // Same first 16 bytes and same remainder, but shorter.
        assert!(!used.is_of("012345678901234523456789", origin));
        assert!(!used.is_of(&format!("{token}ja"), Origin { client: "va", ..origin }));
        for other in [
            Origin { client: "", ..origin },
            Origin { client: "jav!", ..origin },
            Origin { address: [127, 0, 0, 2].into(), ..origin },
            Origin { is_here: true, ..origin },
        ] {
            assert!(!used.is_of(&token, other), "{other:?}");
        }
    }
}
