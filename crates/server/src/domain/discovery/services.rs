//! Creates, updates, deletes and lists services and their clusters.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::model::kv::{KvOp, Mutation, Precondition, SEPARATOR, Table};
use quorate_core::naming::{Metadata, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::state::Naming;
use super::{outage_record, outages, write_kv};
use crate::auth::{Allowed, Caller, Read, Write};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv;
use crate::domain::operation::naming_error::{NamingCode, NamingError};
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery};
use crate::domain::operation::propose::update_kv;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::service_records::{
    self, Cluster, Selector, Service, ServiceSettings, Versioned,
};

/// Tells a node that an empty service was deleted.
pub(crate) const REMOVE_SERVICE: PeerMethod<ServiceKey, ()> =
    PeerMethod::new(PeerQuery::RemoveService, Duration::from_secs(1));

/// Creates a service.
pub(crate) async fn create(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    settings: ServiceSettings,
    deadline: Instant,
) -> Result<(), NamingError> {
    let exists = || {
        let text = format!("specified service {} already exists!", key.grouped_name());
        NamingError::new(NamingCode::ServiceExists, text)
    };
    if has_instances_or_settings(node, key) {
        return Err(exists());
    }
    let settings =
        ServiceSettings { protect_threshold: finite(settings.protect_threshold), ..settings };
    let write = kv::put(service_records::service_key(key), &settings, None);
    match write_kv(node, key, vec![write], deadline).await {
        Ok(_) => Ok(()),
        Err(OperationError::Exists { .. }) => Err(exists()),
        Err(failure) => Err(failure.into()),
    }
}

/// Replaces NaN and infinity, which JSON cannot represent, with 0.
fn finite(threshold: f32) -> f32 {
    if threshold.is_finite() { threshold } else { 0.0 }
}

fn not_found(key: &ServiceKey) -> NamingError {
    NamingError::new(NamingCode::NoService, format!("service {} not found!", key.grouped_name()))
}

/// Updates the settings of a known service.
async fn change(
    node: &Node,
    key: &ServiceKey,
    deadline: Instant,
    change: impl Fn(ServiceSettings) -> ServiceSettings,
) -> Result<(), NamingError> {
    let changed = update_kv(node, Subject::Service(key.clone()), deadline, |state| {
        // If the service has instances, they determine whether it is ephemeral.
        let is_ephemeral = service_records::snapshot(node, key).is_ephemeral;
        let (before, at) = match service_records::settings(state, key) {
            Some(Versioned { value, revision: at }) => {
                (ServiceSettings { is_ephemeral, ..value }, Some(at))
            }
            None => (ServiceSettings { is_ephemeral, ..ServiceSettings::default() }, None),
        };
        Ok((vec![kv::put(service_records::service_key(key), &change(before), at)], ()))
    });
    changed.await.map(drop)
}

/// The settings of a service that an update replaces.
pub(crate) struct ServiceOptions {
    pub(crate) protect_threshold: f32,
    pub(crate) selector: Selector,
    pub(crate) metadata: Metadata,
}

