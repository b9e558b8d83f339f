//! Compares the HPACK decoder with an independent one, on the header blocks of one connection.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|blocks: Vec<&[u8]>| quorate::testing::fuzz::hpack(&blocks));
