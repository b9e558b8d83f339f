//! Fuzzes the parser for the `Listening-Configs` parameter of a long poll.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/form.rs"]
mod form;
#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/api/http/nacos/config/listening_configs.rs"]
mod listening_configs;
/// Mirrors the server's module path, `crate::codec::form`.
mod codec {
    pub(crate) use crate::form;
}

fuzz_target!(|bytes: &[u8]| listening_configs::fuzz_listening_configs(bytes));
