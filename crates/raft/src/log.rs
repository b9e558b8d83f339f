//! The Raft log: segment files written by one thread with group commit.
//!
//! `append` adds entries to the cache and a bounded queue, and returns. The writer thread drains
//! the queue, writes once, fsyncs once and runs the callbacks. Votes wait for their fsync. A crash
//! can lose only unacknowledged records. Damage to acknowledged records is detected at startup
//! (`log/recovery.rs`, `log/damage.rs`). Purging deletes whole segments, which bounds disk use.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use quorate_core::encryption::Keys;
use quorate_core::file_io;

mod corruption;
pub(crate) mod damage;
mod disk;
mod error;
mod key_change;
mod latency;
mod lost_segment;
mod metrics;
mod preallocate;
mod queue;
mod reader;
mod record;
mod recovery;
mod segment;
mod segment_encryption;
mod space;
mod state;
mod stopped;
mod store;
pub(crate) mod watermark;
mod writer;
mod zero_fill;

#[cfg(test)]
mod tests;

pub use corruption::LogCorruption;
pub use error::LogError;
pub(crate) use lost_segment::LostSegment;
pub use metrics::LogMetrics;
pub use reader::LogReader;
pub use recovery::{verify, verify_with_keys};
pub(crate) use segment::segment_file_key;
pub use space::{ExhaustedResource, SpaceLevel};
pub(crate) use stopped::StoppedLog;
pub use store::LogStore;

use crate::host::Host;
use crate::types::{LogId, LogIndex, Vote};
use disk::LogDisk;
use preallocate::Preallocator;
use queue::LogQueue;
use recovery::{Replay, Tail};
use segment::PreallocatedFile;
use space::SpaceTracker;
use state::LogIndexState;
use writer::{LogWriter, PreparedSegment, SegmentState, WriteBatch};
use zero_fill::ZeroFill;

/// The file that a process locks while it has the log open.
pub(crate) const LOCK_FILE: &str = "LOCK";

/// The first segment is small, so that an empty node starts without zeroing a large file.
const FIRST_SEGMENT_BYTES: u32 = 4 << 20;

/// The settings of the log.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// Size of a segment; an entry larger than this gets a segment of its own.
    pub segment_bytes: u32,
    /// Size of the in-memory cache of the newest entries.
    pub cache_bytes: usize,
    /// Maximum bytes of entries read at once, for one replication request or one stream chunk.
    pub read_bytes: u64,
    /// Maximum bytes queued for writing. Beyond that, `append` waits.
    pub queue_bytes: u32,
    /// The encryption keys. A new segment is encrypted with their write key.
    pub keys: Keys,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            cache_bytes: 4 << 20,
            read_bytes: 4 << 20,
            queue_bytes: 8 << 20,
            keys: Keys::default(),
        }
    }
}

/// The result of scanning the log's files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogSummary {
    /// Number of segment files.
    pub segments: usize,
    /// Number of valid records of any kind.
    pub records: u64,
    /// Bytes of valid records.
    pub bytes: u64,
    /// Number of entries that were neither truncated nor purged.
    pub entries: usize,
    /// The last log ID that was purged.
    pub purged: Option<LogId>,
    /// The last log ID.
    pub last_log_id: Option<LogId>,
    /// The last saved vote.
    pub vote: Option<Vote>,
    /// The last saved committed log ID.
    pub committed: Option<LogId>,
    /// File and offset of a torn tail, which opening the log truncates.
    pub torn_at: Option<(PathBuf, u64)>,
}

/// The state shared by the writer, the readers and the handles.
#[derive(Debug)]
struct SharedLog {
    state: Mutex<LogIndexState>,
    queue: LogQueue,
    options: LogOptions,
    host: Host,
    metrics: LogMetrics,
    gauges: Arc<SpaceTracker>,
    latency: Mutex<latency::DiskLatency>,
    /// Set before the first write to a node's log.
    watermark: OnceLock<Arc<watermark::Watermark>>,
}

