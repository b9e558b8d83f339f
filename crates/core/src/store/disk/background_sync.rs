//! Runs an fsync on a thread of its own. Apply waits whenever the writer thread falls behind, so on
//! a slow disk that thread must not run all fsyncs one after another.

use std::thread::JoinHandle;

use super::StorageError;
use super::sled_db::catch_sled_panic;

/// A slot for one background job. The next call of any method after a job has failed returns its
/// error.
#[derive(Debug, Default)]
pub(super) struct BackgroundSync {
    thread: Option<JoinHandle<Result<(), StorageError>>>,
}

impl BackgroundSync {
    /// Waits for the previous job, and then starts `job`.
    pub(super) fn start(
        &mut self,
        job: impl FnOnce() -> Result<(), StorageError> + Send + 'static,
    ) -> Result<(), StorageError> {
        self.wait()?;
        let builder = std::thread::Builder::new().name("store-sync".to_owned());
        self.thread = Some(builder.spawn(|| catch_sled_panic(job))?);
        Ok(())
    }

    /// Waits for the job, if there is one.
    pub(super) fn wait(&mut self) -> Result<(), StorageError> {
        let Some(thread) = self.thread.take() else { return Ok(()) };
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Frees the slot if its job has finished. Never waits.
    pub(super) fn poll(&mut self) -> Result<(), StorageError> {
        if self.thread.as_ref().is_some_and(JoinHandle::is_finished) { self.wait() } else { Ok(()) }
    }

    /// Returns whether the slot has a job whose result has not been returned yet.
    pub(super) const fn is_occupied(&self) -> bool {
        self.thread.is_some()
    }
}

impl Drop for BackgroundSync {
    /// Waits for the job, which must not touch the directory after a rebuild has replaced it.
    fn drop(&mut self) {
        if let Err(error) = self.wait() {
            tracing::warn!(%error, "failed to sync the on-disk store before closing it");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use super::*;

    #[test]
    fn poll_returns_while_the_job_runs_and_reports_its_failure_later() {
        let mut slot = BackgroundSync::default();
        let (release, released) = sync_channel::<()>(0);
        slot.start(move || released.recv().map_err(|_| StorageError::Closing)).unwrap();
        slot.poll().unwrap();
        assert!(slot.is_occupied());
        drop(release);
        while slot.poll().is_ok() {
            assert!(slot.is_occupied(), "the failure was lost");
            std::thread::yield_now();
        }
        assert!(!slot.is_occupied());
    }

    #[test]
    fn start_reports_the_failure_of_the_previous_job() {
        let mut slot = BackgroundSync::default();
        slot.start(|| Err(StorageError::Closing)).unwrap();
        assert!(matches!(slot.start(|| Ok(())), Err(StorageError::Closing)));
        assert!(!slot.is_occupied());
    }
}
