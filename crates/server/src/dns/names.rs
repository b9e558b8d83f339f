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

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::rr::Name;
use parking_lot::Mutex;
use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::kind::cell::SEPARATOR;
use quorate_core::naming::ServiceKey;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::access::{Action, Caller, Kind, Place, Resource};
use crate::app::{App, NoWalk};
use crate::operations::naming::services;
use crate::operations::waited::IsWaited;

/// Minimum age of the index before a miss rebuilds it. A new service resolves immediately with its
/// exact spelling, and after this time in any letter case.
const FRESH: Duration = Duration::from_secs(1);
/// Maximum age of the index, even for a hit.
const OLD: Duration = Duration::from_secs(30);
/// The top-level label of Quorate's names.
const ZONE: &[u8] = b"quorate";
/// The top-level label of Nacos's names.
const OF_NACOS: &[u8] = b"nacos";
/// The group for names that have none.
const DEFAULT_GROUP: &[u8] = b"DEFAULT_GROUP";
/// The label below which instance addresses are named.
const ADDRESSES: &[u8] = b"ip";

/// The result of resolving a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Meaning {
    /// The name is outside the served zones.
    Foreign,
    /// The zone apex.
    Zone,
    /// The address of an instance.
    Address(IpAddr),
    Service(ServiceKey),
    /// An empty non-terminal: the name has no records, but names below it exist.
    Between,
    /// The name does not exist.
    Unknown,
    /// A name that the caller may not read, whether or not the service exists.
    Denied(QueriedName),
}

/// The resource that a query names, as the client spelled it. A missing group or service is `*`, which only a
/// permission for all groups or services matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct QueriedName {
    namespace: String,
    group: String,
    service: String,
}

impl QueriedName {
    /// Parses the result of [`joined`].
    fn new(text: &str) -> Self {
        let mut parts = text.splitn(3, SEPARATOR);
        let mut next = || parts.next().unwrap_or("*").to_owned();
        Self { namespace: next(), group: next(), service: next() }
    }
}

impl Resource for QueriedName {
    fn place(&self) -> Place<'_> {
        let Self { namespace, group, service } = self;
        Place { namespace, group, kind: Kind::Naming, name: service }
    }
}

/// An index of services and their parent names, keyed by lowercase name.
#[derive(Debug, Default)]
struct NameIndex {
    names: HashMap<String, Option<ServiceKey>>,
    read: Option<Instant>,
    /// Version of the permissions by which the services were selected.
    access_changes: u64,
}

/// The index is too old to resolve the name. Call [`Names::renew`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Old;

/// The cached name index.
#[derive(Debug)]
pub(super) struct Names {
    known: Arc<Mutex<NameIndex>>,
    /// Serializes rebuilds, so that one rebuild serves all waiting queries.
    turn: Arc<Semaphore>,
}

impl Names {
    pub(super) fn new() -> Self {
        Self { known: Arc::default(), turn: Arc::new(Semaphore::new(1)) }
    }

    /// Rebuilds the index on a blocking thread.
    pub(super) async fn renew(&self, app: &App) -> Result<(), NoWalk> {
        let known = Arc::clone(&self.known);
        let seen = known.lock().read;
        let renew = move |app: &App, is_waited: &IsWaited| {
            // Another query may have rebuilt the index in the meantime.
            if known.lock().read != seen {
                return;
            }
            // Read the version first, so that a concurrent change invalidates this index.
            let access_changes = app.access.changes();
            let caller = app.access.caller_of_dns(Ipv4Addr::UNSPECIFIED.into());
            let services = is_waited.during(services::known(&app.node, None));
            let names = read(services.filter(|service| caller.can(service, Action::Read)));
            if is_waited.holds() {
                let renewed = NameIndex { names, read: Some(Instant::now()), access_changes };
                // The old index is dropped after the lock is released.
                let _before = std::mem::replace(&mut *known.lock(), renewed);
            }
        };
        app.walk(&self.turn, renew).await
    }

    /// Resolves a name.
    pub(super) fn find(&self, app: &App, caller: &Caller, name: &Name) -> Result<Meaning, Old> {
        let labels: Vec<&[u8]> = name.iter().collect();
        let Some((zone, labels)) = labels.split_last() else { return Ok(Meaning::Foreign) };
        if zone.eq_ignore_ascii_case(OF_NACOS) {
            return self.find_public(app, caller, labels);
        }
        if !zone.eq_ignore_ascii_case(ZONE) {
            return Ok(Meaning::Foreign);
        }
        match labels {
            [] => Ok(Meaning::Zone),
            [address, kind] if kind.eq_ignore_ascii_case(ADDRESSES) => {
                Ok(address_of(address).map_or(Meaning::Unknown, Meaning::Address))
            }
            [kind] if kind.eq_ignore_ascii_case(ADDRESSES) => Ok(Meaning::Between),
            _ => self.find_service(app, caller, labels),
        }
    }

