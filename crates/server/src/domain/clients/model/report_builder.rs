//! Turns the facts of this node's channels into a report of limited size. Blocking.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{Instance, ServiceKey};
use quorate_core::store::ResolvedConfig;
use quorate_raft::node::Node;

use super::facts::{ChannelFacts, ConfigFacts, connection_id, registrant_id};
use super::rejected_writes::DeniedUse;
use super::report::{
    ChannelKind, ClientChannel, HeldVersion, ItemUse, NodeClients, RECENT_REQUEST_MS, ReportedItem,
};
use super::sources::ClientSources;
use crate::auth::{Action, ClientDenial, Resource, ResourceKind};
use crate::domain::clients::application::RegisteredInstance;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::item::{ItemName, ItemRelation, ItemStatus};
use crate::domain::clients::sdk;
use crate::domain::clients::signature::NameProbe;
use crate::domain::clients::usage::{ClientRead, ReadProtocol, ReadVersion};
use crate::domain::service_records;
use crate::platform::clock;

/// Time that a client has to fetch a change. Some SDKs act on notifications only every 5 s.
const DELIVERY_GRACE_MS: u64 = 10_000;
/// Limit on the estimated size of a report. It is half of the limit on a peer message.
const MAX_REPORT_BYTES: usize = 32 << 20;
/// Estimated size of an entry of a report in JSON, without its strings.
const ENTRY_BYTES: usize = 80;
/// Maximum number of instances that are reported for one channel.
const MAX_INSTANCES: usize = 100;

/// Returns the healthy and enabled instances of a service, by IP address.
pub(super) fn healthy_instances(
    node: &Node,
    service: &ServiceKey,
) -> HashMap<String, Vec<RegisteredInstance>> {
    let mut all = HashMap::<_, Vec<_>>::new();
    for it in service_records::snapshot(node, service)
        .instances
        .iter()
        .filter(|it| it.healthy && it.enabled)
    {
        let instance =
            RegisteredInstance { service: service.clone(), ip: it.ip.to_string(), port: it.port };
        all.entry(instance.ip.clone()).or_default().push(instance);
    }
    all
}

/// The sender of a recorded request.
#[derive(PartialEq, Eq, Hash)]
enum UseSender {
    Connection(u64),
    Requests(ChannelKind, ClientIdentity),
}

/// An instance in the record of a channel. A report can visit every instance of the registry, so
/// this refers to the record instead of copying from it.
struct ChannelInstance {
    channel: u64,
    record: Arc<[Instance]>,
    index: usize,
}

/// Returns the healthy and enabled instances that the channels have registered in a service.
fn channel_instances(node: &Node, service: &ServiceKey) -> Box<[ChannelInstance]> {
    let listed = service_records::snapshot(node, service).instances;
    let healthy = listed.iter().filter(|it| it.healthy && it.enabled);
    let healthy: HashSet<_> = healthy.map(|it| (&it.ip, it.port)).collect();
    let mut all = Vec::new();
    for (client, record) in node.naming().publishers(service) {
        let channel = registrant_id(&client, service);
        for (index, instance) in record.iter().enumerate().take(MAX_INSTANCES) {
            if healthy.contains(&(&instance.ip, instance.port)) {
                all.push(ChannelInstance { channel, record: Arc::clone(&record), index });
            }
        }
    }
    all.sort_by_key(|it| it.channel);
    all.into()
}

/// Uses, each with the time of its first read, or 0.
type TimedUses = Vec<(ItemUse, u64)>;

pub(super) struct ReportBuilder<'a> {
    sources: ClientSources<'a>,
    now_ms: u64,
    report: NodeClients,
    bytes: usize,
    /// The indexes of the items and of the item lists in the report.
    items: HashMap<ItemName, usize>,
    item_lists: HashMap<Vec<ItemUse>, usize>,
    /// The state of each service, as the callers with each cluster filter see it.
    services: HashMap<(ServiceKey, Box<str>), ItemUse>,
    /// The healthy instances of each service, sorted by channel ID.
    instances: HashMap<ServiceKey, Box<[ChannelInstance]>>,
    /// The requests that are not yet part of a reported channel.
    pending: HashMap<UseSender, (ClientChannel, TimedUses)>,
}

impl<'a> ReportBuilder<'a> {
    pub(super) fn new(sources: ClientSources<'a>) -> Self {
        let member = sources.node.status().local_member;
        let grpc_port = member.grpc.rsplit(':').next().and_then(|it| it.parse().ok()).unwrap_or(0);
        let now_ms = clock::unix_ms();
        let report = NodeClients {
            node: member.http,
            grpc_port,
            now_ms,
            started_ms: sources.activity.started_ms,
            ..NodeClients::default()
        };
        Self {
            sources,
            now_ms,
            report,
            bytes: 0,
            items: HashMap::new(),
            item_lists: HashMap::new(),
            services: HashMap::new(),
            instances: HashMap::new(),
            pending: HashMap::new(),
        }
    }

