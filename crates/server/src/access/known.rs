//! What was found out of tokens and users, thrown away as a whole when rights change.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use super::Session;
use super::rules::Rights;

/// Tokens whose users are remembered.
const KNOWN: usize = 100_000;
/// Their bytes.
const KNOWN_BYTES: usize = 64 << 20;

/// See the module.
#[derive(Default)]
pub(super) struct SessionCache {
    /// [`quorate_core::store::Store::access_changes`] that this was made of.
    pub(super) at: u64,
    /// By tokens that were sent.
    tokens: HashMap<Box<str>, Arc<Session>, BuildHasherDefault<ByEnd>>,
    /// By names that are made here: apart, for anybody may send any text as a token.
    others: HashMap<Box<str>, Arc<Session>>,
    /// By user.
    pub(super) rights: HashMap<Box<str>, Arc<Rights>>,
    /// Bytes of tokens and what they say: those of issuers have some KiB.
    bytes: usize,
}

impl SessionCache {
    /// Forgets all when the rights have changed, or when it is too much.
    pub(super) fn renew(&mut self, at: u64) {
        let most = self.tokens.len().max(self.others.len()).max(self.rights.len());
        if self.at != at || most >= KNOWN || self.bytes >= KNOWN_BYTES {
            *self = Self { at, ..Self::default() };
        }
    }

    /// What a text stands for.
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

/// Finds tokens by their ends. Those are drawn or signed, and none is kept that was not found right: nobody can
/// choose many with the same. To hash all of them would cost a read more than all else that rights do.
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

    /// The same mark comes after every text.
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
        // Those are the parts of a hash by which a table looks.
        let (mut low, mut high) = (vec![0; 1024], vec![0; 128]);
        for hash in hashes {
            low[usize::try_from(hash % 1024).unwrap()] += 1;
            high[usize::try_from(hash >> 57).unwrap()] += 1;
        }
        assert!(low.iter().all(|count| (1..40).contains(count)), "{low:?}");
        assert!(high.iter().all(|count| (30..150).contains(count)), "{high:?}");
    }
}
