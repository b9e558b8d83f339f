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
pub(crate) struct Scheduler(Mutex<SchedulerState>);

#[derive(Debug, Default)]
struct SchedulerState {
    last_task_id: u64,
    /// Tasks queued for the next round.
    waiting: BTreeMap<u64, Waker>,
    /// Tasks of the current round that have not run yet.
    runnable: BTreeSet<u64>,
    dispatcher: Option<Waker>,
}

/// A scheduled task that belongs to no node.
struct ScheduledTask<F> {
    scheduler: Arc<Scheduler>,
    task_id: u64,
    task: Pin<Box<F>>,
}

impl<F: Future> Future for ScheduledTask<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if self.scheduler.may_run(self.task_id, context.waker()) {
            self.task.as_mut().poll(context)
        } else {
            Poll::Pending
        }
    }
}

impl Scheduler {
    /// Starts a scheduler on the current runtime.
    pub(crate) fn start() -> Arc<Self> {
        let scheduler = Arc::new(Self::default());
        let dispatcher = Arc::downgrade(&scheduler);
        // The first task of a round wakes the dispatcher, so tokio queues the dispatcher behind all
        // tasks that were woken at the same time.
        let dispatcher = poll_fn(move |context| match dispatcher.upgrade() {
            Some(scheduler) => scheduler.begin_round(context.waker()),
            None => Poll::Ready(()),
        });
        drop(Handle::current().spawn(dispatcher));
        scheduler
    }

    fn begin_round(&self, dispatcher: &Waker) -> Poll<()> {
        let round = {
            let mut inner = self.0.lock();
            inner.dispatcher = Some(dispatcher.clone());
            let round = std::mem::take(&mut inner.waiting);
            inner.runnable.extend(round.keys().copied());
            round
        };
        round.into_values().for_each(Waker::wake);
        Poll::Pending
    }

    /// Allocates a task ID.
    pub(crate) fn next_task_id(&self) -> u64 {
        let mut inner = self.0.lock();
        inner.last_task_id += 1;
        inner.last_task_id
    }

    /// Returns whether the task may run now. Otherwise queues it for the next round.
    pub(crate) fn may_run(&self, task_id: u64, waker: &Waker) -> bool {
        let mut inner = self.0.lock();
        if inner.runnable.remove(&task_id) {
            return true;
        }
        inner.waiting.insert(task_id, waker.clone());
        let dispatcher = inner.dispatcher.take();
        drop(inner);
        if let Some(dispatcher) = dispatcher {
            dispatcher.wake();
        }
        false
    }

    /// Removes a task that cannot run from the current round.
    pub(crate) fn remove_from_round(&self, task_id: u64) {
        self.0.lock().runnable.remove(&task_id);
    }

    /// Starts a task that belongs to no node.
    pub(crate) fn spawn<F>(self: &Arc<Self>, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (scheduler, task_id) = (Arc::clone(self), self.next_task_id());
        Handle::current().spawn(ScheduledTask { scheduler, task_id, task: Box::pin(task) })
    }
}
