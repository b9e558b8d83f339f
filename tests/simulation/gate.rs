//! Deterministic task scheduler. The set of tasks that tokio wakes is deterministic, but their
//! order is not, because watch channels assign waiters to random slots. A woken task therefore only
//! joins the next round, and each round runs in task ID order.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

#[derive(Debug, Default)]
pub(crate) struct Gate(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    numbers: u64,
    /// Tasks queued for the next round.
    waiting: BTreeMap<u64, Waker>,
    /// Tasks of the current round that have not run yet.
    admitted: BTreeSet<u64>,
    usher: Option<Waker>,
}

/// A scheduled task that belongs to no node.
struct Gated<F> {
    gate: Arc<Gate>,
    number: u64,
    task: Pin<Box<F>>,
}

impl<F: Future> Future for Gated<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if self.gate.admits(self.number, context.waker()) {
            self.task.as_mut().poll(context)
        } else {
            Poll::Pending
        }
    }
}

impl Gate {
    /// Starts a scheduler on the current runtime.
    pub(crate) fn open() -> Arc<Self> {
        let gate = Arc::new(Self::default());
        let usher = Arc::downgrade(&gate);
        // The first task of a round wakes the dispatcher, so tokio queues the dispatcher behind all
        // tasks that were woken at the same time.
        let usher = poll_fn(move |context| match usher.upgrade() {
            Some(gate) => gate.begin_round(context.waker()),
            None => Poll::Ready(()),
        });
        drop(Handle::current().spawn(usher));
        gate
    }

    fn begin_round(&self, usher: &Waker) -> Poll<()> {
        let round = {
            let mut inner = self.0.lock();
            inner.usher = Some(usher.clone());
            let round = std::mem::take(&mut inner.waiting);
            inner.admitted.extend(round.keys().copied());
            round
        };
        round.into_values().for_each(Waker::wake);
        Poll::Pending
    }

    /// Allocates a task ID.
    pub(crate) fn number(&self) -> u64 {
        let mut inner = self.0.lock();
        inner.numbers += 1;
        inner.numbers
    }

    /// Returns whether the task may run now. Otherwise queues it for the next round.
    pub(crate) fn admits(&self, number: u64, waker: &Waker) -> bool {
        let mut inner = self.0.lock();
        if inner.admitted.remove(&number) {
            return true;
        }
        inner.waiting.insert(number, waker.clone());
        let usher = inner.usher.take();
        drop(inner);
        if let Some(usher) = usher {
            usher.wake();
        }
        false
    }

    /// Removes a task that cannot run from the current round.
    pub(crate) fn forget(&self, number: u64) {
        self.0.lock().admitted.remove(&number);
    }

    /// Starts a task that belongs to no node.
    pub(crate) fn spawn<F>(self: &Arc<Self>, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (gate, number) = (Arc::clone(self), self.number());
        Handle::current().spawn(Gated { gate, number, task: Box::pin(task) })
    }
}
