//! Decides whether an instance is enabled when operators, its application and heartbeats disagree.
//!
//! - An override yields to an application that changes its registration to disabled.
//! - Deleting a disabled instance that sends heartbeats replaces its override with a hold, because
//!   the next heartbeat registers it again. [`super::metadata_gc`] ends the hold after a minute.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition};
use quorate_core::naming::{
    ChangeEffect, ClientId, Instance, InstanceAddress, InstanceDiff, ServiceKey,
};
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::{BEST_EFFORT_TIMEOUT, write_kv};
use crate::auth::{Allowed, Read, Write};
use crate::domain::operation::kv;
use crate::domain::operation::naming_error::NamingError;
use crate::domain::service_records::{
    self, InstanceOverride, Versioned, hold_key, instance_override,
};

pub(super) fn override_key(key: &ServiceKey, instance: &Instance) -> KvKey {
    service_records::override_key(key, &instance.ip, instance.port, instance.cluster())
}

const fn delete(key: KvKey, precondition: Precondition) -> KvOp {
    KvOp { key, precondition, mutation: Mutation::Delete }
}

/// Returns a service's instances as they were registered, without overrides.
pub(super) fn registered(node: &Node, key: &ServiceKey) -> Vec<Instance> {
    let persistent = service_records::instances(&node.store().snapshot(), key);
    persistent.into_iter().map(|it| it.value).chain(node.naming().view(key).instances).collect()
}

/// Returns the addresses whose own registration is enabled, regardless of overrides.
pub(super) fn self_enabled(node: &Node, key: &ServiceKey) -> BTreeSet<InstanceAddress> {
    registered(node, key).iter().filter(|it| it.enabled).map(Instance::instance_address).collect()
}

/// An operator's change to an override.
pub(super) struct OverrideEdit {
    pub(super) after: InstanceOverride,
    kv_key: KvKey,
    /// The revision of the stored override, if there is one.
    revision: Option<Revision>,
    /// The deletion of the hold, if the change ends it.
    writes: Vec<KvOp>,
    effect: Option<ChangeEffect>,
    previous_weight: f64,
}

impl OverrideEdit {
    fn diff(&self, weight: f64) -> Option<InstanceDiff> {
        self.effect.map(|effect| InstanceDiff::new(effect, self.previous_weight, weight))
    }

    /// Returns the writes that store the override, and their effect.
    pub(super) fn store(mut self) -> (Vec<KvOp>, Option<InstanceDiff>) {
        let diff = self.diff(self.after.weight);
        self.writes.push(kv::put(self.kv_key, &self.after, self.revision));
        (self.writes, diff)
    }

    /// Returns the writes that leave the instance without an override, and their effect.
    pub(super) fn clear(mut self, registered: &Instance) -> (Vec<KvOp>, Option<InstanceDiff>) {
        let diff = self.diff(registered.weight);
        // The precondition also detects an override that this node has not applied yet.
        let precondition = self.revision.map_or(Precondition::Absent, Precondition::Written);
        self.writes.push(delete(self.kv_key, precondition));
        (self.writes, diff)
    }
}

/// Applies an operator's change to an override. `initial` stands in for a missing override.
/// Only an explicit `enabled` ends a hold or overrules the application.
pub(super) fn edit_override(
    state: &State,
    kv_key: KvKey,
    initial: &InstanceOverride,
    is_self_enabled: bool,
    enabled: Option<bool>,
    change: impl FnOnce(InstanceOverride) -> Result<InstanceOverride, NamingError>,
) -> Result<OverrideEdit, NamingError> {
    let (mut before, at) = match instance_override(state, &kv_key) {
        Some(Versioned { value, revision }) => (value, Some(revision)),
        None => (initial.clone(), None),
    };
    // `initial` may be disabled by a hold, which must not become permanent.
    before.enabled |= at.is_none() && is_self_enabled;
    before.yields |= is_self_enabled;
    let mut after = change(before.clone())?;
    let hold = hold_key(&kv_key);
    let is_held = state.kv_entry(&hold).is_some();
    let mut writes = Vec::new();
    if let Some(enabled) = enabled {
        after.enabled = enabled;
        after.yields = is_self_enabled;
        // Delete the hold even if this node has not applied it yet.
        writes.push(delete(hold, Precondition::Any));
    }
    let effect = match (before.enables(is_self_enabled) && !is_held, enabled) {
        (true, Some(false)) => Some(ChangeEffect::Disabled),
        (false, Some(true)) => Some(ChangeEffect::Enabled),
        _ => (before != after).then_some(ChangeEffect::Updated),
    };
    Ok(OverrideEdit { after, kv_key, revision: at, writes, effect, previous_weight: before.weight })
}

