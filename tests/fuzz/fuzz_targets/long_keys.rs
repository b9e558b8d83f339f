//! Fuzzes the time that matching a very long key takes.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::long_keys(bytes));
