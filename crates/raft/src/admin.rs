//! Operator tools.
//!
//! - [`backup`], [`restore`]: write a backup file, and create a data directory from one.
//! - `streamed_backup`: serves a backup from memory when the data directory is lost.
//! - [`survivor`], [`recover`]: read a stopped node's newest state, and make it a new cluster.
//! - [`peer_probe`]: asks other nodes for their cluster, before this node starts.
//! - [`hash_check`]: compares the state hashes of the members.
//! - [`verify_data_dir`]: checks the data directory of a stopped node.

pub mod backup;
pub mod hash_check;
pub mod peer_probe;
pub mod recover;
pub mod restore;
pub(crate) mod streamed_backup;
pub mod survivor;
pub mod verify_data_dir;
