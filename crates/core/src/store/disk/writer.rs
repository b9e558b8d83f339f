//! The writer thread of the on-disk store. It appends each batch's history to the history files,
//! and merges its other changes. Those go to sled in one atomic batch, together with the state
//! header that records the last applied log entry. A key that changes often is written once per
//! batch.
//!
//! A sled error is never returned to apply. Instead, the thread suspends the store: it logs the
//! error, closes sled, and discards all batches until a rebuild is requested.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::history::HistoryFiles;
use super::queue::Message;
use super::rebuild::{rebuild, write_diff};
use super::sled_db::{catch_sled_panic, decode_applied_index};
use super::sled_tree::{CompactionNeed, SledTree};
use super::writer_state::{NO_INDEX, WriterShared};
use super::{Batch, DiskOptions, StorageError, applied_hint, directory};
use crate::failpoint;
use crate::store::{HistoryEntry, Store};

/// Time without a batch after which the disk is considered idle.
const IDLE_TIMEOUT: Duration = Duration::from_millis(100);
/// Minimum size of a compaction step, in the history files or the row files.
const MIN_COMPACTION_STEP_BYTES: u64 = 1024 * 1024;
/// Maximum bytes copied per history compaction step.
const MAX_COMPACTION_STEP_BYTES: u64 = 16 * 1024 * 1024;
/// Under load, a compaction step is due after this much history was written, or after
/// [`DiskOptions::linger`].
const COMPACTION_STEP_GROWTH_BYTES: u64 = 4 * 1024 * 1024;
/// Length of a compaction turn, in log entries plus history entries: one log entry can hold many
/// writes. Under load, the voters take turns compacting their history files. All derive the current
/// turn from the applied state, so they need no coordination.
const TURN_ENTRIES: u64 = 8192;

pub(super) struct DiskWriter {
    dir: PathBuf,
    options: DiskOptions,
    shared: Arc<WriterShared>,
    /// Messages taken from the queue but not yet handled.
    inbox: VecDeque<Message>,
    /// The time at which the first of the tree's pending changes was merged.
    pending_since: Option<Instant>,
    last_compaction: Option<Instant>,
    tree: Option<SledTree>,
    /// The last log index that the latest rebuild wrote. Batches up to this index may still arrive,
    /// and are skipped because their changes are already on disk.
    rebuilt_index: Option<u64>,
}

impl Drop for DiskWriter {
    /// Closes the queue, so that no caller waits for a thread that has exited.
    fn drop(&mut self) {
        self.shared.queue.close();
    }
}

impl DiskWriter {
    pub(super) fn new(dir: PathBuf, options: DiskOptions, shared: Arc<WriterShared>) -> Self {
        Self {
            dir,
            options,
            shared,
            inbox: VecDeque::new(),
            pending_since: None,
            last_compaction: None,
            tree: None,
            rebuilt_index: None,
        }
    }

    /// Runs until the queue is closed and empty, then flushes and closes sled. Without the loaded
    /// `history`, the directory is not opened before a rebuild.
    pub(super) fn run(mut self, history: Option<Vec<Arc<HistoryEntry>>>) {
        if let Some(history) = history {
            self.start(history);
        }
        let mut closing = Vec::new();
        while let Some(messages) = self.shared.queue.take(self.idle_timeout()) {
            let is_idle = messages.is_empty();
            self.inbox = messages;
            while let Some(message) = self.inbox.pop_front() {
                match message {
                    Message::Batch(batch, _permit) => self.merge(batch),
                    Message::Sync(reply, _permit) => self.start_sync(reply),
                    Message::Rebuild(store, _permit) => self.rebuild(&store),
                    Message::Close(reply) => closing.push(reply),
                }
            }
            self.with_tree(SledTree::poll_jobs);
            // The messages that arrived during the last write share this one, and its fsync.
            if is_idle || self.is_write_due() {
                self.write();
            }
            self.with_tree(SledTree::write_history);
            self.compact_history(is_idle);
            self.with_tree(|tree| tree.compact_rows(MIN_COMPACTION_STEP_BYTES));
        }
        self.write();
        if let Some(tree) = &self.tree
            && let Err(error) = catch_sled_panic(|| tree.sync(&self.dir))
        {
            tracing::warn!(%error, "failed to sync the on-disk store at shutdown");
        }
        self.close();
        for reply in closing {
            if reply.send(()).is_err() {
                tracing::debug!("on-disk store closed after its caller left");
            }
        }
    }

