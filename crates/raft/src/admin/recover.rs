//! Turns the data directory of a surviving node into a new single-node cluster, in place.
//!
//! The old data moves into a subdirectory, and [`super::restore`] writes the new cluster. While that
//! happens the old identity has another file name, so no node starts on the directory, and a
//! repeated recovery continues where an interrupted one stopped.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use quorate_core::encryption::Keys;
use quorate_core::failpoint;

use super::restore::{RESTORED_DIRS, RestoreError, RestoreOptions, RestorePlan, Restored};
use super::survivor::{self, SurvivingState};
use crate::node::data_dir_layout::{self, CATCH_UP_MARKER};
use crate::node::identity::{Identity, RECOVERY_MARKER};
use crate::node::recovery;
use crate::node::start_error::{StartError, io_error};

/// The locked data directory of a stopped member.
#[derive(Debug)]
pub struct Survivor {
    /// The ID of the cluster that the node belongs to. Without `node.json`, it may be unknown.
    pub cluster_id: Option<u64>,
    /// The node's newest state.
    pub data: SurvivingState,
    data_dir: PathBuf,
    identity: Identity,
    _lock: File,
}

/// Returns the cluster ID of a data directory. Until a recovery completes, it is the old one.
///
/// # Errors
/// [`StartError::Identity`] if the identity is unreadable.
pub fn cluster_of(data_dir: &Path) -> Result<Option<u64>, StartError> {
    Ok(member_identity(data_dir)?.and_then(|identity| identity.cluster_id()))
}

/// Returns the identity of a data directory that may have the data of a cluster.
fn member_identity(data_dir: &Path) -> Result<Option<Identity>, StartError> {
    Ok(match Identity::read_for_recovery(data_dir)? {
        None => Identity::substitute(data_dir)?,
        identity => identity.filter(|it| it.cluster_id().is_some() || it.is_recovering()),
    })
}

impl Survivor {
    /// Locks a data directory and reads its newest state. Blocking.
    ///
    /// # Errors
    /// [`RestoreError`] if the directory is in use, has no data, or cannot be read or decrypted.
    pub fn open(data_dir: &Path, keys: &Keys) -> Result<Self, RestoreError> {
        let no_data = || RestoreError::NoData(data_dir.to_owned());
        // Check before locking, which would create a misspelled directory.
        member_identity(data_dir)?.ok_or_else(no_data)?;
        let lock = recovery::lock(data_dir)?;
        let identity = member_identity(data_dir)?.ok_or_else(no_data)?;
        let cluster_id = identity.cluster_id();
        let source = if identity.is_recovering() {
            identity.set_aside_for_recovery(data_dir).map_err(StartError::Identity)?;
            identity.set_aside_dir()
        } else {
            data_dir.to_owned()
        };
        let data = survivor::read(&source, identity.node_id(), keys)?;
        Ok(Self { cluster_id, data, data_dir: data_dir.to_owned(), identity, _lock: lock })
    }

    /// Returns the directory that has the old data after the recovery.
    #[must_use]
    pub fn set_aside_dir(&self) -> PathBuf {
        self.identity.set_aside_dir()
    }

    /// Sets the old data aside, and writes a new cluster with the same state.
    ///
    /// # Errors
    /// [`RestoreError`] if the directory cannot be written. The recovery can then be repeated.
    pub async fn recover(&self, options: &RestoreOptions) -> Result<Restored, RestoreError> {
        let dir = &self.data_dir;
        let plan = RestorePlan::new(self.data.state.clone(), options)?;
        self.identity.set_aside_for_recovery(dir).map_err(StartError::Identity)?;
        failpoint::point("recover-set-aside");
        if dir.join(CATCH_UP_MARKER).exists() {
            fs::remove_file(dir.join(CATCH_UP_MARKER)).map_err(io_error("delete a marker file"))?;
        }
        let restored = plan.write(dir).await?;
        self.keep_owner().map_err(io_error("give the new files to the owner of the old ones"))?;
        fs::remove_file(dir.join(RECOVERY_MARKER))
            .and_then(|()| File::open(dir)?.sync_all())
            .map_err(io_error("complete the recovery"))?;
        Ok(restored)
    }

    /// Gives the files that root has created to the user as which the node runs.
    fn keep_owner(&self) -> io::Result<()> {
        let dir = &self.data_dir;
        let aside = self.set_aside_dir();
        // A substitute for the identity belongs to root too, so the old data must tell the owner.
        let old = [
            dir.join(RECOVERY_MARKER),
            aside.join("raft"),
            aside.join("snapshot"),
            aside.join("sled"),
        ];
        let mut owners = old.iter().filter_map(|path| fs::metadata(path).ok());
        let Some(owner) = owners.find(|it| it.uid() != 0) else { return Ok(()) };
        let mut paths = vec![dir.join("node.json"), dir.join("LOCK")];
        // On a separate volume, the old files are in a new subdirectory of that volume.
        let name = aside.file_name().unwrap_or_default();
        paths.extend(["raft", "snapshot", "sled", "audit"].map(|it| dir.join(it).join(name)));
        paths.extend([aside.join("node.json"), aside.join("node.tmp"), aside]);
        for name in RESTORED_DIRS {
            paths.extend(data_dir_layout::data_files(&dir.join(name))?);
            paths.push(dir.join(name));
        }
        let is_roots = |path: &&PathBuf| path.symlink_metadata().is_ok_and(|it| it.uid() == 0);
        if paths.first().is_some_and(|identity| is_roots(&identity)) {
            for path in paths.iter().filter(is_roots) {
                lchown(path, Some(owner.uid()), Some(owner.gid()))?;
            }
        }
        Ok(())
    }
}
