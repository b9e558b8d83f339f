//! The writer thread, which owns the newest segment. For each batch, it drains the queue, writes
//! once, fsyncs at most once, and notifies the waiters.

mod missing_segment;
mod prepared_segment;
mod rollover;
mod watermark_updates;

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::FutureExt;
use openraft::storage::IOFlushed;
use quorate_core::failpoint;
use tokio::sync::oneshot;
use tokio::time::Instant;

pub(super) use self::prepared_segment::PreparedSegment;
use super::disk::{self, LogDisk};
use super::preallocate::{DISK_FULL_RETRY_DELAY, Preallocator};
use super::queue::LogOperation;
use super::record::{PendingRecord, RECORD_HEADER_BYTES, RecordKind};
use super::segment::{PreallocatedFile, Segment};
use super::state::{EntryLocation, Placement};
use super::zero_fill::ZeroFill;
use super::{LogError, SharedLog};
use crate::types::{LogId, LogIndex, TypeConfig, Vote};

/// Capacity that the write buffer keeps between batches, in bytes.
const RETAINED_BUFFER_BYTES: usize = 1 << 20;

/// The state of the writer thread.
#[derive(Debug)]
pub(super) struct LogWriter {
    pub(super) shared: Arc<SharedLog>,
    pub(super) disk: LogDisk,
    pub(super) dir: PathBuf,
    pub(super) preallocator: Preallocator,
    /// The log directory's lock file. It is held until this thread exits, so that no other process
    /// opens the log while writes may still occur.
    pub(super) _lock: File,
    pub(super) segment: Arc<Segment>,
    /// The size of the segment file. A write beyond it would allocate new blocks.
    pub(super) capacity: u64,
    /// The offset of the next write.
    pub(super) offset: u64,
    /// The offset up to which the segment is durable.
    pub(super) synced: u64,
    pub(super) zero_fill: ZeroFill,
    /// The vote, commit position and purge position to write at the start of the next segment.
    pub(super) segment_state: SegmentState,
    pub(super) next_index: LogIndex,
    /// The log's last ID after the records that have been encoded.
    pub(super) last: Option<LogId>,
    pub(super) batch: WriteBatch,
    /// The time at which the segment's path was last checked.
    pub(super) checked_at: Instant,
}

/// The state, such as the vote and the last purged log ID, that is written again at the start of
/// every segment, so that deleting earlier segments does not lose it.
#[derive(Debug, Default, Clone)]
pub(super) struct SegmentState {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
}

/// The log operations that the writer is processing together, with their encoded records and
/// callbacks.
#[derive(Default)]
pub(super) struct WriteBatch {
    operations: VecDeque<LogOperation>,
    buffer: Vec<u8>,
    changes: Vec<Placement>,
    callbacks: Vec<Callback>,
    needs_sync: bool,
    may_free: bool,
}

impl std::fmt::Debug for WriteBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Batch").field("buffer", &self.buffer.len()).finish_non_exhaustive()
    }
}

enum Callback {
    Append(IOFlushed<TypeConfig>),
    Vote(Vote, oneshot::Sender<io::Result<()>>),
    Truncation(oneshot::Sender<io::Result<()>>),
}

impl Callback {
    fn finish(self, result: io::Result<()>) {
        match self {
            Self::Append(done) => done.io_completed(result),
            // Ignore a send error, which only means that the caller has stopped waiting.
            Self::Vote(_, done) | Self::Truncation(done) => drop(done.send(result)),
        }
    }
}

impl LogWriter {
    /// Processes batches until the queue is stopped and empty, or a fatal error occurs. `is_sealed`
    /// means that the newest segment accepts no more records.
    pub(super) async fn run(mut self, is_sealed: bool) {
        if let Err(error) = self.begin(is_sealed).await {
            return self.fail(error).await;
        }
        let shared = Arc::clone(&self.shared);
        let max_wait = self.check_interval();
        while shared.queue.drain(&mut self.batch.operations, max_wait).await.is_some() {
            let operations = u32::try_from(self.batch.operations.len()).unwrap_or(u32::MAX);
            if operations > 0 {
                shared.metrics.batch_operations.observe(f64::from(operations));
            }
            shared.latency.lock().busy_since = Some(Instant::now());
            // Catch a panic and fail the pending operations, or Raft would wait for them forever.
            let outcome = AssertUnwindSafe(self.process()).catch_unwind().await;
            shared.latency.lock().busy_since = None;
            if let Err(error) = outcome.unwrap_or(Err(LogError::Stopped)) {
                self.fail(error).await;
                break;
            }
        }
    }

