//! The queue of the disk writer thread, bounded by count and bytes. The producer waits for
//! capacity, and the consumer lingers to merge batches.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::{Batch, DiskError, DiskOptions, Lag};
use crate::store::Store;

/// A request to the writer thread. Requests are handled in order.
pub(super) enum Message {
    Batch(Batch, Ticket),
    Sync(oneshot::Sender<Result<Option<u64>, DiskError>>, Ticket),
    Rebuild(Arc<Store>, Ticket),
    Close(oneshot::Sender<()>),
}

impl Message {
    /// Returns whether a caller may be waiting for this message.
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
pub(super) struct Ticket {
    _permits: (OwnedSemaphorePermit, OwnedSemaphorePermit),
    counters: Arc<Counters>,
    lag: Lag,
}

impl Ticket {
    pub(super) const fn bytes(&self) -> u64 {
        self.lag.bytes
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let Lag { batches, entries, bytes } = self.lag;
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
    passes_over: bool,
}

pub(super) struct Queue {
    queued: Mutex<Queued>,
    wake: Condvar,
    places: Arc<Semaphore>,
    room: Arc<Semaphore>,
    room_bytes: u32,
    counters: Arc<Counters>,
    options: DiskOptions,
}

impl Queue {
    pub(super) fn new(options: DiskOptions) -> Self {
        // Each permit is one byte, and permits are counted in a u32.
        let room_bytes = u32::try_from(options.queue_bytes).unwrap_or(u32::MAX);
        Self {
            queued: Mutex::default(),
            wake: Condvar::new(),
            places: Arc::new(Semaphore::new(options.queue_batches)),
            room: Arc::new(Semaphore::new(room_bytes as usize)),
            room_bytes,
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
    pub(super) async fn place(&self, lag: Lag) -> Option<Ticket> {
        let bytes = u32::try_from(lag.bytes).unwrap_or(u32::MAX).min(self.room_bytes);
        let place = Arc::clone(&self.places).acquire_owned().await.ok()?;
        let room = Arc::clone(&self.room).acquire_many_owned(bytes).await.ok()?;
        let counters = Arc::clone(&self.counters);
        counters.batches.fetch_add(lag.batches, Ordering::Relaxed);
        counters.entries.fetch_add(lag.entries, Ordering::Relaxed);
        counters.bytes.fetch_add(lag.bytes, Ordering::Relaxed);
        Some(Ticket { _permits: (place, room), counters, lag })
    }

    /// Appends a message. A closed queue drops it.
    pub(super) fn push(&self, message: Message) {
        let mut queued = self.lock();
        if queued.closed || queued.passes_over && matches!(message, Message::Batch(..)) {
            drop(queued);
            return drop(message);
        }
        if let Message::Batch(_, ticket) = &message {
            queued.bytes = queued.bytes.saturating_add(ticket.bytes());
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
            || queued.bytes >= self.options.merge_bytes
            // Write at half capacity, so that the other half can fill during the write.
            || queued.messages.len() >= self.options.queue_batches.div_ceil(2)
    }

    /// Waits for messages, then lingers for more. Returns an empty list if none arrives within
    /// `quiet`, and `None` if the queue is closed and empty.
    pub(super) fn take(&self, quiet: Option<Duration>) -> Option<VecDeque<Message>> {
        let queued = self.lock();
        let is_empty = |queued: &mut Queued| queued.messages.is_empty() && !queued.closed;
        let queued = match quiet {
            None => self.wake.wait_while(queued, is_empty).unwrap_or_else(PoisonError::into_inner),
            Some(quiet) => {
                let waited = self.wake.wait_timeout_while(queued, quiet, is_empty);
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
        let messages = Self::empty(&mut queued);
        (!messages.is_empty()).then_some(messages)
    }

    /// Drops queued and future batches, so that the producer never waits for them.
    pub(super) fn pass_over(&self) {
        let mut queued = self.lock();
        queued.passes_over = true;
        queued.bytes = 0;
        let (dropped, kept) = std::mem::take(&mut queued.messages)
            .into_iter()
            .partition::<VecDeque<_>, _>(|message| matches!(message, Message::Batch(..)));
        queued.messages = kept;
        drop(queued);
        drop(dropped);
    }

    /// Resumes accepting batches.
    pub(super) fn take_part(&self) {
        self.lock().passes_over = false;
    }

    /// Returns whether the queue is closed.
    pub(super) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    fn empty(queued: &mut Queued) -> VecDeque<Message> {
        queued.bytes = 0;
        queued.urgent = false;
        std::mem::take(&mut queued.messages)
    }

    /// Closes the queue and wakes the producer and the consumer.
    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.places.close();
        self.room.close();
        self.wake.notify_all();
    }

    pub(super) fn lag(&self) -> Lag {
        Lag {
            batches: self.counters.batches.load(Ordering::Relaxed),
            entries: self.counters.entries.load(Ordering::Relaxed),
            bytes: self.counters.bytes.load(Ordering::Relaxed),
        }
    }
}
