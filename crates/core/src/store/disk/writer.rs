//! The disk writer thread. It merges submitted batches and writes them atomically with their
//! header.
//!
//! A sled error is never returned to apply. The thread closes sled, logs the error, and keeps
//! draining the queue until a rebuild is requested.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::past::PastFiles;
use super::queue::{Message, Queue, Ticket};
use super::rebuild::{follow, rebuild};
use super::tree::{Chores, Tree, applied_of, guarded};
use super::{Batch, DiskError, DiskOptions, Fault, change_bytes, folder, rows};
use crate::crash;
use crate::store::{RowChange, Store, Stub};

/// Time without a batch after which the disk is considered idle.
const QUIET: Duration = Duration::from_millis(100);
/// Minimum and maximum bytes copied per history compaction step.
const COPIED_BYTES: (u64, u64) = (1024 * 1024, 16 * 1024 * 1024);
/// Length of one member's compaction turn, in log entries.
const TURN_ENTRIES: u64 = 4096;
/// The value of [`Shared::written`] before anything is written.
const NOTHING: u64 = u64::MAX;

/// State shared by the handle and the writer thread.
pub(super) struct Shared {
    pub(super) queue: Queue,
    suspended: AtomicBool,
    written: AtomicU64,
    /// This node's position among the members, and their number. Determines its compaction turns.
    turn: Mutex<(u64, u64)>,
    /// Makes the next writes fail.
    #[cfg(test)]
    pub(super) full: AtomicBool,
    /// Blocks a rebuild in progress.
    #[cfg(test)]
    pub(super) held: AtomicBool,
}

impl Shared {
    pub(super) fn new(options: DiskOptions) -> Self {
        Self {
            queue: Queue::new(options),
            suspended: AtomicBool::new(false),
            written: AtomicU64::new(NOTHING),
            turn: Mutex::new((0, 1)),
            #[cfg(test)]
            full: AtomicBool::new(false),
            #[cfg(test)]
            held: AtomicBool::new(false),
        }
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.suspended.load(Ordering::Acquire)
    }

    pub(super) fn written(&self) -> Option<u64> {
        Some(self.written.load(Ordering::Acquire)).filter(|index| *index != NOTHING)
    }

    pub(super) fn set_turn(&self, place: u64, members: u64) {
        *self.turn.lock() = (place, members.max(1));
    }

