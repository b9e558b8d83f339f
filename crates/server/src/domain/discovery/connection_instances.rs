//! The deregistrations that only a gRPC connection can make.

use quorate_core::naming::{ClientId, InstanceAddress, RegistryTime, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::Instant;

use crate::auth::{Allowed, Write};

/// Deregisters the instances at an IP address and port from a connection's batch. Returns whether
/// the connection still has instances.
pub(crate) fn deregister_from_batch(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    client: &ClientId,
    address: &InstanceAddress,
) -> bool {
    node.naming().deregister_from_batch(key, client, address, Instant::now())
}

/// Deregisters the instance that the client's previous connection has left at an address, as soon as
/// that connection has closed.
pub(crate) fn deregister_previous(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    client: &ClientId,
    address: &InstanceAddress,
    connected_at: RegistryTime,
) {
    node.naming().deregister_previous(key, client, address, connected_at, Instant::now());
}
