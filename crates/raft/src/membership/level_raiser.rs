//! Raises the cluster's feature level without an operator. [`super::reconcile`] calls it.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::Command;
use tokio::time::Instant;

use super::current_leader::Leadership;
use super::feature_level::{MemberLevels, wait_until};
use super::handshake::Handshaker;
use super::handshake::state::Handshakes;
use crate::error::ProposeError;
use crate::node::base_parts::NodeContext;
use crate::node::identity_store::IdentityStore;
use crate::node::state_machine::Replica;
use crate::node::version::FLOOR_LEVEL;
use crate::peer::pool::PeerPool;
use crate::read::ConsistentReader;
use crate::write::propose::Proposer;

const RAISE_TIMEOUT: Duration = Duration::from_secs(5);

/// A failed write of a new feature level.
#[derive(Debug, thiserror::Error)]
#[error("cannot raise the feature level to {level}: {cause}")]
pub(super) struct RaiseError {
    level: u32,
    cause: ProposeError,
}

/// The component that proposes a higher feature level.
pub(crate) struct LevelRaiser {
    replica: Arc<Replica>,
    identity: Arc<IdentityStore>,
    peers: Arc<PeerPool>,
    leadership: Arc<Leadership>,
    handshakes: Arc<Handshakes>,
    handshaker: Arc<Handshaker>,
    proposer: Arc<Proposer>,
    reader: ConsistentReader,
}

impl LevelRaiser {
    pub(crate) fn new(
        context: &NodeContext,
        handshaker: &Arc<Handshaker>,
        proposer: &Arc<Proposer>,
        reader: ConsistentReader,
    ) -> Self {
        Self {
            replica: Arc::clone(&context.replica),
            identity: Arc::clone(&context.identity),
            peers: Arc::clone(&context.peers),
            leadership: Arc::clone(&context.leadership),
            handshakes: Arc::clone(&context.handshakes),
            handshaker: Arc::clone(handshaker),
            proposer: Arc::clone(proposer),
            reader,
        }
    }

    /// Returns whether the cluster awaits its first level. A small cluster of release 0.1 has no level
    /// either, but its data directories are older.
    fn is_new_cluster(&self) -> bool {
        self.replica.store.is_new_cluster() && self.identity.was_created_with_auth()
    }

    /// Returns whether stored data keeps the cluster below the floor. A new cluster does not count:
    /// only its leader may set the first level, because that also initializes access control.
    fn is_below_floor(&self) -> bool {
        !self.replica.has_floor_level() && !self.is_new_cluster()
    }

    /// Raises a cluster with old data to the floor. Every node does this, because a leader that runs
    /// 0.8.0 does not while a member holds the level or is down.
    pub(super) async fn raise_to_floor(&self) -> Result<(), RaiseError> {
        if !self.is_below_floor() || self.leadership.current().is_none() {
            return Ok(());
        }
        // The first handshakes find the members whose address has changed.
        self.handshakes.first_round_ended().await;
        // Catch up, so that neither a member nor the current level is overlooked.
        let barrier = self.reader.read_barrier(Instant::now() + RAISE_TIMEOUT).await;
        if barrier.is_err() || !self.is_below_floor() {
            return Ok(());
        }
        // Ask now, because a member may have started or stopped since the last handshake.
        let mut levels = MemberLevels::unknown(&self.peers);
        levels.query_missing(&self.handshaker).await;
        if levels.automatic_level(self.replica.feature_level()).is_none() {
            return Ok(());
        }
        self.propose(Command::RaiseLevel { level: FLOOR_LEVEL }, FLOOR_LEVEL).await
    }

    /// Sets the first level of a new cluster, or raises the level above the floor. Waits until
    /// `deadline` for this leader to apply its log.
    pub(super) async fn raise_as_leader(&self, deadline: Instant) -> Result<(), RaiseError> {
        // An existing cluster looks new to a leader that has not applied its log yet.
        let Some(term) = self.leadership.current().as_ref().map(|it| it.term) else {
            return Ok(());
        };
        let is_caught_up = || {
            let applied = self.replica.store.with_state(|state| state.header().applied);
            applied.is_some_and(|(applied_term, _)| applied_term >= term)
        };
        if self.replica.store.is_new_cluster() {
            wait_until(&self.replica, deadline, is_caught_up).await;
            if !is_caught_up() {
                return Ok(());
            }
        }
        let mut levels = MemberLevels::last_reported(&self.peers);
        if self.is_new_cluster() {
            quorate_core::failpoint::point("first-level");
            // Writes wait for the first level, so a member that has failed must not delay it. The
            // node that bootstrapped the cluster has every member's report, unless it restarted.
            levels.query_missing(&self.handshaker).await;
            let level = levels.lowest_reported();
            if level >= FLOOR_LEVEL {
                self.propose(Command::Bootstrap { level }, level).await?;
            }
        } else if self.replica.has_floor_level()
            && let Some(level) = levels.automatic_level(self.replica.feature_level())
        {
            self.propose(Command::RaiseLevel { level }, level).await?;
        }
        Ok(())
    }

    async fn propose(&self, command: Command, level: u32) -> Result<(), RaiseError> {
        let deadline = Instant::now() + RAISE_TIMEOUT;
        let proposed = self.proposer.propose_at_any_level(&command, deadline).await;
        proposed.map_err(|cause| RaiseError { level, cause })?;
        tracing::info!(level, "raised the feature level");
        Ok(())
    }
}
