//! Answers which application a client belongs to, what it holds, and how it started and ended.
//!
//! 1. Each node keeps the [`facts`] of its channels: connections, long polls, HTTP instances and
//!    requests. [`activity`] retains them after a channel has closed, and has the [`rejected_writes`].
//! 2. For a query, each node selects some from its [`sources`] ([`local`]), and builds a [`report`].
//! 3. The querying node [`join`]s the channels of all nodes, and asks each [`process`].
//!
//! A query about some clients first finds their addresses: see [`listing`], [`selection`] and
//! [`signature_table`].
//! A report can include the [`past_reads`] of the usage records. The queries of users wait for a
//! slot in [`survey`], and background tasks wait for the [`ProcessSurvey::pause`] of their last one.
//! [`unregistered_ends`] searches only among the clients that have left since its last search.

pub(crate) mod activity;
pub(crate) mod address_index;
pub(crate) mod connection_history;
pub(crate) mod facts;
pub(crate) mod join;
pub(crate) mod listing;
pub(crate) mod local;
pub(crate) mod past_reads;
pub(crate) mod process;
pub(crate) mod registrants;
pub(crate) mod rejected_writes;
pub(crate) mod report;
mod report_builder;
pub(crate) mod selection;
mod shared_rounds;
pub(crate) mod signature_table;
pub(crate) mod sources;
pub(crate) mod survey;
pub(crate) mod unregistered_ends;

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::ip;
use quorate_core::key::GroupKey;
use quorate_core::model::kv::{KvKey, SEPARATOR, Table};
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;
use tokio::time::Instant;

use self::process::{ClientProcess, ReportedChannel};
use self::report::{ChannelKind, ClientChannel, ItemUse, NodeClients, ReportedItem};
use self::report_builder::healthy_instances;
use super::client_identity::ClientIdentity;
use super::config_client::ConfigClients;
use super::item::{ItemName, ItemRelation, ItemStatus};
use crate::domain::operation::peer_query::{
    ClientScope, ClientsParams, PeerMethod, PeerQuery, PeerResponses,
};
use crate::domain::service_records;
use crate::platform::clock;

/// Returns a node's report of its clients. Each caller sets its own deadline within the timeout.
pub(crate) const CLIENTS: PeerMethod<ClientsParams, NodeClients> =
    PeerMethod::new(PeerQuery::Clients, TIMEOUT);

/// Timeout for both rounds of a query.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of names among a config's clients. More suggest a name for each process, so they
/// are all ignored.
const MAX_NAMES: usize = 100;
/// About 200 times the CPU time that reporting and joining one process takes.
const PAUSE_PER_PROCESS: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Returns the addresses that listen to any of the configs. It checks no permission.
pub(crate) async fn listeners_of(node: &Node, keys: &[GroupKey]) -> BTreeSet<String> {
    let configs: Vec<_> = keys.iter().map(ItemName::new).collect();
    let processes = find(node, users_of(keys), None).await.processes;
    let select = move || {
        let now_ms = clock::unix_ms();
        let listens = |it: &ClientProcess| configs.iter().any(|name| it.listens_to(name, now_ms));
        processes.into_iter().filter(listens).map(|it| it.identity.address).collect()
    };
    spawn_blocking(select).await.unwrap_or_default()
}

fn users_of(keys: &[GroupKey]) -> ClientScope {
    ClientScope::UsersOf(keys.iter().map(|key| key.as_str().to_owned()).collect())
}

/// Returns the running and the recently ended clients of each config. It checks no permission.
pub(crate) async fn clients_of(node: &Node, keys: &[GroupKey]) -> Vec<ConfigClients> {
    let configs: Vec<_> = keys.iter().map(ItemName::new).collect();
    let survey = find(node, users_of(keys), None).await;
    let pause = survey.pause();
    let ProcessSurvey { processes, silent_nodes, is_cut, observed_since_ms, .. } = survey;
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
            pause,
        }
    };
    let all = spawn_blocking(move || configs.iter().map(describe).collect()).await;
    all.unwrap_or_else(|_| {
        vec![ConfigClients { is_cut: true, ..ConfigClients::default() }; keys.len()]
    })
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

impl ProcessSurvey {
    /// Returns the time for which a background task waits before it searches again. A search covers
    /// every process at an address, so without the pause, each change at a shared address would cost
    /// as much as all clients there. Unlike the search's duration, its size does not depend on a peer
    /// that is slow to respond.
    pub(crate) fn pause(&self) -> Duration {
        let count = u32::try_from(self.processes.len()).unwrap_or(u32::MAX);
        PAUSE_PER_PROCESS.saturating_mul(count).min(MAX_PAUSE)
    }
}

/// Finds the addresses in a scope, and then their processes, which can span several nodes.
async fn find(node: &Node, scope: ClientScope, closed_within_ms: Option<u64>) -> ProcessSurvey {
    let start = Instant::now();
    let params = ClientsParams { scope, closed_within_ms, ..ClientsParams::default() };
    let (reports, silent_nodes) = query_reports(node, params, Some(start + TIMEOUT / 2)).await;
    let addresses = reports.into_iter().flat_map(|it| it.addresses).collect();
    let survey = processes_at(node, addresses, start + TIMEOUT).await;
    ProcessSurvey { silent_nodes: survey.silent_nodes.max(silent_nodes), ..survey }
}

/// The way in which the nodes find the processes at some addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessSearch {
    /// Every node reports all that it knows about the addresses.
    Complete,
    /// Every node uses only its indexes, and omits what they do not find. Finding persistent instances
    /// takes a scan of their keys.
    Indexed { with_persistent: bool },
}

