//! Fuzzes the parser for Java properties files.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/properties.rs"]
mod properties;

fuzz_target!(|bytes: &[u8]| properties::fuzz(bytes));
