//! Fuzzes the parser for the JSON fields of gRPC requests.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/text/fields.rs"]
mod fields;

fuzz_target!(|bytes: &[u8]| fields::fuzz(bytes));
