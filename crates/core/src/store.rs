//! The in-memory store of the replicated state. Every node serves reads from its own copy.
//!
//! [`Store::apply`] is a pure function of the state, revision and proposal. The state machine is
//! the only writer, and readers hold the lock for a single lookup. Taking a snapshot is O(1),
//! because the maps are persistent data structures.

mod active_key;
mod change_feed;
pub mod disk;
mod history_entry;
mod id_map;
pub mod snapshot;
mod state;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{RwLock, RwLockWriteGuard};

use crate::command::{ChangeItem, Command, Proposal, Publish, TrimHistory};
use crate::content::{ContentType, Md5};
use crate::key::GroupKey;
use crate::model::config::{self, ConfigEntry, PreparedConfigs};
use crate::model::gray::{ClientLabels, GrayRelease, GrayRule, PublishedVersions};
use crate::model::kv::KvKey;
use crate::time::{LogTime, Revision};

pub use active_key::activate_key;
pub use change_feed::{ChangeBatch, ChangeFeed, ChangeSummary};
pub use history_entry::{HistoryEntry, HistoryReadError};
pub use state::{
    Applied, DataGrowth, GrowthKind, HistoryLoss, HistoryMeasure, KvSnapshot, RowChange, State,
    StateBuilder, StateHeader,
};

/// This node's replicated state, behind a read-write lock.
#[derive(Debug, Default)]
pub struct Store {
    state: RwLock<State>,
    auth_generation: AtomicU64,
    change_feed: ChangeFeed,
}

/// The version of a config that a particular client receives.
#[derive(Debug, Clone)]
pub enum ResolvedConfig {
    /// The formal content, for clients that match no gray release.
    Formal(ConfigEntry),
    /// A gray release, with the content type of the formal config if that exists.
    Gray(Arc<GrayRelease>, Option<ContentType>),
}

impl ResolvedConfig {
    /// Returns the content without copying it.
    #[must_use]
    pub fn content(&self) -> Bytes {
        match self {
            Self::Formal(entry) => entry.content(),
            Self::Gray(gray, _) => gray.content.clone(),
        }
    }

    /// Returns the content length in bytes.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Formal(entry) => entry.content_bytes(),
            Self::Gray(gray, _) => gray.content.len(),
        }
    }

    /// Returns the MD5 of the content.
    #[must_use]
    pub fn md5(&self) -> Md5 {
        match self {
            Self::Formal(entry) => entry.md5(),
            Self::Gray(gray, _) => gray.md5,
        }
    }

    /// Returns the content type. A gray release uses the type of the formal content.
    #[must_use]
    pub fn content_type(&self) -> ContentType {
        match self {
            Self::Formal(entry) => entry.content_type(),
            Self::Gray(_, content_type) => content_type.unwrap_or_default(),
        }
    }

    /// Returns the time of the last write, by the leader's clock.
    #[must_use]
    pub fn modified(&self) -> LogTime {
        match self {
            Self::Formal(entry) => entry.modified(),
            Self::Gray(gray, _) => gray.modified,
        }
    }

    /// Returns the encrypted key of client-encrypted content (Nacos's `encryptedDataKey`), or an
    /// empty string if there is none.
    #[must_use]
    pub fn encrypted_data_key(&self) -> String {
        match self {
            Self::Formal(entry) => entry.encrypted_data_key(),
            Self::Gray(gray, _) => gray.encrypted_data_key.to_string(),
        }
    }

    /// Returns the gray rule that matched, or `None` for formal content.
    #[must_use]
    pub fn rule(&self) -> Option<&GrayRule> {
        match self {
            Self::Formal(_) => None,
            Self::Gray(gray, _) => Some(&gray.rule),
        }
    }
}

/// A summary of the state, for comparing replicas at the same revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    /// The last applied revision.
    pub revision: Revision,
    /// The hash of all replicated state.
    pub hash: [u8; 16],
    /// The number of configs.
    pub configs: usize,
}

/// A proposal whose large contents were copied into their final allocations before the store was
/// locked.
#[derive(Debug)]
pub struct PreparedProposal {
    proposal: Proposal,
    prepared_configs: PreparedConfigs,
}

impl PreparedProposal {
    /// Returns the proposal.
    #[must_use]
    pub const fn proposal(&self) -> &Proposal {
        &self.proposal
    }
}

impl Store {
    /// Creates a store from a loaded state.
    #[must_use]
    pub fn new(state: State) -> Self {
        Self { state: RwLock::new(state), ..Self::default() }
    }

    /// Returns the queue of applied config changes.
    #[must_use]
    pub const fn change_feed(&self) -> &ChangeFeed {
        &self.change_feed
    }

