//! The queries of [`Node`] that tell the protocol servers whether to serve clients.

use std::time::Duration;

use super::Node;
use super::assembly::NodeState;
use super::readiness::Staleness;

impl Node {
    /// Returns whether this node is ready: it knows a leader, is nearly caught up, and has synced
    /// the ephemeral instances. With `ready_without_leader`, a node stays ready without a leader and
    /// while it catches up. Cheap enough for readiness probes.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let NodeState { readiness, instances, .. } = &*self.inner;
        // With the other nodes down, the sync cannot finish, and the cached instances must do.
        let has_instances = instances.is_synced()
            || readiness.tolerates_no_leader() && instances.is_settled() && instances.is_current();
        let is_ready = readiness.is_ready_for_clients() && has_instances;
        if is_ready {
            self.inner.readiness.mark_started();
        }
        is_ready
    }

    /// Returns whether the local state can be served: it may be stale, but is one that the cluster
    /// really had. A node that started empty must catch up first, or it would report existing data
    /// as missing.
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.inner.readiness.has_state()
    }

    /// Returns whether this node serves reads, on every protocol. It starts to when it is first
    /// ready or, without a leader, when it has fallen back to its last state and cached instances.
    #[must_use]
    pub fn has_started(&self) -> bool {
        let NodeState { readiness, instances, .. } = &*self.inner;
        if readiness.has_started() || self.is_ready() {
            return true;
        }
        if readiness.has_caught_up() && instances.is_settled() && !readiness.has_leader() {
            readiness.mark_started();
        }
        readiness.has_started()
    }

    /// Returns whether this node's log awaits repair, or its state differs from the cluster's.
    #[must_use]
    pub fn is_fenced(&self) -> bool {
        !self.inner.context.fence.may_serve()
    }

    /// Returns the reason why clients should use another node, if there is one. Cheap enough for
    /// every request.
    #[must_use]
    pub fn staleness(&self) -> Option<Staleness> {
        self.inner.readiness.staleness()
    }

    /// Returns the time since this node started to serve or was last stale, if it is ready.
    #[must_use]
    pub fn serving_for(&self) -> Option<Duration> {
        self.is_ready().then(|| self.inner.readiness.serving_for())
    }

    /// Returns whether a heartbeat that this node records may not reach the majority. A node that is
    /// cut off becomes stale only after two heartbeat intervals, and the owner allows for one.
    #[must_use]
    pub fn may_lose_heartbeats(&self) -> bool {
        let NodeState { readiness, instances, .. } = &*self.inner;
        self.staleness().is_some()
            || !readiness.tolerates_no_leader() && instances.has_majority_timed_out()
    }
}
