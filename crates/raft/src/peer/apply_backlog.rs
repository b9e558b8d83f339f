//! Slows down replication to a follower that receives entries faster than it applies them.
//!
//! openraft loads committed entries into memory before they are applied, and limits only their
//! number. A follower that catches up on large entries could otherwise hold gigabytes.

use crate::log::LogHandle;
use crate::read::applied_index::AppliedIndex;
use crate::types::revision_of;

/// If the entries that are committed but not applied exceed `max_bytes`, waits until they are
/// applied. Uncommitted entries do not count, because they may need later ones to commit.
pub(super) async fn wait_if_over(max_bytes: u64, log: &LogHandle, progress: &AppliedIndex) {
    let Some(committed) = log.committed().map(|id| revision_of(id.index)) else { return };
    // An entry's revision is the index of the next entry.
    let backlog = progress.applied().0..committed.0;
    if !backlog.is_empty() && log.bytes_between(backlog) > max_bytes {
        progress.wait_for(committed).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use openraft::EntryPayload;
    use openraft::storage::{RaftLogStorage, RaftLogStorageExt};

    use super::*;
    use crate::log::{LogOptions, LogStore};
    use crate::types::{Entry, Record, log_id};

    #[tokio::test]
    async fn only_committed_backlog_over_the_limit_delays_entries() {
        let dir = tempfile::tempdir().unwrap();
        let (mut store, log) = LogStore::open(dir.path(), LogOptions::default()).unwrap();
        let payload = EntryPayload::Normal(Record(vec![1; 1000].into()));
        let entry = |index| Entry { log_id: log_id(1, index), payload: payload.clone() };
        store.blocking_append((0..9).map(entry)).await.unwrap();
        let progress = AppliedIndex::default();

        store.save_committed(Some(log_id(1, 1))).await.unwrap();
        assert_eq!(wait_if_over(2500, &log, &progress).now_or_never(), Some(()));

        store.save_committed(Some(log_id(1, 2))).await.unwrap();
        let mut waiting = Box::pin(wait_if_over(2500, &log, &progress));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        progress.advance(revision_of(2));
        assert_eq!(waiting.now_or_never(), Some(()));
        log.shutdown();
    }
}