    /// Prepares a newly opened log for writing.
    async fn begin(&mut self, is_sealed: bool) -> Result<(), LogError> {
        self.preallocator.request(self.segment.header.sequence + 1);
        if is_sealed {
            let preallocated = self.next_file().await?;
            self.continue_in(preallocated).await?;
        } else if self.next_index == 0 && self.has_outdated_key() {
            // An empty node was given a key file. Switch before the first entry arrives.
            self.roll().await?;
        }
        let emptied = self.shared.state.lock().take_emptied();
        self.preallocator.delete_later(emptied);
        Ok(())
    }

    /// Returns whether the current segment's key differs from the write key.
    fn has_outdated_key(&self) -> bool {
        self.segment.key() != self.shared.options.keys.write_key().as_ref()
    }

    async fn process(&mut self) -> Result<(), LogError> {
        while let Some(operation) = self.batch.operations.pop_front() {
            self.encode(operation).await?;
        }
        let truncates =
            self.batch.changes.iter().any(|change| matches!(change, Placement::TruncateFrom(_)));
        self.write().await?;
        if truncates {
            failpoint::point("log-truncate-written");
        }
        let emptied = if std::mem::take(&mut self.batch.may_free) {
            self.shared.state.lock().take_emptied()
        } else {
            Vec::new()
        };
        // Also sync before deleting segments, because the record of their purge must be durable
        // first.
        if self.batch.needs_sync || !emptied.is_empty() {
            self.fill_ahead()?;
            self.sync().await?;
            self.raise_watermark().await?;
        }
        self.batch.needs_sync = false;
        if !emptied.is_empty() {
            failpoint::point("log-purge-recorded");
        }
        self.preallocator.delete_later(emptied);
        self.check_segment_if_due().await?;
        self.finish();
        Ok(())
    }

    async fn encode(&mut self, operation: LogOperation) -> Result<(), LogError> {
        match operation {
            LogOperation::Append(entries, done) => {
                self.batch.callbacks.push(Callback::Append(done));
                self.batch.needs_sync = true;
                for entry in &entries {
                    self.put(&PendingRecord::entry(entry)).await?;
                    self.next_index = entry.log_id.index + 1;
                    self.last = Some(entry.log_id);
                }
            }
            LogOperation::Vote(vote, done) => {
                self.batch.callbacks.push(Callback::Vote(vote, done));
                self.batch.needs_sync = true;
                self.put(&PendingRecord::vote(&vote)).await?;
                self.segment_state.vote = Some(vote);
            }
            LogOperation::TruncateAfter(after, done) => {
                self.batch.callbacks.push(Callback::Truncation(done));
                self.batch.needs_sync = true;
                self.last = self.last.min(after.max(self.segment_state.purged));
                self.lower_watermark().await?;
                self.put(&PendingRecord::control(RecordKind::TruncateAfter, after.as_ref()))
                    .await?;
                let next = after.map_or(0, |id| id.index + 1);
                let floor = self.segment_state.purged.map_or(0, |id| id.index + 1);
                self.next_index = self.next_index.min(next).max(floor);
                self.batch.changes.push(Placement::TruncateFrom(next));
            }
            LogOperation::Purge(upto) => {
                self.put(&PendingRecord::control(RecordKind::Purged, Some(&upto))).await?;
                self.segment_state.purged = self.segment_state.purged.max(Some(upto));
                if self.next_index <= upto.index {
                    // An installed snapshot extends the log, so the watermark must follow.
                    self.last = Some(upto);
                    self.batch.needs_sync = true;
                }
                self.next_index = self.next_index.max(upto.index + 1);
                self.batch.changes.push(Placement::Purge(upto.index));
                self.batch.may_free = true;
            }
            LogOperation::Committed(committed) => {
                self.put(&PendingRecord::control(RecordKind::Committed, committed.as_ref()))
                    .await?;
                self.segment_state.committed = committed;
            }
            LogOperation::FollowWriteKey => {
                // Never wait for the next file: on a full disk, that would block the purge.
                if self.has_outdated_key() && self.preallocator.is_ready() {
                    self.roll().await?;
                }
                self.batch.may_free = true;
            }
        }
        Ok(())
    }