    /// Blocks while `held` is set. Polls, because closing the queue wakes only its consumer.
    #[cfg(test)]
    pub(super) fn wait_while_held(&self) {
        while self.held.load(Ordering::Acquire) && !self.queue.is_closed() {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Merged batches: the last change to each key, and the last header.
#[derive(Default)]
pub(super) struct Pending {
    changes: BTreeMap<Vec<u8>, RowChange>,
    header: Option<Bytes>,
    bytes: u64,
    tickets: Vec<Ticket>,
}

impl Pending {
    fn add(&mut self, batch: Batch, ticket: Ticket) {
        batch.changes.into_iter().for_each(|change| self.put(change));
        self.end(batch.header);
        self.tickets.push(ticket);
    }

    pub(super) fn put(&mut self, change: RowChange) {
        self.bytes = self.bytes.saturating_add(change_bytes(&change));
        let key = rows::key_of_change(&change);
        if let Some(before) = self.changes.insert(key, change) {
            self.bytes = self.bytes.saturating_sub(change_bytes(&before));
        }
    }

    /// Sets the header that covers the changes.
    pub(super) fn end(&mut self, header: Bytes) {
        self.header = Some(header);
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = (&Vec<u8>, &RowChange)> {
        self.changes.iter()
    }

    pub(super) fn header(&self) -> &[u8] {
        self.header.as_deref().unwrap_or_default()
    }
}

pub(super) struct DiskWriter {
    dir: PathBuf,
    options: DiskOptions,
    shared: Arc<Shared>,
    /// Messages taken from the queue but not yet handled.
    inbox: VecDeque<Message>,
    pending: Pending,
    tree: Option<Tree>,
    /// The log index that the last rebuild included. Batches up to it can still arrive, and are
    /// skipped.
    covered: Option<u64>,
}

impl Drop for DiskWriter {
    /// Closes the queue, so that no caller waits for a thread that has exited.
    fn drop(&mut self) {
        self.shared.queue.close();
    }
}

impl DiskWriter {
    pub(super) fn new(dir: PathBuf, options: DiskOptions, shared: Arc<Shared>) -> Self {
        let (inbox, pending) = Default::default();
        Self { dir, options, shared, inbox, pending, tree: None, covered: None }
    }

    /// Runs until the queue is closed and empty, then flushes and closes sled.
    pub(super) fn run(mut self, history: Vec<Arc<Stub>>) {
        self.start(history);
        let mut closing = Vec::new();
        while let Some(messages) = self.shared.queue.take(self.quiet()) {
            let is_quiet = messages.is_empty();
            self.inbox = messages;
            while let Some(message) = self.inbox.pop_front() {
                match message {
                    Message::Batch(batch, ticket) => self.merge(batch, ticket),
                    Message::Sync(reply, _ticket) => {
                        self.write();
                        if reply.send(self.sync()).is_err() {
                            tracing::debug!("on-disk store sync finished after its caller left");
                        }
                    }
                    Message::Rebuild(store, _ticket) => self.rebuild(&store),
                    Message::Close(reply) => closing.push(reply),
                }
            }
            self.write();
            self.tidy(is_quiet);
        }
        if self.tree.is_some()
            && let Err(error) = self.sync()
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

    fn start(&mut self, history: Vec<Arc<Stub>>) {
        let opened = guarded(|| {
            if folder::is_absent(&self.dir)? {
                let built = rebuild(&self.dir, &self.options, &Store::default(), &self.shared);
                return built.map(|(tree, _)| tree);
            }
            if !folder::begin_opening(&self.dir)? {
                return Err(Fault::DiedOpening);
            }
            let tree = Tree::open(&self.dir, &self.options, |applied| {
                PastFiles::open(&self.dir, self.options.history_file_bytes, applied, history)
            });
            folder::clear_deaths(&self.dir)?;
            tree
        });
        self.adopt(opened);
    }

    fn adopt(&mut self, opened: Result<Tree, Fault>) {
        match opened {
            Ok(tree) => {
                self.note_written(tree.applied());
                self.tree = Some(tree);
                self.shared.suspended.store(false, Ordering::Release);
            }
            Err(fault) => self.suspend(&fault),
        }
    }

    fn note_written(&self, applied: Option<u64>) {
        self.shared.written.store(applied.unwrap_or(NOTHING), Ordering::Release);
    }

    fn merge(&mut self, batch: Batch, ticket: Ticket) {
        if self.tree.is_none() || self.is_covered(&batch) {
            return;
        }
        self.pending.add(batch, ticket);
        if self.pending.bytes >= self.options.merge_bytes
            || self.pending.changes.len() >= self.options.merge_keys
        {
            self.write();
        }
    }

    fn write(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        let Some(tree) = &mut self.tree else { return };
        if pending.header.is_none() {
            return;
        }
        let written = guarded(|| {
            #[cfg(test)]
            if self.shared.full.load(Ordering::Acquire) {
                return Err(std::io::Error::from(std::io::ErrorKind::StorageFull).into());
            }
            tree.write(&pending)
        });
        match written {
            Ok(()) => {
                crash::point("store-batch-written");
                let applied = tree.applied();
                self.note_written(applied);
            }
            Err(fault) => self.suspend(&fault),
        }
    }

    fn sync(&mut self) -> Result<Option<u64>, DiskError> {
        let tree = self.tree.as_ref().ok_or(DiskError::Suspended)?;
        match guarded(|| tree.sync(&self.dir)) {
            Ok(()) => Ok(tree.applied()),
            Err(fault) => {
                self.suspend(&fault);
                Err(DiskError::Suspended)
            }
        }
    }

    /// Logs `fault` and stops using sled.
    fn suspend(&mut self, fault: &Fault) {
        if matches!(fault, Fault::Closing) {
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
        self.pending = Pending::default();
        self.close();
    }

    fn close(&mut self) {
        let tree = self.tree.take();
        if let Err(fault) = guarded(|| {
            drop(tree);
            Ok(())
        }) {
            tracing::warn!(error = %fault, "failed to close the on-disk store cleanly");
        }
    }

    fn is_covered(&mut self, batch: &Batch) -> bool {
        let Some(covered) = self.covered else { return false };
        let is_covered = matches!(applied_of(&batch.header), Ok(Some(index)) if index <= covered);
        if !is_covered {
            self.covered = None;
        }
        is_covered
    }

    /// Rebuilds the directory from `store`. The final diff includes all batches submitted before
    /// it, so those are dropped and apply does not wait.
    fn rebuild(&mut self, store: &Store) {
        self.pending = Pending::default();
        self.close();
        self.shared.queue.pass_over();
        self.inbox.retain(|message| !matches!(message, Message::Batch(..)));
        let rebuilt = guarded(|| rebuild(&self.dir, &self.options, store, &self.shared));
        self.shared.queue.take_part();
        let followed = rebuilt.and_then(|(mut tree, state)| {
            guarded(|| {
                follow(&mut tree, &state, &store.freeze(), u64::MAX)?;
                Ok(tree)
            })
        });
        self.adopt(followed);
        self.covered = self.tree.as_ref().and_then(Tree::applied);
    }

    /// Returns how long to wait for a batch before running compaction, or `None` if no compaction
    /// is needed.
    fn quiet(&self) -> Option<Duration> {
        let tree = self.tree.as_ref()?;
        (tree.chores() != Chores::Nothing).then_some(QUIET)
    }

    /// Runs one history compaction step, sized to the recent write rate. Under load the members
    /// take turns, because a write waits only for the fastest quorum.
    fn tidy(&mut self, is_quiet: bool) {
        let Some(tree) = &mut self.tree else { return };
        let (place, members) = *self.shared.turn.lock();
        let is_turn = tree.applied().unwrap_or_default() / TURN_ENTRIES % members == place;
        let (least, most) = COPIED_BYTES;
        let copied = (2 * members * tree.take_grown()).clamp(least, most);
        let is_to_do = match tree.chores() {
            Chores::Nothing => false,
            Chores::Due => is_quiet || is_turn,
            Chores::Overdue => true,
        };
        if is_to_do && let Err(fault) = guarded(|| tree.tidy(copied)) {
            self.suspend(&fault);
        }
    }
}
