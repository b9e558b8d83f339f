//! Looks up the author of a config change. It is stored on disk with the content, so the result is
//! shared by all consumers of the feed.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::store::HistoryEntry;
use quorate_raft::blocking::spawn_blocking;
use tokio::sync::OnceCell;

use super::event::FeedEvent;
use super::reader::NextEvent;

/// Maximum number of cached authors. Those of the oldest history entries are evicted.
const MAX_CACHED: usize = 1024;

/// The authors of recently read history entries, by entry ID.
#[derive(Debug, Default)]
pub(crate) struct AuthorCache(Mutex<BTreeMap<u64, Arc<OnceCell<Option<String>>>>>);

impl AuthorCache {
    /// Returns the event with its actor filled in.
    pub(crate) async fn complete(&self, next: NextEvent) -> FeedEvent {
        let NextEvent { event, written_by, .. } = next;
        let Some(entry) = written_by else { return event };
        let author = self.slot(entry.id);
        let actor = author.get_or_init(|| read_author(entry)).await.clone();
        FeedEvent { actor, ..event }
    }

    fn slot(&self, id: u64) -> Arc<OnceCell<Option<String>>> {
        let mut authors = self.0.lock();
        let slot = Arc::clone(authors.entry(id).or_default());
        if authors.len() > MAX_CACHED {
            authors.pop_first();
        }
        slot
    }
}

async fn read_author(entry: Arc<HistoryEntry>) -> Option<String> {
    match spawn_blocking(move || entry.read()).await.ok()? {
        Ok(record) => Some(record.source.user.clone()).filter(|user| !user.is_empty()),
        Err(error) => {
            // Existing log filters select this line by its released target.
            tracing::warn!(
                target: "quorate::domain::feed::authors",
                %error,
                "cannot read the author of a change; sending its event without an actor"
            );
            None
        }
    }
}
