//! Writes a whole state into one file, as backups have it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use super::parts::live_parts;
use super::section_writer::{SectionSink, SectionWriter};
use super::{SnapshotFileError, SnapshotFileHeader, SnapshotFileInfo, State, Throttle};
use crate::encryption::{FileKind, Keys};
use crate::failpoint;
use crate::file_io::retry_on_fd_exhaustion;
use crate::file_io::slow_delete::discard;
use crate::proto::{self, encode_exact};
use crate::store::disk::directory;
use crate::store::id_map::IdMap;

/// The file to which a state is written, and what else the writer needs.
#[derive(Debug, Clone, Copy)]
pub struct SnapshotTarget<'a> {
    /// The file to create or replace.
    pub path: &'a Path,
    /// The ID of the cluster, for the header.
    pub cluster_id: u64,
    /// The keys. The file is encrypted with the state's active key, if it has one.
    pub keys: &'a Keys,
    /// An earlier snapshot, whose compressed history is used again. It may be missing or corrupt.
    pub previous: Option<&'a Path>,
}

/// Writes a state that has no active encryption key. See [`write_complete`].
///
/// # Errors
/// Fails like [`write_complete`].
pub fn write(
    state: &State,
    cluster_id: u64,
    path: &Path,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    write_with_keys(state, cluster_id, path, &Keys::default(), throttle)
}

/// Writes a state without an earlier snapshot. See [`write_complete`].
///
/// # Errors
/// Fails like [`write_complete`].
pub fn write_with_keys(
    state: &State,
    cluster_id: u64,
    path: &Path,
    keys: &Keys,
    throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    let target = SnapshotTarget { path, cluster_id, keys, previous: None };
    write_complete(state.clone(), target, throttle)
}

/// Writes a file with the whole state and no removed history entry, and syncs it. Blocks. The caller
/// then calls [`finish_rename`].
///
/// After each MiB, syncs the file and calls `throttle` with the bytes written since its last call.
/// `throttle` may sleep, so that Raft log syncs do not queue behind this file. An error from
/// `throttle` aborts the write.
///
/// Releases the configs of `state` before it writes the history, which takes much longer. Unless the
/// caller keeps a clone, contents that are overwritten meanwhile then leave memory at once.
///
/// # Errors
/// Returns [`SnapshotFileError::Io`] and discards the partial file.
pub fn write_complete(
    state: State,
    target: SnapshotTarget<'_>,
    mut throttle: impl FnMut(usize) -> io::Result<()>,
) -> Result<SnapshotFileInfo, SnapshotFileError> {
    let written = create(target.path).and_then(|file| {
        let info = write_section(state, target, SectionSink::File(&file), &mut throttle)?;
        file.sync_all().map(|()| info)
    });
    written.map_err(SnapshotFileError::io(target.path, "write")).inspect_err(|_| {
        discard_incomplete(target.path);
    })
}

/// Writes a snapshot to `out` instead of a file, and returns its size. Blocks. Each call for one state
/// writes the same number of bytes, but encrypts them differently.
///
/// # Errors
/// Fails if `out` does, or if a history entry cannot be read.
pub fn write_stream(
    state: State,
    cluster_id: u64,
    keys: &Keys,
    mut out: impl Write,
) -> io::Result<u64> {
    let target = SnapshotTarget { path: Path::new(""), cluster_id, keys, previous: None };
    Ok(write_section(state, target, SectionSink::Stream(&mut out), &mut |_| Ok(()))?.bytes)
}

fn write_section<'a>(
    state: State,
    target: SnapshotTarget<'_>,
    sink: SectionSink<'a>,
    throttle: Throttle<'a>,
) -> io::Result<SnapshotFileInfo> {
    let SnapshotTarget { cluster_id, keys, previous, .. } = target;
    let key = state.active_key();
    let store_header = state.header_record();
    let header = proto::SnapshotHeader { cluster_id, store_header, ..Default::default() };
    let cipher = keys.create(FileKind::Snapshot, key.as_ref())?;
    let mut writer = SectionWriter::begin(sink, throttle, &header, cipher)?;
    state.rows_without_history().try_for_each(|row| writer.row(&row))?;
    let history = state.into_history();
    writer.history(&history, IdMap::default(), &live_parts(previous, keys, &history), keys)?;
    let written = writer.finish()?;
    let header =
        SnapshotFileHeader::decode(encode_exact(&header), key).map_err(io::Error::other)?;
    Ok(SnapshotFileInfo {
        header,
        rows: written.rows,
        bytes: written.id.bytes,
        hash: written.id.hash,
    })
}

pub(super) fn create(path: &Path) -> io::Result<File> {
    retry_on_fd_exhaustion(|| File::create(path))
}

/// Discards a temporary file, if it exists. After a failure, the next start deletes it.
pub(super) fn discard_incomplete(path: &Path) {
    if let Err(error) = discard(path) {
        tracing::debug!(path = %path.display(), %error, "failed to delete an incomplete snapshot");
    }
}

/// Durably renames a written or received snapshot file to its final path.
///
/// # Errors
/// Returns [`SnapshotFileError::Io`] if the rename or the directory sync fails.
pub fn finish_rename(tmp: &Path, path: &Path) -> Result<(), SnapshotFileError> {
    fs::rename(tmp, path).map_err(SnapshotFileError::io(path, "rename to"))?;
    failpoint::point("snapshot-named");
    directory::sync_parent(path).map_err(SnapshotFileError::io(path, "sync the directory of"))
}
