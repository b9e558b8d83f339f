//! Schedules the pushes of large instance lists, first come first served and limited by bytes.
//!
//! A change wakes every subscriber's task at once. If each then copied a large list to its socket,
//! any other task would wait behind all of them. Instead, a connection needs a turn to start such a
//! push. It gives up the turn as soon as it would wait for its client, so a slow client delays no
//! other.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Total size of the lists being sent at one time, per worker thread. A connection writes about this
/// much before its task yields, which takes less than a millisecond.
const BYTES_PER_WORKER: usize = 512 * 1024;

/// The node's queue of connections that wait for a turn. It has at most one entry per push stream.
pub(super) struct PushScheduler {
    free: Arc<Semaphore>,
    capacity: u32,
}

impl PushScheduler {
    pub(super) fn new(workers: usize) -> Self {
        let capacity = u32::try_from(workers.max(1) * BYTES_PER_WORKER).unwrap_or(u32::MAX);
        Self { free: Arc::new(Semaphore::new(capacity as usize)), capacity }
    }
}

/// A push stream's place in the schedule. Call [`Self::poll`] and [`Self::end_poll`] in every poll of
/// the connection, or a granted turn is never returned.
#[derive(Default)]
pub(super) struct PushTurn {
    waiting: Option<BoxFuture<'static, Option<OwnedSemaphorePermit>>>,
    permit: Option<OwnedSemaphorePermit>,
    is_used: bool,
    /// Number of times that the task may yield and keep the turn.
    yields: usize,
}

impl PushTurn {
    /// Accepts the turn if it has been granted.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        if let Some(Poll::Ready(permit)) = self.waiting.as_mut().map(|it| it.as_mut().poll(context))
        {
            self.waiting = None;
            self.permit = permit;
            self.is_used = false;
        }
    }

    /// Returns whether a push of `bytes` may start now. Otherwise, the task is woken to try again.
    pub(super) fn try_use(
        &mut self,
        scheduler: &PushScheduler,
        bytes: usize,
        context: &mut Context<'_>,
    ) -> bool {
        if self.permit.is_some() {
            if self.is_used {
                context.waker().wake_by_ref();
                return false;
            }
            self.is_used = true;
            self.yields = bytes / BYTES_PER_WORKER;
            return true;
        }
        if self.waiting.is_none() {
            let share = u32::try_from(bytes).unwrap_or(u32::MAX).min(scheduler.capacity);
            let free = Arc::clone(&scheduler.free);
            self.waiting = Some(Box::pin(async move {
                let permit = free.acquire_many_owned(share).await.ok();
                // Without this, a task could take, use and return its turn in one poll. No task
                // would ever wait, and the run queue would be as long as without a scheduler.
                tokio::task::yield_now().await;
                permit
            }));
            self.poll(context);
        }
        false
    }

    /// Returns the turn, unless the task only yields in the middle of a very large list.
    pub(super) fn end_poll(&mut self, end: PollEnd) {
        if end == PollEnd::Yielded && self.yields > 0 {
            self.yields -= 1;
        } else {
            self.permit = None;
            self.yields = 0;
        }
    }
}

/// The reason that a poll of a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PollEnd {
    /// The task has more work and has woken itself.
    Yielded,
    /// The task waits for the client or for work.
    Waiting,
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// Polls each connection twice, which covers the yield. Returns those that start a push.
    fn started(scheduler: &PushScheduler, turns: &mut [PushTurn], bytes: usize) -> Vec<usize> {
        let mut context = Context::from_waker(Waker::noop());
        let mut started = Vec::new();
        for _ in 0..2 {
            for (index, turn) in turns.iter_mut().enumerate() {
                turn.poll(&mut context);
                if turn.try_use(scheduler, bytes, &mut context) {
                    started.push(index);
                }
            }
        }
        started
    }

    #[test]
    fn turns_are_limited_by_bytes_and_granted_in_order() {
        let scheduler = PushScheduler::new(1);
        let mut turns = <[PushTurn; 4]>::default();
        let bytes = BYTES_PER_WORKER / 2;
        assert_eq!(started(&scheduler, &mut turns, bytes), [0, 1]);
        assert!(started(&scheduler, &mut turns, bytes).is_empty());
        turns[0].end_poll(PollEnd::Waiting);
        assert_eq!(started(&scheduler, &mut turns, bytes), [2]);
        turns[1].end_poll(PollEnd::Waiting);
        assert_eq!(started(&scheduler, &mut turns, bytes), [3]);
        turns[2].end_poll(PollEnd::Waiting);
        assert_eq!(started(&scheduler, &mut turns, bytes), [0]);
    }

    #[test]
    fn oversized_list_keeps_its_turn_for_limited_yields() {
        let scheduler = PushScheduler::new(1);
        let mut turns = <[PushTurn; 2]>::default();
        let bytes = BYTES_PER_WORKER * 2;
        assert_eq!(started(&scheduler, &mut turns, bytes), [0]);
        for _ in 0..2 {
            turns[0].end_poll(PollEnd::Yielded);
            assert!(started(&scheduler, &mut turns, bytes).is_empty());
        }
        turns[0].end_poll(PollEnd::Yielded);
        assert_eq!(started(&scheduler, &mut turns, bytes), [1]);
    }

    #[test]
    fn blocked_or_closed_connection_returns_its_turn() {
        let scheduler = PushScheduler::new(1);
        let mut turns = <[PushTurn; 3]>::default();
        let bytes = BYTES_PER_WORKER * 2;
        assert_eq!(started(&scheduler, &mut turns, bytes), [0]);
        turns[0].end_poll(PollEnd::Waiting);
        turns[1] = PushTurn::default();
        assert_eq!(started(&scheduler, &mut turns, bytes), [2]);
    }
}
