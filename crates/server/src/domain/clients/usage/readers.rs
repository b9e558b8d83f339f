//! Reports who reads a config, and which configs no client has used, across all nodes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::attribution::NamedReader;
use super::observation::Observation;
use super::record::UsageRecord;
use super::unused::{UnusedFilter, UnusedScope};
use super::{QUERY_TIMEOUT, Usage};
use crate::auth::{Allowed, Caller, Read};
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::peer_query::{
    LastUsesParams, PeerMethod, PeerQuery, PeerResponses, ReadersParams, UsageQuery,
};
use crate::platform::clock;

/// Returns the readers of each config that a node has recorded.
pub(crate) const READERS: PeerMethod<ReadersParams, NodeReaders> =
    PeerMethod::new(|params| PeerQuery::Usage(UsageQuery::Readers(params)), QUERY_TIMEOUT);

/// Returns the time of each config's last use on a node.
pub(crate) const LAST_USES: PeerMethod<LastUsesParams, NodeLastUses> =
    PeerMethod::new(|params| PeerQuery::Usage(UsageQuery::LastUses(params)), QUERY_TIMEOUT);

/// One node's listener count and record for each requested config.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeReaders {
    observation: Observation,
    configs: Vec<(usize, UsageRecord)>,
}

/// Returns this node's records of configs, each with at most `limit` readers. Blocking.
pub(crate) fn local_readers(
    node: &Node,
    usage: &Usage,
    keys: &[GroupKey],
    limit: usize,
) -> NodeReaders {
    let describe = |key| {
        let listeners = usage.refresh_listeners_of(node, key);
        let mut record = usage.configs.get(key);
        record.keep_connections(1, |_| true);
        record.keep_newest(limit);
        (listeners, record)
    };
    NodeReaders {
        configs: keys.iter().map(describe).collect(),
        observation: usage.observation(node),
    }
}

/// The use of one config. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigUse {
    /// Whether Quorate itself reads the config.
    pub is_internal: bool,
    /// Number of current listeners.
    pub listeners: usize,
    /// Unix time in milliseconds, or null if none is recorded.
    pub last_read: Option<u64>,
    /// Unix time in milliseconds, or null if none is recorded.
    pub last_listened: Option<u64>,
    /// The most recent readers. Newest first.
    pub readers: Vec<NamedReader>,
    /// Whether a limit has left out clients.
    pub is_cut: bool,
}

/// Returns the use of each config, with at most `limit` readers.
pub(crate) async fn describe(
    node: &Node,
    viewer: &Caller,
    keys: &Allowed<Read, Vec<GroupKey>>,
    limit: usize,
) -> (Vec<ConfigUse>, Observation) {
    let names = keys.iter().map(|key| key.as_str().to_owned()).collect();
    let params = ReadersParams { keys: names, limit };
    let PeerResponses { responses: nodes, silent_nodes } = READERS.query_all(node, params).await;
    let merge = |(index, key): (usize, &GroupKey)| {
        let mut all = ConfigUse::default();
        let time = |ms: u64| (ms > 0).then_some(ms);
        for (listeners, record) in nodes.iter().filter_map(|node| node.configs.get(index)) {
            all.listeners += listeners;
            all.last_read = all.last_read.max(time(record.read_ms));
            all.last_listened = all.last_listened.max(time(record.listened_ms));
            all.readers.extend(record.reads().map(|read| NamedReader::new(read, viewer)));
            all.is_cut |= record.is_cut;
        }
        let kind = node.store().config(key).0.map(|entry| ConfigKind::of(key, &entry.content()));
        all.is_internal = kind.is_some_and(ConfigKind::is_read_by_server);
        all.readers = NamedReader::merge(all.readers);
        all.is_cut |= all.readers.len() > limit;
        all.readers.truncate(limit);
        all
    };
    let observation = Observation::common(nodes.iter().map(|node| &node.observation), silent_nodes);
    (keys.iter().enumerate().map(merge).collect(), observation)
}

/// The time at which each config was last used on one node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeLastUses {
    observation: Observation,
    configs: Vec<(String, u64)>,
}

/// Returns this node's last uses, optionally in one namespace. Open connections have read the
/// configs in `held`, which are therefore in use. Blocking.
pub(crate) fn local_last_uses(
    node: &Node,
    usage: &Usage,
    held: &HashSet<GroupKey>,
    namespace: Option<&str>,
) -> NodeLastUses {
    let last_use = |key: &GroupKey, record: &UsageRecord| {
        (key.as_str().to_owned(), if held.contains(key) { u64::MAX } else { record.used_ms() })
    };
    let configs = if let Some(id) = namespace.and_then(|id| NamespaceId::parse(id).ok()) {
        let state = node.store().snapshot();
        let used = state.configs_in(&id).filter_map(|(key, _)| {
            usage.refresh_listeners_of(node, key);
            usage.configs.read_existing(key, |record| last_use(key, record))
        });
        used.collect()
    } else {
        usage.refresh_listeners(node);
        usage.configs.read_all_existing(last_use).collect()
    };
    NodeLastUses { configs, observation: usage.observation(node) }
}

/// The request for one page of the unused configs.
#[derive(Clone, Copy)]
pub(crate) struct UnusedListing<'a> {
    pub(crate) viewer: &'a Caller,
    pub(crate) namespace: Option<&'a NamespaceId>,
    pub(crate) period_ms: u64,
    pub(crate) is_first_page: bool,
}

/// Returns the filter for a page. A first page always collects the records of all nodes.
pub(crate) async fn unused(
    node: &Node,
    usage: &Usage,
    list: UnusedListing<'_>,
) -> Arc<UnusedFilter> {
    let namespace = match (list.namespace, list.viewer.namespace_patterns().as_slice()) {
        (Some(id), _) => Some(id.as_str().to_owned()),
        (None, &[only]) if !only.contains('*') => Some(only.to_owned()),
        (None, _) => None,
    };
    let scope = UnusedScope { namespace, period_ms: list.period_ms };
    if let Some(filter) = usage.latest_unused.get(&scope).filter(|_| !list.is_first_page) {
        return filter;
    }
    let filter = Arc::new(collect_last_uses(node, scope).await);
    usage.latest_unused.set(&filter);
    filter
}

async fn collect_last_uses(node: &Node, scope: UnusedScope) -> UnusedFilter {
    let since_ms = clock::unix_ms().saturating_sub(scope.period_ms);
    let params = LastUsesParams { namespace: scope.namespace.clone() };
    let PeerResponses { responses: nodes, silent_nodes } = LAST_USES.query_all(node, params).await;
    let mut observation =
        Observation::common(nodes.iter().map(|node| &node.observation), silent_nodes);
    observation.gaps.retain(|gap| gap.to > since_ms);
    let mut last_uses = HashMap::new();
    for (key, used_ms) in nodes.into_iter().flat_map(|node| node.configs) {
        let latest = last_uses.entry(key).or_insert(used_ms);
        *latest = used_ms.max(*latest);
    }
    UnusedFilter { scope, collected: Instant::now(), since_ms, last_uses, observation }
}
