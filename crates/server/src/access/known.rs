//! Cache of sessions and user permissions. Any change to the access records clears it.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use super::Session;
use super::rules::Rights;

/// Maximum number of entries in each map.
const KNOWN: usize = 100_000;
/// Maximum total size of the cached keys and credentials.
const KNOWN_BYTES: usize = 64 << 20;

/// The cached sessions and permissions.
#[derive(Default)]
pub(super) struct SessionCache {
    /// The [`quorate_core::store::Store::access_changes`] value that the cache is valid for.
    pub(super) at: u64,
    /// Sessions by client token.
    tokens: HashMap<Box<str>, Arc<Session>, BuildHasherDefault<ByEnd>>,
    /// Sessions by internal key. They are separate because a client can send any string as a token.
    others: HashMap<Box<str>, Arc<Session>>,
    /// Permissions by user name.
    pub(super) rights: HashMap<Box<str>, Arc<Rights>>,
    /// Size of the cached keys and credentials. An OIDC token takes several KiB.
    bytes: usize,
}

impl SessionCache {
    /// Clears the cache if the access records have changed or the cache is full.
    pub(super) fn renew(&mut self, at: u64) {
        let most = self.tokens.len().max(self.others.len()).max(self.rights.len());
        if self.at != at || most >= KNOWN || self.bytes >= KNOWN_BYTES {
            *self = Self { at, ..Self::default() };
        }
    }

    /// Looks up a session by token or internal key.
    pub(super) fn session(&self, (text, is_token): (&str, bool)) -> Option<&Arc<Session>> {
        if is_token { self.tokens.get(text) } else { self.others.get(text) }
    }

    pub(super) fn remember(&mut self, (text, is_token): (&str, bool), session: Arc<Session>) {
        self.bytes += text.len() + session.credential.len();
        if is_token {
            self.tokens.insert(text.into(), session);
        } else {
            self.others.insert(text.into(), session);
        }
    }
}

/// Hashes only the last 16 bytes of a token. Those are random or part of a signature, and only
/// valid tokens are cached, so clients cannot force collisions. Hashing the whole token would cost
/// more than the rest of a read's authorization.
#[derive(Debug, Default)]
pub(super) struct ByEnd(u64);

impl Hasher for ByEnd {
    fn write(&mut self, text: &[u8]) {
        let end = text
            .iter()
            .rev()
            .take(16)
            .fold(0, |all: u64, byte| all.rotate_left(5) ^ u64::from(*byte));
        self.0 = end.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// Ignores the terminator that `str` appends.
    fn write_u8(&mut self, _: u8) {}

    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault};

    use super::*;

    #[test]
    fn tokens_are_spread_by_their_ends() {
        let hasher = BuildHasherDefault::<ByEnd>::default();
        let hashes = (0..10_000_u64).map(|number| {
            let md5 = quorate_core::content::Md5::of(&number.to_be_bytes());
            hasher.hash_one(format!("always.the.same.{md5}").as_str())
        });
        // `HashMap` uses the low bits and the top seven bits of a hash.
        let (mut low, mut high) = (vec![0; 1024], vec![0; 128]);
        for hash in hashes {
            low[usize::try_from(hash % 1024).unwrap()] += 1;
            high[usize::try_from(hash >> 57).unwrap()] += 1;
        }
        assert!(low.iter().all(|count| (1..40).contains(count)), "{low:?}");
        assert!(high.iter().all(|count| (30..150).contains(count)), "{high:?}");
    }
}
