//! The one concurrency limit for parsing, validating, masking and comparing documents.
//!
//! A job runs on a blocking thread, in a slot that allows it a fixed amount of memory. Writes and
//! drafts have separate small slots, so ordinary publishes never wait for another [`WorkClass`]. The
//! classes take turns in the one large slot, and users and tenants within a class. All slots
//! together have 256 MiB.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use quorate_core::capacity::CapacityPool;
use quorate_raft::blocking::spawn_blocking_on;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use super::fair_queue::{FairQueue, QueueSize, QueueTurn};
use super::request_tenant;

/// The memory of each of the four small slots.
pub(crate) const SMALL_MEMORY: usize = 16 << 20;
/// The memory of the large slot. It fits the tree of 10 MiB of typical JSON or YAML.
pub(crate) const LARGE_MEMORY: usize = 192 << 20;
/// Maximum input of a job that is first tried in a small slot.
const SMALL_INPUT_BYTES: usize = 512 << 10;
/// A job takes one place in its queue, and one more for each time that it holds this much input.
const PLACE_BYTES: usize = 1 << 20;
const MAX_WAIT: Duration = Duration::from_secs(8);

/// The queue is global because the memory that it protects belongs to the process.
pub(crate) static WORK_QUEUE: LazyLock<WorkQueue> = LazyLock::new(WorkQueue::new);

/// The kind of request that a job serves.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WorkClass {
    /// A request on a route that needs a write permission.
    Write,
    /// A masked view, search or diff. It always runs in the large slot.
    Query,
    /// A check of unpublished content, which any user may request.
    Draft,
}

/// The reason a job has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WorkError {
    #[error("too many documents are waiting to be parsed")]
    Overloaded,
    /// The job panicked, or the node is shutting down.
    #[error("parsing was interrupted")]
    Interrupted,
}

/// The queue of one class for one size of slot.
struct WorkLane(FairQueue);

impl WorkLane {
    fn new(resource: &'static str, places: u64, slots: u32) -> Self {
        Self(FairQueue::new(resource, QueueSize { slots, places }))
    }

    async fn enter(
        &'static self,
        input_bytes: usize,
        shared: Option<&'static LargeSlot>,
    ) -> Result<WorkSlot, WorkError> {
        let job = QueueSize { slots: 1, places: (1 + input_bytes / PLACE_BYTES) as u64 };
        let deadline = Instant::now() + MAX_WAIT;
        let lane = if self.0.has_one_slot() {
            self.0.take_turn(request_tenant::current(), job, deadline).await
        } else {
            self.0.enter(request_tenant::current, job, deadline).await.map(QueueTurn::from)
        };
        let acquire = async {
            let _lane = lane?;
            let _shared = match shared {
                Some(shared) => Some(shared.turn.acquire().await.ok()?),
                None => None,
            };
            let pool = shared.and_then(|shared| shared.pool.as_ref());
            Some(WorkSlot { _lane, _shared, pool })
        };
        timeout_at(deadline, acquire).await.ok().flatten().ok_or(WorkError::Overloaded)
    }
}

struct ClassLanes {
    small: WorkLane,
    /// Lets one job of the class wait for the large slot, which makes the classes take turns.
    large: WorkLane,
}

struct LargeSlot {
    turn: Semaphore,
    /// A pool of one thread, so that each job reuses the memory of the previous one. The allocator
    /// spreads threads over arenas, and each arena keeps the address space that it has used.
    pool: LazyLock<Option<Runtime>>,
}

fn single_thread_pool() -> Option<Runtime> {
    Builder::new_current_thread()
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::MAX)
        .thread_name("large-work")
        .build()
        .inspect_err(|error| tracing::warn!(%error, "cannot reserve a thread for large documents"))
        .ok()
}

/// The right to run one job.
pub(crate) struct WorkSlot {
    _lane: QueueTurn,
    _shared: Option<SemaphorePermit<'static>>,
    pool: Option<&'static Runtime>,
}

impl WorkSlot {
    /// Runs a job. Its thread owns the slot, so a client cannot free it by disconnecting.
    async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WorkError> {
        let caller = Handle::current();
        let work = request_tenant::in_thread(work);
        let pool = self.pool.map_or(&caller, Runtime::handle).clone();
        let job = spawn_blocking_on(&pool, move || {
            let _slot = self;
            let _context = caller.enter();
            work()
        });
        job.await.map_err(|_| WorkError::Interrupted)
    }
}

/// The slots, and the jobs that wait for them.
pub(crate) struct WorkQueue {
    write: ClassLanes,
    query: WorkLane,
    draft: ClassLanes,
    large: LargeSlot,
}

