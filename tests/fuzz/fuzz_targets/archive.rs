//! Fuzzes the reader for ZIP archives and their metadata.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/archive.rs"]
mod archive;

fuzz_target!(|bytes: &[u8]| archive::fuzz(bytes));