impl SharedLog {
    /// Locks the state. Fails if the log has failed, because its contents may then not be durable.
    fn state(&self) -> io::Result<MutexGuard<'_, LogIndexState>> {
        let state = self.state.lock();
        state.failed.as_ref().map_or(Ok(()), |error| Err(LogError::shared(error)))?;
        Ok(state)
    }

    /// Runs an fsync of the writer, and records its duration.
    async fn timed<T>(&self, fsync: impl Future<Output = T>) -> T {
        let started = tokio::time::Instant::now();
        let result = fsync.await;
        self.latency.lock().record_fsync(started);
        result
    }
}

/// The writer thread, joined when its last user is dropped.
#[derive(Debug)]
struct WriterThread {
    shared: Arc<SharedLog>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl WriterThread {
    fn stop(&self) {
        self.shared.queue.stop();
        let thread = self.thread.lock().take();
        if let Some(thread) = thread
            && thread.join().is_err()
        {
            tracing::error!("Raft log writer thread panicked");
        }
    }
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A handle for inspecting and closing the log from outside Raft. Clones share the log.
#[derive(Debug, Clone)]
pub struct LogHandle {
    shared: Arc<SharedLog>,
    running: Arc<WriterThread>,
}

impl LogHandle {
    /// Returns the last log ID in memory, which may not be durable yet.
    #[must_use]
    pub fn last_log_id(&self) -> Option<LogId> {
        self.shared.state.lock().last
    }

    /// Returns the last durable vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.state.lock().vote
    }

    /// Returns the last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        let state = self.shared.state.lock();
        state.committed.max(state.purged)
    }

    /// Returns the last purged log ID.
    #[must_use]
    pub fn purged(&self) -> Option<LogId> {
        self.shared.state.lock().purged
    }

    /// Returns whether the log's disk space is sufficient, low or exhausted.
    #[must_use]
    pub fn space(&self) -> SpaceLevel {
        self.shared.gauges.space()
    }

    /// Returns the resource that is exhausted, or that was exhausted last.
    #[must_use]
    pub fn exhausted_resource(&self) -> ExhaustedResource {
        self.shared.gauges.exhausted_resource()
    }

    /// Returns whether the log has space for `bytes` of entries.
    #[must_use]
    pub fn has_space_for(&self, bytes: usize) -> bool {
        self.shared.gauges.has_space_for(bytes as u64)
    }

    /// Returns whether the log has space for `bytes` of entries from the leader. These must stay in
    /// order, so after one rejection all entries are rejected until space is available again.
    #[must_use]
    pub fn admit_replicated(&self, bytes: usize) -> bool {
        let has_space = self.has_space_for(bytes);
        if !has_space {
            self.shared.gauges.close();
        }
        has_space
    }

    /// Returns the time for which the writer has made no progress, or zero if it is idle.
    #[must_use]
    pub fn busy_for(&self) -> Duration {
        self.shared.latency.lock().busy_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns the path of the current segment while the writer waits for that file to return. The
    /// wait counts toward [`Self::busy_for`].
    pub(crate) fn missing_segment(&self) -> Option<PathBuf> {
        self.shared.latency.lock().missing_segment.clone()
    }

    /// Returns whether the current segment is missing, even if the writer has not noticed it yet. The
    /// data directory may then be another node's, so nothing should be written there.
    pub(crate) async fn is_missing(&self) -> bool {
        if self.shared.host.is_simulated() {
            return false;
        }
        let shared = Arc::clone(&self.shared);
        let check = move || {
            let newest = || {
                let state = shared.state.lock();
                state.newest_segment().map(|it| (Arc::clone(&it.file), it.path.clone()))
            };
            let Some((file, path)) = newest() else { return false };
            // A segment that is no longer the newest may have been purged.
            file_io::is_at_path(&file, &path) == Some(false)
                && newest().is_some_and(|(_, newest_path)| newest_path == path)
        };
        self.missing_segment().is_some()
            || self.shared.host.run_blocking(check).await.unwrap_or(false)
    }

    /// Returns the duration of the last fsync.
    pub(crate) fn last_fsync(&self) -> Duration {
        self.shared.latency.lock().last_fsync
    }

    /// Returns whether the election in which this node last saved a vote may still be waiting for a
    /// disk that is as slow as this one. The node then neither requests nor grants a pre-vote.
    ///
    /// Its own disk is enough to go by: a quorum that lacks this node can start another election, and
    /// any other quorum waits for its slowest member.
    pub(crate) fn is_election_pending(&self) -> bool {
        self.shared.latency.lock().election_ends > Some(tokio::time::Instant::now())
    }

    /// Returns the error that stopped the log, if any.
    #[must_use]
    pub fn failure(&self) -> Option<Arc<LogError>> {
        self.shared.state.lock().failed.clone()
    }

    /// Returns the size on disk of the entries in `range`, excluding queued ones.
    #[must_use]
    pub fn bytes_between(&self, range: Range<LogIndex>) -> u64 {
        self.shared.state.lock().bytes_between(&range)
    }

    /// Returns the size on disk of all entries that were not purged.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.bytes_between(0..LogIndex::MAX)
    }

