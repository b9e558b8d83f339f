//! Quorate's data model and state machine, the ephemeral instance registry, and change
//! notification.
//!
//! This crate does not depend on Raft, HTTP, gRPC or sockets. [`store::Store::apply`] is a pure
//! function of the state, revision, command and leader's timestamp, so every replica computes the
//! same state and state hash.
//!
//! - [`key`], [`content`], [`ip`], [`time`], [`model`]: identifiers, timestamps and the replicated
//!   data model.
//! - [`command`], [`codec`]: Raft commands and their encoding.
//! - [`store`]: the in-memory state, its on-disk copy and snapshot files.
//! - [`naming`]: ephemeral service instances, replicated without Raft.
//! - [`watch`], [`long_poll`], [`subscribe`]: the listener index, long polls and gRPC subscribers.
//! - [`capacity`]: the rule by which namespaces share a bounded resource.
//! - [`eviction`]: the order in which namespaces lose old records.
//! - [`encryption`]: the interface to encryption at rest.
//! - [`shell`]: quoting for the commands that messages suggest.
//! - [`file_io`], [`failpoint`]: file I/O helpers and test failpoints.

pub mod capacity;
pub mod codec;
pub mod command;
pub mod content;
pub mod encryption;
pub mod eviction;
pub mod failpoint;
pub mod file_io;
pub mod ip;
pub mod key;
pub mod long_poll;
pub mod model;
pub mod naming;
mod proposal;
mod proto;
pub mod shell;
pub mod store;
pub mod subscribe;
pub mod time;
pub mod watch;
