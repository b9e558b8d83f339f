//! Long polls: requests that wait until one of their configs changes or a deadline passes.
//!
//! Use these steps in order, so that no change is missed (see [`crate::watch`]):
//!
//! 1. [`PollService::open`] registers the keys.
//! 2. [`LongPoll::changed`] compares them with the store. If any differs, respond immediately.
//! 3. [`LongPoll::wait`] waits for a change, the deadline or server shutdown.
//!
//! Dropping a poll or its future, as a disconnect does, frees all its resources. Notifications, the
//! deadline, [`PollService::close`] and drop all go through the poll's slot. The first result wins,
//! so a poll completes only once.
//!
//! The caller must also drive [`PollService::run_deadlines`] and
//! [`crate::watch::NotifyQueue::run`], which takes the service as its [`Waiters`].

mod slots;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::task::{Context, Poll as Progress, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use self::slots::{NEVER, SlotState, Slots};
use crate::content::Md5;
use crate::key::GroupKey;
use crate::model::gray::ClientLabels;
use crate::watch::{
    ClientMd5, ListenerId, Notification, WaiterId, Waiters, WatchIndex, WatchedVersion, yield_now,
};

/// The unit (tick) in which poll deadlines are counted. A deadline never fires early, and fires at
/// most one tick late.
const TICK: Duration = Duration::from_millis(100);

const SHARD_BITS: u32 = 4;
const SHARDS: u32 = 1 << SHARD_BITS;
/// Width in bits of a poll's slot index within its shard. A waiter ID holds this index, the shard
/// number, and a top bit that is reserved for gRPC subscribers.
const SLOT_BITS: u32 = 31 - SHARD_BITS;

/// Maximum polls expired per lock acquisition.
const EXPIRE_BATCH: usize = 256;

/// One key of a long poll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolledKey {
    /// The config's key.
    pub key: GroupKey,
    /// The MD5 that the client sent.
    pub md5: ClientMd5,
    /// A label chosen by the caller, which the poll's result returns if this key changes.
    pub tag: u8,
}

/// The reason that a long poll was rejected. A rejected poll holds no resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PollRejected {
    /// The node has run out of IDs for polls or listeners.
    #[error("too many long polls")]
    Full,
    /// The server is stopping.
    #[error("the server is stopping")]
    Closed,
}

/// The result of waiting on a long poll.
#[derive(Debug, Clone)]
pub enum PollResult {
    /// A key changed and now differs from the client's MD5.
    Changed {
        /// The key and its new state, shared with the other waiters.
        change: Arc<Notification>,
        /// The tag of the [`PolledKey`].
        tag: u8,
    },
    /// The deadline passed.
    TimedOut,
    /// The server is stopping, or has interrupted its polls.
    Closed,
}

/// All open long polls of a node, with their deadlines. The caller limits their number.
#[derive(Debug)]
pub struct PollService {
    index: Arc<WatchIndex>,
    /// The instant from which deadline ticks are counted.
    start: Instant,
    shards: [Mutex<Slots>; SHARDS as usize],
    next_shard: AtomicU32,
    open_polls: AtomicUsize,
    key_count: AtomicUsize,
    closed: AtomicBool,
    /// The tick that [`PollService::run_deadlines`] sleeps until, or [`NEVER`] while it searches
    /// for the next deadline.
    sleeping_until: AtomicU32,
    /// Signaled when a deadline before `sleeping_until` is set.
    earlier_deadline: Notify,
}

impl PollService {
    /// Creates a service without polls. `start` is the current time, from which ticks are counted.
    #[must_use]
    pub fn new(index: Arc<WatchIndex>, start: Instant) -> Arc<Self> {
        Arc::new(Self {
            index,
            start,
            shards: std::array::from_fn(|_| Mutex::new(Slots::new(1 << SLOT_BITS))),
            next_shard: AtomicU32::new(0),
            open_polls: AtomicUsize::new(0),
            key_count: AtomicUsize::new(0),
            closed: AtomicBool::new(false),
            sleeping_until: AtomicU32::new(NEVER),
            earlier_deadline: Notify::new(),
        })
    }

