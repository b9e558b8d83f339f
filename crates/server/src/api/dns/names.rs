//! Resolves DNS names to services.
//!
//! Names below `quorate.` are read from the right: `<service>.<group>.<namespace>.quorate.`. The
//! namespace and group are one label each. The service is the remainder, including dots. An escaped
//! dot in a label (`\.`) is part of the name. `10-0-0-1.ip.quorate.` is the address of an instance.
//! Names are case-insensitive.
//!
//! The names of Nacos 3.3 are also supported: `<service>.nacos.` and `<service>.<group>.nacos.`.
//! They use the `public` namespace, and the first form uses the default group.
//!
//! Names are resolved among the services that the `dns` role may read, so no response depends on
//! any other service.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::rr::Name;
use parking_lot::Mutex;
use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::model::kv::SEPARATOR;
use quorate_core::naming::ServiceKey;
use tokio::time::Instant;

use crate::api::state::{App, ScanError};
use crate::auth::{Action, Caller, Resource, ResourceKind, ResourcePath};
use crate::domain::discovery::services;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::platform::fair_queue::{FairQueue, QueueSize};

/// Minimum age of the name index before a name that is not in it causes a rebuild. A new service
/// resolves immediately with its exact spelling, and after this time in any letter case.
const MISS_REBUILD_AFTER: Duration = Duration::from_secs(1);
/// Maximum age of the name index. An older index is rebuilt even if it contains the queried name.
const MAX_INDEX_AGE: Duration = Duration::from_secs(30);
/// The top-level label of Quorate's names.
const ZONE: &[u8] = b"quorate";
/// The top-level label of Nacos's names.
const NACOS_ZONE: &[u8] = b"nacos";
/// The group for names that have none.
const DEFAULT_GROUP: &[u8] = b"DEFAULT_GROUP";
/// The label that marks a name as an instance address, as in `10-0-0-1.ip.quorate.`.
const ADDRESSES: &[u8] = b"ip";

/// The result of resolving a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Resolution {
    /// The name is outside the served zones.
    OutsideZone,
    /// The name is the zone apex: `quorate.` or `nacos.`.
    Zone,
    /// The name encodes this IP address, as in `10-0-0-1.ip.quorate.`.
    Address(IpAddr),
    Service(ServiceKey),
    /// An empty non-terminal: the name has no records, but names below it exist.
    EmptyNonTerminal,
    /// The name does not exist.
    NotFound,
    /// A name that the caller may not read, whether or not the service exists.
    Denied(QueriedName),
}

/// The namespace, group and service in a queried name, as the client spelled them, for the
/// authorization check. A missing group or service is `*`, which only a permission for all groups
/// or services matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct QueriedName {
    namespace: String,
    group: String,
    service: String,
}

impl QueriedName {
    /// Splits `text`, the result of [`joined`], into namespace, group and service.
    fn new(text: &str) -> Self {
        let mut parts = text.splitn(3, SEPARATOR);
        let mut next = || parts.next().unwrap_or("*").to_owned();
        Self { namespace: next(), group: next(), service: next() }
    }
}

impl Resource for QueriedName {
    fn resource_path(&self) -> ResourcePath<'_> {
        let Self { namespace, group, service } = self;
        ResourcePath { namespace, group, kind: ResourceKind::Naming, name: service }
    }
}

/// An index of services and their parent names, keyed by lowercase name.
#[derive(Debug, Default)]
struct NameIndex {
    names: HashMap<String, Option<ServiceKey>>,
    /// The known services when the index was built, including those that it omits.
    services: Arc<BTreeSet<ServiceKey>>,
    built_at: Option<Instant>,
    /// The value of `Auth::permissions_version` when the index was built. The index has only the
    /// services that the `dns` role could read at that version.
    permissions_version: u64,
}

/// The index is too old to resolve the name. Call [`NameResolver::rebuild`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StaleIndex;

/// Resolves DNS names to services through a cached name index.
#[derive(Debug)]
pub(super) struct NameResolver {
    index: Arc<Mutex<NameIndex>>,
    /// Serializes rebuilds, so that one rebuild serves all waiting queries.
    rebuilds: Arc<FairQueue>,
}

impl NameResolver {
    pub(super) fn new() -> Self {
        Self {
            index: Arc::default(),
            rebuilds: Arc::new(FairQueue::new(
                "DNS index rebuilds",
                QueueSize { slots: 1, places: 1024 },
            )),
        }
    }

