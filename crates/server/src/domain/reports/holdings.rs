//! Answers which version of which configs each running process holds, and whether that version is
//! current. Every view takes this from [`RunningClients::holders`], which derives it from the
//! client model and the usage records.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::store::{ResolvedConfig, State};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::auth::Caller;
use crate::domain::clients::item::{ClientItemKind, ItemName, ItemRelation};
use crate::domain::clients::model::activity::POLL_GAP_MS;
use crate::domain::clients::model::past_reads::{self, AssignedRead};
use crate::domain::clients::model::process::{ClientProcess, ReportedChannel};
use crate::domain::clients::model::processes;
use crate::domain::clients::model::report::{ChannelKind, ItemUse, NodeClients, PastReads};
use crate::domain::clients::model::survey::HoldingGap;
use crate::domain::clients::sdk;
use crate::domain::clients::usage::ReadVersion;
use crate::domain::config::masking::versions;
use crate::platform::clock;

/// Time after which a query reads no further version from the history.
const MAX_HISTORY_TIME: Duration = Duration::from_secs(1);

/// How the content that a client has received compares with the content that it would receive now.
/// The worst state comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum HoldingState {
    Outdated,
    /// The last read may be that of a replica at the same address, or its version is not stored.
    Unknown,
    /// The client has the content of an active gray release or rollout.
    Gray,
    Current,
}

impl HoldingState {
    pub(crate) const fn new(is_current: bool, gray_release: Option<&str>) -> Self {
        match (is_current, gray_release) {
            (false, _) => Self::Outdated,
            (true, Some(_)) => Self::Gray,
            (true, None) => Self::Current,
        }
    }

    /// Returns the state of a config on a channel. Its node has compared the content, because only
    /// that node knows the client's labels.
    pub(crate) fn from_use(used: &ItemUse) -> Self {
        let has_version = match used.current_revision {
            Some(current) => current == used.held.revision,
            None => used.held.md5.is_none(),
        };
        Self::new(has_version, used.gray_release.as_deref())
    }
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
    pub(crate) state: HoldingState,
    pub(crate) mode: HoldingMode,
    pub(crate) version: VersionId,
}

impl Holding {
    /// Returns whether the process looked for a config that did not exist, and still does not.
    pub(crate) fn is_empty(&self) -> bool {
        self.version == VersionId::ABSENT && self.state == HoldingState::Current
    }
}

/// A config of one process.
#[derive(Debug, Clone)]
pub(crate) struct HoldingDetails {
    pub(crate) holding: Holding,
    /// The revision that wrote the content that the process would receive now.
    pub(crate) current_revision: Option<u64>,
    pub(crate) gray_release: Option<String>,
    /// The time of the read, in [`HoldingMode::MayHold`].
    pub(crate) last_read_ms: Option<u64>,
}

/// A running process that holds a config.
pub(crate) struct Holder<'a> {
    pub(crate) process: &'a ClientProcess,
    pub(crate) configs: BTreeMap<GroupKey, HoldingDetails>,
}

/// The processes at some addresses, and the reads that the usage records have from there.
#[derive(Default)]
pub(crate) struct RunningClients {
    pub(crate) processes: Vec<ClientProcess>,
    past: Vec<PastReads>,
    now_ms: u64,
}

impl RunningClients {
    /// Joins the reports of all nodes. Blocking.
    pub(crate) fn new(node: &Node, mut reports: Vec<NodeClients>) -> Self {
        let now_ms = clock::unix_ms();
        let past = reports.iter_mut().filter_map(|it| it.past_reads.take()).flatten().collect();
        let mut processes = if reports.is_empty() { Vec::new() } else { processes(node, reports) };
        processes.retain(|it| live_channels(it, now_ms).next().is_some());
        Self { processes, past, now_ms }
    }

