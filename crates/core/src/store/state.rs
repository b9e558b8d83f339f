//! The replicated state: its maps, header, hash and row encoding. Submodules apply commands, index
//! the history, diff two states, and rebuild a state from rows.

mod apply;
mod change_log;
mod data_size;
mod diff;
mod from_rows;
mod guards;
mod history;
mod ranges;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use self::data_size::DataSize;
pub use self::data_size::{DataGrowth, GrowthKind};
pub use self::from_rows::StateBuilder;
pub(super) use self::history::HistoryIndex;
pub use self::history::HistoryMeasure;
pub use self::history::losses::HistoryLoss;
use crate::command::{ChangeEvent, Command, Proposal, Reply};
use crate::content::Md5;
use crate::key::{Group, GroupKey, KeyBounds, NamespaceId};
use crate::model::cluster::ClusterMetadata;
use crate::model::config::{self, ConfigEntry, PreparedConfigs};
use crate::model::dedup::{self, DedupResult, DedupWindow, MAX_ORIGINS};
use crate::model::gray::{self, GrayRelease, GrayReleases, PublishedVersions};
use crate::model::kv::{self, KvEntry, KvKey, Table};
use crate::model::namespace::{self, Namespace};
use crate::proto::{self, encode_exact};
use crate::store::{HistoryEntry, HistoryReadError};
use crate::time::{self, LogTime, MonotonicTime, Revision, Timestamp};

/// From this revision on, a cluster with configs but no feature level counts as in use, not as new.
const NEW_CLUSTER_MAX_REVISION: Revision = Revision(100);

/// The state header: the applied log position, the clocks and the cluster metadata.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StateHeader {
    /// The term and index of the last applied log entry.
    pub applied: Option<(u64, u64)>,
    /// The revision of the last applied entry.
    pub revision: Revision,
    /// The wall-clock time of the last entry. Small backward steps are ignored.
    pub time: LogTime,
    /// The monotonic cluster time of the last entry.
    pub monotonic: MonotonicTime,
    /// The cluster membership, in the raft crate's encoding.
    pub membership: Bytes,
    /// The feature level and the retired node IDs.
    pub cluster: ClusterMetadata,
}

/// A change to write to the on-disk store.
#[derive(Debug, Clone)]
pub enum RowChange {
    /// A config was written, or removed if `None`.
    Config(GroupKey, Option<ConfigEntry>),
    /// A proposing node's cached replies changed, or were evicted if `None`.
    Origin(u64, Option<Arc<DedupWindow>>),
    /// The named gray release was written, or removed if `None`.
    Gray(GroupKey, Box<str>, Option<Arc<GrayRelease>>),
    /// The history entry with this ID was added, or removed if `None`.
    History(u64, Option<Arc<HistoryEntry>>),
    /// A namespace was written, or removed if `None`.
    Namespace(NamespaceId, Option<Arc<Namespace>>),
    /// A KV entry was written, or removed if `None`.
    Kv(KvKey, Option<Arc<KvEntry>>),
}

/// The result of applying one proposal.
#[derive(Debug, Clone, Default)]
pub struct Applied {
    /// The reply to the proposer.
    pub reply: Reply,
    /// The configs whose content changed for at least one client.
    pub events: Vec<ChangeEvent>,
    /// The changes for the on-disk store, except cached replies. See
    /// [`super::Apply::origin_changes`].
    pub changes: Vec<RowChange>,
}

/// The replicated state. A clone is O(1) and independent.
#[derive(Debug, Clone, Default)]
pub struct State {
    configs: OrdMap<GroupKey, ConfigEntry>,
    origins: OrdMap<u64, Arc<DedupWindow>>,
    grays: OrdMap<GroupKey, GrayReleases>,
    namespaces: OrdMap<NamespaceId, Arc<Namespace>>,
    kv_entries: OrdMap<KvKey, Arc<KvEntry>>,
    history_index: HistoryIndex,
    /// The keys of the policies by namespace ID. Derived from `configs`.
    policies: OrdMap<String, GroupKey>,
    header: StateHeader,
    /// The sum of all config digests, which is updated in O(1) per change.
    config_hash: u128,
    /// The count and digest sum of gray releases, history entries, namespaces and KV entries.
    extra: DigestSum,
    size: DataSize,
}

