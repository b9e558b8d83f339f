//! The registry of ephemeral instances on all nodes.
//!
//! A record is owned by the node that received the registration. Each node has one record set that
//! only it modifies, and receives the other nodes' sets as deltas ([`set`]). The view of a service
//! merges all sets ([`view`]). The newest registration at each address wins, so the result is the
//! same however often a client moved between nodes. [`liveness`] handles heartbeats and expiry, and
//! [`silent`] handles the records of unreachable nodes.

pub mod liveness;
pub mod set;
pub mod silent;
mod view;
mod wire;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::{RwLock, RwLockReadGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use self::set::{Set, SetId, Upkeep};
use self::silent::Left;
pub use self::view::{ServiceCounts, ServiceView};
use super::instance::{Instance, Metadata, Place};
use super::key::{ClientId, ServiceKey};
use crate::time::WallClock;

/// One client's instances of one service, or a tombstone for them.
#[derive(Debug, Clone, PartialEq)]
pub enum Published {
    /// The registered instances.
    Live(Box<[Instance]>),
    /// A tombstone that overrides older registrations at these addresses. It is retained for a
    /// while so that a stale replica cannot restore them.
    Gone(Box<[Place]>),
}

impl Published {
    /// Returns the size of the addresses and metadata in bytes. All other fields are small.
    fn text_bytes(&self) -> usize {
        let of_instance = |instance: &Instance| {
            let metadata = instance.metadata.iter().map(|(name, value)| name.len() + value.len());
            instance.ip.len() + metadata.sum::<usize>()
        };
        match self {
            Self::Live(instances) => instances.iter().map(of_instance).sum(),
            Self::Gone(places) => places.iter().map(|place| place.ip.len()).sum(),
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
    /// The registration time, by the hybrid logical clock ([`Contents::stamp`]).
    stamp: u64,
    published: Published,
}

#[derive(Debug)]
struct Held {
    record: Arc<Registration>,
    /// The time of the last heartbeat or of the deregistration. Used only for this node's own
    /// records.
    beat: Instant,
}

/// This node's records for one service.
#[derive(Debug, Default)]
struct KnownService {
    /// The records, by client and record set.
    records: BTreeMap<(ClientId, SetId), Held>,
    /// The sequence number of the last change, unique on this node.
    changed: u64,
    /// The lower bound for `lastRefTime`: greater than any value returned before the last change.
    refreshed_ms: u64,
    /// Whether the service was deleted. Its tombstones are then ignored until a new instance
    /// registers.
    is_removed: bool,
}

impl KnownService {
    /// Returns whether the service was deleted and has no instances. The deregistration of its last
    /// instance can arrive after the deletion.
    fn is_gone(&self) -> bool {
        let live = |held: &Held| matches!(held.record.published, Published::Live(_));
        self.is_removed && !self.records.values().any(live)
    }

    fn change(&mut self, number: u64, now_ms: u64) {
        // Clients ignore a list that is not newer than theirs, which may be from this millisecond.
        (self.changed, self.refreshed_ms) = (number, now_ms.max(self.refreshed_ms) + 1);
    }
}

#[derive(Debug)]
struct Contents {
    me: SetId,
    services: HashMap<ServiceKey, KnownService>,
    sets: BTreeMap<SetId, Set>,
    /// The next heartbeat check of each of this node's records, as (time, version).
    due: BinaryHeap<Reverse<(Instant, u64)>>,
    /// Heartbeats received here for other nodes' clients, as record versions to forward.
    beats: BTreeMap<SetId, BTreeSet<u64>>,
    /// Sweep progress for each orphaned set. Cleared whenever the sync state of any set changes.
    left: BTreeMap<SetId, Left>,
    wall_ms: WallClock,
    /// The latest write time seen from any node, in microseconds.
    clock_us: u64,
    changes: u64,
    /// The sequence number of the last change to any service that now has no records.
    absent: u64,
    /// The services that changed since the last call to [`Registry::changed`].
    dirty: Changed,
    said: Option<Said>,
}

/// Returns an instance's metadata merged with the operator's override, or `None` if there is no
/// override.
pub type Word = dyn Fn(&ServiceKey, &Instance) -> Option<Metadata> + Send + Sync;

struct Said(Box<Word>);

impl fmt::Debug for Said {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Said")
    }
}

/// The set of services that changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Changed {
    /// The services known to have changed.
    pub services: BTreeSet<ServiceKey>,
    /// Whether any other service may also have changed.
    pub any: bool,
}

/// This node's view of all ephemeral instances. Shared by all request handlers.
#[derive(Debug)]
pub struct Registry {
    contents: RwLock<Contents>,
    /// Signaled when there are changed services to collect.
    news: Notify,
    /// Signaled when this node's own record set changes.
    own: Notify,
    expires: AtomicBool,
}

/// A version of a record set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The record set.
    pub set: SetId,
    /// The version within that set.
    pub version: u64,
}

