//! Records which clients read each config and service. Every node keeps its own records, outside
//! Raft, and queries merge them. A repeated read locks one shard and allocates nothing.
//!
//! - [`record`], [`table`]: the bounded records that the read paths update.
//! - [`observation`]: the period that the records cover.
//! - [`maintenance`]: the periodic update, and the file that survives a restart.
//! - [`attribution`]: the services that a reader belongs to.
//! - [`readers`], [`unused`]: the queries about configs.

pub mod attribution;
pub(crate) mod maintenance;
pub mod observation;
pub(crate) mod readers;
mod record;
mod table;
pub(crate) mod unused;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;

use self::observation::Observation;
pub(crate) use self::record::{ClientRead, HTTP_READER, ReadProtocol, ReadSource, ReadVersion};
use self::table::UsageTable;
use self::unused::LatestUnused;
use crate::platform::clock;
use crate::platform::recent_map::RecentMap;

/// Timeout for the nodes to report their records.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of addresses whose latest HTTP reads are indexed, and of configs for each.
const MAX_HTTP_READERS: usize = 10_000;
const MAX_HTTP_READS: usize = 16;

/// The usage records of this node.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    pub(crate) configs: UsageTable<GroupKey>,
    pub(crate) services: UsageTable<ServiceKey>,
    /// The configs of which each address has last read a new version over HTTP, newest first.
    http_reads: Mutex<RecentMap<String, VecDeque<GroupKey>, MAX_HTTP_READERS>>,
    latest_unused: LatestUnused,
    observation: Mutex<Observation>,
    /// Number of removed members that `observation` accounts for.
    removed_members: AtomicUsize,
}

impl Usage {
    /// Records a client's read of a config, which returned `found`.
    pub(crate) fn record_read(
        &self,
        key: &GroupKey,
        source: &ReadSource<'_>,
        found: Option<ReadVersion>,
    ) {
        let is_first =
            self.configs.record(key, source, found, clock::unix_ms(), || found.is_some());
        if is_first && source.protocol == ReadProtocol::Http {
            self.http_reads.lock().update(source.address.canonical(), |keys| {
                let mut keys = keys.unwrap_or_default();
                keys.retain(|other| other != key);
                keys.truncate(MAX_HTTP_READS - 1);
                keys.push_front(key.clone());
                keys
            });
        }
    }

    /// Returns the configs of which an address has last read a new version over HTTP.
    pub(crate) fn recent_http_reads(&self, address: &str) -> VecDeque<GroupKey> {
        self.http_reads.lock().get(&address.to_owned()).cloned().unwrap_or_default()
    }

    /// Returns the addresses that have read a config, and whether a limit has left some out.
    pub(crate) fn reader_addresses(&self, key: &GroupKey) -> (Vec<String>, bool) {
        let record = self.configs.get(key);
        (record.reads().map(|read| read.client.address.clone()).collect(), record.is_cut)
    }

    /// Records a client's request for the instances of a service.
    pub(crate) fn record_query(
        &self,
        key: &ServiceKey,
        source: &ReadSource<'_>,
        exists: impl FnOnce() -> bool,
    ) {
        self.services.record(key, source, None, clock::unix_ms(), exists);
    }

    /// Records that a config has a listener, which may use a cached copy and never read.
    pub(crate) fn record_listener(&self, node: &Node, key: &GroupKey) {
        self.configs.mark_listened(key, || node.store().md5(key).is_some());
    }

    /// Counts every config that had a listener since the last call as used now. Blocking.
    fn refresh_listeners(&self, node: &Node) {
        let mut keys = Vec::new();
        node.watch_index().all_listeners(&mut |key, _, _| {
            if keys.last() != Some(key) {
                keys.push(key.clone());
            }
        });
        self.configs.settle_listeners(clock::unix_ms());
        keys.iter().for_each(|key| self.record_listener(node, key));
    }

    /// Like [`Self::refresh_listeners`], for one config. Returns the number of its listeners.
    fn refresh_listeners_of(&self, node: &Node, key: &GroupKey) -> usize {
        self.configs.settle_listeners_of(key, clock::unix_ms());
        let mut listeners = 0;
        node.watch_index().listeners_of(key, &mut |_, _| listeners += 1);
        if listeners > 0 {
            self.record_listener(node, key);
        }
        listeners
    }

    /// Returns the period for which this node knows the last use of every config and service.
    pub(crate) fn observation(&self, node: &Node) -> Observation {
        let now_ms = clock::unix_ms();
        let mut observation = self.observation.lock();
        let removed = node.store().with_state(|state| state.header().cluster.retired.len());
        // The records of a removed member are lost.
        if self.removed_members.fetch_max(removed, Ordering::Relaxed) < removed {
            observation.restart_at(now_ms);
        }
        observation
            .restart_at(self.configs.evicted_ms(now_ms).max(self.services.evicted_ms(now_ms)));
        observation.clone()
    }
}
