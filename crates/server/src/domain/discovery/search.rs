//! Searches services by name, instance address, metadata and status, and lists a service's
//! instances. Blocking, because it reads every candidate service.

use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{Instance, Metadata, ServiceKey};
use serde::{Deserialize, Serialize};

use super::outages::{self, Outage};
use super::services;
use super::serving::ServingScan;
use super::state::Naming;
use crate::auth::{Allowed, Caller, Read};
use crate::codec::{glob, name_filter};
use crate::domain::operation::paging::ListSlice;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::service_records::{self, Service};

/// The criteria of a service search.
#[derive(Debug, Clone)]
pub(crate) struct ServiceFilter {
    /// The namespace, or `None` for all.
    pub(crate) namespace: Option<String>,
    /// A lowercase [`name_filter`] for the name or group.
    pub(crate) name: String,
    /// A prefix of an instance's `ip:port`. Empty matches any service, even one without instances.
    pub(crate) address: String,
    /// Conditions that the metadata of the service, or of one of its instances, must satisfy.
    pub(crate) metadata: MetadataFilter,
    /// The allowed statuses. An empty list allows all.
    pub(crate) statuses: Vec<ServiceStatus>,
    /// Whether to sort by status, worst first. Otherwise the order is by name.
    pub(crate) is_by_health: bool,
    pub(crate) skip: usize,
    pub(crate) limit: usize,
}

/// Conditions that must all hold: `key`, or `key=value` with a glob as the value.
#[derive(Debug, Clone, Default)]
pub(crate) struct MetadataFilter(pub(crate) Vec<String>);

impl MetadataFilter {
    fn matches(&self, metadata: &Metadata) -> bool {
        self.0.iter().all(|condition| {
            let (key, pattern) = condition.split_once('=').unwrap_or((condition, "*"));
            metadata.get(key.trim()).is_some_and(|value| glob::matches(pattern.trim(), value))
        })
    }

    fn matches_service(&self, service: &Service) -> bool {
        self.0.is_empty()
            || service.settings.as_ref().is_some_and(|settings| self.matches(&settings.metadata))
            || service.instances.iter().any(|instance| self.matches(&instance.metadata))
    }
}

/// The health of a service as its clients see it. Sorting by it puts failing services first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ServiceStatus {
    /// No healthy instance receives traffic.
    Down,
    /// Some instance is unhealthy, is disabled or has the weight 0.
    Degraded,
    Ok,
    /// The service has no instances, and has not recently lost them.
    Empty,
}

/// A service with its instance counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceSummary {
    pub(crate) key: ServiceKey,
    pub(crate) clusters: usize,
    pub(crate) instances: usize,
    pub(crate) healthy: usize,
    /// Number of instances whose health nothing checks.
    pub(crate) unchecked: usize,
    pub(crate) enabled: usize,
    /// Number of instances that receive traffic. It includes unhealthy ones while the protection
    /// threshold is reached.
    pub(crate) available: usize,
    /// Number of healthy instances that receive traffic, which determines the status.
    pub(crate) serving: usize,
    pub(crate) status: ServiceStatus,
    pub(crate) outage: Option<Outage>,
    pub(crate) is_ephemeral: bool,
    /// Whether the protection threshold is reached, so that clients receive all instances.
    pub(crate) is_protected: bool,
    pub(crate) may_write: bool,
}

/// Counts a service's instances.
pub(crate) fn summarize(naming: &Naming, caller: &Caller, service: &Service) -> ServiceSummary {
    let all = &service.instances;
    let count = |is: fn(&&Instance) -> bool| all.iter().filter(is).count();
    let listed = InstanceFilter::default().apply(all, service.threshold());
    let serving = count(|it| it.is_serving());
    let outage = if serving == 0 { outages::find(naming, &service.key) } else { None };
    let status = match serving {
        _ if all.is_empty() && outage.is_none() => ServiceStatus::Empty,
        0 => ServiceStatus::Down,
        serving if serving < all.len() => ServiceStatus::Degraded,
        _ => ServiceStatus::Ok,
    };
    ServiceSummary {
        key: service.key.clone(),
        clusters: service.clusters().len(),
        instances: all.len(),
        healthy: count(|it| it.healthy),
        unchecked: all.iter().filter(|it| !service.is_checked(it)).count(),
        enabled: count(|it| it.enabled),
        available: listed.instances.iter().filter(|it| it.healthy && it.weight > 0.0).count(),
        serving,
        status,
        outage,
        is_ephemeral: service.is_ephemeral,
        is_protected: listed.is_protected,
        may_write: caller.can_write(&service.key),
    }
}

