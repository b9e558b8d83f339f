//! The queue between Raft and the writer thread. It is bounded in bytes and drained in batches.

use std::collections::VecDeque;
use std::time::Duration;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use super::LogError;
use super::metrics::LogMetrics;
use crate::host::{Host, HostCondvar};
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// Minimum bytes of queue capacity that an operation takes, however small it is. This also bounds
/// the number of queued operations.
const MIN_COST: u32 = 1024;

/// A log operation. Operations are executed in the order in which Raft requested them.
pub(super) enum LogOperation {
    /// Writes and syncs the entries, and then runs the callback.
    Append(Vec<Entry>, IOFlushed<TypeConfig>),
    /// Writes and syncs the vote, and then replies.
    Vote(Vote, oneshot::Sender<std::io::Result<()>>),
    /// Removes the entries after this log ID, syncs, and then replies.
    TruncateAfter(Option<LogId>, oneshot::Sender<std::io::Result<()>>),
    /// Removes the entries up to and including this log ID.
    Purge(LogId),
    /// Records the last committed log ID.
    Committed(Option<LogId>),
    /// Starts a new segment if the write key has changed, and deletes emptied segments.
    FollowWriteKey,
}

/// The bounded queue of operations for the writer thread.
#[derive(Debug)]
pub(super) struct LogQueue {
    queued: Mutex<QueuedOperations>,
    changed: HostCondvar,
    permits: Semaphore,
    capacity: u32,
    metrics: LogMetrics,
}

#[derive(Default)]
struct QueuedOperations {
    operations: VecDeque<(LogOperation, u32)>,
    stopping: bool,
    #[cfg(test)]
    is_paused: bool,
}

impl std::fmt::Debug for QueuedOperations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queued")
            .field("operations", &self.operations.len())
            .field("stopping", &self.stopping)
            .finish()
    }
}

impl LogQueue {
    /// Creates a queue of `capacity` bytes.
    pub(super) fn new(capacity: u32, metrics: LogMetrics, host: &Host) -> Self {
        let capacity = capacity.max(MIN_COST);
        let permits = usize::try_from(capacity).unwrap_or(Semaphore::MAX_PERMITS);
        Self {
            queued: Mutex::default(),
            changed: HostCondvar::new(host),
            permits: Semaphore::new(permits),
            capacity,
            metrics,
        }
    }

    /// Waits until the queue has capacity for an operation of `bytes`. This provides backpressure.
    ///
    /// # Errors
    /// [`LogError::Stopped`] if the queue was stopped.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<QueueReservation<'_>, LogError> {
        let cost = u32::try_from(bytes).unwrap_or(u32::MAX).clamp(MIN_COST, self.capacity);
        let permit = self.permits.acquire_many(cost).await.map_err(|_| LogError::Stopped)?;
        Ok(QueueReservation { queue: self, permit, cost })
    }

    /// Moves queued operations to `into` until their total size reaches the queue's capacity. Waits
    /// for at most `max_wait` if there are none. Returns `None` when the queue is stopped and empty.
    pub(super) async fn drain(
        &self,
        into: &mut VecDeque<LogOperation>,
        max_wait: Option<Duration>,
    ) -> Option<()> {
        let take = |queued: &mut QueuedOperations| {
            if queued.must_wait() {
                return None;
            }
            let mut taken = 0_u32;
            while taken < self.capacity
                && let Some((operation, cost)) = queued.operations.pop_front()
            {
                taken = taken.saturating_add(cost);
                into.push_back(operation);
            }
            Some(taken)
        };
        let Some(taken) = self.changed.wait(&self.queued, max_wait, take).await else {
            return Some(());
        };
        if taken == 0 {
            return None;
        }
        self.metrics.queue_bytes.dec_by(i64::from(taken));
        self.permits.add_permits(usize::try_from(taken).unwrap_or(0));
        Some(())
    }

    /// Rejects new operations. Queued operations are still drained.
    pub(super) fn stop(&self) {
        self.queued.lock().stopping = true;
        self.permits.close();
        self.changed.notify_all();
    }

    /// Returns whether [`Self::stop`] was called.
    pub(super) fn is_stopping(&self) -> bool {
        self.queued.lock().stopping
    }

    /// Waits for `pause`, or until the queue is stopped.
    pub(super) async fn pause(&self, pause: Duration) {
        let stopping = |queued: &mut QueuedOperations| queued.stopping.then_some(());
        self.changed.wait(&self.queued, Some(pause), stopping).await;
    }

    /// Suspends or resumes draining.
    #[cfg(test)]
    pub(super) fn set_paused(&self, is_paused: bool) {
        self.queued.lock().is_paused = is_paused;
        self.changed.notify_all();
    }
}

impl QueuedOperations {
    fn must_wait(&self) -> bool {
        #[cfg(test)]
        if self.is_paused && !self.stopping {
            return true;
        }
        self.operations.is_empty() && !self.stopping
    }
}

/// Queue capacity that is reserved for one log operation.
#[derive(Debug)]
pub(super) struct QueueReservation<'a> {
    queue: &'a LogQueue,
    permit: tokio::sync::SemaphorePermit<'a>,
    cost: u32,
}

impl QueueReservation<'_> {
    /// Queues the operation.
    ///
    /// # Errors
    /// [`LogError::Stopped`] if the queue was stopped.
    pub(super) fn push(self, operation: LogOperation) -> Result<(), LogError> {
        let mut queued = self.queue.queued.lock();
        if queued.stopping {
            return Err(LogError::Stopped);
        }
        queued.operations.push_back((operation, self.cost));
        self.queue.metrics.queue_bytes.inc_by(i64::from(self.cost));
        drop(queued);
        // Keep the capacity reserved. The writer thread releases it when it drains the operation.
        self.permit.forget();
        self.queue.changed.notify_all();
        Ok(())
    }
}
