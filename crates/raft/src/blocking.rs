//! Starts work on tokio's blocking pool.
//!
//! Tokio's task code is compiled once for each type of closure and result, and the workspace has more
//! than a hundred of them. These functions give all blocking tasks one type, which shortens the build.

use std::any::Any;
use std::marker::PhantomData;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

type AnyOutput = Box<dyn Any + Send>;

/// The result of work on the blocking pool. The work continues if this is dropped.
#[derive(Debug)]
pub struct BlockingTask<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

/// Starts `work` on the blocking pool of the current runtime.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    spawn_blocking_on(&Handle::current(), work)
}

/// Starts `work` on the blocking pool of `runtime`.
pub fn spawn_blocking_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    let handle = spawn_erased(runtime, Box::new(move || Box::new(work())));
    BlockingTask { handle, output: PhantomData }
}

fn spawn_erased(
    runtime: &Handle,
    work: Box<dyn FnOnce() -> AnyOutput + Send>,
) -> JoinHandle<AnyOutput> {
    runtime.spawn_blocking(work)
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.handle).poll(context).map_ok(|output| match output.downcast() {
            Ok(output) => *output,
            // The constructor guarantees the type.
            Err(other) => resume_unwind(other),
        })
    }
}
