//! Finds the config changes that a client received shortly before its instance failed. An SDK reads
//! configs over a separate connection, often to another node, so all nodes are queried.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::naming::change::JournalEntry;
use quorate_core::naming::instance::strip_brackets;
use quorate_core::naming::{ChangeCause, ChangeEffect, ClientId, ServiceKey};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::event::{ServiceEvent, ServiceEventKind};
use super::pairing::{ChangeRecipient, ConfigConnection, ConnectionPairing, Registrant, agree};
use crate::domain::applications::client_identity::ClientIdentity;
use crate::domain::applications::usage::{ClientRead, ReadProtocol, Usage};
use crate::domain::operation::peer_query::{PeerQuery, TimelineQuery, query_all_counting_failures};
use crate::domain::operation::turns::in_turns;
use crate::domain::safe_changes::events::event::EventKey;
use crate::platform::clock;

/// The time before a failure in which a received change is shown.
const WINDOW_MS: u64 = 5 * 60_000;
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for the other connections of a crashed process to close.
const CLOSE_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of closed config connections that a node retains.
const MAX_CLOSED: usize = 4000;
const MAX_CONNECTIONS_PER_ADDRESS: usize = 200;
/// Maximum number of receipts that one lookup handles.
const MAX_RECEIPTS: usize = 2000;
const MAX_RECEIPTS_PER_ADDRESS: usize = 100;
const MAX_RECEIPTS_PER_INCIDENT: usize = 5;
/// Maximum number of clients in each of the two generations of [`RecentRegistrants`].
const GENERATION_SIZE: usize = 15_000;
/// Maximum number of identities that are noted per journal, which caps their cost.
const MAX_NOTES: usize = 1000;

/// The identities of the clients that recently registered or left.
#[derive(Default)]
pub(crate) struct RecentRegistrants {
    /// The newer generation comes first.
    generations: Mutex<[HashMap<ClientId, Registrant>; 2]>,
    /// Oldest first.
    closed: Mutex<VecDeque<ConfigConnection>>,
    notes: AtomicUsize,
}

impl RecentRegistrants {
    /// Notes a client's identity. Without it, only the instance's address is matched.
    pub(crate) fn note(&self, client: &ClientId, identity: impl FnOnce() -> Registrant) {
        if self.notes.fetch_add(1, Ordering::Relaxed) >= MAX_NOTES {
            return;
        }
        let identity = identity();
        let [newer, older] = &mut *self.generations.lock();
        if newer.len() >= GENERATION_SIZE {
            *older = std::mem::take(newer);
        }
        newer.insert(client.clone(), identity);
    }

    pub(crate) fn note_closed(&self, connection: ConfigConnection) {
        let mut closed = self.closed.lock();
        if closed.len() >= MAX_CLOSED {
            closed.pop_front();
        }
        closed.push_back(ConfigConnection { closed_ms: Some(clock::unix_ms()), ..connection });
    }

    /// Returns the recently closed config connections at these addresses.
    pub(crate) fn closed_at(&self, addresses: &BTreeSet<String>) -> Vec<ConfigConnection> {
        let since_ms = Some(clock::unix_ms().saturating_sub(WINDOW_MS));
        let is_selected = |it: &&ConfigConnection| {
            it.closed_ms >= since_ms && addresses.contains(&it.client.address)
        };
        self.closed.lock().iter().filter(is_selected).cloned().collect()
    }

    pub(super) fn renew_budget(&self) {
        self.notes.store(0, Ordering::Relaxed);
    }

    /// Returns the incident of a change that a config could have caused.
    pub(super) fn incident(&self, service: &ServiceKey, entry: &JournalEntry) -> Option<Incident> {
        let is_failure = matches!(entry.effect, ChangeEffect::Removed | ChangeEffect::Unhealthy);
        let is_external = matches!(
            entry.cause,
            ChangeCause::Operator | ChangeCause::NodeLost | ChangeCause::PermissionRevoked
        );
        let client = entry.client.as_ref();
        let identity =
            |id: &ClientId| self.generations.lock().iter().find_map(|it| it.get(id).cloned());
        (is_failure && !is_external).then(|| Incident {
            service: service.clone(),
            time_ms: entry.time_ms,
            ip: strip_brackets(&entry.address.ip).to_owned(),
            registrant: client.and_then(identity).unwrap_or_default(),
            is_closed: entry.cause == ChangeCause::ConnectionClosed,
        })
    }
}

/// The failure of an instance.
pub(super) struct Incident {
    service: ServiceKey,
    time_ms: u64,
    ip: String,
    registrant: Registrant,
    is_closed: bool,
}

impl Incident {
    /// Returns whether no attribute shows that a client is another process.
    fn may_be(&self, other: &ClientIdentity) -> bool {
        let own = &self.registrant.client;
        agree(&own.application, &other.application) && agree(&own.user, &other.user)
    }