/// Updates a service's protection threshold, selector and metadata. Its clusters, and whether it is
/// ephemeral, stay unchanged.
pub(crate) async fn update(
    node: &Node,
    key: &Allowed<Write, ServiceKey>,
    ServiceOptions { protect_threshold, selector, metadata }: ServiceOptions,
    deadline: Instant,
) -> Result<(), NamingError> {
    if !service_records::snapshot(node, key).exists {
        return Err(not_found(key));
    }
    change(node, key, deadline, |before| ServiceSettings {
        protect_threshold: finite(protect_threshold),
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
    if !service_records::snapshot(node, key).exists {
        let group = key.group();
        let service = key.name();
        let text = format!("service not found groupName: {group},serviceName: {service}");
        return Err(NamingError::new(NamingCode::Server, text));
    }
    change(node, key, deadline, |mut before| {
        before.clusters.insert(name.to_owned(), cluster.clone());
        before
    })
    .await
}

/// Deletes a service that has no instances, with its settings, overrides and outage.
pub(crate) async fn remove(
    naming: &Naming,
    key: &Allowed<Write, ServiceKey>,
    deadline: Instant,
) -> Result<(), NamingError> {
    let node = &naming.node;
    let service = service_records::snapshot(node, key);
    if !service.exists && outages::find(naming, key).is_none() {
        return Err(not_found(key));
    }
    if !service.instances.is_empty() {
        let text = format!(
            "Service {} is not empty, can't be delete. Please unregister instance first",
            key.grouped_name()
        );
        return Err(NamingError::new(NamingCode::ServiceInUse, text));
    }
    let state = node.store().snapshot();
    let prefix = format!("{}{SEPARATOR}", key.as_str());
    let overrides =
        state.kv_entries_with_prefix(Table::Overlay, &prefix).map(|(key, _)| key.clone());
    let outage = [outage_record::key(key)];
    let cells = std::iter::once(service_records::service_key(key)).chain(overrides).chain(outage);
    let delete = |key| KvOp { key, precondition: Precondition::Any, mutation: Mutation::Delete };
    write_kv(node, key, cells.map(delete).collect(), deadline).await?;
    // Each node keeps an empty service listed for a minute, so notify all nodes to drop it now. A node
    // that misses this message lists the service until the minute is over.
    REMOVE_SERVICE.query_all_until(node, ServiceKey::clone(key), deadline).await;
    Ok(())
}

/// Returns a service's current state, whether or not it exists.
pub(crate) fn snapshot(node: &Node, key: &Allowed<Read, ServiceKey>) -> Service {
    service_records::snapshot(node, key)
}

/// Returns a service, or an error if it does not exist.
pub(crate) fn get(node: &Node, key: &Allowed<Read, ServiceKey>) -> Result<Service, NamingError> {
    let service = service_records::snapshot(node, key);
    if service.exists {
        return Ok(service);
    }
    let namespace = key.namespace();
    let service = key.grouped_name();
    let text = format!("service not found, namespace: {namespace}, serviceName: {service}");
    Err(NamingError::new(NamingCode::NoService, text))
}

/// Returns whether a service has instances or stored settings.
pub(crate) fn has_instances_or_settings(node: &Node, key: &ServiceKey) -> bool {
    let is_replicated = || {
        let state = node.store().snapshot();
        service_records::settings(&state, key).is_some()
            || !service_records::instances(&state, key).is_empty()
    };
    node.naming().is_published(key) || is_replicated()
}

/// Returns whether a service has stored settings, or has or recently had instances.
pub(crate) fn is_known(node: &Node, key: &ServiceKey) -> bool {
    service_records::snapshot(node, key).exists
}

/// Like [`is_known`], for an authorized key.
pub(crate) fn exists<A>(node: &Node, key: &Allowed<A, ServiceKey>) -> bool {
    service_records::snapshot(node, key).exists
}

/// Returns the error that Nacos's catalog API gives for an unknown service.
pub(crate) fn not_in_catalog(key: &ServiceKey) -> NamingError {
    NamingError::not_found(
        NamingCode::Server,
        format!("service {} is not found!", key.grouped_name()),
    )
}

/// Returns a service with the instances of one cluster or of all. The service and the cluster must
/// exist.
pub(crate) fn get_cluster(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    cluster: Option<&str>,
) -> Result<Service, NamingError> {
    let mut service = service_records::snapshot(node, key);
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
    cancellation: &Cancellation,
) -> Vec<Allowed<Read, ServiceKey>> {
    let all = cancellation.until_canceled(candidates(node, caller, namespace));
    all.filter(|key| caller.can_list(key)).map(Allowed::unchecked).collect()
}

/// Returns the number of known services.
pub(crate) fn count(node: &Node, cancellation: &Cancellation) -> usize {
    cancellation.until_canceled(all_unchecked(node, None)).count()
}

/// Like [`all_unchecked`], but skips the namespaces in which the caller has no permission. The caller
/// may still lack the permission for a returned service.
pub(crate) fn candidates(
    node: &Node,
    caller: &Caller,
    namespace: Option<&str>,
) -> BTreeSet<ServiceKey> {
    let permitted = caller.namespace_patterns();
    if namespace.is_some() || permitted.iter().any(|it| it.contains('*')) {
        return all_unchecked(node, namespace);
    }
    permitted.into_iter().flat_map(|id| all_unchecked(node, Some(id))).collect()
}

/// Returns all known services without authorization, for the server's own use.
pub(crate) fn all_unchecked(node: &Node, namespace: Option<&str>) -> BTreeSet<ServiceKey> {
    let mut all: BTreeSet<_> = node.naming().services(namespace).into_iter().collect();
    let state = node.store().snapshot();
    let prefix = namespace.map(|namespace| format!("{namespace}{SEPARATOR}")).unwrap_or_default();
    let now = node.monotonic_time();
    for table in [Table::Service, Table::Instance] {
        let cells =
            state.kv_entries_with_prefix(table, &prefix).filter(|(_, kv_key)| kv_key.is_live(now));
        all.extend(cells.filter_map(|(key, _)| key.service()));
    }
    all
}

/// Returns the sorted names of the services in a group that the caller may read.
pub(crate) fn names(
    node: &Node,
    caller: &Caller,
    namespace: &str,
    group: &str,
    cancellation: &Cancellation,
) -> Vec<String> {
    let all = all(node, caller, Some(namespace), cancellation);
    all.iter().filter(|key| key.group() == group).map(|key| key.name().to_owned()).collect()
}
