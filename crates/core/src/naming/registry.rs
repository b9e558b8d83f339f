//! Who publishes which instances, on all nodes.
//!
//! A record belongs to the node that took the registration, whichever the client asked. Each node
//! has one set of records and only it changes them; copies of the others' sets come as deltas
//! ([`set`]). What is seen of a service is put together from all sets ([`view`]): at each
//! place the newest registration counts, so it does not matter how often a client was taken over or
//! met at two nodes. What time does to records is in [`liveness`], what becomes of those whose node
//! fell silent in [`silent`].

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

/// What one client publishes of one service, or that it does so no longer.
#[derive(Debug, Clone, PartialEq)]
pub enum Published {
    /// These instances.
    Live(Box<[Instance]>),
    /// It was taken back: older registrations at these places do not count. Kept for a while, so
    /// that no copy brings them back.
    Gone(Box<[Place]>),
}

impl Published {
    /// Bytes of addresses and metadata: all else is short.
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

/// What a client said of a service. It never changes: a newer one takes its place, in its set and in
/// its service, which share it.
#[derive(Debug, PartialEq)]
struct Registration {
    service: ServiceKey,
    client: ClientId,
    /// Of its set when this was written.
    version: u64,
    /// When it was registered, by the clock of all nodes ([`Contents::stamp`]).
    stamp: u64,
    published: Published,
}

#[derive(Debug)]
struct Held {
    record: Arc<Registration>,
    /// The last sign of life, or when it went. Of this node's own records.
    beat: Instant,
}

/// A service as this node knows it.
#[derive(Debug, Default)]
struct KnownService {
    /// By client and set.
    records: BTreeMap<(ClientId, SetId), Held>,
    /// Number of the last change: no two changes at this node have one number.
    changed: u64,
    /// `lastRefTime` at the least: larger than any that was told before the last change.
    refreshed_ms: u64,
    /// Somebody removed it: what is left of its instances does not count until one comes.
    is_removed: bool,
}

impl KnownService {
    /// Whether it was removed and has no instance any more: one that went may be heard of later than the
    /// removal.
    fn is_gone(&self) -> bool {
        let live = |held: &Held| matches!(held.record.published, Published::Live(_));
        self.is_removed && !self.records.values().any(live)
    }

    fn change(&mut self, number: u64, now_ms: u64) {
        // Clients pass over a list that is not newer than theirs, which may be of this moment.
        (self.changed, self.refreshed_ms) = (number, now_ms.max(self.refreshed_ms) + 1);
    }
}

#[derive(Debug)]
struct Contents {
    me: SetId,
    services: HashMap<ServiceKey, KnownService>,
    sets: BTreeMap<SetId, Set>,
    /// When the beats of this node's own records are looked at next, by version.
    due: BinaryHeap<Reverse<(Instant, u64)>>,
    /// Beats that came here for clients of other nodes, by the versions of their records.
    beats: BTreeMap<SetId, BTreeSet<u64>>,
    /// What was looked at of silent sets. Empty when it has changed how any set is kept up.
    left: BTreeMap<SetId, Left>,
    wall_ms: WallClock,
    /// The largest time that any node is known to have written at, in microseconds.
    clock_us: u64,
    changes: u64,
    /// Of the services that have no record: number of the last change of any of them.
    absent: u64,
    /// What changed since somebody took it.
    dirty: Changed,
    said: Option<Said>,
}

/// What operators say of an instance: its metadata with theirs over it, if they said anything.
pub type Word = dyn Fn(&ServiceKey, &Instance) -> Option<Metadata> + Send + Sync;

struct Said(Box<Word>);

impl fmt::Debug for Said {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Said")
    }
}

/// Which services changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Changed {
    /// These,
    pub services: BTreeSet<ServiceKey>,
    /// or any.
    pub any: bool,
}

/// What services look like from this node. Shared by all who serve.
#[derive(Debug)]
pub struct Registry {
    contents: RwLock<Contents>,
    /// A permit when there is something dirty.
    news: Notify,
    /// Wakes those who wait for a change of this node's own set.
    own: Notify,
    expires: AtomicBool,
}

