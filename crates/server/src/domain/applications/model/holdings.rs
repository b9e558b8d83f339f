//! Answers which version of which configs each running process holds, as one viewer may see it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::key::GroupKey;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::activity::POLL_GAP_MS;
use super::past_reads;
use super::process::{ClientProcess, ReportedChannel};
use super::report::{ChannelKind, NodeClients, PastRead};
use super::{processes, query_reports, users_of};
use crate::auth::{Action, Caller};
use crate::domain::applications::item::{ClientItemKind, ItemName, ItemRelation};
use crate::domain::applications::sdk;
use crate::domain::operation::peer_query::{ClientScope, ClientsParams};
use crate::platform::clock;

/// Timeout for both rounds of a query. With a hanging node, the CLI then still gets the other
/// nodes' part within its 2 s.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// Limits the queries that hold the reports of all nodes in memory.
static QUERIES: Semaphore = Semaphore::const_new(4);

/// The reason that a result may be incomplete. Later releases can add reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum HoldingGap {
    /// A node did not respond in time.
    NoResponse,
    /// A node runs a release that does not report earlier reads.
    OlderNode,
    /// Several clients at one address cannot be told apart.
    SharedAddress,
    /// The keys of a config are hidden, cannot be parsed, or are no longer stored.
    UnknownKeys,
    /// The caller may not see the clients of a changed config.
    NotPermitted,
    /// A limit left out clients or keys.
    #[serde(other)]
    Limit,
}

/// The version of a config that a process has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct VersionId {
    pub(crate) revision: Option<u64>,
    pub(crate) md5: Option<[u8; 16]>,
}

impl VersionId {
    /// The config did not exist when the process asked for it.
    pub(crate) const ABSENT: Self = Self { revision: None, md5: None };
}

/// The way in which a process holds a config, from the best known to the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HoldingMode {
    Listens,
    /// It has read the config on a connection that is still open.
    Holds,
    /// A usage record has its last read.
    MayHold,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Holding {
    pub(crate) mode: HoldingMode,
    pub(crate) version: VersionId,
}

/// The running processes of one application that hold the same versions in the same way.
#[derive(Default)]
pub(crate) struct HolderGroup {
    /// The name in the client list, or else the address.
    pub(crate) application: String,
    /// The address of each process.
    pub(crate) addresses: Vec<String>,
    /// The configs that the viewer may read.
    pub(crate) configs: BTreeMap<GroupKey, Holding>,
    /// The time of the latest read of each config in [`HoldingMode::MayHold`].
    pub(crate) last_reads: BTreeMap<GroupKey, u64>,
}

#[derive(Default)]
pub(crate) struct HolderSurvey {
    /// Sorted by application.
    pub(crate) groups: Vec<HolderGroup>,
    pub(crate) gaps: BTreeSet<HoldingGap>,
}

/// Returns the processes at the addresses where one of these configs is or was in use.
pub(crate) async fn around(node: &Node, viewer: &Caller, keys: &[GroupKey]) -> HolderSurvey {
    let mut survey = HolderSurvey::default();
    if keys.is_empty() {
        return survey;
    }
    let _permit = QUERIES.acquire().await;
    let deadline = Instant::now() + TIMEOUT;
    let reports = survey.query(node, users_of(keys), deadline - TIMEOUT / 2).await;
    let addresses = reports.iter().flat_map(|it| &it.addresses);
    let addresses = addresses.map(|it| quorate_core::ip::canonical(it).into_owned()).collect();
    survey.add(node, viewer, addresses, None, deadline).await
}

/// Returns the processes of the clients with these addresses, by client ID.
pub(crate) async fn of_clients(
    node: &Node,
    viewer: &Caller,
    clients: BTreeMap<String, String>,
) -> HolderSurvey {
    let _permit = QUERIES.acquire().await;
    let (ids, addresses) = clients.into_iter().unzip();
    HolderSurvey::default().add(node, viewer, addresses, Some(ids), Instant::now() + TIMEOUT).await
}

impl HolderSurvey {
    async fn query(&mut self, node: &Node, scope: ClientScope, until: Instant) -> Vec<NodeClients> {
        let params =
            ClientsParams { scope: Some(scope), has_past_reads: true, ..ClientsParams::default() };
        let (reports, silent_nodes) = query_reports(node, params, Some(until)).await;
        self.gaps.extend((silent_nodes > 0).then_some(HoldingGap::NoResponse));
        for report in &reports {
            self.gaps.extend(report.is_cut.then_some(HoldingGap::Limit));
            self.gaps.extend(report.past_reads.is_none().then_some(HoldingGap::OlderNode));
        }
        reports
    }

