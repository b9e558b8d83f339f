//! Reconstructs a state from its rows.

use bytes::Bytes;
use imbl::OrdMap;
use prost::Message;

use std::path::Path;
use std::sync::Arc;

use super::data_size::{config_size, gray_size};
use super::history::losses::NamespaceLosses;
use super::{DigestSum, State, StateHeader};
use crate::key::GroupKey;
use crate::model::cluster::ClusterMetadata;
use crate::model::config::{self, ConfigEntry};
use crate::model::gray::{self, GrayReleases};
use crate::model::{dedup, history, kv, namespace};
use crate::proto::{self, RecordError};
use crate::store::HistoryEntry;
use crate::store::disk::history::{HistoryAppender, HistoryKeys};
use crate::time::{self, LogTime, MonotonicTime, Revision};

/// A builder that loads a state row by row.
#[derive(Debug, Default)]
pub struct StateBuilder {
    state: State,
    configs: Vec<(GroupKey, ConfigEntry)>,
    /// The temporary file for history payloads. Without it, they stay in memory.
    spool: Option<HistoryAppender>,
}

/// Builds a map with well-filled B-tree nodes. Sorted insertion would leave every node half empty,
/// so three of every five entries are inserted first, and the other two fill the gaps.
fn build_packed_map<K: Ord + Clone, V: Clone>(mut entries: Vec<(K, V)>) -> OrdMap<K, V> {
    entries.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
    let mut map = OrdMap::new();
    let mut deferred = Vec::with_capacity(entries.len() / 5 * 2 + 2);
    for (number, (key, value)) in entries.into_iter().enumerate() {
        if number % 5 % 2 == 1 {
            deferred.push((key, value));
        } else {
            map.insert(key, value);
        }
    }
    map.extend(deferred);
    map
}

impl StateBuilder {
    /// Creates a builder that stores history payloads in an unlinked temporary file next to `path`.
    /// The file is freed with the state.
    pub(in crate::store) fn with_temp_file(path: &Path, keys: &HistoryKeys) -> Self {
        let spool = HistoryAppender::temporary(path, keys)
            .inspect_err(|error| tracing::info!(%error, "cannot create a temporary history file; loading the history into memory"))
            .ok();
        Self { spool, ..Self::default() }
    }

    /// Adds a history entry.
    pub(in crate::store) fn history(
        &mut self,
        history_entry: Arc<HistoryEntry>,
    ) -> Arc<HistoryEntry> {
        self.state.extra.add(history_entry.digest());
        self.state.history_index.insert_loaded(history_entry)
    }

    /// Moves the history from `other`, which must contain only history. This builder must contain
    /// no history.
    pub(in crate::store) fn merge_history(&mut self, other: Self) {
        self.state.history_index = other.state.history_index;
        self.state.extra.count = self.state.extra.count.wrapping_add(other.state.extra.count);
        self.state.extra.hash = self.state.extra.hash.wrapping_add(other.state.extra.hash);
    }

    /// Returns the number of added rows that the state header's `extra_count` covers.
    pub(in crate::store) const fn extra_count(&self) -> u64 {
        self.state.extra.count
    }

    fn config(&mut self, (key, entry): (GroupKey, ConfigEntry)) {
        self.state.config_hash = self.state.config_hash.wrapping_add(entry.digest(&key));
        self.state.size.add(&key, config_size(&key, &entry));
        self.configs.push((key, entry));
    }

    fn spool(&mut self, history_entry: &Arc<HistoryEntry>) {
        if let Some(file) = &mut self.spool
            && let Err(error) = file.stage(history_entry)
        {
            tracing::warn!(%error, "cannot write the temporary history file; loading the remaining history into \
                 memory");
            self.spool = None;
        }
    }

