//! Fuzzes the HTTP/2 frames that a client sends to the gRPC port after the preface.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::http2(bytes));
