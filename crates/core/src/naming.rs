//! Ephemeral service instances. The node that serves a client owns that client's instances, and
//! every other node keeps a replica. Writes wait for neither a quorum nor the disk.
//!
//! Naming data replicated by Raft (metadata overrides and persistent instances) is in the KV store,
//! [`crate::model::kv`]. The server merges the two.

pub mod change;
pub mod filter;
pub mod instance;
pub mod key;
pub mod registry;

pub use self::change::{ChangeCause, ChangeEffect, InstanceDiff};
pub use self::instance::{Instance, InstanceAddress, InstanceId, Metadata};
pub use self::key::{ClientId, DEFAULT_CLUSTER, ServiceKey};
pub use self::registry::Registry;
pub use self::registry::previous_connection::RegistryTime;