    /// Encodes a record into the buffer, and first rolls to the next segment if this one is full.
    async fn put(&mut self, record: &PendingRecord<'_>) -> Result<(), LogError> {
        let overhead = self.segment.encryption.overhead(record.kind);
        let record_bytes = (RECORD_HEADER_BYTES + record.payload_bytes() + overhead) as u64;
        let end = self.offset + self.batch.buffer.len() as u64;
        // Roll over if the record and a final seal record do not fit. A segment that is still empty
        // grows instead, so that it can hold an entry larger than the segment size.
        if end + record_bytes + RECORD_HEADER_BYTES as u64 > self.capacity && !self.is_fresh(end) {
            self.roll().await?;
        }
        let offset = self.offset + self.batch.buffer.len() as u64;
        let offset = self.offset_to_u32(offset)?;
        let synced = self.offset_to_u32(self.synced)?;
        let encrypted = self.segment.encryption.encrypt(self.segment.header.sequence, record);
        let encrypted = encrypted.map_err(|e| self.io_error("encrypt a record for", e))?;
        let stored = encrypted.as_ref().unwrap_or(record);
        let len = stored.encode_into(&mut self.batch.buffer, self.segment.seed, synced);
        if record.kind == RecordKind::Entry {
            self.batch.changes.push(Placement::Entry(record.index, EntryLocation { offset, len }));
        }
        Ok(())
    }

    /// Returns whether a segment that is filled up to offset `end` holds no more than its header
    /// and its initial vote, commit and purge records.
    fn is_fresh(&self, end: u64) -> bool {
        const STATE_RECORDS: usize = 3;
        end <= self.segment.first_record() + (STATE_RECORDS * (RECORD_HEADER_BYTES + 1)) as u64
    }

    fn offset_to_u32(&self, offset: u64) -> Result<u32, LogError> {
        u32::try_from(offset).map_err(|_| {
            self.io_error(
                "write",
                io::Error::new(io::ErrorKind::FileTooLarge, "segment exceeds 4 GiB"),
            )
        })
    }

    /// Writes the buffered records to the segment without syncing, and records their locations so
    /// that readers can find them.
    async fn write(&mut self) -> Result<(), LogError> {
        let len = self.batch.buffer.len();
        if len > 0 {
            self.retry("write", || {
                self.disk.write_at(&self.segment.file, &self.batch.buffer, self.offset)
            })
            .await?;
            self.offset += len as u64;
            self.shared.gauges.set_extent(self.capacity, self.offset);
            if self.zero_fill.wants_next_segment(self.offset, self.capacity) {
                self.preallocator.request_fill();
            }
            self.shared.metrics.appended_bytes.inc_by(len as u64);
            self.shared
                .metrics
                .batch_bytes
                .observe(f64::from(u32::try_from(len).unwrap_or(u32::MAX)));
            self.batch.buffer.clear();
            if self.batch.buffer.capacity() > RETAINED_BUFFER_BYTES {
                self.batch.buffer = Vec::new();
            }
        }
        let mut state = self.shared.state.lock();
        for change in self.batch.changes.drain(..) {
            state.place(&change);
        }
        state.evict(self.shared.options.cache_bytes);
        Ok(())
    }

    /// Writes the zeros that should share the next fsync. Without them, later fsyncs are only slower.
    fn fill_ahead(&mut self) -> Result<(), LogError> {
        let zeros = self.zero_fill.before_sync(self.synced..self.offset, self.capacity);
        match self.disk.write_zeros(&self.segment.file, zeros) {
            Err(error) if !disk::is_resource_exhausted(&error) => {
                Err(self.io_error("write", error))
            }
            _ => Ok(()),
        }
    }

    /// Syncs the segment. A failure is fatal: the dirty pages may be lost, so the sync must not be
    /// retried and nothing more may be acknowledged.
    async fn sync(&mut self) -> Result<(), LogError> {
        let begin = Instant::now();
        let synced = self.shared.timed(self.disk.sync(&self.segment.file)).await;
        synced.map_err(|e| self.io_error("fsync", e))?;
        self.shared.metrics.fsync_seconds.observe(begin.elapsed().as_secs_f64());
        self.shared.metrics.fsyncs.inc();
        self.synced = self.offset;
        Ok(())
    }

