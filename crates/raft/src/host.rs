//! The node's interface to tasks, threads, network, disk and randomness. In production, each call
//! goes to the operating system after one `Option` check. A simulation can replace it, so that one
//! seed determines the whole run (docs/decisions/deterministic-simulation.md).
//!
//! The wall clock is passed in the node's settings instead, and a simulation pauses tokio's timers
//! itself.

mod condvar;
mod os;
mod port_probe;
mod runtime;

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::task::Waker;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future;
use quorate_core::file_io::retry_on_fd_exhaustion;
use tokio::task::AbortHandle;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, StdError, http};

use crate::blocking::spawn_blocking;
pub(crate) use condvar::HostCondvar;
pub use port_probe::PortState;
pub use runtime::{HostRng, Runtime};

/// A replacement for the operating system under one node.
pub trait Simulation: fmt::Debug + Send + Sync {
    /// Allocates the ID of a task that the node is about to start.
    fn next_task_id(&self) -> u64;
    /// Registers a started task, so that a simulated crash can abort it.
    fn register_task(&self, task: AbortHandle);
    /// Returns whether the task may run now. If not, wakes `waker` when it may. The simulation
    /// orders the tasks itself, because tokio's scheduling order is not deterministic.
    fn may_run(&self, task: u64, waker: &Waker) -> bool;
    /// Returns a nonzero number that changes with each power loss.
    fn boot_id(&self) -> u64;
    /// Returns the microseconds that the node's monotonic clock has gained on tokio's.
    fn clock_drift_us(&self) -> i64;
    /// Returns a random number.
    fn random(&self) -> u64;
    /// Delivers a call to the node at a peer address and returns the response.
    fn call(
        &self,
        address: &str,
        request: http::Request<Body>,
    ) -> BoxFuture<http::Response<Body>, StdError>;
    /// Probes a node's address with a new connection, which takes simulated time.
    fn probe(&self, address: &str) -> future::BoxFuture<'static, PortState>;
    /// Writes all of `bytes` at `offset`; not durable before [`Simulation::sync`].
    ///
    /// # Errors
    /// Returns the simulated file system's error.
    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Returns the simulated duration of the next fsync.
    fn sync_delay(&self) -> Duration;
    /// Makes what was written to the file durable.
    ///
    /// # Errors
    /// Returns the simulated file system's error.
    fn sync(&self, file: &File) -> io::Result<()>;
    /// Makes the creations, renames and removals of files in a directory durable.
    ///
    /// # Errors
    /// Returns the simulated file system's error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Records that a file was created. It is not durable until its directory is synced.
    fn created(&self, path: &Path);
    /// Renames a file. The change is not durable until the directory is synced.
    ///
    /// # Errors
    /// Returns the simulated file system's error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. The change is not durable until the directory is synced.
    ///
    /// # Errors
    /// Returns the simulated file system's error.
    fn remove(&self, path: &Path) -> io::Result<()>;
}

/// The operating system, or a simulation of it.
#[derive(Debug, Clone, Default)]
pub struct Host(Option<Arc<dyn Simulation>>);

impl Host {
    /// Creates a simulated host. The whole node then runs on the runtime that starts it.
    #[must_use]
    pub fn simulated(simulation: Arc<dyn Simulation>) -> Self {
        Self(Some(simulation))
    }

    /// Returns whether this host is simulated.
    pub(crate) const fn is_simulated(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the simulation, if any.
    pub(crate) const fn simulation(&self) -> Option<&Arc<dyn Simulation>> {
        self.0.as_ref()
    }

    /// Runs a future as a task of this node, for work that a simulation does on the node's behalf.
    /// Returns `None` outside a simulation.
    pub fn run<F>(&self, task: F) -> Option<tokio::task::JoinHandle<F::Output>>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.0.as_ref().map(|simulation| runtime::spawn(simulation, task))
    }

    /// Starts a task that shutdown waits for.
    pub(crate) fn spawn(
        &self,
        tracker: &TaskTracker,
        runtime: &tokio::runtime::Handle,
        task: future::BoxFuture<'static, ()>,
    ) {
        match &self.0 {
            None => drop(tracker.spawn_on(task, runtime)),
            Some(simulation) => drop(runtime::spawn(simulation, tracker.track_future(task))),
        }
    }

