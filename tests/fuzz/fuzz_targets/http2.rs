//! Fuzzes the HTTP/2 frames that a client sends to the gRPC port after the preface.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/api/grpc/http2.rs"]
mod http2;
#[allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/api/grpc/status.rs"]
mod status;

fuzz_target!(|bytes: &[u8]| http2::fuzz(bytes));
