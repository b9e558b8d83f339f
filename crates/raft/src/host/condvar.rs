//! A condition variable for the log's threads that also works under simulation.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use super::Host;

/// A condition variable that blocks real threads, and suspends tasks in a simulation.
#[derive(Debug)]
pub(crate) enum HostCondvar {
    Thread(Condvar),
    Task(Notify),
}

impl HostCondvar {
    pub(crate) fn new(host: &Host) -> Self {
        if host.is_simulated() { Self::Task(Notify::new()) } else { Self::Thread(Condvar::new()) }
    }

    /// Wakes all waiters.
    pub(crate) fn notify_all(&self) {
        match self {
            Self::Thread(condvar) => drop(condvar.notify_all()),
            Self::Task(notify) => notify.notify_waiters(),
        }
    }

    /// Waits until `check` returns a value, for at most `max_wait`.
    pub(crate) async fn wait<T, R>(
        &self,
        mutex: &Mutex<T>,
        max_wait: Option<Duration>,
        mut check: impl FnMut(&mut T) -> Option<R>,
    ) -> Option<R> {
        let notify = match self {
            Self::Thread(condvar) => return block(condvar, mutex, max_wait, check),
            Self::Task(notify) => notify,
        };
        let deadline = max_wait.map(|max_wait| tokio::time::Instant::now() + max_wait);
        loop {
            let notified = notify.notified();
            tokio::pin!(notified);
            // Register before checking, so that no notification is lost between the check and the
            // wait.
            notified.as_mut().enable();
            if let Some(found) = check(&mut mutex.lock()) {
                return Some(found);
            }
            match deadline {
                None => notified.await,
                Some(deadline) => {
                    if tokio::time::timeout_at(deadline, notified).await.is_err() {
                        return check(&mut mutex.lock());
                    }
                }
            }
        }
    }
}

fn block<T, R>(
    condvar: &Condvar,
    mutex: &Mutex<T>,
    max_wait: Option<Duration>,
    mut check: impl FnMut(&mut T) -> Option<R>,
) -> Option<R> {
    let deadline = max_wait.map(|max_wait| std::time::Instant::now() + max_wait);
    let mut guard = mutex.lock();
    loop {
        if let Some(found) = check(&mut guard) {
            return Some(found);
        }
        match deadline {
            None => condvar.wait(&mut guard),
            Some(deadline) => {
                if condvar.wait_until(&mut guard, deadline).timed_out() {
                    return check(&mut guard);
                }
            }
        }
    }
}
