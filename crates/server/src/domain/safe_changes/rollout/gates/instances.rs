//! Counts the healthy instances that belong to each client address.
//!
//! An instance belongs to an address if that is its IP, or if a gRPC connection from that address
//! registered it. Every node knows all instances, but only the node that holds a connection knows
//! the address that its client reported.

use std::collections::{BTreeSet, HashMap};

use quorate_core::naming::{ClientId, Instance, ServiceKey};
use quorate_raft::node::Node;

use super::sample::{InstanceCounts, MAX_ADDRESS_BYTES, MAX_ADDRESSES};
use crate::domain::applications::application::RegisteredInstance;
use crate::domain::discovery::{records, services};

/// Returns the instances of a service that are healthy and enabled.
fn healthy_instances(node: &Node, service: &ServiceKey) -> impl Iterator<Item = Instance> + use<> {
    records::snapshot(node, service).instances.into_iter().filter(|it| it.healthy && it.enabled)
}

fn registration(service: &ServiceKey, instance: &Instance) -> RegisteredInstance {
    RegisteredInstance {
        service: service.clone(),
        ip: instance.ip.to_string(),
        port: instance.port,
    }
}

/// Counts all healthy instances by their IP. Blocking, but locks one service at a time.
pub(super) fn count_by_ip(node: &Node) -> InstanceCounts {
    let mut counts = InstanceCounts::default();
    for service in services::all_unchecked(node, None) {
        for instance in healthy_instances(node, &service) {
            counts.insert(&instance.ip, registration(&service, &instance));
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
        let healthy: HashMap<_, _> =
            healthy_instances(node, &service).map(|it| (it.instance_address(), it)).collect();
        for (address, instance) in &registered {
            let Some(instance) = healthy.get(instance) else { continue };
            if counts.healthy.len() < MAX_ADDRESSES || counts.healthy.contains_key(*address) {
                counts.insert(address, registration(&service, instance));
            } else {
                counts.is_truncated = true;
            }
        }
    }
    counts
}
