//! Quorate's consensus layer: the Raft log, the state machine adapter, snapshots, the peer service,
//! write forwarding and linearizable reads. It replicates commands without interpreting them.
//!
//! - [`node`]: the public handle, startup, settings, the state machine and alarms.
//! - `write`, `read`: proposals and their forwarding, and consistent reads.
//! - [`log`], [`snapshot`]: the Raft log and snapshots on disk.
//! - [`encryption`]: encryption at rest and key rotation.
//! - [`membership`]: bootstrap, handshakes, membership changes and leadership.
//! - [`peer`]: connections and calls between nodes.
//! - [`resolver`]: resolves every host name that a node connects to.
//! - [`ephemeral`]: replication of ephemeral instances, without Raft.
//! - `integrity`: the repair of a damaged log, and the detection of diverged replicas.
//! - [`admin`]: backup, restore and consistency checks.
//! - [`host`]: the interface to time, threads and I/O, which the simulation replaces.
//! - [`types`], [`error`]: shared types and errors.
//!
//! A node consists of components that own their state. [`node::Node`] delegates to them, and
//! `node/assembly.rs` creates them. Each calls only those that are listed before it:
//!
//! 1. `NodeTasks`, `Replica`, `IdentityStore`, `PeerPool`, `Leadership`, `Alarms`: the shared
//!    foundation, passed to constructors as `NodeContext`.
//! 2. `Readiness`, `Handshaker`, `Voters`, `LeaderTransfer`: the state of this node and its peers.
//! 3. `Proposer`, `ConsistentReader`, `MembershipChanger`, `ConflictResolver`, `InstanceSync`,
//!    `Snapshotter`, `BackupDir`, `KeyRotator`: the operations.
//! 4. `PeerService` and the background tasks, such as `Bootstrapper`, `Reconciler` and `Maintenance`.

pub mod admin;
pub mod encryption;
pub mod ephemeral;
pub mod error;
pub mod host;
mod integrity;
pub mod log;
pub mod membership;
pub mod node;
pub mod peer;
mod read;
pub mod resolver;
pub mod snapshot;
pub mod types;
mod write;
