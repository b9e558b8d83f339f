//! Instance registration, deregistration, heartbeats and overrides.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, SEPARATOR, Table};
use quorate_core::naming::registry::liveness::HeartbeatResult;
use quorate_core::naming::{
    ChangeCause, ChangeEffect, ClientId, Instance, InstanceAddress, InstanceDiff, ServiceKey,
};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::{Instant, timeout_at};

use super::InstanceLocation;
use super::{BEST_EFFORT_TIMEOUT, draining, write_kv};
use crate::auth::{Allowed, Write};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv;
use crate::domain::operation::naming_error::{NamingCode, NamingError, NamingRejection};
use crate::domain::operation::propose::update_kv;
use crate::domain::service_records::{self, InstanceOverride, Service, snapshot};

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::instances";

/// Validates the weight, heartbeat settings and cluster name of an instance that is registered on
/// its own, not in a batch.
pub(crate) fn check(instance: &Instance) -> Result<(), NamingError> {
    if !(0.0..=10_000.0).contains(&instance.weight) {
        let text = "instance format invalid: The weights range from 0.0 to 10000.0";
        return Err(NamingError::new(NamingCode::Weight, text));
    }
    let interval = instance.metadata.millis("preserved.heart.beat.interval").unwrap_or(5000);
    let interval = Duration::from_millis(interval);
    let metadata = &instance.metadata;
    if metadata.heartbeat_timeout() < interval || metadata.delete_timeout() < interval {
        let text = "Instance 'heart beat interval' must less than 'heart beat timeout' and 'ip \
                    delete timeout'.";
        return Err(NamingError::new(NamingCode::Instance, text));
    }
    let cluster = instance.cluster();
    if !cluster.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        let text = format!(
            "Instance 'clusterName' should be characters with only 0-9a-zA-Z-. (current: {cluster})"
        );
        return Err(NamingError::new(NamingCode::Instance, text));
    }
    Ok(())
}

/// Time for which an empty service without stored settings stays listed.
const EMPTY_SERVICE_TTL_MS: u64 = 60_000;

/// Rejects a persistent instance in a service that has ephemeral ones.
fn check_has_no_ephemeral(node: &Node, key: &ServiceKey) -> Result<(), NamingError> {
    if !node.naming().is_published(key) {
        return Ok(());
    }
    let service = key.grouped_name();
    Err(NamingError::exception(&format!(
        "Current service {service} is ephemeral service, can't register persistent instance."
    )))
}

/// Rejects ephemeral instances in a service that has persistent ones.
fn check_has_no_persistent(
    node: &Node,
    key: &ServiceKey,
    instances: &[Instance],
) -> Result<(), NamingError> {
    let has_persistent = node.store().with_state(|state| {
        state.has_non_auth_kv_entries() && service_records::has_instances(state, key)
    });
    if !has_persistent {
        return Ok(());
    }
    let service = key.grouped_name();
    let verb = if instances.len() == 1 { "register" } else { "batch register" };
    Err(NamingError::exception(&format!(
        "Current service {service} is persistent service, can't {verb} ephemeral instance."
    )))
}

fn capacity_full(node: &Node, key: &ServiceKey) -> NamingError {
    let source = node.limit_source(|it| it.instance_bytes);
    let namespace = key.namespace();
    let text = format!(
        "the capacity for ephemeral instances is full{source}, and no reserve is left for \
         namespace {namespace:?}; deregister instances, or raise the memory limit on every voter"
    );
    NamingError::Rejected { kind: NamingRejection::CapacityFull, code: NamingCode::Server, text }
}

/// The type of a request that registers ephemeral instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RegistrationKind {
    Single,
    /// A list of any length, which deregisters the instances that it omits.
    Batch,
}

