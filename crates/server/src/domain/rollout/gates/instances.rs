//! The response to `PeerQuery::InstancesByConnection`, which only a leader of release 0.4 or earlier
//! sends.

use std::collections::{BTreeSet, HashMap};

use quorate_core::naming::ClientId;
use quorate_core::naming::registry::node_records::SetId;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::sample::{MAX_ADDRESS_BYTES, MAX_ADDRESSES};
use crate::domain::clients::application::RegisteredInstance;
use crate::domain::service_records;

/// The healthy instances by client address.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct InstanceCounts {
    healthy: HashMap<String, usize>,
    #[serde(default)]
    registrations: HashMap<String, Vec<RegisteredInstance>>,
    processes: BTreeSet<SetId>,
    is_truncated: bool,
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
        let instances = service_records::snapshot(node, &service).instances.into_iter();
        let healthy: HashMap<_, _> = instances
            .filter(|it| it.healthy && it.enabled)
            .map(|it| (it.instance_address(), it))
            .collect();
        for (address, instance) in &registered {
            let Some(instance) = healthy.get(instance) else { continue };
            if counts.healthy.len() < MAX_ADDRESSES || counts.healthy.contains_key(*address) {
                let service = service.clone();
                let ip = instance.ip.to_string();
                let port = instance.port;
                *counts.healthy.entry(String::clone(address)).or_default() += 1;
                let all = counts.registrations.entry(String::clone(address)).or_default();
                all.push(RegisteredInstance { service, ip, port });
            } else {
                counts.is_truncated = true;
            }
        }
    }
    counts
}
