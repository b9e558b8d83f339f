//! The generated messages and services of `peer.proto`.

#![expect(unreachable_pub, clippy::all, clippy::pedantic, reason = "generated from peer.proto")]
#![expect(clippy::allow_attributes, clippy::allow_attributes_without_reason, reason = "generated")]
#![allow(unfulfilled_lint_expectations, missing_docs, reason = "generated")]

tonic::include_proto!("quorate.peer");
