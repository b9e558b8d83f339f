//! The registry of ephemeral instances on all nodes.
//!
//! A record, one client's instances of one service, is owned by the node that received it. Each
//! node modifies only its own record set, and receives the other nodes' sets as deltas
//! ([`node_records`]). The view of a service merges all sets ([`view`]). The newest registration at
//! each address wins, however often a client moved between nodes. [`liveness`] handles heartbeats
//! and expiry, and [`orphans`] handles the records of unreachable nodes. Both leave it to a
//! [`silence`] rule how long a client has been silent. [`journal`] records each change with its cause,
//! and [`budget`] limits the memory. [`lost_addresses`] counts the clients that return after an outage.
//! [`list_time`] orders the instance lists that clients receive. [`previous_connection`] deregisters what a
//! client registered before it reconnected.

mod budget;
mod codec;
pub mod journal;
mod list_time;
pub mod liveness;
pub mod lost_addresses;
pub mod node_records;
pub mod orphans;
pub mod previous_connection;
mod registration;
pub mod silence;
mod view;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use self::budget::RegistryBudget;
use self::journal::{InstanceJournal, SuspectQueue, Suspicion};
use self::list_time::{ListTime, SharedListTimes};
use self::node_records::{NodeRecords, SetId, SyncState};
use self::orphans::SweepProgress;
use self::silence::HeartbeatTrail;
pub use self::view::{ServiceCounts, ServiceView};
use super::instance::{Instance, InstanceAddress, Metadata};
use super::key::{ClientId, ServiceKey};
use crate::time::WallClock;

/// One client's instances of one service, or a tombstone for them.
#[derive(Debug, Clone, PartialEq)]
pub enum RecordData {
    /// The registered instances.
    Live(Arc<[Instance]>),
    /// A tombstone that overrides older registrations at these addresses. It is retained for a
    /// while so that a stale replica cannot restore them.
    Tombstone(Box<[InstanceAddress]>),
}

impl RecordData {
    /// Returns the size of the addresses and metadata in bytes. All other fields are small.
    fn text_bytes(&self) -> usize {
        let instance_bytes = |instance: &Instance| {
            let metadata = instance.metadata.iter().map(|(name, value)| name.len() + value.len());
            instance.ip.len() + metadata.sum::<usize>()
        };
        match self {
            Self::Live(instances) => instances.iter().map(instance_bytes).sum(),
            Self::Tombstone(addresses) => addresses.iter().map(|address| address.ip.len()).sum(),
        }
    }
}

/// One client's registration for one service. Immutable: a newer record replaces it. The record set
/// and the service entry share it.
#[derive(Debug, PartialEq)]
struct Registration {
    service: ServiceKey,
    client: ClientId,
    /// The version of the record set at which this record was written.
    version: u64,
    /// The registration time, by the hybrid logical clock ([`RegistryState::timestamp`]).
    timestamp: u64,
    data: RecordData,
}

#[derive(Debug)]
struct RecordState {
    record: Arc<Registration>,
    /// The time of the last heartbeat or, for a tombstone, of the deregistration. Used only for the
    /// records that this node owns.
    last_heartbeat: Instant,
    /// The earlier heartbeats, if this node owns the record and its client sends any.
    trail: Option<Box<HeartbeatTrail>>,
}

/// The records of one service that this node knows, from the record sets of all nodes.
#[derive(Debug, Default)]
struct ServiceRecords {
    /// The records, by client and record set.
    records: BTreeMap<(ClientId, SetId), RecordState>,
    /// The value of this node's change counter at the service's last change.
    changed: u64,
    list_time: ListTime,
    /// Whether the service was deleted. Its remaining tombstones then no longer make it visible. A
    /// new registration clears the flag.
    is_removed: bool,
}

impl ServiceRecords {
    /// Returns whether the service was deleted and has no instances. Both are checked, because the
    /// deregistration of its last instance can arrive after the deletion.
    fn is_deleted(&self) -> bool {
        let live = |existing: &RecordState| matches!(existing.record.data, RecordData::Live(_));
        self.is_removed && !self.records.values().any(live)
    }

    fn mark_changed(&mut self, number: u64, now_ms: u64) {
        self.changed = number;
        self.list_time.advance(now_ms);
    }
}