    /// Adds the channels, and the requests that belong to none of them.
    pub(super) fn finish(
        mut self,
        channels: impl IntoIterator<Item = ChannelFacts>,
    ) -> NodeClients {
        channels.into_iter().for_each(|facts| self.add_channel(facts));
        for (sender, (channel, uses)) in std::mem::take(&mut self.pending) {
            if matches!(sender, UseSender::Requests(..)) {
                self.add(channel, uses);
            }
        }
        let mut lists = Vec::from_iter(self.item_lists);
        lists.sort_unstable_by_key(|(_, index)| *index);
        NodeClients { item_lists: lists.into_iter().map(|(uses, _)| uses).collect(), ..self.report }
    }

    /// Returns a report that has only addresses.
    pub(super) fn only_addresses(self, addresses: impl Iterator<Item = String>) -> NodeClients {
        NodeClients { addresses: addresses.collect(), ..self.report }
    }

    pub(super) fn add_contacts(&mut self, has_address: &dyn Fn(&str) -> bool) {
        let contacts = self.sources.activity.contacts(|it| has_address(&it.client.address));
        let sizes = contacts.iter().map(|(it, _)| 2 * ENTRY_BYTES + it.client.bytes());
        self.bytes += sizes.sum::<usize>();
        self.report.contacts = contacts;
    }

    fn item(&mut self, key: &impl Resource, relation: ItemRelation, status: ItemStatus) -> ItemUse {
        let item = *self.items.entry(ItemName::new(key)).or_insert_with_key(|name| {
            self.bytes += ENTRY_BYTES + name.namespace.len() + name.group.len() + name.name.len();
            self.report.items.push(ReportedItem::new(name.clone()));
            self.report.items.len() - 1
        });
        ItemUse::new(item, relation, status)
    }

    fn config(
        &mut self,
        key: &GroupKey,
        facts: ConfigFacts,
        labels: &ClientLabels,
        channel: &ClientChannel,
    ) -> (ItemUse, u64) {
        let store = self.sources.node.store();
        let mut held = facts.held;
        let (expected, _) = store.resolve(key, || labels);
        let current = expected.as_ref().map(ReadVersion::from);
        let is_current = current.map(|it| it.md5.0) == held.md5;
        let changed_ms = || {
            // The history also has the end of a gray release, which restores an older version.
            let last = store.with_state(|it| it.config_history(key).next().map(|it| it.time.0));
            last.max(expected.as_ref().map(|it| it.modified().0)).unwrap_or(0)
        };
        let listens = facts.is_listening && channel.is_open();
        let status = match current {
            None if listens || held.md5.is_none() => ItemStatus::Absent,
            _ if is_current || !listens => ItemStatus::Ok,
            _ if !channel.kind.is_grpc()
                || self.now_ms < changed_ms().max(channel.opened_ms) + DELIVERY_GRACE_MS =>
            {
                ItemStatus::Updating
            }
            _ => ItemStatus::Outdated,
        };
        // Publishing the same content again does not make a client outdated.
        let current_revision = current
            .map(|it| if is_current && held.revision > 0 { held.revision } else { it.revision });
        held.revision = current_revision.filter(|_| is_current).unwrap_or(held.revision);
        let relation = if facts.is_listening { ItemRelation::Listens } else { ItemRelation::Reads };
        let used = ItemUse {
            held,
            current_revision,
            gray_release: match &expected {
                Some(ResolvedConfig::Gray(release, _)) if is_current => {
                    Some(release.name.to_string())
                }
                Some(_) | None => None,
            },
            is_withdrawn: listens && current.is_none() && changed_ms() > channel.opened_ms,
            ..self.item(key, relation, status)
        };
        (used, facts.since_ms)
    }

    fn called_service(
        &mut self,
        lookup: (ServiceKey, Box<str>),
        relation: ItemRelation,
    ) -> ItemUse {
        if let Some(cached) = self.services.get(&lookup) {
            return ItemUse { relation, ..cached.clone() };
        }
        let (key, clusters) = &lookup;
        let service = service_records::snapshot(self.sources.node, key);
        let down_since_ms = (self.sources.down_since)(key);
        let filter = InstanceFilter { clusters: clusters.clone(), healthy_only: true };
        let status =
            if filter.apply(&service.instances, None).instances.iter().any(|it| it.is_serving()) {
                ItemStatus::Ok
            } else if service.exists || down_since_ms.is_some() {
                ItemStatus::Down
            } else {
                ItemStatus::Absent
            };
        let mut used = self.item(key, relation, status);
        if status == ItemStatus::Down && service.instances.iter().any(Instance::is_serving) {
            used.empty_clusters = Some(clusters.to_string());
        }
        used.is_withdrawn = status == ItemStatus::Absent && (self.sources.is_deleted)(key);
        if let Some(item) = self.report.items.get_mut(used.item) {
            item.down_since_ms = down_since_ms;
        }
        self.services.insert(lookup, used.clone());
        used
    }

