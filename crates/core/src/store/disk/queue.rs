//! The queue of the disk writer thread, bounded by count and bytes. Apply waits for capacity, and
//! the writer waits briefly for more batches so that it can merge them.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::{Backlog, Batch, DiskOptions};
use crate::store::Store;

/// Queued bytes at which the writer thread is woken, while the batches are still in the CPU caches.
const WAKE_BYTES: u64 = 512 * 1024;

/// A request to the writer thread. Requests are handled in order.
pub(super) enum Message {
    Batch(Batch, QueuePermit),
    /// The reply is the last durable log index. It is dropped if the sync fails.
    Sync(oneshot::Sender<Option<u64>>, QueuePermit),
    Rebuild(Arc<Store>, QueuePermit),
    Close(oneshot::Sender<()>),
}

impl Message {
    /// Returns whether a caller may be waiting for this message, so that the writer must not delay
    /// it.
    const fn is_urgent(&self) -> bool {
        !matches!(self, Self::Batch(..))
    }
}

/// Counters for the backlog of unwritten batches.
#[derive(Debug, Default)]
struct Counters {
    batches: AtomicU64,
    entries: AtomicU64,
    bytes: AtomicU64,
}

/// A message's reservation of queue capacity. It is released on drop, when the batch is written or
/// discarded.
pub(super) struct QueuePermit {
    _permits: (OwnedSemaphorePermit, OwnedSemaphorePermit),
    counters: Arc<Counters>,
    backlog: Backlog,
}

impl QueuePermit {
    pub(super) const fn bytes(&self) -> u64 {
        self.backlog.bytes
    }
}

impl Drop for QueuePermit {
    fn drop(&mut self) {
        let Backlog { batches, entries, bytes } = self.backlog;
        self.counters.batches.fetch_sub(batches, Ordering::Relaxed);
        self.counters.entries.fetch_sub(entries, Ordering::Relaxed);
        self.counters.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Queued {
    messages: VecDeque<Message>,
    bytes: u64,
    urgent: bool,
    closed: bool,
    /// Whether batches are being dropped, as during a rebuild.
    drops_batches: bool,
}

pub(super) struct Queue {
    queued: Mutex<Queued>,
    wake: Condvar,
    slots: Arc<Semaphore>,
    byte_budget: Arc<Semaphore>,
    max_bytes: u32,
    counters: Arc<Counters>,
    options: DiskOptions,
}

impl Queue {
    pub(super) fn new(options: DiskOptions) -> Self {
        // The byte budget has one semaphore permit per byte, and permits are acquired as a `u32`.
        let max_bytes = u32::try_from(options.queue_bytes).unwrap_or(u32::MAX);
        Self {
            queued: Mutex::default(),
            wake: Condvar::new(),
            slots: Arc::new(Semaphore::new(options.queue_batches)),
            byte_budget: Arc::new(Semaphore::new(max_bytes as usize)),
            max_bytes,
            counters: Arc::default(),
            options,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queued> {
        // No code leaves the queue inconsistent under this lock, so poisoning can be ignored.
        self.queued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for capacity. A message larger than the queue reserves all of it. Returns `None` if
    /// the queue is closed.
    pub(super) async fn reserve(&self, backlog: Backlog) -> Option<QueuePermit> {
        let bytes = u32::try_from(backlog.bytes).unwrap_or(u32::MAX).min(self.max_bytes);
        let reserve = Arc::clone(&self.slots).acquire_owned().await.ok()?;
        let byte_budget = Arc::clone(&self.byte_budget).acquire_many_owned(bytes).await.ok()?;
        let counters = Arc::clone(&self.counters);
        counters.batches.fetch_add(backlog.batches, Ordering::Relaxed);
        counters.entries.fetch_add(backlog.entries, Ordering::Relaxed);
        counters.bytes.fetch_add(backlog.bytes, Ordering::Relaxed);
        Some(QueuePermit { _permits: (reserve, byte_budget), counters, backlog })
    }

    /// Appends a message. A closed queue drops it.
    pub(super) fn push(&self, message: Message) {
        let mut queued = self.lock();
        if queued.closed || queued.drops_batches && matches!(message, Message::Batch(..)) {
            drop(queued);
            return drop(message);
        }
        if let Message::Batch(_, permit) = &message {
            queued.bytes = queued.bytes.saturating_add(permit.bytes());
        }
        queued.urgent |= message.is_urgent();
        queued.messages.push_back(message);
        // The writer needs a wakeup only for the first message and when a write becomes due.
        let due = queued.messages.len() == 1 || self.is_due(&queued);
        drop(queued);
        if due {
            self.wake.notify_one();
        }
    }

    fn is_due(&self, queued: &Queued) -> bool {
        queued.urgent
            || queued.closed
            || queued.bytes >= WAKE_BYTES
            // Write once the queue is half full, so that apply can fill the other half meanwhile.
            || queued.messages.len() >= self.options.queue_batches.div_ceil(2)
    }

    /// Waits for a message, then up to `linger` for more, and returns them all. Returns no messages
    /// if none arrives within `idle_timeout`, and `None` if the queue is closed and empty.
    pub(super) fn take(&self, idle_timeout: Option<Duration>) -> Option<VecDeque<Message>> {
        let queued = self.lock();
        let is_empty = |queued: &mut Queued| queued.messages.is_empty() && !queued.closed;
        let queued = match idle_timeout {
            None => self.wake.wait_while(queued, is_empty).unwrap_or_else(PoisonError::into_inner),
            Some(idle_timeout) => {
                let waited = self.wake.wait_timeout_while(queued, idle_timeout, is_empty);
                let (queued, waited) = waited.unwrap_or_else(PoisonError::into_inner);
                if waited.timed_out() {
                    return Some(VecDeque::new());
                }
                queued
            }
        };
        let (mut queued, _) = self
            .wake
            .wait_timeout_while(queued, self.options.linger, |queued| !self.is_due(queued))
            .unwrap_or_else(PoisonError::into_inner);
        let messages = Self::drain(&mut queued);
        (!messages.is_empty()).then_some(messages)
    }

    /// Drops the queued batches, and all new ones until `accept_batches`, so that apply never waits
    /// for capacity.
    pub(super) fn drop_batches(&self) {
        let mut queued = self.lock();
        queued.drops_batches = true;
        queued.bytes = 0;
        let (dropped, kept) = std::mem::take(&mut queued.messages)
            .into_iter()
            .partition::<VecDeque<_>, _>(|message| matches!(message, Message::Batch(..)));
        queued.messages = kept;
        drop(queued);
        drop(dropped);
    }

    /// Resumes accepting batches.
    pub(super) fn accept_batches(&self) {
        self.lock().drops_batches = false;
    }

    /// Returns whether the queue is closed.
    pub(super) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    fn drain(queued: &mut Queued) -> VecDeque<Message> {
        queued.bytes = 0;
        queued.urgent = false;
        std::mem::take(&mut queued.messages)
    }

    /// Closes the queue and wakes the producer and the consumer.
    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.slots.close();
        self.byte_budget.close();
        self.wake.notify_all();
    }

    pub(super) fn backlog(&self) -> Backlog {
        Backlog {
            batches: self.counters.batches.load(Ordering::Relaxed),
            entries: self.counters.entries.load(Ordering::Relaxed),
            bytes: self.counters.bytes.load(Ordering::Relaxed),
        }
    }
}
