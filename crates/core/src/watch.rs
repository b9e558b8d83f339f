//! The index of config listeners, and the dispatch of changes to them.
//!
//! [`WatchIndex`] maps a group key to its listeners and is sharded by hash. A waiter (a long poll
//! or a gRPC connection) can listen to any number of keys, at O(1) time and at most 64 bytes each.
//! A change costs O(listeners of that key). A key's entry is removed with its last listener.
//!
//! [`NotifyQueue`] decouples apply from the waiters. Apply only marks watched keys as dirty. A
//! separate dispatcher task compares the listeners' MD5s and wakes the waiters.
//!
//! No change is missed, because both sides keep an order. A waiter *registers, then compares* its
//! MD5s with the store. Apply *makes the new state readable, then queues* the key. So either the
//! comparison sees the new state or the dispatcher finds the listener.
//!
//! After a notification, a listener's MD5 counts as unknown until the client sends it again
//! ([`WatchIndex::update_md5`]), so every further change notifies it. Clients do not always report
//! what they read, and the config could revert to the old MD5 in the meantime.
//!
//! MD5s have no order, so a node that may be behind cannot tell an outdated listener from one that
//! has a newer version. It *defers* both ([`WatchIndex::set_may_be_behind`]).
//!
//! Lock order: a shard lock is always taken before a waiter's lock (see [`Waiters`]). It is never
//! held during a store lookup or while a waker runs.

mod changed_keys;
mod dispatch;
mod shard;
mod slab;
#[cfg(test)]
mod tests;

use std::hash::BuildHasher;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

pub use self::changed_keys::{ChangedKeys, KeyFeed};
pub(crate) use self::dispatch::yield_now;
pub use self::dispatch::{Notification, NotifyQueue, Waiters};
use self::shard::{KeyHasher, LISTENER_BITS, Shard};
pub(crate) use self::slab::{NIL, Slab, slot_bytes};
use crate::content::Md5;
use crate::key::GroupKey;

/// Number of index shards. Many small shards keep each rehash short.
const SHARDS: usize = 256;

/// Capacity, in keys, to which the dispatcher shrinks its buffer of dirty keys after use.
const RETAINED_CAPACITY: usize = 1024;

/// The values that a waiter registered for one key.
#[derive(Debug, Clone, Copy)]
pub struct WatchedVersion {
    /// The waiter's own label for the key, which the index does not interpret.
    pub tag: u8,
    /// The MD5 of the content that the client has.
    pub client_md5: ClientMd5,
}

/// The MD5 that a client sent for a key, identifying the content that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientMd5 {
    /// An empty string: the client does not have the config.
    Empty,
    /// A valid digest.
    Digest(Md5),
    /// An MD5 that equals no server MD5: the client sent something other than a lowercase digest,
    /// or was notified of a change and has not sent a new MD5.
    Other,
    /// The server responded that the client's MD5 is outdated, and the client has not sent a new
    /// one.
    Outdated,
    /// The client was notified of a change and then read this version, or found no config, but has
    /// not sent a new MD5. Any further change still notifies it, because the read may not have
    /// updated the client's listener.
    Fetched(Option<Md5>),
}

impl ClientMd5 {
    /// Parses the MD5 string of a request.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        if text.is_empty() {
            Self::Empty
        } else {
            Md5::parse(text).map_or(Self::Other, Self::Digest)
        }
    }

    /// Returns whether this MD5 matches the server's, where `None` means that the config does not
    /// exist.
    #[must_use]
    pub fn matches(self, server: Option<Md5>) -> bool {
        match self {
            Self::Empty => server.is_none(),
            Self::Digest(md5) => server == Some(md5),
            Self::Other | Self::Outdated | Self::Fetched(_) => false,
        }
    }

    /// Returns whether the client is known to have the server's version, because it sent that MD5 or
    /// read that version.
    #[must_use]
    pub fn has_version(self, server: Option<Md5>) -> bool {
        self.matches(server) || self == Self::Fetched(server)
    }

    /// Returns the MD5 of the content that the client last sent or read, if it is known.
    #[must_use]
    pub const fn digest(self) -> Option<Md5> {
        match self {
            Self::Digest(md5) => Some(md5),
            Self::Fetched(md5) => md5,
            Self::Empty | Self::Other | Self::Outdated => None,
        }
    }
}

/// The ID of a waiter: a long poll or a gRPC connection that listens to configs. The index treats
/// the number as opaque. The [`Waiters`] implementation uses one bit to distinguish the two kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaiterId(NonZeroU32);

