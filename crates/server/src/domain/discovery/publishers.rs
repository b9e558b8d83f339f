//! Lists the clients that have registered instances, across all nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::model::kv::Table;
use quorate_core::naming::registry::node_records::SetId;
use quorate_core::naming::{ClientId, Instance, ServiceKey};
use quorate_raft::node::Node;

use crate::auth::{Allowed, Read};
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::service_records::{self, Versioned};

/// One client's instances in one service.
#[derive(Debug, Clone)]
pub(crate) struct Publisher {
    /// The client ID. For a persistent instance it is derived from the address.
    pub(crate) client: String,
    pub(crate) service: ServiceKey,
    pub(crate) instances: Arc<[Instance]>,
}

/// A client's ephemeral instances in a service. The [`SetId`] identifies the node process that owns
/// the registration.
type Publication = (ClientId, SetId, ServiceKey, Arc<[Instance]>);

fn persistent(service: &ServiceKey, instance: Instance) -> Publisher {
    let client = format!("{}:{}#false", instance.ip, instance.port);
    Publisher { client, service: service.clone(), instances: [instance].into() }
}

/// Returns the registrations on all nodes. If `only` is set, returns only those of the client with
/// that ID.
pub(crate) fn publishers(
    node: &Node,
    only: Option<&str>,
    cancellation: &Cancellation,
) -> Vec<Publisher> {
    with_persistent(node, node.naming().published(only), only, cancellation)
}

/// Merges the registry's ephemeral registrations with the persistent instances.
fn with_persistent(
    node: &Node,
    published: Vec<Publication>,
    only: Option<&str>,
    cancellation: &Cancellation,
) -> Vec<Publisher> {
    let mut seen = BTreeSet::new();
    let mut all = Vec::new();
    for (client, _, service, instances) in published {
        // Two nodes can hold the same registration, if the client has moved or one node has taken
        // it over from the other. List it once.
        if seen.insert((client.clone(), service.clone())) {
            let client = client.as_str().to_owned();
            all.push(Publisher { client, service, instances });
        }
    }
    let state = node.store().snapshot();
    let services: BTreeSet<ServiceKey> = state
        .kv_entries_with_prefix(Table::Instance, "")
        .filter_map(|(key, _)| key.service())
        .collect();
    for service in cancellation.until_canceled(&services) {
        let instances = service_records::instances(&state, service).into_iter();
        let persistent = instances.map(|Versioned { value, .. }| persistent(service, value));
        all.extend(persistent.filter(|it| only.is_none_or(|only| only == it.client)));
    }
    all
}

/// Returns the clients that have registered instances of a service.
pub(crate) fn publishers_of(node: &Node, key: &Allowed<Read, ServiceKey>) -> Vec<Publisher> {
    let service: &ServiceKey = key;
    let ephemeral = node.naming().publishers(service).into_iter().map(|(client, instances)| {
        let client = client.as_str().to_owned();
        Publisher { client, service: service.clone(), instances }
    });
    let mut all: Vec<Publisher> = ephemeral.collect();
    let existing = service_records::instances(&node.store().snapshot(), service).into_iter();
    all.extend(existing.map(|Versioned { value, .. }| persistent(service, value)));
    all
}

/// Counts of instances and of the clients that registered them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct PublicationCounts {
    pub(crate) instances: usize,
    /// Number of ephemeral instances whose registration this node owns.
    pub(crate) own_instances: usize,
    /// Number of clients that registered through a gRPC connection.
    pub(crate) connections: usize,
    /// Number of clients that send HTTP heartbeats.
    pub(crate) addresses: usize,
    /// Number of distinct addresses of persistent instances.
    pub(crate) persistent: usize,
    /// Number of clients whose registrations this node owns.
    pub(crate) own_clients: usize,
}

/// Counts the registrations across all nodes.
pub(crate) fn count(node: &Node, cancellation: &Cancellation) -> PublicationCounts {
    let local_set = node.naming().local_set();
    let published = node.naming().published(None);
    let own = published.iter().filter(|(_, set, ..)| *set == local_set);
    let own: Vec<(ClientId, usize)> =
        own.map(|(client, _, _, instances)| (client.clone(), instances.len())).collect();
    let all = with_persistent(node, published, None, cancellation);
    let clients: BTreeSet<&str> = all.iter().map(|it| it.client.as_str()).collect();
    let ends = |end| clients.iter().filter(|client| client.ends_with(end)).count();
    let addresses = ends("#true");
    let persistent = ends("#false");
    PublicationCounts {
        instances: all.iter().map(|it| it.instances.len()).sum(),
        own_instances: own.iter().map(|(_, count)| count).sum(),
        connections: clients.len() - addresses - persistent,
        addresses,
        persistent,
        own_clients: own.iter().map(|(client, _)| client).collect::<BTreeSet<_>>().len(),
    }
}
