//! Read-only views of services, merged from the record sets of all nodes.

use std::collections::{BTreeMap, HashSet};

use super::set::SetId;
use super::{Contents, Held, Published, Registration, Registry};
use crate::naming::instance::{Instance, Place};
use crate::naming::key::{ClientId, ServiceKey};

/// The current state of a service.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ServiceView {
    /// The sequence number of the service's last change on this node.
    pub changed: u64,
    /// `lastRefTime`: the current Unix time in milliseconds, adjusted to increase with each change.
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
    pub silent: usize,
}

/// One client's newest record for a service.
struct Newest<'a> {
    client: &'a ClientId,
    set: SetId,
    record: &'a Registration,
}

impl Contents {
    /// Returns the newest record of each client.
    fn words(&self, service: &ServiceKey) -> Vec<Newest<'_>> {
        let mut words: Vec<Newest<'_>> = Vec::new();
        let Some(service) = self.services.get(service) else { return words };
        let rank = |record: &Registration, set: SetId| {
            (record.stamp, matches!(record.published, Published::Gone(_)), set)
        };
        for ((client, set), Held { record, .. }) in &service.records {
            let word = Newest { client, set: *set, record };
            match words.last_mut().filter(|last| last.client == client) {
                Some(last) if rank(last.record, last.set) < rank(record, *set) => *last = word,
                Some(_) => {}
                None => words.push(word),
            }
        }
        words
    }

    /// Returns the winning registration at each address. A reachable node's record wins over an
    /// orphaned one; otherwise the newest wins. An orphaned record is ignored if a newer tombstone
    /// covers its address.
    fn places(&self, service: &ServiceKey) -> BTreeMap<Place, (bool, u64, SetId, &Instance)> {
        let words = self.words(service);
        let mut gone: BTreeMap<&Place, u64> = BTreeMap::new();
        for word in &words {
            let Published::Gone(places) = &word.record.published else { continue };
            for place in places {
                let stamp = gone.entry(place).or_default();
                *stamp = word.record.stamp.max(*stamp);
            }
        }
        let mut places: BTreeMap<Place, (bool, u64, SetId, &Instance)> = BTreeMap::new();
        for Newest { set, record, .. } in words {
            let Published::Live(instances) = &record.published else { continue };
            let is_kept = !self.is_silent(set);
            for instance in instances {
                let place = instance.place();
                if !is_kept && gone.get(&place).is_some_and(|gone| record.stamp <= *gone) {
                    continue;
                }
                let seen = (is_kept, record.stamp, set, instance);
                let held = places.entry(place).or_insert(seen);
                if (held.0, held.1, held.2) < (seen.0, seen.1, seen.2) {
                    *held = seen;
                }
            }
        }
        places
    }

    /// Returns how many of a service's instances come from set `id`, and the total number.
    pub(super) fn share_of(&self, service: &ServiceKey, id: SetId) -> (usize, usize) {
        let places = self.places(service);
        (places.values().filter(|(_, _, set, _)| *set == id).count(), places.len())
    }
}

impl Registry {
    /// Returns the current state of a service. The view of an unknown service is empty.
    #[must_use]
    pub fn seen(&self, service: &ServiceKey) -> ServiceView {
        let contents = self.read();
        let Some(held) = contents.services.get(service) else {
            let refreshed_ms = contents.now_us() / 1000;
            return ServiceView {
                changed: contents.absent,
                refreshed_ms,
                ..ServiceView::default()
            };
        };
        ServiceView {
            changed: held.changed,
            refreshed_ms: held.refreshed_ms.max(contents.now_us() / 1000),
            is_known: !held.is_gone(),
            instances: contents.places(service).into_values().map(|(.., it)| it.clone()).collect(),
        }
    }

    /// Returns the sequence number of a service's last change. A cached view with this number is
    /// still valid.
    #[must_use]
    pub fn last_change(&self, service: &ServiceKey) -> u64 {
        let contents = self.read();
        contents.services.get(service).map_or(contents.absent, |service| service.changed)
    }

