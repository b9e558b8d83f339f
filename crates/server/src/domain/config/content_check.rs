//! The checks that the content of every publish must pass, whatever its protocol or route.

use bytes::Bytes;
use quorate_core::content::ContentType;
use quorate_core::key::GroupKey;
use quorate_raft::node::Node;

use super::masking::write_check;
use super::validation;
use crate::domain::error::OperationError;

/// Checks that content is not a masked view, and validates it unless its client encrypted it.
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
    if write_check::is_client_encrypted(key, encrypted_data_key) {
        return Ok(());
    }
    validation::check(node, key, kind, content).await
}
