//! Counts the healthy instances that belong to each client address.
//!
//! An instance belongs to an address if that is its IP, or if a gRPC connection from that address
//! registered it. Every node knows all instances, but only the node that holds a connection knows
//! the address that its client reported.

use std::collections::{BTreeSet, HashMap, HashSet};

use quorate_core::naming::registry::node_records::SetId;
use quorate_core::naming::{ClientId, Instance, ServiceKey};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::domain::naming::{records, services};

/// Maximum number of client addresses in one node's response.
pub(super) const MAX_ADDRESSES: usize = 100_000;
/// Maximum length of a client address that is counted. A gRPC client can report any text.
pub(super) const MAX_ADDRESS_BYTES: usize = 64;

/// The number of healthy instances by address.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct InstanceCounts {
    pub(super) healthy: HashMap<String, usize>,
    /// The node processes whose connections were counted.
    pub(super) processes: BTreeSet<SetId>,
    pub(super) is_truncated: bool,
}

impl InstanceCounts {
    pub(super) fn at(&self, address: &str) -> usize {
        self.healthy.get(address).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, other: Self) {
        for (address, count) in other.healthy {
            *self.healthy.entry(address).or_default() += count;
        }
        self.processes.extend(other.processes);
        self.is_truncated |= other.is_truncated;
    }
}

/// Returns the instances of a service that are healthy and enabled.
fn healthy_instances(node: &Node, service: &ServiceKey) -> impl Iterator<Item = Instance> + use<> {
    records::snapshot(node, service).instances.into_iter().filter(|it| it.healthy && it.enabled)
}

/// Counts all healthy instances by their IP. Blocking, but locks one service at a time.
pub(super) fn count_by_ip(node: &Node) -> InstanceCounts {
    let mut counts = InstanceCounts::default();
    for service in services::all_unchecked(node, None) {
        for instance in healthy_instances(node, &service) {
            *counts.healthy.entry(instance.ip.into()).or_default() += 1;
        }
    }
    counts
}

/// Counts the healthy instances that this node's gRPC connections registered with an IP other than
/// their own. `addresses` has the client address of each connection. Blocking.
pub(crate) fn count_by_connection(
    node: &Node,
    addresses: &HashMap<ClientId, String>,
) -> InstanceCounts {
    let mut counts = InstanceCounts::default();
    counts.processes.insert(node.naming().local_set());
    for service in node.naming().services(None) {
        // A set, because an old and a new connection of a client can hold the same instance.
        let mut registered = BTreeSet::new();
        for (client, instances) in node.naming().publishers(&service) {
            let address = addresses.get(&client).filter(|it| it.len() <= MAX_ADDRESS_BYTES);
            let Some(address) = address else { continue };
            let elsewhere = instances.iter().filter(|instance| *instance.ip != **address);
            registered.extend(elsewhere.map(|instance| (address, instance.instance_address())));
        }
        if registered.is_empty() {
            continue;
        }
        let healthy: HashSet<_> =
            healthy_instances(node, &service).map(|it| it.instance_address()).collect();
        for (address, _) in registered.iter().filter(|(_, instance)| healthy.contains(instance)) {
            if counts.healthy.len() < MAX_ADDRESSES || counts.healthy.contains_key(*address) {
                *counts.healthy.entry(String::clone(address)).or_default() += 1;
            } else {
                counts.is_truncated = true;
            }
        }
    }
    counts
}