    /// Returns the lowest index from which the entries take at most `bytes` on disk. Purging below
    /// it retains that much log.
    #[must_use]
    pub fn first_index_within(&self, bytes: u64) -> LogIndex {
        self.shared.state.lock().first_index_within(bytes)
    }

    /// Returns the log's metrics.
    #[must_use]
    pub fn metrics(&self) -> &LogMetrics {
        &self.shared.metrics
    }

    /// Flushes the queue, joins the writer thread and unlocks the directory. Blocking. Later
    /// operations fail. On a full disk, unwritten operations are dropped without acknowledgment.
    pub fn shutdown(&self) {
        self.running.stop();
    }
}

impl LogStore {
    /// Opens or creates the log in `dir`. Blocking.
    ///
    /// # Errors
    /// [`LogError::Locked`], [`LogError::Corrupt`], [`LogError::NewerFormat`],
    /// [`LogError::NewerRecord`], [`LogError::Io`].
    pub fn open(dir: &Path, options: LogOptions) -> Result<(Self, LogHandle), LogError> {
        open_on(LogDisk::on(&Host::default()), dir, options, None)
    }
}

/// Size of the entry cache during recovery. It is small because few entries are read again.
const RECOVERY_CACHE_BYTES: usize = 128 << 10;

/// Reads the segments, and opens them for writing without changing them.
fn scan(dir: &Path, options: &LogOptions) -> Result<Replay, LogError> {
    recovery::replay(dir, options.cache_bytes.min(RECOVERY_CACHE_BYTES), true, Some(&options.keys))
}