    pub(crate) fn channels<'a>(
        &self,
        process: &'a ClientProcess,
    ) -> impl Iterator<Item = &'a ReportedChannel> + use<'a> {
        live_channels(process, self.now_ms)
    }

    /// Returns the applications' processes that hold a selected config. Select only configs that
    /// the viewer may read. Blocking.
    pub(crate) fn holders(
        &self,
        node: &Node,
        is_selected: impl Fn(&GroupKey) -> bool,
        gaps: &mut BTreeSet<HoldingGap>,
    ) -> Vec<Holder<'_>> {
        let applications =
            self.processes.iter().filter(|it| !sdk::is_operator_tool(&it.identity.sdk));
        let applications: Vec<_> = applications.collect();
        let mut assigned = past_reads::assign(&applications, &self.past);
        if assigned.ambiguous.iter().filter_map(ItemName::config_key).any(|key| is_selected(&key)) {
            gaps.insert(HoldingGap::SharedAddress);
        }
        let mut history = ReadVersions::new(node);
        let mut keys = HashMap::new();
        let mut holders = Vec::new();
        for (index, process) in applications.into_iter().enumerate() {
            let mut configs = BTreeMap::new();
            for (item, used) in live_uses(process, self.now_ms) {
                let selected = || item.config_key().filter(&is_selected);
                if let Some(key) = keys.entry(item).or_insert_with(selected) {
                    let mut held = HoldingDetails::from_use(used);
                    // A listener that has not read on this channel has sent only an MD5.
                    if let VersionId { revision: None, md5: Some(_) } = held.holding.version {
                        let stored = history.find(key, held.holding.version, gaps);
                        held.holding.version = stored.unwrap_or(held.holding.version);
                    }
                    configs.insert(key.clone(), held);
                }
            }
            let mut past = assigned.by_process.remove(&index).unwrap_or_default();
            past.sort_by_key(|it| Reverse(it.read.last_ms));
            for assigned in past {
                let Ok(key) = GroupKey::from_record(&assigned.read.config) else { continue };
                if !configs.contains_key(&key) && is_selected(&key) {
                    let held = history.compare(&key, assigned, &process.identity.address, gaps);
                    configs.insert(key, held);
                }
            }
            if !configs.is_empty() {
                holders.push(Holder { process, configs });
            }
        }
        holders
    }
}

impl HoldingDetails {
    fn from_use(used: &ItemUse) -> Self {
        let revision = Some(used.held.revision).filter(|it| *it > 0);
        let version = VersionId { revision, md5: used.held.md5 };
        Self {
            holding: Holding { state: HoldingState::from_use(used), mode: mode(used), version },
            current_revision: used.current_revision,
            gray_release: used.gray_release.clone(),
            last_read_ms: None,
        }
    }
}

fn mode(used: &ItemUse) -> HoldingMode {
    if used.relation == ItemRelation::Listens { HoldingMode::Listens } else { HoldingMode::Holds }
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
fn live_uses(process: &ClientProcess, now_ms: u64) -> BTreeMap<&ItemName, &ItemUse> {
    let mut channels: Vec<_> = live_channels(process, now_ms).collect();
    // Another node can still have an earlier poll.
    channels.sort_by_key(|it| (it.is_open(), it.last_ms));
    let uses = channels.into_iter().flat_map(ReportedChannel::allowed);
    let mut all = BTreeMap::<_, &ItemUse>::new();
    for (item, used, _) in uses.filter(|(item, ..)| item.kind == ClientItemKind::Config) {
        if all.get(item).is_none_or(|other| mode(used) <= mode(other)) {
            all.insert(item, used);
        }
    }
    all
}

/// Finds the versions that clients have received. A usage record has only the revision, and a
/// rollback gives the same content another one.
struct ReadVersions<'a> {
    node: &'a Node,
    state: State,
    found: HashMap<(GroupKey, VersionId), Option<VersionId>>,
    deadline: Instant,
}

impl<'a> ReadVersions<'a> {
    fn new(node: &'a Node) -> Self {
        let deadline = Instant::now() + MAX_HISTORY_TIME;
        Self { node, state: node.store().snapshot(), found: HashMap::new(), deadline }
    }

