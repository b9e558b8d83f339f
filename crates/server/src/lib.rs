//! The Quorate server. Its public items serve the binary in `bin/quorate`, and can change in any
//! release.
//!
//! Each module imports only from those listed after it. `tests/tidy/layers.rs` checks this.
//!
//! - `daemon`: startup and shutdown of `quorate serve`.
//! - `api`: the HTTP, gRPC and DNS servers.
//! - `domain`: protocol-independent operations and their background tasks.
//! - `settings`: the node's flags, environment variables and settings file.
//! - `auth`: authentication and authorization.
//! - `audit`: the hash-chained audit log.
//! - `platform`: TLS, outbound HTTP, the clock and resource limits.
//! - `telemetry`: logging and metrics.
//! - `document`: the formats of config content.
//! - `codec`: parsers and formatters.

// A handler's future contains openraft's, and their nesting exceeds the default limit.
#![recursion_limit = "256"]
#![expect(missing_docs, reason = "only this package uses the public items")]

pub mod api;
pub mod audit;
pub mod auth;
pub mod codec;
pub mod daemon;
pub mod document;
pub mod domain;
pub mod platform;
#[cfg(test)]
mod released_formats;
pub mod settings;
mod telemetry;
#[doc(hidden)]
pub mod testing;
