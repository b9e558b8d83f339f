//! Fuzzes the fast decoders of config and history rows, and compares them with prost.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate_core::codec::fuzz_row(bytes));
