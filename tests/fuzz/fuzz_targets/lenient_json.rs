//! Fuzzes the parser for the JSON fields of gRPC requests.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/lenient_json.rs"]
mod lenient_json;

fuzz_target!(|bytes: &[u8]| lenient_json::fuzz(bytes));
