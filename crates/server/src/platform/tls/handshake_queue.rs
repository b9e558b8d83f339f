//! Limits how many TLS handshakes compete with established connections for the CPU.
//!
//! After a node fails, thousands of clients connect at once, and each gives up after a few seconds.
//! In arrival order, the server would work only on handshakes that are about to time out. The
//! newest connection therefore goes first. Without an overload, nothing waits.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Maximum number of waiting handshakes. Beyond it, the oldest one is rejected.
const MAX_WAITING: usize = 16 * 1024;

struct Turns {
    free: usize,
    /// The waiting handshakes, oldest first.
    waiting: VecDeque<oneshot::Sender<Turn>>,
}

/// A last-in, first-out queue of handshakes.
pub(super) struct HandshakeQueue(Arc<Mutex<Turns>>);

/// The permission to run a handshake's first step. Dropping it admits the next handshake.
struct Turn(Option<Arc<Mutex<Turns>>>);

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(shared) = self.0.take() else { return };
        let mut turns = shared.lock();
        while let Some(waiter) = turns.waiting.pop_back() {
            match waiter.send(Self(Some(Arc::clone(&shared)))) {
                Ok(()) => return,
                // That handshake has timed out. Disarm the returned turn, whose drop would
                // otherwise take the lock again.
                Err(mut returned) => returned.0 = None,
            }
        }
        turns.free += 1;
    }
}

impl HandshakeQueue {
    pub(super) fn new(turns: usize) -> Self {
        Self(Arc::new(Mutex::new(Turns { free: turns, waiting: VecDeque::new() })))
    }

    /// Runs `handshake` when its turn comes. Returns `None` if it was rejected.
    ///
    /// The turn covers only the first poll, which reads the ClientHello and signs the response. A
    /// slow or silent client therefore delays no other.
    pub(super) async fn run<F: Future>(&self, handshake: impl FnOnce() -> F) -> Option<F::Output> {
        let turn = self.acquire().await?;
        // Without this, a task would take, use and return its turn in one poll, and none would
        // ever wait.
        tokio::task::yield_now().await;
        let mut handshake = pin!(handshake());
        let first = poll_fn(|context| Poll::Ready(handshake.as_mut().poll(context))).await;
        drop(turn);
        match first {
            Poll::Ready(output) => Some(output),
            Poll::Pending => Some(handshake.await),
        }
    }

    async fn acquire(&self) -> Option<Turn> {
        let granted = {
            let mut turns = self.0.lock();
            if turns.free > 0 {
                turns.free -= 1;
                return Some(Turn(Some(Arc::clone(&self.0))));
            }
            if turns.waiting.len() >= MAX_WAITING {
                turns.waiting.pop_front();
            }
            let (waiter, granted) = oneshot::channel();
            turns.waiting.push_back(waiter);
            granted
        };
        granted.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use futures_util::poll;

    use super::*;

    #[tokio::test]
    async fn newest_handshake_runs_first_under_overload() {
        let queue = HandshakeQueue::new(1);
        let order = &Mutex::new(Vec::new());
        join_all((0..4).map(|number| queue.run(move || async move { order.lock().push(number) })))
            .await;
        assert_eq!(*order.lock(), [0, 3, 2, 1]);
    }

    #[tokio::test]
    async fn silent_and_abandoned_handshakes_return_their_turn() {
        let queue = HandshakeQueue::new(1);
        let mut silent = pin!(queue.run(std::future::pending::<()>));
        assert!(poll!(silent.as_mut()).is_pending());
        {
            let mut abandoned = pin!(queue.run(|| async {}));
            assert!(poll!(abandoned.as_mut()).is_pending());
        }
        tokio::select! {
            _ = silent => panic!("the silent handshake completed"),
            done = queue.run(|| async { 7 }) => assert_eq!(done, Some(7)),
        }
        assert_eq!(queue.0.lock().free, 1);
    }
}
