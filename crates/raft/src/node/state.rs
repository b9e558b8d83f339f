//! The components of a node, and the queries that span several of them. Operations on them are in
//! the module of their subject, such as [`crate::write::propose`]. No component refers back to the whole
//! node.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::Instant as _;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use quorate_core::long_poll::PollService;
use quorate_core::subscribe::Subscribers;
use quorate_core::watch::WatchIndex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::alarms::Alarms;
use super::identity::Identity;
use super::state_machine::{Raft, Replica};
use super::timing::Timing;
use crate::ephemeral::sync::InstanceSync;
use crate::host::Host;
use crate::log::{LogHandle, SpaceLevel};
use crate::membership::disk_space::PeerDiskSpace;
use crate::membership::leader::{Leader, LeaderContact};
use crate::membership::{ConflictState, Handshakes, LocalNode, PeerStatuses};
use crate::peer::control::ControlConnections;
use crate::peer::pool::PeerPool;
use crate::peer::query::QueryHandlerSlot;
use crate::peer::snapshot::receiver::SnapshotReceiver;
use crate::peer::snapshot::transfers::SnapshotTransfers;
use crate::read::read_index::ReadIndex;
use crate::types::{LogIndex, NodeId};
use crate::write::batch::ProposalQueue;
use crate::write::forward::Forwarder;

/// Maximum number of committed entries that a ready node may have left to apply.
const READY_LAG_ENTRIES: u64 = 1000;
/// A leader that has had no response from a majority for this long is not ready.
const LEASE: Duration = Duration::from_secs(3);
/// Timeout of a leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The components of a node, shared by the node's handle and the peer service.
pub(crate) struct NodeState {
    pub(crate) id: NodeId,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) peers: Arc<PeerPool>,
    pub(crate) identity: tokio::sync::Mutex<Identity>,
    pub(crate) raft: Raft,
    pub(crate) log: LogHandle,
    pub(crate) replica: Arc<Replica>,
    pub(crate) polls: Arc<PollService>,
    pub(crate) subscribers: Subscribers,
    pub(crate) index: Arc<WatchIndex>,
    pub(crate) leader: watch::Sender<Option<Leader>>,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) peer_space: Arc<PeerDiskSpace>,
    pub(crate) control: Arc<ControlConnections>,
    pub(crate) forwarder: Forwarder,
    /// Proposals for this node's Raft.
    pub(crate) proposal_queue: ProposalQueue,
    pub(crate) read_index: ReadIndex,
    pub(crate) query_handler: QueryHandlerSlot,
    pub(crate) instances: Arc<InstanceSync>,
    pub(crate) peer_statuses: PeerStatuses,
    pub(crate) alarms: Alarms,
    pub(crate) conflict: ConflictState,
    pub(crate) started: Instant,
    pub(crate) was_ready: AtomicBool,
    /// The number of entries that this node must apply before its state is valid. 0 if it started
    /// with a state, and `u64::MAX` until a leader reports its commit index.
    pub(crate) entries_needed: AtomicU64,
    pub(crate) handshakes: Handshakes,
    /// Held during a membership change.
    pub(crate) membership_lock: tokio::sync::Mutex<()>,
    /// Held while a snapshot is built.
    pub(crate) snapshot_lock: tokio::sync::Mutex<()>,
    /// The outgoing snapshot transfers. `snapshot_receiver` handles the incoming one.
    pub(crate) snapshot_transfers: Arc<SnapshotTransfers>,
    pub(crate) snapshot_receiver: Arc<SnapshotReceiver>,
    pub(crate) tasks: TaskTracker,
    pub(crate) stop: CancellationToken,
    /// The directory of backups that await download.
    pub(crate) backups: std::path::PathBuf,
    pub(crate) runtime: Mutex<Option<tokio::runtime::Runtime>>,
    /// The exclusive lock on the data directory.
    pub(crate) _lock: std::fs::File,
}

impl fmt::Debug for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id)
            .field("me", &self.local.member)
            .finish_non_exhaustive()
    }
}

impl NodeState {
    /// Returns the operating system or simulation that this node runs on.
    pub(crate) fn host(&self) -> &Host {
        &self.local.credentials.host
    }

    pub(crate) fn timing(&self) -> Timing {
        self.local.credentials.timing
    }

    /// Returns the term in which Raft considers this node the leader, with or without a quorum.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
    }

    /// Returns the number of entries applied, and the number known to be committed.
    fn progress(&self) -> (u64, u64) {
        let metrics = self.raft.data_metrics().borrow_watched().clone();
        let next = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
        let committed =
            metrics.local_committed.map(|id| id.index).max(self.leader_contact.committed());
        (next(metrics.last_applied.map(|id| id.index)), next(committed))
    }

    /// Returns whether the local state was the cluster's state at some point. False while a node
    /// that started empty catches up.
    pub(crate) fn has_state(&self) -> bool {
        let mut entries_needed = self.entries_needed.load(Ordering::Relaxed);
        if entries_needed == 0 {
            return true;
        }
        let (applied_count, committed) = self.progress();
        if entries_needed == u64::MAX && committed > 0 && self.leader.borrow().is_some() {
            entries_needed = committed;
            self.entries_needed.store(entries_needed, Ordering::Relaxed);
        }
        if applied_count < entries_needed {
            return false;
        }
        self.entries_needed.store(0, Ordering::Relaxed);
        true
    }

    pub(crate) fn is_ready(&self) -> bool {
        let (applied_count, committed) = self.progress();
        let lag = committed.saturating_sub(applied_count);
        // With a full or stalled disk, the lag only grows, so none is tolerated.
        let is_stuck = self.log.space() == SpaceLevel::Exhausted || self.log.busy_for() >= LEASE;
        let max_lag = if is_stuck { 0 } else { READY_LAG_ENTRIES };
        let has_leader = self.leader.borrow().is_some();
        let may_serve = self.conflict.may_serve() && !self.stop.is_cancelled();
        self.has_state() && lag <= max_lag && has_leader && self.has_majority() && may_serve
    }

    /// Returns whether a majority has recently acknowledged this leader. Always true on a
    /// non-leader and on the only voter. A leader without a majority must not act as one, whatever
    /// its Raft state.
    pub(crate) fn has_majority(&self) -> bool {
        let acknowledged = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        let Some(acknowledged) = acknowledged else { return true };
        acknowledged.elapsed() <= LEASE.max(self.timing().election_max)
            || self.peers.membership().voter_ids().count() == 1
    }

    /// Transfers leadership to the given voter, or to the best available one, and waits for a new
    /// leader. Does nothing if this node does not lead.
    pub(crate) async fn transfer_leadership(&self, to: Option<NodeId>) {
        let limit = self.peers.round_trips.extend(TRANSFER_TIMEOUT, 4);
        let target = tokio::time::timeout(limit, self.transfer_target(to)).await;
        let Ok(Some(target)) = target else { return };
        if self.raft.trigger().transfer_leader(target).await.is_err() {
            return;
        }
        self.await_successor().await;
    }

    /// Waits until another node leads, or until the transfer times out.
    pub(crate) async fn await_successor(&self) {
        let mut leaders = self.leader.subscribe();
        let moved = leaders.wait_for(|leader| leader.as_ref().is_some_and(|l| l.id != self.id));
        // The transfer request, the vote, and the new leader's connection and first entry.
        let limit = self.peers.round_trips.extend(TRANSFER_TIMEOUT, 4);
        if tokio::time::timeout(limit, moved).await.is_err() {
            tracing::warn!("leadership transfer timed out");
        }
    }
}
