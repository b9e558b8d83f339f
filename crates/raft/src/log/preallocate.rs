//! A background thread that preallocates the next segment and deletes purged ones, so that neither
//! delays an fsync.

use std::cell::Cell;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::failpoint;
use quorate_core::file_io::slow_delete;

use super::LogError;
use super::disk::{self, LogDisk};
use super::metrics::LogMetrics;
use super::segment::{PreallocatedFile, Segment};
use super::space::SpaceTracker;
use crate::host::HostCondvar;

/// Pause after writing each MiB of a preallocated segment and after each step of deleting a
/// segment, so that the log's fsyncs are not delayed.
const THROTTLE_DELAY: Duration = Duration::from_millis(20);
/// Delay before retrying on a full disk.
pub(super) const DISK_FULL_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The handle of the preallocation thread.
#[derive(Debug)]
pub(super) struct Preallocator {
    state: Arc<PreallocatorState>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct PreallocatorState {
    dir: PathBuf,
    bytes: u64,
    disk: LogDisk,
    gauges: Arc<SpaceTracker>,
    metrics: LogMetrics,
    work: Mutex<PreallocatorQueue>,
    changed: HostCondvar,
    stopping: AtomicBool,
    /// Whether the writer is waiting for a preallocated file.
    awaited: AtomicBool,
}

#[derive(Debug, Default)]
struct PreallocatorQueue {
    requested: Option<u64>,
    ready: Option<PreallocatedFile>,
    to_fill: Option<PreallocatedFile>,
    to_delete: Vec<Arc<Segment>>,
    failed: Option<(PathBuf, &'static str, io::Error)>,
}

impl Preallocator {
    /// Starts the thread, which reports in `gauges` whether the next segment can be allocated.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn start(
        dir: &Path,
        bytes: u64,
        disk: LogDisk,
        gauges: Arc<SpaceTracker>,
        metrics: LogMetrics,
    ) -> io::Result<Self> {
        let state = Arc::new(PreallocatorState {
            dir: dir.to_owned(),
            bytes,
            changed: HostCondvar::new(&disk.host),
            disk,
            gauges,
            metrics,
            work: Mutex::default(),
            stopping: AtomicBool::new(false),
            awaited: AtomicBool::new(false),
        });
        let thread_state = Arc::clone(&state);
        let host = state.disk.host.clone();
        let thread =
            host.spawn_thread("raft-log-spare", async move { thread_state.run().await })?;
        Ok(Self { state, thread })
    }

    /// Requests preallocation of the segment with this sequence number.
    pub(super) fn request(&self, sequence: u64) {
        self.state.work.lock().requested = Some(sequence);
        self.state.changed.notify_all();
    }

    /// Requests that the preallocated file is filled with zeros, if its space is only reserved.
    pub(super) fn request_fill(&self) {
        let reserved = self.state.work.lock().ready.take_if(|file| file.needs_fill);
        if reserved.is_some() {
            self.state.work.lock().to_fill = reserved;
            self.state.changed.notify_all();
        }
    }

    /// Requests a new file instead of one from [`Self::take`] that is no longer at its path.
    pub(super) fn replace(&self, missing: &PreallocatedFile) {
        self.state.metrics.disk_bytes.dec_by(i64::try_from(missing.bytes).unwrap_or(i64::MAX));
        self.request(missing.sequence);
    }

    /// Queues segments for deletion, oldest first. Their purge must already be durable.
    pub(super) fn delete_later(&self, segments: Vec<Arc<Segment>>) {
        self.state.work.lock().to_delete.extend(segments);
        self.state.changed.notify_all();
    }

    /// Returns whether [`Self::take`] would return a file without waiting.
    pub(super) fn is_ready(&self) -> bool {
        self.state.work.lock().ready.is_some()
    }

