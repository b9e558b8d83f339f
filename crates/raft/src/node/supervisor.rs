//! Starts the background tasks of a node, and reacts when one panics.
//!
//! A task that writes, reads or long polls depend on is essential, and its panic stops the node.
//! Any other task restarts, so that a stored input that it cannot handle does not stop every node
//! in turn.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorate_core::failpoint;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::alarms::{Alarm, AlarmKind, Alarms};
use crate::host::Host;

/// Delay before a task restarts.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Time for which a restarted task must run before its alarm clears.
const RECOVERY_TIME: Duration = Duration::from_secs(60);

/// A handle to a group of tasks that stop together.
#[derive(Debug, Clone)]
pub struct Supervisor {
    host: Host,
    runtime: Handle,
    tracker: TaskTracker,
    stop: CancellationToken,
    alarms: Arc<Alarms>,
    /// The name of the first essential task that panicked, in any group of this node.
    failed: watch::Sender<Option<&'static str>>,
}

impl Supervisor {
    /// Creates the first group of a node, on the current runtime.
    pub(super) fn new(host: Host, alarms: Arc<Alarms>) -> Self {
        let (tracker, stop, failed) = Default::default();
        Self { host, runtime: Handle::current(), tracker, stop, alarms, failed }
    }

    /// Creates another group of the same node, on the current runtime.
    pub(super) fn new_group(&self) -> Self {
        Self { failed: self.failed.clone(), ..Self::new(self.host.clone(), self.alarms.clone()) }
    }

    /// Returns a handle to this group that starts its tasks on `runtime`.
    pub(super) fn on(&self, runtime: &Handle) -> Self {
        Self { runtime: runtime.clone(), ..self.clone() }
    }

    /// Starts an essential task. It must end by itself after [`Self::stop`], which lets it finish
    /// its work first.
    pub fn essential(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let failed = self.failed.clone();
        let task = task.boxed();
        self.spawn(async move {
            if panics(name, task).await {
                tracing::error!(task = name, "essential task panicked; stopping the node");
                failed.send_modify(|failed| *failed = failed.or(Some(name)));
            }
        });
    }

    /// Runs `run(state)`, and again after each panic. [`Self::stop`] cancels it.
    pub fn restartable<S, F>(&self, name: &str, state: S, run: impl Fn(S) -> F + Send + 'static)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let start = Box::new(move || run(state.clone()).boxed());
        self.spawn_cancelable(restart_after_panics(name.to_owned(), self.alarms.clone(), start));
    }

    /// Starts the work of one request or connection, which [`Self::stop`] cancels. A panic ends only
    /// that work.
    pub fn spawn_cancelable(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn(self.stop.clone().run_until_cancelled_owned(task).map(drop));
    }

    /// Like [`Self::spawn_cancelable`], for work that ends by itself after [`Self::stop`].
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Tokio's task code is compiled once for each type of future, so give them all one type.
        self.host.spawn(&self.tracker, &self.runtime, task.boxed());
    }

    /// Returns the token that [`Self::stop`] cancels.
    #[must_use]
    pub const fn stop_token(&self) -> &CancellationToken {
        &self.stop
    }

    /// Signals the group's tasks to stop.
    pub fn stop(&self) {
        self.stop.cancel();
        self.tracker.close();
    }

    /// Waits until all of the group's tasks have ended after [`Self::stop`].
    pub async fn wait(&self) {
        self.tracker.wait().await;
    }

    pub(super) const fn host(&self) -> &Host {
        &self.host
    }

    /// Resolves with the name of an essential task when it has panicked.
    pub(super) async fn failed(&self) -> &'static str {
        let mut failed = self.failed.subscribe();
        // The channel cannot close, because `self` has a sender.
        failed.wait_for(Option::is_some).await.ok().and_then(|name| *name).unwrap_or_default()
    }
}

/// Runs a task, and returns whether it panicked. The panic hook has then printed the message.
async fn panics(name: &str, task: BoxFuture<'static, ()>) -> bool {
    let task = async {
        assert!(!failpoint::is_due(name), "the configured crash point is the task {name:?}");
        task.await;
    };
    // The locks that tasks share are not poisoned, and a restart rebuilds the task's own state.
    AssertUnwindSafe(task).catch_unwind().await.is_err()
}

async fn restart_after_panics(
    name: String,
    alarms: Arc<Alarms>,
    start: Box<dyn Fn() -> BoxFuture<'static, ()> + Send>,
) {
    let set_alarm = |alarm| alarms.set(AlarmKind::Task(name.clone()), alarm, Duration::ZERO);
    let mut task = start();
    let mut has_panicked = panics(&name, task).await;
    while has_panicked {
        set_alarm(Some(Alarm::new(
            format!("background task {name:?} panicked and restarts, so its work is delayed"),
            "report this bug with the panic message from the node's standard error",
        )));
        sleep(RESTART_DELAY).await;
        task = start();
        let mut attempt = std::pin::pin!(panics(&name, task));
        let early_end = timeout(RECOVERY_TIME, &mut attempt).await;
        if early_end != Ok(true) {
            set_alarm(None);
        }
        has_panicked = if let Ok(has_panicked) = early_end { has_panicked } else { attempt.await };
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    fn supervisor() -> Supervisor {
        Supervisor::new(Host::default(), Arc::default())
    }

    async fn has_failed(supervisor: &Supervisor) -> bool {
        timeout(RECOVERY_TIME, supervisor.failed()).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn only_panic_of_essential_task_fails_node() {
        let node = supervisor();
        let server = node.new_group();
        server.essential("finishes", async {});
        server.spawn_cancelable(async { panic!("expected") });
        assert!(!has_failed(&node).await);
        server.essential("listener", async { panic!("expected") });
        assert_eq!(node.failed().await, "listener");
    }

    #[tokio::test(start_paused = true)]
    async fn restartable_task_has_alarm_until_it_keeps_running() {
        let node = supervisor();
        let starts = Arc::new(AtomicUsize::new(0));
        node.restartable("finishes", (), async |()| {});
        node.restartable("sweeper", Arc::clone(&starts), async |starts: Arc<AtomicUsize>| {
            if starts.fetch_add(1, Ordering::SeqCst) == 2 {
                sleep(RECOVERY_TIME * 2).await;
            }
            panic!("expected");
        });
        let state = || (starts.load(Ordering::SeqCst), node.alarms.active().len());
        sleep(RESTART_DELAY / 2).await;
        assert_eq!(state(), (1, 1));
        assert!(node.alarms.active()[0].condition.contains(r#""sweeper""#));
        sleep(RESTART_DELAY * 2).await;
        assert_eq!(state(), (3, 1));
        sleep(RECOVERY_TIME).await;
        assert_eq!(state(), (3, 0));
        sleep(RECOVERY_TIME).await;
        assert_eq!(state(), (3, 1));
        assert!(!has_failed(&node).await);
    }

    #[tokio::test(start_paused = true)]
    async fn stop_cancels_own_group_and_awaits_essential_tasks() {
        let node = supervisor();
        let server = node.new_group();
        server.restartable("hangs", (), |()| pending());
        server.spawn_cancelable(pending());
        server.essential("drains", sleep(RESTART_DELAY));
        let started = tokio::time::Instant::now();
        server.stop();
        server.wait().await;
        assert_eq!(started.elapsed(), RESTART_DELAY);
        assert!(!node.stop_token().is_cancelled() && node.alarms.active().is_empty());
    }
}