    /// Adds one row produced by [`State::rows`]. Rows may come in any order.
    ///
    /// # Errors
    /// Returns [`RecordError`] if the row is malformed or unknown to this release.
    pub fn row(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), RecordError> {
        if let Some(config) = config::parse_row(bytes.as_ref()) {
            self.config(config);
            return Ok(());
        }
        let row = proto::Row::decode(bytes.as_ref())?;
        match row.row.ok_or(RecordError::UnknownKind)? {
            proto::row::Row::Config(row) => self.config(config::from_row(row)?),
            proto::row::Row::Origin(row) => {
                let (id, origin) = dedup::from_row(row)?;
                self.state.origins.insert(id, Arc::new(origin));
            }
            proto::row::Row::Gray(row) => {
                let (key, gray) = gray::from_row(row)?;
                self.state.extra.add(gray.digest(&key));
                self.state.size.add(&key, gray_size(&key, &gray));
                let existing = self.state.grays.get(&key);
                if let Some(releases) = GrayReleases::with(existing, &Arc::new(gray)) {
                    self.state.grays.insert(key, releases);
                }
            }
            proto::row::Row::Namespace(row) => {
                let namespace = namespace::from_row(row)?;
                self.state.extra.add(namespace.digest());
                self.state.size.add_namespace(&namespace);
                self.state.namespaces.insert(namespace.id.clone(), Arc::new(namespace));
            }
            proto::row::Row::Cell(row) => {
                let (key, kv_entry) = kv::from_row(row)?;
                self.state.extra.add(kv_entry.digest(&key));
                self.state.size.add_kv(&key, &kv_entry.value);
                self.state.kv_entries.insert(key, Arc::new(kv_entry));
            }
            proto::row::Row::History(row) => {
                let history_entry = Arc::new(HistoryEntry::in_memory(history::from_row(row)?));
                let history_entry = self.history(history_entry);
                self.spool(&history_entry);
            }
        }
        Ok(())
    }

    /// Decodes the state header, checks the added rows against its counts and hashes, and returns
    /// the state.
    ///
    /// # Errors
    /// Returns [`RecordError::Field`] if the rows do not match the header.
    pub fn finish(mut self, header: &[u8]) -> Result<State, RecordError> {
        if let Some(Err(error)) = self.spool.map(|mut file| file.commit()) {
            tracing::warn!(%error, "cannot flush the temporary history file; keeping the newest history in memory");
        }
        self.state.configs = build_packed_map(self.configs);
        self.state.index_all_policies();
        let header = proto::StoreHeader::decode(header)?;
        let has_monotonic_time = header.feature_level >= time::LEVEL;
        self.state.header = StateHeader {
            applied: header.has_applied.then_some((header.applied_term, header.applied_index)),
            revision: Revision(header.revision),
            time: LogTime(header.time_ms),
            monotonic: MonotonicTime(if has_monotonic_time {
                header.steady_ms
            } else {
                header.time_ms
            }),
            membership: Bytes::copy_from_slice(&header.membership),
            cluster: ClusterMetadata {
                feature_level: header.feature_level,
                retired: header.retired,
            },
        };
        self.state.history_index.set_last_id(header.last_history);
        self.state.history_index.floor = history::HistoryFloor {
            id: header.history_floor_id,
            revision: Revision(header.history_floor_revision),
            time: LogTime(header.history_floor_time_ms),
        };
        self.state.history_index.lowest_limit = history::LowestVersionLimit {
            since: Revision(header.lowest_version_limit_since),
            versions: header.lowest_version_limit,
        };
        self.state.history_index.losses = NamespaceLosses::from_wire(header.history_losses);
        if self.state.configs.len() as u64 != header.config_count {
            return Err(RecordError::Field("config_count"));
        }
        if self.state.config_hash.to_be_bytes() != *header.config_hash {
            return Err(RecordError::Field("config_hash"));
        }
        let hash = match *header.extra_hash {
            [] => 0,
            _ => u128::from_be_bytes(
                (*header.extra_hash).try_into().map_err(|_| RecordError::Field("extra_hash"))?,
            ),
        };
        if self.state.extra != (DigestSum { count: header.extra_count, hash }) {
            return Err(RecordError::Field("extra_hash"));
        }
        Ok(self.state)
    }
}