    /// Starts a thread that polls `body` once. `body` must therefore block instead of returning
    /// `Pending` (see [`HostCondvar`]). A simulation starts a task instead and returns no handle.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(crate) fn spawn_thread(
        &self,
        name: &str,
        body: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Option<JoinHandle<()>>> {
        match &self.0 {
            None => {
                let run = || {
                    body.now_or_never().expect("a thread body blocks instead of returning Pending")
                };
                std::thread::Builder::new().name(name.to_owned()).spawn(run).map(Some)
            }
            Some(simulation) => {
                drop(runtime::spawn(simulation, body));
                Ok(None)
            }
        }
    }

    /// Runs blocking work off the async runtime. A simulation runs it inline, with nothing else
    /// running meanwhile.
    ///
    /// # Errors
    /// Fails if the work panicked.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        match &self.0 {
            None => spawn_blocking(work).await.map_err(io::Error::other),
            Some(_) => Ok(work()),
        }
    }

    /// Probes `HOST:PORT` with a new connection.
    pub(crate) async fn probe(&self, address: &str) -> PortState {
        match &self.0 {
            None => port_probe::probe(address).await,
            Some(simulation) => simulation.probe(address).await,
        }
    }

    /// Sleeps on the current thread, to throttle bulk I/O such as writing a snapshot. Does nothing
    /// in a simulation, where time does not pass in blocking code.
    pub(crate) fn pause(&self, pause: Duration) {
        if self.0.is_none() {
            std::thread::sleep(pause);
        }
    }

    /// # Errors
    /// Fails if the system's random number generator is unavailable.
    pub(crate) fn random(&self) -> io::Result<u64> {
        match &self.0 {
            None => getrandom::u64().map_err(io::Error::other),
            Some(simulation) => Ok(simulation.random()),
        }
    }

    /// Returns a number that changes when the operating system restarts and loses unsynced writes,
    /// or 0 if the system reports none.
    pub(crate) fn boot_id(&self) -> u64 {
        self.0.as_ref().map_or_else(|| os::boot_id().unwrap_or(0), |it| it.boot_id())
    }

    /// Allocates `bytes` for `file` without writing them, and returns whether that succeeded. The
    /// simulation models only writes, so it never succeeds there.
    pub(crate) fn reserve(&self, file: &File, bytes: u64) -> bool {
        !self.is_simulated() && os::reserve(file, bytes)
    }

    /// Fills `bytes` with random data that is suitable for keys and nonces, unless simulated.
    ///
    /// # Errors
    /// Fails if the system's random number generator is unavailable.
    pub(crate) fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        let Some(simulation) = &self.0 else {
            return getrandom::fill(bytes).map_err(io::Error::other);
        };
        for chunk in bytes.chunks_mut(8) {
            let random = simulation.random().to_le_bytes();
            chunk.iter_mut().zip(random).for_each(|(byte, random)| *byte = random);
        }
        Ok(())
    }

    /// # Errors
    /// Returns the file system's error.
    pub(crate) fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        match &self.0 {
            None => file.write_all_at(bytes, offset),
            Some(simulation) => simulation.write_at(file, bytes, offset),
        }
    }

    /// Waits for the simulated duration of an fsync. Returns immediately outside a simulation.
    pub(crate) async fn sync_delay(&self) {
        if let Some(simulation) = &self.0 {
            tokio::time::sleep(simulation.sync_delay()).await;
        }
    }

    /// # Errors
    /// Returns the file system's error.
    pub(crate) fn sync(&self, file: &File) -> io::Result<()> {
        match &self.0 {
            None => file.sync_data(),
            Some(simulation) => simulation.sync(file),
        }
    }

    /// # Errors
    /// Returns the file system's error.
    pub(crate) fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match &self.0 {
            None => retry_on_fd_exhaustion(|| File::open(dir))?.sync_all(),
            Some(simulation) => simulation.sync_dir(dir),
        }
    }

    /// Reports a new file to the simulation, if any. Call this for every file that is created.
    pub(crate) fn created(&self, path: &Path) {
        if let Some(simulation) = &self.0 {
            simulation.created(path);
        }
    }

    /// # Errors
    /// Returns the file system's error.
    pub(crate) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match &self.0 {
            None => fs::rename(from, to),
            Some(simulation) => simulation.rename(from, to),
        }
    }

    /// # Errors
    /// Returns the file system's error.
    pub(crate) fn remove(&self, path: &Path) -> io::Result<()> {
        match &self.0 {
            None => fs::remove_file(path),
            Some(simulation) => simulation.remove(path),
        }
    }
}