    /// Waits for the preallocated file from the last `request` call. On a full disk, keeps waiting only
    /// while `should_continue` returns true. Returns `None` if the log's directory is missing. The
    /// request then stays in effect.
    ///
    /// # Errors
    /// [`LogError::Io`], or [`LogError::Stopped`] if the wait was abandoned.
    pub(super) async fn take(
        &self,
        should_continue: impl Fn() -> bool + Send,
    ) -> Result<Option<PreallocatedFile>, LogError> {
        let check = |work: &mut PreallocatorQueue| {
            if let Some((path, op, source)) = work.failed.take() {
                return Some(Err(LogError::Io { path, op, source }));
            }
            if let Some(preallocated) = work.ready.take() {
                return Some(Ok(preallocated));
            }
            if !self.state.gauges.has_no_next() {
                return None;
            }
            self.state.gauges.close();
            (!should_continue()).then_some(Err(LogError::Stopped))
        };
        self.state.awaited.store(true, Ordering::Relaxed);
        loop {
            // Wake periodically, because stopping the log does not notify this condition variable.
            let taken =
                self.state.changed.wait(&self.state.work, Some(DISK_FULL_RETRY_DELAY), check).await;
            if taken.is_some() || self.state.disk.is_dir_missing(&self.state.dir) {
                self.state.awaited.store(false, Ordering::Relaxed);
                return taken.transpose();
            }
        }
    }
}

impl Drop for Preallocator {
    /// Deletes the queued segments, and then stops the thread.
    fn drop(&mut self) {
        self.state.stopping.store(true, Ordering::Relaxed);
        // Take the lock, so that the thread cannot miss `stopping` between its check and its wait.
        drop(self.state.work.lock());
        self.state.changed.notify_all();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("Raft log preallocation thread panicked");
        }
    }
}

/// The thread's next task.
enum PreallocatorTask {
    Delete(Vec<Arc<Segment>>),
    Prepare(u64),
    Fill(PreallocatedFile),
    Stop,
}

/// The result of unlinking a purged segment.
#[derive(PartialEq, Eq)]
enum Removal {
    Deleted,
    /// Another process has deleted or moved the file, so its content must stay as it is.
    AlreadyGone,
    /// The log stopped while its directory was missing.
    Abandoned,
}

impl PreallocatorState {
    async fn run(&self) {
        loop {
            match self.changed.wait(&self.work, None, |work| self.next(work)).await {
                Some(PreallocatorTask::Delete(to_delete)) => match self.delete(to_delete).await {
                    Ok(ControlFlow::Continue(())) => {}
                    Ok(ControlFlow::Break(())) => return,
                    Err(failure) => self.work.lock().failed = Some(failure),
                },
                Some(PreallocatorTask::Prepare(sequence)) => {
                    if !self.await_dir().await {
                        return;
                    }
                    let preallocated = self.prepare(sequence);
                    self.handle_result(preallocated).await;
                }
                Some(PreallocatorTask::Fill(reserved)) => {
                    let filled = self.fill(reserved);
                    self.handle_result(filled).await;
                }
                Some(PreallocatorTask::Stop) | None => return,
            }
        }
    }

    /// Waits while the log's directory is missing, because its path may lead to another log. Returns
    /// false if the log stops first.
    async fn await_dir(&self) -> bool {
        while self.disk.is_dir_missing(&self.dir) {
            if self.wait_before_retry().await {
                return false;
            }
        }
        true
    }

    /// Pauses, and returns whether the log is stopping.
    async fn wait_before_retry(&self) -> bool {
        let is_stopping =
            |_: &mut PreallocatorQueue| self.stopping.load(Ordering::Relaxed).then_some(());
        self.changed.wait(&self.work, Some(DISK_FULL_RETRY_DELAY), is_stopping).await.is_some()
    }

    fn next(&self, work: &mut PreallocatorQueue) -> Option<PreallocatorTask> {
        if !work.to_delete.is_empty() {
            Some(PreallocatorTask::Delete(std::mem::take(&mut work.to_delete)))
        } else if self.stopping.load(Ordering::Relaxed) {
            Some(PreallocatorTask::Stop)
        } else {
            let fill = work.to_fill.take().map(PreallocatorTask::Fill);
            fill.or(work.requested.map(PreallocatorTask::Prepare))
        }
    }

    fn prepare(&self, sequence: u64) -> io::Result<PreallocatedFile> {
        let file =
            PreallocatedFile::create(&self.disk, &self.dir, sequence, self.bytes, self.throttle())?;
        self.metrics.disk_bytes.inc_by(i64::try_from(file.bytes).unwrap_or(i64::MAX));
        Ok(file)
    }

    fn fill(&self, reserved: PreallocatedFile) -> io::Result<PreallocatedFile> {
        let throttle = self.throttle();
        reserved.fill(&self.disk, || throttle() && !self.awaited.load(Ordering::Relaxed))
    }

    /// Returns a function to call before each MiB of zeros. It returns false if the log is stopping.
    fn throttle(&self) -> impl Fn() -> bool {
        let appended_at_start = self.metrics.appended_bytes.get();
        let chunks = Cell::new(0);
        move || {
            // Fill the file with zeros at least twice as fast as the log grows, so that the file is
            // ready before the current segment is full.
            let appended = self.metrics.appended_bytes.get() - appended_at_start;
            if chunks.replace(chunks.get() + 1) << 20 > 2 * appended {
                self.pause();
            }
            !self.stopping.load(Ordering::Relaxed)
        }
    }

