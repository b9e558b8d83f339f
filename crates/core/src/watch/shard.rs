//! One shard of the watch index: a chained hash table from key to its list of listeners.
//!
//! The layout minimizes memory and cache misses from a key to its first listener: bucket (4 bytes)
//! → [`WatchedKey`] (24 bytes per watched key) → [`Listener`] (32 bytes per key of each waiter). A
//! key's listeners form a doubly linked list, so removing one is O(1) and touches only this shard.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, RandomState};

use tokio::time::Instant;

use super::slab::{NIL, Slab, slot_bytes};
use super::{ClientMd5, WaiterId, WatchedVersion};
use crate::content::Md5;
use crate::key::GroupKey;
use crate::model::gray::PublishedVersions;

/// Width in bits of the ID of a watched key's entry. The highest value is reserved for `NO_ENTRY`.
const ENTRY_BITS: u32 = 20;
const NO_ENTRY: u32 = (1 << ENTRY_BITS) - 1;
/// Width in bits of a listener's index within its shard. The high byte of a `ListenerId` is the
/// shard number.
pub(super) const LISTENER_BITS: u32 = 24;
const MIN_BUCKETS: usize = 8;
/// Capacity to which a shard's map of changed keys shrinks after they are dispatched.
const RETAINED_DIRTY_CAPACITY: usize = 32;

/// A `BuildHasher` that clones an initial hasher state.
#[derive(Debug, Clone)]
pub(super) struct KeyHasher(DefaultHasher);

impl KeyHasher {
    /// Creates a hasher with a random seed.
    pub(super) fn seeded() -> Self {
        Self(RandomState::new().build_hasher())
    }

    /// Creates a hasher with a fixed seed.
    pub(super) fn unseeded() -> Self {
        Self(DefaultHasher::new())
    }
}

impl BuildHasher for KeyHasher {
    type Hasher = DefaultHasher;

    fn build_hasher(&self) -> DefaultHasher {
        self.0.clone()
    }
}

const _: () = assert!(slot_bytes::<WatchedKey>() == 24 && slot_bytes::<Listener>() == 32);

/// A watched key.
#[derive(Debug)]
struct WatchedKey {
    key: GroupKey,
    /// The first listener of this key. Never [`NIL`], because the key is removed with its last
    /// listener.
    head: u32,
    /// High 12 bits: part of the key's hash, which avoids most string comparisons in a chain. Low
    /// 20 bits: the next entry in the bucket.
    link: u32,
}

impl WatchedKey {
    const fn next(&self) -> u32 {
        self.link & NO_ENTRY
    }

    fn set_next(&mut self, next: u32) {
        self.link = (self.link & !NO_ENTRY) | next;
    }
}

/// One waiter's registration for one key, with the client's MD5.
#[derive(Debug)]
struct Listener {
    digest: [u8; 16],
    waiter: WaiterId,
    /// Links in the key's listener list, [`NIL`] at the ends.
    prev: u32,
    next: u32,
    /// From the low bits up: the ID of the watched key's entry (20 bits), the waiter's tag (8 bits)
    /// and the [`ClientMd5`] variant (3 bits).
    packed: u32,
}

const KIND_EMPTY: u32 = 0;
const KIND_DIGEST: u32 = 1;
const KIND_OTHER: u32 = 2;
const KIND_OUTDATED: u32 = 3;
const KIND_FETCHED: u32 = 4;
const KIND_FETCHED_ABSENT: u32 = 5;

impl Listener {
    fn new(entry: u32, next: u32, md5: ClientMd5, tag: u8, waiter: WaiterId) -> Self {
        let mut listener = Self { digest: [0; 16], waiter, prev: NIL, next, packed: entry };
        listener.update_md5(md5, tag);
        listener
    }

    fn update_md5(&mut self, md5: ClientMd5, tag: u8) {
        let (kind, digest) = match md5 {
            ClientMd5::Empty => (KIND_EMPTY, [0; 16]),
            ClientMd5::Digest(Md5(digest)) => (KIND_DIGEST, digest),
            ClientMd5::Other => (KIND_OTHER, [0; 16]),
            ClientMd5::Outdated => (KIND_OUTDATED, [0; 16]),
            ClientMd5::Fetched(Some(Md5(digest))) => (KIND_FETCHED, digest),
            ClientMd5::Fetched(None) => (KIND_FETCHED_ABSENT, [0; 16]),
        };
        self.digest = digest;
        self.packed = self.entry() | (u32::from(tag) << ENTRY_BITS) | (kind << (ENTRY_BITS + 8));
    }