/// Returns the writes that remove an instance's override and its hold, and their effect.
pub(super) fn remove_override(
    state: &State,
    kv_key: KvKey,
    registered: &Instance,
) -> (Vec<KvOp>, Option<InstanceDiff>) {
    let hold = hold_key(&kv_key);
    let mut before = registered.clone();
    if let Some(Versioned { value, .. }) = instance_override(state, &kv_key) {
        value.apply_to(&mut before);
    }
    before.enabled &= state.kv_entry(&hold).is_none();
    let writes = vec![delete(kv_key, Precondition::Any), delete(hold, Precondition::Any)];
    (writes, InstanceDiff::between(Some(&before), registered))
}

/// Prepares for a registration, which has no `client` if it is persistent. An override yields from
/// the time that its instance has registered as enabled. A registration without heartbeats ends a
/// hold; one with heartbeats may come from the deleted process.
pub(crate) async fn before_registration(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    client: Option<&ClientId>,
    instances: &[Instance],
    deadline: Instant,
) {
    if !node.store().with_state(|state| service_records::has_overrides(state, key)) {
        return;
    }
    let mut writes = Vec::new();
    {
        let state = node.store().snapshot();
        let previous = LazyCell::new(|| self_enabled(node, key));
        for instance in instances {
            let kv_key = override_key(key, instance);
            let hold = hold_key(&kv_key);
            if !client.is_some_and(ClientId::uses_heartbeats) && state.kv_entry(&hold).is_some() {
                writes.push(delete(hold, Precondition::Any));
            }
            if let Some(Versioned { value, revision }) = instance_override(&state, &kv_key)
                && value.enables(false)
                && (instance.enabled || previous.contains(&instance.instance_address()))
            {
                let yielding = InstanceOverride { yields: true, ..value };
                writes.push(kv::put(kv_key, &yielding, Some(revision)));
            }
        }
    }
    try_write(node, key, writes, deadline).await;
}

/// Replaces the override of a deleted HTTP instance with a hold, if it disables the instance and no
/// gRPC client shares the address. Returns whether that applies. Without a quorum, the override stays.
pub(super) async fn hold_if_disabled(
    node: &Node,
    key: &ServiceKey,
    address: &InstanceAddress,
    deadline: Instant,
) -> bool {
    let kv_key = service_records::override_key(key, &address.ip, address.port, &address.cluster);
    let stored = node.store().with_state(|state| instance_override(state, &kv_key));
    let Some(stored) = stored.filter(|it| !it.value.enabled) else { return false };
    if node.naming().publishers(key).iter().any(|(client, instances)| {
        !client.uses_heartbeats() && instances.iter().any(|it| it.instance_address() == *address)
    }) {
        return false;
    }
    let hold = kv::put(hold_key(&kv_key), &stored.value, None);
    let hold = KvOp { precondition: Precondition::Any, ..hold };
    let writes = vec![hold, delete(kv_key, Precondition::Written(stored.revision))];
    try_write(node, key, writes, deadline).await;
    true
}

/// Ignores a failure, because ephemeral instances must register and deregister without a quorum.
async fn try_write(node: &Node, key: &ServiceKey, writes: Vec<KvOp>, deadline: Instant) {
    let deadline = deadline.min(Instant::now() + BEST_EFFORT_TIMEOUT);
    if !writes.is_empty()
        && let Err(error) = write_kv(node, key, writes, deadline).await
    {
        tracing::debug!(service = %key, %error, "cannot update instance overrides");
    }
}

/// Returns the first registration at each address, or none if the service has no overrides.
pub(crate) fn overridden_registrations(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
) -> BTreeMap<InstanceAddress, Instance> {
    if !node.store().with_state(|state| service_records::has_overrides(state, key)) {
        return BTreeMap::new();
    }
    registered(node, key).into_iter().rev().map(|it| (it.instance_address(), it)).collect()
}

/// Returns the names of the fields that an instance's registration does not determine, and `deleted`
/// during a hold.
pub(crate) fn overrides(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    instance: &Instance,
) -> Vec<String> {
    let state = node.store().snapshot();
    let kv_key = override_key(key, instance);
    let mut names =
        Vec::from_iter(state.kv_entry(&hold_key(&kv_key)).map(|_| "deleted".to_owned()));
    if let Some(Versioned { value, .. }) = instance_override(&state, &kv_key) {
        names.extend((!value.enabled || !value.yields).then(|| "enabled".to_owned()));
        names.push("weight".to_owned());
        names.extend(value.metadata.iter().map(|(name, _)| format!("metadata.{name}")));
    }
    names
}