    fn instances(&mut self, service: &ServiceKey, channel: u64) -> Vec<RegisteredInstance> {
        let node = self.sources.node;
        let all = self.instances.entry(service.clone());
        let all = all.or_insert_with(|| channel_instances(node, service));
        let first = all.partition_point(|it| it.channel < channel);
        let own = all.iter().skip(first).take_while(|it| it.channel == channel);
        let describe = |it: &Instance| RegisteredInstance {
            service: service.clone(),
            ip: it.ip.to_string(),
            port: it.port,
        };
        own.filter_map(|it| it.record.get(it.index)).map(describe).collect()
    }

    fn add_channel(&mut self, facts: ChannelFacts) {
        let ChannelFacts { mut channel, mut history, mut registered, subscribed, labels, .. } =
            facts;
        // A closed channel keeps them, because the content may have crashed the client before it
        // could listen again. Rollout gates must attribute that crash to the change.
        if channel.is_open() {
            history.discard_unconfirmed_reads();
        }
        registered.retain(|it| !history.deregistered.contains(it));
        let labels = labels.unwrap_or_else(|| ClientLabels::new(&channel.identity.address, ""));
        let (_, mut uses) =
            self.pending.remove(&UseSender::Connection(channel.id)).unwrap_or_default();
        uses.extend(
            history.configs.iter().map(|(key, it)| self.config(key, *it, &labels, &channel)),
        );
        uses.extend(
            subscribed.into_iter().map(|it| (self.called_service(it, ItemRelation::Subscribes), 0)),
        );
        for key in &registered {
            uses.push((self.item(key, ItemRelation::Registers, ItemStatus::Ok), 0));
            if channel.is_open() && channel.instances.len() < MAX_INSTANCES {
                channel.instances.extend(self.instances(key, channel.id));
            }
        }
        for key in &history.deregistered {
            uses.push((
                ItemUse {
                    is_withdrawn: true,
                    ..self.item(key, ItemRelation::Registers, ItemStatus::Ok)
                },
                0,
            ));
        }
        channel.is_resumed = history.is_resumed;
        channel.deregistered_ms = history.deregistered_ms.filter(|_| registered.is_empty());
        self.add(channel, uses);
    }

    fn add(&mut self, mut channel: ClientChannel, mut uses: TimedUses) {
        if self.bytes >= MAX_REPORT_BYTES {
            self.report.is_cut |= channel.closed_ms.is_none();
            return;
        }
        channel.source.take_if(|source| *source == ip::canonical(&channel.identity.address));
        uses.sort_unstable();
        uses.dedup();
        let (uses, since_ms): (Vec<_>, Vec<_>) = uses.into_iter().unzip();
        let next_index = self.item_lists.len();
        channel.item_list = *self.item_lists.entry(uses).or_insert_with_key(|uses| {
            self.bytes += 3 * ENTRY_BYTES * uses.len();
            next_index
        });
        let instances = channel.instances.iter().map(|it| ENTRY_BYTES + it.service.as_str().len());
        self.bytes += 3 * ENTRY_BYTES
            + channel.identity.bytes()
            + 14 * since_ms.len()
            + instances.sum::<usize>();
        self.report.channels.push(ClientChannel { since_ms, ..channel });
    }

    fn add_request(
        &mut self,
        sender: UseSender,
        used: (ItemUse, u64),
        [first_ms, last_ms]: [u64; 2],
    ) {
        let (channel, uses) = self.pending.entry(sender).or_insert_with_key(|sender| {
            let UseSender::Requests(kind, client) = sender else { return Default::default() };
            let omits_name = !kind.is_grpc() && !sdk::language(&client.sdk).is_empty();
            (
                ClientChannel {
                    omits_name,
                    opened_ms: first_ms,
                    ..ClientChannel::new(*kind, client.clone(), 0)
                },
                Vec::new(),
            )
        });
        channel.opened_ms = channel.opened_ms.min(first_ms);
        channel.last_ms = channel.last_ms.max(last_ms);
        uses.push(used);
    }

