//! Builds this node's report of its clients. Blocking, because it scans all listeners.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::naming::ServiceKey;
use quorate_core::subscribe::AllWaiters;
use quorate_core::watch::{ClientMd5, WaiterId};
use quorate_raft::node::Node;

use super::activity::ClientActivity;
use super::finding::ClientFinding;
use super::item::{ItemName, ItemRelation, ItemStatus};
use super::report::{
    ChannelKind, ClientChannel, ItemUse, NodeClients, RECENT_REQUEST_MS, ReportedItem, short_hash,
};
use super::sdk;
use crate::auth::{Action, Auth, ClientDenial, Resource, ResourceKind};
use crate::domain::applications::client_identity::ClientIdentity;
use crate::domain::applications::usage::{ClientRead, ReadProtocol, Usage};
use crate::domain::discovery::state::Naming;
use crate::domain::discovery::{outages, records};
use crate::platform::clock;

/// Time that a client has to fetch a change. Some SDKs act on notifications only every 5 s.
const DELIVERY_GRACE_MS: u64 = 10_000;
/// Limit on the estimated size of a report. It is half of the limit on a peer message.
const MAX_REPORT_BYTES: usize = 32 << 20;
/// Estimated size of an entry of a report in JSON, without its strings.
const ENTRY_BYTES: usize = 80;

/// An open gRPC connection.
#[derive(Debug)]
pub(crate) struct ConnectedClient {
    pub(crate) identity: ClientIdentity,
    /// Whether the client has sent no application name, not even a placeholder.
    pub(crate) omits_name: bool,
    pub(crate) peer: SocketAddr,
    pub(crate) waiter: WaiterId,
    pub(crate) opened_ms: u64,
    pub(crate) last_ms: u64,
    pub(crate) subscribed: Vec<ServiceKey>,
    pub(crate) registered: Vec<ServiceKey>,
}

/// The parts of a node that know about its clients.
#[derive(Clone, Copy)]
pub(crate) struct ClientSources<'a> {
    pub(crate) node: &'a Node,
    pub(crate) auth: &'a Auth,
    pub(crate) naming: &'a Naming,
    pub(crate) usage: &'a Usage,
    pub(crate) activity: &'a ClientActivity,
}

/// The listeners of a connection or a long poll.
struct WaiterKeys {
    is_poll: bool,
    labels: ClientLabels,
    keys: Vec<(GroupKey, ClientMd5)>,
}

/// Returns the clients of this node, or only those whose address has the given hash.
pub(crate) fn report(
    sources: ClientSources<'_>,
    connections: Vec<ConnectedClient>,
    address_hash: Option<&str>,
) -> NodeClients {
    let member = sources.node.status().local_member;
    let grpc_port = member.grpc.rsplit(':').next().and_then(|it| it.parse().ok()).unwrap_or(0);
    let mut builder = ReportBuilder {
        sources,
        address_hash,
        now_ms: clock::unix_ms(),
        report: NodeClients { node: member.http, grpc_port, ..NodeClients::default() },
        bytes: 0,
        items: HashMap::new(),
        item_lists: HashMap::new(),
        services: HashMap::new(),
        watched: HashMap::new(),
        requests: HashMap::new(),
    };
    let mut waiters = waiters(sources.node);
    let mut denials = HashMap::<_, Vec<_>>::new();
    for (denial, last_ms) in sources.auth.unresolved_denials() {
        denials.entry((denial.address, denial.port)).or_default().push((denial, last_ms));
    }
    for connection in connections {
        let socket = (connection.peer.ip().to_canonical(), Some(connection.peer.port()));
        let listeners = waiters.remove(&connection.waiter.number());
        builder.add_connection(connection, listeners, &denials.remove(&socket).unwrap_or_default());
    }
    waiters.values().filter(|it| it.is_poll).for_each(|poll| builder.add_poll(poll));
    builder.add_heartbeats();
    builder.add_reads();
    denials.values().flatten().for_each(|(denial, last_ms)| builder.add_denial(denial, *last_ms));
    builder.finish()
}

