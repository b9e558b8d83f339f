//! The protocol servers. A handler parses a request, calls [`crate::domain`] and formats the result.
//!
//! - [`http`], [`grpc`], [`dns`]: one module for each protocol.
//! - [`state`]: the state that all handlers share.
//! - [`client_connections`]: shares the connection limit among namespaces and users.
//! - [`host_filter`]: rejects the requests of web pages that use DNS rebinding.
//! - [`http_failover`]: moves HTTP clients away from a stale node.
//! - [`native_types`]: the JSON bodies that the server shares with the CLI.
//! - [`params`], [`rate_limit`]: parameter checks and rate limits.

mod client_connections;
pub(crate) mod dns;
pub(crate) mod grpc;
pub(crate) mod host_filter;
pub(crate) mod http;
pub(crate) mod http_failover;
pub mod native_types;
pub mod params;
mod rate_limit;
pub(crate) mod state;
