//! Stands in for a missing `node.json`, so that the remaining data can be recovered. No node starts
//! with such an identity: its start counter is unknown, so peers could not detect an outdated copy.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_core::store::disk::directory;
use quorate_core::store::snapshot;

use super::{
    FILE, Identity, IdentityError, RECOVERY_MARKER, has_interrupted_restore, sync_directory_of,
};
use crate::host::Host;
use crate::log::watermark::WatermarkRecord;
use crate::node::data_dir_layout::MoveError;
use crate::snapshot::SnapshotDir;

impl Identity {
    /// Derives an identity from the other files of a data directory. Returns `None` if it has no
    /// data. The cluster ID may be unknown. Blocking.
    pub(crate) fn substitute(data_dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = data_dir.join(FILE);
        let has_data = ["raft", "snapshot", "sled"].iter().any(|name| data_dir.join(name).exists());
        if !has_data || has_interrupted_restore(data_dir) {
            return Ok(None);
        }
        let watermark = WatermarkRecord::read_of_any_node(data_dir).ok().flatten();
        let store = directory::store_dir(&data_dir.join("sled"));
        let recorded =
            watermark.map(|it| it.owner.node).or_else(|| directory::owner(&store).ok()?);
        let node_id = recorded.map_or_else(|| Host::default().random(), Ok).map_err(|source| {
            IdentityError::Io { op: "generate a node ID for", path: path.clone(), source }
        })?;
        // The spare file has the previous version of the identity, or that of an earlier node.
        let spare = Self::read_file(path.with_extension("tmp")).ok().flatten();
        let in_spare = spare.filter(|it| it.node_id == node_id).and_then(|it| it.cluster_id);
        let snapshots = SnapshotDir::open_read_only(&data_dir.join("snapshot"), Arc::default());
        let files = snapshots.files().unwrap_or_default();
        let header = files.iter().find_map(|(_, path)| snapshot::read_header(path).ok());
        let cluster_id = header.map(|it| it.cluster_id).filter(|id| *id != 0).or(in_spare);
        Ok(Some(Self { cluster_id, ..Self::new(path, node_id) }))
    }

    /// Renames the identity file to the marker of a recovery, or writes a substitute there.
    pub(super) fn write_recovery_marker(&self, data_dir: &Path) -> Result<(), IdentityError> {
        let marker = data_dir.join(RECOVERY_MARKER);
        match fs::rename(&self.path, &marker).and_then(|()| sync_directory_of(&marker)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Self { path: marker.clone(), ..self.clone() }.write()?;
                // The marker is never rewritten, so a spare file would only be left behind.
                drop(fs::remove_file(marker.with_extension("tmp")));
                Ok(())
            }
            moved => Ok(moved.map_err(|source| MoveError { path: self.path.clone(), source })?),
        }
    }
}
