//! Looks up the services that are down. An outage is pending on each node that has noticed it, and
//! is replicated once the leader announces it.

use std::collections::BTreeSet;

use quorate_core::capacity::{Tenant, TenantUsage};
use quorate_core::key::GroupKey;
use quorate_core::model::kv::{SEPARATOR, Table};
use quorate_core::naming::{Instance, ServiceKey};
use quorate_raft::node::Node;

use super::outage_record;
pub use super::outage_record::Outage;
use super::state::Naming;
use crate::domain::service_records;

/// Maximum number of outages in all namespaces.
const MAX_OUTAGES: u64 = 8000;

/// The number of tracked outages by namespace.
pub(crate) struct OutageCounts(TenantUsage);

impl OutageCounts {
    pub(crate) fn new(tracked: &BTreeSet<ServiceKey>) -> Self {
        Self(tracked.iter().map(|it| (Tenant::namespace(it.namespace()), 1)).collect())
    }

    /// A namespace gets half of the room that the others leave, or a quarter for services without
    /// callers. A small reserve would not do, because a healthy namespace starts from zero.
    pub(crate) fn has_room(&self, tenant: &Tenant, callers: usize) -> bool {
        let own = self.0.of(tenant);
        own * if callers > 0 { 2 } else { 4 } < MAX_OUTAGES.saturating_sub(self.0.total() - own)
    }

    /// Counts a new outage, unless its namespace is at the limit.
    pub(super) fn admit(&mut self, service: &ServiceKey, callers: usize) -> bool {
        let tenant = Tenant::namespace(service.namespace());
        let has_room = self.has_room(&tenant, callers);
        self.0.add(&tenant, has_room.into());
        has_room
    }

    /// Returns the namespaces in which outages may be missing.
    pub(super) fn full_namespaces(&self) -> impl Iterator<Item = &Tenant> {
        self.0.iter().map(|(tenant, _)| tenant).filter(|it| !self.has_room(it, 0))
    }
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

/// Returns whether the callers of a service find an instance.
pub(super) fn is_serving(node: &Node, key: &ServiceKey) -> bool {
    has_serving_instance(node, key) || is_served_by_application(node, key) == Some(true)
}

/// Dubbo 3 subscribes both to an interface and to the applications that its mapping lists. With
/// `register-mode=instance`, only the applications have instances.
fn is_served_by_application(node: &Node, key: &ServiceKey) -> Option<bool> {
    const MAX_APPLICATIONS: usize = 16;
    let interface = key.name().strip_prefix("providers:")?.split(':').next()?;
    let mapping = GroupKey::parse(key.namespace(), "mapping", interface).ok()?;
    let content = node.store().config(&mapping).0?.content();
    let names = str::from_utf8(&content).ok()?.split(',').take(MAX_APPLICATIONS);
    let mut services =
        names.flat_map(|it| ServiceKey::new(key.namespace(), key.group(), it.trim()));
    let is_empty = service_records::snapshot(node, key).instances.is_empty();
    Some(is_empty && services.any(|it| has_serving_instance(node, &it)))
}

/// Returns whether a service has a serving instance. Unless the service has overrides, this stops
/// at the first one.
pub(super) fn has_serving_instance(node: &Node, key: &ServiceKey) -> bool {
    let state = node.store().snapshot();
    let prefix = format!("{}{SEPARATOR}", key.as_str());
    if service_records::has_overrides(&state, key) {
        return service_records::snapshot(node, key).instances.iter().any(Instance::is_serving);
    }
    let entries = state.kv_entries_with_prefix(Table::Instance, &prefix);
    let mut persistent = entries.filter_map(|(_, entry)| service_records::read::<Instance>(entry));
    node.naming().has_serving_record(key) || persistent.any(|it| it.value.is_serving())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_namespace_leaves_room_for_others() {
        let mut counts = OutageCounts::new(&BTreeSet::new());
        let fill = |(namespace, callers)| {
            let service = ServiceKey::new(namespace, "G", "s").unwrap();
            (0..9000).filter(|_| counts.admit(&service, callers)).count()
        };
        let admitted = [("shop", 0), ("shop", 1), ("pay", 0), ("pay", 1), ("ads", 0)].map(fill);
        assert_eq!(admitted, [2000, 2000, 1000, 1000, 500]);
    }
}