    const fn entry(&self) -> u32 {
        self.packed & NO_ENTRY
    }

    fn tag(&self) -> u8 {
        ((self.packed >> ENTRY_BITS) & 0xff).try_into().unwrap_or_default()
    }

    fn md5(&self) -> ClientMd5 {
        match self.packed >> (ENTRY_BITS + 8) {
            KIND_EMPTY => ClientMd5::Empty,
            KIND_DIGEST => ClientMd5::Digest(Md5(self.digest)),
            KIND_OUTDATED => ClientMd5::Outdated,
            KIND_FETCHED => ClientMd5::Fetched(Some(Md5(self.digest))),
            KIND_FETCHED_ABSENT => ClientMd5::Fetched(None),
            _ => ClientMd5::Other,
        }
    }
}

/// The watched keys and listeners of one shard.
#[derive(Debug)]
pub(super) struct Shard {
    /// The ID of the first entry in each hash bucket. The length is a power of two, or 0 before the
    /// first key.
    buckets: Vec<u32>,
    entries: Slab<WatchedKey>,
    listeners: Slab<Listener>,
    /// The IDs of the watched keys with undispatched changes, each with the time of the first such
    /// change. A key that loses its last listener is removed here too.
    dirty: HashMap<u32, Instant, BuildHasherDefault<DefaultHasher>>,
    /// The IDs of the watched keys that have a listener whose notification is deferred.
    deferred: BTreeSet<u32>,
    /// The next listener to visit in the current fan-out, the pass that notifies one key's
    /// listeners. It advances if that listener is removed.
    cursor: u32,
}

impl Shard {
    pub(super) fn new() -> Self {
        Self {
            buckets: Vec::new(),
            entries: Slab::new(NO_ENTRY),
            listeners: Slab::new((1 << LISTENER_BITS) - 1),
            dirty: HashMap::default(),
            deferred: BTreeSet::new(),
            cursor: NIL,
        }
    }

    pub(super) const fn watched_keys(&self) -> usize {
        self.entries.len()
    }

    pub(super) const fn listeners(&self) -> usize {
        self.listeners.len()
    }

    pub(super) fn dirty(&self) -> usize {
        self.dirty.len()
    }

    /// Adds a listener. Returns `None` if the shard is full.
    pub(super) fn listen(
        &mut self,
        hasher: &KeyHasher,
        hash: u64,
        key: GroupKey,
        WatchedVersion { tag, client_md5: md5 }: WatchedVersion,
        waiter: WaiterId,
    ) -> Option<u32> {
        let found = self.find(hash, &key);
        let (entry, head) = match found {
            Some(entry) => (entry, self.entries.get(entry)?.head),
            None => (self.add_entry(hasher, hash, key)?, NIL),
        };
        let Some(id) = self.listeners.insert(Listener::new(entry, head, md5, tag, waiter)) else {
            if found.is_none() {
                self.remove_entry(hasher, entry);
            }
            return None;
        };
        if let Some(second) = self.listeners.get_mut(head) {
            second.prev = id;
        }
        if let Some(entry) = self.entries.get_mut(entry) {
            entry.head = id;
        }
        Some(id)
    }

    /// Updates a listener's MD5 and tag.
    pub(super) fn update_md5(&mut self, id: u32, md5: ClientMd5, tag: u8) {
        if let Some(listener) = self.listeners.get_mut(id) {
            listener.update_md5(md5, tag);
        }
    }

    /// Records the MD5 that a listener's client has read. See [`super::WatchIndex::record_fetch`].
    pub(super) fn record_fetch(&mut self, id: u32, md5: Option<Md5>) {
        if let Some(listener) = self.listeners.get_mut(id)
            && !matches!(listener.md5(), ClientMd5::Empty | ClientMd5::Digest(_))
        {
            listener.update_md5(ClientMd5::Fetched(md5), listener.tag());
        }
    }