    /// Registers a poll for `keys`, which may be empty. Compare with the store after this call, not
    /// before.
    ///
    /// # Errors
    /// Returns [`PollRejected`] if no ID is free or the server is stopping.
    pub fn open(
        self: &Arc<Self>,
        keys: Vec<PolledKey>,
        labels: ClientLabels,
    ) -> Result<LongPoll, PollRejected> {
        let shard = self.next_shard.fetch_add(1, Ordering::Relaxed) % SHARDS;
        let slot = {
            let mut slots = self.shard(shard).lock();
            // Read `closed` under the shard lock. `close` sets the flag before it locks this shard,
            // so a new poll is either rejected here or completed by `close`.
            if self.closed.load(Ordering::SeqCst) {
                Err(PollRejected::Closed)
            } else {
                slots.open(labels).ok_or(PollRejected::Full)
            }
        }?;
        self.open_polls.fetch_add(1, Ordering::Relaxed);
        self.key_count.fetch_add(keys.len(), Ordering::Relaxed);
        // From here on, dropping the poll releases its slot and listeners.
        let mut poll = LongPoll {
            service: Arc::clone(self),
            number: (shard << SLOT_BITS) | slot,
            key_count: keys.len(),
            listeners: Listeners::None,
            keys,
        };
        poll.listen()?;
        Ok(poll)
    }

    /// Compares a client's MD5s with the current ones, which `lookup` returns. Returns the indexes
    /// of the keys to report as changed. See [`WatchIndex::report_or_defer`].
    pub fn changed(
        &self,
        keys: &[PolledKey],
        lookup: impl Fn(&GroupKey) -> Option<Md5>,
    ) -> Vec<usize> {
        let differs = |it: &PolledKey| self.index.report_or_defer(&it.key, it.md5, lookup(&it.key));
        let numbered = keys.iter().enumerate();
        numbered.filter(|(_, polled)| differs(polled)).map(|(index, _)| index).collect()
    }

    /// Expires polls at their deadlines until [`PollService::close`] is called. Sleeps while none
    /// is due.
    pub async fn run_deadlines(&self) {
        let mut wakers = Vec::new();
        while !self.closed.load(Ordering::SeqCst) {
            // While `sleeping_until` is `NEVER`, every new deadline signals `earlier_deadline`, so
            // none is missed during the search.
            self.sleeping_until.store(NEVER, Ordering::SeqCst);
            let first = self.shards.iter().filter_map(|slots| slots.lock().first_tick()).min();
            let Some(first) = first else {
                self.earlier_deadline.notified().await;
                continue;
            };
            self.sleeping_until.store(first, Ordering::SeqCst);
            // Expire due polls after a signal as well as after the timeout. Otherwise a constant
            // stream of new deadlines could postpone the expiry of older ones.
            drop(timeout_at(self.start + TICK * first, self.earlier_deadline.notified()).await);
            let now = Instant::now().saturating_duration_since(self.start);
            let now = u32::try_from(now.as_nanos() / TICK.as_nanos()).unwrap_or(NEVER - 1);
            for slots in &self.shards {
                while slots.lock().expire(now, EXPIRE_BATCH, &mut wakers) {
                    wakers.drain(..).for_each(Waker::wake);
                    yield_now().await;
                }
                wakers.drain(..).for_each(Waker::wake);
            }
        }
    }

    /// Completes all polls with [`PollResult::Closed`] and rejects new ones.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.interrupt();
    }

    /// Completes all polls with [`PollResult::Closed`], and keeps accepting new ones.
    pub fn interrupt(&self) {
        let mut wakers = Vec::new();
        for slots in &self.shards {
            slots.lock().close(&mut wakers);
            wakers.drain(..).for_each(Waker::wake);
        }
        self.earlier_deadline.notify_one();
    }

    /// Returns the number of open polls.
    #[must_use]
    pub fn open_polls(&self) -> usize {
        self.open_polls.load(Ordering::Relaxed)
    }

    /// Returns the total number of keys in all polls. A key counts once per poll.
    #[must_use]
    pub fn total_keys(&self) -> usize {
        self.key_count.load(Ordering::Relaxed)
    }

    /// Calls `read` with the labels of the poll's client.
    pub(crate) fn with_labels<T>(
        &self,
        waiter: WaiterId,
        read: impl FnOnce(&ClientLabels) -> T,
    ) -> Option<T> {
        let number = waiter.number();
        self.slots(number).lock().labels(slot(number)).map(read)
    }

    fn arm(&self, number: u32, deadline: Instant) {
        let after = deadline.saturating_duration_since(self.start);
        let tick = u32::try_from(after.as_nanos().div_ceil(TICK.as_nanos())).unwrap_or(NEVER);
        let tick = tick.min(NEVER - 1);
        self.slots(number).lock().arm(slot(number), tick);
        if tick < self.sleeping_until.load(Ordering::SeqCst) {
            self.earlier_deadline.notify_one();
        }
    }

    fn slots(&self, number: u32) -> &Mutex<Slots> {
        self.shard(number >> SLOT_BITS)
    }

    fn shard(&self, shard: u32) -> &Mutex<Slots> {
        self.shards.get((shard % SHARDS) as usize).expect("the shard index is less than SHARDS")
    }
}

