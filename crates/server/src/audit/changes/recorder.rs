//! The thread that writes a node's config changes to their files.
//!
//! It takes them from the store's change feed. The feed lacks the changes from before an upgrade or
//! a crash, those in an installed snapshot, and those that did not fit. The history fills such gaps.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use quorate_core::file_io::create_subdir;
use quorate_core::store::{ChangeBatch, ChangeSummary, HistoryEntry, Store};
use tokio::sync::oneshot;

use super::super::chain::ChainHead;
use super::super::files::RotatingLog;
use super::{AuditedChange, ChangeLine, ChangePosition, search};

/// Time for which changes are collected before they are written.
const LINGER: Duration = Duration::from_millis(100);
/// Maximum number of waiting tasks. The inbox fills only if the disk hangs.
const INBOX_CAPACITY: usize = 256;
/// Size at which a line ends, before escaping.
const LINE_BYTES: usize = 32 * 1024;
/// Upper bound for a change's numbers, action and punctuation.
const FIXED_CHANGE_BYTES: usize = 80;
/// Number of history entries, and their total size, that are read from disk at a time.
const BACKFILL_LIMITS: (usize, usize) = (2000, 16 << 20);

/// A message to the thread.
#[derive(Debug)]
pub(in crate::audit) enum RecorderTask {
    /// There may be new changes.
    Wake,
    /// Replies when all applied changes are durable. While a long gap is filled, it replies sooner,
    /// because queries also read the history.
    Sync(oneshot::Sender<Option<ChainHead>>),
}

/// The state of the thread.
pub(in crate::audit) struct ChangeRecorder {
    log: RotatingLog,
    store: Arc<Store>,
    inbox: Receiver<RecorderTask>,
    dropped: Counter,
    /// The newest change in the files, or `None` until they have been read.
    last: Option<ChangePosition>,
    /// Whether a task was taken from the inbox without catching up.
    is_wake_pending: bool,
    is_failing: bool,
}

impl ChangeRecorder {
    /// Subscribes to the store's changes. Returns the recorder and the sender of its tasks.
    pub(in crate::audit) fn new(
        log: RotatingLog,
        store: Arc<Store>,
        dropped: Counter,
    ) -> (Self, SyncSender<RecorderTask>) {
        let (sender, inbox) = sync_channel(INBOX_CAPACITY);
        let waker = sender.clone();
        // If the inbox is full, one of its tasks takes the changes.
        store.change_feed().subscribe(move || drop(waker.try_send(RecorderTask::Wake)));
        (
            Self {
                log,
                store,
                inbox,
                dropped,
                last: None,
                is_wake_pending: false,
                is_failing: false,
            },
            sender,
        )
    }

    pub(in crate::audit) fn run(mut self) {
        self.catch_up();
        while let Some(task) = self.next_task() {
            let task = match task {
                RecorderTask::Wake => self.inbox.recv_timeout(LINGER).unwrap_or(task),
                RecorderTask::Sync(_) => task,
            };
            self.catch_up();
            self.respond(task);
        }
    }

    fn next_task(&mut self) -> Option<RecorderTask> {
        let pending = std::mem::take(&mut self.is_wake_pending).then_some(RecorderTask::Wake);
        pending.or_else(|| self.inbox.recv().ok())
    }

    fn respond(&mut self, task: RecorderTask) {
        if let RecorderTask::Sync(response) = task {
            // The requester may have stopped waiting.
            drop(response.send(self.log.sync().ok()));
        }
    }