fn waiters(node: &Node) -> HashMap<u32, WaiterKeys> {
    let waiters = AllWaiters { polls: node.polls(), subscribers: node.subscribers() };
    let mut all = HashMap::new();
    node.watch_index().all_listeners(&mut |key, waiter, md5| {
        // A long poll can end during the scan, and another client's poll can reuse its number.
        waiters.with_labels(waiter, |labels| {
            let is_poll = AllWaiters::is_poll(waiter);
            let new = || WaiterKeys { is_poll, labels: labels.clone(), keys: Vec::new() };
            let found = all.entry(waiter.number()).or_insert_with(new);
            if found.labels == *labels {
                found.keys.push((key.clone(), md5));
            }
        });
    });
    all
}

struct ReportBuilder<'a> {
    sources: ClientSources<'a>,
    address_hash: Option<&'a str>,
    now_ms: u64,
    report: NodeClients,
    bytes: usize,
    /// The indexes of the items and of the item lists in the report.
    items: HashMap<ItemName, usize>,
    item_lists: HashMap<Vec<ItemUse>, usize>,
    /// The state of each service, as its callers see it.
    services: HashMap<ServiceKey, ItemUse>,
    /// The items on each client's open channels. Its requests for them add nothing.
    watched: HashMap<ClientIdentity, HashSet<usize>>,
    /// The other recent requests of each client, with the time of the last one.
    requests: HashMap<(ChannelKind, ClientIdentity), (Vec<ItemUse>, u64)>,
}