/// Returns the processes at these addresses. It checks no permission.
pub(crate) async fn processes_at(
    node: &Node,
    addresses: BTreeSet<String>,
    deadline: Instant,
) -> ProcessSurvey {
    search(node, addresses, ProcessSearch::Complete, deadline).await
}

/// Like [`processes_at`], with a choice of the method.
pub(crate) async fn search(
    node: &Node,
    addresses: BTreeSet<String>,
    method: ProcessSearch,
    deadline: Instant,
) -> ProcessSurvey {
    if addresses.is_empty() {
        return ProcessSurvey::default();
    }
    let addresses: BTreeSet<_> =
        addresses.iter().map(|it| ip::canonical(it).into_owned()).collect();
    let scope = ClientScope::At(addresses);
    let is_indexed = method != ProcessSearch::Complete;
    let params = ClientsParams { scope, is_indexed, ..ClientsParams::default() };
    let (reports, silent_nodes) = query_reports(node, params, Some(deadline)).await;
    let node = node.clone();
    let responding_nodes = reports.len();
    let observed_since_ms = reports.iter().map(|it| it.started_ms).max().unwrap_or_default();
    let is_cut = reports.iter().any(|it| it.is_cut);
    let join_all = move || match method {
        ProcessSearch::Indexed { with_persistent: false } => join::join(reported_channels(reports)),
        ProcessSearch::Indexed { with_persistent: true } | ProcessSearch::Complete => {
            processes(&node, reports)
        }
    };
    let joined = spawn_blocking(join_all).await;
    let is_cut = is_cut || joined.is_err();
    ProcessSurvey {
        processes: joined.unwrap_or_default(),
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
    deadline: Option<Instant>,
) -> (Vec<NodeClients>, usize) {
    let params = ClientsParams { scope, ..ClientsParams::default() };
    query_reports(node, params, deadline).await
}

async fn query_reports(
    node: &Node,
    params: ClientsParams,
    deadline: Option<Instant>,
) -> (Vec<NodeClients>, usize) {
    let sent_ms = clock::unix_ms();
    let PeerResponses { responses: mut reports, silent_nodes } = match deadline {
        Some(deadline) => CLIENTS.query_all_until(node, params, deadline).await,
        None => CLIENTS.query_local(node, params).await,
    };
    for report in &mut reports {
        report.correct_clock(sent_ms, clock::unix_ms());
    }
    (reports, silent_nodes)
}

/// Joins the reported channels and the persistent instances. Blocking.
pub(crate) fn processes(node: &Node, reports: Vec<NodeClients>) -> Vec<ClientProcess> {
    let items = reports.iter().flat_map(|it| &it.items);
    let namespaces: BTreeSet<_> = items.map(|it| it.name.namespace.as_str()).collect();
    let addresses = reports.iter().flat_map(|it| &it.channels).flat_map(|it| it.host_addresses());
    let addresses: HashSet<_> = addresses.map(ip::canonical).collect();
    let persistent =
        persistent_channels(node, &namespaces, |it| addresses.contains(&*ip::canonical(it)));
    let mut channels = reported_channels(reports);
    channels.extend(persistent);
    join::join(channels)
}

fn reported_channels(reports: Vec<NodeClients>) -> Vec<ReportedChannel> {
    let mut channels = Vec::new();
    for report in reports {
        let items: Vec<_> = report.items.into_iter().map(Arc::new).collect();
        let resolve = |used: ItemUse| Some((Arc::clone(items.get(used.item)?), used));
        let lists =
            report.item_lists.into_iter().map(|it| it.into_iter().filter_map(resolve).collect());
        let lists: Vec<Arc<[_]>> = lists.collect();
        let name: Arc<str> = report.node.into();
        for channel in report.channels {
            let uses = lists.get(channel.item_list).cloned().unwrap_or_default();
            let node = Arc::clone(&name);
            channels.push(ReportedChannel { channel, node, uses, is_replaced: false });
        }
    }
    channels
}

/// Returns a channel for each service and selected address of the persistent instances in some
/// namespaces. Such a channel only joins a process that uses its namespace at its address.
fn persistent_channels(
    node: &Node,
    namespaces: &BTreeSet<&str>,
    has_address: impl Fn(&str) -> bool,
) -> Vec<ReportedChannel> {
    let mut channels = Vec::new();
    let state = node.store().snapshot();
    let is_selected = |key: &KvKey| service_records::instance_ip(key).is_some_and(&has_address);
    let mut services = BTreeSet::new();
    for namespace in namespaces {
        let prefix = format!("{namespace}{SEPARATOR}");
        let stored = state.kv_entries_with_prefix(Table::Instance, &prefix).map(|(key, _)| key);
        services.extend(stored.filter(|key| is_selected(key)).filter_map(KvKey::service));
    }
    for service in services {
        let used = ItemUse::new(0, ItemRelation::Registers, ItemStatus::Ok);
        let uses: Arc<[_]> = [(Arc::new(ReportedItem::new(ItemName::new(&service))), used)].into();
        let mut healthy = healthy_instances(node, &service);
        let addresses =
            service_records::instances(&state, &service).into_iter().map(|it| it.value.ip);
        for address in addresses.filter(|it| has_address(it)).collect::<BTreeSet<_>>() {
            let mut channel = ClientChannel::new(
                ChannelKind::Heartbeats,
                ClientIdentity::new(&address, "", "", ""),
                0,
            );
            channel.is_persistent = true;
            channel.instances = healthy.remove(&*address).unwrap_or_default();
            channels.push(ReportedChannel {
                channel,
                uses: Arc::clone(&uses),
                ..ReportedChannel::default()
            });
        }
    }
    channels
}
