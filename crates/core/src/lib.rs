//! Quorate's data model and state machine, the ephemeral instance registry, and change
//! notification.
//!
//! This crate does not depend on Raft, HTTP, gRPC or sockets. [`store::Store::apply`] is a pure
//! function of the state, revision, command and leader's timestamp, so every replica computes the
//! same state and state hash.
//!
//! - [`key`], [`content`], [`time`], [`kind`]: identifiers, timestamps and the replicated data
//!   model.
//! - [`command`], [`record`]: Raft commands and their encoding.
//! - [`store`]: the in-memory state, its on-disk copy and snapshot files.
//! - [`naming`]: ephemeral service instances, replicated without Raft.
//! - [`watch`], [`poll`], [`subscribe`]: the listener index, long polls and gRPC subscribers.
//! - [`files`], [`removal`], [`crash`]: file I/O helpers and test failpoints.

pub mod command;
pub mod content;
pub mod crash;
pub mod files;
pub mod key;
pub mod kind;
pub mod naming;
pub mod poll;
pub mod record;
pub mod removal;
pub mod store;
pub mod subscribe;
pub mod time;
pub mod watch;
mod wire;
mod write;