    /// Adds the recent lookups and HTTP reads. The sender of a DNS query is only a resolver.
    /// `probe` has the selected addresses. With `only`, adds only the reads of these configs, and visits
    /// no other record.
    pub(super) fn add_reads(
        &mut self,
        has_address: &dyn Fn(&str) -> bool,
        probe: &NameProbe,
        only: Option<&BTreeSet<GroupKey>>,
    ) {
        let ClientSources { usage, activity, .. } = self.sources;
        let since_ms = self.now_ms.saturating_sub(RECENT_REQUEST_MS).max(activity.started_ms);
        let sender = |read: &ClientRead| match read.protocol {
            _ if !has_address(&read.client.address) => None,
            ReadProtocol::Http => {
                Some(UseSender::Requests(ChannelKind::HttpRequests, read.client.clone()))
            }
            ReadProtocol::Grpc if !read.connection.is_empty() => {
                Some(UseSender::Connection(connection_id(&read.connection)))
            }
            ReadProtocol::Grpc | ReadProtocol::Dns => None,
        };
        let mut configs = Vec::new();
        let mut services = Vec::new();
        let mut add_config = |key: &GroupKey, read: &ClientRead| {
            // A connection has its own history of config reads.
            let sender = Some(read).filter(|it| it.protocol == ReadProtocol::Http).and_then(sender);
            configs.extend(sender.map(|it| (it, key.clone(), read.clone())));
        };
        if let Some(keys) = only {
            keys.iter().for_each(|key| usage.configs.visit_one(key, since_ms, &mut add_config));
        } else {
            usage.configs.visit_selected(since_ms, |_, it| probe.may_match(it), add_config);
            usage.services.visit_selected(
                since_ms,
                |_, it| probe.may_match(it),
                |key, read| {
                    let lookup = || (key.clone(), read.clusters.as_str().into());
                    services.extend(
                        sender(read).map(|it| (it, lookup(), [read.first_ms, read.last_ms])),
                    );
                },
            );
        }
        for (sender, key, read) in configs {
            let md5 = read.md5.map(|it| it.0);
            let revision = read.revision.unwrap_or_default();
            let held =
                HeldVersion { md5, revision, is_update: read.is_update, ..HeldVersion::default() };
            let facts = ConfigFacts { held, since_ms: read.first_ms, is_listening: false };
            let used = self.config(
                &key,
                facts,
                &ClientLabels::new(&read.client.address, ""),
                &ClientChannel::default(),
            );
            self.add_request(sender, used, [read.first_ms, read.last_ms]);
        }
        for (sender, lookup, times) in services {
            let used = self.called_service(lookup, ItemRelation::Reads);
            self.add_request(sender, (used, 0), times);
        }
    }

    pub(super) fn add_denials(
        &mut self,
        mut denials: Vec<DeniedUse>,
        channels: &[ChannelFacts],
        has_address: &dyn Fn(&str) -> bool,
    ) {
        let sockets = channels
            .iter()
            .rev()
            .filter_map(|it| Some(((it.socket?.ip(), Some(it.socket?.port())), &it.channel)));
        let sockets: HashMap<_, _> = sockets.collect();
        let mut seen = HashSet::new();
        denials.sort_by_key(|it| !sockets.contains_key(&(it.denial.address, it.denial.port)));
        for DeniedUse { denial, rejection, last_ms } in denials {
            let ClientDenial { address, application, user, sdk: agent, port, key, action } = denial;
            let client = ClientIdentity::new(&address.to_string(), &application, &user, &agent);
            let resource = key.path().to_string();
            // A denial on a known connection replaces those on the client's earlier ones.
            let is_new = seen.insert((client.clone(), resource.clone(), action.letter()));
            let is_recent = last_ms + RECENT_REQUEST_MS >= self.now_ms;
            let sender = match sockets.get(&(address, port)) {
                // A denial from before the client logged in no longer applies.
                Some(it) if last_ms >= it.opened_ms && *user == *it.identity.user => {
                    UseSender::Connection(it.id)
                }
                None if is_new
                    && is_recent
                    && !sdk::is_operator_tool(&agent)
                    && has_address(&client.address) =>
                {
                    UseSender::Requests(
                        port.map_or(ChannelKind::HttpRequests, |_| ChannelKind::GrpcRequests),
                        client,
                    )
                }
                Some(_) | None => continue,
            };
            let relation = match (action, key.path().kind) {
                (Action::Read, _) => ItemRelation::Reads,
                (_, ResourceKind::Naming) => ItemRelation::Registers,
                _ => ItemRelation::Writes,
            };
            self.bytes += ENTRY_BYTES + user.len() + resource.len();
            let finding = ClientFinding::Denied {
                user: user.to_string(),
                action: action.letter().into(),
                resource,
                rejection,
            };
            let used = ItemUse {
                denial: Some(Box::new(finding)),
                ..self.item(&key.path(), relation, ItemStatus::Denied)
            };
            self.add_request(sender, (used, 0), [last_ms; 2]);
        }
    }
}