/// A snapshot of the KV store, used to detect later changes.
#[derive(Debug, Clone, Default)]
pub struct KvSnapshot(OrdMap<KvKey, Arc<KvEntry>>);

/// The number of items in a set, and the wrapping sum of their digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct DigestSum {
    count: u64,
    hash: u128,
}

impl DigestSum {
    const fn add(&mut self, digest: u128) {
        self.count = self.count.wrapping_add(1);
        self.hash = self.hash.wrapping_add(digest);
    }

    const fn subtract(&mut self, digest: u128) {
        self.count = self.count.wrapping_sub(1);
        self.hash = self.hash.wrapping_sub(digest);
    }
}

impl State {
    /// Returns the state's metadata.
    #[must_use]
    pub const fn header(&self) -> &StateHeader {
        &self.header
    }

    /// Returns whether the cluster is newly created, rather than upgraded, at revision `at`.
    ///
    /// A new cluster has no feature level, but neither has one of release 0.1. So it must also have
    /// a low revision or no configs. The revision alone is not enough, because a new cluster can
    /// elect many leaders while it waits for its last member.
    #[must_use]
    pub fn is_new_cluster(&self, at: Revision) -> bool {
        self.header.cluster.feature_level == 0
            && (at < NEW_CLUSTER_MAX_REVISION || self.configs.is_empty())
    }

    /// Returns a config's formal (non-gray) entry.
    #[must_use]
    pub fn config(&self, key: &GroupKey) -> Option<&ConfigEntry> {
        self.configs.get(key)
    }

    /// Iterates over all configs, sorted by namespace, group and data ID.
    pub fn configs(&self) -> impl Iterator<Item = (&GroupKey, &ConfigEntry)> {
        self.configs.iter()
    }

    /// Returns the number of configs.
    #[must_use]
    pub fn config_count(&self) -> usize {
        self.configs.len()
    }

