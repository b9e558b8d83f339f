//! Answers which application a client belongs to, what it holds, and how it started and ended.
//!
//! 1. Each node keeps the [`facts`] of its channels: connections, long polls, HTTP instances and
//!    requests. [`activity`] retains them after a channel has closed.
//! 2. For a query, each node builds a [`report`] of them ([`local`]).
//! 3. The querying node [`join`]s the channels of all nodes, and asks each [`process`].

pub(crate) mod activity;
pub(crate) mod facts;
pub(crate) mod join;
pub(crate) mod local;
pub(crate) mod process;
pub(crate) mod report;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::model::kv::Table;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use self::process::{ClientProcess, ReportedChannel};
use self::report::{ChannelKind, ClientChannel, ItemUse, NodeClients, ReportedItem};
use super::application::RegisteredInstance;
use super::client_identity::ClientIdentity;
use super::config_client::{ConfigClients, EndKind};
use super::item::{ItemName, ItemRelation, ItemStatus};
use crate::domain::discovery::records;
use crate::domain::operation::peer_query::{ClientScope, PeerQuery, query_all_counting_failures};
use crate::platform::clock;

/// Timeout for both rounds of a query.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of names among a config's clients. More suggest a name for each process, so they
/// are all ignored.
const MAX_NAMES: usize = 100;

/// Returns the running and the recently ended clients of each config. It checks no permission.
pub(crate) async fn clients_of(node: &Node, keys: &[GroupKey]) -> Vec<ConfigClients> {
    let configs: Vec<_> = keys.iter().map(ItemName::new).collect();
    let scope = ClientScope::UsersOf(keys.iter().map(|key| key.as_str().to_owned()).collect());
    let ProcessSurvey { processes, silent_nodes, is_cut, observed_since_ms, .. } =
        find(node, scope).await;
    let describe = move |config: &ItemName| {
        let clients = |uses_names| -> Vec<_> {
            processes.iter().flat_map(|it| it.clients_of(config, uses_names)).collect()
        };
        let named = clients(true);
        let names = named.iter().map(|it| &it.identity.application).filter(|it| !it.is_empty());
        let is_named = names.collect::<BTreeSet<_>>().len() <= MAX_NAMES;
        ConfigClients {
            clients: if is_named { named } else { clients(false) },
            observed_since_ms,
            silent_nodes,
            is_cut,
        }
    };
    let all = spawn_blocking(move || configs.iter().map(describe).collect()).await;
    all.unwrap_or_else(|_| {
        vec![ConfigClients { is_cut: true, ..ConfigClients::default() }; keys.len()]
    })
}

/// Returns the configs that a client recently read before it ended without having had an instance.
pub(crate) async fn configs_of_unregistered_ends(node: &Node) -> Vec<GroupKey> {
    let mut processes = find(node, ClientScope::ClosedReaders).await.processes;
    processes.retain(|it| it.end().is_some_and(|end| end.kind == EndKind::NeverRegistered));
    let uses = processes.iter().flat_map(|it| &it.channels).flat_map(ReportedChannel::allowed);
    let configs: BTreeSet<_> =
        uses.filter_map(|(item, _, read_ms)| read_ms.and(Some(item))).collect();
    configs.into_iter().filter_map(ItemName::config_key).collect()
}

/// The processes that the nodes have reported.
#[derive(Debug, Default)]
pub(crate) struct ProcessSurvey {
    pub(crate) processes: Vec<ClientProcess>,
    pub(crate) responding_nodes: usize,
    pub(crate) silent_nodes: usize,
    is_cut: bool,
    observed_since_ms: u64,
}

/// Finds the addresses in a scope, and then their processes, which can span several nodes.
async fn find(node: &Node, scope: ClientScope) -> ProcessSurvey {
    let start = Instant::now();
    let (reports, silent_nodes) = reports(node, scope, None, Some(start + TIMEOUT / 2)).await;
    let mut addresses = BTreeSet::new();
    for report in reports {
        // Release 0.4 ignores the scope, and reports all of its channels.
        addresses.extend(
            report.channels.into_iter().map(|it| it.identity.address).chain(report.addresses),
        );
    }
    let survey = processes_at(node, addresses, start + TIMEOUT).await;
    ProcessSurvey { silent_nodes: survey.silent_nodes.max(silent_nodes), ..survey }
}

