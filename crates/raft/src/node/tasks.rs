//! Starts and stops the tasks of a node.

use std::fs::File;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Handle, Runtime};
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};
use tokio_util::task::TaskTracker;

use crate::host::Host;

/// The tasks of a node, their stop signal, and the resources that must outlive them.
///
/// Every component that runs a task holds this value. The data directory therefore stays locked,
/// and the runtime keeps running, even if the last node handle is dropped without a call to `stop`.
#[derive(Debug)]
pub(crate) struct NodeTasks {
    host: Host,
    tracker: TaskTracker,
    stop: CancellationToken,
    /// The runtime of Raft and the peer calls. `None` under simulation.
    runtime: Mutex<Option<Runtime>>,
    _data_dir_lock: File,
}

impl NodeTasks {
    pub(super) fn new(host: Host, data_dir_lock: File) -> Self {
        let (tracker, stop, runtime) = Default::default();
        Self { host, tracker, stop, runtime, _data_dir_lock: data_dir_lock }
    }

    /// Returns the operating system or simulation that this node runs on.
    pub(crate) const fn host(&self) -> &Host {
        &self.host
    }

    /// Starts a task that shutdown waits for.
    pub(crate) fn spawn(&self, runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) {
        self.host.spawn(&self.tracker, runtime, task);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Resolves when the node starts to stop.
    pub(crate) fn stopped(&self) -> WaitForCancellationFuture<'_> {
        self.stop.cancelled()
    }

    /// Runs a future. Returns `None` if the node stops first.
    pub(crate) fn run_until_stopped<F: Future>(
        &self,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        self.stop.run_until_cancelled(work)
    }

    /// Sleeps between two iterations of a periodic task. Returns false if the node stops.
    pub(crate) async fn sleep(&self, duration: Duration) -> bool {
        tokio::select! {
            biased;
            () = self.stopped() => false,
            () = tokio::time::sleep(duration) => true,
        }
    }

    /// Returns a token that is canceled when the node stops, and that can be canceled earlier.
    pub(crate) fn child_token(&self) -> CancellationToken {
        self.stop.child_token()
    }

    /// Takes ownership of Raft's runtime until [`Self::shut_down_runtime`].
    pub(super) fn set_runtime(&self, runtime: Runtime) {
        *self.runtime.lock() = Some(runtime);
    }

    /// Signals all tasks to stop.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }

    /// Waits until all tasks have ended.
    pub(super) async fn wait(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }

    pub(super) fn shut_down_runtime(&self) {
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
    }
}
