//! Replication of ephemeral service instances, which bypasses Raft.
//!
//! - [`sync`]: exchanges instance records with the other nodes.
//! - `peer_sync`: follows one peer.
//! - `messages`, `routes`: the requests of that exchange, and their way around a broken link.
//! - `wait`: decides whether the lists are complete after a start or an isolation.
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
mod peer_sync;
mod routes;
pub mod sync;
pub(crate) mod wait;
mod work_assignment;
