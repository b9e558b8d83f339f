//! The administration and monitoring of the cluster itself.
//!
//! - [`backup`], [`encryption`]: scheduled backups and encryption at rest.
//! - [`restored_state`], [`after_restore`]: what a restore changes, and the work that it suspends.
//! - [`health`]: the quorum, and the nodes that threaten it.
//! - [`disk_space`]: the space on a node's data volume.
//! - [`capacity_alarms`]: the alarms for resources that all namespaces share.
//! - [`grpc_connections`]: the queries that inspect and move each node's gRPC connections.
//! - [`resource_counts`], [`traffic_history`]: the console's totals and the last hour's traffic.

pub mod after_restore;
pub mod backup;
pub(crate) mod capacity_alarms;
pub(crate) mod disk_space;
pub(crate) mod encryption;
pub(crate) mod grpc_connections;
pub(crate) mod health;
pub mod resource_counts;
pub mod restored_state;
pub(crate) mod traffic_history;