impl Contents {
    /// Returns the Unix time in microseconds by the most advanced clock seen. Deltas propagate it
    /// between nodes.
    fn now_us(&self) -> u64 {
        self.wall_ms.read().saturating_mul(1000).max(self.clock_us)
    }

    /// Returns a strictly increasing timestamp, so that a later registration wins regardless of
    /// which node received it.
    fn stamp(&mut self) -> u64 {
        self.clock_us = self.now_us().max(self.clock_us + 1);
        self.clock_us
    }

    /// Records that the view of a service changed.
    fn touch(&mut self, key: &ServiceKey) {
        self.changes += 1;
        let (changed, now_ms) = (self.changes, self.now_us() / 1000);
        match self.services.get_mut(key) {
            Some(service) => service.change(changed, now_ms),
            None => self.absent = changed,
        }
        self.note(key.clone());
    }

    /// Marks a service as changed for the orphan sweep and for subscribers.
    fn note(&mut self, service: ServiceKey) {
        self.left.values_mut().for_each(|left| left.note_change(&service));
        self.dirty.services.insert(service);
    }

    fn record(&self, service: &ServiceKey, client: &ClientId, set: SetId) -> Option<&Registration> {
        let records = &self.services.get(service)?.records;
        records.get(&(client.clone(), set)).map(|held| &*held.record)
    }

    /// Writes a record to this node's own set.
    fn write_own(
        &mut self,
        service: &ServiceKey,
        client: &ClientId,
        published: Published,
        stamp: u64,
        now: Instant,
    ) -> Written {
        let me = self.me;
        let set = self.sets.entry(me).or_insert_with(|| Set::new(Upkeep::Own));
        let version = set.next_version();
        let service = self.services.get_key_value(service).map_or(service, |(held, _)| held);
        let (service, client) = (service.clone(), client.clone());
        if client.sends_beats()
            && let Published::Live(instances) = &published
        {
            let look = liveness::first_look(&self.limits(&service, instances));
            self.due.push(Reverse((now + look, version)));
        }
        self.put(me, Arc::new(Registration { service, client, version, stamp, published }), now);
        Written { set: me, version }
    }

    /// Stores a record, replacing the client's previous record in that set. If the set belongs to
    /// another node, returns this node's own record for the same client.
    fn put(
        &mut self,
        id: SetId,
        record: Arc<Registration>,
        beat: Instant,
    ) -> Option<Arc<Registration>> {
        let (me, now_ms) = (self.me, self.now_us() / 1000);
        let set = self.sets.get_mut(&id)?;
        set.enter(&record);
        let is_gone = matches!(&record.published, Published::Gone(places) if !places.is_empty());
        let (service, place) = (record.service.clone(), (record.client.clone(), id));
        self.changes += 1;
        let held = self.services.entry(service.clone()).or_default();
        held.change(self.changes, now_ms);
        held.is_removed &= !matches!(record.published, Published::Live(_));
        let mine = if id == me { None } else { held.records.get(&(place.0.clone(), me)) };
        let mine = mine.map(|mine| Arc::clone(&mine.record));
        if let Some(before) = held.records.insert(place, Held { record, beat }) {
            set.leave(before.record.version);
        }
        if is_gone {
            self.prune(&service);
        }
        self.note(service);
        mine
    }

    /// Removes a record from the local copy of a set.
    fn drop_version(&mut self, id: SetId, version: u64) {
        let Some(record) = self.sets.get_mut(&id).and_then(|set| set.leave(version)) else {
            return;
        };
        let Registration { service, client, published, .. } = &*record;
        let Some(held) = self.services.get_mut(service) else { return };
        held.records.remove(&(client.clone(), id));
        let is_empty = held.records.is_empty();
        if is_empty {
            self.services.remove(service);
        }
        if is_empty || matches!(published, Published::Live(_)) {
            self.touch(service);
        }
    }

    /// Returns a client's newest record for a service, from any set.
    fn newest(&self, service: &ServiceKey, client: &ClientId) -> Option<(SetId, &Registration)> {
        let records = &self.services.get(service)?.records;
        let of_client = records.range((client.clone(), SetId::FIRST)..);
        let of_client = of_client.take_while(|((held, _), _)| held == client);
        of_client
            .map(|((_, set), held)| (*set, &*held.record))
            .max_by_key(|(set, record)| (record.stamp, *set))
    }
}

impl Registry {
    /// Creates an empty registry. `epoch` must increase with each start of the node.
    #[must_use]
    pub fn new(node: u64, epoch: u64, wall_ms: WallClock) -> Self {
        let me = SetId { node, epoch };
        let contents = Contents {
            me,
            services: HashMap::new(),
            sets: BTreeMap::from([(me, Set::new(Upkeep::Own))]),
            due: BinaryHeap::new(),
            beats: BTreeMap::new(),
            left: BTreeMap::new(),
            wall_ms,
            clock_us: 0,
            changes: 0,
            absent: 0,
            dirty: Changed::default(),
            said: None,
        };
        let expires = AtomicBool::new(true);
        Self { contents: RwLock::new(contents), news: Notify::new(), own: Notify::new(), expires }
    }

