//! Instance registration, deregistration, heartbeats and overrides.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::kind::cell::{CellKey, CellWrite, Expected, Fate, SEPARATOR, Table};
use quorate_core::naming::registry::liveness::Beat;
use quorate_core::naming::{ClientId, Instance, Metadata, Place, ServiceKey};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::agreed::{self, Agreed, Overlay, Service, look};
use super::{NamingCode, NamingError, write_cells};
use crate::access::{Allowed, Write};
use crate::failure::{Failure, Subject};
use crate::operations::rewrite::rewrite;

/// Validates an instance that is registered individually.
pub(crate) fn check(instance: &Instance) -> Result<(), NamingError> {
    if !(0.0..=10_000.0).contains(&instance.weight) {
        let text = "instance format invalid: The weights range from 0.0 to 10000.0";
        return Err(NamingError::new(NamingCode::Weight, text));
    }
    let interval = instance.metadata.millis("preserved.heart.beat.interval").unwrap_or(5000);
    let interval = Duration::from_millis(interval);
    let metadata = &instance.metadata;
    if metadata.beat_timeout() < interval || metadata.delete_timeout() < interval {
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
const EMPTY_KNOWN_MS: u64 = 60_000;
/// Timeout for best-effort consensus operations that the response does not depend on.
const SOON: Duration = Duration::from_secs(1);

/// Rejects mixing ephemeral and persistent instances in one service.
fn check_kind(
    node: &Node,
    key: &ServiceKey,
    is_ephemeral: bool,
    verb: &str,
) -> Result<(), NamingError> {
    let has_others = if is_ephemeral {
        node.store().look(|state| state.has_cells() && agreed::has_instances(state, key))
    } else {
        node.naming().is_published(key)
    };
    if has_others { Err(wrong_kind(key, is_ephemeral, verb)) } else { Ok(()) }
}

fn wrong_kind(key: &ServiceKey, is_ephemeral: bool, verb: &str) -> NamingError {
    let (held, wanted) =
        if is_ephemeral { ("persistent", "ephemeral") } else { ("ephemeral", "persistent") };
    let service = key.grouped();
    let text =
        format!("Current service {service} is {held} service, can't {verb} {wanted} instance.");
    NamingError::thrown(&text)
}

/// Registers a client's ephemeral instances, replacing its previous ones in the service. Returns
/// true if it had none on this node.
pub(crate) fn register(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    client: &ClientId,
    instances: Box<[Instance]>,
) -> Result<bool, NamingError> {
    let is_one = client.sends_beats() || instances.len() == 1;
    let verb = if is_one { "register" } else { "batch register" };
    check_kind(node, key, true, verb)?;
    Ok(node.naming().register(key, client, instances, Instant::now()))
}

/// Deregisters a client's instances. Does nothing if it has none.
pub(crate) fn deregister(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    client: &ClientId,
    place: Option<&Place>,
) {
    node.naming().deregister(key, client, place, Instant::now());
}

/// Deregisters the instance at an address, even if it was just registered on another node.
/// `is_ephemeral` is only a hint: a service has one kind of instance, so the address is
/// unambiguous.
pub(crate) async fn take_back(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    place: &Place,
    is_ephemeral: bool,
    deadline: Instant,
) -> Result<(), NamingError> {
    if (!is_ephemeral || is_persistent(node, key, place))
        && deregister_persistent(node, key, place, deadline).await?
    {
        return Ok(());
    }
    node.settled(deadline).await;
    let client = ClientId::of_address(&place.ip, place.port);
    let is_known = || node.naming().holder(key, &client).is_some();
    if !is_known() {
        node.catch_up_with_instances().await;
    }
    let was_known = is_known();
    let last = LastOverlays::of(node, key, std::slice::from_ref(place));
    deregister(node, key, &client, Some(place));
    if is_ephemeral && !was_known {
        // It may have been registered over a gRPC connection that is still open. An instance in a
        // batch is kept, because a batch is registered as a unit.
        for (client, held) in node.naming().publishers(key) {
            if matches!(&held[..], [it] if it.place() == *place) {
                deregister(node, key, &client, Some(place));
            }
        }
    }
    last.forget(node, key, deadline).await;
    if is_ephemeral && !was_known {
        take_back_persistent(node, key, place, deadline).await?;
    }
    Ok(())
}

fn is_persistent(node: &Node, key: &ServiceKey, place: &Place) -> bool {
    let cell = agreed::instance_cell(key, &place.ip, place.port);
    node.store().look(|state| state.has_cells() && state.cell(&cell).is_some())
}

/// Deregisters the persistent instance at an address where no ephemeral one was found.
pub(crate) async fn take_back_persistent(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    place: &Place,
    deadline: Instant,
) -> Result<(), NamingError> {
    // It may have just been registered through another node. Without a quorum that is unknown, and
    // the request succeeds, since the ephemeral instance that it named is gone.
    let is_there = is_persistent(node, key, place)
        || node.read_barrier(deadline.min(Instant::now() + SOON)).await.is_ok()
            && is_persistent(node, key, place);
    if is_there {
        deregister_persistent(node, key, place, deadline).await?;
    }
    Ok(())
}

/// The overrides of instances that are about to be deregistered. They are removed too, so that a
/// new instance at the same address does not inherit, for example, a disabled state.
pub(crate) struct LastOverlays(Vec<(CellKey, Revision)>);

impl LastOverlays {
    pub(crate) fn of(node: &Node, key: &ServiceKey, places: &[Place]) -> Self {
        Self(node.store().look(|state| {
            let cells = places
                .iter()
                .map(|it| agreed::overlay_cell(key, &it.ip, it.port, &it.cluster))
                .filter(|_| state.has_cells());
            let said = |cell| Some((state.cell(&cell)?.modify_revision, cell));
            cells.filter_map(said).map(|(at, cell)| (cell, at)).collect()
        }))
    }

    /// Returns the overrides of the client's instances that registering `next` will drop.
    pub(crate) fn left_out(
        node: &Node,
        key: &ServiceKey,
        client: &ClientId,
        next: &[Instance],
    ) -> Self {
        let prefix = format!("{}{SEPARATOR}", key.as_str());
        let is_said = node.store().look(|state| {
            state.has_cells() && state.cells_under(Table::Overlay, &prefix).next().is_some()
        });
        if !is_said {
            return Self(Vec::new());
        }
        let next: BTreeSet<Place> = next.iter().map(Instance::place).collect();
        let publishers = node.naming().publishers(key).into_iter();
        let held = publishers.filter(|(held, _)| held == client).flat_map(|(_, held)| held);
        let gone: Vec<Place> =
            held.map(|it| it.place()).filter(|place| !next.contains(place)).collect();
        Self::of(node, key, &gone)
    }

    /// Removes the overrides, except where another client has an instance at the same address.
    /// Without a quorum, the background cleanup removes them later.
    pub(crate) async fn forget(
        self,
        node: &Node,
        key: &Allowed<Write, ServiceKey>,
        deadline: Instant,
    ) {
        let Self(mut said) = self;
        if said.is_empty() {
            return;
        }
        let left: BTreeSet<_> = left_overlays(node, key).into_iter().collect();
        said.retain(|it| left.contains(it));
        let deadline = deadline.min(Instant::now() + SOON);
        if !said.is_empty()
            && let Err(error) = forget(node, key, said, deadline).await
        {
            tracing::debug!(service = %**key, %error, "cannot remove stale instance overrides; will retry");
        }
    }
}

/// If the instance is not found, waits for registrations that other nodes may have just accepted.
pub(crate) async fn catch_up(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    place: (&str, u16, &str),
    deadline: Instant,
) -> Result<(), Failure> {
    if find(node, key, place).is_err() {
        node.catch_up_with_instances().await;
        if find(node, key, place).is_err() {
            node.read_barrier(deadline).await.map_err(Failure::Read)?;
        }
    }
    Ok(())
}

/// Registers a persistent instance, which stays until it is deregistered.
pub(crate) async fn register_persistent(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    instance: &Instance,
    deadline: Instant,
) -> Result<(), NamingError> {
    check_kind(node, key, false, "register")?;
    let cell = agreed::instance_cell(key, &instance.ip, instance.port);
    let write = CellWrite { expected: Expected::Any, ..agreed::put(cell, instance, None) };
    write_cells(node, key, vec![write], deadline).await?;
    Ok(())
}

/// Deregisters a persistent instance and removes its override. Returns false if it does not exist.
pub(crate) async fn deregister_persistent(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    place: &Place,
    deadline: Instant,
) -> Result<bool, NamingError> {
    if !is_persistent(node, key, place) {
        // The instance may have just been registered through another node.
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
        if !is_persistent(node, key, place) {
            return Ok(false);
        }
    }
    let Place { ip, port, cluster } = place;
    // The instance is keyed by address alone, but its override's key includes the cluster.
    let is_it = |it: &&Instance| it.ip == *ip && it.port == *port;
    let held = look(node, key).instances;
    let cluster = held.iter().find(is_it).map_or(&**cluster, Instance::cluster);
    let cells =
        [agreed::instance_cell(key, ip, *port), agreed::overlay_cell(key, ip, *port, cluster)];
    let gone = |key| CellWrite { key, expected: Expected::Any, fate: Fate::Removed };
    write_cells(node, key, cells.map(gone).into(), deadline).await?;
    keep_known(node, key, deadline).await;
    Ok(true)
}

/// Keeps a service listed after its last persistent instance is removed, for as long as an
/// ephemeral service would be. Scripts delete a service after its instances.
async fn keep_known(node: &Node, key: &ServiceKey, deadline: Instant) {
    let Service { said, instances, .. } = look(node, key);
    if said.is_some() || !instances.is_empty() {
        return;
    }
    let value = agreed::ServiceSettings::default();
    let mut write = agreed::put(agreed::service_cell(key), &value, None);
    if let Fate::Put { lifetime_ms, .. } = &mut write.fate {
        *lifetime_ms = Some(EMPTY_KNOWN_MS);
    }
    // Best effort: this fails if settings were stored in the meantime or there is no quorum.
    let deadline = deadline.min(Instant::now() + SOON);
    drop(write_cells(node, key, vec![write], deadline).await);
}

/// The result of a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BeatOutcome {
    /// Whether the instance is registered. If not, the client must register it.
    pub(crate) is_known: bool,
    /// Delay until the next heartbeat.
    pub(crate) interval_ms: u64,
}

/// Handles a heartbeat. If the instance is unknown, registers `unless_known`.
pub(crate) fn beat(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    (ip, port): (&str, u16),
    unless_known: Option<Instance>,
    default_interval_ms: u64,
) -> Result<BeatOutcome, NamingError> {
    let client = ClientId::of_address(ip, port);
    let mut heard = node.naming().beat(key, &client, Instant::now());
    if heard == Beat::Unknown
        && let Some(instance) = unless_known
    {
        register(node, key, &client, Box::new([instance]))?;
        heard = node.naming().beat(key, &client, Instant::now());
    }
    let Beat::Taken(interval) = heard else {
        return Ok(BeatOutcome { is_known: false, interval_ms: default_interval_ms });
    };
    Ok(BeatOutcome { is_known: true, interval_ms: interval.unwrap_or(default_interval_ms) })
}

/// Returns an instance together with its service.
pub(crate) fn find<A>(
    node: &Node,
    key: &Allowed<A, ServiceKey>,
    (ip, port, cluster): (&str, u16, &str),
) -> Result<(Service, Instance), NamingError> {
    let service = look(node, key);
    let is_it = |it: &&Instance| &*it.ip == ip && it.port == port && it.cluster() == cluster;
    match service.instances.iter().find(is_it).cloned() {
        Some(instance) => Ok((service, instance)),
        None if service.instances.is_empty() => {
            let service = key.grouped();
            let text = format!("no ips found for cluster {cluster} in service {service}");
            Err(NamingError::not_found(NamingCode::NotFound, text))
        }
        None => Err(NamingError::not_found(NamingCode::NotFound, "no matched ip found!")),
    }
}

/// Updates the override of an instance, which need not exist. `unsaid` is the initial value if
/// there is no override yet.
pub(crate) async fn overlay(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    (ip, port, cluster): (&str, u16, &str),
    (unsaid, deadline): (&Overlay, Instant),
    change: impl Fn(Overlay) -> Overlay,
) -> Result<(), NamingError> {
    let cell = agreed::overlay_cell(key, ip, port, cluster);
    let subject = Subject::Service(ServiceKey::clone(key));
    let changed = rewrite(node, subject, deadline, |state| {
        let (before, at) = match agreed::overlay(state, &cell) {
            Some(Agreed { value, at }) => (value, Some(at)),
            None => (unsaid.clone(), None),
        };
        Ok((vec![agreed::put(cell.clone(), &change(before), at)], ()))
    });
    changed.await.map(drop)
}

/// Replaces the override of an instance. The service must exist, but the instance need not.
pub(crate) async fn update(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    instance: &Instance,
    is_ephemeral: bool,
    deadline: Instant,
) -> Result<(), NamingError> {
    if !look(node, key).exists {
        let (namespace, group, name) = (key.namespace(), key.group(), key.name());
        let text = format!(
            "service not found, namespace: {namespace}, service: Service{{namespace='{namespace}', \
             group='{group}', name='{name}', ephemeral={is_ephemeral}, revision=0}}"
        );
        return Err(NamingError::new(NamingCode::Instance, text));
    }
    let Instance { ip, port, enabled, weight, metadata, .. } = instance;
    let place = (&**ip, *port, instance.cluster());
    let said = |_| Overlay { enabled: *enabled, weight: *weight, metadata: metadata.clone() };
    overlay(node, key, place, (&Overlay::default(), deadline), said).await
}

/// Returns the keys and modification revisions of a service's overrides that have no instance.
pub(crate) fn left_overlays(node: &Node, key: &ServiceKey) -> Vec<(CellKey, Revision)> {
    let present: BTreeSet<CellKey> = look(node, key)
        .instances
        .iter()
        .map(|it| agreed::overlay_cell(key, &it.ip, it.port, it.cluster()))
        .collect();
    let state = node.store().freeze();
    let prefix = format!("{}{SEPARATOR}", key.as_str());
    let overlays = state.cells_under(Table::Overlay, &prefix);
    let left = overlays.filter(|(cell, _)| !present.contains(*cell));
    left.map(|(key, cell)| (key.clone(), cell.modify_revision)).collect()
}

/// Removes overrides, unless one of them has been modified since.
pub(crate) async fn forget(
    node: &Node,
    key: &ServiceKey,
    overlays: Vec<(CellKey, Revision)>,
    deadline: Instant,
) -> Result<(), Failure> {
    let gone = |(key, at)| CellWrite { key, expected: Expected::Written(at), fate: Fate::Removed };
    write_cells(node, key, overlays.into_iter().map(gone).collect(), deadline).await?;
    Ok(())
}

/// The kind of a batch metadata change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MetadataEdit {
    /// Add or replace keys.
    Put,
    /// Remove keys from the override.
    Take,
}

/// Updates the override metadata of the named instances, or of all if `named` is empty. `unsaid`
/// returns the initial override for an instance that has none. Returns the affected addresses and
/// whether the instances are ephemeral.
pub(crate) async fn edit_metadata(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    named: &[Place],
    (edit, metadata): (MetadataEdit, &Metadata),
    unsaid: fn(&Instance) -> Overlay,
    deadline: Instant,
) -> Result<(Vec<Place>, bool), NamingError> {
    let service = look(node, key);
    let all = service.instances.iter().map(|it| (it.place(), unsaid(it)));
    let wanted: Vec<_> = all.filter(|it| named.is_empty() || named.contains(&it.0)).collect();
    for (Place { ip, port, cluster }, unsaid) in &wanted {
        let change = |before: Overlay| Overlay {
            metadata: match edit {
                MetadataEdit::Put => before.metadata.with(metadata),
                MetadataEdit::Take => before.metadata.without(metadata),
            },
            ..before
        };
        overlay(node, key, (ip, *port, cluster), (unsaid, deadline), change).await?;
    }
    Ok((wanted.into_iter().map(|(place, _)| place).collect(), service.is_ephemeral))
}
