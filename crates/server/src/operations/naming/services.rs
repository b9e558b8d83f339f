//! Creates, updates, deletes and lists services and their clusters.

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

/// Timeout for notifying peers of a deletion.
const TOLD_WITHIN: Duration = Duration::from_secs(1);

/// Creates a service.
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

/// Replaces NaN and infinity, which JSON cannot represent, with 0.
fn finite(threshold: f32) -> f32 {
    if threshold.is_finite() { threshold } else { 0.0 }
}

fn absent(key: &ServiceKey) -> NamingError {
    NamingError::new(NamingCode::NoService, format!("service {} not found!", key.grouped()))
}

/// Updates the settings of a known service.
async fn change(
    node: &Node,
    key: &ServiceKey,
    deadline: Instant,
    change: impl Fn(ServiceSettings) -> ServiceSettings,
) -> Result<(), NamingError> {
    let changed = rewrite(node, Subject::Service(key.clone()), deadline, |state| {
        // If the service has instances, they determine whether it is ephemeral.
        let is_ephemeral = agreed::look(node, key).is_ephemeral;
        let (before, at) = match agreed::said(state, key) {
            Some(Agreed { value, at }) => (ServiceSettings { is_ephemeral, ..value }, Some(at)),
            None => (ServiceSettings { is_ephemeral, ..ServiceSettings::default() }, None),
        };
        Ok((vec![agreed::put(agreed::service_cell(key), &change(before), at)], ()))
    });
    changed.await.map(drop)
}

/// Updates a service's protection threshold, selector and metadata. Its clusters and kind are kept.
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

/// Sets the settings of one of a service's clusters.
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

/// Deletes a service that has no instances, with its settings and overrides.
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
    // Nodes retain an empty service for a minute. One that misses this message keeps it until then.
    let others_until = deadline.min(Instant::now() + TOLD_WITHIN);
    ask_all::<()>(node, Question::RemoveService(ServiceKey::clone(key)), Some(others_until)).await;
    Ok(())
}

/// Returns a service's current state, whether or not it exists.
pub(crate) fn look(node: &Node, key: &Allowed<Read, ServiceKey>) -> Service {
    agreed::look(node, key)
}

/// Returns a service, or an error if it does not exist.
pub(crate) fn get(node: &Node, key: &Allowed<Read, ServiceKey>) -> Result<Service, NamingError> {
    let service = agreed::look(node, key);
    if service.exists {
        return Ok(service);
    }
    let (namespace, service) = (key.namespace(), key.grouped());
    let text = format!("service not found, namespace: {namespace}, serviceName: {service}");
    Err(NamingError::new(NamingCode::NoService, text))
}

/// Returns whether a service has instances or stored settings.
pub(crate) fn is_there(node: &Node, key: &ServiceKey) -> bool {
    let is_agreed = || {
        let state = node.store().freeze();
        agreed::said(&state, key).is_some() || !agreed::instances(&state, key).is_empty()
    };
    node.naming().is_published(key) || is_agreed()
}

/// Returns whether a service has stored settings, or has or recently had instances.
pub(crate) fn is_known(node: &Node, key: &ServiceKey) -> bool {
    agreed::look(node, key).exists
}

/// Like [`is_known`], for an authorized key.
pub(crate) fn exists<A>(node: &Node, key: &Allowed<A, ServiceKey>) -> bool {
    agreed::look(node, key).exists
}

/// Returns the catalog API's error for an unknown service.
pub(crate) fn not_in_catalog(key: &ServiceKey) -> NamingError {
    NamingError::not_found(NamingCode::Server, format!("service {} is not found!", key.grouped()))
}

/// Returns a service with the instances of one cluster or of all. The service and the cluster must
/// exist.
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

/// Returns the known services that the caller may read, optionally within one namespace, ordered by
/// namespace, group and name.
pub(crate) fn all(
    node: &Node,
    caller: &Caller,
    namespace: Option<&str>,
    is_waited: &IsWaited,
) -> Vec<Allowed<Read, ServiceKey>> {
    let all = is_waited.during(known(node, namespace));
    all.filter(|key| caller.sees(key)).map(Allowed::by_server).collect()
}

/// Returns the number of known services.
pub(crate) fn count(node: &Node, is_waited: &IsWaited) -> usize {
    is_waited.during(known(node, None)).count()
}

/// Returns all known services without authorization, for the server's own use.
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

/// Returns the sorted names of the services in a group that the caller may read.
pub(crate) fn names(
    node: &Node,
    caller: &Caller,
    (namespace, group): (&str, &str),
    is_waited: &IsWaited,
) -> Vec<String> {
    let all = all(node, caller, Some(namespace), is_waited);
    all.iter().filter(|key| key.group() == group).map(|key| key.name().to_owned()).collect()
}
