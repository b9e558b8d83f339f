//! A client's watch of the feed. It reads from the replicated state only when its client requests
//! the next item, and checks the client's permissions each time.

use std::time::Duration;

use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::authors::AuthorCache;
use super::cursor::{EventId, FeedCursor};
use super::event::FeedEvent;
use super::filter::{FeedConsumer, FeedFilter};
use super::reader::{FeedReader, FeedStep, expired_until};
use super::wait::wait_for_write;
use crate::auth::{Auth, Caller};
use crate::domain::operation::error::OperationError;

/// Maximum time that a node waits to catch up with a client's cursor.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// Time without a leader after which a watch ends, so that its client moves to another node.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

const START_AGAIN: &str =
    "list the configs again, and watch after the Quorate-Revision of that response";

/// The reason a watch cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WatchStartError {
    #[error("cannot resume after {0}: the ID belongs to another cluster; {START_AGAIN}")]
    OtherCluster(EventId),
    #[error(
        "cannot resume after {id}: the events up to revision {floor} have been removed; \
         {START_AGAIN}"
    )]
    Expired { id: EventId, floor: Revision },
    #[error("no leader")]
    NoLeader,
    #[error(transparent)]
    Behind(OperationError),
}

/// The reason a watch ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WatchEnd {
    #[error("closed because the credential has expired or was revoked")]
    Credential,
    #[error("closed because this node has no leader")]
    NoLeader,
    #[error("closed because the cursor has expired")]
    Expired,
}

/// One message of a watch.
#[derive(Debug)]
pub(crate) enum WatchItem {
    Event(Box<FeedEvent>),
    /// The current position, from which the client can resume.
    Heartbeat(EventId),
}

/// An open watch.
#[derive(Debug)]
pub(crate) struct FeedWatch {
    node: Node,
    caller: Caller,
    filter: FeedFilter,
    reader: FeedReader,
    next_heartbeat: Instant,
    /// The last time at which this node knew a leader.
    had_leader: Instant,
}

/// Returns the cursor of an event ID once this node has applied its revision.
async fn resume_at(
    node: &Node,
    id: EventId,
    consumer: FeedConsumer<'_>,
) -> Result<FeedCursor, WatchStartError> {
    if id.cluster.is_some() && id.cluster != node.cluster_id() {
        return Err(WatchStartError::OtherCluster(id));
    }
    let revision = Revision(id.cursor.revision);
    let reached = node.wait_revision(revision, Instant::now() + CATCH_UP_TIMEOUT).await;
    reached.map_err(|cause| WatchStartError::Behind(OperationError::Read(cause)))?;
    let floor = expired_until(&node.store().snapshot(), consumer, revision);
    floor.map_or(Ok(id.cursor), |floor| Err(WatchStartError::Expired { id, floor }))
}

impl FeedWatch {
    /// Starts a watch after an event ID, or else at this node's revision.
    ///
    /// # Errors
    /// [`WatchStartError`].
    pub(crate) async fn start(
        node: &Node,
        caller: Caller,
        filter: FeedFilter,
        after: Option<EventId>,
    ) -> Result<Self, WatchStartError> {
        if !node.has_leader() {
            return Err(WatchStartError::NoLeader);
        }
        let consumer = FeedConsumer { filter: &filter, namespaces: "*", caller: &caller };
        let cursor = match after {
            Some(id) => resume_at(node, id, consumer).await?,
            None => FeedCursor::at(node.store().revision()),
        };
        let reader = FeedReader::new(node.cluster_id().unwrap_or_default(), cursor);
        // The first heartbeat is due at once, which gives the client an ID to resume from.
        let now = Instant::now();
        Ok(Self {
            node: node.clone(),
            caller,
            filter,
            reader,
            next_heartbeat: now,
            had_leader: now,
        })
    }

    /// Waits for the next event or heartbeat.
    ///
    /// # Errors
    /// The watch has ended.
    pub(crate) async fn next_item(
        &mut self,
        auth: &Auth,
        authors: &AuthorCache,
    ) -> Result<WatchItem, WatchEnd> {
        loop {
            let node = &self.node;
            let now = Instant::now();
            if node.has_leader() && node.staleness().is_none() {
                self.had_leader = now;
            } else if now - self.had_leader >= LEADER_TIMEOUT {
                return Err(WatchEnd::NoLeader);
            }
            if now >= self.next_heartbeat {
                self.next_heartbeat = now + HEARTBEAT_INTERVAL;
                return Ok(WatchItem::Heartbeat(self.reader.id()));
            }
            // Take the snapshot first, so that the permissions are at least as recent as the events.
            let state = node.store().snapshot();
            let caller = auth.try_reauthorize(&self.caller).ok_or(WatchEnd::Credential)?;
            let consumer = FeedConsumer { filter: &self.filter, namespaces: "*", caller: &caller };
            let step = self.reader.peek(&state, consumer);
            drop(state);
            match step {
                FeedStep::Event(next) if next.event.expired => return Err(WatchEnd::Expired),
                FeedStep::Event(next) => {
                    self.reader.consume(next.cursor);
                    return Ok(WatchItem::Event(Box::new(authors.complete(*next).await)));
                }
                FeedStep::Scanning => tokio::task::yield_now().await,
                FeedStep::CaughtUp(revision) => wait_for_write(node, revision).await,
            }
        }
    }
}
