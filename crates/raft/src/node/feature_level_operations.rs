//! The operations of the public handle for a cluster's first feature level and for held upgrades.

use quorate_core::command::Command;
use tokio::time::Instant;

use super::Node;
use super::base_parts::NodeContext;
use crate::error::ProposeError;
use crate::membership::feature_level::{
    MemberLevels, UpgradeError, UpgradeStatus, wait_for_history,
};

impl Node {
    /// Returns the feature level that the cluster could have, and the members that hold it back.
    #[must_use]
    pub fn upgrade_status(&self) -> UpgradeStatus {
        MemberLevels::last_reported(&self.inner.context.peers).status(self.feature_level())
    }

    /// Raises the feature level to the one that all members support, even if members hold it.
    /// Returns the new level, or `None` if the cluster already has it.
    ///
    /// # Errors
    /// [`UpgradeError`] if a member is not upgraded or does not respond, or there is no quorum.
    pub async fn finish_upgrade(&self, deadline: Instant) -> Result<Option<u32>, UpgradeError> {
        // Only the leader may set the first level, because that also initializes access control.
        self.wait_for_first_level(deadline).await?;
        // Catch up, so that no member is overlooked.
        self.read_barrier(deadline).await?;
        // Ask again, because a member may have been rolled back since its last report.
        let mut levels = MemberLevels::unknown(&self.inner.context.peers);
        levels.query_missing(&self.inner.handshaker).await;
        let Some(level) = levels.final_level(self.feature_level())? else { return Ok(None) };
        self.propose(Command::RaiseLevel { level }, deadline).await?;
        tracing::info!(level, "raised the feature level");
        Ok(Some(level))
    }

    /// Delays a write to a new cluster until that cluster records history.
    pub(super) async fn wait_for_first_level(&self, deadline: Instant) -> Result<(), ProposeError> {
        let NodeContext { peers, replica, identity, log, tasks, .. } = &self.inner.context;
        if !replica.store.is_new_cluster() {
            return Ok(());
        }
        let wait = async {
            // A small cluster of release 0.1 has no level either, but its directories are older.
            if !identity.was_created_with_auth() || wait_for_history(peers, replica, deadline).await
            {
                Ok(())
            } else if log.has_space_for(1) {
                Err(ProposeError::NoLeader)
            } else {
                Err(log.exhausted_resource().into())
            }
        };
        // Box the rare path, so that it does not enlarge the future of every write.
        Box::pin(tasks.run_until_stopped(wait)).await.ok_or(ProposeError::Stopped)?
    }
}
