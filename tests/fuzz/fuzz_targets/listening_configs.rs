//! Fuzzes the parser for the `Listening-Configs` parameter of a long poll.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::listening_configs(bytes));
