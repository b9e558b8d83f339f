//! Reports the callers and the dependencies of a service, across all nodes.
//!
//! Quorate sees lookups and not traffic: a caller is a client that requests a service's instances.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_core::ip;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::auth::{Allowed, Caller, Read};
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::frameworks::DUBBO_PROBE;
use crate::domain::clients::model::facts::connection_id;
use crate::domain::clients::model::selection::ClientSelector;
use crate::domain::clients::model::sources::ClientSources;
use crate::domain::clients::signature::{ChannelSignature, NameProbe, namespace_hash};
use crate::domain::clients::usage::attribution::NamedReader;
use crate::domain::clients::usage::observation::Observation;
use crate::domain::clients::usage::{ClientRead, QUERY_TIMEOUT, ReadProtocol};
use crate::domain::discovery::subscribe::{Subscriber, Subscriptions};
use crate::domain::operation::peer_query::{
    ClientSelection, PeerMethod, PeerQuery, PeerResponses, UsageQuery,
};
use crate::domain::service_records;
use crate::platform::clock;

/// Returns the callers and dependencies of a service that a node has recorded.
pub(crate) const CALLERS: PeerMethod<ServiceKey, NodeCallers> =
    PeerMethod::new(|service| PeerQuery::Usage(UsageQuery::Callers(service)), QUERY_TIMEOUT);

/// Maximum number of callers that one node reports.
const MAX_CALLERS: usize = 20_000;

/// The callers and dependencies that one node has seen.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeCallers {
    observation: Observation,
    callers: Vec<ServiceLookup>,
    /// The time of the last lookup of each dependency.
    dependencies: BTreeMap<ServiceKey, u64>,
    is_cut: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct ServiceLookup {
    read: ClientRead,
    /// The [`Subscriber::port`], if the client subscribes now.
    subscription: Option<u16>,
}

impl ServiceLookup {
    fn subscription(subscriber: Subscriber, now_ms: u64) -> Self {
        let Subscriber { client: id, ip, port, agent, app, clusters: _ } = subscriber;
        let (protocol, connection) =
            if port == 0 { (ReadProtocol::Grpc, id) } else { (ReadProtocol::Http, String::new()) };
        let client = ClientIdentity::new(&ip, &app, "", &agent);
        let read =
            ClientRead { client, protocol, connection, last_ms: now_ms, ..Default::default() };
        Self { read, subscription: Some(port) }
    }
}

/// Returns the attributes that a subscription shares with the record of its request.
fn subscriber_key(read: &ClientRead) -> (ReadProtocol, String) {
    let ClientIdentity { address, application, .. } = &read.client;
    match read.connection.as_str() {
        "" => (read.protocol, format!("{address} {application}")),
        connection => (read.protocol, connection.to_owned()),
    }
}

/// Returns whether a client that looks up `target` is an instance of `service`.
fn belongs_to(read: &ClientRead, service: &ServiceKey, target: &ServiceKey) -> bool {
    read.services.contains(service)
        || read.services.is_empty()
            && read.client.application == service.name()
            && target.namespace() == service.namespace()
}

/// Returns the addresses at which the instances of a service run or have run. Blocking.
pub(crate) fn instance_addresses(
    sources: ClientSources<'_>,
    service: &ServiceKey,
) -> BTreeSet<String> {
    let selection = ClientSelection::Name(service.name().to_owned());
    let selector = ClientSelector::new(sources, &selection).within(service.namespace());
    let mut all = selector.channel_addresses();
    let listed = service_records::snapshot(sources.node, service).instances;
    all.extend(listed.iter().map(|it| ip::canonical(&it.ip).into_owned()));
    all
}

/// Returns the subscriptions, in a service's namespace, of the connections whose application has the
/// service's name. A subscriber with a UDP port also polls, so the usage records have its lookups.
fn namesake_subscriptions(sources: ClientSources<'_>, service: &ServiceKey) -> Vec<ServiceKey> {
    let probe = NameProbe::new([service.name()]);
    let namespace = namespace_hash(service.namespace());
    let may_match = |signature: &ChannelSignature| {
        signature.may_use(|hash| hash == namespace) && probe.may_match(&signature.names)
    };
    let found = sources.connections.select(&may_match);
    let namesakes = found.filter(|it| it.channel.identity.application == service.name());
    let targets = namesakes.flat_map(|it| it.subscribed).map(|(target, _)| target);
    targets.filter(|it| it.namespace() == service.namespace()).collect()
}

