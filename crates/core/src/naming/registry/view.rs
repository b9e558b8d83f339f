//! Read-only views of services, merged from the record sets of all nodes.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use super::node_records::SetId;
use super::{RecordData, RecordState, Registration, Registry, RegistryState};
use crate::naming::instance::{Instance, InstanceAddress};
use crate::naming::key::{ClientId, ServiceKey};

/// The current state of a service.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ServiceView {
    /// The sequence number of the service's last change on this node.
    pub changed: u64,
    /// The timestamp by which clients order instance lists (Nacos's `lastRefTime`): the current
    /// Unix time in milliseconds, adjusted to increase with each change, even if the date goes back.
    pub refreshed_ms: u64,
    /// Whether the service has any record, including tombstones, and was not deleted.
    pub is_known: bool,
    /// The instances, sorted by address, port and cluster.
    pub instances: Vec<Instance>,
}

/// Registry statistics for this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ServiceCounts {
    /// The number of services with records.
    pub services: usize,
    /// The number of records of all nodes, including tombstones.
    pub records: usize,
    /// The number of records that this node owns.
    pub own: usize,
    /// The number of orphaned records.
    pub orphaned: usize,
}

/// One client's newest record for a service.
struct ClientRecord<'a> {
    client: &'a ClientId,
    set: SetId,
    record: &'a Registration,
}

impl RegistryState {
    /// Returns the newest record of each client.
    fn latest_records(&self, service: &ServiceKey) -> Vec<ClientRecord<'_>> {
        let mut latest_records: Vec<ClientRecord<'_>> = Vec::new();
        let Some(service) = self.services.get(service) else { return latest_records };
        let rank = |record: &Registration, set: SetId| {
            (record.timestamp, matches!(record.data, RecordData::Tombstone(_)), set)
        };
        for ((client, set), RecordState { record, .. }) in &service.records {
            let latest = ClientRecord { client, set: *set, record };
            match latest_records.last_mut().filter(|last| last.client == client) {
                Some(last) if rank(last.record, last.set) < rank(record, *set) => *last = latest,
                Some(_) => {}
                None => latest_records.push(latest),
            }
        }
        latest_records
    }

    /// Returns the winning registration at each address. A reachable node's record wins over an
    /// orphaned one; otherwise the newest wins. An orphaned record is ignored if a newer tombstone
    /// covers its address.
    pub(super) fn addresses(
        &self,
        service: &ServiceKey,
    ) -> BTreeMap<InstanceAddress, (bool, u64, SetId, &Instance)> {
        let latest_records = self.latest_records(service);
        let mut tombstones: BTreeMap<&InstanceAddress, u64> = BTreeMap::new();
        for latest in &latest_records {
            let RecordData::Tombstone(addresses) = &latest.record.data else { continue };
            for address in addresses {
                let timestamp = tombstones.entry(address).or_default();
                *timestamp = latest.record.timestamp.max(*timestamp);
            }
        }
        let mut addresses: BTreeMap<InstanceAddress, (bool, u64, SetId, &Instance)> =
            BTreeMap::new();
        for ClientRecord { set, record, .. } in latest_records {
            let RecordData::Live(instances) = &record.data else { continue };
            let is_reachable = !self.is_orphaned(set);
            for instance in instances.iter() {
                let address = instance.instance_address();
                if !is_reachable
                    && tombstones
                        .get(&address)
                        .is_some_and(|tombstones| record.timestamp <= *tombstones)
                {
                    continue;
                }
                let candidate = (is_reachable, record.timestamp, set, instance);
                let current = addresses.entry(address).or_insert(candidate);
                if (current.0, current.1, current.2) < (candidate.0, candidate.1, candidate.2) {
                    *current = candidate;
                }
            }
        }
        addresses
    }

    /// Returns the [`ServiceView::refreshed_ms`] of a service.
    fn refreshed_ms(&self, service: &ServiceKey) -> u64 {
        let own = self.services.get(service).map(|current| current.list_time);
        own.unwrap_or_else(|| self.absent_list_times.get(service)).read(self.now_us() / 1000)
    }

    fn last_change(&self, service: &ServiceKey) -> u64 {
        self.services.get(service).map_or(self.last_absent_change, |current| current.changed)
    }

    /// Returns the record set of each of a service's instances.
    pub(super) fn instance_sets(&self, service: &ServiceKey) -> Vec<SetId> {
        self.addresses(service).into_values().map(|(_, _, set, _)| set).collect()
    }
}

impl Registry {
    /// Returns the current state of a service. The view of an unknown service is empty.
    #[must_use]
    pub fn view(&self, service: &ServiceKey) -> ServiceView {
        let contents = self.read();
        let refreshed_ms = contents.refreshed_ms(service);
        let Some(current) = contents.services.get(service) else {
            return ServiceView {
                changed: contents.last_absent_change,
                refreshed_ms,
                ..ServiceView::default()
            };
        };
        ServiceView {
            changed: current.changed,
            refreshed_ms,
            is_known: !current.is_deleted(),
            instances: contents
                .addresses(service)
                .into_values()
                .map(|(.., it)| it.clone())
                .collect(),
        }
    }

    /// Returns the sequence number of a service's last change. A cached view with this number is
    /// still valid.
    #[must_use]
    pub fn last_change(&self, service: &ServiceKey) -> u64 {
        self.read().last_change(service)
    }

