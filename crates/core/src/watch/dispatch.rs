//! Dispatches config changes to waiters, concurrently with apply.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};

use bytes::Bytes;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::changed_keys::KeyFeed;
use super::{ClientMd5, RETAINED_CAPACITY, WaiterId, WatchIndex, WatchedVersion};
use crate::key::GroupKey;
use crate::model::gray::{ClientLabels, PublishedVersions};

/// Listeners visited per acquisition of the shard lock, before the dispatcher yields. A batch takes
/// a few microseconds. It must be short, because woken waiters need the same lock to unregister.
const FAN_OUT_BATCH: usize = 64;

/// Number of response formats that a [`Notification`] caches.
const CACHED_FORMATS: usize = 4;

/// A change notification, shared by all the waiters that it wakes.
#[derive(Debug)]
pub struct Notification {
    /// The changed config.
    pub key: GroupKey,
    /// The config's published versions at dispatch time.
    pub versions: PublishedVersions,
    /// The time at which the change was queued. For coalesced changes, the time of the first.
    pub at: Instant,
    rendered: [OnceLock<Bytes>; CACHED_FORMATS],
}

impl Notification {
    /// Creates a notification.
    #[must_use]
    pub fn new(key: GroupKey, versions: PublishedVersions, at: Instant) -> Self {
        Self { key, versions, at, rendered: Default::default() }
    }

    /// Returns whether a client with these labels and this MD5 must be notified.
    #[must_use]
    pub fn affects(&self, labels: &ClientLabels, md5: ClientMd5) -> bool {
        !md5.matches(self.versions.md5_for(labels))
    }

    /// Returns a response body, which `make` renders once for all waiters. `slot` identifies the
    /// response format: the caller assigns one to each of 0 to 3. Higher slots are not cached.
    pub fn rendered(&self, slot: usize, make: impl FnOnce(&GroupKey) -> Bytes) -> Bytes {
        match self.rendered.get(slot) {
            Some(cached) => cached.get_or_init(|| make(&self.key)).clone(),
            None => make(&self.key),
        }
    }
}

/// The dispatcher's interface to the waiters registered in the index.
pub trait Waiters {
    /// Notifies a waiter, passing the tag and MD5 that it registered for the key. Returns true if
    /// it was still waiting and the change affects it. The implementation checks
    /// [`Notification::affects`], because only the waiter knows its labels.
    ///
    /// Called under a shard lock, so it must not access the index, and must add its waker to
    /// `wakers` rather than wake it.
    fn wake(
        &self,
        waiter: WaiterId,
        change: &Arc<Notification>,
        registered: WatchedVersion,
        wakers: &mut Vec<Waker>,
    ) -> bool;
}

/// The queue of changed keys to dispatch. It holds each watched key at most once.
#[derive(Debug)]
pub struct NotifyQueue {
    pub(super) index: Arc<WatchIndex>,
    /// The feed of changed keys for fuzzy watchers.
    feed: KeyFeed<GroupKey>,
    closed: AtomicBool,
    /// Admits one dispatcher at a time, because each shard has a single cursor that tracks the next
    /// listener to notify.
    dispatch_lock: Mutex<()>,
    /// The number of dispatch rounds started. A round is one pass over all shards with dirty keys.
    rounds_started: AtomicU64,
    last_completed_round: watch::Sender<u64>,
    dispatched: AtomicU64,
    woken: AtomicU64,
}

impl NotifyQueue {
    /// Creates an empty queue for an index.
    #[must_use]
    pub fn new(index: Arc<WatchIndex>) -> Self {
        Self {
            index,
            feed: KeyFeed::default(),
            closed: AtomicBool::new(false),
            dispatch_lock: Mutex::new(()),
            rounds_started: AtomicU64::new(0),
            last_completed_round: watch::Sender::new(0),
            dispatched: AtomicU64::new(0),
            woken: AtomicU64::new(0),
        }
    }

    /// Queues a key whose new state is already readable. Does not queue a key that is unwatched or
    /// already queued. `at` is the time of the change, used for logging.
    pub fn queue(&self, key: &GroupKey, at: Instant) {
        self.feed.record(key);
        self.index.mark_dirty(key, at);
    }

    /// Queues every watched key for which `differs` returns true. Call it after the state was
    /// replaced. Up-to-date waiters are never woken, so `differs` may also return true for
    /// unchanged keys.
    pub fn queue_watched(&self, at: Instant, differs: impl Fn(&GroupKey) -> bool) {
        self.feed.record_all();
        let mut keys = Vec::new();
        for shard in &self.index.shards {
            // The scan may miss a waiter that registers meanwhile. That is safe, because the waiter
            // then compares its MD5 with the new state itself.
            let steps = shard.lock().key_steps();
            for step in 0..steps {
                shard.lock().keys(step, &mut keys);
                for key in keys.drain(..).filter(&differs) {
                    self.index.mark_dirty(&key, at);
                }
            }
        }
    }

