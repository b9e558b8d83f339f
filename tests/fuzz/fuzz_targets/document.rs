//! Fuzzes reading and setting a key in each format.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::document(bytes));
