//! Replication of ephemeral service instances, which bypasses Raft.
//!
//! - [`sync`]: exchanges instance records with the other nodes.
//! - `messages`, `routes`: the requests of that exchange, and their way around a broken link.
//! - [`grace`]: decides how long an instance stays without a connection.
//! - `cache_file`: saves the known instances across a restart.
//! - `work_assignment`: divides background work among the live nodes.

mod cache_file;
pub mod grace;
mod messages;
mod routes;
pub mod sync;
mod work_assignment;
