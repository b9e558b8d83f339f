//! Encryption at rest (docs/decisions/encryption-at-rest.md).
//!
//! - [`keyring`], `cipher`: this node's keys, key derivation and AES-256-GCM.
//! - `inventory`: finds out which key each file of a data directory uses.
//! - [`report`]: what a node tells its peers about its keys and files.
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