    /// Returns the index whose listeners this queue notifies.
    #[must_use]
    pub fn index(&self) -> &WatchIndex {
        &self.index
    }

    /// Returns the feed of all changed keys, for fuzzy watchers.
    #[must_use]
    pub const fn feed(&self) -> &KeyFeed<GroupKey> {
        &self.feed
    }

    /// Runs the dispatcher until [`NotifyQueue::close`]. For each dirty key, looks up the
    /// *current* state and wakes only the waiters whose MD5 differs. A second call waits for the
    /// first to return.
    ///
    /// Not cancel-safe: dropping the future loses the keys that it has taken. Close the queue
    /// instead.
    pub async fn run(
        &self,
        lookup: impl Fn(&GroupKey) -> PublishedVersions,
        waiters: &impl Waiters,
    ) {
        let _one_at_a_time = self.dispatch_lock.lock().await;
        let mut keys = Vec::new();
        let mut wakers = Vec::new();
        while !self.closed.load(Ordering::SeqCst) {
            self.index.wakeup.notified().await;
            let round = self.rounds_started.fetch_add(1, Ordering::SeqCst) + 1;
            for (word, first) in self.index.dirty_shards.iter().zip((0..).step_by(64)) {
                let mut bits = word.swap(0, Ordering::SeqCst);
                while bits != 0 {
                    let shard = first + bits.trailing_zeros();
                    bits &= bits - 1;
                    self.index.shard(shard).lock().take_dirty(&mut keys);
                    for (key, at) in keys.drain(..) {
                        if self.closed.load(Ordering::SeqCst) {
                            return;
                        }
                        self.dispatch(&key, at, &lookup, waiters, &mut wakers).await;
                    }
                    keys.shrink_to(RETAINED_CAPACITY);
                }
            }
            // Use `max`, so as not to overwrite the `u64::MAX` by which `close` releases all
            // `flush` callers.
            self.last_completed_round.send_modify(|last_completed_round| {
                *last_completed_round = round.max(*last_completed_round)
            });
        }
    }

    /// Waits until all previously queued keys are dispatched or the queue is closed.
    pub async fn flush(&self) {
        // Any dispatch round that starts after this point sees every key that is dirty now.
        let round = self.rounds_started.load(Ordering::SeqCst) + 1;
        self.index.wakeup.notify_one();
        // Ignore the result: `wait_for` fails only if the sender is dropped, and `self` holds it.
        drop(
            self.last_completed_round
                .subscribe()
                .wait_for(|last_completed_round| *last_completed_round >= round)
                .await,
        );
    }

    /// Stops [`NotifyQueue::run`]. Queued keys are not dispatched.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.index.wakeup.notify_one();
        self.last_completed_round.send_replace(u64::MAX);
    }

    /// Returns the number of queued keys, which never exceeds the number of watched keys. Locks
    /// every shard.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.index.dirty()
    }

    /// Returns the total number of keys dispatched.
    #[must_use]
    pub fn dispatched(&self) -> u64 {
        self.dispatched.load(Ordering::Relaxed)
    }

    /// Returns the total number of waiters woken.
    #[must_use]
    pub fn woken(&self) -> u64 {
        self.woken.load(Ordering::Relaxed)
    }

    async fn dispatch(
        &self,
        key: &GroupKey,
        at: Instant,
        lookup: &impl Fn(&GroupKey) -> PublishedVersions,
        waiters: &impl Waiters,
        wakers: &mut Vec<Waker>,
    ) {
        self.dispatched.fetch_add(1, Ordering::Relaxed);
        let mut change: Option<Arc<Notification>> = None;
        let shard = self.index.start_fan_out(key);
        loop {
            // Look up the config again for each batch of listeners, because the store can change
            // while this task yields.
            let versions = lookup(key);
            if change.as_ref().is_some_and(|change| change.versions != versions) {
                change = None;
            }
            let mut woken = 0;
            let more = self.index.shard(shard).lock().fan_out(
                &versions,
                FAN_OUT_BATCH,
                |md5| self.index.defers(md5),
                |waiter, tag, md5| {
                    let change = change.get_or_insert_with(|| {
                        Arc::new(Notification::new(key.clone(), versions.clone(), at))
                    });
                    let is_woken = waiters.wake(
                        waiter,
                        change,
                        WatchedVersion { tag, client_md5: md5 },
                        wakers,
                    );
                    woken += u64::from(is_woken);
                    is_woken
                },
            );
            self.woken.fetch_add(woken, Ordering::Relaxed);
            wakers.drain(..).for_each(Waker::wake);
            if !more {
                return;
            }
            yield_now().await;
        }
    }
}

/// Yields to the executor once.
pub(crate) async fn yield_now() {
    let mut yielded = false;
    poll_fn(|context| {
        if yielded {
            return Poll::Ready(());
        }
        yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
