//! The registry's memory by namespace, and the admission of registrations.
//!
//! A client that reconnects registers its address again, while its old record or a tombstone stays
//! for a while. A namespace is therefore charged once for each address. Its leftovers are free up to
//! a multiple of that charge, so that a loop of registrations and deregistrations is bounded too.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use super::{RecordData, Registration, Registry};
use crate::capacity::{
    CapacityGuard, CapacityReport, RECONNECT_TIME, SharedCapacity, Tenant, TenantUsage,
};
use crate::naming::instance::{Instance, InstanceId};
use crate::naming::key::{ClientId, ServiceKey};

/// Memory for a service's map slots and the first node of its record map.
const SERVICE_BYTES: u64 = 1024;
/// Memory for the fixed fields, allocations and map slots of a record, an instance, and a pair of
/// its metadata.
const RECORD_BYTES: usize = 320;
const INSTANCE_BYTES: usize = 128;
const PAIR_BYTES: usize = 48;
/// A namespace's memory can be this multiple of its charge.
const LEFTOVER_FACTOR: u64 = 3;

/// Omits the length of the client's ID, so that a new connection registers a record of equal size.
fn record_bytes(service: &ServiceKey, instances: &[Instance]) -> u64 {
    let instance_bytes = |instance: &Instance| {
        let pairs = instance.metadata.iter().map(|(name, it)| PAIR_BYTES + name.len() + it.len());
        let id = if let InstanceId::Given(id) = &instance.id { id.len() } else { 0 };
        INSTANCE_BYTES + instance.ip.len() + instance.cluster().len() + id + pairs.sum::<usize>()
    };
    let instances: usize = instances.iter().map(instance_bytes).sum();
    (RECORD_BYTES + service.as_str().len() + instances) as u64
}

/// Identifies the records that register the same instances, by their service and lowest address.
fn address_hash(service: &ServiceKey, instances: &[Instance]) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    (service, instances.iter().map(|it| (&it.ip, it.port)).min()?).hash(&mut hasher);
    Some(hasher.finish())
}

impl Registration {
    fn bytes(&self) -> u64 {
        let tombstone = match &self.data {
            RecordData::Live(_) => 0,
            RecordData::Tombstone(all) => all.len() * INSTANCE_BYTES + self.data.text_bytes(),
        };
        record_bytes(&self.service, self.data.instances()) + tombstone as u64
    }
}

/// The live records at one address.
#[derive(Debug, Default)]
struct AddressCharge {
    records: u32,
    /// The size of the newest one.
    bytes: u64,
}

/// The estimated memory of one namespace.
#[derive(Debug, Clone, Copy, Default)]
struct NamespaceMemory {
    /// Its services, and one record for each address.
    current: u64,
    /// Its services and all records, including tombstones.
    all: u64,
}

impl NamespaceMemory {
    fn charge(self) -> u64 {
        self.current.max(self.all / LEFTOVER_FACTOR)
    }
}

/// The memory of all records that this node knows, whichever node owns them.
#[derive(Debug, Default)]
pub(super) struct RegistryBudget {
    addresses: HashMap<u64, AddressCharge>,
    namespaces: HashMap<Tenant, NamespaceMemory>,
    charges: TenantUsage,
    guard: CapacityGuard,
}

impl RegistryBudget {
    fn update(&mut self, service: &ServiceKey, added: NamespaceMemory, freed: NamespaceMemory) {
        let tenant = Tenant::namespace(service.namespace());
        let memory = self.namespaces.entry(tenant.clone()).or_default();
        let before = memory.charge();
        memory.current = (memory.current + added.current).saturating_sub(freed.current);
        memory.all = (memory.all + added.all).saturating_sub(freed.all);
        self.charges.add(&tenant, memory.charge());
        self.charges.subtract(&tenant, before);
        if memory.all == 0 {
            self.namespaces.remove(&tenant);
        }
    }

    /// Counts a record. `others` is the number of other records of its service.
    pub(super) fn add(&mut self, record: &Registration, others: usize) {
        let bytes = record.bytes();
        let service = if others == 0 { SERVICE_BYTES } else { 0 };
        let mut added = NamespaceMemory { current: service, all: service + bytes };
        let mut freed = NamespaceMemory::default();
        if let Some(hash) = address_hash(&record.service, record.data.instances()) {
            let address = self.addresses.entry(hash).or_default();
            address.records += 1;
            added.current += bytes;
            freed.current = std::mem::replace(&mut address.bytes, bytes);
        }
        self.update(&record.service, added, freed);
    }

    /// Reverses [`Self::add`].
    pub(super) fn remove(&mut self, record: &Registration, others: usize) {
        let service = if others == 0 { SERVICE_BYTES } else { 0 };
        let mut freed = NamespaceMemory { current: service, all: service + record.bytes() };
        if let Some(hash) = address_hash(&record.service, record.data.instances())
            && let Some(address) = self.addresses.get_mut(&hash)
        {
            address.records -= 1;
            if address.records == 0 {
                freed.current += address.bytes;
                self.addresses.remove(&hash);
            }
        }
        self.update(&record.service, NamespaceMemory::default(), freed);
    }