/// Registers a client's ephemeral instances, replacing its previous ones in the service. Returns
/// true if it had none on this node.
pub(crate) fn register(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    client: &ClientId,
    instances: Box<[Instance]>,
    kind: RegistrationKind,
) -> Result<bool, NamingError> {
    check_has_no_persistent(node, key, &instances)?;
    let capacity = node.data_limits().instance_bytes;
    if !node.naming().admit(capacity, key, client, &instances) {
        return Err(capacity_full(node, key));
    }
    let now = Instant::now();
    Ok(match kind {
        RegistrationKind::Single => node.naming().register(key, client, instances, now),
        RegistrationKind::Batch => node.naming().register_batch(key, client, instances, now),
    })
}

/// Deregisters a client's instances. Does nothing if it has none. `cause` is `None` if the client
/// has moved to another connection.
pub(crate) fn deregister(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    client: &ClientId,
    address: Option<&InstanceAddress>,
    cause: Option<ChangeCause>,
) {
    node.naming().remove(key, client, address, cause, Instant::now());
}

/// Deregisters the instance at an address, even if it was just registered on another node. If no
/// instance of the kind given by `is_ephemeral` exists, the other kind is tried. That is
/// unambiguous, because a service has only one kind of instance.
pub(crate) async fn deregister_at(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    address: &InstanceAddress,
    is_ephemeral: bool,
    cause: ChangeCause,
    deadline: Instant,
) -> Result<(), NamingError> {
    if (!is_ephemeral || is_persistent(node, key, address))
        && deregister_persistent(node, key, address, cause, deadline).await?
    {
        return Ok(());
    }
    let client = ClientId::for_address(&address.ip, address.port);
    let is_known = || node.naming().owner_set(key, &client).is_some();
    if !is_known() || !node.is_current() {
        node.require_instance_lists(deadline).await.map_err(OperationError::Read)?;
        node.catch_up_with_instances().await;
    }
    let was_known = is_known();
    let last = StaleOverrides::for_addresses(node, key, std::slice::from_ref(address));
    deregister(node, key, &client, Some(address), Some(cause));
    if is_ephemeral && !was_known {
        // No HTTP client owns the instance, but a gRPC connection that is still open may. An
        // instance that is part of a batch registration is kept, because a batch is registered as a
        // unit.
        for (client, existing) in node.naming().publishers(key) {
            if matches!(&existing[..], [it] if it.instance_address() == *address) {
                deregister(node, key, &client, Some(address), Some(cause));
            }
        }
    }
    if !(was_known && draining::hold_if_disabled(node, key, address, deadline).await) {
        last.remove(node, key, deadline).await;
    }
    if is_ephemeral && !was_known {
        deregister_persistent_fallback(node, key, address, cause, deadline).await?;
    }
    Ok(())
}

fn is_persistent(node: &Node, key: &ServiceKey, address: &InstanceAddress) -> bool {
    let kv_key = service_records::instance_key(key, &address.ip, address.port);
    node.store()
        .with_state(|state| state.has_non_auth_kv_entries() && state.kv_entry(&kv_key).is_some())
}

/// Deregisters the persistent instance at an address where no ephemeral one was found.
pub(crate) async fn deregister_persistent_fallback(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    address: &InstanceAddress,
    cause: ChangeCause,
    deadline: Instant,
) -> Result<(), NamingError> {
    // A persistent instance may have just been registered through another node, so catch up before
    // concluding that there is none. If that fails for lack of a quorum, still succeed: the request
    // named an ephemeral instance, and none exists at this address.
    let exists = is_persistent(node, key, address)
        || node.read_barrier(deadline.min(Instant::now() + BEST_EFFORT_TIMEOUT)).await.is_ok()
            && is_persistent(node, key, address);
    if exists {
        deregister_persistent(node, key, address, cause, deadline).await?;
    }
    Ok(())
}

/// The overrides of instances that are about to be deregistered. They are removed too, so that a
/// new instance at the same address does not inherit, for example, a disabled state.
pub(crate) struct StaleOverrides(Vec<(KvKey, Revision)>);