    fn start(&mut self, history: Vec<Arc<HistoryEntry>>) {
        let opened = catch_sled_panic(|| {
            directory::finish_swap(&self.dir)?;
            if directory::is_absent(&self.dir)? {
                let built = rebuild(&self.dir, &self.options, &Store::default(), &self.shared);
                return built.map(|(tree, _)| tree);
            }
            if !directory::record_open_attempt(&self.dir)? {
                return Err(StorageError::OpenInterrupted);
            }
            let tree = SledTree::open(&self.dir, &self.options, |applied, keys| {
                let file_bytes = self.options.history_file_bytes;
                HistoryFiles::open(&self.dir, file_bytes, applied, history, keys)
            });
            directory::clear_open_attempts(&self.dir)?;
            tree
        });
        self.install_tree(opened);
    }

    fn install_tree(&mut self, opened: Result<SledTree, StorageError>) {
        match opened {
            Ok(tree) => {
                self.set_written_index(tree.applied());
                self.tree = Some(tree);
                self.shared.suspended.store(false, Ordering::Release);
            }
            Err(fault) => self.suspend(&fault),
        }
    }

    fn set_written_index(&self, applied: Option<u64>) {
        self.shared.written.store(applied.unwrap_or(NO_INDEX), Ordering::Release);
    }

    /// Runs `operation` on the open store. Suspends the store if it fails.
    fn with_tree<T>(
        &mut self,
        operation: impl FnOnce(&mut SledTree) -> Result<T, StorageError>,
    ) -> Option<T> {
        let tree = self.tree.as_mut()?;
        let result = catch_sled_panic(|| {
            #[cfg(test)]
            if self.shared.inject_disk_full.load(Ordering::Acquire) {
                return Err(std::io::Error::from(std::io::ErrorKind::StorageFull).into());
            }
            operation(tree)
        });
        self.set_written_index(self.tree.as_ref().and_then(SledTree::applied));
        self.report_pending();
        result.map_err(|fault| self.suspend(&fault)).ok()
    }

    fn report_pending(&self) {
        let pending = self.tree.as_ref().map(|tree| tree.pending.backlog());
        *self.shared.merged.lock() = pending.unwrap_or_default();
    }

    #[expect(clippy::disallowed_methods, reason = "the time only schedules writes")]
    fn merge(&mut self, batch: Batch) {
        if self.tree.is_none() || self.is_already_written(&batch) {
            return;
        }
        self.pending_since.get_or_insert_with(Instant::now);
        self.with_tree(|tree| tree.merge(batch));
        if self.tree.as_ref().is_some_and(|tree| tree.pending.is_full(&self.options)) {
            self.write();
        }
    }

    /// Returns whether the pending changes have reached their size or their age.
    fn is_write_due(&self) -> bool {
        let bytes = self.tree.as_ref().map_or(0, |tree| tree.pending.bytes());
        bytes >= self.options.merge_bytes
            || self.pending_since.is_some_and(|since| since.elapsed() >= self.options.merge_time)
    }

    /// Writes the pending changes, if any, to sled.
    fn write(&mut self) {
        if self.pending_since.take().is_some() && self.with_tree(SledTree::write).is_some() {
            if let Some(index) = self.shared.written() {
                applied_hint::write(&self.dir, index);
            }
            failpoint::point("store-batch-written");
        }
    }

    /// Writes the pending changes, and sends their log index to `reply` once all are durable.
    fn start_sync(&mut self, reply: oneshot::Sender<Option<u64>>) {
        self.write();
        let dir = self.dir.clone();
        self.with_tree(|tree| {
            let applied = tree.applied();
            tree.start_sync(&dir, move || {
                if reply.send(applied).is_err() {
                    tracing::debug!("on-disk store sync finished after its caller left");
                }
            })
        });
    }