    /// Returns a listener's MD5.
    pub(super) fn md5(&self, id: u32) -> Option<ClientMd5> {
        self.listeners.get(id).map(|listener| listener.md5())
    }

    /// Removes a listener, and the key's entry if it was the last one.
    pub(super) fn unlisten(&mut self, hasher: &KeyHasher, id: u32) {
        let Some(removed) = self.listeners.remove(id) else { return };
        if self.cursor == id {
            self.cursor = removed.next;
        }
        if let Some(next) = self.listeners.get_mut(removed.next) {
            next.prev = removed.prev;
        }
        if let Some(before) = self.listeners.get_mut(removed.prev) {
            before.next = removed.next;
        } else if removed.next == NIL {
            self.remove_entry(hasher, removed.entry());
        } else if let Some(entry) = self.entries.get_mut(removed.entry()) {
            entry.head = removed.next;
        }
    }

    /// Marks a key as dirty. Returns true if the key is watched and was not already dirty.
    pub(super) fn mark_dirty(&mut self, hash: u64, key: &GroupKey, at: Instant) -> bool {
        let Some(entry) = self.find(hash, key) else { return false };
        let before = self.dirty.len();
        self.dirty.entry(entry).or_insert(at);
        self.dirty.len() > before
    }

    /// Records that a key, if it is watched, must be dispatched when the node is current.
    pub(super) fn defer(&mut self, hash: u64, key: &GroupKey) {
        self.deferred.extend(self.find(hash, key));
    }

    /// Marks the deferred keys as dirty. Returns whether any key is dirty.
    pub(super) fn mark_deferred_dirty(&mut self, at: Instant) -> bool {
        self.dirty.extend(std::mem::take(&mut self.deferred).into_iter().map(|entry| (entry, at)));
        !self.dirty.is_empty()
    }

    /// Moves the dirty keys to `into` and clears their marks.
    pub(super) fn take_dirty(&mut self, into: &mut Vec<(GroupKey, Instant)>) {
        for (id, at) in self.dirty.drain() {
            if let Some(entry) = self.entries.get(id) {
                into.push((entry.key.clone(), at));
            }
        }
        self.dirty.shrink_to(RETAINED_DIRTY_CAPACITY);
    }

    /// Points the cursor at a key's first listener, where `fan_out` starts notifying.
    pub(super) fn start_fan_out(&mut self, hash: u64, key: &GroupKey) {
        let entry = self.find(hash, key).and_then(|entry| self.entries.get(entry));
        self.cursor = entry.map_or(NIL, |entry| entry.head);
    }

    /// Advances the cursor over up to `limit` listeners. Calls `wake` for each listener whose MD5
    /// differs from the formal MD5 in `server`, or for every listener if the config has gray
    /// releases, unless `defers` holds for its MD5. A woken listener's MD5 becomes unknown until the
    /// client sends it again. Returns true if listeners remain.
    pub(super) fn fan_out(
        &mut self,
        server: &PublishedVersions,
        limit: usize,
        defers: impl Fn(ClientMd5) -> bool,
        mut wake: impl FnMut(WaiterId, u8, ClientMd5) -> bool,
    ) -> bool {
        let formal = server.formal;
        let is_gray = server.releases.is_some();
        for _ in 0..limit {
            let Some(listener) = self.listeners.get_mut(self.cursor) else { break };
            self.cursor = listener.next;
            let client_md5 = listener.md5();
            let may_differ = is_gray || !client_md5.matches(formal);
            if may_differ && defers(client_md5) {
                self.deferred.insert(listener.entry());
            } else if may_differ && wake(listener.waiter, listener.tag(), client_md5) {
                listener.update_md5(ClientMd5::Other, listener.tag());
            }
        }
        self.cursor != NIL
    }

    /// Calls `visit` with each listener of a key and its MD5.
    pub(super) fn listeners_of(
        &self,
        hash: u64,
        key: &GroupKey,
        visit: &mut dyn FnMut(WaiterId, ClientMd5),
    ) {
        let entry = self.find(hash, key).and_then(|entry| self.entries.get(entry));
        let mut at = entry.map_or(NIL, |entry| entry.head);
        while let Some(listener) = self.listeners.get(at) {
            visit(listener.waiter, listener.md5());
            at = listener.next;
        }
    }

