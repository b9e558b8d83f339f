//! openraft's async runtime, based on tokio. Under simulation, each task belongs to a simulated
//! node, as do the tasks that it spawns, and random numbers come from the simulation's seed.

use std::cell::RefCell;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::async_runtime::AsyncRuntime;
use openraft::{OptionalSend, TokioInstant, TokioRuntime};
use rand_core::TryRng;

use super::Simulation;

thread_local! {
    /// The simulation that owns the task being polled, or `None` outside a simulation.
    static CURRENT: RefCell<Option<Arc<dyn Simulation>>> = const { RefCell::new(None) };
}

fn current() -> Option<Arc<dyn Simulation>> {
    CURRENT.with_borrow(Clone::clone)
}

/// A task of a simulated node.
struct SimulatedTask<F> {
    simulation: Arc<dyn Simulation>,
    task_id: u64,
    task: Pin<Box<F>>,
}

/// A guard that resets `CURRENT` to its value from before a poll, even if the task panics.
struct RestoreGuard(Option<Arc<dyn Simulation>>);

impl Drop for RestoreGuard {
    fn drop(&mut self) {
        let before = self.0.take();
        CURRENT.with_borrow_mut(|current| *current = before);
    }
}

impl<F: Future> Future for SimulatedTask<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if !self.simulation.may_run(self.task_id, context.waker()) {
            return Poll::Pending;
        }
        let task_simulation = Some(Arc::clone(&self.simulation));
        let _restore = RestoreGuard(
            CURRENT.with_borrow_mut(|current| std::mem::replace(current, task_simulation)),
        );
        self.task.as_mut().poll(context)
    }
}

/// Starts a task of a simulated node on the runtime of the caller.
pub(super) fn spawn<F>(
    simulation: &Arc<dyn Simulation>,
    task: F,
) -> tokio::task::JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let task_id = simulation.next_task_id();
    let simulation = Arc::clone(simulation);
    let task = SimulatedTask { simulation: Arc::clone(&simulation), task_id, task: Box::pin(task) };
    let handle = tokio::runtime::Handle::current().spawn(task);
    simulation.register_task(handle.abort_handle());
    handle
}

/// The tokio runtime, with hooks for simulation.
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = HostRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        match current() {
            None => TokioRuntime::spawn(future),
            Some(simulation) => spawn(&simulation, future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> HostRng {
        current().map_or_else(|| HostRng::Thread(TokioRuntime::thread_rng()), HostRng::Simulated)
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

/// The random number generator for openraft.
#[derive(Debug)]
pub enum HostRng {
    /// The thread-local generator.
    Thread(<TokioRuntime as AsyncRuntime>::ThreadLocalRng),
    /// The simulation's seeded generator.
    Simulated(Arc<dyn Simulation>),
}

impl TryRng for HostRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        match self {
            Self::Thread(thread) => thread.try_next_u32(),
            Self::Simulated(simulation) => {
                // The upper 32 bits always fit in a `u32`, so the default is never used.
                Ok(u32::try_from(simulation.random() >> 32).unwrap_or_default())
            }
        }
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        match self {
            Self::Thread(thread) => thread.try_next_u64(),
            Self::Simulated(simulation) => Ok(simulation.random()),
        }
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        match self {
            Self::Thread(thread) => thread.try_fill_bytes(bytes),
            Self::Simulated(simulation) => {
                for chunk in bytes.chunks_mut(8) {
                    let random = simulation.random().to_le_bytes();
                    chunk.iter_mut().zip(random).for_each(|(byte, random)| *byte = random);
                }
                Ok(())
            }
        }
    }
}
