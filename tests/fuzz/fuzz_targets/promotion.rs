//! Fuzzes the comparison of two configs by key, and the edits of their text.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::promotion(bytes));