    /// Writes all changes that this node has applied.
    pub(super) fn catch_up(&mut self) {
        // Read this before the feed, which then has every change up to it that was queued at all.
        let newest =
            self.store.with_state(|state| state.all_history().next_back().map(|it| (&**it).into()));
        let batch = self.store.change_feed().take();
        // The replay of a long Raft log overflows the feed with changes that the files already have.
        if self.last.is_some() {
            self.dropped.inc_by(batch.dropped());
        }
        let Err(error) = self.write_batch(&batch, newest) else {
            self.is_failing = false;
            return;
        };
        let last = self.last.unwrap_or_default();
        let unwritten =
            batch.changes().filter(|it| AuditedChange::from(*it).position().follows(last));
        self.dropped.inc_by(unwritten.count() as u64);
        if !std::mem::replace(&mut self.is_failing, true) {
            let directory = self.log.directory.display();
            tracing::error!(%error, %directory, "cannot write config changes to the audit log");
        }
    }

    fn write_batch(
        &mut self,
        batch: &ChangeBatch,
        newest: Option<ChangePosition>,
    ) -> io::Result<()> {
        if let Some(parent) = self.log.directory.parent() {
            create_subdir(parent)?;
        }
        let mut last = match self.last {
            Some(last) => last,
            None => *self.last.insert(search::last_position(&self.log.directory)?),
        };
        let mut pending = PendingLine::default();
        for summary in batch.changes() {
            let position = AuditedChange::from(summary).position();
            // After a restart, the node applies some changes again.
            if !position.follows(last) {
                continue;
            }
            if position.id != last.id.saturating_add(1) {
                self.write_line(&mut pending)?;
                self.backfill(last, position.id)?;
            }
            self.push(&mut pending, summary)?;
            last = position;
        }
        self.write_line(&mut pending)?;
        match newest.filter(|newest| newest.follows(last)) {
            Some(newest) => self.backfill(last, newest.id + 1),
            None => Ok(()),
        }
    }

    /// Writes the history entries that follow `last` and have an ID below `end`.
    fn backfill(&mut self, last: ChangePosition, end: u64) -> io::Result<()> {
        let is_missing = |entry: &&Arc<HistoryEntry>| ChangePosition::from(&***entry).follows(last);
        let missing: Vec<_> =
            self.store.snapshot().history_before(end).take_while(is_missing).cloned().collect();
        let mut missing = missing.into_iter().rev().peekable();
        let (max_entries, max_bytes) = BACKFILL_LIMITS;
        loop {
            let mut records = Vec::new();
            let mut bytes = 0;
            while let Some(entry) =
                missing.next_if(|_| records.len() < max_entries && bytes < max_bytes)
            {
                bytes += entry.bytes();
                match entry.read() {
                    Ok(record) => records.push(record),
                    Err(error) => {
                        self.dropped.inc();
                        tracing::debug!(%error, "cannot copy a history entry to the audit log");
                    }
                }
            }
            let mut pending = PendingLine::default();
            for record in &records {
                self.push(&mut pending, ChangeSummary::from(&**record))?;
            }
            self.write_line(&mut pending)?;
            if missing.peek().is_none() {
                return Ok(());
            }
            while let Ok(task) = self.inbox.try_recv() {
                self.respond(task);
                self.is_wake_pending = true;
            }
        }
    }

    fn push<'a>(
        &mut self,
        pending: &mut PendingLine<'a>,
        change: ChangeSummary<'a>,
    ) -> io::Result<()> {
        let ChangeSummary { key: [namespace, group, data_id], gray_name, user, address, .. } =
            change;
        let key_bytes = namespace.len() + group.len() + data_id.len() + gray_name.len();
        pending.bytes += FIXED_CHANGE_BYTES + key_bytes + user.len() + address.len();
        pending.line.changes.push(change.into());
        if pending.bytes < LINE_BYTES { Ok(()) } else { self.write_line(pending) }
    }

    fn write_line(&mut self, pending: &mut PendingLine<'_>) -> io::Result<()> {
        if let Some(newest) = pending.line.changes.last() {
            self.log.append(&pending.line)?;
            self.last = Some(newest.position());
        }
        pending.line.changes.clear();
        pending.bytes = 0;
        Ok(())
    }
}

/// The changes for the next line.
#[derive(Default)]
struct PendingLine<'a> {
    line: ChangeLine<'a>,
    bytes: usize,
}
