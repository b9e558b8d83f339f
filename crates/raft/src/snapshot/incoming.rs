//! Verifies and installs a snapshot that the leader has sent. It stays one file, with its parts inside.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use quorate_core::encryption::Keys;
use quorate_core::failpoint;
use quorate_core::file_io::slow_delete::discard;
use quorate_core::store::{State, snapshot};

use super::{PARTIAL, SnapshotDir, SnapshotFile, file_name, into_io};
use crate::types::{LogId, SnapshotMeta, log_id};

impl SnapshotDir {
    /// Verifies a received file, gives it its final name, and returns its state. Blocking.
    ///
    /// # Errors
    /// `InvalidData` if a checksum is wrong, or the last log ID differs from the leader's.
    pub fn install(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<State> {
        let state = match file.state() {
            Some(state) => state.clone(),
            None => snapshot::read_with_keys(file.path(), &self.keys).map_err(into_io)?.0,
        };
        let position = state.header().applied.map(|(term, index)| log_id(term, index));
        if position != meta.last_log_id {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the snapshot's last log ID does not match the one sent by the leader",
            ));
        }
        if let Some(id) = &meta.last_log_id {
            failpoint::point("install-verified");
            let path = self.dir.join(file_name(id));
            self.make_current(meta, *id, || snapshot::finish_rename(file.path(), &path))
                .map_err(into_io)?;
            failpoint::point("install-named");
        }
        Ok(state)
    }

    /// Returns the path at which received chunks are assembled. The file survives a restart.
    pub(crate) fn partial(&self) -> PathBuf {
        self.dir.join(PARTIAL)
    }

    /// Verifies the fully received file and prepares it for installation. Blocking.
    ///
    /// # Errors
    /// `InvalidData` if the file is corrupt or not at `position`. The file is then discarded.
    pub(crate) fn received(&self, position: Option<LogId>) -> io::Result<SnapshotFile> {
        let partial = self.partial();
        let state = read_verified(&partial, position, &self.keys).inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                // Ignore a failure to delete the file: the next transfer overwrites it.
                drop(discard(&partial));
            }
        })?;
        let size_bytes = fs::metadata(&partial)?.len();
        let path = self.incoming();
        fs::rename(&partial, &path)?;
        Ok(SnapshotFile::received(path, size_bytes, state))
    }

    /// Returns a new temporary path for a received file.
    fn incoming(&self) -> PathBuf {
        let number = self.incoming.fetch_add(1, Ordering::Relaxed);
        self.dir.join(format!("incoming-{number}.tmp"))
    }
}

/// Reads the state in a received file, and checks that it is intact and at `position`.
fn read_verified(path: &Path, position: Option<LogId>, keys: &Keys) -> io::Result<State> {
    let (state, _) = snapshot::read_with_keys(path, keys).map_err(into_io)?;
    if state.header().applied.map(|(term, index)| log_id(term, index)) == position {
        Ok(state)
    } else {
        let message = "the snapshot's last log ID does not match the one sent by the leader";
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }
}