    /// Returns the revision and the MD5 of a version of which one is known, if it is still stored.
    fn find(
        &mut self,
        key: &GroupKey,
        version: VersionId,
        gaps: &mut BTreeSet<HoldingGap>,
    ) -> Option<VersionId> {
        *self.found.entry((key.clone(), version)).or_insert_with(|| {
            if Instant::now() >= self.deadline {
                gaps.insert(HoldingGap::Limit);
                return None;
            }
            let stored = versions::received(&self.state, key, version.revision, version.md5)?;
            Some(VersionId { revision: Some(stored.metadata.revision), md5: Some(stored.md5.0) })
        })
    }

    /// Compares a recorded read with the content that its address would receive now.
    fn compare(
        &mut self,
        key: &GroupKey,
        AssignedRead { read, is_shared }: AssignedRead<'_>,
        address: &str,
        gaps: &mut BTreeSet<HoldingGap>,
    ) -> HoldingDetails {
        let labels = ClientLabels::new(address, "");
        let (expected, _) = self.node.store().resolve(key, || &labels);
        let current = expected.as_ref().map(ReadVersion::from);
        let md5 = read.revision.and_then(|revision| match current {
            Some(current) if current.revision == revision => Some(current.md5.0),
            Some(_) | None => {
                self.find(key, VersionId { revision: Some(revision), md5: None }, gaps)?.md5
            }
        });
        let is_expected = md5 == current.map(|it| it.md5.0);
        let gray_release = match &expected {
            Some(ResolvedConfig::Gray(release, _)) if is_expected => Some(release.name.to_string()),
            _ if is_expected => None,
            // A record lacks the labels by which a gray release can select the client.
            _ => self.active_gray_release(key, md5),
        };
        let is_current = is_expected || gray_release.is_some();
        let is_lost = read.revision.is_some() && md5.is_none();
        let state = match current {
            None if is_lost => HoldingState::Outdated,
            _ if is_lost || is_shared && is_current => HoldingState::Unknown,
            _ => HoldingState::new(is_current, gray_release.as_deref()),
        };
        // As on a channel, the same content at a later revision is not a newer version.
        let is_same = matches!(state, HoldingState::Current | HoldingState::Gray);
        let version = VersionId { revision: read.revision, md5: md5.filter(|_| !is_shared) };
        HoldingDetails {
            holding: Holding { state, mode: HoldingMode::MayHold, version },
            current_revision: if is_same { read.revision } else { current.map(|it| it.revision) },
            gray_release: gray_release.filter(|_| is_same),
            last_read_ms: Some(read.last_ms),
        }
    }

    fn active_gray_release(&self, key: &GroupKey, md5: Option<[u8; 16]>) -> Option<String> {
        let mut releases = self.state.gray_releases(key)?.iter();
        Some(releases.find(|it| it.is_active() && Some(it.md5.0) == md5)?.name.to_string())
    }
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

impl HolderSurvey {
    pub(crate) fn overloaded() -> Self {
        Self { groups: Vec::new(), gaps: [HoldingGap::Overloaded].into() }
    }
}

/// Groups the holders, sorted by application.
pub(crate) fn group<'a>(
    holders: impl IntoIterator<Item = &'a Holder<'a>>,
    viewer: &Caller,
) -> Vec<HolderGroup> {
    let mut groups = BTreeMap::<_, HolderGroup>::new();
    for Holder { process, configs } in holders {
        let address = &process.identity.address;
        let name = Some(process.name(viewer).0).filter(|it| !it.is_empty()).unwrap_or(address);
        let holdings: BTreeMap<_, _> =
            configs.iter().map(|(key, held)| (key.clone(), held.holding)).collect();
        let group = groups.entry((name.to_owned(), holdings)).or_default();
        group.addresses.push(address.clone());
        for (key, held) in configs {
            let Some(last_ms) = held.last_read_ms else { continue };
            let latest = group.last_reads.entry(key.clone()).or_default();
            *latest = last_ms.max(*latest);
        }
    }
    let complete = |((application, configs), group)| HolderGroup { application, configs, ..group };
    groups.into_iter().map(complete).collect()
}