    /// Returns the clients whose instances of a service have all been registered again by other
    /// clients, even if those have since deregistered.
    #[must_use]
    pub fn succeeded(&self, service: &ServiceKey) -> HashSet<ClientId> {
        let contents = self.read();
        let words = contents.words(service);
        let mut newest: BTreeMap<Place, u64> = BTreeMap::new();
        for Newest { record, .. } in &words {
            let mut note = |place: Place| {
                let stamp = newest.entry(place).or_default();
                *stamp = record.stamp.max(*stamp);
            };
            match &record.published {
                Published::Live(instances) => {
                    instances.iter().map(Instance::place).for_each(&mut note)
                }
                Published::Gone(places) => places.iter().cloned().for_each(&mut note),
            }
        }
        let is_succeeded = |record: &Registration| match &record.published {
            Published::Live(own) => {
                own.iter().all(|own| newest.get(&own.place()).is_some_and(|it| *it > record.stamp))
            }
            Published::Gone(_) => true,
        };
        let succeeded = words.into_iter().filter(|word| is_succeeded(word.record));
        succeeded.map(|word| word.client.clone()).collect()
    }

    /// Returns whether any client has registered instances of a service.
    #[must_use]
    pub fn is_published(&self, service: &ServiceKey) -> bool {
        let contents = self.read();
        let live = |held: &Held| matches!(held.record.published, Published::Live(_));
        contents.services.get(service).is_some_and(|service| service.records.values().any(live))
    }

    /// Marks a service as deleted. It disappears once only tombstones remain.
    pub fn remove_service(&self, service: &ServiceKey) {
        self.write(|contents| {
            if let Some(held) = contents.services.get_mut(service) {
                held.is_removed = true;
                contents.touch(service);
            }
        });
    }

    /// Returns the services that have records, including tombstones, sorted by key. `None` selects
    /// all namespaces.
    #[must_use]
    pub fn services(&self, namespace: Option<&str>) -> Vec<ServiceKey> {
        let contents = self.read();
        let all =
            contents.services.iter().filter(|(_, it)| !it.records.is_empty() && !it.is_gone());
        let keys = all.map(|(key, _)| key);
        let wanted = keys.filter(|key| namespace.is_none_or(|it| it == key.namespace()));
        let mut services: Vec<_> = wanted.cloned().collect();
        drop(contents);
        services.sort_unstable();
        services
    }

    /// Returns the live records of one client, or of all clients if `only` is `None`, sorted by
    /// service.
    #[must_use]
    pub fn published(
        &self,
        only: Option<&str>,
    ) -> Vec<(ClientId, SetId, ServiceKey, Box<[Instance]>)> {
        let contents = self.read();
        let mut published = Vec::new();
        for (key, service) in &contents.services {
            for ((client, set), Held { record, .. }) in &service.records {
                let Published::Live(instances) = &record.published else { continue };
                if only.is_none_or(|only| only == client.as_str()) {
                    published.push((client.clone(), *set, key.clone(), instances.clone()));
                }
            }
        }
        drop(contents);
        published.sort_unstable_by(|a, b| (&a.2, &a.0, a.1).cmp(&(&b.2, &b.0, b.1)));
        published
    }

    /// Returns the clients that publish a service, with their instances.
    #[must_use]
    pub fn publishers(&self, service: &ServiceKey) -> Vec<(ClientId, Box<[Instance]>)> {
        let contents = self.read();
        let words = contents.words(service).into_iter();
        let live = words.filter_map(|word| match &word.record.published {
            Published::Live(instances) => Some((word.client.clone(), instances.clone())),
            Published::Gone(_) => None,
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
            if *id == contents.me {
                counts.own += set.len();
            }
            if contents.is_silent(*id) {
                counts.silent += set.len();
            }
        }
        counts
    }
}