    async fn install(&mut self, preallocated: &PreallocatedFile) -> Result<(), LogError> {
        let PreparedSegment { segment, bytes } = PreparedSegment::new(
            &self.disk,
            &self.dir,
            preallocated,
            self.next_index,
            &self.segment_state,
            &self.shared.options.keys,
        )?;
        let wrap = |op| move |e| LogError::io(&preallocated.path, op, e);
        self.retry("write", || self.disk.write_at(&segment.file, &bytes, 0)).await?;
        self.shared.timed(self.disk.sync(&segment.file)).await.map_err(wrap("fsync"))?;
        self.retry("rename", || self.disk.host.rename(&preallocated.path, &segment.path)).await?;
        failpoint::point("log-roll-named");
        let synced = self.shared.timed(self.disk.sync_dir(&self.dir)).await;
        synced.map_err(wrap("fsync the directory of"))?;
        failpoint::point("log-roll-done");
        let offset = bytes.len() as u64;
        self.shared.state.lock().add_segment(Arc::clone(&segment));
        self.preallocator.request(segment.header.sequence + 1);
        self.segment = segment;
        self.capacity = preallocated.bytes;
        self.zero_fill.enter_segment(preallocated.filled_bytes);
        // The newest segment is never deleted, so the previous one may already be fully purged.
        // Check for deletable segments after this batch.
        self.batch.may_free = true;
        self.offset = offset;
        self.synced = offset;
        self.shared.gauges.set_extent(self.capacity, self.offset);
        Ok(())
    }

    /// Runs `write`, and retries it while disk space or file descriptors are exhausted. Must not be
    /// used for an fsync, whose failure may have lost data.
    async fn retry(
        &self,
        op: &'static str,
        mut write: impl FnMut() -> io::Result<()> + Send,
    ) -> Result<(), LogError> {
        loop {
            match write() {
                Ok(()) => {
                    self.shared.gauges.set_waiting(false);
                    return Ok(());
                }
                Err(error) if disk::is_resource_exhausted(&error) => {
                    self.shared.gauges.record_exhaustion(&error);
                    if self.shared.gauges.set_waiting(true) {
                        tracing::debug!(%error, "cannot write to the Raft log; retrying");
                    }
                    if self.shared.queue.is_stopping() {
                        return Err(LogError::Stopped);
                    }
                    self.shared.queue.pause(DISK_FULL_RETRY_DELAY).await;
                }
                Err(error) => return Err(self.io_error(op, error)),
            }
        }
    }

    /// Notifies the batch's waiters of success.
    fn finish(&mut self) {
        for callback in self.batch.callbacks.drain(..) {
            if let Callback::Vote(vote, _) = &callback {
                self.shared.state.lock().vote = Some(*vote);
            }
            callback.finish(Ok(()));
        }
    }

    /// Records the fatal error, and fails all current and future operations.
    async fn fail(&mut self, error: LogError) {
        tracing::error!(%error, "Raft log writer stopped");
        let error = Arc::new(error);
        self.shared.state.lock().failed = Some(Arc::clone(&error));
        self.shared.queue.stop();
        while self.shared.queue.drain(&mut self.batch.operations, None).await.is_some() {}
        for operation in self.batch.operations.drain(..) {
            match operation {
                LogOperation::Append(_, done) => self.batch.callbacks.push(Callback::Append(done)),
                LogOperation::Vote(vote, done) => {
                    self.batch.callbacks.push(Callback::Vote(vote, done));
                }
                LogOperation::TruncateAfter(_, done) => {
                    self.batch.callbacks.push(Callback::Truncation(done));
                }
                LogOperation::Purge(_)
                | LogOperation::Committed(_)
                | LogOperation::FollowWriteKey => {}
            }
        }
        for callback in self.batch.callbacks.drain(..) {
            callback.finish(Err(LogError::shared(&error)));
        }
    }

    fn io_error(&self, op: &'static str, source: io::Error) -> LogError {
        LogError::io(&self.segment.path, op, source)
    }
}
