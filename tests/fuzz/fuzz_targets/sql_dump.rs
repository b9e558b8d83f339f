//! Fuzzes the parser for SQL dumps.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::sql_dump(bytes));
