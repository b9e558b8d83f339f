//! Moves blocking calls and CPU-heavy work off the request threads.

use std::io;

use quorate_raft::blocking::spawn_blocking;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinError;

/// Size above which parsing, hashing or rendering takes long enough (0.5 ms or more) to move off the
/// request threads.
pub(crate) const LARGE_BYTES: usize = 256 * 1024;

/// Runs `work` inline, or on a blocking thread if the input is large. The work must be linear in
/// time and memory, like decoding a form. Anything else belongs in the `work_queue`.
///
/// # Errors
/// `work` panicked on the blocking thread, or the runtime shut down before it started.
pub(crate) async fn off_thread<T: Send + 'static>(
    is_large: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if is_large { spawn_blocking(work).await } else { Ok(work()) }
}

/// Runs a background task's `work` on a blocking thread. A panic continues in the task, where the
/// supervisor sees it.
pub(crate) async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    resume_panic(spawn_blocking(work).await).await
}

/// Returns the result of another task, or continues its panic. Never returns if the runtime has
/// canceled that task, because it cancels the caller too.
pub(crate) async fn resume_panic<T>(result: Result<T, JoinError>) -> T {
    match result.map_err(JoinError::try_into_panic) {
        Ok(value) => value,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => std::future::pending().await,
    }
}

/// A limit on the threads that access files outside the store. A call into a lost mount can block
/// forever, and callers that time out and retry would otherwise fill the runtime's blocking pool.
pub(crate) struct FileThreads(Semaphore);

impl FileThreads {
    pub(crate) const fn new(max_threads: usize) -> Self {
        Self(Semaphore::const_new(max_threads))
    }

    /// Runs `work` on a new thread, which counts toward the limit even if the caller stops waiting.
    ///
    /// # Errors
    /// The thread cannot be started, or `work` panicked.
    pub(crate) async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.0.acquire().await.map_err(io::Error::other)?;
        let (sender, receiver) = oneshot::channel();
        std::thread::Builder::new().name("file-io".to_owned()).spawn(move || {
            drop(sender.send(work()));
            drop(permit);
        })?;
        receiver.await.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn work_changes_thread_only_for_large_input() {
        let thread_id = || thread::current().id();
        assert_eq!(off_thread(false, thread_id).await.unwrap(), thread::current().id());
        assert_ne!(off_thread(true, thread_id).await.unwrap(), thread::current().id());
    }

    #[tokio::test]
    async fn abandoned_file_access_keeps_its_thread() {
        static THREADS: FileThreads = FileThreads::new(1);
        let (release, hung) = std::sync::mpsc::channel::<()>();
        let abandoned = THREADS.run(move || hung.recv());
        assert!(futures_util::FutureExt::now_or_never(abandoned).is_none());
        assert_eq!(THREADS.0.available_permits(), 0);
        drop(release);
        assert_eq!(THREADS.run(|| 1).await.unwrap(), 1);
    }

    #[tokio::test]
    #[should_panic(expected = "expected")]
    async fn panic_in_background_work_continues_in_task() {
        run(|| panic!("expected")).await
    }

    #[tokio::test]
    async fn panic_on_blocking_thread_becomes_error() {
        let result: Result<(), _> = off_thread(true, || panic!("expected")).await;
        assert!(result.unwrap_err().is_panic());
    }
}