#[derive(Debug)]
struct RegistryState {
    local_set: SetId,
    services: HashMap<ServiceKey, ServiceRecords>,
    /// The keys of `services` in order, so that a list of one namespace passes no others.
    sorted_services: BTreeSet<ServiceKey>,
    sets: BTreeMap<SetId, NodeRecords>,
    /// The next expiry check of each record that this node owns, as (due time, record version).
    expiry_checks: BinaryHeap<Reverse<(Instant, u64)>>,
    /// Heartbeats to forward to other nodes: the versions of the records that received one, by
    /// record set.
    pending_heartbeats: BTreeMap<SetId, BTreeSet<u64>>,
    /// The cleanup progress of each orphaned set, whose owner is unreachable or has restarted.
    /// Cleared whenever the sync state of any set changes.
    sweeps: BTreeMap<SetId, SweepProgress>,
    /// Whether this node reaches no majority of the voters.
    is_minority: bool,
    wall_ms: WallClock,
    /// The hybrid logical clock: the highest time read or issued here or seen in a delta, in
    /// microseconds. It is atomic because readers advance it under the read lock.
    clock_us: AtomicU64,
    changes: u64,
    /// The change number reported for services without records: that of the last change to any of
    /// them.
    last_absent_change: u64,
    absent_list_times: SharedListTimes,
    /// The services that changed since the last call to [`Registry::changed`].
    dirty: ChangedServices,
    override_lookup: Option<OverrideLookup>,
    journal: InstanceJournal,
    budget: RegistryBudget,
    /// The services that may have lost their last serving instance.
    suspects: SuspectQueue,
}

/// Returns an instance's metadata merged with the operator's override, or `None` if there is no
/// override.
pub type MetadataOverrideFn = dyn Fn(&ServiceKey, &Instance) -> Option<Metadata> + Send + Sync;

struct OverrideLookup(Box<MetadataOverrideFn>);

impl fmt::Debug for OverrideLookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OverrideLookup")
    }
}

/// The set of services that changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangedServices {
    /// The services known to have changed.
    pub services: BTreeSet<ServiceKey>,
    /// Whether any other service may also have changed.
    pub any: bool,
}

/// This node's view of all ephemeral instances. Shared by all request handlers.
#[derive(Debug)]
pub struct Registry {
    state: RwLock<RegistryState>,
    /// Signaled when `dirty` has changed services for `Registry::changed` to return.
    changed_notify: Notify,
    /// Signaled when this node's own record set, which holds the registrations that it received,
    /// changes.
    own_set_notify: Notify,
    expires: AtomicBool,
}

/// A position in the changes of one node's record set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordVersion {
    /// The record set.
    pub set: SetId,
    /// The version within that set.
    pub version: u64,
}

impl RegistryState {
    /// Returns the Unix time in microseconds: the later of this node's wall clock and the highest
    /// timestamp seen, including those in other nodes' deltas. It never decreases.
    fn now_us(&self) -> u64 {
        let wall_us = self.wall_ms.read().saturating_mul(1000);
        self.clock_us.fetch_max(wall_us, Ordering::Relaxed).max(wall_us)
    }

    /// Returns a strictly increasing timestamp, so that a later registration wins regardless of
    /// which node received it.
    fn timestamp(&mut self) -> u64 {
        *self.clock_us.get_mut() += 1;
        self.now_us()
    }

    /// Records that the view of a service changed.
    fn touch(&mut self, key: &ServiceKey) {
        self.changes += 1;
        let changed = self.changes;
        let now_ms = self.now_us() / 1000;
        match self.services.get_mut(key) {
            Some(service) => service.mark_changed(changed, now_ms),
            None => {
                self.last_absent_change = changed;
                self.absent_list_times.advance(key, now_ms);
            }
        }
        self.mark_dirty(key.clone());
    }

    /// Marks a service as changed for the orphan sweep and for subscribers.
    fn mark_dirty(&mut self, service: ServiceKey) {
        self.sweeps.values_mut().for_each(|sweep| sweep.mark_changed(&service));
        self.dirty.services.insert(service);
    }

    fn record(&self, service: &ServiceKey, client: &ClientId, set: SetId) -> Option<&Registration> {
        let records = &self.services.get(service)?.records;
        records.get(&(client.clone(), set)).map(|existing| &*existing.record)
    }