impl WorkQueue {
    fn new() -> Self {
        Self {
            write: ClassLanes {
                small: WorkLane::new("checks of writes", 10_000, 3),
                large: WorkLane::new("checks of large writes", 256, 1),
            },
            query: WorkLane::new("document queries", 256, 1),
            draft: ClassLanes {
                small: WorkLane::new("checks of drafts", 64, 1),
                large: WorkLane::new("checks of large drafts", 64, 1),
            },
            large: LargeSlot {
                turn: Semaphore::const_new(1),
                pool: LazyLock::new(single_thread_pool),
            },
        }
    }

    pub(crate) fn pools(&self) -> [&Arc<CapacityPool>; 5] {
        let Self { write, query, draft, large: _ } = self;
        [&write.small, &write.large, query, &draft.small, &draft.large].map(|lane| lane.0.pool())
    }

    /// Waits for a slot that has `memory`.
    pub(crate) async fn acquire(
        &'static self,
        class: WorkClass,
        input_bytes: usize,
        memory: usize,
    ) -> Result<WorkSlot, WorkError> {
        let (lane, shared) = match (class, memory <= SMALL_MEMORY) {
            (WorkClass::Write, true) => (&self.write.small, None),
            (WorkClass::Draft, true) => (&self.draft.small, None),
            (WorkClass::Write, false) => (&self.write.large, Some(&self.large)),
            (WorkClass::Draft, false) => (&self.draft.large, Some(&self.large)),
            (WorkClass::Query, _) => (&self.query, Some(&self.large)),
        };
        lane.enter(input_bytes, shared).await
    }

    /// Runs a job that needs at most `memory`.
    pub(crate) async fn run<T: Send + 'static>(
        &'static self,
        class: WorkClass,
        input_bytes: usize,
        memory: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WorkError> {
        self.acquire(class, input_bytes, memory).await?.run(work).await
    }

    /// Runs a job whose cost is unknown. `work` must stay within the memory that it is given. If
    /// `is_over_limit` holds for its result in a small slot, it runs again in the large one.
    pub(crate) async fn run_growing<T: Send + 'static>(
        &'static self,
        class: WorkClass,
        input_bytes: usize,
        work: impl Fn(usize) -> T + Send + Sync + 'static,
        is_over_limit: fn(&T) -> bool,
    ) -> Result<T, WorkError> {
        let work = Arc::new(work);
        if input_bytes <= SMALL_INPUT_BYTES {
            let work = Arc::clone(&work);
            let job = self.run(class, input_bytes, SMALL_MEMORY, move || work(SMALL_MEMORY));
            let result = job.await?;
            if !is_over_limit(&result) {
                return Ok(result);
            }
        }
        self.run(class, input_bytes, LARGE_MEMORY, move || work(LARGE_MEMORY)).await
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::WorkClass::{Draft, Write};
    use super::*;

    #[tokio::test]
    async fn slot_is_held_until_abandoned_job_ends() {
        static QUEUE: LazyLock<WorkQueue> = LazyLock::new(WorkQueue::new);
        let (finish, finished) = std::sync::mpsc::channel::<()>();
        let job = QUEUE.run(Draft, 0, LARGE_MEMORY, move || finished.recv());
        assert!(job.now_or_never().is_none());
        assert!(QUEUE.acquire(Write, 0, LARGE_MEMORY).now_or_never().is_none());
        drop(finish);
        assert!(QUEUE.acquire(Write, 0, LARGE_MEMORY).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn full_draft_queue_does_not_starve_writes() {
        static QUEUE: LazyLock<WorkQueue> = LazyLock::new(WorkQueue::new);
        let draft = || Box::pin(QUEUE.acquire(Draft, 15 << 20, LARGE_MEMORY));
        let _small = QUEUE.acquire(Draft, 0, 0).await.unwrap();
        let running = draft().await.unwrap();
        let mut waiting = [draft(), draft(), draft(), draft()];
        assert!(waiting.iter_mut().all(|it| it.now_or_never().is_none()));
        assert!(matches!(draft().now_or_never(), Some(Err(WorkError::Overloaded))));

        assert!(matches!(QUEUE.acquire(Write, 0, 0).now_or_never(), Some(Ok(_))));
        let mut write = Box::pin(QUEUE.acquire(Write, 0, LARGE_MEMORY));
        assert!((&mut write).now_or_never().is_none());
        drop(running);
        assert!(waiting.iter_mut().all(|it| it.now_or_never().is_none()));
        let _write = write.await.unwrap();
        assert!(matches!((&mut waiting[0]).await, Err(WorkError::Overloaded)));
    }
}
