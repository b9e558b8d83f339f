//! Decides whether this node has a valid state and is ready to serve.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::base_parts::NodeContext;
use super::state_machine::Raft;
use super::tasks::NodeTasks;
use crate::integrity::fence::Fence;
use crate::log::{LogHandle, SpaceLevel};
use crate::membership::conflict::state::ConflictState;
use crate::membership::current_leader::{LEASE, Leadership};
use crate::types::LogIndex;

/// Maximum number of committed entries that a ready node may have left to apply.
const READY_LAG_ENTRIES: u64 = 1000;

/// The reason why clients should use another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Staleness {
    /// A majority of the voters is unreachable. It may be down, or may be committing writes.
    Isolated,
    /// Another node is ready, while this one has no leader or cannot connect to it.
    Leaderless,
    /// A ready node has newer data, and this one does not keep up. It rejects reads of configs.
    Behind,
    /// This node's data must not be served at all.
    Invalid,
}

/// The possible results of a check by [`super::staleness`].
const CHECK_RESULTS: [Option<Staleness>; 4] =
    [None, Some(Staleness::Isolated), Some(Staleness::Leaderless), Some(Staleness::Behind)];

/// The readiness of this node.
pub(crate) struct Readiness {
    raft: Raft,
    fence: Arc<Fence>,
    log: LogHandle,
    leadership: Arc<Leadership>,
    conflict: Arc<ConflictState>,
    tasks: Arc<NodeTasks>,
    has_started: AtomicBool,
    /// The `ready_without_leader` setting.
    tolerates_no_leader: bool,
    has_state: AtomicBool,
    /// Whether the catch-up after this start has ended. See [`super::catch_up`].
    has_caught_up: AtomicBool,
    /// An index into `CHECK_RESULTS`, which every request reads.
    check_result: AtomicUsize,
    /// Whether the last check found this node isolated or behind, even if its clients may stay.
    may_miss_writes: AtomicBool,
    /// The time at which this node started to serve, or was last stale.
    serving_since: Mutex<Instant>,
}

impl Readiness {
    pub(crate) fn new(context: &NodeContext, tolerates_no_leader: bool) -> Self {
        Self {
            raft: context.raft.clone(),
            fence: Arc::clone(&context.fence),
            log: context.log.clone(),
            leadership: Arc::clone(&context.leadership),
            conflict: Arc::clone(&context.conflict),
            tasks: Arc::clone(&context.tasks),
            has_started: AtomicBool::new(false),
            tolerates_no_leader,
            has_state: AtomicBool::new(false),
            has_caught_up: AtomicBool::new(false),
            check_result: AtomicUsize::new(0),
            may_miss_writes: AtomicBool::new(false),
            serving_since: Mutex::new(Instant::now()),
        }
    }

    /// Returns whether the local state can be served: it may be stale, but is one that the cluster
    /// really had. False while a node that started empty catches up.
    pub(crate) fn has_state(&self) -> bool {
        self.has_state.load(Ordering::Relaxed)
    }

    pub(super) fn mark_state_complete(&self) {
        self.has_state.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }

    pub(super) fn mark_caught_up(&self) {
        self.mark_state_complete();
        self.has_caught_up.store(true, Ordering::Release);
    }

    /// Returns whether clients may access this node's data. If not, the node fails readiness,
    /// rejects data requests and disconnects its clients.
    pub(super) fn may_serve(&self) -> bool {
        self.conflict.may_serve() && self.fence.may_serve()
    }

    /// Returns whether this node knows a leader. A leader without a majority does not count itself.
    pub(super) fn has_leader(&self) -> bool {
        let is_known = self.leadership.current().is_some();
        is_known && self.leadership.has_majority()
    }

    pub(super) fn is_leader(&self) -> bool {
        self.leadership.is_leader()
    }

    /// Returns the number of entries that are known to be committed, but are not applied.
    pub(super) fn lag(&self) -> u64 {
        let metrics = self.raft.data_metrics().borrow_watched().clone();
        let next = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
        let committed =
            metrics.local_committed.map(|id| id.index).max(self.leadership.contact().committed());
        next(committed).saturating_sub(next(metrics.last_applied.map(|id| id.index)))
    }

    /// Returns whether the disk is full or stalled, so that this node can only fall further behind.
    fn is_stuck(&self) -> bool {
        self.log.space() == SpaceLevel::Exhausted || self.log.busy_for() >= LEASE
    }

    /// Returns whether this node has applied the committed entries, or is about to.
    pub(super) fn keeps_up(&self) -> bool {
        self.lag() <= if self.is_stuck() { 0 } else { READY_LAG_ENTRIES }
    }

    /// Returns whether this node knows a leader, is nearly caught up, and may serve its data.
    pub(crate) fn is_ready(&self) -> bool {
        let may_serve = self.may_serve() && !self.tasks.is_stopping();
        self.has_state() && self.keeps_up() && self.has_leader() && may_serve
    }

    /// Returns the `ready_without_leader` setting.
    pub(super) const fn tolerates_no_leader(&self) -> bool {
        self.tolerates_no_leader
    }

    /// Returns whether the replicated state is fit for new clients.
    pub(super) fn is_ready_for_clients(&self) -> bool {
        let is_excused = self.tolerates_no_leader
            && !(self.has_leader() && self.is_stuck())
            && !self.tasks.is_stopping();
        self.has_caught_up() && self.staleness().is_none() && (self.is_ready() || is_excused)
    }

    pub(super) fn staleness(&self) -> Option<Staleness> {
        if !self.may_serve() {
            return Some(Staleness::Invalid);
        }
        *CHECK_RESULTS.get(self.check_result.load(Ordering::Relaxed))?
    }

    pub(super) fn may_miss_writes(&self) -> bool {
        self.may_miss_writes.load(Ordering::Relaxed)
    }

    /// Publishes the result of a check by [`super::staleness`]. With `ready_without_leader`, clients
    /// stay unless this node's disk keeps it from catching up.
    pub(super) fn set_staleness(&self, staleness: Option<Staleness>) {
        let may_miss_writes = matches!(staleness, Some(Staleness::Isolated | Staleness::Behind));
        self.may_miss_writes.store(may_miss_writes, Ordering::Relaxed);
        let staleness = staleness
            .filter(|it| !self.tolerates_no_leader || *it == Staleness::Behind && self.is_stuck());
        let before = self.staleness();
        let result = CHECK_RESULTS.iter().position(|it| *it == staleness);
        self.check_result.store(result.unwrap_or_default(), Ordering::Relaxed);
        if before.is_some() {
            *self.serving_since.lock() = Instant::now();
        }
        match self.staleness() {
            now if now == before => {}
            Some(reason) => tracing::warn!(?reason, "node is stale; moving clients to other nodes"),
            None => tracing::info!("node is no longer stale"),
        }
    }

    pub(super) fn serving_for(&self) -> Duration {
        self.serving_since.lock().elapsed()
    }

    /// Records that this node serves clients from now on.
    pub(super) fn mark_started(&self) {
        if !self.has_started.swap(true, Ordering::Relaxed) {
            *self.serving_since.lock() = Instant::now();
        }
    }

    /// Returns whether this node has started to serve clients, and may still serve its data.
    pub(super) fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Relaxed) && self.may_serve()
    }
}
