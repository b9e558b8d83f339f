//! Cache of sessions and user permissions. Any change to users, roles or tokens clears it.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use crate::auth::Session;
use crate::auth::permissions::PermissionSet;

/// The session cache is cleared when one of its maps reaches this number of entries.
const MAX_ENTRIES: usize = 100_000;
/// The session cache is cleared when its keys and credentials reach this total size.
const MAX_BYTES: usize = 64 << 20;

/// The key of a cached session.
#[derive(Clone, Copy)]
pub(in crate::auth) enum SessionKey<'a> {
    /// A token that a client sent.
    Token(&'a str),
    /// A cache key that the server built, for a session that is not looked up by a client's token.
    Internal(&'a str),
}

/// The cached sessions and permissions.
#[derive(Default)]
pub(in crate::auth) struct SessionCache {
    /// The [`quorate_core::store::Store::auth_generation`] value that the cache is valid for.
    pub(in crate::auth) version: u64,
    /// Sessions by client token.
    tokens: HashMap<Box<str>, Arc<Session>, BuildHasherDefault<SuffixHasher>>,
    /// Sessions by a key that the server built. They have their own map so that a client cannot
    /// obtain one by sending that key as its token.
    others: HashMap<Box<str>, Arc<Session>>,
    /// Permissions by user name.
    pub(in crate::auth) permissions: HashMap<Box<str>, Arc<PermissionSet>>,
    /// Size of the cached keys and credentials. An OIDC token takes several KiB.
    bytes: usize,
}

impl SessionCache {
    /// Clears the cache if the access records have changed or the cache is full.
    pub(in crate::auth) fn clear_if_stale(&mut self, version: u64) {
        let entries = self.tokens.len().max(self.others.len()).max(self.permissions.len());
        if self.version != version || entries >= MAX_ENTRIES || self.bytes >= MAX_BYTES {
            *self = Self { version, ..Self::default() };
        }
    }

    pub(in crate::auth) fn session(&self, key: SessionKey<'_>) -> Option<&Arc<Session>> {
        match key {
            SessionKey::Token(token) => self.tokens.get(token),
            SessionKey::Internal(name) => self.others.get(name),
        }
    }

    pub(in crate::auth) fn insert(&mut self, key: SessionKey<'_>, session: Arc<Session>) {
        let (SessionKey::Token(text) | SessionKey::Internal(text)) = key;
        self.bytes += text.len() + session.credential.len();
        match key {
            SessionKey::Token(token) => self.tokens.insert(token.into(), session),
            SessionKey::Internal(name) => self.others.insert(name.into(), session),
        };
    }
}

/// Hashes only the last 16 bytes of a token, because hashing all of it would take longer than the
/// rest of a read's authorization. Clients cannot force collisions: those bytes are random or part
/// of a signature, and only valid tokens are cached.
#[derive(Debug, Default)]
pub(in crate::auth) struct SuffixHasher(u64);

impl Hasher for SuffixHasher {
    fn write(&mut self, key: &[u8]) {
        let end = key
            .iter()
            .rev()
            .take(16)
            .fold(0, |all: u64, byte| all.rotate_left(5) ^ u64::from(*byte));
        self.0 = end.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// Ignores the `0xff` byte that `Hash for str` writes after the string's bytes.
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
    fn suffix_hasher_spreads_tokens() {
        let hasher = BuildHasherDefault::<SuffixHasher>::default();
        let hashes = (0..10_000_u64).map(|number| {
            let md5 = quorate_core::content::Md5::compute(&number.to_be_bytes());
            hasher.hash_one(format!("always.the.same.{md5}").as_str())
        });
        // `HashMap` uses the low bits and the top seven bits of a hash.
        let mut low = vec![0; 1024];
        let mut high = vec![0; 128];
        for hash in hashes {
            low[usize::try_from(hash % 1024).unwrap()] += 1;
            high[usize::try_from(hash >> 57).unwrap()] += 1;
        }
        assert!(low.iter().all(|count| (1..40).contains(count)), "{low:?}");
        assert!(high.iter().all(|count| (30..150).contains(count)), "{high:?}");
    }
}
