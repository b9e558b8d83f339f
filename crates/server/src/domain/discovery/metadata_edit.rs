//! Edits the metadata of several instances of a service.

use quorate_core::naming::{InstanceAddress, Metadata, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::InstanceLocation;
use super::instances::{update_override, wait_for_registrations};
use crate::auth::{Allowed, Write};
use crate::domain::operation::naming_error::NamingError;
use crate::domain::service_records::{self, InstanceOverride, snapshot};

/// The kind of a batch metadata change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MetadataEdit {
    /// Add or replace keys, up to this total length.
    Put { max: usize },
    /// Remove keys from the override.
    Remove,
}

/// Updates the override metadata of the named instances, or of all if `named` is empty. Each keeps
/// its weight and enabled state. Returns the affected addresses and whether the instances are
/// ephemeral.
pub(crate) async fn edit_metadata(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    named: &[InstanceAddress],
    edit: MetadataEdit,
    metadata: &Metadata,
    deadline: Instant,
) -> Result<(Vec<InstanceAddress>, bool), NamingError> {
    // Catch up even if every named instance is known. One may have just registered another weight,
    // which an override with the old weight would hide.
    wait_for_registrations(node, deadline).await?;
    let service = snapshot(node, key);
    let all = service
        .instances
        .iter()
        .map(|it| (it.instance_address(), InstanceOverride::neutral_for(it)));
    let selected: Vec<_> = all.filter(|it| named.is_empty() || named.contains(&it.0)).collect();
    if let MetadataEdit::Put { max } = edit {
        let state = node.store().snapshot();
        for (InstanceAddress { ip, port, cluster }, _) in &selected {
            let stored = service_records::instance_override(
                &state,
                &service_records::override_key(key, ip, *port, cluster),
            );
            let before = stored.map(|it| it.value).unwrap_or_default();
            before.check_growth(&before.metadata.with(metadata), max)?;
        }
    }
    for (InstanceAddress { ip, port, cluster }, initial) in &selected {
        let change = |before: InstanceOverride| InstanceOverride {
            metadata: match edit {
                MetadataEdit::Put { .. } => before.metadata.with(metadata),
                MetadataEdit::Remove => before.metadata.without(metadata),
            },
            ..before
        };
        let address = InstanceLocation { ip, port: *port, cluster };
        update_override(node, key, address, initial, None, deadline, change).await?;
    }
    Ok((selected.into_iter().map(|(address, _)| address).collect(), service.is_ephemeral))
}