    /// Sets the metadata override lookup, so that overrides also apply to heartbeat timeouts. The
    /// lookup runs under the registry lock.
    pub fn heed(&self, said: Box<Word>) {
        self.contents.write().said = Some(Said(said));
    }

    fn read(&self) -> RwLockReadGuard<'_, Contents> {
        self.contents.read()
    }

    /// Runs `change` under the write lock, then wakes the tasks that wait for changes.
    fn write<T>(&self, change: impl FnOnce(&mut Contents) -> T) -> T {
        let mut contents = self.contents.write();
        let me = contents.me;
        let version = |contents: &Contents| contents.sets.get(&me).map_or(0, Set::version);
        let before = version(&contents);
        let done = change(&mut contents);
        let (is_dirty, is_own) =
            (contents.dirty != Changed::default(), version(&contents) != before);
        drop(contents);
        if is_dirty {
            self.news.notify_one();
        }
        if is_own {
            self.own.notify_waiters();
        }
        done
    }

    /// Registers the instances of a client of this node, replacing its previous instances of the
    /// service. Returns true if the client had none on this node.
    ///
    /// A heartbeat client always gets a new record, even for identical instances, because it may
    /// have just deregistered them on another node.
    pub fn register(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        instances: Box<[Instance]>,
        now: Instant,
    ) -> bool {
        self.write(|contents| {
            let own = contents.newest(service, client).filter(|(set, _)| *set == contents.me);
            let before = match own {
                Some((_, Registration { published: Published::Live(held), version, .. })) => {
                    Some((*version, *held == instances && !client.sends_beats()))
                }
                _ => None,
            };
            if let Some((version, true)) = before {
                // An identical registration counts as a heartbeat and notifies no subscriber.
                contents.beat_own(version, now);
                return false;
            }
            let stamp = contents.stamp();
            contents.write_own(service, client, Published::Live(instances), stamp, now);
            before.is_none()
        })
    }

    /// Deregisters a client's instances. `place` is the address that the client supplied; it is
    /// used to also remove a record left by a failed node or held by an unreachable one. Returns
    /// `None` if there was nothing to remove.
    pub fn deregister(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        place: Option<&Place>,
        now: Instant,
    ) -> Option<Written> {
        self.write(|contents| {
            let newest = contents.newest(service, client).map(|(_, record)| record);
            let (places, stamp): (Box<[Place]>, u64) = match newest {
                Some(Registration { published: Published::Live(held), stamp, .. }) => {
                    (held.iter().map(Instance::place).collect(), *stamp)
                }
                _ => {
                    let place = place?;
                    let stamp = match contents.left_behind(service, place) {
                        Some(stamp) => stamp,
                        None if contents.misses_some() => contents.stamp(),
                        None => return None,
                    };
                    (Box::from([place.clone()]), stamp)
                }
            };
            Some(contents.write_own(service, client, Published::Gone(places), stamp, now))
        })
    }

    /// Returns the set that holds a client's newest live record. The client's requests should go to
    /// that set's node.
    #[must_use]
    pub fn holder(&self, service: &ServiceKey, client: &ClientId) -> Option<SetId> {
        self.read()
            .newest(service, client)
            .and_then(|(set, record)| matches!(record.published, Published::Live(_)).then_some(set))
    }

    /// Marks a service as changed after its Raft-replicated data changed.
    pub fn touch(&self, service: &ServiceKey) {
        self.write(|contents| contents.touch(service));
    }

    /// Marks all services as changed after the Raft-replicated state was replaced.
    pub fn touch_all(&self) {
        self.write(|contents| {
            contents.changes += 1;
            contents.left.clear();
            contents.absent = contents.changes;
            let now_ms = contents.now_us() / 1000;
            contents
                .services
                .values_mut()
                .for_each(|service| service.change(contents.absent, now_ms));
            contents.dirty.any = true;
        });
    }

    /// Returns the sequence number of the last change to any service.
    #[must_use]
    pub fn change(&self) -> u64 {
        self.read().changes
    }

    /// Waits for changes, then returns and clears the set of changed services. Supports only one
    /// caller.
    pub async fn changed(&self) -> Changed {
        loop {
            let dirty = std::mem::take(&mut self.contents.write().dirty);
            if dirty != Changed::default() {
                return dirty;
            }
            self.news.notified().await;
        }
    }

    /// Returns the ID of this node's own record set.
    #[must_use]
    pub fn me(&self) -> SetId {
        self.read().me
    }
}

#[cfg(test)]
mod tests;
