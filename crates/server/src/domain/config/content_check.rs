//! The checks that the content of every publish must pass, whatever its protocol or route.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorate_core::key::GroupKey;
use quorate_raft::node::Node;

use super::masking::{CIPHER_PREFIX, write_check};
use super::validation;
use super::validation::PublishedType;
use crate::domain::config::registry_check;
use crate::domain::operation::error::OperationError;
use crate::platform::clock;

/// Checks that content is neither a masked view nor an invalid registry document, and validates it
/// unless its client encrypted it.
///
/// # Errors
/// [`OperationError::Invalid`] with the reason.
pub(super) async fn check(
    node: &Node,
    key: &GroupKey,
    kind: PublishedType,
    content: &Bytes,
    encrypted_data_key: &str,
) -> Result<(), OperationError> {
    write_check::check(node, key, content).await?;
    registry_check::check(node, key, content).await?;
    if write_check::is_client_encrypted(key, encrypted_data_key) {
        return Ok(());
    }
    static LOGGED: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];
    let [unencrypted, unchecked] = &LOGGED;
    if key.data_id().starts_with(CIPHER_PREFIX)
        && node.active_key().is_none()
        && is_due(unencrypted)
    {
        tracing::warn!(
            %key,
            "cipher- config has no encryptedDataKey and is stored unencrypted; use an encryption \
             plugin in the client, or enable encryption at rest"
        );
    }
    if kind.skips_check(key) && validation::applies_to(node, key) && is_due(unchecked) {
        tracing::warn!(%key, "publish has the type text, which skips the namespace's syntax check");
    }
    validation::check(node, key, kind, content).await
}

/// Returns true once a minute, so that a publish loop does not fill the log.
fn is_due(last_minute: &AtomicU64) -> bool {
    let minute = clock::unix_ms() / 60_000;
    last_minute.swap(minute, Ordering::Relaxed) != minute
}
