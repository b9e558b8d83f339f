//! Services themselves: making, changing, removing, finding them, and their clusters.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::kind::cell::{CellWrite, Expected, Fate, SEPARATOR, Table};
use quorate_core::naming::{Metadata, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::agreed::{self, Agreed, Cluster, Selector, Service, ServiceSettings};
use super::{NamingCode, NamingError, write_cells};
use crate::access::{Allowed, Caller, Read, Write};
use crate::ask::{Question, ask_all};
use crate::failure::{Failure, Subject};
use crate::operations::rewrite::rewrite;
use crate::operations::waited::IsWaited;

/// How long a removal waits for nodes that do not answer.
const TOLD_WITHIN: Duration = Duration::from_secs(1);

/// Makes a service.
pub(crate) async fn create(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    said: ServiceSettings,
    deadline: Instant,
) -> Result<(), NamingError> {
    let exists = || {
        let text = format!("specified service {} already exists!", key.grouped());
        NamingError::new(NamingCode::ServiceExists, text)
    };
    if is_there(node, key) {
        return Err(exists());
    }
    let said = ServiceSettings { protect_threshold: finite(said.protect_threshold), ..said };
    let write = agreed::put(agreed::service_cell(key), &said, None);
    match write_cells(node, key, vec![write], deadline).await {
        Ok(_) => Ok(()),
        Err(Failure::Exists { .. }) => Err(exists()),
        Err(failure) => Err(failure.into()),
    }
}

/// JSON has no form for what is no number.
fn finite(threshold: f32) -> f32 {
    if threshold.is_finite() { threshold } else { 0.0 }
}

fn absent(key: &ServiceKey) -> NamingError {
    NamingError::new(NamingCode::NoService, format!("service {} not found!", key.grouped()))
}

/// Changes what is said of a service that is known.
async fn change(
    node: &Node,
    key: &ServiceKey,
    deadline: Instant,
    change: impl Fn(ServiceSettings) -> ServiceSettings,
) -> Result<(), NamingError> {
    let changed = rewrite(node, Subject::Service(key.clone()), deadline, |state| {
        // Of the kind that its instances are of, if it has any.
        let is_ephemeral = agreed::look(node, key).is_ephemeral;
        let (before, at) = match agreed::said(state, key) {
            Some(Agreed { value, at }) => (ServiceSettings { is_ephemeral, ..value }, Some(at)),
            None => (ServiceSettings { is_ephemeral, ..ServiceSettings::default() }, None),
        };
        Ok((vec![agreed::put(agreed::service_cell(key), &change(before), at)], ()))
    });
    changed.await.map(drop)
}

/// Changes threshold, selector and metadata: its clusters and its kind stay.
pub(crate) async fn update(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    (threshold, selector, metadata): (f32, Selector, Metadata),
    deadline: Instant,
) -> Result<(), NamingError> {
    if !agreed::look(node, key).exists {
        return Err(absent(key));
    }
    change(node, key, deadline, |before| ServiceSettings {
        protect_threshold: finite(threshold),
        selector: selector.clone(),
        metadata: metadata.clone(),
        ..before
    })
    .await
}

/// Says something of a cluster.
pub(crate) async fn set_cluster(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    name: &str,
    cluster: Cluster,
    deadline: Instant,
) -> Result<(), NamingError> {
    if !agreed::look(node, key).exists {
        let (group, service) = (key.group(), key.name());
        let text = format!("service not found groupName: {group},serviceName: {service}");
        return Err(NamingError::new(NamingCode::Server, text));
    }
    change(node, key, deadline, |mut before| {
        before.clusters.insert(name.to_owned(), cluster.clone());
        before
    })
    .await
}

/// Removes a service that has no instances, and all that was said of it.
pub(crate) async fn remove(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    deadline: Instant,
) -> Result<(), NamingError> {
    let service = agreed::look(node, key);
    if !service.exists {
        return Err(absent(key));
    }
    if !service.instances.is_empty() {
        let text = format!(
            "Service {} is not empty, can't be delete. Please unregister instance first",
            key.grouped()
        );
        return Err(NamingError::new(NamingCode::ServiceInUse, text));
    }
    let state = node.store().freeze();
    let prefix = format!("{}{SEPARATOR}", key.as_str());
    let overlays = state.cells_under(Table::Overlay, &prefix).map(|(key, _)| key.clone());
    let cells = std::iter::once(agreed::service_cell(key)).chain(overlays);
    let gone = |key| CellWrite { key, expected: Expected::Any, fate: Fate::Removed };
    write_cells(node, key, cells.map(gone).collect(), deadline).await?;
    // Each node remembers for a minute who was there. One that does not answer goes on doing so.
    let others_until = deadline.min(Instant::now() + TOLD_WITHIN);
    ask_all::<()>(node, Question::RemoveService(ServiceKey::clone(key)), Some(others_until)).await;
    Ok(())
}

/// A service as it is.
pub(crate) fn look(node: &Node, key: &Allowed<Read, ServiceKey>) -> Service {
    agreed::look(node, key)
}

/// A service that must be there.
pub(crate) fn get(node: &Node, key: &Allowed<Read, ServiceKey>) -> Result<Service, NamingError> {
    let service = agreed::look(node, key);
    if service.exists {
        return Ok(service);
    }
    let (namespace, service) = (key.namespace(), key.grouped());
    let text = format!("service not found, namespace: {namespace}, serviceName: {service}");
    Err(NamingError::new(NamingCode::NoService, text))
}

/// Whether it has instances, or something is said of it.
pub(crate) fn is_there(node: &Node, key: &ServiceKey) -> bool {
    let is_agreed = || {
        let state = node.store().freeze();
        agreed::said(&state, key).is_some() || !agreed::instances(&state, key).is_empty()
    };
    node.naming().is_published(key) || is_agreed()
}

/// Whether a service has or had instances, or something is said of it.
pub(crate) fn is_known(node: &Node, key: &ServiceKey) -> bool {
    agreed::look(node, key).exists
}

/// Whether anything is known of a service.
pub(crate) fn exists<A>(node: &Node, key: &Allowed<A, ServiceKey>) -> bool {
    agreed::look(node, key).exists
}

/// What the catalog says of a service that nobody knows.
pub(crate) fn not_in_catalog(key: &ServiceKey) -> NamingError {
    NamingError::not_found(NamingCode::Server, format!("service {} is not found!", key.grouped()))
}

/// A service with the instances of one cluster, or of all. Both must be there.
pub(crate) fn of_cluster(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    cluster: Option<&str>,
) -> Result<Service, NamingError> {
    let mut service = agreed::look(node, key);
    if !service.exists {
        return Err(not_in_catalog(key));
    }
    if let Some(cluster) = cluster {
        service.instances.retain(|it| it.cluster() == cluster);
        if service.instances.is_empty() {
            return Err(NamingError::not_found(
                NamingCode::Server,
                format!("cluster {cluster} is not found!"),
            ));
        }
    }
    Ok(service)
}

/// The services of a namespace, or of all, that the caller may read: those that have instances, had some
/// lately, or of which something is said. By namespace, group, name.
pub(crate) fn all(
    node: &Node,
    caller: &Caller,
    namespace: Option<&str>,
    is_waited: &IsWaited,
) -> Vec<Allowed<Read, ServiceKey>> {
    let all = is_waited.during(known(node, namespace));
    all.filter(|key| caller.sees(key)).map(Allowed::by_server).collect()
}

/// How many services are known.
pub(crate) fn count(node: &Node, is_waited: &IsWaited) -> usize {
    is_waited.during(known(node, None)).count()
}

/// All that are known, for what the server does by itself.
pub(crate) fn known(node: &Node, namespace: Option<&str>) -> BTreeSet<ServiceKey> {
    let mut all: BTreeSet<_> = node.naming().services(namespace).into_iter().collect();
    let state = node.store().freeze();
    let prefix = namespace.map(|namespace| format!("{namespace}{SEPARATOR}")).unwrap_or_default();
    let now = node.steady_time();
    for table in [Table::Service, Table::Instance] {
        let cells = state.cells_under(table, &prefix).filter(|(_, cell)| cell.is_alive(now));
        all.extend(cells.filter_map(|(key, _)| key.service()));
    }
    all
}

/// The names of the services of a group that the caller may read, in order.
pub(crate) fn names(
    node: &Node,
    caller: &Caller,
    (namespace, group): (&str, &str),
    is_waited: &IsWaited,
) -> Vec<String> {
    let all = all(node, caller, Some(namespace), is_waited);
    all.iter().filter(|key| key.group() == group).map(|key| key.name().to_owned()).collect()
}
