//! Dispatches config changes to waiters, concurrently with apply.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};

use bytes::Bytes;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::Instant;

use super::feed::KeyFeed;
use super::{ClientMd5, KEPT, SHARDS, WaiterId, WatchIndex};
use crate::key::GroupKey;
use crate::kind::gray::{Labels, Standing};

/// Listeners visited per lock acquisition before the dispatcher yields. This takes a few
/// microseconds; woken waiters need the same lock to unregister.
const STEP: usize = 64;

/// Number of response formats that an [`Announcement`] caches.
const RENDERED: usize = 4;

/// A change notification, shared by all the waiters that it wakes.
#[derive(Debug)]
pub struct Announcement {
    /// The changed config.
    pub key: GroupKey,
    /// The config's published versions at dispatch time.
    pub standing: Standing,
    /// The time at which the change was queued. For coalesced changes, the time of the first.
    pub at: Instant,
    rendered: [OnceLock<Bytes>; RENDERED],
}

impl Announcement {
    /// Creates a notification.
    #[must_use]
    pub fn new(key: GroupKey, standing: Standing, at: Instant) -> Self {
        Self { key, standing, at, rendered: Default::default() }
    }

    /// Returns whether a client with these labels and this MD5 must be notified.
    #[must_use]
    pub fn concerns(&self, labels: &Labels, md5: ClientMd5) -> bool {
        !md5.matches(self.standing.md5_for(labels))
    }

    /// Returns a response body, rendered once and shared. The caller assigns a format to each
    /// `slot` from 0 to 3. Higher slots are not cached.
    pub fn rendered(&self, slot: usize, make: impl FnOnce(&GroupKey) -> Bytes) -> Bytes {
        match self.rendered.get(slot) {
            Some(kept) => kept.get_or_init(|| make(&self.key)).clone(),
            None => make(&self.key),
        }
    }
}

/// The dispatcher's interface to the waiters registered in the index.
pub trait Waiters {
    /// Notifies a waiter, passing the tag and MD5 that it registered for the key. Returns true if
    /// it was still waiting and the change affects it. The implementation checks
    /// [`Announcement::concerns`], because only the waiter knows its labels.
    ///
    /// Called under a shard lock, so it must not access the index, and must add its waker to
    /// `wakers` rather than wake it.
    fn wake(
        &self,
        waiter: WaiterId,
        change: &Arc<Announcement>,
        registered: (u8, ClientMd5),
        wakers: &mut Vec<Waker>,
    ) -> bool;
}

/// The queue of changed keys to dispatch. It holds each watched key at most once.
#[derive(Debug)]
pub struct AnnounceQueue {
    pub(super) index: Arc<WatchIndex>,
    /// The feed of changed keys for fuzzy watchers.
    feed: KeyFeed<GroupKey>,
    /// One bit per shard that has dirty keys.
    marked: [AtomicU64; SHARDS / 64],
    /// Signaled whenever a bit in `marked` is set.
    news: Notify,
    closed: AtomicBool,
    /// Admits one dispatcher at a time, because a shard has only one cursor.
    announcing: Mutex<()>,
    /// The number of dispatch rounds started. `ended` holds the last completed round.
    begun: AtomicU64,
    ended: watch::Sender<u64>,
    announced: AtomicU64,
    woken: AtomicU64,
}

impl AnnounceQueue {
    /// Creates an empty queue for an index.
    #[must_use]
    pub fn new(index: Arc<WatchIndex>) -> Self {
        Self {
            index,
            feed: KeyFeed::default(),
            marked: Default::default(),
            news: Notify::new(),
            closed: AtomicBool::new(false),
            announcing: Mutex::new(()),
            begun: AtomicU64::new(0),
            ended: watch::Sender::new(0),
            announced: AtomicU64::new(0),
            woken: AtomicU64::new(0),
        }
    }

    /// Queues a key whose new state is already readable. Does not queue a key that is unwatched or
    /// already queued. `at` is the time of the change, used for logging.
    pub fn queue(&self, key: &GroupKey, at: Instant) {
        self.feed.note(key);
        self.mark(key, at);
    }

    fn mark(&self, key: &GroupKey, at: Instant) {
        let Some(shard) = self.index.mark_dirty(key, at) else { return };
        let bit = 1 << (shard % 64);
        let Some(word) = self.marked.get(shard as usize / 64) else { return };
        if word.fetch_or(bit, Ordering::SeqCst) & bit == 0 {
            self.news.notify_one();
        }
    }