    /// Writes a record to this node's own set: the record set that holds the registrations and
    /// deregistrations that this process received, and that the other nodes replicate.
    fn write_own(
        &mut self,
        service: &ServiceKey,
        client: &ClientId,
        data: RecordData,
        timestamp: u64,
        now: Instant,
    ) -> RecordVersion {
        let local_set = self.local_set;
        let set = self.sets.entry(local_set).or_insert_with(|| NodeRecords::new(SyncState::Own));
        let version = set.next_version();
        let service =
            self.services.get_key_value(service).map_or(service, |(existing, _)| existing);
        let service = service.clone();
        let client = client.clone();
        let trail = match &data {
            RecordData::Live(instances) if client.uses_heartbeats() => {
                Some(self.schedule_expiry(&service, &client, instances, version, now))
            }
            RecordData::Live(_) | RecordData::Tombstone(_) => None,
        };
        let record = Arc::new(Registration { service, client, version, timestamp, data });
        self.put(local_set, RecordState { record, last_heartbeat: now, trail });
        RecordVersion { set: local_set, version }
    }

    /// Stores a record in a set, replacing the client's previous record for the service there. If
    /// the set belongs to another node, returns the record that this node itself owns for the same
    /// client and service, if any.
    fn put(&mut self, id: SetId, state: RecordState) -> Option<Arc<Registration>> {
        let record = &state.record;
        let local_set = self.local_set;
        let now_ms = self.now_us() / 1000;
        let set = self.sets.get_mut(&id)?;
        set.insert(record);
        let is_tombstone =
            matches!(&record.data, RecordData::Tombstone(addresses) if !addresses.is_empty());
        let service = record.service.clone();
        let record_key = (record.client.clone(), id);
        self.changes += 1;
        let existing = self.services.entry(service.clone()).or_insert_with(|| {
            self.sorted_services.insert(service.clone());
            let list_time = self.absent_list_times.get(&service);
            ServiceRecords { list_time, ..ServiceRecords::default() }
        });
        existing.mark_changed(self.changes, now_ms);
        existing.is_removed &= !matches!(record.data, RecordData::Live(_));
        let local_record = if id == local_set {
            None
        } else {
            existing.records.get(&(record_key.0.clone(), local_set))
        };
        let local_record = local_record.map(|local_record| Arc::clone(&local_record.record));
        let is_serving = record.data.is_serving();
        let mut suspicion = Suspicion::Changed;
        self.budget.add(record, existing.records.len());
        if let Some(before) = existing.records.insert(record_key, state) {
            set.remove(before.record.version);
            self.budget.remove(&before.record, existing.records.len());
            if !before.record.data.instances().is_empty() {
                suspicion = Suspicion::LostInstance;
            }
        }
        if !is_serving {
            self.suspect(&service, suspicion);
        }
        if is_tombstone {
            self.prune(&service);
        }
        self.mark_dirty(service);
        local_record
    }

    /// Removes the record with this version from this node's copy of record set `id`.
    fn drop_version(&mut self, id: SetId, version: u64) {
        let Some(record) = self.sets.get_mut(&id).and_then(|set| set.remove(version)) else {
            return;
        };
        let Registration { service, client, data, .. } = &*record;
        let Some(existing) = self.services.get_mut(service) else { return };
        if let Some(removed) = existing.records.remove(&(client.clone(), id)) {
            self.budget.remove(&removed.record, existing.records.len());
        }
        let is_empty = existing.records.is_empty();
        if is_empty {
            self.absent_list_times.insert(service, existing.list_time);
            self.services.remove(service);
            self.sorted_services.remove(service);
        }
        if is_empty || matches!(data, RecordData::Live(_)) {
            self.touch(service);
        }
        if !data.instances().is_empty() {
            self.suspect(service, Suspicion::LostInstance);
        }
    }

    /// Returns a client's newest record for a service, and the record set that holds it.
    fn newest(&self, service: &ServiceKey, client: &ClientId) -> Option<(SetId, &Registration)> {
        let records = &self.services.get(service)?.records;
        let client_records = records.range((client.clone(), SetId::FIRST)..);
        let client_records = client_records.take_while(|((existing, _), _)| existing == client);
        client_records
            .map(|((_, set), existing)| (*set, &*existing.record))
            .max_by_key(|(set, record)| (record.timestamp, *set))
    }
}

