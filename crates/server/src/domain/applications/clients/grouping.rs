//! Joins the channels of one application process into a client.
//!
//! SDKs send no process ID. They open separate connections for configs and naming, and often send
//! no application name. At one address, channels are therefore matched by their attributes, then by
//! the names of their items, and last by the time at which they were opened.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::diagnosis::DiagnosedChannel;
use super::finding::ClientFinding;
use super::frameworks::is_dubbo;
use super::item::{ClientItemKind, ItemRelation};
use super::report::{ChannelKind, ClientChannel, short_hash};
use super::row::{ClientItem, ClientRow};
use super::sdk;
use crate::domain::applications::client_identity::{ClientIdentity, NameSource};

/// Maximum number of channels at one address that are compared with each other. Beyond it, only
/// channels with equal attributes are joined.
const MAX_COMPARED: usize = 200;
/// Maximum number of findings in a row of the list.
const MAX_ROW_FINDINGS: usize = 3;
/// Maximum number of items, and of findings, in the details of a client.
const MAX_DETAILS: usize = 1000;

/// The channels of one client.
#[derive(Debug)]
pub(super) struct ClientGroup {
    /// A hash of the client's attributes, which stays the same when it moves to another node.
    pub(super) id: String,
    pub(super) identity: ClientIdentity,
    pub(super) channels: Vec<DiagnosedChannel>,
}

impl ClientGroup {
    pub(super) fn items(&self) -> impl Iterator<Item = &ClientItem> {
        self.channels.iter().flat_map(|it| it.items.iter())
    }

    pub(super) fn name(&self) -> (&str, NameSource) {
        let registered = self.items().filter(|it| it.relation == ItemRelation::Registers);
        self.identity.name(registered.map(|it| it.item.name.as_str()))
    }

    /// Returns the short name and version of the SDK.
    pub(super) fn sdk(&self) -> String {
        let polls = self.channels.iter().any(|it| it.channel.kind == ChannelKind::LongPoll);
        // Only Java 1.x uses long polls, and they have no version.
        if polls && self.identity.sdk.starts_with("Java/") {
            "Java 1.x".to_owned()
        } else {
            sdk::label(&self.identity.sdk)
        }
    }

    pub(super) fn findings(&self) -> BTreeSet<&ClientFinding> {
        // A client that tries several nodes has one problem, even if their ports differ.
        let login = self.channels.iter().filter_map(|it| it.login.as_ref()).min();
        self.items().filter_map(|it| it.finding.as_deref()).chain(login).collect()
    }

    pub(super) fn has_problems(&self) -> bool {
        !self.findings().is_empty()
    }

    /// Returns each use of an item once, with its worst status. A read and a listener are one use.
    fn distinct_items(&self) -> Vec<&ClientItem> {
        let mut items: Vec<_> = self.items().collect();
        items.sort_by_key(|it| (it.finding.is_none(), it.status, &it.item, it.relation));
        let mut seen = HashSet::new();
        items.retain(|it| {
            seen.insert((
                &it.item,
                matches!(it.relation, ItemRelation::Registers | ItemRelation::Writes),
            ))
        });
        items
    }

    pub(super) fn row(&self) -> ClientRow {
        let channels = || self.channels.iter().map(|it| &it.channel);
        let ((application, name_source), findings) = (self.name(), self.findings());
        let names: HashSet<_> = self.items().map(|it| &it.item).collect();
        let count = |kind| names.iter().filter(|it| it.kind == kind).count();
        let protocols = channels().map(|it| if it.kind.is_grpc() { "grpc" } else { "http" });
        ClientRow {
            id: self.id.clone(),
            application: application.to_owned(),
            name_source,
            address: self.identity.address.clone(),
            source_addresses: channels().filter_map(|it| it.source.clone()).collect(),
            user: self.identity.user.clone(),
            sdk: self.sdk(),
            agent: self.identity.sdk.clone(),
            protocols: protocols.map(str::to_owned).collect(),
            nodes: self.channels.iter().map(|it| it.node.to_string()).collect(),
            is_connected: channels().any(|it| it.kind.is_open()),
            last_seen_ms: channels().map(|it| it.last_ms).max().unwrap_or_default(),
            configs: count(ClientItemKind::Config),
            services: count(ClientItemKind::Service),
            problems: findings.len(),
            findings: findings.into_iter().take(MAX_ROW_FINDINGS).cloned().collect(),
            items: None,
            total_items: self.distinct_items().len(),
        }
    }

    pub(super) fn detail(&self) -> ClientRow {
        ClientRow {
            findings: self.findings().into_iter().take(MAX_DETAILS).cloned().collect(),
            items: Some(self.distinct_items().into_iter().take(MAX_DETAILS).cloned().collect()),
            ..self.row()
        }
    }
}

