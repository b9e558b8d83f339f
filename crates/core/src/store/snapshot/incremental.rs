//! Writes a node's own snapshot. From [`INCREMENTAL_LEVEL`] on, it adds one part with the history
//! entries that the inherited parts lack. See `docs/decisions/incremental-snapshots.md`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::layout::tail;
use super::parts::{PartPlan, StoredPart, live_parts};
use super::section_writer::{SectionSink, SectionWriter};
use super::write::{SnapshotTarget, create, discard_incomplete, finish_rename, write_complete};
use super::{INCREMENTAL_LEVEL, SectionId, SnapshotFileError, State, Throttle};
use crate::encryption::{FileKind, KeyFingerprint};
use crate::failpoint;
use crate::proto::{self, encode_exact};
use crate::store::HistoryMeasure;
use crate::store::disk::directory;
use crate::store::id_map::IdMap;
use crate::store::state::HistoryIndex;
use crate::time::LogTime;

/// A snapshot whose files are synced, but still have temporary names. Dropping it discards them.
#[derive(Debug)]
pub struct PendingSnapshot {
    path: PathBuf,
    temp_path: PathBuf,
    part_temp_path: PathBuf,
    /// The final path of the new part, if there is one.
    new_part: Option<PathBuf>,
    inherited: Vec<PathBuf>,
}

/// Writes the files of a snapshot that [`PendingSnapshot::commit`] puts at the target's path. The
/// previous snapshot must be in the same directory. `now` is the cluster's date. Blocks, and uses
/// `state` and `throttle` like [`write_complete`].
///
/// # Errors
/// Returns [`SnapshotFileError::Io`] and discards the partial files.
pub fn prepare(
    state: State,
    target: SnapshotTarget<'_>,
    now: LogTime,
    mut throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<PendingSnapshot, SnapshotFileError> {
    let mut pending = PendingSnapshot {
        path: target.path.to_owned(),
        temp_path: target.path.with_extension("tmp"),
        part_temp_path: directory::sibling(&target.path.with_extension(""), "-0.tmp"),
        new_part: None,
        inherited: Vec::new(),
    };
    // An older release refuses a snapshot of this level, so it never misreads or deletes a part.
    if state.header().cluster.feature_level < INCREMENTAL_LEVEL {
        write_complete(state, SnapshotTarget { path: &pending.temp_path, ..target }, throttle)?;
    } else {
        let key = state.active_key();
        let mut build = IncrementalBuild { target, key, now, throttle: &mut throttle };
        build.write(state, &mut pending).map_err(SnapshotFileError::io(target.path, "write"))?;
    }
    Ok(pending)
}

impl PendingSnapshot {
    /// Durably gives the files their final names, the snapshot last. No part may be deleted meanwhile.
    ///
    /// # Errors
    /// Returns [`SnapshotFileError`] if a rename or sync fails, or an inherited part has been deleted.
    pub fn commit(self) -> Result<(), SnapshotFileError> {
        if let Some(part) = self.inherited.iter().find(|part| !part.exists()) {
            let path = self.path.clone();
            return Err(SnapshotFileError::MissingPart { path, part: part.clone() });
        }
        if let Some(part) = &self.new_part {
            // A file that already has this name has the same content, or is damaged.
            fs::rename(&self.part_temp_path, part)
                .and_then(|()| directory::sync_parent(part))
                .map_err(SnapshotFileError::io(part, "rename to"))?;
            failpoint::point("snapshot-part-named");
        }
        finish_rename(&self.temp_path, &self.path)
    }
}

impl Drop for PendingSnapshot {
    fn drop(&mut self) {
        discard_incomplete(&self.part_temp_path);
        discard_incomplete(&self.temp_path);
    }
}

struct IncrementalBuild<'a> {
    target: SnapshotTarget<'a>,
    key: Option<KeyFingerprint>,
    now: LogTime,
    throttle: Throttle<'a>,
}

impl IncrementalBuild<'_> {
    fn begin<'a>(
        &'a mut self,
        file: &'a File,
        header: proto::SnapshotHeader,
    ) -> io::Result<SectionWriter<'a>> {
        let header = proto::SnapshotHeader { cluster_id: self.target.cluster_id, ..header };
        let cipher = self.target.keys.create(FileKind::Snapshot, self.key.as_ref())?;
        SectionWriter::begin(SectionSink::File(file), self.throttle, &header, cipher)
    }

    fn write(&mut self, state: State, pending: &mut PendingSnapshot) -> io::Result<()> {
        let mut file = create(&pending.temp_path)?;
        let store_header = state.header_record();
        let header =
            proto::SnapshotHeader { store_header, is_incremental: true, ..Default::default() };
        let mut writer = self.begin(&file, header)?;
        state.rows_without_history().try_for_each(|row| writer.row(&row))?;
        let mut sections = vec![writer.finish()?.id.to_wire()];

        let history = state.into_history();
        let PartPlan { inherited, rewritten } = self.plan(&history)?;
        let new = self.write_part(&pending.part_temp_path, history, &inherited, &rewritten)?;
        pending.inherited = inherited.iter().map(|part| part.place.path.clone()).collect();
        pending.new_part = new.as_ref().map(|(id, _)| id.part_path(&pending.path));

        let parts = inherited.into_iter().map(|part| (part.place.id, part.entries));
        let (ids, index): (Vec<_>, Vec<_>) = parts.chain(new).unzip();
        sections.extend(ids.into_iter().map(SectionId::to_wire));
        let mut writer =
            self.begin(&file, proto::SnapshotHeader { sections, ..Default::default() })?;
        index.into_iter().try_for_each(|entries| writer.row(&encode_exact(&entries)))?;
        let index_bytes = writer.finish()?.id.bytes;
        file.write_all(&tail(index_bytes))?;
        file.sync_all()
    }

    fn plan(&mut self, history: &HistoryIndex) -> io::Result<PartPlan> {
        let SnapshotTarget { previous, keys, .. } = self.target;
        let parts = live_parts(previous, keys, history);
        let weight = history.size(HistoryMeasure::Stored);
        let mut plan = PartPlan::new(parts, previous, self.key.as_ref(), weight, self.now);
        plan.check_inherited(self.throttle)?;
        Ok(plan)
    }

    /// Writes and syncs a part with the entries that `inherited` lacks, unless there are none.
    fn write_part(
        &mut self,
        path: &Path,
        history: HistoryIndex,
        inherited: &[StoredPart],
        rewritten: &[StoredPart],
    ) -> io::Result<Option<(SectionId, proto::PartEntries)>> {
        let mut stored = IdMap::default();
        for id in inherited.iter().flat_map(StoredPart::ids) {
            stored.insert(id, ());
        }
        let missing = history.all().filter(|entry| stored.get(entry.id).is_none());
        let weight = missing.map(|entry| entry.weight()).sum();
        if weight == 0 {
            return Ok(None);
        }
        let file = create(path)?;
        let keys = self.target.keys;
        let mut writer = self.begin(&file, proto::SnapshotHeader::default())?;
        writer.history(&history, stored, rewritten, keys)?;
        // The view keeps the files of removed entries open.
        drop(history);
        let written = writer.finish()?;
        file.sync_all()?;
        failpoint::point("snapshot-part-written");
        let entries = proto::PartEntries { created_ms: self.now.0, weight, blocks: written.blocks };
        Ok(Some((written.id, entries)))
    }
}

#[cfg(test)]
mod tests;
