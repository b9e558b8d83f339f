//! The operations of the public handle for encryption at rest.

use quorate_core::encryption::{KeyFingerprint, KeyId, Keys};
use quorate_core::time::Revision;
use tokio::time::Instant;

use super::Node;
use crate::encryption::rotation::{MemberKeys, RotationError};

impl Node {
    /// Returns this node's encryption keys.
    #[must_use]
    pub fn keys(&self) -> Keys {
        self.inner.context.replica.keyring.keys()
    }

    /// Returns the cluster's active encryption key, or `None` if encryption at rest is off.
    #[must_use]
    pub fn active_key(&self) -> Option<KeyFingerprint> {
        self.inner.rotator.active_key()
    }

    /// Queries every member for its keys and the state of its files.
    pub async fn member_keys(&self) -> Vec<MemberKeys> {
        self.inner.rotator.member_keys().await
    }

    /// Makes the key with this ID the active one, and returns the revision of the change. Call
    /// [`Self::read_barrier`] first, so that no member is overlooked.
    ///
    /// # Errors
    /// [`RotationError`] if a member lacks the key or does not respond, or the write fails.
    pub async fn rotate_key(
        &self,
        id: &KeyId,
        deadline: Instant,
    ) -> Result<Revision, RotationError> {
        self.inner.rotator.rotate(id, deadline).await
    }
}