fn has_address_prefix(instance: &Instance, address: &str) -> bool {
    // Clients register IPv6 addresses with or without brackets, so compare without them.
    let plain = |text: &str| text.replace(['[', ']'], "");
    address.is_empty()
        || plain(&format!("{}:{}", instance.ip, instance.port)).starts_with(&plain(address))
}

/// Returns the services that the caller may read. Unlike Nacos's lists, this keeps a service that
/// has lost its instances for as long as it is down.
pub(crate) fn listed(
    naming: &Naming,
    caller: &Caller,
    namespace: Option<&str>,
    cancellation: &Cancellation,
) -> Vec<ServiceKey> {
    let mut all = services::candidates(&naming.node, caller, namespace);
    let down = outages::tracked_services(naming).into_iter();
    all.extend(down.filter(|key| namespace.is_none_or(|it| it == key.namespace())));
    cancellation.until_canceled(all).filter(|key| caller.can_list(key)).collect()
}

/// Returns a slice of the matching services that the caller may read.
pub(crate) fn find(
    naming: &Naming,
    caller: &Caller,
    filter: &ServiceFilter,
    cancellation: &Cancellation,
) -> ListSlice<ServiceSummary> {
    let ServiceFilter { namespace, name, address, metadata, statuses, is_by_health, skip, limit } =
        filter;
    let mut keys = listed(naming, caller, namespace.as_deref(), cancellation);
    keys.retain(|key| [key.name(), key.group()].iter().any(|it| name_filter::matches(name, it)));
    let snapshot = |key: &ServiceKey| service_records::snapshot(&naming.node, key);
    let summary = |key: &ServiceKey| summarize(naming, caller, &snapshot(key));
    let reads_instances = !address.is_empty() || !metadata.0.is_empty();
    if !reads_instances && statuses.is_empty() && !is_by_health {
        return ListSlice::select(keys, *skip, *limit).map(|key| summary(&key));
    }
    // A service without a summary has the status `Ok`, and gets one only if it is on the page.
    let scan = ServingScan::new(&naming.node);
    let found = cancellation.until_canceled(&keys).filter_map(|key| {
        if !reads_instances && scan.all_serving(key).is_some() {
            return Some((key, None));
        }
        let service = snapshot(key);
        let has_address = service.instances.iter().any(|it| has_address_prefix(it, address));
        let is_match = (address.is_empty() || has_address) && metadata.matches_service(&service);
        is_match.then(|| (key, Some(summarize(naming, caller, &service))))
    });
    let status =
        |row: &Option<ServiceSummary>| row.as_ref().map_or(ServiceStatus::Ok, |it| it.status);
    let mut rows: Vec<_> =
        found.filter(|(_, row)| statuses.is_empty() || statuses.contains(&status(row))).collect();
    if *is_by_health {
        rows.sort_by_key(|(_, row)| status(row));
    }
    ListSlice::select(rows, *skip, *limit).map(|(key, row)| row.unwrap_or_else(|| summary(key)))
}

/// Selects one page of a service's instances.
#[derive(Debug)]
pub(crate) struct InstanceSearch<'a> {
    pub(crate) cluster: Option<&'a str>,
    /// A prefix that an instance's `ip:port` must have.
    pub(crate) address: &'a str,
    pub(crate) metadata: MetadataFilter,
    pub(crate) skip: usize,
    pub(crate) limit: usize,
}

/// Returns a service and a slice of its matching instances, unhealthy ones first. Returns `None` for
/// an unknown service.
pub(crate) fn instances(
    naming: &Naming,
    key: &Allowed<Read, ServiceKey>,
    search: &InstanceSearch<'_>,
) -> Option<(Service, ListSlice<Instance>)> {
    let InstanceSearch { cluster, address, metadata, skip, limit } = search;
    let service = Some(service_records::snapshot(&naming.node, key))
        .filter(|service| service.exists || outages::find(naming, key).is_some())?;
    let mut found: Vec<&Instance> = service.instances.iter().collect();
    found.retain(|it| {
        cluster.is_none_or(|name| name == it.cluster())
            && has_address_prefix(it, address)
            && metadata.matches(&it.metadata)
    });
    found.sort_by_cached_key(|it| (it.healthy, it.instance_address()));
    let page = ListSlice::select(found, *skip, *limit).map(Instance::clone);
    Some((service, page))
}