    /// Suspends the store until the next rebuild: logs `fault`, drops the unwritten changes and
    /// closes sled.
    fn suspend(&mut self, fault: &StorageError) {
        if matches!(fault, StorageError::Closing) {
            tracing::info!(
                "on-disk store rebuild interrupted by shutdown; it restarts at the next start"
            );
        } else if self.shared.suspended.swap(true, Ordering::AcqRel) {
            tracing::warn!(error = %fault, "on-disk store is still suspended");
        } else {
            tracing::error!(
                dir = %self.dir.display(), error = %fault,
                "on-disk store suspended; the node continues from memory and the Raft log"
            );
        }
        self.close();
    }

    /// Drops the pending changes and closes sled.
    fn close(&mut self) {
        let tree = self.tree.take();
        self.pending_since = None;
        self.report_pending();
        if let Err(fault) = catch_sled_panic(|| {
            drop(tree);
            Ok(())
        }) {
            tracing::warn!(error = %fault, "failed to close the on-disk store cleanly");
        }
    }

    fn is_already_written(&mut self, batch: &Batch) -> bool {
        let Some(rebuilt_index) = self.rebuilt_index else { return false };
        let is_already_written = matches!(decode_applied_index(&batch.header), Ok(Some(index)) if index <= rebuilt_index);
        if !is_already_written {
            self.rebuilt_index = None;
        }
        is_already_written
    }

    /// Rebuilds the sled directory from the in-memory `store`. Batches are dropped during the
    /// rebuild, so that apply never waits for the queue. No change is lost, because the last step
    /// writes the difference between the rebuilt state and the current one.
    fn rebuild(&mut self, store: &Store) {
        self.close();
        self.shared.queue.drop_batches();
        self.inbox.retain(|message| !matches!(message, Message::Batch(..)));
        let rebuilt = catch_sled_panic(|| rebuild(&self.dir, &self.options, store, &self.shared));
        self.shared.queue.accept_batches();
        let caught_up = rebuilt.and_then(|(mut tree, state)| {
            catch_sled_panic(|| {
                write_diff(&mut tree, &state, &store.snapshot(), &self.options)?;
                Ok(tree)
            })
        });
        let error = caught_up.as_ref().err().filter(|it| !matches!(it, StorageError::Closing));
        *self.shared.rebuild_error.lock() = error.map(ToString::to_string);
        self.install_tree(caught_up);
        self.rebuilt_index = self.tree.as_ref().and_then(SledTree::applied);
    }

    /// Returns how long to wait for a batch before writing to sled, compacting or checking a
    /// background job, or `None` if none of them is needed.
    fn idle_timeout(&self) -> Option<Duration> {
        let tree = self.tree.as_ref()?;
        let has_work = self.pending_since.is_some()
            || tree.compaction_need() != CompactionNeed::NotNeeded
            || tree.needs_row_compaction()
            || tree.has_jobs();
        has_work.then_some(IDLE_TIMEOUT)
    }

    /// Runs one step of history file compaction if one is needed. The step copies more bytes the
    /// faster the history has grown. Under load, a node compacts only during its turn
    /// (`TURN_ENTRIES`), unless compaction is overdue. A write waits only for the fastest majority,
    /// so one busy disk at a time does not delay it.
    #[expect(clippy::disallowed_methods, reason = "the time only schedules compaction")]
    fn compact_history(&mut self, is_idle: bool) {
        let Some(tree) = &mut self.tree else { return };
        let is_recent = self.last_compaction.is_some_and(|at| at.elapsed() < self.options.linger);
        if !is_idle && is_recent && tree.history_growth() < COMPACTION_STEP_GROWTH_BYTES {
            return;
        }
        self.last_compaction = Some(Instant::now());
        let (position, members) = *self.shared.compaction_turn.lock();
        let is_turn = tree.merged_entries() / TURN_ENTRIES % members == position;
        let copied = (2 * members * tree.take_history_growth())
            .clamp(MIN_COMPACTION_STEP_BYTES, MAX_COMPACTION_STEP_BYTES);
        let should_compact = match tree.compaction_need() {
            CompactionNeed::NotNeeded => false,
            CompactionNeed::Due => is_idle || is_turn,
            CompactionNeed::Overdue => true,
        };
        if should_compact {
            self.with_tree(|tree| tree.compact_step(copied));
        }
    }
}
