//! The listeners of this node, and the tasks that notify them of changes.

use std::sync::Arc;

use quorate_core::long_poll::PollService;
use quorate_core::subscribe::{AllWaiters, Subscribers};
use quorate_core::watch::WatchIndex;
use tokio::time::Instant;

use super::state_machine::Replica;

/// The long polls and subscribers that wait for changes.
pub(super) struct Notifications {
    index: Arc<WatchIndex>,
    polls: Arc<PollService>,
    subscribers: Subscribers,
}

impl Notifications {
    pub(super) fn new(index: Arc<WatchIndex>) -> Self {
        let polls = PollService::new(Arc::clone(&index), Instant::now());
        Self { index, polls, subscribers: Subscribers::default() }
    }

    pub(super) const fn index(&self) -> &Arc<WatchIndex> {
        &self.index
    }

    pub(super) const fn polls(&self) -> &Arc<PollService> {
        &self.polls
    }

    pub(super) const fn subscribers(&self) -> &Subscribers {
        &self.subscribers
    }

    /// Notifies the listeners of each key that a log entry changes, until the replica's
    /// notification queue is closed.
    pub(super) async fn dispatch(self: Arc<Self>, replica: Arc<Replica>) {
        let store = Arc::clone(&replica.store);
        let lookup = move |key: &_| store.published_versions(key);
        let waiters = AllWaiters { polls: &self.polls, subscribers: &self.subscribers };
        replica.notify_queue.run(lookup, &waiters).await;
    }
}
