//! The operations of the public handle for held upgrades.

use quorate_core::command::Command;
use tokio::time::Instant;

use super::Node;
use super::version::FLOOR_LEVEL;
use crate::membership::feature_level::{MemberLevels, UpgradeError, UpgradeStatus};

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
        // The cluster reaches the floor by itself. If it cannot, the steps below name the cause.
        self.wait_for_level(FLOOR_LEVEL, deadline).await;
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
}