    fn pause(&self) {
        let is_urgent = self.awaited.load(Ordering::Relaxed)
            || self.stopping.load(Ordering::Relaxed)
            || self.gauges.has_no_next();
        if !is_urgent {
            self.disk.host.pause(THROTTLE_DELAY);
        }
    }

    async fn handle_result(&self, preallocated: io::Result<PreallocatedFile>) {
        match preallocated {
            Ok(preallocated) => {
                self.gauges.set_next_available(true);
                let mut work = self.work.lock();
                work.requested = None;
                work.ready = Some(preallocated);
            }
            Err(error) if disk::is_resource_exhausted(&error) => {
                self.gauges.record_exhaustion(&error);
                if self.gauges.set_next_available(false) {
                    tracing::debug!(%error, "cannot preallocate the next Raft log segment; retrying");
                }
                let should_wake = |work: &mut PreallocatorQueue| {
                    let stopping = self.stopping.load(Ordering::Relaxed);
                    (stopping || !work.to_delete.is_empty()).then_some(())
                };
                self.changed.wait(&self.work, Some(DISK_FULL_RETRY_DELAY), should_wake).await;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // The directory has just disappeared. The request stays, and waits for its return.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.wait_before_retry().await;
            }
            Err(error) => {
                // End any shortage, because nothing retries after this error. The log would
                // otherwise reject entries forever, and the writer would never reach the error.
                self.gauges.set_next_available(true);
                let mut work = self.work.lock();
                work.requested = None;
                work.failed = Some((self.dir.clone(), "preallocate a segment in", error));
            }
        }
        self.changed.notify_all();
    }

    /// Unlinks a purged segment. Waits if the directory is missing, because skipping the file would
    /// leave a gap in the segment numbers.
    async fn remove(&self, segment: &Segment) -> io::Result<Removal> {
        while self.await_dir().await {
            match self.disk.host.remove(&segment.path) {
                Ok(()) => return Ok(Removal::Deleted),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Err(_) if self.disk.is_dir_missing(&self.dir) || segment.path.exists() => {}
                Err(_) => return Ok(Removal::AlreadyGone),
            }
        }
        Ok(Removal::Abandoned)
    }

    async fn delete(
        &self,
        to_delete: Vec<Arc<Segment>>,
    ) -> Result<ControlFlow<()>, (PathBuf, &'static str, io::Error)> {
        for segment in to_delete {
            let path = segment.path.clone();
            let wrap = |e| (path.clone(), "delete the purged segment", e);
            let bytes = segment.file.metadata().map_err(wrap)?.len();
            let removal = self.remove(&segment).await.map_err(wrap)?;
            if removal == Removal::Abandoned {
                return Ok(ControlFlow::Break(()));
            }
            failpoint::point("log-purge-deleted");
            // Sync each deletion, so that a crash never leaves a gap in the segment numbers.
            self.disk.sync_dir(&self.dir).await.map_err(wrap)?;
            self.metrics.disk_bytes.dec_by(i64::try_from(bytes).unwrap_or(i64::MAX));
            // Free the file's blocks gradually, unless a reader still has it open.
            let mut throttle = || {
                self.pause();
                // If the log writer is waiting for a preallocated file, stop throttling and free
                // the remaining blocks at once.
                let is_awaited = self.awaited.load(Ordering::Relaxed);
                if is_awaited { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
            };
            if removal == Removal::Deleted
                && let Some(segment) = Arc::into_inner(segment)
                && let Err(error) =
                    slow_delete::truncate_in_steps(&segment.file, bytes, &mut throttle)
            {
                tracing::debug!(%error, "stopped freeing a purged segment gradually; freeing the rest at once");
            }
            self.pause();
        }
        Ok(ControlFlow::Continue(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::Host;
    use crate::log::SpaceLevel;

    #[tokio::test]
    async fn io_error_on_full_disk_does_not_leave_log_closed() {
        let gauges = Arc::new(SpaceTracker::default());
        gauges.set_next_available(false);
        gauges.close();
        assert_eq!(gauges.space(), SpaceLevel::Exhausted);

        let temp_dir = tempfile::tempdir().unwrap();
        let not_a_dir = temp_dir.path().join("file");
        std::fs::write(&not_a_dir, "").unwrap();
        let disk = LogDisk::on(&Host::default());
        let preallocator =
            Preallocator::start(&not_a_dir, 4096, disk, Arc::clone(&gauges), LogMetrics::default())
                .unwrap();
        preallocator.request(2);
        assert!(matches!(preallocator.take(|| true).await, Err(LogError::Io { .. })));
        assert_eq!(gauges.space(), SpaceLevel::Enough);
    }
}