/// Returns the processes at these addresses. It checks no permission.
pub(crate) async fn processes_at(
    node: &Node,
    addresses: BTreeSet<String>,
    deadline: Instant,
) -> ProcessSurvey {
    if addresses.is_empty() {
        return ProcessSurvey::default();
    }
    let scope =
        ClientScope::At(addresses.iter().map(|it| ip::canonical(it).into_owned()).collect());
    let (reports, silent_nodes) = reports(node, scope, None, Some(deadline)).await;
    let (node, responding_nodes) = (node.clone(), reports.len());
    let observed_since_ms = reports.iter().map(|it| it.started_ms).max().unwrap_or_default();
    let is_cut = reports.iter().any(|it| it.is_cut);
    let processes = spawn_blocking(move || processes(&node, reports)).await;
    let is_cut = is_cut || processes.is_err();
    ProcessSurvey {
        processes: processes.unwrap_or_default(),
        observed_since_ms,
        responding_nodes,
        silent_nodes,
        is_cut,
    }
}

/// Returns the reports with times on this node's clock, and the number of nodes without a report.
/// Without a deadline, it queries only this node.
pub(crate) async fn reports(
    node: &Node,
    scope: ClientScope,
    address_hash: Option<String>,
    deadline: Option<Instant>,
) -> (Vec<NodeClients>, usize) {
    let (query, sent_ms) =
        (PeerQuery::Clients { address_hash, scope: Some(scope) }, clock::unix_ms());
    let (mut reports, silent_nodes) =
        query_all_counting_failures::<NodeClients>(node, query, deadline).await;
    for report in &mut reports {
        report.correct_clock(sent_ms, clock::unix_ms());
    }
    (reports, silent_nodes)
}

/// Joins the reported channels and the persistent instances. Blocking.
pub(crate) fn processes(node: &Node, reports: Vec<NodeClients>) -> Vec<ClientProcess> {
    let (mut channels, mut healthy) = (Vec::new(), HashMap::new());
    let mut instances_at = |service: ServiceKey, address: &str| -> Vec<RegisteredInstance> {
        let all =
            healthy.entry(service).or_insert_with_key(|it| local::healthy_instances(node, it));
        all.get(address).cloned().unwrap_or_default()
    };
    for report in reports {
        let items: Vec<_> = report.items.into_iter().map(Arc::new).collect();
        let resolve = |used: ItemUse| Some((Arc::clone(items.get(used.item)?), used));
        let lists =
            report.item_lists.into_iter().map(|it| it.into_iter().filter_map(resolve).collect());
        let (lists, name): (Vec<Arc<[_]>>, Arc<str>) = (lists.collect(), report.node.into());
        let mut numbers = HashMap::<String, u64>::new();
        for channel in report.channels {
            let uses = lists.get(channel.item_list).cloned().unwrap_or_default();
            let mut it =
                ReportedChannel { channel, node: Arc::clone(&name), uses, is_replaced: false };
            // Release 0.4 reports neither instances nor IDs.
            if report.now_ms.is_none() {
                let services = it.services().filter_map(ItemName::service_key);
                it.channel.instances =
                    services.flat_map(|key| instances_at(key, &it.identity.address)).collect();
                it.channel.omits_name |= it.kind == ChannelKind::Heartbeats;
                if it.kind == ChannelKind::Connection {
                    let text = format!("{name} {} {}", it.identity.address, it.opened_ms);
                    let id = facts::connection_id(&text);
                    it.channel.id =
                        id ^ *numbers.entry(text).and_modify(|it| *it += 1).or_default();
                }
            }
            channels.push(it);
        }
    }
    let state = node.store().snapshot();
    let stored = state.kv_entries_with_prefix(Table::Instance, "");
    for service in stored.filter_map(|(key, _)| key.service()).collect::<BTreeSet<_>>() {
        let used = ItemUse::new(0, ItemRelation::Registers, ItemStatus::Ok);
        let uses: Arc<[_]> = [(Arc::new(ReportedItem::new(ItemName::new(&service))), used)].into();
        let addresses = records::instances(&state, &service).into_iter().map(|it| it.value.ip);
        for address in addresses.collect::<BTreeSet<_>>() {
            let mut channel = ClientChannel::new(
                ChannelKind::Heartbeats,
                ClientIdentity::new(&address, "", "", ""),
                0,
            );
            (channel.is_persistent, channel.instances) =
                (true, instances_at(service.clone(), &address));
            channels.push(ReportedChannel {
                channel,
                uses: Arc::clone(&uses),
                ..ReportedChannel::default()
            });
        }
    }
    join::join(channels)
}
