//! Fuzzes the parser for label expressions.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate_core::model::label_expression::fuzz_expression(bytes));
