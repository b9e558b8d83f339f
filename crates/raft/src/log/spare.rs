//! A background thread that preallocates the next segment and deletes purged ones, so that neither
//! delays an fsync.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::crash;
use quorate_core::removal;

use super::LogError;
use super::disk::{self, LogDisk};
use super::metrics::LogMetrics;
use super::segment::{Blank, Segment};
use super::space::Gauges;
use crate::host::Bell;

/// Pause after each MiB of zeros and each step of a deletion, so that the log's fsyncs are not
/// delayed.
const PACE: Duration = Duration::from_millis(20);
/// Delay before retrying on a full disk.
pub(super) const FULL_PAUSE: Duration = Duration::from_millis(200);

/// The handle of the preallocation thread.
#[derive(Debug)]
pub(super) struct Spares {
    desk: Arc<Desk>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Desk {
    dir: PathBuf,
    bytes: u64,
    disk: LogDisk,
    gauges: Arc<Gauges>,
    metrics: LogMetrics,
    work: Mutex<Work>,
    changed: Bell,
    stopping: AtomicBool,
    /// Whether the writer is waiting for a preallocated file.
    awaited: AtomicBool,
}

#[derive(Debug, Default)]
struct Work {
    wanted: Option<u64>,
    ready: Option<Blank>,
    doomed: Vec<Arc<Segment>>,
    failed: Option<(PathBuf, &'static str, io::Error)>,
}

impl Spares {
    /// Starts the thread, which reports in `gauges` whether the next segment can be allocated.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn start(
        dir: &Path,
        bytes: u64,
        disk: LogDisk,
        gauges: Arc<Gauges>,
        metrics: LogMetrics,
    ) -> io::Result<Self> {
        let desk = Arc::new(Desk {
            dir: dir.to_owned(),
            bytes,
            changed: Bell::new(&disk.host),
            disk,
            gauges,
            metrics,
            work: Mutex::default(),
            stopping: AtomicBool::new(false),
            awaited: AtomicBool::new(false),
        });
        let theirs = Arc::clone(&desk);
        let host = desk.disk.host.clone();
        let thread = host.thread("raft-log-spare", async move { theirs.run().await })?;
        Ok(Self { desk, thread })
    }

    /// Requests preallocation of the segment with this number.
    pub(super) fn want(&self, sequence: u64) {
        self.desk.work.lock().wanted = Some(sequence);
        self.desk.changed.ring();
    }

    /// Queues segments for deletion, oldest first. Their purge must already be durable.
    pub(super) fn doom(&self, segments: Vec<Arc<Segment>>) {
        self.desk.work.lock().doomed.extend(segments);
        self.desk.changed.ring();
    }

    /// Waits for the requested file. On a full disk, keeps waiting only while `go_on` returns true.
    ///
    /// # Errors
    /// [`LogError::Io`], or [`LogError::Stopped`] if the wait was abandoned.
    pub(super) async fn take(&self, go_on: impl Fn() -> bool + Send) -> Result<Blank, LogError> {
        let look = |work: &mut Work| {
            if let Some((path, op, source)) = work.failed.take() {
                return Some(Err(LogError::Io { path, op, source }));
            }
            if let Some(blank) = work.ready.take() {
                return Some(Ok(blank));
            }
            if !self.desk.gauges.has_no_next() {
                return None;
            }
            self.desk.gauges.close();
            (!go_on()).then_some(Err(LogError::Stopped))
        };
        self.desk.awaited.store(true, Ordering::Relaxed);
        loop {
            // Wake periodically, because stopping the log does not notify this condition variable.
            if let Some(taken) =
                self.desk.changed.wait(&self.desk.work, Some(FULL_PAUSE), look).await
            {
                self.desk.awaited.store(false, Ordering::Relaxed);
                return taken;
            }
        }
    }
}

impl Drop for Spares {
    /// Deletes the queued segments, and then stops the thread.
    fn drop(&mut self) {
        self.desk.stopping.store(true, Ordering::Relaxed);
        // Take the lock, so that the thread cannot miss the flag between its check and its wait.
        drop(self.desk.work.lock());
        self.desk.changed.ring();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("Raft log preallocation thread panicked");
        }
    }
}

