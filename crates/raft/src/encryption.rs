//! Encryption at rest (docs/decisions/encryption-at-rest.md).
//!
//! - [`keyring`], `cipher`: this node's keys, key derivation and AES-256-GCM.
//! - `inventory`: finds out which key each file of a data directory uses.
//! - [`report`]: a node's report of its keys and files, for its peers.
//! - [`rotation`]: changes the cluster's active key.
//! - `rewriter`: replaces the files that do not use the active key.

mod cipher;
pub(crate) mod inventory;
pub mod keyring;
pub mod report;
pub(crate) mod rewriter;
pub mod rotation;

#[cfg(test)]
pub(crate) mod tests;
