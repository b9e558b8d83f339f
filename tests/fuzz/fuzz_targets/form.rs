//! Fuzzes the parsers for query strings, URL-encoded forms and multipart forms.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::form(bytes));