    /// Returns a config's formal (non-gray) entry, if any, and this node's applied revision.
    #[must_use]
    pub fn config(&self, key: &GroupKey) -> (Option<ConfigEntry>, Revision) {
        let state = self.state.read();
        (state.config(key).cloned(), state.header().revision)
    }

    /// Returns the version of a config that a client should receive, and this node's applied
    /// revision. Calls `labels` only if the config has gray releases.
    #[must_use]
    pub fn resolve<'a>(
        &self,
        key: &GroupKey,
        labels: impl FnOnce() -> &'a ClientLabels,
    ) -> (Option<ResolvedConfig>, Revision) {
        let state = self.state.read();
        let gray = state.gray_releases(key).and_then(|releases| releases.matching(labels()));
        let resolve = match gray {
            Some(gray) => {
                let content_type = state.config(key).map(ConfigEntry::content_type);
                Some(ResolvedConfig::Gray(Arc::clone(gray), content_type))
            }
            None => state.config(key).cloned().map(ResolvedConfig::Formal),
        };
        (resolve, state.header().revision)
    }

    /// Returns the MD5 of a config's formal content, if it exists.
    #[must_use]
    pub fn md5(&self, key: &GroupKey) -> Option<Md5> {
        self.state.read().config(key).map(|entry| entry.md5())
    }

    /// Returns the MD5 of the content that a client with these labels receives.
    #[must_use]
    pub fn md5_for(&self, key: &GroupKey, labels: &ClientLabels) -> Option<Md5> {
        let state = self.state.read();
        let gray = state.gray_releases(key).and_then(|releases| releases.matching(labels));
        gray.map_or_else(|| state.config(key).map(|entry| entry.md5()), |gray| Some(gray.md5))
    }

    /// Returns the revision of a KV entry's last write, if the entry exists.
    #[must_use]
    pub fn kv_revision(&self, key: &KvKey) -> Option<Revision> {
        self.state.read().kv_entry(key).map(|entry| entry.modify_revision)
    }

    /// Returns all published versions of a config.
    #[must_use]
    pub fn published_versions(&self, key: &GroupKey) -> PublishedVersions {
        self.state.read().published_versions(key)
    }

    /// Returns the last applied revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.state.read().header().revision
    }

    /// Returns the summary used to compare replicas.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        let snapshot = self.snapshot();
        Fingerprint {
            revision: snapshot.header().revision,
            hash: snapshot.hash(),
            configs: snapshot.config_count(),
        }
    }

    /// Returns whether a node ID was permanently removed from the cluster.
    #[must_use]
    pub fn is_retired(&self, node: u64) -> bool {
        self.state.read().header().cluster.retired.contains(&node)
    }

    /// Returns the cluster's feature level, or 0 if none has been committed.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.state.read().header().cluster.feature_level
    }

    /// Returns whether the cluster is new and not yet in use. See [`State::is_new_cluster`].
    #[must_use]
    pub fn is_new_cluster(&self) -> bool {
        self.with_state(|state| state.is_new_cluster(state.header().revision))
    }

    /// Returns a counter for invalidating auth caches. It increases with each write to an auth
    /// table and each feature level change, before the write is acknowledged.
    #[must_use]
    pub fn auth_generation(&self) -> u64 {
        self.auth_generation.load(Ordering::Acquire)
    }

    /// Returns a consistent snapshot of the state in O(1).
    #[must_use]
    pub fn snapshot(&self) -> State {
        self.state.read().clone()
    }

    /// Calls `with_state` with the state under the read lock. This blocks apply, so `with_state`
    /// must be quick.
    pub fn with_state<T>(&self, with_state: impl FnOnce(&State) -> T) -> T {
        with_state(&self.state.read())
    }

    /// Builds the config entries for a proposal's large contents in advance, so that apply does not
    /// copy them while it holds the write lock.
    #[must_use]
    pub fn prepare(&self, proposal: Proposal) -> PreparedProposal {
        let prepare = |publish: &Publish| {
            config::should_prepare(publish).then(|| {
                let (before, _) = self.config(&publish.key);
                config::prepare(before.as_ref(), publish)
            })
        };
        let prepare_item = |item: &ChangeItem| match item {
            ChangeItem::Publish(publish) => prepare(publish),
            ChangeItem::Remove(_) => None,
        };
        let mut prepared_configs = Vec::new();
        if let Command::Publish(publish) = &proposal.command {
            prepared_configs.extend(prepare(publish));
        } else if let Command::Changes(items) = &proposal.command {
            prepared_configs.extend(items.iter().filter_map(prepare_item));
        } else if let Command::Transaction(transaction) = &proposal.command {
            prepared_configs.extend(transaction.changes.iter().filter_map(prepare_item));
        }
        PreparedProposal { proposal, prepared_configs: prepared_configs.into_iter() }
    }

    /// Returns whether [`Command::TrimHistory`] would remove anything. The first call with a new
    /// `trim.versions` scans all configs. Later calls examine only the entries to trim.
    #[must_use]
    pub fn would_trim(&self, trim: TrimHistory) -> bool {
        if let Some(result) = self.with_state(|state| state.would_trim(trim)) {
            return result;
        }
        let mut state = self.state.write();
        state.track_version_limit(trim);
        state.would_trim(trim).unwrap_or_default()
    }

    /// Locks the store for applying entries. Readers block until the guard is dropped.
    #[must_use]
    pub fn apply(&self) -> Apply<'_> {
        let state = self.state.write();
        let level = state.header().cluster.feature_level;
        let Self { auth_generation, change_feed, .. } = self;
        Apply { state, touched: BTreeSet::new(), auth_generation, change_feed, level }
    }

    /// Replaces the state, as when installing a snapshot, and returns the old state.
    pub fn replace(&self, state: State) -> State {
        let before = std::mem::replace(&mut *self.state.write(), state);
        self.auth_generation.fetch_add(1, Ordering::AcqRel);
        self.change_feed.notify_replaced();
        before
    }
}

