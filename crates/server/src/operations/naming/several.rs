//! Atomic updates of the overrides of several instances in one service.

use quorate_core::naming::{Instance, Metadata, Place, ServiceKey};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant as Moment;

use super::agreed::{self, Agreed, Overlay};
use super::{NamingCode, NamingError};
use crate::access::{Allowed, Write};
use crate::failure::{Failure, Subject};
use crate::operations::rewrite::rewrite;

/// A change to instance overrides. Fields that are not set stay unchanged.
#[derive(Debug, Clone, Default)]
pub(crate) struct InstanceUpdate {
    pub(crate) weight: Option<f64>,
    pub(crate) enabled: Option<bool>,
    /// Metadata to set on top of the instance's own.
    pub(crate) put: Metadata,
    /// Override metadata keys to remove.
    pub(crate) taken: Metadata,
}

impl InstanceUpdate {
    fn of(&self, before: &Overlay) -> Overlay {
        Overlay {
            enabled: self.enabled.unwrap_or(before.enabled),
            weight: self.weight.unwrap_or(before.weight),
            metadata: before.metadata.with(&self.put).without(&self.taken),
        }
    }
}

/// Returns the instances at these addresses, or an error if one is missing.
fn find(node: &Node, key: &ServiceKey, places: &[Place]) -> Result<Vec<Instance>, NamingError> {
    let held = agreed::look(node, key).instances;
    let find = |place: &Place| {
        let found = held.iter().find(|it| it.place() == *place).cloned();
        let Place { ip, port, cluster } = place;
        let absent = || {
            format!(
                "instance {ip}:{port} not found in cluster {cluster} of service {}",
                key.grouped()
            )
        };
        found.ok_or_else(|| NamingError::not_found(NamingCode::NoInstance, absent()))
    };
    places.iter().map(find).collect()
}

/// Updates the overrides of existing instances, and returns the revision of the write.
pub(crate) async fn change(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    places: &[Place],
    change: &InstanceUpdate,
    deadline: Moment,
) -> Result<Revision, NamingError> {
    if find(node, key, places).is_err() {
        // The instances may have just been registered on another node.
        node.catch_up_with_instances().await;
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
    }
    let instances = find(node, key, places)?;
    let subject = Subject::Service(ServiceKey::clone(key));
    let changed = rewrite(node, subject, deadline, |state| {
        let write = |instance: &Instance| {
            let place = (&*instance.ip, instance.port, instance.cluster());
            let cell = agreed::overlay_cell(key, place.0, place.1, place.2);
            let (before, at) = match agreed::overlay(state, &cell) {
                Some(Agreed { value, at }) => (value, Some(at)),
                // Without an override, start from the instance's own values.
                None => (Overlay::of(instance), None),
            };
            agreed::put(cell, &change.of(&before), at)
        };
        Ok((instances.iter().map(write).collect(), ()))
    });
    changed.await.map(|((), revision)| revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_said_stays() {
        let metadata = |texts: &[(&str, &str)]| texts.iter().copied().collect::<Metadata>();
        let before =
            Overlay { enabled: false, weight: 5.0, metadata: metadata(&[("a", "1"), ("b", "2")]) };
        assert_eq!(InstanceUpdate::default().of(&before), before);
        let change = InstanceUpdate {
            weight: Some(0.5),
            enabled: None,
            put: metadata(&[("a", "3")]),
            taken: metadata(&[("b", "")]),
        };
        let after = Overlay { enabled: false, weight: 0.5, metadata: metadata(&[("a", "3")]) };
        assert_eq!(change.of(&before), after);
    }
}
