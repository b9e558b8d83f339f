//! The on-disk store: a rebuildable copy of the state in sled, with large rows and the history in
//! separate files. One thread writes it asynchronously after apply. It is loaded only at startup.
//!
//! The source of truth is the latest snapshot plus the Raft log. Apply waits for this store only
//! when its queue is full, and never for a rebuild. A directory that fails to open, or whose rows
//! do not match the stored state header, is rebuilt. The caller decides whether the old one may be
//! deleted. A full disk suspends only this store.

mod applied_hint;
mod background_sync;
pub mod directory;
pub(super) mod history;
mod load;
mod merged_batch;
mod probe;
mod queue;
mod rebuild;
mod row_cipher;
mod row_files;
mod row_writer;
mod rows;
mod scan;
mod sled_db;
mod sled_tree;
mod writer;
mod writer_state;

#[cfg(test)]
pub(super) mod fixtures;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

pub use self::history::history_file_key;
pub use self::probe::{StoreHeader, StorePosition};
use self::queue::Message;
use self::writer::DiskWriter;
use self::writer_state::WriterShared;
use super::{RowChange, State, Store};
use crate::encryption::{EncryptionError, Keys};
use crate::file_io;
use crate::proto::RecordError;

/// Tuning options of the on-disk store.
#[derive(Debug, Clone)]
pub struct DiskOptions {
    /// Size of sled's cache. Reads are served from memory, so the cache helps only writes: sled
    /// must read an uncached page before it inserts a row.
    pub cache_bytes: u64,
    /// Maximum number of queued batches.
    pub queue_batches: usize,
    /// Maximum size of the queued rows, in bytes.
    pub queue_bytes: u64,
    /// Time that the writer thread waits for more batches before it processes them.
    pub linger: Duration,
    /// Maximum time for which changes are merged before they go to sled, while batches keep
    /// arriving. After a crash, Raft replays them from the log.
    pub merge_time: Duration,
    /// Size at which the merged changes are written, unless more batches have left the queue with
    /// them. sled frees nothing during a write, so a write needs many times this much memory.
    pub merge_bytes: u64,
    /// Size at which a history file is closed and the next one is started. Compaction works on
    /// whole files.
    pub history_file_bytes: u64,
    /// The same for a row file. It is deleted in one step, so it must be small.
    pub row_file_bytes: u64,
    /// The encryption keys. A new directory is encrypted with their write key.
    pub keys: Keys,
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 16 * 1024 * 1024,
            queue_batches: 4096,
            queue_bytes: 16 * 1024 * 1024,
            linger: Duration::from_millis(500),
            merge_time: Duration::from_secs(5),
            merge_bytes: 1024 * 1024,
            history_file_bytes: 32 * 1024 * 1024,
            row_file_bytes: 8 * 1024 * 1024,
            keys: Keys::default(),
        }
    }
}

/// The result of loading the on-disk store.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "created once, at startup")]
pub enum LoadResult {
    /// The loaded state, which passed verification. Its state header gives the last applied log
    /// position.
    Valid(State),
    /// The directory is missing or empty.
    Empty,
    /// The directory cannot be loaded, and must be rebuilt.
    Unusable {
        /// A description of the problem, for logging.
        reason: String,
        /// The kind of problem.
        fault: StoreFault,
    },
    /// The directory cannot be decrypted. It must be left in place.
    Undecryptable(EncryptionError),
}

/// The reason why a store cannot be loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreFault {
    /// The content is corrupt or unsupported.
    Corrupt,
    /// Only the last writes are missing, which is normal after a power loss.
    UncleanShutdown,
    /// A file cannot be read or written. Its content may be intact.
    Inaccessible,
    /// Disk space or file descriptors are exhausted. The content may be intact.
    ResourceExhausted,
}

/// The row changes made by one group of applied log entries, to be written atomically.
#[derive(Debug, Clone)]
pub struct Batch {
    /// The changes, in apply order.
    pub changes: Vec<RowChange>,
    /// The state header after the last change, as encoded by [`State::header_record`].
    pub header: Bytes,
}

/// The backlog of submitted batches that are not yet written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Backlog {
    /// The number of queued batches.
    pub batches: u64,
    /// The number of row changes.
    pub entries: u64,
    /// The estimated size in bytes.
    pub bytes: u64,
}

/// The reason that the on-disk store is unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// The store is suspended after an error. [`DiskStore::rebuild`] resumes it.
    #[error("the on-disk store is suspended")]
    Suspended,
    /// The store was closed.
    #[error("the on-disk store is closed")]
    Closed,
}

