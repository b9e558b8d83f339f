//! Decides whether this node has a valid state and is ready to serve.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::async_runtime::watch::WatchReceiver;
use quorate_core::time::Revision;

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

/// The readiness of this node.
pub(crate) struct Readiness {
    raft: Raft,
    fence: Arc<Fence>,
    log: LogHandle,
    leadership: Arc<Leadership>,
    conflict: Arc<ConflictState>,
    tasks: Arc<NodeTasks>,
    was_ready: AtomicBool,
    /// The `ready_without_leader` setting.
    tolerates_no_leader: bool,
    /// The number of log entries that this node must have applied before it serves its state. 0 if
    /// it started with data. Otherwise `u64::MAX` until a leader reports its commit index.
    entries_needed: AtomicU64,
}

impl Readiness {
    pub(crate) fn new(context: &NodeContext, tolerates_no_leader: bool) -> Self {
        let revision = context.replica.store.with_state(|state| state.header().revision);
        Self {
            raft: context.raft.clone(),
            fence: Arc::clone(&context.fence),
            log: context.log.clone(),
            leadership: Arc::clone(&context.leadership),
            conflict: Arc::clone(&context.conflict),
            tasks: Arc::clone(&context.tasks),
            was_ready: AtomicBool::new(false),
            tolerates_no_leader,
            entries_needed: AtomicU64::new(if revision == Revision::default() {
                u64::MAX
            } else {
                0
            }),
        }
    }

    /// Returns the number of entries applied, and the number known to be committed.
    fn progress(&self) -> (u64, u64) {
        let metrics = self.raft.data_metrics().borrow_watched().clone();
        let next = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
        let committed =
            metrics.local_committed.map(|id| id.index).max(self.leadership.contact().committed());
        (next(metrics.last_applied.map(|id| id.index)), next(committed))
    }

    /// Returns whether the local state can be served: it may be stale, but is one that the cluster
    /// really had. False while a node that started empty catches up.
    pub(crate) fn has_state(&self) -> bool {
        let mut entries_needed = self.entries_needed.load(Ordering::Relaxed);
        if entries_needed == 0 {
            return true;
        }
        let (applied_count, committed) = self.progress();
        if entries_needed == u64::MAX && committed > 0 && self.leadership.current().is_some() {
            entries_needed = committed;
            self.entries_needed.store(entries_needed, Ordering::Relaxed);
        }
        if applied_count < entries_needed {
            return false;
        }
        self.entries_needed.store(0, Ordering::Relaxed);
        true
    }

    /// Returns whether this node knows a leader, is nearly caught up, and may serve its data.
    pub(crate) fn is_ready(&self) -> bool {
        let (applied_count, committed) = self.progress();
        let lag = committed.saturating_sub(applied_count);
        // A node with a full or stalled disk can only fall further behind, so it is ready only if
        // it has applied every committed entry.
        let is_stuck = self.log.space() == SpaceLevel::Exhausted || self.log.busy_for() >= LEASE;
        let max_lag = if is_stuck { 0 } else { READY_LAG_ENTRIES };
        let has_leader = self.leadership.current().is_some();
        let may_serve =
            self.conflict.may_serve() && self.fence.may_serve() && !self.tasks.is_stopping();
        self.has_state()
            && lag <= max_lag
            && has_leader
            && self.leadership.has_majority()
            && may_serve
    }

    /// Returns the `ready_without_leader` setting.
    pub(super) const fn tolerates_no_leader(&self) -> bool {
        self.tolerates_no_leader
    }

    /// Returns whether this node has no leader, and is configured to serve its state regardless.
    pub(super) fn is_ready_without_leader(&self) -> bool {
        if !self.tolerates_no_leader {
            return false;
        }
        let has_leader = self.leadership.current().is_some();
        // A starting node first waits for a leader, so that it does not serve old data while the
        // cluster is healthy.
        let has_waited =
            self.was_ready.load(Ordering::Relaxed) || self.leadership.contact_age() >= LEASE;
        !(has_leader && self.leadership.has_majority())
            && has_waited
            && self.has_state()
            && self.conflict.may_serve()
            && self.fence.may_serve()
            && !self.tasks.is_stopping()
    }

    /// Records that this node has been ready.
    pub(super) fn mark_started(&self) {
        self.was_ready.store(true, Ordering::Relaxed);
    }

    /// Returns whether this node has been ready since it started, and may still serve its data.
    pub(super) fn has_started(&self) -> bool {
        self.was_ready.load(Ordering::Relaxed)
            && self.conflict.may_serve()
            && self.fence.may_serve()
    }
}