impl WaiterId {
    /// Creates an ID. Returns `None` for `u32::MAX`.
    #[must_use]
    pub fn new(number: u32) -> Option<Self> {
        number.checked_add(1).and_then(NonZeroU32::new).map(Self)
    }

    /// Returns the number passed to [`Self::new`].
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0.get() - 1
    }
}

/// A handle to one waiter's registration for one key. Its owner must pass it to
/// [`WatchIndex::unlisten`] exactly once.
#[derive(Debug, PartialEq, Eq)]
pub struct ListenerId(u32);

/// A sharded map from group key to listeners.
#[derive(Debug)]
pub struct WatchIndex {
    /// Randomly seeded, so that clients cannot choose keys whose hashes collide.
    hasher: KeyHasher,
    shards: Box<[Mutex<Shard>]>,
    /// One bit per shard that has dirty keys.
    dirty_shards: [AtomicU64; SHARDS / 64],
    /// Wakes the dispatcher. Signaled whenever a bit in `dirty_shards` is set.
    wakeup: Notify,
    /// A key is deferred only after this was read under its shard's lock, so none is left behind.
    may_be_behind: AtomicBool,
    current_until: Mutex<Option<Instant>>,
}

impl Default for WatchIndex {
    fn default() -> Self {
        Self::new()
    }
}

impl WatchIndex {
    /// Creates an empty index.
    #[must_use]
    pub fn new() -> Self {
        Self::with_hasher(KeyHasher::seeded())
    }

    /// Creates an empty index with a deterministic notification order, for simulations.
    #[must_use]
    pub fn unseeded() -> Self {
        Self::with_hasher(KeyHasher::unseeded())
    }

