//! Moves CPU-heavy work on large input off the request threads. The work must be linear in time and
//! memory, like decoding a form. Anything else belongs in the `work_queue`.

use tokio::task::{JoinError, spawn_blocking};

/// Size above which parsing, hashing or rendering takes long enough (0.5 ms or more) to move off the
/// request threads.
pub(crate) const LARGE_BYTES: usize = 256 * 1024;

/// Runs `work` inline, or on a blocking thread if the input is large.
///
/// # Errors
/// `work` panicked on the blocking thread, or the runtime shut down before it started.
pub(crate) async fn off_thread<T: Send + 'static>(
    is_large: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if is_large { spawn_blocking(work).await } else { Ok(work()) }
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
    async fn panic_on_blocking_thread_becomes_error() {
        let result: Result<(), _> = off_thread(true, || panic!("expected")).await;
        assert!(result.unwrap_err().is_panic());
    }
}
