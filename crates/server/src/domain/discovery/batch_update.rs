//! Atomically updates the overrides (attributes set by an operator) of several instances in one
//! service.

use std::collections::BTreeMap;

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
use crate::domain::service_records::{InstanceOverride, adds_blank_key};

/// A change to instance overrides. Fields that are not set stay unchanged.
#[derive(Debug, Clone, Default)]
pub(crate) struct InstanceUpdate {
    pub(crate) weight: Option<f64>,
    pub(crate) enabled: Option<bool>,
    /// Metadata to set on top of the instance's own.
    pub(crate) put: Metadata,
    /// The keys to remove from the override's metadata. The values are ignored.
    pub(crate) removed: Metadata,
    /// Whether to remove the whole override. The other fields must then be empty.
    pub(crate) clears: bool,
}

impl InstanceUpdate {
    /// Returns whether the update sets or removes no single field.
    pub(crate) fn is_empty(&self) -> bool {
        self.weight.is_none()
            && self.enabled.is_none()
            && self.put.is_empty()
            && self.removed.is_empty()
    }

    /// Applies the update. An entry that repeats what the instance registered is not added.
    fn apply_to(&self, before: &InstanceOverride, registered: &[Instance]) -> InstanceOverride {
        let is_change = |(name, value): &(&str, &str)| {
            before.metadata.get(name).is_some()
                || registered.iter().any(|it| it.metadata.get(name) != Some(*value))
        };
        let put: Metadata = self.put.iter().filter(is_change).collect();
        InstanceOverride {
            weight: self.weight.unwrap_or(before.weight),
            has_copied_weight: before.has_copied_weight && self.weight.is_none(),
            metadata: before.metadata.with(&put).without(&self.removed),
            ..*before
        }
    }
}

/// Returns the registrations at each address. Several clients can register the same one.
fn registrations(node: &Node, key: &ServiceKey) -> BTreeMap<InstanceAddress, Vec<Instance>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for instance in draining::registered(node, key) {
        all.entry(instance.instance_address()).or_default().push(instance);
    }
    all
}

fn not_found(
    key: &ServiceKey,
    InstanceAddress { ip, port, cluster }: &InstanceAddress,
) -> NamingError {
    let service = key.grouped_name();
    let text = format!("instance {ip}:{port} not found in cluster {cluster} of service {service}");
    NamingError::not_found(NamingCode::NoInstance, text)
}

/// Updates the overrides of existing instances, and returns the revision of the write. An override
/// that no longer changes anything is deleted, because it would keep fixing the weight.
pub(crate) async fn change(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    addresses: &[InstanceAddress],
    change: &InstanceUpdate,
    max_metadata: usize,
    deadline: Moment,
) -> Result<Revision, NamingError> {
    // The outcome depends on the registered values, which may have just changed on another node.
    // Only a drain does not wait for a slow peer, because its override is stored in any case.
    let is_drain = change.enabled == Some(false);
    let mut all = registrations(node, key);
    if !is_drain || addresses.iter().any(|address| !all.contains_key(address)) {
        wait_for_registrations(node, deadline).await?;
        all = registrations(node, key);
    }
    let subject = Subject::Service(ServiceKey::clone(key));
    let changed = update_kv(node, subject, deadline, |state| {
        let mut writes = Vec::new();
        let mut effects = Vec::new();
        for address in addresses {
            let registered = all.get(address).map(Vec::as_slice).unwrap_or_default();
            let first = registered.first().ok_or_else(|| not_found(key, address))?;
            let kv_key = draining::override_key(key, first);
            if change.clears {
                let (edit, effect) = draining::remove_override(state, kv_key, first);
                writes.extend(edit);
                effects.extend(effect.map(|effect| (address.clone(), effect)));
                continue;
            }
            if change.is_empty() {
                continue;
            }
            // A new override leaves the enabled state to the application.
            let initial = InstanceOverride {
                weight: first.weight,
                has_copied_weight: change.weight.is_none(),
                yields: true,
                ..InstanceOverride::default()
            };
            let own = registered.iter().any(|it| it.enabled);
            let apply = |before: InstanceOverride| {
                let after = change.apply_to(&before, registered);
                if adds_blank_key(&first.metadata.with(&before.metadata), &after.metadata) {
                    let text = "a metadata key cannot be blank";
                    return Err(NamingError::new(NamingCode::Metadata, text));
                }
                before.check_growth(&after.metadata, max_metadata).map(|()| after)
            };
            let edit =
                draining::edit_override(state, kv_key, &initial, own, change.enabled, apply)?;
            let is_redundant = registered.iter().all(|it| edit.after.is_redundant_for(it));
            let (edit, effect) = if is_redundant { edit.clear(first) } else { edit.store() };
            writes.extend(edit);
            effects.extend(effect.map(|effect| (address.clone(), effect)));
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
            has_copied_weight: false,
        };
        assert_eq!(InstanceUpdate::default().apply_to(&before, &[]), before);
        let change = InstanceUpdate {
            weight: Some(0.5),
            enabled: None,
            put: metadata(&[("a", "3")]),
            removed: metadata(&[("b", "")]),
            clears: false,
        };
        let after = InstanceOverride { weight: 0.5, metadata: metadata(&[("a", "3")]), ..before };
        assert_eq!(change.apply_to(&before, &[]), after);
    }
}
