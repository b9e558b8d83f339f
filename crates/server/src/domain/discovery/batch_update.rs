//! Atomically updates the overrides (attributes set by an operator) of several instances in one
//! service.

use quorate_core::naming::{ChangeCause, Instance, InstanceAddress, Metadata, ServiceKey};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant as Moment;

use super::draining;
use super::instances::wait_for_registrations;
use crate::auth::{Allowed, Write};
use crate::domain::operation::error::Subject;
use crate::domain::operation::naming_error::{NamingCode, NamingError};
use crate::domain::operation::propose::update_kv;
use crate::domain::service_records::{self, InstanceOverride};

/// A change to instance overrides. Fields that are not set stay unchanged.
#[derive(Debug, Clone, Default)]
pub(crate) struct InstanceUpdate {
    pub(crate) weight: Option<f64>,
    pub(crate) enabled: Option<bool>,
    /// Metadata to set on top of the instance's own.
    pub(crate) put: Metadata,
    /// The keys to remove from the override's metadata. The values are ignored.
    pub(crate) removed: Metadata,
}

impl InstanceUpdate {
    fn apply_to(&self, before: &InstanceOverride) -> InstanceOverride {
        InstanceOverride {
            weight: self.weight.unwrap_or(before.weight),
            metadata: before.metadata.with(&self.put).without(&self.removed),
            ..*before
        }
    }
}

/// Returns the instances at these addresses, or an error if one is missing.
fn find(
    node: &Node,
    key: &ServiceKey,
    addresses: &[InstanceAddress],
) -> Result<Vec<Instance>, NamingError> {
    let existing = service_records::snapshot(node, key).instances;
    let find = |address: &InstanceAddress| {
        let found = existing.iter().find(|it| it.instance_address() == *address).cloned();
        let InstanceAddress { ip, port, cluster } = address;
        let absent = || {
            format!(
                "instance {ip}:{port} not found in cluster {cluster} of service {}",
                key.grouped_name()
            )
        };
        found.ok_or_else(|| NamingError::not_found(NamingCode::NoInstance, absent()))
    };
    addresses.iter().map(find).collect()
}

/// Updates the overrides of existing instances, and returns the revision of the write.
pub(crate) async fn change(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    addresses: &[InstanceAddress],
    change: &InstanceUpdate,
    max_metadata: usize,
    deadline: Moment,
) -> Result<Revision, NamingError> {
    if find(node, key, addresses).is_err() {
        // The instances may have just been registered on another node, so catch up and look again.
        wait_for_registrations(node, deadline).await?;
    }
    let instances = find(node, key, addresses)?;
    let subject = Subject::Service(ServiceKey::clone(key));
    let self_enabled = draining::self_enabled(node, key);
    let apply = |before: InstanceOverride| {
        let after = change.apply_to(&before);
        before.check_growth(&after.metadata, max_metadata).map(|()| after)
    };
    let changed = update_kv(node, subject, deadline, |state| {
        let mut writes = Vec::new();
        let mut effects = Vec::new();
        for it in &instances {
            let kv_key = draining::override_key(key, it);
            let address = it.instance_address();
            let initial = InstanceOverride::neutral_for(it);
            let own = self_enabled.contains(&address);
            let (edit, effect) =
                draining::edit_override(state, kv_key, &initial, own, change.enabled, apply)?;
            writes.extend(edit);
            effects.extend(effect.map(|effect| (address, effect)));
        }
        Ok::<_, NamingError>((writes, effects))
    });
    let (effects, revision) = changed.await?;
    for (address, effect) in effects {
        node.naming().record_change(key, address, effect, ChangeCause::Operator);
    }
    Ok(revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn update_keeps_unset_fields() {
        let metadata = |texts: &[(&str, &str)]| texts.iter().copied().collect::<Metadata>();
        let before = InstanceOverride {
            enabled: false,
            weight: 5.0,
            metadata: metadata(&[("a", "1"), ("b", "2")]),
            yields: true,
        };
        assert_eq!(InstanceUpdate::default().apply_to(&before), before);
        let change = InstanceUpdate {
            weight: Some(0.5),
            enabled: None,
            put: metadata(&[("a", "3")]),
            removed: metadata(&[("b", "")]),
        };
        let after = InstanceOverride { weight: 0.5, metadata: metadata(&[("a", "3")]), ..before };
        assert_eq!(change.apply_to(&before), after);
    }
}
