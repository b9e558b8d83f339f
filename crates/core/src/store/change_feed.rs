//! A bounded queue of the config changes that this node has applied, for the audit log.
//!
//! The history can lose an entry right after it was added, so apply also copies the entry's names
//! here. The queue is not replicated state, holds no content, and allocates only when it grows.

use std::fmt;

use parking_lot::Mutex;

use super::RowChange;
use crate::model::history::{HistoryRecord, Operation, bounded};
use crate::time::{LogTime, Revision};

/// Maximum size of the queue, which is enough for about 80,000 changes. Further ones are dropped.
const MAX_QUEUED_BYTES: usize = 8 << 20;

/// A history entry's author and config, without the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeSummary<'a> {
    /// The history entry's ID.
    pub id: u64,
    /// The revision of the command.
    pub revision: Revision,
    /// The time of the write, by the leader's clock.
    pub time: LogTime,
    /// The type of write.
    pub operation: Operation,
    /// The namespace, group and data ID.
    pub key: [&'a str; 3],
    /// The gray release's name, or empty for formal content.
    pub gray_name: &'a str,
    /// The author's name.
    pub user: &'a str,
    /// The author's address.
    pub address: &'a str,
}

impl<'a> From<&'a HistoryRecord> for ChangeSummary<'a> {
    fn from(record: &'a HistoryRecord) -> Self {
        Self {
            id: record.id,
            revision: record.revision,
            time: record.time,
            operation: record.operation,
            key: record.key.parts().map(bounded),
            gray_name: bounded(record.payload.gray_name().unwrap_or_default()),
            user: bounded(&record.source.user),
            address: bounded(&record.source.ip),
        }
    }
}

/// A [`ChangeSummary`] whose names are in [`ChangeBatch::names`].
#[derive(Debug)]
struct QueuedChange {
    id: u64,
    revision: Revision,
    time: LogTime,
    operation: Operation,
    name_lengths: [u16; 6],
}

/// Config changes, in the order of their application.
#[derive(Debug, Default)]
pub struct ChangeBatch {
    changes: Vec<QueuedChange>,
    /// The names of all changes, concatenated.
    names: String,
    dropped: u64,
}

impl ChangeBatch {
    fn push(&mut self, change: ChangeSummary<'_>) {
        if self.names.len() + size_of_val(self.changes.as_slice()) >= MAX_QUEUED_BYTES {
            self.dropped += 1;
            return;
        }
        let ChangeSummary { id, revision, time, operation, key, gray_name, user, address } = change;
        let [namespace, group, data_id] = key;
        let name_lengths = [namespace, group, data_id, gray_name, user, address].map(|name| {
            self.names.push_str(name);
            u16::try_from(name.len()).unwrap_or(u16::MAX)
        });
        self.changes.push(QueuedChange { id, revision, time, operation, name_lengths });
    }

    /// Iterates over the changes, oldest first.
    pub fn changes(&self) -> impl Iterator<Item = ChangeSummary<'_>> {
        let mut rest = self.names.as_str();
        self.changes.iter().map(move |change| {
            let &QueuedChange { id, revision, time, operation, name_lengths } = change;
            let [namespace, group, data_id, gray_name, user, address] =
                name_lengths.map(|length| {
                    let (name, later) = rest.split_at_checked(length.into()).unwrap_or_default();
                    rest = later;
                    name
                });
            let key = [namespace, group, data_id];
            ChangeSummary { id, revision, time, operation, key, gray_name, user, address }
        })
    }

    /// Returns the number of later changes that did not fit in the queue.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.dropped
    }
}

#[derive(Default)]
struct FeedState {
    batch: ChangeBatch,
    wake: Option<Box<dyn Fn() + Send>>,
    is_closed: bool,
}

/// The queue. It fills from the creation of the store, so it includes the replay of the Raft log.
#[derive(Default)]
pub struct ChangeFeed(Mutex<FeedState>);

impl fmt::Debug for ChangeFeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangeFeed").finish_non_exhaustive()
    }
}

impl ChangeFeed {
    /// Calls `wake` whenever the queue stops being empty or the state is replaced. It runs under
    /// the store's lock, so it must not block.
    pub fn subscribe(&self, wake: impl Fn() + Send + 'static) {
        self.0.lock().wake = Some(Box::new(wake));
    }

    /// Discards the queue and all later changes.
    pub fn close(&self) {
        *self.0.lock() = FeedState { is_closed: true, ..FeedState::default() };
    }

    /// Empties the queue. A change is queued before any reader of the store can see it.
    #[must_use]
    pub fn take(&self) -> ChangeBatch {
        std::mem::take(&mut self.0.lock().batch)
    }

    /// Queues the history entries that a command has just added.
    pub(super) fn record(&self, changes: &[RowChange]) {
        for change in changes {
            let RowChange::History(_, Some(entry)) = change else { continue };
            // A new entry is still in memory, so this neither blocks nor fails.
            let Ok(record) = entry.read() else { continue };
            let FeedState { batch, wake, is_closed: false } = &mut *self.0.lock() else { return };
            if let Some(wake) = wake.as_ref().filter(|_| batch.changes.is_empty()) {
                wake();
            }
            batch.push(ChangeSummary::from(&*record));
        }
    }

    /// Tells the subscriber that the history may have entries that were never queued.
    pub(super) fn notify_replaced(&self) {
        if let Some(wake) = &self.0.lock().wake {
            wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::history::MAX_NAME_BYTES;

    #[test]
    fn full_batch_keeps_oldest_changes_and_counts_the_rest() {
        let user = "ü".repeat(MAX_NAME_BYTES / 2);
        let change = |id| ChangeSummary {
            id,
            revision: Revision(id),
            time: LogTime(7),
            operation: Operation::Update,
            key: ["prod", "G", "app.yaml"],
            gray_name: "",
            user: &user,
            address: "127.0.0.1",
        };
        let mut batch = ChangeBatch::default();
        (0..10_000).for_each(|id| batch.push(change(id)));
        assert!(batch.dropped() > 0 && batch.names.len() < MAX_QUEUED_BYTES);
        assert!(batch.changes().eq((0..10_000 - batch.dropped()).map(change)));
    }
}
