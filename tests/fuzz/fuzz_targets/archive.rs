//! Fuzzes the reader for ZIP archives and their metadata.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/archive.rs"]
mod archive;
#[allow(dead_code, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/bounded_json.rs"]
mod bounded_json;
#[allow(dead_code, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/yaml_cost.rs"]
mod yaml_cost;

fuzz_target!(|bytes: &[u8]| archive::fuzz(bytes));
