//! Searches services by name, instance address and health, and lists a service's instances.
//! Blocking, because it reads every candidate service.

use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{Instance, ServiceKey};
use quorate_raft::node::Node;

use super::records::{self, Service};
use super::services;
use crate::auth::{Allowed, Caller, Read};
use crate::domain::ListSlice;
use crate::domain::cancel::Cancellation;

/// The criteria of a service search.
#[derive(Debug, Clone)]
pub(crate) struct ServiceFilter {
    /// The namespace, or `None` for all.
    pub(crate) namespace: Option<String>,
    /// A lowercase substring of the name or group. Empty matches anything.
    pub(crate) name: String,
    /// A prefix of an instance's `ip:port`. Empty matches any service, even one without instances.
    pub(crate) address: String,
    /// Whether services with unhealthy instances sort first. Otherwise the order is by name.
    pub(crate) is_by_health: bool,
    pub(crate) skip: usize,
    pub(crate) limit: usize,
}

/// A service with its instance counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceSummary {
    pub(crate) key: ServiceKey,
    pub(crate) clusters: usize,
    pub(crate) instances: usize,
    pub(crate) healthy: usize,
    pub(crate) enabled: usize,
    pub(crate) is_ephemeral: bool,
    /// Whether the protection threshold is reached, so that clients receive all instances.
    pub(crate) is_protected: bool,
    pub(crate) may_write: bool,
}

fn row(caller: &Caller, service: &Service) -> ServiceSummary {
    let all = &service.instances;
    let count = |is: fn(&&Instance) -> bool| all.iter().filter(is).count();
    ServiceSummary {
        key: service.key.clone(),
        clusters: service.clusters().len(),
        instances: all.len(),
        healthy: count(|it| it.healthy),
        enabled: count(|it| it.enabled),
        is_ephemeral: service.is_ephemeral,
        is_protected: InstanceFilter::default().apply(all, service.threshold()).is_protected,
        may_write: caller.can_write(&service.key),
    }
}

fn has_address_prefix(instance: &Instance, address: &str) -> bool {
    // Clients register IPv6 addresses with or without brackets.
    let plain = |text: &str| text.replace(['[', ']'], "");
    plain(&format!("{}:{}", instance.ip, instance.port)).starts_with(&plain(address))
}

/// Returns a slice of the matching services that the caller may read.
pub(crate) fn find(
    node: &Node,
    caller: &Caller,
    filter: &ServiceFilter,
    cancellation: &Cancellation,
) -> ListSlice<ServiceSummary> {
    let ServiceFilter { namespace, name, address, is_by_health, skip, limit } = filter;
    let mut keys = services::all(node, caller, namespace.as_deref(), cancellation);
    let has = |text: &str| text.to_lowercase().contains(name);
    keys.retain(|key| name.is_empty() || has(key.name()) || has(key.group()));
    let snapshot = |key: &ServiceKey| records::snapshot(node, key);
    if address.is_empty() && !is_by_health {
        return ListSlice::select(keys, *skip, *limit).map(|key| row(caller, &snapshot(&key)));
    }
    let found = cancellation.until_canceled(&keys).map(|key| snapshot(key));
    let found = found.filter(|it| {
        address.is_empty() || it.instances.iter().any(|it| has_address_prefix(it, address))
    });
    let mut rows: Vec<ServiceSummary> = found.map(|service| row(caller, &service)).collect();
    if *is_by_health {
        rows.sort_by_key(|row| row.healthy == row.instances);
    }
    ListSlice::select(rows, *skip, *limit)
}

/// Returns a slice of a service's instances, unhealthy ones first, filtered by cluster and address
/// prefix. Also returns whether they are ephemeral. Returns `None` for an unknown service.
pub(crate) fn instances(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    (cluster, address): (Option<&str>, &str),
    (skip, limit): (usize, usize),
) -> Option<(ListSlice<Instance>, bool)> {
    let service = Some(records::snapshot(node, key)).filter(|service| service.exists)?;
    let mut all = service.instances;
    all.retain(|it| {
        cluster.is_none_or(|name| name == it.cluster()) && has_address_prefix(it, address)
    });
    all.sort_by_cached_key(|it| (it.healthy, it.instance_address()));
    Some((ListSlice::select(all, skip, limit), service.is_ephemeral))
}