/// Returns this node's current and past lookups of a service and by its instances. Blocking.
pub(crate) fn local_callers(
    sources: ClientSources<'_>,
    subscriptions: &Subscriptions,
    service: &ServiceKey,
) -> NodeCallers {
    let ClientSources { node, usage, connections, .. } = sources;
    let now_ms = clock::unix_ms();
    let publishers = node.naming().publishers(service);
    let own: HashSet<_> = publishers.iter().map(|(client, _)| client.as_str()).collect();
    let mut dependencies = BTreeMap::new();
    let instances = NameProbe::new(own.iter().copied().chain([service.as_str()]));
    let namesakes = NameProbe::new([service.name()]);
    let namespace = namespace_hash(service.namespace());
    usage.services.visit_items(
        0,
        |_, target, readers| {
            instances.may_match(readers)
                || target.namespace == namespace && namesakes.may_match(readers)
        },
        |target, read| {
            if own.contains(&*read.connection) || belongs_to(read, service, target) {
                let latest = dependencies.entry(target.clone()).or_insert(0);
                *latest = read.last_ms.max(*latest);
            }
        },
    );
    let registrants = own.iter().filter_map(|id| connections.get(connection_id(id)));
    let targets = registrants.flat_map(|it| it.subscribed).map(|(target, _)| target);
    for target in targets.chain(namesake_subscriptions(sources, service)) {
        dependencies.insert(target, now_ms);
    }
    dependencies.remove(service);
    let mut subscribed = HashMap::new();
    for subscriber in subscriptions.subscribers_of(service) {
        let lookup = ServiceLookup::subscription(subscriber, now_ms);
        subscribed.insert(subscriber_key(&lookup.read), lookup);
    }
    let record = usage.services.get(service);
    let mut callers = Vec::new();
    for (_, read) in record.readers {
        callers.push(match subscribed.remove(&subscriber_key(&read)) {
            // Only the record has the user and the services.
            Some(mut lookup) => {
                lookup.read.client = read.client;
                lookup.read.services = read.services;
                lookup.read.process_name = read.process_name;
                lookup
            }
            None => ServiceLookup { read: *read, subscription: None },
        });
    }
    callers.extend(subscribed.into_values());
    callers.sort_by_key(|lookup| Reverse(lookup.read.last_ms));
    let is_cut = record.is_cut || callers.len() > MAX_CALLERS;
    callers.truncate(MAX_CALLERS);
    NodeCallers { observation: usage.observation(node), callers, dependencies, is_cut }
}

/// The callers and dependencies of a service that one viewer may see.
#[derive(Debug)]
pub(crate) struct ServiceUse {
    pub(crate) observation: Observation,
    pub(crate) callers: Vec<NamedReader>,
    /// The time of the last lookup of each dependency, in Unix milliseconds.
    pub(crate) dependencies: BTreeMap<ServiceKey, u64>,
    /// Whether a node has dropped callers at one of its limits.
    pub(crate) is_cut: bool,
}

/// Returns the callers and dependencies of a service, whether or not it exists.
pub(crate) async fn describe(
    node: &Node,
    viewer: &Caller,
    service: &Allowed<Read, ServiceKey>,
) -> ServiceUse {
    let service: &ServiceKey = service;
    let PeerResponses { responses: nodes, silent_nodes } =
        CALLERS.query_all(node, service.clone()).await;
    let observation = Observation::common(nodes.iter().map(|node| &node.observation), silent_nodes);
    let is_cut = nodes.iter().any(|node| node.is_cut);
    let mut callers = Vec::new();
    let mut dependencies = BTreeMap::new();
    for response in nodes {
        for ServiceLookup { mut read, subscription } in response.callers {
            // A client at the service's own address is more likely another process on that host.
            if read.connection.is_empty() && read.services.contains(service) {
                read.services.clear();
            }
            let is_subscribed = subscription.is_some();
            let port = subscription.unwrap_or_default();
            callers.push(NamedReader { port, is_subscribed, ..NamedReader::new(&read, viewer) });
        }
        for (target, last_ms) in response.dependencies {
            let latest = dependencies.entry(target).or_insert(0);
            *latest = last_ms.max(*latest);
        }
    }
    dependencies.retain(|target, _| viewer.can_list(target) && target.name() != DUBBO_PROBE);
    ServiceUse { observation, callers: NamedReader::merge(callers), dependencies, is_cut }
}
