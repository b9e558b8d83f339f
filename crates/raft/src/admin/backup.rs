//! Creates backups and serves them for download. A backup is a snapshot that includes every write
//! acknowledged before it was requested. [`crate::admin::restore`] restores one.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::file_io::{create_subdir, read_range, slow_delete};
use quorate_core::store::snapshot::{self, SnapshotFileInfo};

use crate::host::Host;
use crate::snapshot::SnapshotDir;
use crate::types::LogId;

/// Maximum number of retained backups. A new backup evicts the oldest.
pub(super) const MAX_BACKUPS: usize = 2;
const SUFFIX: &str = "snap";
/// Maximum size of one downloaded chunk.
pub const MAX_CHUNK_BYTES: usize = 8 << 20;

/// A backup that is ready for download.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// The name for downloading it. Valid until the node stops or two newer backups are started.
    pub name: String,
    /// The size of the backup file.
    pub size_bytes: u64,
    /// The index of the last log entry included.
    pub index: u64,
}

/// A verified backup that this process reads directly. The file stays intact while it is open,
/// even after newer snapshots have replaced it.
#[derive(Debug)]
pub struct OpenBackup {
    /// The backup file.
    pub file: File,
    /// The file's header and size.
    pub info: SnapshotFileInfo,
    /// The hash of the state in the file.
    pub state_hash: [u8; 16],
}

/// A failure to create or read a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The linearizable read that precedes the backup failed.
    #[error(transparent)]
    Read(#[from] crate::error::ReadError),
    /// The backup file cannot be written or read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// No backup has this name.
    #[error("backup {0} not found or expired: start a new backup")]
    NotFound(String),
}

/// Discards the backups that an earlier process retained.
pub(crate) fn discard_leftovers(dir: &Path) -> io::Result<()> {
    slow_delete::discard(dir)
}

/// Returns whether two paths are links to one file.
fn is_same_file(one: &Path, other: &Path) -> bool {
    let identity = |path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    identity(one).is_some_and(|found| identity(other) == Some(found))
}

/// Copies a file atomically.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let temp_path = to.with_extension("tmp");
    let copied = slow_delete::open(from)
        .and_then(|mut from| io::copy(&mut from, &mut File::create(&temp_path)?))
        .and_then(|_| fs::rename(&temp_path, to));
    copied.inspect_err(|_| {
        // Ignore a failure: the next start deletes the whole backup directory.
        drop(slow_delete::discard(&temp_path));
    })
}

/// The directory of backups that await download.
pub(crate) struct BackupDir {
    path: PathBuf,
    snapshots: Arc<SnapshotDir>,
}

impl BackupDir {
    pub(crate) const fn new(path: PathBuf, snapshots: Arc<SnapshotDir>) -> Self {
        Self { path, snapshots }
    }

    /// Retains the current snapshot as a backup.
    pub(crate) async fn add_current(self: Arc<Self>) -> Result<Backup, BackupError> {
        let result = tokio::task::spawn_blocking(move || self.link_backup()).await;
        Ok(result.map_err(io::Error::other)??)
    }

    /// Opens the snapshot at `at` and verifies its checksums. Unlike [`Self::add_current`], this
    /// retains no disk space after the file is closed.
    pub(crate) async fn open_snapshot(
        &self,
        host: &Host,
        at: LogId,
        state_hash: [u8; 16],
    ) -> io::Result<OpenBackup> {
        let snapshots = Arc::clone(&self.snapshots);
        let host = host.clone();
        let open = move || {
            let found = snapshots.files()?.into_iter().find(|(id, _)| *id == at);
            let (_, path) =
                found.ok_or_else(|| io::Error::other("a newer snapshot replaced the backup"))?;
            let file = slow_delete::open(&path)?;
            let throttle = |bytes| snapshots.throttle(&host, bytes);
            let info = snapshot::verify_with_keys(&path, snapshots.keys(), throttle);
            Ok(OpenBackup { file, info: info.map_err(io::Error::other)?, state_hash })
        };
        tokio::task::spawn_blocking(open).await.map_err(io::Error::other)?
    }

    /// Reads a chunk of a backup, at most [`MAX_CHUNK_BYTES`] long.
    pub(crate) async fn read(
        &self,
        name: &str,
        offset: u64,
        length: usize,
    ) -> Result<Bytes, BackupError> {
        let is_valid_name = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
        let path = self.path.join(format!("{name}.{SUFFIX}"));
        if !is_valid_name || name.is_empty() {
            return Err(BackupError::NotFound(name.to_owned()));
        }
        let length = length.min(MAX_CHUNK_BYTES);
        let read = move || read_range(&slow_delete::open(&path)?, offset, length);
        let read = tokio::task::spawn_blocking(read).await;
        match read.map_err(io::Error::other)? {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(BackupError::NotFound(name.to_owned()))
            }
            read => Ok(read?),
        }
    }

    /// Hard-links the current snapshot into the backup directory, so that it outlives newer
    /// snapshots.
    fn link_backup(&self) -> io::Result<Backup> {
        let current = self.snapshots.current();
        let current = current.ok_or_else(|| io::Error::other("this node has no snapshot"))?;
        let path = current.snapshot.path();
        let name = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default().to_owned();
        create_subdir(&self.path)?;
        let backup_path = self.path.join(format!("{name}.{SUFFIX}"));
        match fs::hard_link(path, &backup_path) {
            Err(_) if is_same_file(path, &backup_path) => {}
            // Copy the file if it cannot be linked. It may be on another file system, or it may
            // replace a damaged snapshot that an earlier backup retained under this name.
            Err(_) => copy(path, &backup_path)?,
            Ok(()) => {}
        }
        self.prune_backups(&backup_path)?;
        let index = current.meta.last_log_id.map_or(0, |id| id.index);
        Ok(Backup { name, size_bytes: current.snapshot.size_bytes(), index })
    }

    fn prune_backups(&self, newest: &Path) -> io::Result<()> {
        let mut others: Vec<PathBuf> = fs::read_dir(&self.path)?
            .filter_map(|entry| entry.ok().map(|entry| entry.path()))
            .filter(|path| path != newest && !slow_delete::is_discarded(path))
            .collect();
        // A backup's name is its term and index, so this sorts the oldest backup first.
        others.sort();
        let excess = others.len().saturating_sub(MAX_BACKUPS - 1);
        others.iter().take(excess).try_for_each(|path| slow_delete::discard(path))
    }
}
