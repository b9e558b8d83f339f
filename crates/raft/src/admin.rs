//! Operator tools.
//!
//! - [`backup`], [`restore`]: write a backup file, and create a data directory from one.
//! - [`hash_check`]: compares the state hashes of the members.
//! - [`verify_data_dir`]: checks the data directory of a stopped node.

pub mod backup;
pub mod hash_check;
pub mod restore;
pub mod verify_data_dir;