    /// Queues every watched key for which `differs` returns true, after the state was replaced.
    /// Up-to-date waiters are not woken, so `|_| true` is also correct.
    pub fn queue_watched(&self, at: Instant, differs: impl Fn(&GroupKey) -> bool) {
        self.feed.note_any();
        let mut keys = Vec::new();
        for shard in &self.index.shards {
            // A waiter that registers during this scan compares with the new state itself.
            let steps = shard.lock().key_steps();
            for step in 0..steps {
                shard.lock().keys(step, &mut keys);
                for key in keys.drain(..).filter(&differs) {
                    self.mark(&key, at);
                }
            }
        }
    }

    /// Returns the feed of all changed keys, for fuzzy watchers.
    #[must_use]
    pub const fn feed(&self) -> &KeyFeed<GroupKey> {
        &self.feed
    }

    /// Runs the dispatcher until [`AnnounceQueue::close`]. For each dirty key, looks up the
    /// *current* state and wakes only the waiters whose MD5 differs. A second call waits for the
    /// first to return.
    ///
    /// Not cancel-safe: dropping the future loses the keys that it has taken. Close the queue
    /// instead.
    pub async fn run(&self, lookup: impl Fn(&GroupKey) -> Standing, waiters: &impl Waiters) {
        let _one_at_a_time = self.announcing.lock().await;
        let (mut keys, mut wakers) = (Vec::new(), Vec::new());
        while !self.closed.load(Ordering::SeqCst) {
            self.news.notified().await;
            let round = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            for (word, first) in self.marked.iter().zip((0..).step_by(64)) {
                let mut bits = word.swap(0, Ordering::SeqCst);
                while bits != 0 {
                    let shard = first + bits.trailing_zeros();
                    bits &= bits - 1;
                    self.index.shard(shard).lock().take_dirty(&mut keys);
                    for (key, at) in keys.drain(..) {
                        if self.closed.load(Ordering::SeqCst) {
                            return;
                        }
                        self.announce(&key, at, &lookup, waiters, &mut wakers).await;
                    }
                    keys.shrink_to(KEPT);
                }
            }
            // Use `max`, because `close` may already have set the value to `u64::MAX`.
            self.ended.send_modify(|ended| *ended = round.max(*ended));
        }
    }

    /// Waits until all previously queued keys are dispatched or the queue is closed.
    pub async fn settled(&self) {
        // Any round that starts after this point sees all current marks.
        let round = self.begun.load(Ordering::SeqCst) + 1;
        self.news.notify_one();
        // Cannot fail, because `self` holds the sender.
        drop(self.ended.subscribe().wait_for(|ended| *ended >= round).await);
    }

    /// Stops [`AnnounceQueue::run`]. Queued keys are not dispatched.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.news.notify_one();
        self.ended.send_replace(u64::MAX);
    }

    /// Returns the number of queued keys, which never exceeds the number of watched keys. Locks
    /// every shard.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.index.dirty()
    }

    /// Returns the total number of keys dispatched.
    #[must_use]
    pub fn announced(&self) -> u64 {
        self.announced.load(Ordering::Relaxed)
    }

    /// Returns the total number of waiters woken.
    #[must_use]
    pub fn woken(&self) -> u64 {
        self.woken.load(Ordering::Relaxed)
    }

    async fn announce(
        &self,
        key: &GroupKey,
        at: Instant,
        lookup: &impl Fn(&GroupKey) -> Standing,
        waiters: &impl Waiters,
        wakers: &mut Vec<Waker>,
    ) {
        self.announced.fetch_add(1, Ordering::Relaxed);
        let mut change: Option<Arc<Announcement>> = None;
        let shard = self.index.start_fan_out(key);
        loop {
            // Look up again on each step, because the store can change while this task yields.
            let standing = lookup(key);
            if change.as_ref().is_some_and(|change| change.standing != standing) {
                change = None;
            }
            let mut woken = 0;
            let more =
                self.index.shard(shard).lock().fan_out(&standing, STEP, |waiter, tag, md5| {
                    let change = change.get_or_insert_with(|| {
                        Arc::new(Announcement::new(key.clone(), standing.clone(), at))
                    });
                    let is_woken = waiters.wake(waiter, change, (tag, md5), wakers);
                    woken += u64::from(is_woken);
                    is_woken
                });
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