/// Position in a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// In whose set.
    pub set: SetId,
    /// Of that set.
    pub version: u64,
}

impl Contents {
    /// Microseconds since 1970 by the clock that is furthest ahead: deltas carry it.
    fn now_us(&self) -> u64 {
        self.wall_ms.read().saturating_mul(1000).max(self.clock_us)
    }

    /// The same, and it grows with each call: so a later registration has a larger one wherever it is
    /// made.
    fn stamp(&mut self) -> u64 {
        self.clock_us = self.now_us().max(self.clock_us + 1);
        self.clock_us
    }

    /// A service looks different now.
    fn touch(&mut self, key: &ServiceKey) {
        self.changes += 1;
        let (changed, now_ms) = (self.changes, self.now_us() / 1000);
        match self.services.get_mut(key) {
            Some(service) => service.change(changed, now_ms),
            None => self.absent = changed,
        }
        self.note(key.clone());
    }

    /// Has those look at a service who go by what it was.
    fn note(&mut self, service: ServiceKey) {
        self.left.values_mut().for_each(|left| left.note_change(&service));
        self.dirty.services.insert(service);
    }

    fn record(&self, service: &ServiceKey, client: &ClientId, set: SetId) -> Option<&Registration> {
        let records = &self.services.get(service)?.records;
        records.get(&(client.clone(), set)).map(|held| &*held.record)
    }

    /// Writes a record of this node's own set.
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

    /// Puts a record in the place of the one that its client had in that set. Of another node's set:
    /// gives what this node has of the client itself.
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

    /// Takes a record out of the copy of a set.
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

    /// The newest registration of a client for a service, wherever it is.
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
    /// An empty registry of a node. `epoch` grows with each start of it.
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

    /// Time-outs go by what operators say, too. Called under the registry's lock.
    pub fn heed(&self, said: Box<Word>) {
        self.contents.write().said = Some(Said(said));
    }

    fn read(&self) -> RwLockReadGuard<'_, Contents> {
        self.contents.read()
    }

    /// Changes something, and wakes those who wait for it.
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

    /// Publishes instances of a client that belongs to this node: in the place of all that it
    /// published of the service before. One that sends beats may have taken them back at another
    /// node just now, so it is registered anew even if nothing else is new. True when it published
    /// nothing of the service here.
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
                // The same again is a sign of life, and news to nobody.
                contents.beat_own(version, now);
                return false;
            }
            let stamp = contents.stamp();
            contents.write_own(service, client, Published::Live(instances), stamp, now);
            before.is_none()
        })
    }

    /// Takes back what a client published. `place` is what the client says it was: a copy that a
    /// lost node left there goes, too, and what a node has that is out of reach. `None` when there was
    /// nothing.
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

    /// Whose record the newest one of a client is: where its requests are to go.
    #[must_use]
    pub fn holder(&self, service: &ServiceKey, client: &ClientId) -> Option<SetId> {
        self.read()
            .newest(service, client)
            .and_then(|(set, record)| matches!(record.published, Published::Live(_)).then_some(set))
    }

    /// Something that the cluster has agreed upon of a service is different.
    pub fn touch(&self, service: &ServiceKey) {
        self.write(|contents| contents.touch(service));
    }

    /// Anything may be different: the agreed state was replaced.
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

    /// Number of the last change of any service.
    #[must_use]
    pub fn change(&self) -> u64 {
        self.read().changes
    }

    /// Waits until services changed, and takes which. For one caller.
    pub async fn changed(&self) -> Changed {
        loop {
            let dirty = std::mem::take(&mut self.contents.write().dirty);
            if dirty != Changed::default() {
                return dirty;
            }
            self.news.notified().await;
        }
    }

    /// This node's own set.
    #[must_use]
    pub fn me(&self) -> SetId {
        self.read().me
    }
}

#[cfg(test)]
mod tests;
