//! Fuzzes the decoder for snapshot blocks.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate_core::store::snapshot::fuzz_block(bytes));