impl StaleOverrides {
    fn for_addresses(node: &Node, key: &ServiceKey, addresses: &[InstanceAddress]) -> Self {
        Self(node.store().with_state(|state| {
            let cells = addresses
                .iter()
                .map(|it| service_records::override_key(key, &it.ip, it.port, &it.cluster))
                .filter(|_| state.has_non_auth_kv_entries());
            let with_revision = |kv_key| Some((state.kv_entry(&kv_key)?.modify_revision, kv_key));
            cells.filter_map(with_revision).map(|(at, kv_key)| (kv_key, at)).collect()
        }))
    }

    /// Returns the overrides of the instances that `client` will lose when it replaces its
    /// registration with the instances in `next`.
    pub(crate) fn dropped_by(
        node: &Node,
        key: &ServiceKey,
        client: &ClientId,
        next: &[Instance],
    ) -> Self {
        if !node.store().with_state(|state| service_records::has_overrides(state, key)) {
            return Self(Vec::new());
        }
        let next: BTreeSet<InstanceAddress> = next.iter().map(Instance::instance_address).collect();
        let publishers = node.naming().publishers(key);
        let existing = publishers
            .iter()
            .filter(|(existing, _)| existing == client)
            .flat_map(|(_, existing)| existing.iter());
        let delete: Vec<InstanceAddress> = existing
            .map(Instance::instance_address)
            .filter(|address| !next.contains(address))
            .collect();
        Self::for_addresses(node, key, &delete)
    }

    /// Removes the overrides, except where another client has an instance at the same address.
    /// Without a quorum, the background cleanup removes them later.
    pub(crate) async fn remove(
        self,
        node: &Node,
        key: &Allowed<Write, ServiceKey>,
        deadline: Instant,
    ) {
        let Self(mut overrides) = self;
        if overrides.is_empty() || !node.has_instance_lists() {
            return;
        }
        let orphaned: BTreeSet<_> = orphaned_overrides(node, key).into_iter().collect();
        overrides.retain(|it| orphaned.contains(it));
        let deadline = deadline.min(Instant::now() + BEST_EFFORT_TIMEOUT);
        if !overrides.is_empty()
            && let Err(error) = remove_overrides(node, key, overrides, deadline).await
        {
            tracing::debug!(
                target: LOG_TARGET, service = %**key, %error,
                "cannot remove stale instance overrides; will retry"
            );
        }
    }
}

/// If the instance is not found, waits for registrations that other nodes may have just accepted.
pub(crate) async fn catch_up(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    address: InstanceLocation<'_>,
    deadline: Instant,
) -> Result<(), OperationError> {
    if find(node, key, address).is_err() {
        wait_for_registrations(node, deadline).await?;
    }
    Ok(())
}

/// Waits for the ephemeral and persistent instances that other nodes have accepted until now.
pub(super) async fn wait_for_registrations(
    node: &Node,
    deadline: Instant,
) -> Result<(), OperationError> {
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    node.require_instance_lists(deadline).await.map_err(OperationError::Read)?;
    drop(timeout_at(deadline, node.catch_up_with_instances()).await);
    Ok(())
}

/// Registers a persistent instance, which stays until it is deregistered.
pub(crate) async fn register_persistent(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    instance: &Instance,
    cause: ChangeCause,
    deadline: Instant,
) -> Result<(), NamingError> {
    check_has_no_ephemeral(node, key)?;
    draining::before_registration(node, key, None, std::slice::from_ref(instance), deadline).await;
    let kv_key = service_records::instance_key(key, &instance.ip, instance.port);
    let before = node.store().with_state(|state| service_records::instance(state, &kv_key));
    let write = KvOp { precondition: Precondition::Any, ..kv::put(kv_key, instance, None) };
    write_kv(node, key, vec![write], deadline).await?;
    if let Some(diff) = InstanceDiff::between(before.as_ref().map(|it| &it.value), instance) {
        node.naming().record_change(key, instance.instance_address(), diff, cause);
    }
    Ok(())
}

