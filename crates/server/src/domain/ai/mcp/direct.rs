//! `DIRECT` endpoints: persistent instances in a service that the registry creates and deletes with
//! a version. The writes have no conditions of their own, because they commit only together with
//! the server's version index.

use std::collections::BTreeMap;

use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, SEPARATOR, Table};
use quorate_core::naming::{DEFAULT_CLUSTER, Instance, ServiceKey};
use quorate_core::store::State;
use serde::Serialize;

use super::layout::own_service;
use crate::auth::AiName;
use crate::domain::ai::error::AiError;
use crate::domain::kv;
use crate::domain::naming::records::{self, Checker, Cluster, ServiceSettings};

/// The service metadata key with which Nacos marks the services of `DIRECT` endpoints.
const MARK: &str = "__nacos.ai.mcp.service__";

/// The handling of a service's existing instances when a `DIRECT` endpoint is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExistingInstances {
    Keep,
    /// Remove those at other addresses. One at the same address keeps its health and override.
    RemoveOthers,
    /// Remove them all, because they belong to a version that no longer exists.
    RemoveAll,
}

/// Returns whether the registry created a service for `DIRECT` endpoints.
pub(super) fn is_managed(state: &State, service: &ServiceKey) -> bool {
    records::settings(state, service).is_some_and(|it| it.value.metadata.get(MARK).is_some())
}

/// Returns the services that were created for the `DIRECT` endpoints of any version of a server.
pub(super) fn managed_services(state: &State, name: &AiName) -> Result<Vec<ServiceKey>, AiError> {
    let prefix = own_service(name, "")?;
    let keys = state.kv_entries_with_prefix(Table::Service, prefix.as_str());
    let services = keys.filter_map(|(key, _)| ServiceKey::from_record(&key.name).ok());
    Ok(services.filter(|service| name.owns(service) && is_managed(state, service)).collect())
}

fn put(key: KvKey, value: &impl Serialize) -> KvOp {
    KvOp { precondition: Precondition::Any, ..kv::put(key, value, None) }
}

fn delete(key: KvKey) -> KvOp {
    KvOp { key, precondition: Precondition::Any, mutation: Mutation::Delete }
}

/// Returns the keys of a service's persistent instances and overrides.
fn instance_keys(state: &State, service: &ServiceKey) -> Vec<KvKey> {
    let prefix = format!("{}{SEPARATOR}", service.as_str());
    let tables = [Table::Instance, Table::Overlay].into_iter();
    let entries = tables.flat_map(|table| state.kv_entries_with_prefix(table, &prefix));
    entries.map(|(key, _)| key.clone()).collect()
}

/// Returns the writes that register a `DIRECT` endpoint and create its service.
pub(super) fn set(
    state: &State,
    service: &ServiceKey,
    instance: &Instance,
    existing: ExistingInstances,
) -> Vec<KvOp> {
    let key = records::instance_key(service, &instance.ip, instance.port);
    let override_key = records::override_key(service, &instance.ip, instance.port, DEFAULT_CLUSTER);
    let is_removed = |other: &KvKey| match existing {
        ExistingInstances::Keep => false,
        ExistingInstances::RemoveOthers => *other != key && *other != override_key,
        ExistingInstances::RemoveAll => *other != key,
    };
    let removed = instance_keys(state, service).into_iter().filter(is_removed);
    let mut writes: Vec<_> = removed.map(delete).collect();
    let is_reset = existing == ExistingInstances::RemoveAll;
    if is_reset || !is_managed(state, service) {
        let cluster = Cluster { checker: Checker::None, ..Cluster::default() };
        let settings = ServiceSettings {
            metadata: [(MARK, "true")].into_iter().collect(),
            clusters: BTreeMap::from([(DEFAULT_CLUSTER.to_owned(), cluster)]),
            ..ServiceSettings::default()
        };
        writes.push(put(records::service_key(service), &settings));
    }
    if is_reset || state.kv_entry(&key).is_none() {
        writes.push(put(key, instance));
    }
    writes
}

/// Returns the writes that delete a service with its persistent instances.
pub(super) fn remove(state: &State, service: &ServiceKey) -> Vec<KvOp> {
    let keys = instance_keys(state, service).into_iter();
    keys.chain([records::service_key(service)]).map(delete).collect()
}
