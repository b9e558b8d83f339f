//! Fuzzes the parsers for query strings, URL-encoded forms and multipart forms.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/codec/form.rs"]
mod form;

fuzz_target!(|bytes: &[u8]| form::fuzz_form(bytes));