/// Deregisters a persistent instance and removes its override. Returns false if it does not exist.
pub(crate) async fn deregister_persistent(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    address: &InstanceAddress,
    cause: ChangeCause,
    deadline: Instant,
) -> Result<bool, NamingError> {
    if !is_persistent(node, key, address) {
        // The instance may have just been registered through another node, so catch up and look
        // again.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        if !is_persistent(node, key, address) {
            return Ok(false);
        }
    }
    let InstanceAddress { ip, port, cluster } = address;
    // A persistent instance's key has only its IP address and port, but its override's key also has
    // the cluster name. Take that name from the stored instance.
    let is_it = |it: &&Instance| it.ip == *ip && it.port == *port;
    let existing = snapshot(node, key).instances;
    let cluster = existing.iter().find(is_it).map_or(&**cluster, Instance::cluster);
    let cells = [
        service_records::instance_key(key, ip, *port),
        service_records::override_key(key, ip, *port, cluster),
    ];
    let delete = |key| KvOp { key, precondition: Precondition::Any, mutation: Mutation::Delete };
    write_kv(node, key, cells.map(delete).into(), deadline).await?;
    let removed = InstanceAddress { cluster: cluster.into(), ..address.clone() };
    node.naming().record_change(key, removed, ChangeEffect::Removed, cause);
    retain_empty_service(node, key, deadline).await;
    Ok(true)
}

/// Keeps a service listed after its last persistent instance is removed, for as long as an empty
/// ephemeral service stays listed. Otherwise a script that deregisters the instances and then
/// deletes the service would find no service to delete.
async fn retain_empty_service(node: &Node, key: &ServiceKey, deadline: Instant) {
    let Service { settings, instances, .. } = snapshot(node, key);
    if settings.is_some() || !instances.is_empty() {
        return;
    }
    let value = service_records::ServiceSettings::neutral(false);
    let mut write = kv::put(service_records::service_key(key), &value, None);
    if let Mutation::Put { ttl_ms: lifetime_ms, .. } = &mut write.mutation {
        *lifetime_ms = Some(EMPTY_SERVICE_TTL_MS);
    }
    // Ignore a failure, which occurs if settings were stored in the meantime or there is no quorum.
    let deadline = deadline.min(Instant::now() + BEST_EFFORT_TIMEOUT);
    drop(write_kv(node, key, vec![write], deadline).await);
}

/// The result of a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BeatOutcome {
    /// Whether the instance is registered. If not, the client must register it.
    pub(crate) is_known: bool,
    /// Delay until the next heartbeat.
    pub(crate) interval_ms: u64,
}

/// Handles a heartbeat. If the instance is unknown and the heartbeat describes it (`fallback`),
/// registers it.
pub(crate) fn beat(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    ip: &str,
    port: u16,
    fallback: Option<Instance>,
    default_interval_ms: u64,
) -> Result<BeatOutcome, NamingError> {
    let client = ClientId::for_address(ip, port);
    let mut result = node.naming().heartbeat(key, &client, Instant::now());
    if result == HeartbeatResult::Unknown
        && let Some(instance) = fallback
    {
        register(node, key, &client, Box::new([instance]), RegistrationKind::Single)?;
        result = node.naming().heartbeat(key, &client, Instant::now());
    }
    let HeartbeatResult::Accepted(interval) = result else {
        return Ok(BeatOutcome { is_known: false, interval_ms: default_interval_ms });
    };
    Ok(BeatOutcome { is_known: true, interval_ms: interval.unwrap_or(default_interval_ms) })
}

