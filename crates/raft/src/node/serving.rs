//! The queries of [`Node`] that tell the protocol servers whether to serve clients.

use std::time::Duration;

use tokio::time::Instant;

use super::Node;
use super::assembly::NodeState;
use super::readiness::Staleness;
use crate::error::ReadError;

impl Node {
    /// Returns whether this node is ready: it knows a leader, is nearly caught up, and has its peers'
    /// ephemeral instances, unless no other node is ready. With `ready_without_leader`, a node stays
    /// ready without a leader and while it catches up. Cheap enough for readiness probes.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let NodeState { readiness, instances, .. } = &*self.inner;
        let wait = instances.wait.status();
        // With the other nodes down, the wait cannot end, and the cached instances must do.
        let is_excused = wait.is_needed || readiness.tolerates_no_leader() && wait.has_served;
        let has_instances = (wait.is_idle || is_excused) && instances.is_current();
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

    /// Returns whether this node serves clients, on every protocol. It starts to when it has caught up
    /// or, without a leader, has fallen back to its last state. Reads of instances also need
    /// [`Node::has_instance_lists`].
    #[must_use]
    pub fn has_started(&self) -> bool {
        let readiness = &self.inner.readiness;
        if readiness.has_started() {
            return true;
        }
        if readiness.is_ready_for_clients() || readiness.has_caught_up() && !readiness.has_leader()
        {
            readiness.mark_started();
        }
        readiness.has_started()
    }

    /// Returns whether this node serves instance lists. After its start or an isolation, it does not
    /// while it waits for its peers' instances. Cheap enough for every request.
    #[must_use]
    pub fn has_instance_lists(&self) -> bool {
        self.inner.instances.wait.status().has_lists
    }

    /// Waits until [`Node::has_instance_lists`], however long that takes.
    pub async fn instance_lists_served(&self) {
        self.inner.instances.wait.until_served().await;
    }

    /// Holds a request that depends on the instance lists for a moment, if they are incomplete.
    ///
    /// # Errors
    /// [`ReadError::IncompleteLists`] if they still are.
    pub async fn require_instance_lists(&self, deadline: Instant) -> Result<(), ReadError> {
        self.inner.instances.wait_for_lists(deadline).await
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