impl ReportBuilder<'_> {
    /// Returns whether the query selects an address, and the report has room.
    fn accepts(&self, address: &str) -> bool {
        self.bytes < MAX_REPORT_BYTES
            && self.address_hash.is_none_or(|hash| short_hash(&ip::canonical(address)) == hash)
    }

    fn item(&mut self, key: &impl Resource, relation: ItemRelation, status: ItemStatus) -> ItemUse {
        let item = *self.items.entry(ItemName::new(key)).or_insert_with_key(|name| {
            self.bytes += ENTRY_BYTES + name.namespace.len() + name.group.len() + name.name.len();
            self.report.items.push(ReportedItem { name: name.clone(), down_since_ms: None });
            self.report.items.len() - 1
        });
        ItemUse { item, relation, status, denial: None }
    }

    fn listeners(&mut self, waiter: &WaiterKeys, opened_ms: u64) -> Vec<ItemUse> {
        let store = self.sources.node.store();
        let listener = |(key, md5): &(GroupKey, ClientMd5)| {
            let (expected, _) = store.resolve(key, || &waiter.labels);
            let changed_ms = || {
                // The history also has the end of a gray release, which restores an older version.
                let last = store.with_state(|it| it.config_history(key).next().map(|it| it.time.0));
                last.max(expected.as_ref().map(|it| it.modified().0)).unwrap_or(0).max(opened_ms)
            };
            let status = match &expected {
                None => ItemStatus::Absent,
                Some(config) if md5.has_version(Some(config.md5())) => ItemStatus::Ok,
                Some(_) if self.now_ms < changed_ms() + DELIVERY_GRACE_MS => ItemStatus::Updating,
                Some(_) => ItemStatus::Outdated,
            };
            self.item(key, ItemRelation::Listens, status)
        };
        waiter.keys.iter().map(listener).collect()
    }

    fn called_service(&mut self, key: &ServiceKey, relation: ItemRelation) -> ItemUse {
        if let Some(cached) = self.services.get(key) {
            return ItemUse { relation, ..cached.clone() };
        }
        let service = records::snapshot(self.sources.node, key);
        let outage = outages::find(self.sources.naming, key);
        let status = match outage {
            None if !service.exists => ItemStatus::Absent,
            None if !service.instances.is_empty() => ItemStatus::Ok,
            None | Some(_) => ItemStatus::Down,
        };
        let used = self.item(key, relation, status);
        if let Some(item) = self.report.items.get_mut(used.item) {
            item.down_since_ms = outage.map(|it| it.since_ms);
        }
        self.services.insert(key.clone(), used.clone());
        used
    }

    fn denied(&mut self, ClientDenial { user, key, action, .. }: &ClientDenial) -> ItemUse {
        let relation = match (action, key.path().kind) {
            (Action::Read, _) => ItemRelation::Reads,
            (_, ResourceKind::Naming) => ItemRelation::Registers,
            _ => ItemRelation::Writes,
        };
        let (user, resource) = (user.to_string(), key.path().to_string());
        self.bytes += ENTRY_BYTES + user.len() + resource.len();
        let finding = ClientFinding::Denied { user, action: action.letter().into(), resource };
        let used = self.item(&key.path(), relation, ItemStatus::Denied);
        ItemUse { denial: Some(Box::new(finding)), ..used }
    }

    fn add(&mut self, mut channel: ClientChannel, mut uses: Vec<ItemUse>) {
        channel.identity.address = ip::canonical(&channel.identity.address).into_owned();
        channel.source.take_if(|source| *source == channel.identity.address);
        uses.sort_unstable();
        uses.dedup();
        channel.item_list = *self.item_lists.entry(uses).or_insert_with_key(|uses| {
            self.bytes += ENTRY_BYTES * uses.len();
            self.report.item_lists.push(uses.clone());
            self.report.item_lists.len() - 1
        });
        self.bytes += client_bytes(&channel.identity);
        self.report.channels.push(channel);
    }

    fn mark_watched(&mut self, client: ClientIdentity, uses: &[ItemUse]) {
        self.watched.entry(client).or_default().extend(uses.iter().map(|it| it.item));
    }

    fn add_connection(
        &mut self,
        connection: ConnectedClient,
        listeners: Option<WaiterKeys>,
        denials: &[(ClientDenial, u64)],
    ) {
        let ConnectedClient { identity, omits_name, opened_ms, last_ms, .. } = connection;
        let source = connection.peer.ip().to_canonical().to_string();
        if !self.accepts(&identity.address) && !self.accepts(&source) {
            return;
        }
        // A denial from before the client logged in no longer applies.
        let denials =
            denials.iter().filter(|(it, at)| *at >= opened_ms && *it.user == *identity.user);
        let mut uses: Vec<_> = denials.map(|(denial, _)| self.denied(denial)).collect();
        if !uses.is_empty() {
            // The denials of the client's earlier connections have the socket address.
            self.mark_watched(
                ClientIdentity { address: source.clone(), ..identity.clone() },
                &uses,
            );
        }
        uses.extend(listeners.map(|it| self.listeners(&it, opened_ms)).unwrap_or_default());
        for key in &connection.subscribed {
            uses.push(self.called_service(key, ItemRelation::Subscribes));
        }
        for key in &connection.registered {
            uses.push(self.item(key, ItemRelation::Registers, ItemStatus::Ok));
        }
        self.mark_watched(identity.clone(), &uses);
        let (kind, source) = (ChannelKind::Connection, Some(source));
        self.add(
            ClientChannel { kind, identity, omits_name, source, opened_ms, last_ms, item_list: 0 },
            uses,
        );
    }

    fn add_poll(&mut self, poll: &WaiterKeys) {
        if !self.accepts(poll.labels.ip()) {
            return;
        }
        let sender = ClientIdentity::new(poll.labels.ip(), poll.labels.app().unwrap_or(""), "", "");
        let identity = self.sources.activity.poller(sender, poll.keys.iter().map(|(key, _)| key));
        let uses = self.listeners(poll, self.now_ms);
        self.mark_watched(identity.clone(), &uses);
        // Some SDKs send their application name with polls, but not with reads.
        self.mark_watched(ClientIdentity { application: String::new(), ..identity.clone() }, &uses);
        self.add(ClientChannel::new(ChannelKind::LongPoll, identity, self.now_ms), uses);
    }

    fn add_heartbeats(&mut self) {
        let registry = self.sources.node.naming();
        let local_set = registry.local_set();
        for (client, set, service, instances) in registry.published(None) {
            let Some(instance) = instances.first() else { continue };
            if set == local_set && client.uses_heartbeats() && self.accepts(&instance.ip) {
                let identity = ClientIdentity::new(&instance.ip, "", "", "");
                let uses = vec![self.item(&service, ItemRelation::Registers, ItemStatus::Ok)];
                self.add(ClientChannel::new(ChannelKind::Heartbeats, identity, self.now_ms), uses);
            }
        }
    }

    fn add_reads(&mut self) {
        let ClientSources { node, usage, activity, .. } = self.sources;
        let since_ms = self.now_ms.saturating_sub(RECENT_REQUEST_MS).max(activity.started_ms);
        let (mut configs, mut services) = (Vec::new(), Vec::new());
        usage.configs.visit(since_ms, |key, read| configs.push((key.clone(), read.clone())));
        usage.services.visit(since_ms, |key, read| services.push((key.clone(), read.clone())));
        for (key, read) in configs {
            let Some(kind) = self.read_channel(&read) else { continue };
            let exists = node.store().md5(&key).is_some() || read.revision.is_some();
            let status = if exists { ItemStatus::Ok } else { ItemStatus::Absent };
            let used = self.item(&key, ItemRelation::Reads, status);
            self.add_request(kind, read.client, used, read.last_ms);
        }
        for (key, read) in services {
            let Some(kind) = self.read_channel(&read) else { continue };
            let used = self.called_service(&key, ItemRelation::Reads);
            self.add_request(kind, read.client, used, read.last_ms);
        }
    }

    /// Returns the kind of channel that a read belongs to, or `None` if it is not reported.
    fn read_channel(&self, read: &ClientRead) -> Option<ChannelKind> {
        let has_left = || self.sources.activity.has_left_since(&read.client, read.last_ms);
        match read.protocol {
            // A connection may have been selected by its socket address.
            _ if !self.accepts(&read.client.address)
                && !self.watched.contains_key(&read.client) =>
            {
                None
            }
            ReadProtocol::Http => Some(ChannelKind::HttpRequests),
            ReadProtocol::Grpc if has_left() => Some(ChannelKind::Closed),
            ReadProtocol::Grpc => Some(ChannelKind::GrpcRequests),
            // The sender of a DNS query is a resolver.
            ReadProtocol::Dns => None,
        }
    }

    fn add_denial(&mut self, denial: &ClientDenial, last_ms: u64) {
        let ClientDenial { address, application, user, sdk: agent, port, .. } = denial;
        let client = ClientIdentity::new(&address.to_string(), application, user, agent);
        let is_recent = last_ms + RECENT_REQUEST_MS >= self.now_ms;
        if is_recent && !sdk::is_operator_tool(agent) && self.accepts(&client.address) {
            let kind = port.map_or(ChannelKind::HttpRequests, |_| ChannelKind::GrpcRequests);
            let used = self.denied(denial);
            self.add_request(kind, client, used, last_ms);
        }
    }

    fn add_request(&mut self, kind: ChannelKind, client: ClientIdentity, used: ItemUse, at: u64) {
        let is_write = used.relation == ItemRelation::Writes;
        if is_write || !self.watched.get(&client).is_some_and(|items| items.contains(&used.item)) {
            let (uses, last_ms) = self.requests.entry((kind, client)).or_default();
            uses.push(used);
            *last_ms = at.max(*last_ms);
        }
    }

    fn finish(mut self) -> NodeClients {
        for ((kind, identity), (uses, last_ms)) in std::mem::take(&mut self.requests) {
            if self.bytes < MAX_REPORT_BYTES {
                let omits_name = !kind.is_grpc() && !sdk::language(&identity.sdk).is_empty();
                self.add(
                    ClientChannel { omits_name, ..ClientChannel::new(kind, identity, last_ms) },
                    uses,
                );
            }
        }
        for (contact, times) in self.sources.activity.contacts() {
            if self.accepts(&contact.client.address) {
                self.bytes += client_bytes(&contact.client);
                self.report.contacts.push((contact, times));
            }
        }
        NodeClients { is_cut: self.bytes >= MAX_REPORT_BYTES, ..self.report }
    }
}

/// Estimates the size of a channel or a contact in JSON.
fn client_bytes(ClientIdentity { address, application, user, sdk }: &ClientIdentity) -> usize {
    2 * ENTRY_BYTES + address.len() + application.len() + user.len() + sdk.len()
}
