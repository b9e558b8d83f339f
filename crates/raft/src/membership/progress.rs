//! The leader's view of each member's responsiveness and replication progress.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::peer::pool::PeerPool;
use crate::types::NodeId;

/// A member that has not responded to the leader for this long counts as unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_millis(1500);

/// The progress of the members, from the Raft metrics of this leader.
pub(crate) struct MemberProgress {
    id: NodeId,
    raft: Raft,
    peers: Arc<PeerPool>,
}

impl MemberProgress {
    pub(crate) fn new(context: &NodeContext) -> Self {
        Self { id: context.peers.id, raft: context.raft.clone(), peers: Arc::clone(&context.peers) }
    }

    /// Waits until Raft's metrics satisfy `condition`, but no longer than the time after which a
    /// silent member counts as unreachable.
    pub(super) async fn await_metrics(&self, condition: impl Fn() -> bool) {
        let mut metrics = self.raft.data_metrics();
        let satisfied = async { while !condition() && metrics.changed().await.is_ok() {} };
        // Ignore a timeout, because the caller checks the members' progress again.
        drop(tokio::time::timeout(self.unreachable_timeout(), satisfied).await);
    }

    fn unreachable_timeout(&self) -> Duration {
        self.peers.round_trips.extend(UNREACHABLE_AFTER, 2)
    }

    /// Returns whether a member has not responded to this leader recently.
    pub(super) fn is_unreachable(&self, id: NodeId) -> bool {
        self.since_last_ack(id) > self.unreachable_timeout()
    }

    /// Returns the time since a member last responded to this leader.
    pub(super) fn since_last_ack(&self, id: NodeId) -> Duration {
        if id == self.id {
            return Duration::ZERO;
        }
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let last_ack = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
        last_ack.map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Returns whether a member's log is at most `MAX_LAG_ENTRIES` behind this leader's.
    pub(super) fn is_caught_up(&self, id: NodeId) -> bool {
        const MAX_LAG_ENTRIES: u64 = 1000;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matching = metrics.replication.as_ref().and_then(|all| *all.get(&id)?);
        let last = metrics.last_log_index.unwrap_or(0);
        matching.is_some_and(|matching| matching.index + MAX_LAG_ENTRIES >= last)
    }
}