/// Returns an instance together with its service.
pub(crate) fn find<A>(
    node: &Node,
    key: &Allowed<A, ServiceKey>,
    InstanceLocation { ip, port, cluster }: InstanceLocation<'_>,
) -> Result<(Service, Instance), NamingError> {
    let service = snapshot(node, key);
    let is_it = |it: &&Instance| &*it.ip == ip && it.port == port && it.cluster() == cluster;
    match service.instances.iter().find(is_it).cloned() {
        Some(instance) => Ok((service, instance)),
        None if service.instances.is_empty() => {
            let service = key.grouped_name();
            let text = format!("no ips found for cluster {cluster} in service {service}");
            Err(NamingError::not_found(NamingCode::NotFound, text))
        }
        None => Err(NamingError::not_found(NamingCode::NotFound, "no matched ip found!")),
    }
}

/// Updates the override of an instance, which need not exist. `initial` is the initial value if
/// there is no override yet. `change` sets the weight and the metadata.
pub(crate) async fn update_override(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    InstanceLocation { ip, port, cluster }: InstanceLocation<'_>,
    initial: &InstanceOverride,
    enabled: Option<bool>,
    deadline: Instant,
    change: impl Fn(InstanceOverride) -> InstanceOverride,
) -> Result<(), NamingError> {
    let kv_key = service_records::override_key(key, ip, port, cluster);
    let subject = Subject::Service(ServiceKey::clone(key));
    let address = InstanceAddress { ip: ip.into(), port, cluster: cluster.into() };
    let is_self_enabled = draining::self_enabled(node, key).contains(&address);
    let changed = update_kv(node, subject, deadline, |state| {
        let change = |before| Ok(change(before));
        draining::edit_override(state, kv_key.clone(), initial, is_self_enabled, enabled, change)
            .map(draining::OverrideEdit::store)
    });
    if let (Some(diff), _) = changed.await? {
        node.naming().record_change(key, address, diff, ChangeCause::Operator);
    }
    Ok(())
}

/// Replaces the override of an instance. The service must exist, but the instance need not.
pub(crate) async fn update(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    instance: &Instance,
    is_ephemeral: bool,
    deadline: Instant,
) -> Result<(), NamingError> {
    if !snapshot(node, key).exists {
        let namespace = key.namespace();
        let group = key.group();
        let name = key.name();
        let text = format!(
            "service not found, namespace: {namespace}, service: Service{{namespace='{namespace}', \
             group='{group}', name='{name}', ephemeral={is_ephemeral}, revision=0}}"
        );
        return Err(NamingError::new(NamingCode::Instance, text));
    }
    let Instance { enabled, weight, metadata, .. } = instance.clone();
    let address = InstanceLocation::from(instance);
    let replacement = |before: InstanceOverride| before.with_values(weight, metadata.clone());
    let current = find(node, key, address).map(|(_, it)| InstanceOverride::neutral_for(&it));
    let initial = current.unwrap_or_default();
    update_override(node, key, address, &initial, Some(enabled), deadline, replacement).await
}

/// Returns the keys and modification revisions of a service's overrides that have no instance.
pub(crate) fn orphaned_overrides(node: &Node, key: &ServiceKey) -> Vec<(KvKey, Revision)> {
    let present: BTreeSet<KvKey> =
        snapshot(node, key).instances.iter().map(|it| draining::override_key(key, it)).collect();
    let state = node.store().snapshot();
    let prefix = format!("{}{SEPARATOR}", key.as_str());
    let overrides = state.kv_entries_with_prefix(Table::Overlay, &prefix);
    let orphaned = overrides.filter(|(kv_key, _)| !present.contains(*kv_key));
    orphaned.map(|(key, kv_key)| (key.clone(), kv_key.modify_revision)).collect()
}

/// Removes overrides in one transaction. Removes none if any has been modified since the revision
/// given for it.
pub(crate) async fn remove_overrides(
    node: &Node,
    key: &ServiceKey,
    overrides: Vec<(KvKey, Revision)>,
    deadline: Instant,
) -> Result<(), OperationError> {
    let delete = |(key, at)| KvOp {
        key,
        precondition: Precondition::Written(at),
        mutation: Mutation::Delete,
    };
    write_kv(node, key, overrides.into_iter().map(delete).collect(), deadline).await?;
    Ok(())
}
