//! Replication of ephemeral service instances, which bypasses Raft.
//!
//! - [`sync`]: exchanges instance records with the other nodes.
//! - `messages`, `routes`: the requests of that exchange, and their way around a broken link.
//! - [`grace`]: decides how long the instance of a silent client stays.
//! - `hang_watch`: detects a member that blocks its clients.
//! - `orphan_exchange`, `orphan_merge`: share the instances of lost nodes, and decide whose copy counts.
//! - `cache_file`: saves the known instances across a restart.
//! - `work_assignment`: divides background work among the live nodes.

mod cache_file;
pub mod grace;
mod hang_watch;
mod messages;
mod orphan_exchange;
mod orphan_merge;
mod routes;
pub mod sync;
mod work_assignment;
