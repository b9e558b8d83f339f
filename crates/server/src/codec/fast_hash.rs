//! A hash function for short strings on the read paths, where SipHash is a measurable cost.

use std::hash::{BuildHasher, Hasher, RandomState};

/// 2^64 divided by the golden ratio.
const MULTIPLIER: u128 = 0x9e37_79b9_7f4a_7c15;

/// Hashes eight bytes per multiplication. The default has a random seed, for hash tables.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FastHash(u64);

impl FastHash {
    /// Returns the same hashes after a restart. Clients can make them collide.
    pub(crate) const UNSEEDED: Self = Self(1);
}

impl Default for FastHash {
    fn default() -> Self {
        Self(RandomState::new().hash_one(0))
    }
}

impl BuildHasher for FastHash {
    type Hasher = Self;

    fn build_hasher(&self) -> Self {
        *self
    }
}

impl Hasher for FastHash {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        // The leading 1 keeps trailing zero bytes significant.
        self.write_u64(rest.iter().fold(1, |word, byte| (word << 8) | u64::from(*byte)));
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "folds the two halves of the product")]
    fn write_u64(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word).wrapping_mul(MULTIPLIER);
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