/// A write guard for applying log entries in index order.
#[derive(Debug)]
pub struct Apply<'a> {
    state: RwLockWriteGuard<'a, State>,
    /// The IDs of the proposing nodes (origins) whose cached replies changed.
    touched: BTreeSet<u64>,
    auth_generation: &'a AtomicU64,
    change_feed: &'a ChangeFeed,
    /// The feature level last seen by this guard. A change of level increments `auth_generation`.
    level: u32,
}

impl Apply<'_> {
    /// Applies one proposal at its revision.
    pub fn proposal(&mut self, revision: Revision, proposal: &Proposal) -> Applied {
        if proposal.id.sequence > 0 {
            self.touched.insert(proposal.id.origin);
        }
        let applied = self.state.apply(revision, proposal);
        self.bump_auth_generation(&applied);
        self.change_feed.record(&applied.changes);
        applied
    }

    /// Applies a proposal prepared by [`Store::prepare`], without copying its contents again.
    pub fn prepared_proposal(
        &mut self,
        revision: Revision,
        prepared_proposal: PreparedProposal,
    ) -> Applied {
        let PreparedProposal { proposal, prepared_configs } = prepared_proposal;
        if proposal.id.sequence > 0 {
            self.touched.insert(proposal.id.origin);
        }
        let applied = self.state.apply_prepared(revision, &proposal, prepared_configs);
        self.bump_auth_generation(&applied);
        self.change_feed.record(&applied.changes);
        applied
    }

    /// Increments [`Store::auth_generation`] if an auth table or the feature level changed. A
    /// reader that sees the new value must wait for this write guard before it reads the state, so
    /// it cannot cache the old state under the new value.
    fn bump_auth_generation(&mut self, applied: &Applied) {
        let is_auth_change =
            |change: &RowChange| matches!(change, RowChange::Kv(key, _) if key.table.is_auth());
        let level = self.state.header().cluster.feature_level;
        if level != self.level || applied.changes.iter().any(is_auth_change) {
            self.level = level;
            self.auth_generation.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Returns one row change for each proposing node (origin) whose cached replies changed under
    /// this guard.
    pub fn origin_changes(&mut self) -> Vec<RowChange> {
        let touched = std::mem::take(&mut self.touched);
        touched.into_iter().filter_map(|id| self.state.origin_change(id)).collect()
    }

    /// Records the log position and revision of the last applied entry.
    pub fn set_applied(&mut self, term: u64, index: u64, revision: Revision) {
        self.state.set_applied(term, index, revision);
    }

    /// Returns a consistent snapshot of the current state in O(1).
    #[must_use]
    pub fn snapshot(&self) -> State {
        self.state.clone()
    }

    /// Records the cluster membership, in the raft crate's encoding.
    pub fn set_membership(&mut self, membership: Bytes) {
        self.state.set_membership(membership);
    }

    /// Returns the state header: the applied log position, clocks and cluster metadata.
    #[must_use]
    pub fn header(&self) -> &StateHeader {
        self.state.header()
    }

    /// Encodes the state header, which the on-disk store writes with each batch.
    #[must_use]
    pub fn header_record(&self) -> Bytes {
        self.state.header_record()
    }
}

#[cfg(test)]
mod tests;
