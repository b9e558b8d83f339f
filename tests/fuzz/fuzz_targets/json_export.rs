//! Fuzzes the parser for the JSON exports of Apollo, Consul and etcd.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| quorate::testing::fuzz::json_export(bytes));