    /// Rebuilds the index on a blocking thread, or only renews it if its inputs are unchanged.
    pub(super) async fn rebuild(&self, app: &App) -> Result<(), ScanError> {
        let index = Arc::clone(&self.index);
        let seen = index.lock().built_at;
        let rebuild = move |app: &App, cancellation: &Cancellation| {
            // Skip the rebuild if another query has completed one while this query waited.
            if index.lock().built_at != seen {
                return;
            }
            // Read the permissions version before the services, so that a concurrent permission
            // change invalidates this index.
            let permissions_version = app.auth.permissions_version();
            let caller = app.auth.dns_caller(Ipv4Addr::UNSPECIFIED.into());
            let services = Arc::new(services::all_unchecked(&app.node, None));
            let indexed = Arc::clone(&index.lock().services);
            if services == indexed && index.lock().permissions_version == permissions_version {
                index.lock().built_at = Some(Instant::now());
                return;
            }
            let all = cancellation.until_canceled(services.iter());
            let names = build_index(all.filter(|it| caller.can(*it, Action::Read)).cloned());
            if cancellation.is_active() {
                let rebuilt = NameIndex {
                    names,
                    services,
                    built_at: Some(Instant::now()),
                    permissions_version,
                };
                // Bind the old index to a variable, so that it is freed after the lock is released.
                let _before = std::mem::replace(&mut *index.lock(), rebuilt);
            }
        };
        app.scan_blocking(&self.rebuilds, rebuild).await
    }

    /// Resolves a queried DNS name, or returns `StaleIndex` if the index must be rebuilt first.
    pub(super) fn resolve(
        &self,
        app: &App,
        caller: &Caller,
        name: &Name,
    ) -> Result<Resolution, StaleIndex> {
        let labels: Vec<&[u8]> = name.iter().collect();
        let Some((zone, labels)) = labels.split_last() else { return Ok(Resolution::OutsideZone) };
        if zone.eq_ignore_ascii_case(NACOS_ZONE) {
            return self.find_public(app, caller, labels);
        }
        if !zone.eq_ignore_ascii_case(ZONE) {
            return Ok(Resolution::OutsideZone);
        }
        match labels {
            [] => Ok(Resolution::Zone),
            [address, kind] if kind.eq_ignore_ascii_case(ADDRESSES) => {
                Ok(parse_address(address).map_or(Resolution::NotFound, Resolution::Address))
            }
            [kind] if kind.eq_ignore_ascii_case(ADDRESSES) => Ok(Resolution::EmptyNonTerminal),
            _ => self.find_service(app, caller, labels),
        }
    }

    /// Resolves the labels left of `nacos.` in the `public` namespace. They are first read as
    /// `<service>.<group>`. If that finds no service, all of them are read as a service name in the
    /// default group.
    fn find_public(
        &self,
        app: &App,
        caller: &Caller,
        labels: &[&[u8]],
    ) -> Result<Resolution, StaleIndex> {
        if labels.is_empty() {
            return Ok(Resolution::Zone);
        }
        let public = PUBLIC_NAMESPACE.as_bytes();
        let grouped = self.find_service(app, caller, &[labels, &[public][..]].concat())?;
        if matches!(grouped, Resolution::Service(_)) {
            return Ok(grouped);
        }
        let ungrouped =
            self.find_service(app, caller, &[labels, &[DEFAULT_GROUP, public][..]].concat())?;
        Ok(match (grouped, ungrouped) {
            (Resolution::Denied(_), ungrouped) => ungrouped,
            (grouped, Resolution::NotFound | Resolution::Denied(_)) => grouped,
            (_, ungrouped) => ungrouped,
        })
    }

    /// Resolves labels of the form `<service>.<group>.<namespace>`. The leading labels may be
    /// missing.
    fn find_service(
        &self,
        app: &App,
        caller: &Caller,
        labels: &[&[u8]],
    ) -> Result<Resolution, StaleIndex> {
        let Some(text) = joined(labels) else { return Ok(Resolution::NotFound) };
        Ok(match self.look_up(&text.to_lowercase(), app.auth.permissions_version())? {
            Some(Some(service)) => Resolution::Service(service),
            Some(None) => Resolution::EmptyNonTerminal,
            None => match ServiceKey::from_record(&text) {
                Ok(service)
                    if caller.can(&service, Action::Read)
                        && services::is_known(&app.node, &service) =>
                {
                    Resolution::Service(service)
                }
                Ok(_) | Err(_) => {
                    let name = QueriedName::new(&text);
                    if caller.can_read_ignoring_case(&name) {
                        Resolution::NotFound
                    } else {
                        Resolution::Denied(name)
                    }
                }
            },
        })
    }

    fn look_up(
        &self,
        text: &str,
        permissions_version: u64,
    ) -> Result<Option<Option<ServiceKey>>, StaleIndex> {
        let index = self.index.lock();
        let fresh = if index.names.contains_key(text) { MAX_INDEX_AGE } else { MISS_REBUILD_AFTER };
        if index.permissions_version != permissions_version
            || index.built_at.is_none_or(|built_at| built_at.elapsed() > fresh)
        {
            return Err(StaleIndex);
        }
        Ok(index.names.get(text).cloned())
    }
}