    fn with_hasher(hasher: KeyHasher) -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::new(Shard::new())).collect();
        let (dirty_shards, wakeup, may_be_behind, current_until) = Default::default();
        Self { hasher, shards, dirty_shards, wakeup, may_be_behind, current_until }
    }

    /// Sets whether other nodes may have newer configs than this one. While they may, only listeners
    /// with an empty MD5 are notified. The keys of the others are dispatched when this is turned off.
    pub fn set_may_be_behind(&self, may_be_behind: bool) {
        if self.may_be_behind.swap(may_be_behind, Ordering::SeqCst) && !may_be_behind {
            let now = Instant::now();
            for (number, shard) in (0..).zip(&self.shards) {
                if shard.lock().mark_deferred_dirty(now) {
                    self.wake_dispatcher(number);
                }
            }
        }
    }

    /// Sets the time at which [`Self::may_be_behind`] turns on by itself. After a pause of the process,
    /// a listener can arrive before any task has noticed the pause.
    pub fn set_current_until(&self, deadline: Option<Instant>) {
        *self.current_until.lock() = deadline;
    }

    /// Returns the value of [`Self::set_may_be_behind`], which is initially false.
    #[must_use]
    pub fn may_be_behind(&self) -> bool {
        if self.current_until.lock().is_some_and(|deadline| deadline < Instant::now()) {
            self.set_may_be_behind(true);
        }
        self.may_be_behind.load(Ordering::SeqCst)
    }

    /// Compares a client's MD5 with the server's, and returns whether to report a change now. If the
    /// change is deferred instead, a listener that was registered before this call is notified later.
    #[must_use]
    pub fn report_or_defer(&self, key: &GroupKey, client: ClientMd5, server: Option<Md5>) -> bool {
        if client.matches(server) {
            return false;
        }
        let (hash, number) = self.locate(key);
        let mut shard = self.shard(number).lock();
        let is_deferred = self.may_be_behind() && self.defers(client);
        if is_deferred {
            shard.defer(hash, key);
        }
        !is_deferred
    }

    /// Returns whether a client with this MD5 may have a newer version than this node.
    fn defers(&self, client: ClientMd5) -> bool {
        self.may_be_behind.load(Ordering::SeqCst) && client != ClientMd5::Empty
    }

    /// Returns whether to refuse the read with which a client follows a notification. Another node may
    /// have sent that, unless this one has reported a change to `listener`, or the listener holds nothing.
    #[must_use]
    pub fn defers_refresh(&self, listener: Option<&ListenerId>) -> bool {
        let md5 = |id: &ListenerId| {
            self.shard(id.0 >> LISTENER_BITS).lock().md5(id.0 & ((1 << LISTENER_BITS) - 1))
        };
        self.may_be_behind() && matches!(listener.and_then(md5), None | Some(ClientMd5::Digest(_)))
    }

    /// Registers a waiter for a key, with the client's MD5 and a tag that is returned on wakeup.
    /// Compare the MD5 with the store after this call, not before, or a change could be missed.
    /// Returns `None` if the key's shard is full (16 million listeners or one million keys in one
    /// of 256 shards).
    pub fn listen(
        &self,
        key: GroupKey,
        md5: ClientMd5,
        tag: u8,
        waiter: WaiterId,
    ) -> Option<ListenerId> {
        let (hash, number) = self.locate(&key);
        let mut shard = self.shard(number).lock();
        let id = shard.listen(
            &self.hasher,
            hash,
            key,
            WatchedVersion { tag, client_md5: md5 },
            waiter,
        )?;
        Some(ListenerId((number << LISTENER_BITS) | id))
    }

    /// Updates a listener's MD5 and tag. Compare the MD5 with the store after this call, so that no
    /// change is missed.
    pub fn update_md5(&self, id: &ListenerId, md5: ClientMd5, tag: u8) {
        let mut shard = self.shard(id.0 >> LISTENER_BITS).lock();
        shard.update_md5(id.0 & ((1 << LISTENER_BITS) - 1), md5, tag);
    }

    /// Records the MD5 of the content that a listener's client has just read. Does nothing if the
    /// MD5 that the client last sent is still on record, as it is until the next notification.
    pub fn record_fetch(&self, id: &ListenerId, md5: Option<Md5>) {
        let mut shard = self.shard(id.0 >> LISTENER_BITS).lock();
        shard.record_fetch(id.0 & ((1 << LISTENER_BITS) - 1), md5);
    }

    /// Removes a registration.
    #[expect(clippy::needless_pass_by_value, reason = "the ID must not be used again")]
    pub fn unlisten(&self, id: ListenerId) {
        let mut shard = self.shard(id.0 >> LISTENER_BITS).lock();
        shard.unlisten(&self.hasher, id.0 & ((1 << LISTENER_BITS) - 1));
    }

    /// Returns the number of watched keys. Locks every shard, so use it only for metrics and tests.
    #[must_use]
    pub fn watched_keys(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().watched_keys()).sum()
    }

    /// Returns the number of (waiter, key) registrations. Locks every shard.
    #[must_use]
    pub fn listeners(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().listeners()).sum()
    }

    /// Calls `visit` with each listener of a key and its MD5, under the shard lock. `visit` may
    /// take a waiter's lock but no other.
    pub fn listeners_of(&self, key: &GroupKey, visit: &mut dyn FnMut(WaiterId, ClientMd5)) {
        let (hash, number) = self.locate(key);
        self.shard(number).lock().listeners_of(hash, key, visit);
    }

    /// Calls `visit` for all listeners of all keys, one shard at a time, for admin queries. The
    /// locking rule of [`Self::listeners_of`] applies.
    pub fn all_listeners(&self, visit: &mut dyn FnMut(&GroupKey, WaiterId, ClientMd5)) {
        self.shards.iter().for_each(|shard| shard.lock().all_listeners(visit));
    }

    /// Returns the number of watched keys with an undispatched change. Locks every shard.
    fn dirty(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().dirty()).sum()
    }

    /// Marks a watched key as changed and awaiting dispatch (dirty).
    fn mark_dirty(&self, key: &GroupKey, at: Instant) {
        let (hash, number) = self.locate(key);
        if self.shard(number).lock().mark_dirty(hash, key, at) {
            self.wake_dispatcher(number);
        }
    }

    fn wake_dispatcher(&self, dirty_shard: u32) {
        let bit = 1 << (dirty_shard % 64);
        let Some(word) = self.dirty_shards.get(dirty_shard as usize / 64) else { return };
        if word.fetch_or(bit, Ordering::SeqCst) & bit == 0 {
            self.wakeup.notify_one();
        }
    }

    /// Starts a fan-out, the pass that notifies one key's listeners, and returns the key's shard
    /// number. Only one fan-out may run at a time, because a shard has a single cursor.
    fn start_fan_out(&self, key: &GroupKey) -> u32 {
        let (hash, number) = self.locate(key);
        self.shard(number).lock().start_fan_out(hash, key);
        number
    }

    /// Returns a key's hash and shard number.
    fn locate(&self, key: &GroupKey) -> (u64, u32) {
        let hash = self.hasher.hash_one(key);
        let [number, ..] = hash.to_be_bytes();
        (hash, u32::from(number))
    }

    fn shard(&self, number: u32) -> &Mutex<Shard> {
        self.shards.get(number as usize % SHARDS).expect("the shard index is less than SHARDS")
    }
}
