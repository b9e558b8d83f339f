//! Finding services by name, by the address of an instance, and by how their instances are; and the instances
//! of one. Looks at each service in question: it blocks for so long.

use quorate_core::naming::listing::Filter;
use quorate_core::naming::{Instance, ServiceKey};
use quorate_raft::node::Node;

use super::agreed::{self, Service};
use super::services;
use crate::access::{Allowed, Caller, Read};
use crate::operations::ListPart;
use crate::operations::waited::IsWaited;

/// What is wanted of a list of services.
#[derive(Debug, Clone)]
pub(crate) struct ServiceFilter {
    /// A namespace; `None`: all of them.
    pub(crate) within: Option<String>,
    /// In lower case, somewhere in the name or the group; empty: anything.
    pub(crate) name: String,
    /// How `ip:port` of an instance begins; empty: any, and there need be none.
    pub(crate) address: String,
    /// Those with unhealthy instances first; else by name alone.
    pub(crate) is_by_health: bool,
    pub(crate) skip: usize,
    pub(crate) most: usize,
}

/// A service with how many instances it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceSummary {
    pub(crate) key: ServiceKey,
    pub(crate) clusters: usize,
    pub(crate) instances: usize,
    pub(crate) healthy: usize,
    pub(crate) enabled: usize,
    pub(crate) is_ephemeral: bool,
    /// So few are healthy that clients are given all.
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
        is_protected: Filter::default().choose(all, service.threshold()).is_protected,
        may_write: caller.may_write(&service.key),
    }
}

fn is_at(instance: &Instance, address: &str) -> bool {
    // Some clients register IPv6 in brackets, and some without.
    let plain = |text: &str| text.replace(['[', ']'], "");
    plain(&format!("{}:{}", instance.ip, instance.port)).starts_with(&plain(address))
}

/// A part of the services that the caller may read.
pub(crate) fn find(
    node: &Node,
    caller: &Caller,
    wanted: &ServiceFilter,
    is_waited: &IsWaited,
) -> ListPart<ServiceSummary> {
    let ServiceFilter { within, name, address, is_by_health, skip, most } = wanted;
    let mut keys = services::all(node, caller, within.as_deref(), is_waited);
    let has = |text: &str| text.to_lowercase().contains(name);
    keys.retain(|key| name.is_empty() || has(key.name()) || has(key.group()));
    let look = |key: &ServiceKey| agreed::look(node, key);
    if address.is_empty() && !is_by_health {
        return ListPart::of(keys, *skip, *most).map(|key| row(caller, &look(&key)));
    }
    let found = is_waited.during(&keys).map(|key| look(key));
    let found =
        found.filter(|it| address.is_empty() || it.instances.iter().any(|it| is_at(it, address)));
    let mut rows: Vec<ServiceSummary> = found.map(|service| row(caller, &service)).collect();
    if *is_by_health {
        rows.sort_by_key(|row| row.healthy == row.instances);
    }
    ListPart::of(rows, *skip, *most)
}

/// A part of the instances of a service, the unhealthy first: of one cluster or of all, at addresses that
/// begin so. Whether they are ephemeral stands beside it. `None`: nobody knows the service.
pub(crate) fn instances(
    node: &Node,
    key: &Allowed<Read, ServiceKey>,
    (cluster, address): (Option<&str>, &str),
    (skip, most): (usize, usize),
) -> Option<(ListPart<Instance>, bool)> {
    let service = Some(agreed::look(node, key)).filter(|service| service.exists)?;
    let mut all = service.instances;
    all.retain(|it| cluster.is_none_or(|name| name == it.cluster()) && is_at(it, address));
    all.sort_by_cached_key(|it| (it.healthy, it.place()));
    Some((ListPart::of(all, skip, most), service.is_ephemeral))
}
