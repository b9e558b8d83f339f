//! Moves CPU-heavy work on large input off the request threads.

/// Size above which parsing, hashing or rendering takes long enough (0.5 ms or more) to move off the
/// request threads.
pub(crate) const LARGE_BYTES: usize = 256 * 1024;

/// Work on a blocking thread panicked, or the runtime shut down before it started.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct BlockingTaskError(#[from] tokio::task::JoinError);

/// Runs `work` inline, or on a blocking thread if the input is large.
///
/// # Errors
/// The error of `work`, or a [`BlockingTaskError`] converted to the same type.
pub(crate) async fn off_thread<T, E>(
    is_large: bool,
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, E>
where
    T: Send + 'static,
    E: From<BlockingTaskError> + Send + 'static,
{
    if !is_large {
        return work();
    }
    tokio::task::spawn_blocking(work).await.map_err(BlockingTaskError)?
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn work_changes_thread_only_for_large_input() {
        let thread_id = || Ok::<_, BlockingTaskError>(thread::current().id());
        assert_eq!(off_thread(false, thread_id).await.unwrap(), thread::current().id());
        assert_ne!(off_thread(true, thread_id).await.unwrap(), thread::current().id());
    }

    #[tokio::test]
    async fn panic_on_blocking_thread_becomes_error() {
        let result: Result<(), BlockingTaskError> = off_thread(true, || panic!("expected")).await;
        assert!(result.unwrap_err().to_string().contains("panicked"));
    }
}
