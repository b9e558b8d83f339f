//! The Raft crate's group of tasks, and the resources that must outlive them.

use std::fs::File;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::runtime::{Handle, Runtime};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFuture};

use super::supervisor::Supervisor;
use crate::host::Host;

/// The tasks of a node, their stop signal, and the resources that must outlive them.
///
/// Every component that runs a task holds this value. The data directory therefore stays locked,
/// and the runtime keeps running, even if the last node handle is dropped without a call to `stop`.
#[derive(Debug)]
pub(crate) struct NodeTasks {
    pub(super) supervisor: Supervisor,
    /// The runtime of Raft and the peer calls. `None` under simulation.
    runtime: Mutex<Option<Runtime>>,
    _data_dir_lock: File,
}

impl NodeTasks {
    pub(super) fn new(supervisor: Supervisor, data_dir_lock: File) -> Self {
        Self { supervisor, runtime: Mutex::default(), _data_dir_lock: data_dir_lock }
    }

    /// Returns the operating system or simulation that this node runs on.
    pub(crate) const fn host(&self) -> &Host {
        self.supervisor.host()
    }

    /// Returns the supervisor for background tasks that run on `runtime`.
    pub(crate) fn on(&self, runtime: &Handle) -> Supervisor {
        self.supervisor.on(runtime)
    }

    /// Starts the work of one request or stream, which must end when the node stops.
    pub(crate) fn spawn(&self, runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) {
        self.on(runtime).spawn(task);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.supervisor.stop_token().is_cancelled()
    }

    /// Resolves when the node starts to stop.
    pub(crate) fn stopped(&self) -> WaitForCancellationFuture<'_> {
        self.supervisor.stop_token().cancelled()
    }

    /// Runs a future. Returns `None` if the node stops first.
    pub(crate) fn run_until_stopped<F: Future>(
        &self,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        self.supervisor.stop_token().run_until_cancelled(work)
    }

    /// Sleeps between two iterations of a periodic task. Returns false if the node stops.
    pub(crate) async fn sleep(&self, duration: Duration) -> bool {
        tokio::select! {
            biased;
            () = self.stopped() => false,
            () = tokio::time::sleep(duration) => true,
        }
    }

    /// Starts a restartable task on the current runtime. Dropping the guard cancels it.
    pub(crate) fn per_peer<S, F>(
        &self,
        name: &str,
        state: S,
        run: impl Fn(S) -> F + Send + 'static,
    ) -> DropGuard
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let removed = CancellationToken::new();
        let guard = removed.clone().drop_guard();
        self.on(&Handle::current()).restartable(name, state, move |state| {
            removed.clone().run_until_cancelled_owned(run(state)).map(drop)
        });
        guard
    }

    /// Takes ownership of Raft's runtime until [`Self::shut_down_runtime`].
    pub(super) fn set_runtime(&self, runtime: Runtime) {
        *self.runtime.lock() = Some(runtime);
    }

    pub(super) fn shut_down_runtime(&self) {
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
    }
}
