//! Simulated host of one node: its tasks (which can be paused and killed), disk, random number
//! generator and network access. It survives node crashes.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use futures_util::future;
use parking_lot::Mutex;
use quorate_raft::host::{PortState, Simulation};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, StdError, http};

use crate::disk::Disk;
use crate::environment::Machine;
use crate::network;
use crate::random::Random;
use crate::scheduler::Scheduler;
use crate::trace::trace;
use crate::world::World;

pub(crate) struct SimulatedHost {
    pub(crate) index: usize,
    world: Weak<World>,
    scheduler: Arc<Scheduler>,
    tasks: Mutex<Vec<AbortHandle>>,
    pause: Mutex<Pause>,
    random: Mutex<Random>,
    pub(crate) disk: Mutex<Disk>,
    machine: Machine,
    booted: Instant,
    /// The time that the monotonic clock has gained through faults.
    gained: Mutex<Duration>,
    /// The time at which the current process has resolved the names of its peers.
    pub(crate) resolved_at: Mutex<Instant>,
}

#[derive(Default)]
struct Pause {
    is_paused: bool,
    /// Wakers of the tasks that became runnable during the pause, by task ID.
    wakers: BTreeMap<u64, Waker>,
}

impl fmt::Debug for SimulatedHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Station").field("index", &self.index).finish_non_exhaustive()
    }
}

impl SimulatedHost {
    pub(crate) fn new(
        world: Weak<World>,
        scheduler: Arc<Scheduler>,
        index: usize,
        seed: u64,
        machine: Machine,
        trash_dir: &Path,
    ) -> Self {
        Self {
            index,
            world,
            scheduler,
            tasks: Mutex::default(),
            pause: Mutex::default(),
            random: Mutex::new(Random::new(seed, &format!("station {index}"))),
            disk: Mutex::new(Disk::new(trash_dir.to_owned())),
            machine,
            booted: Instant::now(),
            gained: Mutex::default(),
            resolved_at: Mutex::new(Instant::now()),
        }
    }

    /// Moves the monotonic clock forward.
    pub(crate) fn gain(&self, time: Duration) {
        *self.gained.lock() += time;
    }

    /// Aborts all tasks of the node, like SIGKILL.
    pub(crate) async fn kill(&self) {
        loop {
            let tasks = std::mem::take(&mut *self.tasks.lock());
            if tasks.is_empty() {
                return;
            }
            tasks.iter().for_each(AbortHandle::abort);
            while tasks.iter().any(|task| !task.is_finished()) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Returns whether all tasks of the node have finished.
    pub(crate) fn is_idle(&self) -> bool {
        self.tasks.lock().iter().all(AbortHandle::is_finished)
    }

    /// Pauses or resumes the node, like SIGSTOP and SIGCONT.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        let wakers = {
            let mut pause = self.pause.lock();
            pause.is_paused = is_paused;
            if is_paused { BTreeMap::new() } else { std::mem::take(&mut pause.wakers) }
        };
        wakers.into_values().for_each(Waker::wake);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.pause.lock().is_paused
    }

    fn with_world(&self, action: impl FnOnce(&World)) {
        if let Some(world) = self.world.upgrade() {
            action(&world);
        }
    }
}

/// Returns the file name only, because the directory differs between runs.
fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

impl Simulation for SimulatedHost {
    fn register_task(&self, task: AbortHandle) {
        let mut tasks = self.tasks.lock();
        if tasks.len() >= 64 && tasks.len().is_power_of_two() {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(task);
    }

    fn next_task_id(&self) -> u64 {
        self.scheduler.next_task_id()
    }

    fn may_run(&self, task: u64, waker: &Waker) -> bool {
        let mut pause = self.pause.lock();
        if pause.is_paused {
            self.scheduler.remove_from_round(task);
            pause.wakers.insert(task, waker.clone());
            return false;
        }
        self.scheduler.may_run(task, waker)
    }

    fn boot_id(&self) -> u64 {
        self.disk.lock().power_losses + 1
    }

    fn clock_drift_us(&self) -> i64 {
        let micros = |time: Duration| i64::try_from(time.as_micros()).expect("a short run");
        micros(self.booted.elapsed()) * self.machine.drift_ppm / 1_000_000
            + micros(*self.gained.lock())
    }

    fn random(&self) -> u64 {
        self.random.lock().next()
    }

    fn call(
        &self,
        address: &str,
        request: http::Request<Body>,
    ) -> BoxFuture<http::Response<Body>, StdError> {
        match self.world.upgrade() {
            Some(world) => Box::pin(network::call(world, self.index, address.to_owned(), request)),
            None => Box::pin(async { Err(StdError::from("the simulation has ended")) }),
        }
    }

    fn probe(&self, address: &str) -> future::BoxFuture<'static, PortState> {
        match self.world.upgrade() {
            Some(world) => Box::pin(network::probe::run(world, self.index, address.to_owned())),
            None => Box::pin(async { PortState::Unreachable }),
        }
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.lock().write_at(file, bytes, offset)
    }

    fn sync_delay(&self) -> Duration {
        let faults = self.disk.lock().faults;
        let (min, max) = faults.sync_millis.unwrap_or(self.machine.sync_millis);
        let stall = faults.stalled_until.map_or(Duration::ZERO, |until| until - Instant::now());
        stall + self.random.lock().millis(min..max)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        let synced = self.disk.lock().sync(file);
        if let Err(error) = &synced {
            self.with_world(|world| trace!(world, "n{} sync: {error}", self.index));
        }
        synced
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.lock().sync_dir(dir)
    }

    fn created(&self, path: &Path) {
        self.disk.lock().created(path);
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.with_world(|world| trace!(world, "n{} renames a file to {}", self.index, name(to)));
        self.disk.lock().rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.with_world(|world| trace!(world, "n{} removes {}", self.index, name(path)));
        self.disk.lock().remove(path)
    }
}
