//! Fuzzes the masked view of configs, and the parsers that it uses.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::masked_view(bytes));