    /// Returns the names that the failed process can have among the clients at an address.
    fn names<'a>(&self, host: &'a HostReceipts) -> BTreeSet<&'a str> {
        let clients = host.readers.iter().chain(host.connections.iter().map(|it| &it.client));
        let names: BTreeSet<_> =
            clients.filter(|it| self.may_be(it)).map(|it| it.application.as_str()).collect();
        let own = [self.registrant.client.application.as_str(), self.service.name()];
        let known =
            own.into_iter().filter(|it| !it.is_empty()).find_map(|it| names.get(it).copied());
        known.map_or(names, |name| BTreeSet::from([name]))
    }

    /// Returns the newest changes that the failed process may have received at an address.
    fn receipts<'a>(&self, host: &'a HostReceipts) -> Vec<(&'a ConfigReceipt, ChangeRecipient)> {
        let pairing = self.registrant.pair(&host.connections, self.service.name(), self.is_closed);
        let names = self.names(host);
        let recipient = |receipt: &ConfigReceipt| {
            let has_connections = receipt.is_grpc && self.registrant.times.is_some();
            let paired = has_connections.then(|| receipt.recipient(&host.connections, &pairing));
            match paired.flatten() {
                Some(recipient) => recipient,
                None if !names.contains(receipt.client.application.as_str()) => {
                    ChangeRecipient::Neighbor
                }
                None if names.len() == 1 && !has_connections => ChangeRecipient::Own,
                None => ChangeRecipient::Ambiguous,
            }
        };
        let earlier =
            host.receipts.iter().filter(|it| it.time_ms <= self.time_ms && self.may_be(&it.client));
        let own =
            earlier.map(|it| (it, recipient(it))).filter(|it| it.1 != ChangeRecipient::Neighbor);
        own.take(MAX_RECEIPTS_PER_INCIDENT).collect()
    }
}

/// The receipts at one address, and the clients there that could have received them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct HostReceipts {
    receipts: Vec<ConfigReceipt>,
    readers: BTreeSet<ClientIdentity>,
    connections: Vec<ConfigConnection>,
}

impl HostReceipts {
    /// Sorts the entries, newest first, and applies the limits.
    fn trim(&mut self) {
        self.receipts.sort_by_key(|it| Reverse(it.time_ms));
        self.receipts.truncate(MAX_RECEIPTS_PER_ADDRESS);
        // A connection that closes during the query is reported as both closed and open.
        self.connections.sort_by(|a, b| (&b.id, b.closed_ms).cmp(&(&a.id, a.closed_ms)));
        self.connections.dedup_by(|a, b| a.id == b.id);
        self.connections.sort_by_key(|it| it.closed_ms.map(Reverse));
        self.connections.truncate(MAX_CONNECTIONS_PER_ADDRESS);
    }
}

/// A client's first read of a changed config.
#[derive(Debug, Serialize, Deserialize)]
struct ConfigReceipt {
    time_ms: u64,
    last_read_ms: u64,
    client: ClientIdentity,
    is_grpc: bool,
    config: EventKey,
    revision: Option<u64>,
}

impl ConfigReceipt {
    /// Returns `None` if the connection of the read is no longer known.
    fn recipient(
        &self,
        connections: &[ConfigConnection],
        pairing: &ConnectionPairing<'_>,
    ) -> Option<ChangeRecipient> {
        let was_open = |it: &ConfigConnection| {
            it.client == self.client && it.closed_ms.is_none_or(|ms| ms >= self.time_ms)
        };
        let listens =
            |it: &ConfigConnection| was_open(it) && it.may_listen_to(&self.config.data_id);
        if connections.iter().any(listens) {
            return Some(pairing.recipient(listens));
        }
        // Processes with the same identity share one record of their reads.
        let may_have_read =
            |it: &ConfigConnection| was_open(it) && it.opened_ms <= self.last_read_ms;
        let recipient = pairing.recipient(may_have_read);
        match connections.iter().filter(|it| may_have_read(it)).count() {
            0 => None,
            2.. if self.client.application.is_empty() => {
                Some(recipient.max(ChangeRecipient::Ambiguous))
            }
            _ => Some(recipient),
        }
    }
}

impl From<&ConfigReceipt> for ServiceEvent {
    fn from(receipt: &ConfigReceipt) -> Self {
        Self {
            ip: Some(receipt.client.address.clone()),
            config: Some(receipt.config.clone()),
            revision: receipt.revision,
            ..Self::new(ServiceEventKind::ConfigReceived, receipt.time_ms)
        }
    }
}