    /// Returns the current [`ServiceView::refreshed_ms`] of a service, or `None` if its last change
    /// is no longer `changed`.
    #[must_use]
    pub fn refreshed_ms_if_unchanged(&self, service: &ServiceKey, changed: u64) -> Option<u64> {
        let contents = self.read();
        (contents.last_change(service) == changed).then(|| contents.refreshed_ms(service))
    }

    /// Returns the superseded clients of a service: those whose every instance address was later
    /// registered by another client, even if that client has since deregistered it.
    #[must_use]
    pub fn superseded_clients(&self, service: &ServiceKey) -> HashSet<ClientId> {
        let contents = self.read();
        let latest_records = contents.latest_records(service);
        let mut newest: BTreeMap<InstanceAddress, u64> = BTreeMap::new();
        for ClientRecord { record, .. } in &latest_records {
            let mut record_address = |address: InstanceAddress| {
                let timestamp = newest.entry(address).or_default();
                *timestamp = record.timestamp.max(*timestamp);
            };
            match &record.data {
                RecordData::Live(instances) => {
                    instances.iter().map(Instance::instance_address).for_each(&mut record_address)
                }
                RecordData::Tombstone(addresses) => {
                    addresses.iter().cloned().for_each(&mut record_address)
                }
            }
        }
        let is_superseded = |record: &Registration| match &record.data {
            RecordData::Live(own) => own.iter().all(|own| {
                newest.get(&own.instance_address()).is_some_and(|it| *it > record.timestamp)
            }),
            RecordData::Tombstone(_) => true,
        };
        let superseded_clients =
            latest_records.into_iter().filter(|latest| is_superseded(latest.record));
        superseded_clients.map(|latest| latest.client.clone()).collect()
    }

    /// Returns an equal key, which shares its memory with the registry's if the service has records.
    #[must_use]
    pub fn shared_key(&self, service: &ServiceKey) -> ServiceKey {
        self.read().services.get_key_value(service).map_or(service, |(key, _)| key).clone()
    }

    /// Returns whether any client has registered instances of a service.
    #[must_use]
    pub fn is_published(&self, service: &ServiceKey) -> bool {
        let contents = self.read();
        let live = |current: &RecordState| matches!(current.record.data, RecordData::Live(_));
        contents.services.get(service).is_some_and(|service| service.records.values().any(live))
    }

    /// Marks a service as deleted. It disappears once only tombstones remain.
    pub fn remove_service(&self, service: &ServiceKey) {
        self.write(|contents| {
            if let Some(current) = contents.services.get_mut(service) {
                current.is_removed = true;
                contents.touch(service);
            }
        });
    }

    /// Returns the services that have records, including tombstones, sorted by key. `None` selects
    /// all namespaces.
    #[must_use]
    pub fn services(&self, namespace: Option<&str>) -> Vec<ServiceKey> {
        let contents = self.read();
        let keys = match namespace {
            Some(id) => contents.sorted_services.range(ServiceKey::namespace_range(id)),
            None => contents.sorted_services.range::<ServiceKey, _>(..),
        };
        let is_listed = |key: &&ServiceKey| {
            contents.services.get(*key).is_some_and(|it| !it.records.is_empty() && !it.is_deleted())
        };
        keys.filter(is_listed).cloned().collect()
    }

    /// Returns whether a known service is in a namespace that satisfies `is_match`.
    #[must_use]
    pub fn has_namespace(&self, is_match: impl Fn(&str) -> bool) -> bool {
        self.read().sorted_services.iter().any(|key| is_match(key.namespace()))
    }

    /// Returns the live records of one client, or of all clients if `only` is `None`, sorted by
    /// service.
    #[must_use]
    pub fn published(
        &self,
        only: Option<&str>,
    ) -> Vec<(ClientId, SetId, ServiceKey, Arc<[Instance]>)> {
        self.published_by(|client, _| only.is_none_or(|only| only == client.as_str()))
    }

    /// Like [`Registry::published`], for the clients and record sets that `select` accepts.
    pub fn published_by(
        &self,
        select: impl Fn(&ClientId, SetId) -> bool,
    ) -> Vec<(ClientId, SetId, ServiceKey, Arc<[Instance]>)> {
        let contents = self.read();
        let mut published = Vec::new();
        for (key, service) in &contents.services {
            for ((client, set), RecordState { record, .. }) in &service.records {
                if select(client, *set)
                    && let RecordData::Live(instances) = &record.data
                {
                    published.push((client.clone(), *set, key.clone(), Arc::clone(instances)));
                }
            }
        }
        drop(contents);
        published.sort_unstable_by(|a, b| (&a.2, &a.0, a.1).cmp(&(&b.2, &b.0, b.1)));
        published
    }

    /// Returns the clients that have registered instances of a service, with those instances.
    #[must_use]
    pub fn publishers(&self, service: &ServiceKey) -> Vec<(ClientId, Arc<[Instance]>)> {
        let contents = self.read();
        let latest_records = contents.latest_records(service).into_iter();
        let live = latest_records.filter_map(|latest| match &latest.record.data {
            RecordData::Live(instances) => Some((latest.client.clone(), Arc::clone(instances))),
            RecordData::Tombstone(_) => None,
        });
        live.collect()
    }

    /// Returns the registry statistics.
    #[must_use]
    pub fn counts(&self) -> ServiceCounts {
        let contents = self.read();
        let mut counts =
            ServiceCounts { services: contents.services.len(), ..ServiceCounts::default() };
        for (id, set) in &contents.sets {
            counts.records += set.len();
            if *id == contents.local_set {
                counts.own += set.len();
            }
            if contents.is_orphaned(*id) {
                counts.orphaned += set.len();
            }
        }
        counts
    }
}
