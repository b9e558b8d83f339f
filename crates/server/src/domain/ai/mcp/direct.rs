//! `DIRECT` endpoints. The server document lists their addresses, and gateways subscribe to them as
//! persistent instances of a service that the registry derives from that list.
//!
//! The service records the list from which it was derived. While that is the document's list, the
//! instances count, so operators can manage them like any others. Otherwise the document counts.
//! The documents that Nacos or release 0.3 stored have no list.

use quorate_core::content::Md5;
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, SEPARATOR, Table};
use quorate_core::naming::{DEFAULT_CLUSTER, Instance, Metadata, ServiceKey};
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

use super::layout::own_service;
use crate::auth::AiName;
use crate::domain::ai::documents::encode;
use crate::domain::ai::error::AiError;
use crate::domain::ai::instances;
use crate::domain::operation::kv;
pub(super) use crate::domain::operation::registry_document::MAX_ADDRESSES;
use crate::domain::service_records::{self, Checker, Cluster};

/// The service metadata key with which Nacos marks the services of `DIRECT` endpoints.
const MARK: &str = "__nacos.ai.mcp.service__";
/// The service metadata key for the digest of the list from which the instances were derived.
const SOURCE: &str = "__quorate.mcp.source__";
/// The service metadata key for the addresses from before the first list. They apply again if a
/// document without a list is restored.
const UNLISTED: &str = "__quorate.mcp.unlisted__";

/// The address of a `DIRECT` endpoint.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct FixedAddress {
    pub(super) address: String,
    pub(super) port: u16,
}

impl From<&Instance> for FixedAddress {
    fn from(instance: &Instance) -> Self {
        Self { address: instance.ip.to_string(), port: instance.port }
    }
}

impl FixedAddress {
    pub(super) fn instance(&self) -> Result<Instance, AiError> {
        instances::parse(&self.address, &self.port.to_string(), Metadata::default())
    }
}

/// The handling of an existing instance at an address that is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExistingInstances {
    /// It keeps its health and override.
    Keep,
    /// It belongs to a version that no longer exists.
    Reset,
}

fn digest(addresses: &[FixedAddress]) -> String {
    Md5::compute(&encode(&addresses)).to_string()
}

fn metadata(state: &State, service: &ServiceKey) -> Metadata {
    service_records::settings(state, service).map(|it| it.value.metadata).unwrap_or_default()
}

/// Returns the addresses of a service's persistent instances.
pub(super) fn registered(state: &State, service: &ServiceKey) -> Vec<FixedAddress> {
    let instances = service_records::instances(state, service);
    let mut addresses: Vec<_> = instances.iter().map(|it| FixedAddress::from(&it.value)).collect();
    addresses.sort_unstable();
    addresses
}

/// Returns whether a service's instances were derived from a document.
pub(super) fn is_derived(state: &State, service: &ServiceKey) -> bool {
    metadata(state, service).get(SOURCE).is_some()
}

/// Returns the addresses of a version whose document has the list `listed`, if the instances of its
/// service do not yet belong to that document.
pub(super) fn unapplied(
    state: &State,
    service: &ServiceKey,
    listed: &[FixedAddress],
) -> Option<Vec<FixedAddress>> {
    let metadata = metadata(state, service);
    if listed.is_empty() {
        metadata.get(SOURCE)?;
        let unlisted = metadata.get(UNLISTED).and_then(|json| serde_json::from_str(json).ok());
        return Some(unlisted.unwrap_or_default());
    }
    let is_applied = metadata.get(SOURCE).is_some_and(|source| source == digest(listed));
    (!is_applied).then(|| listed.to_vec())
}

/// Returns whether the registry created a service for `DIRECT` endpoints.
pub(super) fn is_managed(state: &State, service: &ServiceKey) -> bool {
    metadata(state, service).get(MARK).is_some()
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

/// Returns the writes that leave a service with instances at exactly these addresses.
fn replace_instances(
    state: &State,
    service: &ServiceKey,
    addresses: &[FixedAddress],
    existing: ExistingInstances,
) -> Vec<KvOp> {
    let mut obsolete = instance_keys(state, service);
    let mut writes = Vec::new();
    for instance in addresses.iter().filter_map(|address| address.instance().ok()) {
        let key = service_records::instance_key(service, &instance.ip, instance.port);
        let is_kept = existing == ExistingInstances::Keep;
        let overlay =
            service_records::override_key(service, &instance.ip, instance.port, DEFAULT_CLUSTER);
        obsolete.retain(|other| *other != key && (!is_kept || *other != overlay));
        if !is_kept || state.kv_entry(&key).is_none() {
            writes.push(put(key, &instance));
        }
    }
    obsolete.into_iter().map(delete).chain(writes).collect()
}

/// Returns the writes that derive a service from a list. They conflict with any other derivation.
pub(super) fn set(
    state: &State,
    service: &ServiceKey,
    listed: &[FixedAddress],
    existing: ExistingInstances,
) -> Vec<KvOp> {
    let key = service_records::service_key(service);
    let revision = state.kv_entry(&key).map(|entry| entry.modify_revision);
    let is_kept = existing == ExistingInstances::Keep;
    let stored = service_records::settings(state, service).filter(|_| is_kept);
    let mut settings = stored.map(|it| it.value).unwrap_or_default();
    let unchecked = Cluster { checker: Checker::None, ..Cluster::default() };
    settings.clusters.entry(DEFAULT_CLUSTER.to_owned()).or_insert(unchecked);
    settings.is_ephemeral = false;
    let mut marks = vec![(MARK, "true".to_owned())];
    if settings.metadata.get(UNLISTED).is_none() {
        let before = if is_kept { registered(state, service) } else { Vec::new() };
        marks.push((UNLISTED, serde_json::to_string(&before).unwrap_or_default()));
    }
    marks.push((SOURCE, digest(listed)));
    let marks: Metadata = marks.iter().map(|(name, value)| (*name, value.as_str())).collect();
    settings.metadata = settings.metadata.with(&marks);
    let mut writes = replace_instances(state, service, listed, existing);
    writes.push(kv::put(key, &settings, revision));
    writes
}

/// Returns the writes that make a version's service match its document, if it does not.
pub(super) fn apply(state: &State, service: &ServiceKey, listed: &[FixedAddress]) -> Vec<KvOp> {
    let Some(addresses) = unapplied(state, service, listed) else { return Vec::new() };
    if !listed.is_empty() {
        return set(state, service, listed, ExistingInstances::Keep);
    }
    let Some(mut stored) =
        service_records::settings(state, service).filter(|_| !addresses.is_empty())
    else {
        return remove(state, service);
    };
    let marks: Metadata = [(SOURCE, ""), (UNLISTED, "")].into_iter().collect();
    stored.value.metadata = stored.value.metadata.without(&marks);
    let mut writes = replace_instances(state, service, &addresses, ExistingInstances::Keep);
    writes.push(kv::put(
        service_records::service_key(service),
        &stored.value,
        Some(stored.revision),
    ));
    writes
}

/// Returns the writes that delete a service with its persistent instances.
pub(super) fn remove(state: &State, service: &ServiceKey) -> Vec<KvOp> {
    let key = service_records::service_key(service);
    let revision = state.kv_entry(&key).map(|entry| entry.modify_revision);
    let precondition = revision.map_or(Precondition::Any, Precondition::Written);
    let instances = instance_keys(state, service).into_iter().map(delete);
    instances.chain([KvOp { precondition, ..delete(key) }]).collect()
}
