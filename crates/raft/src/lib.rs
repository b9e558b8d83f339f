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
//! - [`blocking`]: starts work on the blocking pool.
//! - [`types`], [`error`]: shared types and errors.
//!
//! A node consists of components that own their state. [`node::Node`] delegates to them, and
//! `node/assembly.rs` creates them. Each calls only those that are listed before it:
//!
//! 1. The shared foundation, passed to constructors as `NodeContext`:
//!    - `NodeTasks`: the supervisor, Raft's runtime and the lock on the data directory.
//!    - `Replica`: the applied state, pending proposals, snapshot files and the cluster clock.
//!    - `IdentityStore`: `node.json`. `PeerPool`: the members, their addresses and connections.
//!    - `Fence`: what a node with a damaged log or diverged data may still do.
//!    - `Leadership`: the current leader and its last contact. `Alarms`: the active alarms.
//! 2. The state of this node and its peers:
//!    - `Readiness`: whether the node has caught up, may serve, or is stale.
//!    - `InstanceSync`: the replication of ephemeral instances.
//!    - `Handshaker`: hellos. `Voters`: the leader's view of the other voters.
//!    - `LeaderTransfer`: leadership transfers.
//! 3. The operations:
//!    - `Proposer`, `ConsistentReader`: writes and consistent reads.
//!    - `MembershipChanger`, `Snapshotter`: membership changes and snapshots, each one at a time.
//!    - `ConflictResolver`: cluster ID conflicts. `BackupDir`: backups that await download.
//!    - `KeyRotator`: changes of the active key for encryption at rest.
//! 4. `PeerService`, which authenticates peer calls and passes them to Raft or to a component.
//! 5. The background tasks, such as `Bootstrapper`, `Reconciler` and `Maintenance`.

pub mod admin;
pub mod blocking;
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
