//! Reads the newest state in the data directory of a stopped node, without modifying its data.
//!
//! The state includes the log entries that the node did not know to be committed. A leader
//! acknowledges a write before its followers learn of the commit, so after the loss of that leader
//! such an entry can be the only copy of an acknowledged write.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_core::encryption::{EncryptionError, Keys};
use quorate_core::file_io::is_inaccessible;
use quorate_core::store::disk::{LoadResult, directory};
use quorate_core::store::snapshot::{self, SnapshotFileError};
use quorate_core::store::{State, Store};

use super::restore::RestoreError;
use super::verify_data_dir::{Findings, load_copy};
use crate::integrity::fence::read_divergence;
use crate::log::watermark::WatermarkRecord;
use crate::log::{LogError, StoppedLog};
use crate::node::start_error::{StartError, io_error};
use crate::node::state_machine::apply_offline;
use crate::node::version::FEATURE_LEVEL;
use crate::snapshot::SnapshotDir;
use crate::snapshot::failure::describe_unreadable;
use crate::types::{LogId, NodeId, log_id, revision_of};

/// The newest state of a stopped node.
#[derive(Debug)]
pub struct SurvivingState {
    /// The state after the last readable log entry.
    pub state: State,
    /// Descriptions of the damage because of which the state may lack writes.
    pub damage: Vec<String>,
}

fn applied(state: &State) -> Option<LogId> {
    state.header().applied.map(|(term, index)| log_id(term, index))
}

/// Reads the data of the node with this ID. The caller has locked the directory. Blocking.
pub(super) fn read(dir: &Path, node: NodeId, keys: &Keys) -> Result<SurvivingState, RestoreError> {
    let mut damage = Vec::new();
    let NewestCopy { state, unreadable, newest_snapshot } = newest_copy(dir, keys, &mut damage)?;
    let store = Store::new(state);
    if store.feature_level() > FEATURE_LEVEL {
        return Err(StartError::NewerFeatureLevel(store.feature_level()).into());
    }
    let mut reached = None;
    match StoppedLog::open(&dir.join("raft"), keys) {
        Ok(log) => {
            reached = log.last();
            replay(&log, &store)?;
        }
        Err(error @ LogError::Corrupt { .. }) => damage.push(error.to_string()),
        Err(LogError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            damage.push("the Raft log is missing".to_owned());
        }
        Err(error) => return Err(StartError::Log(error).into()),
    }
    let state = store.snapshot();
    let watermark = WatermarkRecord::read(dir, node).map_err(io_error("read the log watermark"))?;
    let expected = reached.max(watermark.and_then(|it| it.reached())).max(newest_snapshot);
    let missing = expected.filter(|last| Some(*last) > applied(&state));
    if let Some(file) = unreadable.filter(|_| missing.is_some() || reached.is_none()) {
        return Err(StartError::Inaccessible(file).into());
    }
    if let Some(last) = missing {
        damage.push(format!(
            "the node had reached revision {}, but its data is readable only up to revision {}",
            revision_of(last.index),
            state.header().revision
        ));
    }
    let divergence = read_divergence(dir).map_err(io_error("read the divergence marker"))?;
    damage.extend(divergence.map(|reason| format!("the node had diverged: {reason}")));
    if applied(&state).is_none() {
        let dir = dir.to_owned();
        if damage.is_empty() {
            return Err(RestoreError::NoData(dir));
        }
        return Err(RestoreError::AllDamaged { dir, damage });
    }
    Ok(SurvivingState { state, damage })
}

/// The newest state that can be read without the log.
struct NewestCopy {
    state: State,
    /// The name and error of a file that could not be read, and may have a newer state.
    unreadable: Option<String>,
    /// The position in the newest snapshot's name.
    newest_snapshot: Option<LogId>,
}

/// Reads the on-disk store or the newest valid snapshot, whichever is newer.
fn newest_copy(
    dir: &Path,
    keys: &Keys,
    damage: &mut Vec<String>,
) -> Result<NewestCopy, RestoreError> {
    let store_dir = directory::store_dir(&dir.join("sled"));
    let mut unreadable = None;
    let stored = match load_copy(&store_dir, keys, &mut Findings::default()) {
        Ok(LoadResult::Valid(state)) => state,
        Ok(LoadResult::Undecryptable(error)) if !dir.join("raft").exists() => {
            return Err(StartError::Encryption(EncryptionError { path: store_dir, ..error }).into());
        }
        // The store only repeats the snapshot and the log, which also report a missing key.
        Ok(LoadResult::Empty | LoadResult::Unusable { .. } | LoadResult::Undecryptable(_)) => {
            State::default()
        }
        Err(error) => {
            unreadable = is_inaccessible(&error).then(|| error.to_string());
            State::default()
        }
    };
    let snapshots = SnapshotDir::open_read_only(&dir.join("snapshot"), Arc::default());
    let level = snapshots.newest_level().map_err(io_error("list the snapshots"))?;
    let files = snapshots.files().map_err(io_error("list the snapshots"))?;
    let newest_snapshot = files.first().map(|(id, _)| *id);
    // The data of a newer release may look corrupt.
    if level > FEATURE_LEVEL {
        return Err(StartError::NewerFeatureLevel(level).into());
    }
    for (_, path) in files.iter().filter(|(id, _)| Some(*id) > applied(&stored)) {
        match snapshot::read_with_keys(path, keys) {
            Ok((state, _)) => return Ok(NewestCopy { state, unreadable, newest_snapshot }),
            Err(error @ SnapshotFileError::Encryption(_)) => return Err(error.into()),
            Err(error) => match describe_unreadable(&error) {
                Some(file) => unreadable = unreadable.or(Some(file)),
                None => damage.push(error.to_string()),
            },
        }
    }
    Ok(NewestCopy { state: stored, unreadable, newest_snapshot })
}

/// Applies the entries that follow the store's state without a gap.
fn replay(log: &StoppedLog, store: &Store) -> Result<(), StartError> {
    // Compare complete log IDs: the tail of an earlier term can be longer than a newer snapshot.
    while store.with_state(applied) < log.last() {
        let next = store.with_state(applied).map_or(0, |id| id.index + 1);
        let entries = log.read_from(next)?;
        if entries.first().is_none_or(|entry| entry.log_id.index != next) {
            break;
        }
        for entry in entries {
            apply_offline(store, entry).map_err(io_error("apply the Raft log"))?;
        }
    }
    Ok(())
}
