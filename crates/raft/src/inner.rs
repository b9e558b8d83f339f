//! The parts of a node, and what can be said only with several of them at hand. What they do together is in
//! the files of their subjects, such as [`crate::propose`]; no part knows of the whole.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::Instant as _;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use quorate_core::poll::PollService;
use quorate_core::subscribe::Subscribers;
use quorate_core::watch::WatchIndex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::ask::Answers;
use crate::forward::Forwarder;
use crate::host::Host;
use crate::identity::Identity;
use crate::instances::Instances;
use crate::leader::{Called, Leader};
use crate::log::{LogHandle, Space};
use crate::machine::{Raft, Replica};
use crate::membership::{Decision, Hearing, Introductions, Myself};
use crate::offer::Offers;
use crate::peer::control::Control;
use crate::peer::snapshot::receiver::Receiver;
use crate::peer::snapshot::underway::Underway;
use crate::peers::Peers;
use crate::problem::Problems;
use crate::read_index::ReadIndex;
use crate::spaces::Spaces;
use crate::timing::Timing;
use crate::types::{LogIndex, NodeId};

/// Entries that a ready node may be behind what it knows to be committed.
const READY_LAG_ENTRIES: u64 = 1000;
/// A leader that no majority has answered for so long is not ready.
const LEASE: Duration = Duration::from_secs(3);
/// Longest that handing leadership over may take.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(2);

/// The parts of a node. Peers' calls and the node's handle share it.
pub(crate) struct Inner {
    pub(crate) id: NodeId,
    pub(crate) myself: Arc<Myself>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) identity: tokio::sync::Mutex<Identity>,
    pub(crate) raft: Raft,
    pub(crate) log: LogHandle,
    pub(crate) applied: Arc<Replica>,
    pub(crate) polls: Arc<PollService>,
    pub(crate) subscribers: Subscribers,
    pub(crate) index: Arc<WatchIndex>,
    pub(crate) leader: watch::Sender<Option<Leader>>,
    pub(crate) called: Arc<Called>,
    pub(crate) spaces: Arc<Spaces>,
    pub(crate) control: Arc<Control>,
    pub(crate) forwarder: Forwarder,
    /// Proposals for this node's Raft.
    pub(crate) offers: Offers,
    pub(crate) read_index: ReadIndex,
    pub(crate) answers: Answers,
    pub(crate) instances: Arc<Instances>,
    pub(crate) hearing: Hearing,
    pub(crate) problems: Problems,
    pub(crate) decision: Decision,
    pub(crate) started: Instant,
    pub(crate) was_ready: AtomicBool,
    /// How many entries this node has to apply before it knows what there is. 0 for one that began with a state;
    /// `u64::MAX` until a leader has told.
    pub(crate) missing: AtomicU64,
    pub(crate) introductions: Introductions,
    /// Taken by whoever changes the members.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Taken by whoever builds a snapshot.
    pub(crate) snapshotting: tokio::sync::Mutex<()>,
    /// Snapshots that are sent, and the one that is received.
    pub(crate) underway: Arc<Underway>,
    pub(crate) receiver: Arc<Receiver>,
    pub(crate) tasks: TaskTracker,
    pub(crate) stop: CancellationToken,
    /// Where backups are kept that are being fetched.
    pub(crate) backups: std::path::PathBuf,
    pub(crate) runtime: Mutex<Option<tokio::runtime::Runtime>>,
    /// Keeps the data directory to this process.
    pub(crate) _lock: std::fs::File,
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id)
            .field("me", &self.myself.me)
            .finish_non_exhaustive()
    }
}

impl Inner {
    /// What this node stands on.
    pub(crate) fn host(&self) -> &Host {
        &self.myself.credentials.host
    }

    pub(crate) fn timing(&self) -> Timing {
        self.myself.credentials.timing
    }

    /// Returns the term in which Raft considers this node the leader, with or without a quorum.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
    }

    /// How many entries are applied here, and how many are known to be committed.
    fn progress(&self) -> (u64, u64) {
        let metrics = self.raft.data_metrics().borrow_watched().clone();
        let next = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
        let committed = metrics.local_committed.map(|id| id.index).max(self.called.committed());
        (next(metrics.last_applied.map(|id| id.index)), next(committed))
    }

    /// Whether what is here was the cluster's state once.
    pub(crate) fn has_state(&self) -> bool {
        let mut missing = self.missing.load(Ordering::Relaxed);
        if missing == 0 {
            return true;
        }
        let (applied, committed) = self.progress();
        if missing == u64::MAX && committed > 0 && self.leader.borrow().is_some() {
            missing = committed;
            self.missing.store(missing, Ordering::Relaxed);
        }
        if applied < missing {
            return false;
        }
        self.missing.store(0, Ordering::Relaxed);
        true
    }

    pub(crate) fn is_ready(&self) -> bool {
        let (applied, committed) = self.progress();
        let lag = committed.saturating_sub(applied);
        // A disk that takes nothing keeps this node behind for as long as the others go on.
        let is_stuck = self.log.space() == Space::Spent || self.log.busy_for() >= LEASE;
        let most = if is_stuck { 0 } else { READY_LAG_ENTRIES };
        let has_leader = self.leader.borrow().is_some();
        let may_serve = self.decision.may_serve() && !self.stop.is_cancelled();
        self.has_state() && lag <= most && has_leader && self.has_majority() && may_serve
    }

    /// Whether a majority has answered this leader lately; true for whoever does not lead, and for
    /// the only voter. A leader without its majority is none, whatever it still calls itself.
    pub(crate) fn has_majority(&self) -> bool {
        let acknowledged = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        let Some(acknowledged) = acknowledged else { return true };
        acknowledged.elapsed() <= LEASE.max(self.timing().election_max)
            || self.peers.membership().voter_ids().count() == 1
    }

    /// Transfers leadership to the given voter, or to the best available one, and waits for a new
    /// leader. Does nothing if this node does not lead.
    pub(crate) async fn hand_over_leadership(&self, to: Option<NodeId>) {
        let limit = self.peers.round_trips.extend(HAND_OVER_LIMIT, 4);
        let target = tokio::time::timeout(limit, self.transfer_target(to)).await;
        let Ok(Some(target)) = target else { return };
        if self.raft.trigger().transfer_leader(target).await.is_err() {
            return;
        }
        self.await_successor().await;
    }

    /// Waits until another node leads, for so long as that may take.
    pub(crate) async fn await_successor(&self) {
        let mut leaders = self.leader.subscribe();
        let moved = leaders.wait_for(|leader| leader.as_ref().is_some_and(|l| l.id != self.id));
        // The transfer request, the vote, and the new leader's connection and first entry.
        let limit = self.peers.round_trips.extend(HAND_OVER_LIMIT, 4);
        if tokio::time::timeout(limit, moved).await.is_err() {
            tracing::warn!("leadership transfer timed out");
        }
    }
}