    /// Calls `visit` for all listeners of all keys.
    pub(super) fn all_listeners(&self, visit: &mut dyn FnMut(&GroupKey, WaiterId, ClientMd5)) {
        for (_, listener) in self.listeners.iter() {
            if let Some(entry) = self.entries.get(listener.entry()) {
                visit(&entry.key, listener.waiter, listener.md5());
            }
        }
    }

    #[cfg(test)]
    pub(super) const fn buckets(&self) -> usize {
        self.buckets.len()
    }

    #[cfg(test)]
    pub(super) const fn fanning_out(&self) -> bool {
        self.cursor != NIL
    }

    /// Returns the number of [`Shard::keys`] calls, one per slab chunk, that cover all watched
    /// keys.
    pub(super) const fn key_steps(&self) -> usize {
        self.entries.chunks()
    }

    /// Appends the watched keys in slab chunk number `step` to `into`.
    pub(super) fn keys(&self, step: usize, into: &mut Vec<GroupKey>) {
        into.extend(self.entries.chunk(step).map(|(_, entry)| entry.key.clone()));
    }

    fn bucket(&self, hash: u64) -> usize {
        // Choose the bucket by the hash's middle bits. The low 12 bits are stored in the entry, and
        // the high 8 bits select the shard.
        let mask = self.buckets.len().wrapping_sub(1);
        usize::try_from((hash >> 12) & 0xfff_ffff).unwrap_or_default() & mask
    }

    fn find(&self, hash: u64, key: &GroupKey) -> Option<u32> {
        let mut at = *self.buckets.get(self.bucket(hash))?;
        while let Some(entry) = self.entries.get(at) {
            if entry.link >> ENTRY_BITS == hash_tag(hash) && entry.key == *key {
                return Some(at);
            }
            at = entry.next();
        }
        None
    }

    fn add_entry(&mut self, hasher: &KeyHasher, hash: u64, key: GroupKey) -> Option<u32> {
        if self.entries.len() >= 2 * self.buckets.len() {
            self.rehash(hasher, (2 * self.buckets.len()).max(MIN_BUCKETS));
        }
        let link = (hash_tag(hash) << ENTRY_BITS) | NO_ENTRY;
        let id = self.entries.insert(WatchedKey { key, head: NIL, link })?;
        self.chain(hash, id);
        Some(id)
    }

    /// Puts an entry at the front of its bucket's chain.
    fn chain(&mut self, hash: u64, id: u32) {
        let bucket = self.bucket(hash);
        let (Some(first), Some(entry)) = (self.buckets.get_mut(bucket), self.entries.get_mut(id))
        else {
            return;
        };
        entry.set_next(*first);
        *first = id;
    }

    fn remove_entry(&mut self, hasher: &KeyHasher, id: u32) {
        let Some(removed) = self.entries.remove(id) else { return };
        if !self.dirty.is_empty() {
            self.dirty.remove(&id);
        }
        self.deferred.remove(&id);
        let bucket = self.bucket(hasher.hash_one(&removed.key));
        let Some(first) = self.buckets.get_mut(bucket) else { return };
        if *first == id {
            *first = removed.next();
        } else {
            let mut at = *first;
            while let Some(entry) = self.entries.get_mut(at) {
                if entry.next() == id {
                    entry.set_next(removed.next());
                    break;
                }
                at = entry.next();
            }
        }
        let buckets = self.buckets.len();
        if buckets > MIN_BUCKETS && self.entries.len() < buckets / 4 {
            self.rehash(hasher, buckets / 2);
        }
    }

    fn rehash(&mut self, hasher: &KeyHasher, buckets: usize) {
        self.buckets = vec![NO_ENTRY; buckets];
        let mut hashed = Vec::new();
        for step in 0..self.key_steps() {
            let entries = self.entries.chunk(step);
            hashed.extend(entries.map(|(id, entry)| (hasher.hash_one(&entry.key), id)));
            for (hash, id) in hashed.drain(..) {
                self.chain(hash, id);
            }
        }
    }
}

/// Returns the low 12 bits of a key's hash. Its entry stores them to avoid most string comparisons.
const fn hash_tag(hash: u64) -> u32 {
    (hash & 0xfff) as u32
}