/// An internal error of the on-disk store.
#[derive(Debug, thiserror::Error)]
pub(super) enum StorageError {
    #[error("sled: {0}")]
    Sled(#[from] sled::Error),
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
    #[error("invalid row: {0}")]
    Row(#[from] RecordError),
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    #[error("the file key has reached its usage limit; a rebuild derives a new one")]
    FileKeyExhausted,
    #[error("unclean shutdown: the history files lack their newest entries")]
    UncleanShutdown,
    #[error("malformed {0}")]
    Malformed(&'static str),
    #[error("{}: malformed {part}", path.display())]
    MalformedFile { path: PathBuf, part: &'static str },
    #[error("unsupported store format version {0}")]
    Format(u32),
    #[error("an earlier release stored a key with a zero byte; one rebuild converts it")]
    UnescapedKey,
    #[error("sled panicked: {0}")]
    Panicked(String),
    #[error("earlier attempts to open the store did not complete")]
    OpenInterrupted,
    #[error("the store is closing")]
    Closing,
}

impl StorageError {
    fn fault(&self) -> StoreFault {
        if matches!(self, Self::UncleanShutdown) {
            return StoreFault::UncleanShutdown;
        }
        let (Self::Io(error) | Self::Sled(sled::Error::Io(error))) = self else {
            return StoreFault::Corrupt;
        };
        if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            || file_io::is_fd_exhausted(error)
        {
            StoreFault::ResourceExhausted
        } else if file_io::is_inaccessible(error) {
            StoreFault::Inaccessible
        } else {
            StoreFault::Corrupt
        }
    }
}

/// A handle to the on-disk store and its writer thread.
pub struct DiskStore {
    shared: Arc<WriterShared>,
    thread: Mutex<Option<JoinHandle<()>>>,
    is_disabled: bool,
}

impl DiskStore {
    /// Loads the state from the store's directory into memory, and closes sled again. Blocks.
    #[must_use]
    pub fn load(dir: &Path, options: &DiskOptions) -> LoadResult {
        let loaded = sled_db::catch_sled_panic(|| {
            directory::resume_swap(dir)?;
            if directory::is_absent(dir)? {
                return Ok(None);
            }
            probe::check_all_files(dir)?;
            probe::with_attempt_limit(dir, || load::read(dir, options)).map(Some)
        });
        match loaded {
            Ok(Some(state)) => LoadResult::Valid(state),
            Ok(None) => LoadResult::Empty,
            Err(StorageError::Encryption(error)) => LoadResult::Undecryptable(error),
            Err(error) => LoadResult::Unusable { fault: error.fault(), reason: error.to_string() },
        }
    }

    /// Reads only the state header of a store, which need not be loadable. Needs no key. Blocks.
    #[must_use]
    pub fn read_header(dir: &Path) -> StoreHeader {
        probe::read_header(dir)
    }

    /// Returns the log index that the store has probably reached, without changing any file. Blocks.
    #[must_use]
    pub fn applied_hint(dir: &Path) -> Option<u64> {
        applied_hint::read(dir)
    }

    /// Starts the writer thread, which opens or creates the directory. If that fails, the store
    /// starts suspended.
    ///
    /// `loaded` is the state from [`DiskStore::load`]. If nothing was loaded but the caller's state
    /// is not empty, call [`DiskStore::rebuild`] before submitting the first batch.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be spawned.
    pub fn open(dir: &Path, options: &DiskOptions, loaded: &State) -> io::Result<Self> {
        Self::spawn(dir, options, Some(loaded))
    }

    /// Starts the store suspended. It leaves the directory alone until [`DiskStore::rebuild`].
    ///
    /// # Errors
    /// Returns an error if the thread cannot be spawned.
    pub fn suspended(dir: &Path, options: &DiskOptions) -> io::Result<Self> {
        Self::spawn(dir, options, None)
    }

    fn spawn(dir: &Path, options: &DiskOptions, loaded: Option<&State>) -> io::Result<Self> {
        let shared = Arc::new(WriterShared::new(options.clone()));
        shared.suspended.store(loaded.is_none(), Ordering::Release);
        let writer = DiskWriter::new(dir.to_path_buf(), options.clone(), Arc::clone(&shared));
        let history = loaded.map(|state| state.all_history().cloned().collect());
        let thread = std::thread::Builder::new()
            .name("store-disk".to_owned())
            .spawn(|| writer.run(history))?;
        Ok(Self { shared, thread: Mutex::new(Some(thread)), is_disabled: false })
    }

    /// Creates a disabled store that drops every batch.
    #[must_use]
    pub fn disabled() -> Self {
        let shared = Arc::new(WriterShared::new(DiskOptions::default()));
        shared.queue.close();
        Self { shared, thread: Mutex::new(None), is_disabled: true }
    }

    /// Queues a batch, waiting while the queue is full. Batches are written in submission order, so
    /// only one task may submit. After closing, batches are dropped.
    ///
    /// Not cancel-safe: dropping the future loses the batch, and the store is reported as corrupt
    /// at the next start.
    pub async fn submit(&self, batch: Batch) {
        let bytes = batch.changes.iter().map(change_bytes).sum::<u64>();
        let backlog = Backlog {
            batches: 1,
            entries: batch.changes.len() as u64,
            bytes: bytes.saturating_add(batch.header.len() as u64),
        };
        if let Some(permit) = self.shared.queue.reserve(backlog).await {
            self.shared.queue.push(Message::Batch(batch, permit));
        }
    }

    /// Makes all previously submitted batches durable. Returns the last durable log index, or
    /// `None` if nothing was ever submitted.
    ///
    /// # Errors
    /// Returns [`DiskError`] if the store is suspended or closed.
    pub async fn sync(&self) -> Result<Option<u64>, DiskError> {
        let permit =
            self.shared.queue.reserve(Backlog::default()).await.ok_or(DiskError::Closed)?;
        let (reply, response) = oneshot::channel();
        self.shared.queue.push(Message::Sync(reply, permit));
        response.await.map_err(|_| {
            if self.shared.queue.is_closed() { DiskError::Closed } else { DiskError::Suspended }
        })
    }

    /// Queues a rebuild of the directory from `store`. Use it after installing a snapshot, after
    /// moving an unusable directory aside, and to resume from a suspension. The rebuild begins by
    /// deleting the directory.
    ///
    /// [`DiskStore::sync`] waits for the result. During the rebuild, [`DiskStore::submit`] drops
    /// batches instead of blocking, because the changes are read from `store`. [`DiskStore::close`]
    /// aborts the rebuild.
    pub async fn rebuild(&self, store: &Arc<Store>) {
        if let Some(permit) = self.shared.queue.reserve(Backlog::default()).await {
            self.shared.queue.push(Message::Rebuild(Arc::clone(store), permit));
        }
    }

    /// Sets this node's zero-based `position` among the `members` nodes that take turns compacting
    /// their history files. Taking turns keeps compaction from slowing a majority of the disks at
    /// once.
    pub fn set_compaction_turn(&self, position: u64, members: u64) {
        self.shared.set_compaction_turn(position, members);
    }

    /// Returns whether the store is suspended after an error. The caller should retry a rebuild
    /// periodically.
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        self.shared.is_suspended()
    }

    /// Returns the error of the last rebuild, if it failed.
    #[must_use]
    pub fn rebuild_error(&self) -> Option<String> {
        self.shared.rebuild_error.lock().clone()
    }

    /// Returns the backlog of queued batches and merged changes.
    #[must_use]
    pub fn backlog(&self) -> Backlog {
        let queued = self.shared.queue.backlog();
        let merged = *self.shared.merged.lock();
        Backlog {
            batches: queued.batches,
            entries: queued.entries + merged.entries,
            bytes: queued.bytes + merged.bytes,
        }
    }

    /// Returns the log index of the last written batch, which may not be durable yet.
    #[must_use]
    pub fn written_index(&self) -> Option<u64> {
        self.shared.written()
    }

    /// Writes and syncs all submitted batches, closes sled and stops the thread.
    pub async fn close(&self) {
        if self.is_disabled {
            return;
        }
        let (reply, response) = oneshot::channel();
        self.shared.queue.push(Message::Close(reply));
        self.shared.queue.close();
        // Ignore an error, which means that the writer thread has already exited.
        drop(response.await);
        self.join();
    }

    fn join(&self) {
        let thread = self.thread.lock().take();
        if let Some(thread) = thread
            && thread.join().is_err()
        {
            tracing::error!("on-disk store thread panicked");
        }
    }
}

impl Drop for DiskStore {
    /// Closes the store like [`DiskStore::close`], but blocks.
    fn drop(&mut self) {
        self.shared.queue.close();
        self.join();
    }
}

impl std::fmt::Debug for DiskStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Disk")
            .field("lag", &self.backlog())
            .field("suspended", &self.is_suspended())
            .finish_non_exhaustive()
    }
}

/// Estimates the memory that a queued change uses, in bytes.
fn change_bytes(change: &RowChange) -> u64 {
    /// Per-row overhead of keys, maps and allocations.
    const OVERHEAD: usize = 128;
    /// Estimated memory per cached reply in a deduplication window, in bytes.
    const REPLY: usize = 48;
    let bytes = match change {
        RowChange::Config(key, entry) => {
            key.as_str().len() + entry.as_ref().map_or(0, |entry| entry.content_bytes())
        }
        // Count all cached replies of the proposing node. Apply copies their map on write, so each
        // queued change holds a separate copy.
        RowChange::Origin(_, value) => value.as_ref().map_or(0, |value| value.len() * REPLY),
        RowChange::Gray(key, _, value) => {
            key.as_str().len() + value.as_ref().map_or(0, |value| value.content.len())
        }
        RowChange::History(_, value) => value.as_ref().map_or(0, |value| value.bytes()),
        RowChange::Namespace(..) => 256,
        RowChange::Kv(key, value) => {
            key.name.len() + value.as_ref().map_or(0, |value| value.value.len())
        }
    };
    (bytes + OVERHEAD) as u64
}
