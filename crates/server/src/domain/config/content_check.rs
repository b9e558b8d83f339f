//! The checks that the content of every publish must pass, whatever its protocol or route.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorate_core::content::ContentType;
use quorate_core::key::GroupKey;
use quorate_raft::node::Node;

use super::masking::{CIPHER_PREFIX, write_check};
use super::{registry_check, validation};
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
    kind: ContentType,
    content: &Bytes,
    encrypted_data_key: &str,
) -> Result<(), OperationError> {
    write_check::check(node, key, content).await?;
    registry_check::check(node, key, content).await?;
    if write_check::is_client_encrypted(key, encrypted_data_key) {
        return Ok(());
    }
    if key.data_id().starts_with(CIPHER_PREFIX) && node.active_key().is_none() {
        warn_unencrypted(key);
    }
    validation::check(node, key, kind, content).await
}

/// Logs, at most once a minute, that a config whose name promises encryption is stored in plaintext.
fn warn_unencrypted(key: &GroupKey) {
    static LAST_MINUTE: AtomicU64 = AtomicU64::new(0);
    let minute = clock::unix_ms() / 60_000;
    if LAST_MINUTE.swap(minute, Ordering::Relaxed) != minute {
        tracing::warn!(
            %key,
            "cipher- config has no encryptedDataKey and is stored unencrypted; use an encryption \
             plugin in the client, or enable encryption at rest"
        );
    }
}
