//! Fuzzes the parser for the JSON exports of Apollo, Consul and etcd.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/cli/config/import_formats/json.rs"]
mod json;

fuzz_target!(|bytes: &[u8]| json::fuzz(bytes));
