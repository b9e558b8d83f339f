//! Looks up the services that are down. An outage is pending on each node that has noticed it, and
//! is replicated once the leader announces it.

use std::collections::BTreeSet;

use quorate_core::model::kv::{SEPARATOR, Table};
use quorate_core::naming::{ChangeCause, Instance, ServiceKey};
use quorate_raft::node::Node;

pub use super::outage_record::Outage;
use super::state::Naming;
use super::{activity, outage_record, records};
use crate::auth::Caller;

/// A service that is down, with its current counts.
#[derive(Debug, Clone)]
pub(crate) struct DownService {
    pub(crate) key: ServiceKey,
    pub(crate) since_ms: u64,
    pub(crate) cause: Option<ChangeCause>,
    pub(crate) instances: usize,
    pub(crate) subscribers: usize,
}

/// The services that are down, and the number of nodes whose subscribers are not counted.
#[derive(Debug, Clone)]
pub(crate) struct DownServices {
    pub(crate) services: Vec<DownService>,
    pub(crate) silent_nodes: usize,
}

/// Returns the services that are down and that the caller may read.
pub(crate) async fn down_services(naming: &Naming, caller: &Caller) -> DownServices {
    let keys: Vec<_> =
        tracked_services(naming).into_iter().filter(|it| caller.can_list(it)).collect();
    let (activities, silent_nodes) = activity::gather(&naming.node, keys.clone()).await;
    let services = keys.into_iter().filter_map(|key| {
        let Outage { since_ms, cause, subscribers } = find(naming, &key)?;
        let subscribers = activities.get(&key).map_or(subscribers, |it| it.callers());
        let instances = records::snapshot(&naming.node, &key).instances.len();
        Some(DownService { key, since_ms, cause, instances, subscribers })
    });
    DownServices { services: services.collect(), silent_nodes }
}

/// Returns the outage of a service that is down now.
pub(crate) fn find(naming: &Naming, key: &ServiceKey) -> Option<Outage> {
    let pending = naming.pending_outages.lock().get(key).copied();
    let announced = naming.node.store().with_state(|state| outage_record::get(state, key));
    announced.map(|it| it.value).or(pending).filter(|_| !is_serving(&naming.node, key))
}

/// Returns the services with a pending or announced outage. Some may have just recovered.
pub(crate) fn tracked_services(naming: &Naming) -> BTreeSet<ServiceKey> {
    let mut all: BTreeSet<_> = naming.pending_outages.lock().keys().cloned().collect();
    all.extend(outage_record::services(&naming.node.store().snapshot()));
    all
}

/// Returns whether a service has a serving instance. Unless the service has overrides, this stops
/// at the first one.
pub(super) fn is_serving(node: &Node, key: &ServiceKey) -> bool {
    let (state, prefix) = (node.store().snapshot(), format!("{}{SEPARATOR}", key.as_str()));
    if state.kv_entries_with_prefix(Table::Overlay, &prefix).next().is_some() {
        return records::snapshot(node, key).instances.iter().any(Instance::is_serving);
    }
    let entries = state.kv_entries_with_prefix(Table::Instance, &prefix);
    let mut persistent = entries.filter_map(|(_, entry)| records::read::<Instance>(entry));
    node.naming().has_serving_record(key) || persistent.any(|it| it.value.is_serving())
}