/// Returns the clients, those with problems first, and then by name and address.
pub(super) fn group(channels: Vec<DiagnosedChannel>) -> Vec<ClientGroup> {
    let mut by_address = HashMap::<String, Vec<DiagnosedChannel>>::new();
    for it in channels {
        by_address.entry(it.channel.identity.address.clone()).or_default().push(it);
    }
    let mut groups = Vec::new();
    for (address, mut channels) in by_address {
        remove_replaced(&mut channels);
        // A channel can join an earlier one, so those that identify a client best come first.
        channels.sort_by_cached_key(|it| {
            let ClientChannel { identity, kind, opened_ms, .. } = &it.channel;
            let is_idle = it.all_items.is_empty();
            (is_idle, !sdk::is_sdk(&identity.sdk), *kind, *opened_ms, identity.clone())
        });
        let mut clients = BTreeMap::<_, Vec<_>>::new();
        for (key, channel) in client_keys(&channels).into_iter().zip(channels) {
            clients.entry(key).or_default().push(channel);
        }
        let prefix = short_hash(&address);
        groups.extend(clients.into_iter().map(|((identity, label), channels)| {
            let attributes = [&*identity.application, &identity.user, &identity.sdk, &label];
            let id = format!("{prefix}{}", short_hash(&attributes.join("\0")));
            ClientGroup { id, identity, channels }
        }));
    }
    groups.sort_by_cached_key(|it| {
        let name = it.name().0.to_owned();
        (!it.has_problems(), name.is_empty(), name, it.identity.address.clone(), it.id.clone())
    });
    groups
}

/// Removes the reads of a closed connection whose client has connected again, so that a corrected
/// mistake is no longer reported.
fn remove_replaced(channels: &mut Vec<DiagnosedChannel>) {
    if channels.iter().all(|it| it.channel.kind != ChannelKind::Closed) {
        return;
    }
    let mut opened_ms = HashMap::<ClientIdentity, u64>::new();
    for it in channels.iter().filter(|it| !it.all_items.is_empty()) {
        let newest = opened_ms.entry(it.channel.identity.clone()).or_default();
        *newest = it.channel.opened_ms.max(*newest);
    }
    channels.retain(|DiagnosedChannel { channel, .. }| {
        channel.kind != ChannelKind::Closed
            || opened_ms.get(&channel.identity).is_none_or(|ms| *ms < channel.last_ms)
    });
}

/// Returns a key for each channel at one address. Channels with equal keys form a client.
fn client_keys(channels: &[DiagnosedChannel]) -> Vec<(ClientIdentity, String)> {
    let all: Vec<_> =
        channels.iter().enumerate().map(|(at, it)| ChannelTraits::new(at, it)).collect();
    let mut owners = HashMap::new();
    if all.len() <= MAX_COMPARED {
        owners = pair_connections(&all);
        let instances = all.iter().filter(|it| it.kind == ChannelKind::Heartbeats).count();
        for channel in all.iter().filter(|it| !it.is_distinctive) {
            let hosts = all.iter().filter(|it| it.is_distinctive || it.index < channel.index);
            let hosts = hosts.filter(|host| {
                if channel.kind == ChannelKind::Heartbeats {
                    channel.is_instance_of(host, instances)
                } else {
                    channel.can_join(host)
                }
            });
            if let Some(host) = hosts.min_by_key(|host| channel.distance(host)) {
                let owner = owners.get(&host.index).copied().unwrap_or(host);
                owners.entry(channel.index).or_insert(owner);
            }
        }
    }
    let owned = || all.iter().map(|it| (it, owners.get(&it.index).copied().unwrap_or(it)));
    // An idle owner has no user, but the other connection of its pair has.
    let identified = owned().filter(|(it, _)| !it.identity.user.is_empty());
    let users: HashMap<_, _> =
        identified.map(|(it, owner)| (owner.index, it.identity.user.as_str())).collect();
    owned().map(|(_, owner)| owner.key(users.get(&owner.index).copied().unwrap_or(""))).collect()
}

/// Pairs config connections with naming connections. Returns, by index, the connection of each pair
/// that identifies the client best.
fn pair_connections<'a>(all: &'a [ChannelTraits<'a>]) -> HashMap<usize, &'a ChannelTraits<'a>> {
    let connections =
        all.iter().filter(|it| it.is_distinctive && it.kind == ChannelKind::Connection);
    let only = |kind| -> Vec<_> {
        connections.clone().filter(|it| it.items.iter().all(|it| it.item.kind == kind)).collect()
    };
    let (mut configs, namings) = (only(ClientItemKind::Config), only(ClientItemKind::Service));
    // An application without listeners can still send its name on an idle config connection.
    configs.extend(all.iter().filter(|it| it.is_idle() && !it.identity.application.is_empty()));
    let pairs = configs.iter().flat_map(|config| namings.iter().map(move |it| (*config, *it)));
    let mut pairs: Vec<_> = pairs.filter(|(config, naming)| naming.can_join(config)).collect();
    pairs.sort_by_cached_key(|(config, naming)| naming.distance(config));
    let mut owners = HashMap::new();
    for (config, naming) in pairs {
        if !owners.contains_key(&config.index) && !owners.contains_key(&naming.index) {
            let is_inferred = config.identity.application.is_empty() && naming.service.is_some();
            let owner = if is_inferred { naming } else { config };
            owners.extend([(config.index, owner), (naming.index, owner)]);
        }
    }
    owners
}

