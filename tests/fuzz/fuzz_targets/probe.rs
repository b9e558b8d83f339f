//! Fuzzes the parser for the `Listening-Configs` parameter of a long poll.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/http/long_poll.rs"]
mod long_poll;
#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/text/pairs.rs"]
mod pairs;
/// Where the server has it.
mod text {
    pub(crate) use crate::pairs;
}

fuzz_target!(|bytes: &[u8]| long_poll::fuzz_probe(bytes));