    async fn add(
        mut self,
        node: &Node,
        viewer: &Caller,
        addresses: BTreeSet<String>,
        client_ids: Option<BTreeSet<String>>,
        deadline: Instant,
    ) -> Self {
        if addresses.is_empty() {
            return self;
        }
        let reports = self.query(node, ClientScope::At(addresses), deadline).await;
        let node = node.clone();
        let viewer = viewer.clone();
        let grouped =
            spawn_blocking(move || self.group(&node, &viewer, reports, client_ids.as_ref()));
        grouped
            .await
            .unwrap_or_else(|_| Self { gaps: [HoldingGap::Limit].into(), ..Self::default() })
    }

    fn group(
        mut self,
        node: &Node,
        viewer: &Caller,
        mut reports: Vec<NodeClients>,
        client_ids: Option<&BTreeSet<String>>,
    ) -> Self {
        let now_ms = clock::unix_ms();
        let past: Vec<_> =
            reports.iter_mut().filter_map(|it| it.past_reads.take()).flatten().collect();
        let mut running = processes(node, reports);
        running.retain(|it| {
            !sdk::is_operator_tool(&it.identity.sdk) && live_channels(it, now_ms).next().is_some()
        });
        let mut assigned = past_reads::assign(&running, &past);
        if assigned.ambiguous.iter().any(|it| viewer.can(it, Action::Read)) {
            self.gaps.insert(HoldingGap::SharedAddress);
        }
        let mut keys = BTreeMap::new();
        let mut groups = BTreeMap::<_, HolderGroup>::new();
        for (index, process) in running.iter().enumerate() {
            if client_ids.is_some_and(|ids| !ids.contains(&process.client_id())) {
                continue;
            }
            let mut configs = BTreeMap::new();
            for (item, holding) in live_holdings(process, now_ms) {
                let readable = || item.config_key().filter(|key| viewer.can(key, Action::Read));
                configs
                    .extend(keys.entry(item).or_insert_with(readable).clone().zip(Some(holding)));
            }
            let past = assigned.by_process.remove(&index).unwrap_or_default();
            let last_reads = add_past_reads(&mut configs, past, viewer);
            if configs.is_empty() {
                continue;
            }
            let address = &process.identity.address;
            let name = Some(process.name(viewer).0).filter(|it| !it.is_empty()).unwrap_or(address);
            let group = groups.entry((name.to_owned(), configs)).or_default();
            group.addresses.push(address.clone());
            for (key, last_ms) in last_reads {
                let latest = group.last_reads.entry(key).or_default();
                *latest = last_ms.max(*latest);
            }
        }
        let complete =
            |((application, configs), group)| HolderGroup { application, configs, ..group };
        Self { groups: groups.into_iter().map(complete).collect(), ..self }
    }
}

/// Iterates over the channels that show that a process is running. A node holds no long poll while
/// its client fetches a change or polls again.
fn live_channels(process: &ClientProcess, now_ms: u64) -> impl Iterator<Item = &ReportedChannel> {
    process.channels.iter().filter(move |it| {
        it.is_open()
            || it.kind == ChannelKind::HttpRequests
                && now_ms < it.last_ms + POLL_GAP_MS
                && it.allowed().any(|(_, used, _)| used.has_listened())
                && process.end().is_none()
    })
}

/// Returns the configs of a process's connections and long polls.
fn live_holdings(process: &ClientProcess, now_ms: u64) -> BTreeMap<&ItemName, Holding> {
    let mut channels: Vec<_> = live_channels(process, now_ms).collect();
    // Another node can still have an earlier poll.
    channels.sort_by_key(|it| (it.is_open(), it.last_ms));
    let uses = channels.into_iter().flat_map(ReportedChannel::allowed);
    let mut all = BTreeMap::<_, Holding>::new();
    for (item, used, _) in uses.filter(|(item, ..)| item.kind == ClientItemKind::Config) {
        let listens = used.relation == ItemRelation::Listens;
        let mode = if listens { HoldingMode::Listens } else { HoldingMode::Holds };
        let revision = Some(used.held.revision).filter(|it| *it > 0);
        if all.get(item).is_none_or(|other| mode <= other.mode) {
            all.insert(item, Holding { mode, version: VersionId { revision, md5: used.held.md5 } });
        }
    }
    all
}

/// Adds the latest read of each readable config that `configs` lacks, and returns their times.
fn add_past_reads(
    configs: &mut BTreeMap<GroupKey, Holding>,
    mut past: Vec<&PastRead>,
    viewer: &Caller,
) -> Vec<(GroupKey, u64)> {
    past.sort_by_key(|it| std::cmp::Reverse(it.last_ms));
    let mut times = Vec::new();
    for read in past {
        let Ok(key) = GroupKey::from_record(&read.config) else { continue };
        if !configs.contains_key(&key) && viewer.can(&key, Action::Read) {
            let version = VersionId { revision: read.revision, md5: None };
            configs.insert(key.clone(), Holding { mode: HoldingMode::MayHold, version });
            times.push((key, read.last_ms));
        }
    }
    times
}
