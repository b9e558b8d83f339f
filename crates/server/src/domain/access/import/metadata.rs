//! Preserves the stored metadata of configurations that an archive import overwrites.

use quorate_raft::node::Node;

use crate::domain::config::PublishRequest;

/// Copies the stored metadata into the fields that an imported archive leaves empty. Otherwise,
/// publishing the import would erase those fields.
///
/// The encrypted data key is not kept, since it belongs to the content that is replaced.
pub(crate) fn keep_stored_metadata(node: &Node, requests: &mut [PublishRequest]) {
    for request in requests {
        let Some(stored) = node.store().config(&request.key).0 else { continue };
        let stored = stored.detail();
        let new = &mut request.metadata;
        for (field, stored) in [
            (&mut new.description, stored.description),
            (&mut new.used_for, stored.used_for),
            (&mut new.effect, stored.effect),
            (&mut new.schema, stored.schema),
        ] {
            if field.is_empty() {
                *field = stored;
            }
        }
    }
}
