//! Replication of ephemeral service instances, which bypasses Raft.
//!
//! - [`sync`]: exchanges instance records with the other nodes.
//! - `cache_file`: saves the known instances across a restart.

mod cache_file;
pub mod sync;
