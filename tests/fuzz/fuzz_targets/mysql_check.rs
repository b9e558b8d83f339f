//! Fuzzes the responses of a server to the MySQL health check.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::mysql_check(bytes));