/// The thread's next task.
enum Chore {
    Delete(Vec<Arc<Segment>>),
    Prepare(u64),
    End,
}

impl Desk {
    async fn run(&self) {
        loop {
            match self.changed.wait(&self.work, None, |work| self.next(work)).await {
                Some(Chore::Delete(doomed)) => {
                    if let Err(failure) = self.delete(doomed).await {
                        self.work.lock().failed = Some(failure);
                    }
                }
                Some(Chore::Prepare(sequence)) => {
                    let blank = self.prepare(sequence);
                    self.take_in(blank).await;
                }
                Some(Chore::End) | None => return,
            }
        }
    }

    fn next(&self, work: &mut Work) -> Option<Chore> {
        if !work.doomed.is_empty() {
            Some(Chore::Delete(std::mem::take(&mut work.doomed)))
        } else if self.stopping.load(Ordering::Relaxed) {
            Some(Chore::End)
        } else {
            work.wanted.map(Chore::Prepare)
        }
    }

    fn prepare(&self, sequence: u64) -> io::Result<Blank> {
        let begun = self.metrics.appended_bytes.get();
        let pieces = Cell::new(0);
        let go_on = || {
            // Zero at least twice as fast as the log grows, so that the file is ready by the time
            // that the log has written half a segment.
            let appended = self.metrics.appended_bytes.get() - begun;
            if pieces.replace(pieces.get() + 1) << 20 > 2 * appended {
                self.pause();
            }
            !self.stopping.load(Ordering::Relaxed)
        };
        Blank::create(&self.disk, &self.dir, sequence, self.bytes, go_on)
    }

    fn pause(&self) {
        let hurries = self.awaited.load(Ordering::Relaxed)
            || self.stopping.load(Ordering::Relaxed)
            || self.gauges.has_no_next();
        if !hurries {
            self.disk.host.pause(PACE);
        }
    }

    async fn take_in(&self, blank: io::Result<Blank>) {
        match blank {
            Ok(blank) => {
                self.gauges.set_next(true);
                self.metrics.disk_bytes.inc_by(i64::try_from(blank.bytes).unwrap_or(i64::MAX));
                let mut work = self.work.lock();
                work.wanted = None;
                work.ready = Some(blank);
            }
            Err(error) if disk::is_full(&error) => {
                self.gauges.set_lack(&error);
                if self.gauges.set_next(false) {
                    tracing::debug!(%error, "cannot preallocate the next Raft log segment; retrying");
                }
                let hurry = |work: &mut Work| {
                    let stopping = self.stopping.load(Ordering::Relaxed);
                    (stopping || !work.doomed.is_empty()).then_some(())
                };
                self.changed.wait(&self.work, Some(FULL_PAUSE), hurry).await;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => {
                let mut work = self.work.lock();
                work.wanted = None;
                work.failed = Some((self.dir.clone(), "preallocate a segment in", error));
            }
        }
        self.changed.ring();
    }

    async fn delete(
        &self,
        doomed: Vec<Arc<Segment>>,
    ) -> Result<(), (PathBuf, &'static str, io::Error)> {
        for segment in doomed {
            let path = segment.path.clone();
            let wrap = |e| (path.clone(), "delete the purged segment", e);
            let bytes = segment.file.metadata().map_err(wrap)?.len();
            self.disk.host.remove(&path).map_err(wrap)?;
            crash::point("log-purge-deleted");
            // Sync each deletion, so that a crash never leaves a gap in the segment numbers.
            self.disk.sync_dir(&self.dir).await.map_err(wrap)?;
            self.metrics.disk_bytes.dec_by(i64::try_from(bytes).unwrap_or(i64::MAX));
            // Free the file's blocks gradually, unless a reader still has it open.
            let mut pace = || {
                self.pause();
                // If the writer is waiting for this thread, free the rest at once.
                let is_awaited = self.awaited.load(Ordering::Relaxed);
                if is_awaited { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
            };
            if let Some(segment) = Arc::into_inner(segment)
                && let Err(error) = removal::free(&segment.file, bytes, &mut pace)
            {
                tracing::debug!(%error, "stopped freeing a purged segment gradually; freeing the rest at once");
            }
            self.pause();
        }
        Ok(())
    }
}
