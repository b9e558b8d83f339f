//! Fuzzes the reader for ZIP archives and their metadata.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::archive(bytes));
