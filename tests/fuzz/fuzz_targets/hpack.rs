//! Compares the HPACK decoder with an independent one, on the header blocks of one connection.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[allow(dead_code, reason = "the server uses the rest")]
#[path = "../../../crates/server/src/api/grpc/http2/hpack.rs"]
mod hpack;
#[path = "../../../crates/server/src/api/grpc/http2/hpack_comparison.rs"]
mod hpack_comparison;
#[path = "../../../crates/server/src/api/grpc/http2/huffman.rs"]
mod huffman;

fuzz_target!(|blocks: Vec<&[u8]>| {
    hpack_comparison::compare(&blocks.into_iter().map(<[u8]>::to_vec).collect::<Vec<_>>());
});