/// Returns whether a name is in one of the served zones.
pub(super) fn is_served(name: &Name) -> bool {
    let zone = name.iter().next_back().unwrap_or_default();
    zone.eq_ignore_ascii_case(ZONE) || zone.eq_ignore_ascii_case(NACOS_ZONE)
}

/// Joins the labels left of the zone into the form of a service key: namespace, group, service.
fn joined(labels: &[&[u8]]) -> Option<String> {
    let texts: Vec<&str> =
        labels.iter().map(|label| std::str::from_utf8(label).ok()).collect::<Option<_>>()?;
    let (namespace, above) = texts.split_last()?;
    let mut text = (*namespace).to_owned();
    if let Some((group, service)) = above.split_last() {
        text.push(SEPARATOR);
        text.push_str(group);
        if !service.is_empty() {
            text.push(SEPARATOR);
            text.push_str(&service.join("."));
        }
    }
    Some(text)
}

fn build_index(
    services: impl IntoIterator<Item = ServiceKey>,
) -> HashMap<String, Option<ServiceKey>> {
    let mut names: HashMap<String, Option<ServiceKey>> = HashMap::new();
    for service in services {
        let text = service.as_str().to_lowercase();
        // Index the parent names too, so that they exist as empty non-terminals. The parents of
        // service `a.b` are the name `b`, the group and the namespace.
        let name_at = text.rfind(SEPARATOR).unwrap_or_default();
        let dots = text.match_indices('.').map(|(at, _)| at).filter(|at| *at > name_at);
        for dot in dots {
            let above = text.get(..=name_at).zip(text.get(dot + 1..));
            let above = above.map(|(group, name)| format!("{group}{name}")).unwrap_or_default();
            names.entry(above).or_default();
        }
        for (end, _) in text.match_indices(SEPARATOR) {
            names.entry(text.get(..end).unwrap_or_default().to_owned()).or_default();
        }
        // If two services differ only in letter case, keep the one that was indexed first.
        names.entry(text).or_default().get_or_insert(service);
    }
    names
}

/// Returns the DNS name that encodes an IP address. All four (IPv4) or eight (IPv6) numbers are
/// written out, so that the name is a valid host name.
pub(super) fn address_name(ip: IpAddr) -> String {
    let parts: Vec<String> = match ip {
        IpAddr::V4(ip) => ip.octets().iter().map(ToString::to_string).collect(),
        IpAddr::V6(ip) => ip.segments().iter().map(|part| format!("{part:x}")).collect(),
    };
    format!("{}.ip.quorate.", parts.join("-"))
}

fn parse_address(label: &[u8]) -> Option<IpAddr> {
    let parts: Vec<&str> = std::str::from_utf8(label).ok()?.split('-').collect();
    if parts.len() == 4 {
        return parts.join(".").parse::<Ipv4Addr>().ok().map(IpAddr::V4);
    }
    let address = parts.join(":").parse::<Ipv6Addr>().ok()?;
    (parts.len() == 8).then_some(IpAddr::V6(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(group: &str, name: &str) -> ServiceKey {
        ServiceKey::new("public", group, name).unwrap()
    }

    #[test]
    fn index_contains_services_and_parent_names() {
        let names = build_index([service("G.h", "com.x.Y"), service("G", "S"), service("G", "s")]);
        for (labels, expected) in [
            (&["com", "x", "y", "g.H", "public"][..], Some(Some(service("G.h", "com.x.Y")))),
            (&["com.x.Y", "g.h", "public"], Some(Some(service("G.h", "com.x.Y")))),
            (&["x", "y", "g.h", "public"], Some(None)),
            (&["y", "g.h", "public"], Some(None)),
            (&["g.h", "public"], Some(None)),
            (&["PUBLIC"], Some(None)),
            (&["s", "g", "public"], Some(Some(service("G", "S")))),
            (&["com", "g.h", "public"], None),
            (&["h", "public"], None),
        ] {
            let labels: Vec<&[u8]> = labels.iter().map(|label| label.as_bytes()).collect();
            let text = joined(&labels).unwrap().to_lowercase();
            assert_eq!(names.get(&text).cloned(), expected, "{text:?}");
        }
    }

    #[test]
    fn address_names_round_trip() {
        for (ip, name) in [
            ("10.0.0.1", "10-0-0-1.ip.quorate."),
            ("2001:db8::1", "2001-db8-0-0-0-0-0-1.ip.quorate."),
        ] {
            let ip: IpAddr = ip.parse().unwrap();
            assert_eq!(address_name(ip), name);
            let label = name.split('.').next().unwrap();
            assert_eq!(parse_address(label.as_bytes()), Some(ip));
        }
        for bad in ["10-0-0", "10-0-0-256", "2001-db8--1", "1-2-3-4-5-6-7-x", ""] {
            assert_eq!(parse_address(bad.as_bytes()), None, "{bad}");
        }
    }
}