/// The attributes of a channel that decide which client it belongs to.
struct ChannelTraits<'a> {
    index: usize,
    kind: ChannelKind,
    identity: &'a ClientIdentity,
    omits_name: bool,
    opened_ms: u64,
    items: &'a [ClientItem],
    /// The first service that the channel registers.
    service: Option<&'a str>,
    /// Whether the channel stands for an application. Others, such as an idle connection or Dubbo's
    /// additional ones, join the closest one.
    is_distinctive: bool,
}

impl<'a> ChannelTraits<'a> {
    fn new(index: usize, diagnosed: &'a DiagnosedChannel) -> Self {
        let DiagnosedChannel { channel, all_items: items, .. } = diagnosed;
        let mut registered = items.iter().filter(|it| it.relation == ItemRelation::Registers);
        let service = registered.find(|it| !is_dubbo(&it.item)).map(|it| it.item.name.as_str());
        let has_own_items = !items.is_empty() && !items.iter().any(|it| is_dubbo(&it.item));
        Self {
            index,
            kind: channel.kind,
            identity: &channel.identity,
            omits_name: channel.omits_name,
            opened_ms: channel.opened_ms,
            items,
            service,
            is_distinctive: channel.kind == ChannelKind::Connection
                && (service.is_some() || has_own_items),
        }
    }

    /// Returns the identity, with a label that tells clients without a name apart.
    fn key(&self, user: &str) -> (ClientIdentity, String) {
        let label = match self.service {
            _ if !self.identity.application.is_empty() => String::new(),
            Some(service) => service.to_owned(),
            None if self.is_distinctive => {
                self.items.iter().map(|it| it.item.to_string()).collect()
            }
            None => String::new(),
        };
        (ClientIdentity { user: user.to_owned(), ..self.identity.clone() }, label)
    }

    /// Returns whether an HTTP client probably sends these heartbeats. `instances` is the number of
    /// instances with heartbeats at the address.
    fn is_instance_of(&self, host: &Self, instances: usize) -> bool {
        let may_register = sdk::is_sdk(&host.identity.sdk) || host.identity.application.is_empty();
        matches!(host.kind, ChannelKind::LongPoll | ChannelKind::HttpRequests)
            && (self.shares_name(host) || instances == 1 && may_register)
    }

    fn is_idle(&self) -> bool {
        self.kind == ChannelKind::Connection && self.items.is_empty()
    }

    fn can_join(&self, host: &Self) -> bool {
        let (own, other) = (self.identity, host.identity);
        // A connection has no user until its first request.
        let lacks_user = self.is_idle() && own.user.is_empty()
            || self.is_distinctive && host.is_idle() && other.user.is_empty();
        // An application can also call the HTTP API without its SDK.
        let is_plain_http = !self.kind.is_grpc() && !sdk::is_sdk(&own.sdk);
        // Java 1.x sends its version with naming requests, and the JDK's with config requests.
        let is_same_sdk = !host.kind.is_grpc()
            && sdk::is_sdk(&other.sdk)
            && sdk::language(&own.sdk) == sdk::language(&other.sdk);
        // A process that has ended is not part of a running one.
        ![self.kind, host.kind].contains(&ChannelKind::Closed)
            && (own.user == other.user || lacks_user)
            && (own.sdk == other.sdk
                || is_plain_http && (is_same_sdk || !own.application.is_empty()))
            && (own.application == other.application
                || own.application.is_empty() && self.omits_name)
            && (self.service.is_none() || host.service.is_none() || self.service == host.service)
    }

    /// Returns whether this channel's application or service is also the name of the other's
    /// application, or the start of one of its first data IDs.
    fn shares_name(&self, host: &Self) -> bool {
        let application = Some(self.identity.application.as_str()).filter(|it| !it.is_empty());
        let mut items = host.items.iter().take(MAX_COMPARED).map(|it| &it.item);
        application.or(self.service).is_some_and(|name| {
            name == host.identity.application
                || items.any(|it| it.kind == ClientItemKind::Config && it.name.starts_with(name))
        })
    }

    fn distance(&self, host: &Self) -> (bool, u64) {
        (!self.shares_name(host), self.opened_ms.abs_diff(host.opened_ms))
    }
}

#[cfg(test)]
mod tests;
