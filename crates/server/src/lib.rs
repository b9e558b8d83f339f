//! The Quorate server. Its public items serve the binary in `bin/quorate`, and can change in any
//! release. An item is public only if the binary uses it. Tests, benchmarks and fuzz targets reach
//! other items through `testing`.
//!
//! Each module imports only from those listed after it. `tests/tidy/layers.rs` checks this.
//!
//! - `daemon`: startup and shutdown of `quorate serve`.
//! - `api`: the HTTP, gRPC and DNS servers, and the JSON types shared with the CLI.
//! - `domain`: protocol-independent operations and their background tasks.
//! - `settings`: the node's flags, environment variables and settings file.
//! - `auth`: authentication and authorization.
//! - `audit`: the hash-chained audit log.
//! - `platform`: TLS, outbound HTTP, the clock and resource limits.
//! - `telemetry`: logging and metrics.
//! - `document`: the formats of config content.
//! - `codec`: parsers and formatters.
//!
//! # Lock order
//!
//! This order covers all three crates. Acquire locks in this order, and never hold two of the same
//! level:
//!
//! 1. The notification dispatcher; the DNS name cache (`api::dns::names`); the MCP name index.
//! 2. A gRPC connection's listened keys (`api::grpc::connection`).
//! 3. A shard of the watch index.
//! 4. The fuzzy watch patterns (`api::grpc::fuzzy_watch`).
//! 5. The poll slots; or the subscriber table, followed by a connection's outbox.
//! 6. A gRPC connection's registrations and subscriptions.
//! 7. A shard of the tracked instance lists (`domain::discovery::list_changes`).
//! 8. The service subscriptions; the serialized instance lists; the cached naming switches
//!    (`domain::discovery::state`).
//! 9. The instance registry (a read-write lock).
//! 10. The store (a read-write lock). Only the locks of the cluster clock and the change feed are
//!     acquired under it.
//! 11. Leaf locks, such as the log and disk queues, pending proposals, peer state, clocks, alarms
//!     and a connection's caller and history.
//!
//! Locks are held briefly and never across an await. The exceptions are the tokio mutexes that
//! serialize dispatching, membership changes, snapshots, backups and updates of the node identity,
//! and the semaphores that serialize access control changes and the AI registry's writes.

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