    fn capacity(&self, budget: u64) -> SharedCapacity {
        let capacity = SharedCapacity::new(budget, RECONNECT_TIME);
        // A fleet that exceeds a lowered budget must still be able to reconnect.
        let filled = self.guard.levels().map_or(0, TenantUsage::total);
        SharedCapacity { total: capacity.total.max(filled), ..capacity }
    }
}

impl Registry {
    /// Returns whether a registration fits into `budget` bytes, or into its namespace's reserve.
    pub fn admit(
        &self,
        budget: u64,
        service: &ServiceKey,
        client: &ClientId,
        instances: &[Instance],
    ) -> bool {
        let tenant = Tenant::namespace(service.namespace());
        let bytes = record_bytes(service, instances);
        let state = &mut *self.state.write();
        let added = bytes + if state.services.contains_key(service) { 0 } else { SERVICE_BYTES };
        let replaced =
            state.record(service, client, state.local_set).map_or(0, Registration::bytes);
        let usage = &mut state.budget;
        let address = address_hash(service, instances).and_then(|it| usage.addresses.get(&it));
        let before = usage.namespaces.get(&tenant).copied().unwrap_or_default();
        let after = NamespaceMemory {
            current: (before.current + added).saturating_sub(address.map_or(0, |it| it.bytes)),
            all: (before.all + added).saturating_sub(replaced),
        };
        let growth = after.charge().saturating_sub(before.charge());
        let capacity = usage.capacity(budget);
        growth == 0 || usage.guard.admit(capacity, &usage.charges, &tenant, growth)
    }

    /// Calls [`CapacityGuard::observe`] for a budget of this many bytes.
    pub fn observe_budget(&self, budget: u64, elapsed: Duration) -> Option<CapacityReport> {
        let usage = &mut self.state.write().budget;
        let capacity = usage.capacity(budget);
        usage.guard.observe(capacity, &usage.charges, elapsed)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::naming::registry::silence::NoFaults;
    use crate::time::WallClock;

    const BUDGET: u64 = 1 << 20;

    fn registry(epoch: u64) -> Registry {
        Registry::new(1, epoch, WallClock::new(|| 1))
    }

    fn names(namespace: &str, connection: &str, port: u16) -> (ServiceKey, ClientId) {
        let client = ClientId::for_connection(&format!("{connection}{port}"));
        (ServiceKey::new(namespace, "G", &format!("s{}", port / 10)).unwrap(), client)
    }

    fn register(registry: &Registry, namespace: &str, connection: &str, port: u16) -> bool {
        let (service, client) = names(namespace, connection, port);
        let instances = [Instance {
            ip: "127.0.0.1".into(),
            port,
            cluster: None,
            weight: 1.0,
            enabled: true,
            healthy: true,
            metadata: [("k", &*"v".repeat(400))].into_iter().collect(),
            id: InstanceId::Absent,
        }];
        let fits = registry.admit(BUDGET, &service, &client, &instances);
        if fits {
            registry.register(&service, &client, instances.into(), Instant::now());
        }
        fits
    }

    fn deregister(registry: &Registry, namespace: &str, connection: &str, port: u16) {
        let (service, client) = names(namespace, connection, port);
        registry.deregister(&service, &client, None, Instant::now());
    }

    fn leak(registry: &Registry) -> usize {
        (0..20_000).take_while(|port| register(registry, "shop", "a", *port)).count()
    }

    #[test]
    fn large_fleet_reconnects_and_deploys_beside_a_leak() {
        let first = registry(1);
        assert!((0..800).all(|port| register(&first, "pay", "a", port)));
        let leaked = leak(&first);
        assert!((200..300).contains(&leaked), "{leaked}");
        (0..800).for_each(|port| deregister(&first, "pay", "a", port));
        assert_eq!(leak(&first), leaked);
        assert!((0..810).all(|port| register(&first, "pay", "b", port)));

        // After a restart, the old records exist beside the new ones.
        let second = registry(2);
        assert!(first.parts().into_iter().all(|it| second.restore_orphaned(it, Instant::now())));
        assert!(leak(&second) < leaked + 40);
        assert!((0..820).all(|port| register(&second, "pay", "longer", port)));
    }

    #[test]
    fn tombstones_and_duplicates_are_bounded_and_then_released() {
        let duplicates = registry(1);
        let admitted = (0..20_000).take_while(|n| register(&duplicates, "shop", &n.to_string(), 1));
        assert!((3000..4000).contains(&admitted.count()));

        let registry = registry(1);
        let cycle = |port: &u16| {
            let fits = register(&registry, "shop", "a", *port);
            deregister(&registry, "shop", "a", *port);
            fits
        };
        assert!((5000..7000).contains(&(0..20_000).take_while(cycle).count()));
        assert!(register(&registry, "pay", "a", 1));
        deregister(&registry, "pay", "a", 1);
        registry.expire_instances(Instant::now() + Duration::from_mins(2), &NoFaults);
        let budget = &registry.read().budget;
        assert_eq!(budget.charges, TenantUsage::default());
        assert!(budget.addresses.is_empty() && budget.namespaces.is_empty());
    }
}
