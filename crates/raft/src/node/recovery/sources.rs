//! Chooses the state with which a node starts: that of the on-disk store or of a snapshot. Raft
//! replays the rest from the log.
//!
//! The store is used unless it is ahead of the log, or behind a snapshot that can be loaded. Data
//! counts as lost only if every file that could have it was read.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::file_io::slow_delete;
use quorate_core::store::disk::{DiskOptions, DiskStore, LoadResult, StoreFault};
use quorate_core::store::snapshot::SnapshotFileError;
use quorate_core::store::{State, StateHeader};

use super::short_log::ShortLogCheck;
use crate::log::damage::LogRange;
use crate::log::watermark::{RepairFloor, Watermark};
use crate::membership::format;
use crate::node::start_error::{StartError, io_error};
use crate::node::version::FEATURE_LEVEL;
use crate::snapshot::{LoadedSnapshot, SnapshotDir};
use crate::types::{LogId, log_id};

/// What happens to the on-disk store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreUse {
    Continue,
    Rebuild,
}

/// The state with which the node starts.
pub(super) struct RecoveredState {
    pub(super) state: State,
    pub(super) store: StoreUse,
}

/// The result of loading the on-disk store.
enum StoreCondition {
    Absent,
    Valid(StateHeader),
    Unusable { reason: String, fault: StoreFault },
}

/// The on-disk store and the snapshots of a starting node.
pub(super) struct StateSources {
    data_dir: PathBuf,
    store_dir: Option<PathBuf>,
    options: DiskOptions,
    store: StoreCondition,
    /// The store's state. It is dropped before a snapshot is loaded, so that memory holds only one.
    store_state: Option<State>,
    snapshots: Arc<SnapshotDir>,
    /// The position in the newest snapshot's name.
    newest: Option<LogId>,
    /// Loaded only if the store is not enough.
    snapshot: Option<LoadedSnapshot>,
    short_log: ShortLogCheck,
}

fn applied(header: &StateHeader) -> Option<LogId> {
    header.applied.map(|(term, index)| log_id(term, index))
}

fn check_level(level: u32) -> Result<(), StartError> {
    if level > FEATURE_LEVEL { Err(StartError::NewerFeatureLevel(level)) } else { Ok(()) }
}

/// Deletes the discarded files in `dir` at full speed, which delays no fsync during startup.
pub(super) fn delete_discarded(dir: &Path) {
    if let Err(error) = slow_delete::delete_discarded(dir, &mut || Ok(())) {
        tracing::warn!(%error, "failed to delete discarded files");
    }
}

/// Returns why a store at `applied` is inconsistent with the snapshot and the log, if it is.
/// Compares complete log IDs, because a shorter log of a later term is ahead of a longer one of an
/// earlier term.
pub(super) fn store_inconsistency(
    applied: Option<LogId>,
    snapshot: Option<LogId>,
    last: Option<LogId>,
) -> Option<&'static str> {
    if applied < snapshot {
        Some("the store is behind the newest snapshot")
    } else if applied > last.max(snapshot) {
        Some("the store is ahead of the Raft log")
    } else {
        None
    }
}

impl StateSources {
    /// Lists the snapshots, and loads the store if the node has one of its own. Blocking.
    pub(super) fn read(
        data_dir: &Path,
        store_dir: Option<&Path>,
        options: DiskOptions,
        snapshots: &Arc<SnapshotDir>,
        short_log: ShortLogCheck,
    ) -> Result<Self, StartError> {
        // Check the feature level first, because data from a newer release may look corrupt.
        check_level(snapshots.newest_level().map_err(io_error("list the snapshots"))?)?;
        let mut sources = Self {
            data_dir: data_dir.to_owned(),
            store_dir: store_dir.map(Path::to_owned),
            options,
            store: StoreCondition::Absent,
            store_state: None,
            snapshots: Arc::clone(snapshots),
            newest: snapshots.newest_position().map_err(io_error("list the snapshots"))?,
            snapshot: None,
            short_log,
        };
        sources.load_store()?;
        Ok(sources)
    }

    fn load_store(&mut self) -> Result<(), StartError> {
        let Some(dir) = &self.store_dir else { return Ok(()) };
        let mut loaded = DiskStore::load(dir, &self.options);
        if matches!(loaded, LoadResult::Unusable { fault: StoreFault::ResourceExhausted, .. }) {
            // Discarded files may be filling the disk.
            for name in ["", "snapshot", "sled"] {
                delete_discarded(&self.data_dir.join(name));
            }
            loaded = DiskStore::load(dir, &self.options);
        }
        self.store = match loaded {
            LoadResult::Valid(state) => {
                check_level(state.header().cluster.feature_level)?;
                StoreCondition::Valid(self.store_state.insert(state).header().clone())
            }
            LoadResult::Empty => StoreCondition::Absent,
            LoadResult::Unusable { reason, fault } => StoreCondition::Unusable { reason, fault },
            LoadResult::Undecryptable(error) => return Err(error.into()),
        };
        Ok(())
    }