    /// Resolves a name in Nacos's form. If the last label is not a group, it is part of the service
    /// name.
    fn find_public(&self, app: &App, caller: &Caller, labels: &[&[u8]]) -> Result<Meaning, Old> {
        if labels.is_empty() {
            return Ok(Meaning::Zone);
        }
        let public = PUBLIC_NAMESPACE.as_bytes();
        let grouped = self.find_service(app, caller, &[labels, &[public][..]].concat())?;
        if matches!(grouped, Meaning::Service(_)) {
            return Ok(grouped);
        }
        let ungrouped =
            self.find_service(app, caller, &[labels, &[DEFAULT_GROUP, public][..]].concat())?;
        Ok(match (grouped, ungrouped) {
            (Meaning::Denied(_), ungrouped) => ungrouped,
            (grouped, Meaning::Unknown | Meaning::Denied(_)) => grouped,
            (_, ungrouped) => ungrouped,
        })
    }

    /// Resolves labels that end with a namespace.
    fn find_service(&self, app: &App, caller: &Caller, labels: &[&[u8]]) -> Result<Meaning, Old> {
        let Some(text) = joined(labels) else { return Ok(Meaning::Unknown) };
        Ok(match self.look_up(&text.to_lowercase(), app.access.changes())? {
            Some(Some(service)) => Meaning::Service(service),
            Some(None) => Meaning::Between,
            None => match ServiceKey::from_record(&text) {
                Ok(service)
                    if caller.can(&service, Action::Read)
                        && services::is_known(&app.node, &service) =>
                {
                    Meaning::Service(service)
                }
                Ok(_) | Err(_) => {
                    let name = QueriedName::new(&text);
                    if caller.can_read_ignoring_case(&name) {
                        Meaning::Unknown
                    } else {
                        Meaning::Denied(name)
                    }
                }
            },
        })
    }

    fn look_up(&self, text: &str, access_changes: u64) -> Result<Option<Option<ServiceKey>>, Old> {
        let known = self.known.lock();
        let fresh = if known.names.contains_key(text) { OLD } else { FRESH };
        if known.access_changes != access_changes
            || known.read.is_none_or(|read| read.elapsed() > fresh)
        {
            return Err(Old);
        }
        Ok(known.names.get(text).cloned())
    }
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

fn read(services: impl IntoIterator<Item = ServiceKey>) -> HashMap<String, Option<ServiceKey>> {
    let mut names: HashMap<String, Option<ServiceKey>> = HashMap::new();
    for service in services {
        let text = service.as_str().to_lowercase();
        // Add the parents: `a.b` is below `b`, which is below its group, which is below its
        // namespace.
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
        // If two services differ only in case, the first one wins.
        names.entry(text).or_default().get_or_insert(service);
    }
    names
}

/// Returns the DNS name of an address. It always has four or eight numbers, so that it is a valid
/// host name everywhere.
pub(super) fn name_of(ip: IpAddr) -> String {
    let parts: Vec<String> = match ip {
        IpAddr::V4(ip) => ip.octets().iter().map(ToString::to_string).collect(),
        IpAddr::V6(ip) => ip.segments().iter().map(|part| format!("{part:x}")).collect(),
    };
    format!("{}.ip.quorate.", parts.join("-"))
}

fn address_of(label: &[u8]) -> Option<IpAddr> {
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
    fn services_and_what_is_above_them() {
        let names = read([service("G.h", "com.x.Y"), service("G", "S"), service("G", "s")]);
        for (labels, want) in [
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
            assert_eq!(names.get(&text).cloned(), want, "{text:?}");
        }
    }

    #[test]
    fn addresses_have_names() {
        for (ip, name) in [
            ("10.0.0.1", "10-0-0-1.ip.quorate."),
            ("2001:db8::1", "2001-db8-0-0-0-0-0-1.ip.quorate."),
        ] {
            let ip: IpAddr = ip.parse().unwrap();
            assert_eq!(name_of(ip), name);
            let label = name.split('.').next().unwrap();
            assert_eq!(address_of(label.as_bytes()), Some(ip));
        }
        for bad in ["10-0-0", "10-0-0-256", "2001-db8--1", "1-2-3-4-5-6-7-x", ""] {
            assert_eq!(address_of(bad.as_bytes()), None, "{bad}");
        }
    }
}
