//! Determines the services that a reader belongs to, and from them the name to show for it.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use quorate_core::model::kv::Table;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::record::{ClientRead, ReadProtocol};
use crate::auth::Caller;
use crate::domain::applications::client_identity::{ClientIdentity, NameSource};
use crate::domain::discovery::records;

/// Time after a read in which registrations count as the reader's. An application reads its configs
/// before it registers, but later its address may belong to another pod.
pub(super) const ATTRIBUTION_MS: u64 = 5 * 60_000;
/// Maximum number of services that are recorded for one client.
const MAX_SERVICES: usize = 4;

/// The registered services, by client ID and by instance address.
#[derive(Debug, Default)]
pub(super) struct Registrants {
    by_client: HashMap<String, Vec<ServiceKey>>,
    /// Empty for an address at which clients have registered different services.
    by_address: HashMap<Box<str>, Vec<ServiceKey>>,
}

impl Registrants {
    /// Indexes the registrations of the whole cluster, locking one service at a time. Blocking.
    pub(super) fn collect(node: &Node) -> Self {
        let (mut all, mut addresses) = (Self::default(), Vec::new());
        let state = node.store().snapshot();
        let stored = state.kv_entries_with_prefix(Table::Instance, "");
        let mut services: BTreeSet<_> = stored.filter_map(|(key, _)| key.service()).collect();
        services.extend(node.naming().services(None));
        let mut services = Vec::from_iter(services);
        // Dubbo's interfaces, named `providers:…`, must not displace the application's service.
        services.sort_by_key(|service| service.name().contains(':'));
        for service in &services {
            let mut add = |client: String, ip: &str| {
                let own = all.by_client.entry(client.clone()).or_default();
                if own.len() < MAX_SERVICES && !own.contains(service) {
                    own.push(service.clone());
                }
                addresses.push((Box::from(ip), client));
            };
            for (client, instances) in node.naming().publishers(service) {
                instances.iter().for_each(|it| add(client.as_str().to_owned(), &it.ip));
            }
            for stored in records::instances(&state, service) {
                add(format!("{}:{}", stored.value.ip, stored.value.port), &stored.value.ip);
            }
        }
        for (address, client) in addresses {
            let Some(own) = all.by_client.get(&client) else { continue };
            let shared = all.by_address.entry(address).or_insert_with(|| own.clone());
            if shared != own {
                shared.clear();
            }
        }
        all
    }

    /// Sets the services of a recent read. They stay as they are if the client has deregistered.
    pub(super) fn attribute(&self, read: &mut ClientRead, now_ms: u64) {
        let services = match read.connection.as_str() {
            _ if now_ms.saturating_sub(read.last_ms) > ATTRIBUTION_MS => None,
            "" => self.by_address.get(read.client.address.as_str()),
            connection => self.by_client.get(connection),
        };
        if let Some(services) = services {
            read.services.clone_from(services);
        }
    }
}

/// A reader of a config or a caller of a service, as one viewer may see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NamedReader {
    /// The client, with the inferred application name if it sent none.
    #[serde(flatten)]
    pub client: ClientIdentity,
    pub protocol: ReadProtocol,
    /// The port of a subscriber to UDP pushes, or 0.
    pub(crate) port: u16,
    pub name_source: NameSource,
    /// Whether the client subscribes to the service now.
    pub is_subscribed: bool,
    /// Unix time in milliseconds.
    pub last_seen: u64,
}

impl NamedReader {
    pub(super) fn new(read: &ClientRead, viewer: &Caller) -> Self {
        let visible = read.services.iter().filter(|service| viewer.can_list(*service));
        let (name, name_source) = read.client.name(visible.map(ServiceKey::name));
        let client = ClientIdentity { application: name.to_owned(), ..read.client.clone() };
        let (protocol, last_seen) = (read.protocol, read.last_ms);
        Self { client, protocol, port: 0, name_source, is_subscribed: false, last_seen }
    }

    /// Lists a client that used several nodes or connections once. Subscribers come first,
    /// and then the most recent readers.
    pub(super) fn merge(mut all: Vec<Self>) -> Vec<Self> {
        all.sort_unstable();
        all.dedup_by(|other, kept| {
            let is_same = (&other.client, other.protocol) == (&kept.client, kept.protocol);
            if is_same {
                kept.port = kept.port.max(other.port);
                kept.is_subscribed |= other.is_subscribed;
                kept.last_seen = kept.last_seen.max(other.last_seen);
            }
            is_same
        });
        all.sort_by_key(|it| (!it.is_subscribed).then_some(Reverse(it.last_seen)));
        all
    }
}