    fn load_snapshot(&mut self) -> Result<&LoadedSnapshot, StartError> {
        let loaded = match self.snapshot.take() {
            Some(loaded) => loaded,
            None => {
                self.store_state = None;
                match self.snapshots.load_newest() {
                    Err(SnapshotFileError::Encryption(error)) => return Err(error.into()),
                    loaded => {
                        loaded.map_err(io::Error::other).map_err(io_error("read the snapshots"))?
                    }
                }
            }
        };
        check_level(loaded.state.header().cluster.feature_level)?;
        Ok(self.snapshot.insert(loaded))
    }

    /// Returns whether the store is valid and fits between `snapshot` and the end of the log.
    fn is_store_usable(&self, snapshot: Option<LogId>, log: LogRange) -> bool {
        matches!(&self.store, StoreCondition::Valid(header)
            if log.continues(applied(header))
                && store_inconsistency(applied(header), snapshot, log.last).is_none())
    }

    /// Checks that a source and this log give a state, and returns the effect on the store.
    /// Blocking.
    pub(super) fn check(&mut self, log: LogRange) -> Result<StoreUse, StartError> {
        if self.is_store_usable(self.newest, log) {
            return Ok(StoreUse::Continue);
        }
        let loaded = self.load_snapshot()?;
        let snapshot = applied(loaded.state.header());
        let mut unreadable = loaded.unreadable.clone();
        if let StoreCondition::Unusable {
            reason,
            fault: StoreFault::Inaccessible | StoreFault::ResourceExhausted,
        } = &self.store
        {
            unreadable.get_or_insert_with(|| reason.clone());
        }
        let uses_store = self.is_store_usable(snapshot, log);
        let has_start = uses_store || log.continues(snapshot);
        let reached = self.short_log.watermark.and_then(|record| record.reached());
        let has_end = log.last.max(snapshot) >= reached.max(self.newest);
        match (unreadable, log.purged) {
            (Some(file), _) if !(has_start && has_end) => Err(StartError::Inaccessible(file)),
            (_, Some(purged)) if !has_start => {
                let store = match &self.store {
                    StoreCondition::Unusable { reason, .. } => {
                        format!(". The on-disk store is unusable: {reason}")
                    }
                    StoreCondition::Absent | StoreCondition::Valid(_) => String::new(),
                };
                let problem = format!(
                    "the data in {} is incomplete: the Raft log starts after index {}, and no valid \
                     snapshot covers the earlier entries{store}",
                    self.data_dir.display(),
                    purged.index
                );
                Err(StartError::data_lost(&self.data_dir, problem))
            }
            _ if uses_store => Ok(StoreUse::Continue),
            _ => {
                if let StoreCondition::Valid(header) = &self.store {
                    self.short_log.check(header, log.last.max(snapshot))?;
                }
                Ok(StoreUse::Rebuild)
            }
        }
    }

    /// Returns the state for the opened log. Starts a repair if the store is ahead of it. Blocking.
    pub(super) fn finish(
        mut self,
        log: LogRange,
        watermark: &Watermark,
    ) -> Result<RecoveredState, StartError> {
        if self.check(log)? == StoreUse::Continue {
            self.snapshot = None;
            if self.store_state.is_none() {
                self.load_store()?;
            }
            return match self.store_state {
                Some(state) => Ok(RecoveredState { state, store: StoreUse::Continue }),
                // The store has become unusable since it was first loaded.
                None => self.finish(log, watermark),
            };
        }
        let action = "rebuilding the on-disk store from the snapshot and the Raft log";
        match &self.store {
            StoreCondition::Absent => {}
            StoreCondition::Valid(header) => {
                let why = store_inconsistency(applied(header), self.newest, log.last);
                tracing::warn!(why, "{action}");
                if applied(header) > log.last.max(self.newest) {
                    repair_up_to(header, watermark).map_err(io_error("write the log watermark"))?;
                }
            }
            StoreCondition::Unusable { reason, fault: StoreFault::Corrupt } => {
                tracing::error!(why = %reason, "{action}");
            }
            StoreCondition::Unusable { reason, .. } => tracing::warn!(why = %reason, "{action}"),
        }
        let state = self.load_snapshot()?.state.clone();
        Ok(RecoveredState { state, store: StoreUse::Rebuild })
    }
}

/// Starts a repair up to the position of a store that is ahead of the log. That position is
/// committed, so a majority still reaches it after an ordinary power loss.
fn repair_up_to(store: &StateHeader, watermark: &Watermark) -> io::Result<()> {
    if store.membership.is_empty()
        || format::decode_stored(&store.membership)?.membership().voter_ids().count() < 2
    {
        return Ok(());
    }
    let floor = RepairFloor { last: applied(store), is_exact: true };
    watermark.update(|record| record.raise_floor(floor))?;
    watermark.sync()
}
