//! Fuzzes the parser for the JSON fields of gRPC requests.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::lenient_json(bytes));
