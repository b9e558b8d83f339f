//! Seeded random number generator, so that a failing test can be reproduced.

use std::time::{SystemTime, UNIX_EPOCH};

/// A xorshift generator. The seed is printed and can be set with `QUORATE_SEED`.
#[derive(Debug)]
pub(crate) struct TestRng(u64);

impl TestRng {
    pub(crate) fn new(label: &str) -> Self {
        let seed = std::env::var("QUORATE_SEED").ok().and_then(|text| text.parse().ok());
        let seed = seed.unwrap_or_else(|| {
            let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().subsec_nanos();
            (u64::from(nanos) << 20) | u64::from(std::process::id())
        });
        println!("{label}: QUORATE_SEED={seed}");
        Self(seed.max(1))
    }

    /// Creates a generator from an explicit seed.
    pub(crate) fn from_seed(seed: u64) -> Self {
        Self(seed.max(1))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16
    }

    /// Returns a number below `bound`.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % u64::try_from(bound).unwrap()).unwrap()
    }

    /// Returns a random permutation of `0..count`.
    pub(crate) fn permutation(&mut self, count: usize) -> Vec<usize> {
        let mut permutation: Vec<usize> = (0..count).collect();
        for last in (1..count).rev() {
            permutation.swap(last, self.below(last + 1));
        }
        permutation
    }
}