impl Registry {
    /// Creates an empty registry. `epoch` must increase with each start of the node.
    #[must_use]
    pub fn new(node: u64, epoch: u64, wall_ms: WallClock) -> Self {
        let local_set = SetId { node, epoch };
        let state = RegistryState {
            local_set,
            services: HashMap::new(),
            sorted_services: BTreeSet::new(),
            sets: BTreeMap::from([(local_set, NodeRecords::new(SyncState::Own))]),
            expiry_checks: BinaryHeap::new(),
            pending_heartbeats: BTreeMap::new(),
            sweeps: BTreeMap::new(),
            is_minority: false,
            wall_ms,
            clock_us: AtomicU64::new(0),
            changes: 0,
            last_absent_change: 0,
            absent_list_times: SharedListTimes::default(),
            dirty: ChangedServices::default(),
            override_lookup: None,
            journal: InstanceJournal::default(),
            budget: RegistryBudget::default(),
            suspects: SuspectQueue::default(),
        };
        let expires = AtomicBool::new(true);
        Self {
            state: RwLock::new(state),
            changed_notify: Notify::new(),
            own_set_notify: Notify::new(),
            expires,
        }
    }

    /// Sets the metadata override lookup, so that overrides also apply to heartbeat timeouts. The
    /// lookup runs under the registry lock.
    pub fn set_override_lookup(&self, override_lookup: Box<MetadataOverrideFn>) {
        self.state.write().override_lookup = Some(OverrideLookup(override_lookup));
    }

    fn read(&self) -> RwLockReadGuard<'_, RegistryState> {
        self.state.read()
    }

    /// Runs `change` under the write lock, then wakes the tasks that wait for changes.
    fn write<T>(&self, change: impl FnOnce(&mut RegistryState) -> T) -> T {
        let mut state = self.state.write();
        let local_set = state.local_set;
        let version =
            |state: &RegistryState| state.sets.get(&local_set).map_or(0, NodeRecords::version);
        let before = version(&state);
        let result = change(&mut state);
        let is_dirty = state.dirty != ChangedServices::default();
        let is_own = version(&state) != before;
        drop(state);
        if is_dirty {
            self.changed_notify.notify_one();
        }
        if is_own {
            self.own_set_notify.notify_waiters();
        }
        result
    }

    /// Returns the record set that holds a client's newest record, unless that is a tombstone. The
    /// client's requests should go to the node that owns the set.
    #[must_use]
    pub fn owner_set(&self, service: &ServiceKey, client: &ClientId) -> Option<SetId> {
        self.read()
            .newest(service, client)
            .and_then(|(set, record)| matches!(record.data, RecordData::Live(_)).then_some(set))
    }

    /// Marks a service as changed after its Raft-replicated data changed.
    pub fn touch(&self, service: &ServiceKey) {
        self.write(|state| {
            state.touch(service);
            state.suspect(service, Suspicion::Changed);
        });
    }

    /// Marks all services as changed after the Raft-replicated state was replaced.
    pub fn touch_all(&self) {
        self.write(|state| {
            state.changes += 1;
            state.sweeps.clear();
            state.last_absent_change = state.changes;
            let now_ms = state.now_us() / 1000;
            state.absent_list_times.advance_all(now_ms);
            state
                .services
                .values_mut()
                .for_each(|service| service.mark_changed(state.last_absent_change, now_ms));
            state.dirty.any = true;
        });
    }

    /// Returns the sequence number of the last change to any service.
    #[must_use]
    pub fn change(&self) -> u64 {
        self.read().changes
    }

    /// Waits for changes, then returns and clears the set of changed services. Supports only one
    /// caller.
    pub async fn changed(&self) -> ChangedServices {
        loop {
            let dirty = std::mem::take(&mut self.state.write().dirty);
            if dirty != ChangedServices::default() {
                return dirty;
            }
            self.changed_notify.notified().await;
        }
    }

    /// Returns the ID of this node's own record set, which holds the registrations that it
    /// received.
    #[must_use]
    pub fn local_set(&self) -> SetId {
        self.read().local_set
    }
}

#[cfg(test)]
mod tests;