/// Returns whether a read delivered a change. A client that has just started or moved has no
/// earlier read on this node, so a gray release or a recent edit counts too.
fn is_change(state: &State, key: &GroupKey, read: &ClientRead) -> bool {
    let is_recent_edit = |revision| {
        state.config(key).is_some_and(|entry| {
            let is_recent = read.first_ms.saturating_sub(entry.modified().0) <= WINDOW_MS;
            revision > entry.create_revision().0
                && (is_recent || revision != entry.modify_revision().0)
        })
    };
    read.is_update || read.revision.is_some_and(is_recent_edit)
}

/// Returns this node's recent receipts of the clients at these addresses. Blocks.
pub(crate) fn local_receipts(
    node: &Node,
    usage: &Usage,
    addresses: &BTreeSet<String>,
    connections: Vec<ConfigConnection>,
) -> BTreeMap<String, HostReceipts> {
    let (state, since_ms) = (node.store().snapshot(), clock::unix_ms().saturating_sub(WINDOW_MS));
    let mut hosts: BTreeMap<_, _> =
        addresses.iter().map(|it| (it.clone(), HostReceipts::default())).collect();
    let mut receipts = Vec::new();
    usage.configs.visit(since_ms, |key: &GroupKey, read: &ClientRead| {
        let Some(host) = hosts.get_mut(&read.client.address) else { return };
        if host.readers.len() < MAX_CONNECTIONS_PER_ADDRESS {
            host.readers.insert(read.client.clone());
        }
        if read.first_ms >= since_ms && is_change(&state, key, read) {
            receipts.push(ConfigReceipt {
                time_ms: read.first_ms,
                last_read_ms: read.last_ms,
                client: read.client.clone(),
                is_grpc: read.protocol == ReadProtocol::Grpc,
                config: key.into(),
                revision: read.revision,
            });
        }
    });
    receipts.sort_by_key(|it| Reverse(it.time_ms));
    for receipt in receipts.into_iter().take(MAX_RECEIPTS) {
        hosts.entry(receipt.client.address.clone()).or_default().receipts.push(receipt);
    }
    for connection in connections {
        hosts.entry(connection.client.address.clone()).or_default().connections.push(connection);
    }
    hosts.values_mut().for_each(HostReceipts::trim);
    hosts
}

/// The result of [`find`].
#[derive(Default)]
pub(super) struct ReceiptLookup {
    /// An event for each change that preceded an incident.
    pub(super) events: Vec<(ServiceKey, ServiceEvent)>,
    /// Whether no majority of the nodes responded.
    pub(super) is_isolated: bool,
}

/// Queries all nodes for the changes that preceded the incidents.
pub(super) async fn find(node: &Node, incidents: Vec<Incident>) -> ReceiptLookup {
    if incidents.is_empty() {
        return ReceiptLookup::default();
    }
    sleep(CLOSE_DELAY).await;
    let addresses = incidents.iter().flat_map(|it| [&it.ip, &it.registrant.client.address]);
    let query = PeerQuery::Timeline(TimelineQuery::ConfigReceipts(addresses.cloned().collect()));
    let (responses, silent_nodes): (Vec<BTreeMap<String, HostReceipts>>, usize) =
        query_all_counting_failures(node, query, Some(Instant::now() + PEER_TIMEOUT)).await;
    let is_isolated = silent_nodes >= responses.len();
    let events = spawn_blocking(move || match_receipts(&incidents, responses));
    ReceiptLookup { events: events.await.unwrap_or_default(), is_isolated }
}

fn match_receipts(
    incidents: &[Incident],
    responses: Vec<BTreeMap<String, HostReceipts>>,
) -> Vec<(ServiceKey, ServiceEvent)> {
    let mut hosts = BTreeMap::<String, HostReceipts>::new();
    for (address, part) in responses.into_iter().flatten() {
        let host = hosts.entry(address).or_default();
        host.receipts.extend(part.receipts);
        host.readers.extend(part.readers);
        host.connections.extend(part.connections);
        host.trim();
    }
    hosts.retain(|_, host| !host.receipts.is_empty());
    let mut found = BTreeMap::new();
    for incident in incidents {
        let addresses = BTreeSet::from([&incident.ip, &incident.registrant.client.address]);
        let own = addresses.into_iter().filter_map(|address| hosts.get(address));
        let receipts = own.flat_map(|host| incident.receipts(host));
        for (it, recipient) in receipts.take(MAX_RECEIPTS_PER_INCIDENT) {
            let read = (Reverse(it.time_ms), &it.client, &it.config.data_id, it.revision);
            found.insert((recipient, read, &incident.service), it);
        }
    }
    let found =
        in_turns(Vec::from_iter(found), |((.., service), _)| service.namespace().to_owned());
    let events = found.take(MAX_RECEIPTS).map(|((recipient, _, service), receipt)| {
        let is_ambiguous = recipient == ChangeRecipient::Ambiguous;
        (ServiceKey::clone(service), ServiceEvent { is_ambiguous, ..ServiceEvent::from(receipt) })
    });
    events.collect()
}