/// Returns a poll's index within its shard.
const fn slot(number: u32) -> u32 {
    number & ((1 << SLOT_BITS) - 1)
}

impl Waiters for PollService {
    fn wake(
        &self,
        waiter: WaiterId,
        change: &Arc<Notification>,
        WatchedVersion { tag, client_md5 }: WatchedVersion,
        wakers: &mut Vec<Waker>,
    ) -> bool {
        let number = waiter.number();
        let mut slots = self.slots(number).lock();
        if change.versions.releases.is_some() {
            let labels = slots.labels(slot(number));
            if !labels.is_some_and(|labels| change.affects(labels, client_md5)) {
                return false;
            }
        }
        slots.complete(slot(number), SlotState::Changed(Arc::clone(change), tag), wakers)
    }
}

/// A registered long poll. Dropping it frees all its resources.
#[derive(Debug)]
pub struct LongPoll {
    service: Arc<PollService>,
    number: u32,
    key_count: usize,
    listeners: Listeners,
    /// The polled keys. Only the comparison with the store needs them, so `wait` frees them.
    keys: Vec<PolledKey>,
}

/// A poll's registrations in the watch index. A single key needs no allocation.
#[derive(Debug)]
enum Listeners {
    None,
    One(ListenerId),
    Many(Box<[ListenerId]>),
}

impl LongPoll {
    fn listen(&mut self) -> Result<(), PollRejected> {
        let mut ids = Vec::with_capacity(self.keys.len());
        let waiter = WaiterId::new(self.number);
        let mut full = false;
        for PolledKey { key, md5, tag } in &self.keys {
            let id = waiter.and_then(|it| self.service.index.listen(key.clone(), *md5, *tag, it));
            full |= id.is_none();
            ids.extend(id);
        }
        self.listeners = match ids.pop() {
            None => Listeners::None,
            Some(only) if ids.is_empty() => Listeners::One(only),
            Some(last) => {
                ids.push(last);
                Listeners::Many(ids.into_boxed_slice())
            }
        };
        if full { Err(PollRejected::Full) } else { Ok(()) }
    }

    /// Returns the keys passed to [`PollService::open`].
    #[must_use]
    pub fn keys(&self) -> &[PolledKey] {
        &self.keys
    }

    /// Applies [`PollService::changed`] to [`LongPoll::keys`].
    pub fn changed(&self, lookup: impl Fn(&GroupKey) -> Option<Md5>) -> Vec<usize> {
        self.service.changed(&self.keys, lookup)
    }

    /// Waits until a key changes, the deadline passes (at most 100 ms late) or the service closes.
    /// Events since [`PollService::open`] are not lost. The key list is freed first, and everything
    /// else when the future completes or is dropped.
    pub async fn wait(mut self, deadline: Instant) -> PollResult {
        self.keys = Vec::new();
        self.service.arm(self.number, deadline);
        poll_fn(|context| self.poll_result(context)).await
    }

    fn poll_result(&self, context: &Context<'_>) -> Progress<PollResult> {
        let (outcome, old_waker) =
            self.service.slots(self.number).lock().poll(slot(self.number), context);
        drop(old_waker);
        match outcome {
            None | Some(SlotState::Waiting) => Progress::Pending,
            Some(SlotState::Changed(change, tag)) => {
                Progress::Ready(PollResult::Changed { change, tag })
            }
            Some(SlotState::TimedOut) => Progress::Ready(PollResult::TimedOut),
            Some(SlotState::Closed) => Progress::Ready(PollResult::Closed),
        }
    }
}

impl Drop for LongPoll {
    fn drop(&mut self) {
        // Remove the listeners from the watch index before freeing the slot. Nothing refers to the
        // slot after that, so its ID can be reused.
        match std::mem::replace(&mut self.listeners, Listeners::None) {
            Listeners::None => {}
            Listeners::One(id) => self.service.index.unlisten(id),
            Listeners::Many(ids) => {
                ids.into_iter().for_each(|id| self.service.index.unlisten(id));
            }
        }
        let slot = self.service.slots(self.number).lock().remove(slot(self.number));
        drop(slot);
        self.service.open_polls.fetch_sub(1, Ordering::Relaxed);
        self.service.key_count.fetch_sub(self.key_count, Ordering::Relaxed);
    }
}