/// Opens the log. `scanned` is the result of [`scan`], if the files have not changed since.
fn open_on(
    disk: LogDisk,
    dir: &Path,
    options: LogOptions,
    scanned: Option<Replay>,
) -> Result<(LogStore, LogHandle), LogError> {
    create_dir(&disk, dir)?;
    let lock = lock(dir)?;
    let disk = disk.with_open_dir(dir).map_err(|e| LogError::io(dir, "open", e))?;
    segment::remove_preallocated(&disk, dir)?;
    // A killed process may have left file names that are not durable. All future acknowledgments
    // depend on them.
    disk.host.sync_dir(dir).map_err(|e| LogError::io(dir, "fsync", e))?;
    let Replay { state, tail, summary } = scanned.map_or_else(|| scan(dir, &options), Ok)?;
    if let Some((path, offset)) = &summary.torn_at {
        tracing::warn!(path = %path.display(), offset, "truncated an incomplete record at the end of the Raft log");
    }
    let segment_state =
        SegmentState { vote: state.vote, committed: state.committed, purged: state.purged };
    let metrics = LogMetrics::default();
    let gauges = Arc::new(SpaceTracker::new(metrics.full.clone()));
    let preallocator = Preallocator::start(
        dir,
        options.segment_bytes.into(),
        disk.clone(),
        Arc::clone(&gauges),
        metrics.clone(),
    )
    .map_err(|e| LogError::io(dir, "start a thread for", e))?;
    let next_index = state.next_index();
    let last = state.last;
    let shared = Arc::new(SharedLog {
        queue: LogQueue::new(options.queue_bytes, metrics.clone(), &disk.host),
        state: Mutex::new(state),
        options,
        host: disk.host.clone(),
        metrics,
        gauges,
        latency: Mutex::default(),
        watermark: OnceLock::new(),
    });
    let is_new = tail.is_none();
    let (segment, offset, is_sealed) = match tail {
        Some(tail) => {
            tail.repair(&disk)?;
            let Tail { segment, end, is_sealed, .. } = tail;
            (segment, end, is_sealed)
        }
        None => first_segment(&disk, dir, &shared)?,
    };
    shared.metrics.disk_bytes.set(segment::disk_bytes(dir)?);
    let metadata = segment.file.metadata().map_err(|e| LogError::io(&segment.path, "stat", e))?;
    shared.gauges.set_extent(metadata.len(), offset);
    let host = disk.host.clone();
    let writer = LogWriter {
        shared: Arc::clone(&shared),
        disk,
        dir: dir.to_owned(),
        preallocator,
        _lock: lock,
        segment,
        capacity: metadata.len(),
        offset,
        synced: offset,
        zero_fill: ZeroFill::new(if is_new { metadata.len() } else { offset }),
        segment_state,
        next_index,
        last,
        batch: WriteBatch::default(),
        checked_at: tokio::time::Instant::now(),
    };
    let thread = host
        .spawn_thread("raft-log", writer.run(is_sealed))
        .map_err(|e| LogError::io(dir, "start a thread for", e))?;
    let running =
        Arc::new(WriterThread { shared: Arc::clone(&shared), thread: Mutex::new(thread) });
    let store = LogStore { shared: Arc::clone(&shared), _running: Arc::clone(&running) };
    Ok((store, LogHandle { shared, running }))
}

fn first_segment(
    disk: &LogDisk,
    dir: &Path,
    shared: &SharedLog,
) -> Result<(Arc<segment::Segment>, u64, bool), LogError> {
    let bytes = shared.options.segment_bytes.min(FIRST_SEGMENT_BYTES);
    let preallocated = PreallocatedFile::create(disk, dir, 1, bytes.into(), || true)
        .and_then(|file| file.fill(disk, || true))
        .map_err(|e| LogError::io(dir, "create a segment in", e))?;
    let state = SegmentState::default();
    let keys = &shared.options.keys;
    let prepared = PreparedSegment::new(disk, dir, &preallocated, 0, &state, keys)?;
    let (segment, offset) = prepared.publish(disk, dir, &preallocated)?;
    shared.state.lock().add_segment(Arc::clone(&segment));
    Ok((segment, offset, false))
}

fn create_dir(disk: &LogDisk, dir: &Path) -> Result<(), LogError> {
    fs::create_dir_all(dir).map_err(|e| LogError::io(dir, "create", e))?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => {
            disk.host.sync_dir(parent).map_err(|e| LogError::io(parent, "fsync", e))
        }
        _ => Ok(()),
    }
}

fn lock(dir: &Path) -> Result<File, LogError> {
    let path = dir.join(LOCK_FILE);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|e| LogError::io(&path, "open", e))?;
    file.try_lock().map_err(|e| lock_error(&path, e))?;
    Ok(file)
}

fn lock_error(path: &Path, error: TryLockError) -> LogError {
    match error {
        TryLockError::WouldBlock => LogError::Locked { path: path.to_owned() },
        TryLockError::Error(source) => LogError::io(path, "lock", source),
    }
}

/// Parses one record from arbitrary bytes, for fuzzing.
#[doc(hidden)]
pub fn fuzz_record(bytes: &[u8]) {
    drop(record::parse_any(bytes));
}
