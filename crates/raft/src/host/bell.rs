//! A condition variable for the log's threads that also works under simulation.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use super::Host;

/// A condition variable that blocks real threads, and suspends tasks in a simulation.
#[derive(Debug)]
pub(crate) enum Bell {
    Thread(Condvar),
    Task(Notify),
}

impl Bell {
    pub(crate) fn new(host: &Host) -> Self {
        if host.is_simulated() { Self::Task(Notify::new()) } else { Self::Thread(Condvar::new()) }
    }

    /// Wakes all waiters.
    pub(crate) fn ring(&self) {
        match self {
            Self::Thread(condvar) => drop(condvar.notify_all()),
            Self::Task(notify) => notify.notify_waiters(),
        }
    }

    /// Waits until `look` returns a value, for at most `limit`.
    pub(crate) async fn wait<T, R>(
        &self,
        mutex: &Mutex<T>,
        limit: Option<Duration>,
        mut look: impl FnMut(&mut T) -> Option<R>,
    ) -> Option<R> {
        let notify = match self {
            Self::Thread(condvar) => return block(condvar, mutex, limit, look),
            Self::Task(notify) => notify,
        };
        let end = limit.map(|limit| tokio::time::Instant::now() + limit);
        loop {
            let notified = notify.notified();
            tokio::pin!(notified);
            // Register before checking, so that no notification is lost between the check and the
            // wait.
            notified.as_mut().enable();
            if let Some(found) = look(&mut mutex.lock()) {
                return Some(found);
            }
            match end {
                None => notified.await,
                Some(end) => {
                    if tokio::time::timeout_at(end, notified).await.is_err() {
                        return look(&mut mutex.lock());
                    }
                }
            }
        }
    }
}

fn block<T, R>(
    condvar: &Condvar,
    mutex: &Mutex<T>,
    limit: Option<Duration>,
    mut look: impl FnMut(&mut T) -> Option<R>,
) -> Option<R> {
    let end = limit.map(|limit| std::time::Instant::now() + limit);
    let mut guard = mutex.lock();
    loop {
        if let Some(found) = look(&mut guard) {
            return Some(found);
        }
        match end {
            None => condvar.wait(&mut guard),
            Some(end) => {
                if condvar.wait_until(&mut guard, end).timed_out() {
                    return look(&mut guard);
                }
            }
        }
    }
}
