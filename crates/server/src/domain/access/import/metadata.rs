//! Preserves the stored metadata of configurations that an archive import overwrites.

use quorate_raft::node::Node;

use crate::domain::config::PublishRequest;
use crate::domain::operation::query_snapshot::QuerySnapshot;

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

/// Keeps the type of each existing config for which the archive declares none. A type that only the
/// extension implies does not replace the stored one.
pub(crate) fn keep_stored_types(
    snapshot: &QuerySnapshot,
    requests: &mut [PublishRequest],
    declares_types: bool,
) {
    for request in requests.iter_mut().filter(|it| !declares_types || it.metadata.keeps_type) {
        let Some(stored) = snapshot.state.config(&request.key) else { continue };
        request.metadata.keeps_type = true;
        request.content_type = stored.content_type();
    }
}
