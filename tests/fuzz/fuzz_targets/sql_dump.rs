//! Fuzzes the parser for SQL dumps.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/cli/sql_dump/sql.rs"]
mod sql;

fuzz_target!(|bytes: &[u8]| sql::fuzz(bytes));