    /// Iterates over the configs of one namespace, sorted by group and data ID.
    pub fn configs_in<'a>(
        &'a self,
        namespace: &NamespaceId,
    ) -> impl Iterator<Item = (&'a GroupKey, &'a ConfigEntry)> + use<'a> {
        let name = namespace.clone();
        self.configs
            .range(GroupKey::namespace_start(namespace)..)
            .take_while(move |(key, _)| key.namespace() == name.as_str())
    }

    /// Iterates over the configs strictly between two keys, optionally within one namespace. Used
    /// for pagination. The keys do not have to exist.
    pub fn configs_between<'a>(
        &'a self,
        KeyBounds { after, before }: KeyBounds<'_>,
        within: Option<&NamespaceId>,
    ) -> impl DoubleEndedIterator<Item = (&'a GroupKey, &'a ConfigEntry)> + use<'a> {
        let first = within.map(GroupKey::namespace_start);
        let end = within.map(GroupKey::namespace_end);
        let from = after.into_iter().chain(&first).max();
        let to = before.into_iter().chain(&end).min();
        let bound = |key: Option<&GroupKey>| {
            key.map_or(Bound::Unbounded, |key| Bound::Excluded(key.clone()))
        };
        self.configs.range((bound(from), bound(to)))
    }

    /// Iterates over the configs of one group in a namespace, sorted by data ID.
    pub fn configs_in_group<'a>(
        &'a self,
        namespace: &NamespaceId,
        group: &Group,
    ) -> impl Iterator<Item = (&'a GroupKey, &'a ConfigEntry)> + use<'a> {
        let first = GroupKey::group_start(namespace, group);
        let name = first.as_str().to_owned();
        self.configs.range(first..).take_while(move |(key, _)| key.as_str().starts_with(&name))
    }

    /// Returns the gray releases of a config.
    #[must_use]
    pub fn gray_releases(&self, key: &GroupKey) -> Option<&GrayReleases> {
        // Skip the lookup in the common case of a cluster without gray releases.
        if self.grays.is_empty() { None } else { self.grays.get(key) }
    }

    /// Iterates over all config keys that have gray releases.
    pub fn all_gray_releases(&self) -> impl Iterator<Item = (&GroupKey, &GrayReleases)> {
        self.grays.iter()
    }

    /// Iterates over the config keys of one namespace that have gray releases.
    pub fn gray_releases_in<'a>(
        &'a self,
        namespace: &NamespaceId,
    ) -> impl Iterator<Item = (&'a GroupKey, &'a GrayReleases)> + use<'a> {
        self.grays.range(GroupKey::namespace_start(namespace)..GroupKey::namespace_end(namespace))
    }

    /// Returns all published versions of a config.
    #[must_use]
    pub fn published_versions(&self, key: &GroupKey) -> PublishedVersions {
        PublishedVersions {
            formal: self.config(key).map(|entry| entry.md5()),
            releases: self.gray_releases(key).cloned(),
        }
    }

    /// Returns an explicitly created namespace.
    #[must_use]
    pub fn namespace(&self, id: &NamespaceId) -> Option<&Arc<Namespace>> {
        self.namespaces.get(id)
    }

    /// Iterates over the explicitly created namespaces, sorted by ID. The public namespace is not
    /// included.
    pub fn namespaces(&self) -> impl Iterator<Item = &Arc<Namespace>> {
        self.namespaces.values()
    }

    /// Returns whether any KV entry exists in the naming, switches or lock tables. Most clusters
    /// have none.
    #[must_use]
    pub fn has_non_auth_kv_entries(&self) -> bool {
        // Checking the first key is enough, because these tables sort first.
        let first = self.kv_entries.keys().next();
        first.is_some_and(|key| key.table < Table::Access)
    }

    /// Returns a KV entry, unless it has expired.
    #[must_use]
    pub fn kv_entry(&self, key: &KvKey) -> Option<&Arc<KvEntry>> {
        self.kv_entries.get(key).filter(|kv_entry| kv_entry.is_live(self.header.monotonic))
    }

    /// Returns whether no KV entry has changed since the snapshot `other`. O(1).
    #[must_use]
    pub fn is_kv_unchanged_since(&self, other: &KvSnapshot) -> bool {
        self.kv_entries.ptr_eq(&other.0)
    }

    /// Returns a snapshot of the KV store. O(1).
    #[must_use]
    pub fn kv_entries(&self) -> KvSnapshot {
        KvSnapshot(self.kv_entries.clone())
    }

    /// Iterates over a table's entries whose names start with `prefix`, sorted by name. Includes
    /// expired entries.
    pub fn kv_entries_with_prefix<'a>(
        &'a self,
        table: Table,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a KvKey, &'a Arc<KvEntry>)> {
        self.kv_entries
            .range(KvKey::new(table, prefix)..)
            .take_while(move |(key, _)| key.table == table && key.name.starts_with(prefix))
    }

    /// Returns the reply to an applied proposal, if it is still cached for deduplication.
    #[must_use]
    pub fn cached_reply(&self, origin: u64, nonce: u64, sequence: u64) -> Option<Reply> {
        self.origins.get(&origin)?.cached_reply(nonce, sequence)
    }

    /// Returns the hash of all replicated state except the log position. It is equal on all
    /// replicas at the same revision.
    #[must_use]
    pub fn hash(&self) -> [u8; 16] {
        let mut buffer = self.config_hash.to_be_bytes().to_vec();
        buffer.extend_from_slice(&self.header.revision.0.to_be_bytes());
        buffer.extend_from_slice(&self.header.time.0.to_be_bytes());
        for (id, origin) in &self.origins {
            buffer.extend_from_slice(&dedup::row(*id, origin));
        }
        self.header.cluster.hash_into(&mut buffer);
        if self.has_monotonic_time() {
            buffer.extend_from_slice(&self.header.monotonic.0.to_be_bytes());
        }
        // These values are zero below feature level 3. Omit them then, as older releases do.
        if self.history_index.last_id() > 0 || self.extra != DigestSum::default() {
            buffer.extend_from_slice(&self.history_index.last_id().to_be_bytes());
            buffer.extend_from_slice(&self.extra.count.to_be_bytes());
            buffer.extend_from_slice(&self.extra.hash.to_be_bytes());
        }
        self.hash_history_floor(&mut buffer);
        Md5::compute(&buffer).0
    }

    /// Recomputes the config hash from all configs, to verify a loaded state.
    #[must_use]
    pub fn recomputed_config_hash(&self) -> u128 {
        self.configs().fold(0, |sum, (key, entry)| sum.wrapping_add(entry.digest(key)))
    }

    /// Returns whether the incrementally maintained hash of gray releases, history, namespaces and
    /// KV entries matches a full recomputation.
    #[must_use]
    pub fn verify_extra_hash(&self) -> bool {
        let mut sum = DigestSum::default();
        for (key, gray_releases) in &self.grays {
            gray_releases.iter().for_each(|gray| sum.add(gray.digest(key)));
        }
        self.history_index.all().for_each(|record| sum.add(record.digest()));
        self.namespaces.values().for_each(|namespace| sum.add(namespace.digest()));
        self.kv_entries.iter().for_each(|(key, kv_entry)| sum.add(kv_entry.digest(key)));
        sum == self.extra
    }

    /// Applies one proposal. Never fails: a rejection is reported in the reply.
    pub fn apply(&mut self, revision: Revision, proposal: &Proposal) -> Applied {
        self.apply_prepared(revision, proposal, PreparedConfigs::default())
    }

    /// Applies one proposal, using the config entries built for it ([`super::PreparedProposal`]).
    pub(super) fn apply_prepared(
        &mut self,
        revision: Revision,
        proposal: &Proposal,
        mut prepared_configs: PreparedConfigs,
    ) -> Applied {
        self.advance_time(proposal.time);
        let id = proposal.id;
        if id.sequence == 0 {
            return self.execute(revision, &proposal.command, &mut prepared_configs);
        }
        let origin = Arc::make_mut(self.origins.entry(id.origin).or_default());
        let dedup_result = origin.admit(id, revision);
        let mut applied = match dedup_result {
            DedupResult::Apply => self.execute(revision, &proposal.command, &mut prepared_configs),
            DedupResult::Duplicate(reply) => Applied { reply, ..Applied::default() },
            DedupResult::Superseded => {
                Applied { reply: dedup::superseded(revision), ..Applied::default() }
            }
        };
        if dedup_result == DedupResult::Apply
            && let Some(origin) = self.origins.get_mut(&id.origin)
        {
            Arc::make_mut(origin).cache_reply(id.sequence, applied.reply);
        }
        self.evict_origin(&mut applied);
        applied
    }

    const fn has_monotonic_time(&self) -> bool {
        self.header.cluster.feature_level >= time::LEVEL
    }

    /// Advances the state's clocks to a leader's timestamp.
    fn advance_time(&mut self, until: Timestamp) {
        let Timestamp { wall: date, monotonic } = until;
        if self.has_monotonic_time() {
            self.header.time = self.header.time.advance(date);
            self.header.monotonic = self.header.monotonic.max(monotonic);
        } else {
            self.header.time = self.header.time.max(date);
            self.header.monotonic = MonotonicTime(self.header.time.0);
        }
    }

    /// Applies a command to a copy of the state, at the next revision. Returns the result and the
    /// copy. O(log n).
    #[must_use]
    pub fn dry_run(&self, command: &Command) -> (Applied, Self) {
        let mut after = self.clone();
        let next = Revision(self.header.revision.0 + 1);
        let applied = after.execute(next, command, &mut PreparedConfigs::default());
        (applied, after)
    }

    fn evict_origin(&mut self, applied: &mut Applied) {
        if self.origins.len() > MAX_ORIGINS
            && let Some(oldest) = self
                .origins
                .iter()
                .min_by_key(|(_, origin)| origin.last_revision())
                .map(|(id, _)| *id)
        {
            self.origins.remove(&oldest);
            applied.changes.push(RowChange::Origin(oldest, None));
        }
    }

    /// Returns the row change for a proposing node's cached replies. Call it only once per group of
    /// proposals: the change shares the reply map, which the node's next proposal must then copy.
    pub(super) fn origin_change(&self, id: u64) -> Option<RowChange> {
        self.origins.get(&id).map(|origin| RowChange::Origin(id, Some(Arc::clone(origin))))
    }

    pub(super) fn set_applied(&mut self, term: u64, index: u64, revision: Revision) {
        self.header.applied = Some((term, index));
        self.header.revision = revision;
    }

    pub(super) fn set_membership(&mut self, membership: Bytes) {
        self.header.membership = membership;
    }

    /// Returns the state with a new membership, in the raft crate's encoding. Used by restore.
    #[must_use]
    pub fn with_membership(mut self, membership: Bytes) -> Self {
        self.set_membership(membership);
        self
    }

    /// Encodes the state header, with the counts and hashes that verify the rows when they are
    /// loaded.
    #[must_use]
    pub fn header_record(&self) -> Bytes {
        let StateHeader { applied, revision, time, monotonic, membership, cluster } = &self.header;
        let (term, index) = applied.unwrap_or_default();
        let floor = self.replicated_history_floor().unwrap_or_default();
        let lowest_limit = self.lowest_version_limit().unwrap_or_default();
        encode_exact(&proto::StoreHeader {
            lowest_version_limit: lowest_limit.versions,
            lowest_version_limit_since: lowest_limit.since.0,
            history_floor_id: floor.id,
            history_floor_revision: floor.revision.0,
            history_floor_time_ms: floor.time.0,
            history_losses: self.history_index.losses.to_wire(),
            applied_term: term,
            applied_index: index,
            has_applied: applied.is_some(),
            time_ms: time.0,
            revision: revision.0,
            membership: membership.clone(),
            config_count: self.configs.len() as u64,
            config_hash: Bytes::copy_from_slice(&self.config_hash.to_be_bytes()),
            feature_level: cluster.feature_level,
            retired: cluster.retired.clone(),
            last_history: self.history_index.last_id(),
            extra_count: self.extra.count,
            extra_hash: if self.extra == DigestSum::default() {
                Bytes::new()
            } else {
                Bytes::copy_from_slice(&self.extra.hash.to_be_bytes())
            },
            steady_ms: if self.has_monotonic_time() { monotonic.0 } else { 0 },
        })
    }

    /// Encodes all rows, ordered by type and key. Blocks, because history rows are read from disk.
    pub fn rows(&self) -> impl Iterator<Item = Result<Bytes, HistoryReadError>> {
        self.rows_without_history().map(Ok).chain(self.all_history().map(|entry| entry.row()))
    }

    /// Encodes the rows that precede the history.
    pub(super) fn rows_without_history(&self) -> impl Iterator<Item = Bytes> {
        let configs = self.configs.iter().map(|(key, entry)| config::row(key, entry));
        let origins = self.origins.iter().map(|(id, origin)| dedup::row(*id, origin));
        let grays = self.grays.iter().flat_map(|(key, gray_releases)| {
            gray_releases.iter().map(move |gray| gray::row(key, gray))
        });
        let namespaces = self.namespaces.values().map(|namespace| namespace::row(namespace));
        let kv_entries = self.kv_entries.iter().map(|(key, kv_entry)| kv::row(key, kv_entry));
        configs.chain(origins).chain(grays).chain(namespaces).chain(kv_entries)
    }

    /// Releases everything except the history.
    pub(super) fn into_history(self) -> HistoryIndex {
        self.history_index
    }
}
