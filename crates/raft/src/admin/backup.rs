//! Creates backups and serves them for download. A backup is one file with a whole state, including
//! every write acknowledged before it was requested. [`crate::admin::restore`] restores one.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::file_io::{create_subdir, read_range, slow_delete};
use quorate_core::store::Store;
use quorate_core::store::snapshot::{self, SnapshotFileInfo};
use tokio::sync::Mutex;

use crate::blocking::spawn_blocking;
use crate::host::Host;
use crate::node::base_parts::NodeContext;
use crate::snapshot::SnapshotDir;

/// Maximum number of retained backups. A new backup evicts the oldest.
pub(super) const MAX_BACKUPS: usize = 2;
const SUFFIX: &str = "snap";
/// The name of a backup that is being written.
const TEMP_NAME: &str = "backup.tmp";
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

/// A verified backup that this process reads directly. Its disk space is freed once the file is closed.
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

pub(super) fn nothing_applied() -> io::Error {
    io::Error::other("cannot take a backup: no log entry has been applied yet")
}

/// The directory of backups that await download.
pub(crate) struct BackupDir {
    path: PathBuf,
    host: Host,
    store: Arc<Store>,
    snapshots: Arc<SnapshotDir>,
    /// Locked while a backup is written, which continues if its request is canceled.
    writing: Arc<Mutex<()>>,
}

impl BackupDir {
    pub(crate) fn new(context: &NodeContext, path: PathBuf) -> Self {
        Self {
            path,
            host: context.tasks.host().clone(),
            store: Arc::clone(&context.replica.store),
            snapshots: Arc::clone(&context.replica.snapshots),
            writing: Arc::default(),
        }
    }

    /// Writes a backup of the applied state, and retains it for download.
    pub(crate) async fn add(self: Arc<Self>) -> io::Result<Backup> {
        self.one_at_a_time(Self::write_retained).await
    }

    /// Writes, verifies and opens a backup of the applied state, without retaining it.
    pub(crate) async fn open(self: Arc<Self>) -> io::Result<OpenBackup> {
        self.one_at_a_time(Self::write_opened).await
    }

    async fn one_at_a_time<T: Send + 'static>(
        self: Arc<Self>,
        write: fn(&Self) -> io::Result<T>,
    ) -> io::Result<T> {
        // Wait here, so that a canceled request leaves the queue and occupies no thread.
        let writing = Arc::clone(&self.writing).lock_owned().await;
        let work = move || {
            let _writing = writing;
            create_subdir(&self.path)?;
            write(&self)
        };
        spawn_blocking(work).await?
    }

    fn write_retained(&self) -> io::Result<Backup> {
        let state = self.store.snapshot();
        let Some((term, index)) = state.header().applied else { return Err(nothing_applied()) };
        let name = format!("{term:020}-{index:020}");
        let path = self.path.join(format!("{name}.{SUFFIX}"));
        // Keep an intact backup of this state. It may be in a download, and a second file would be
        // encrypted differently.
        if self.verify(&path).is_err() {
            let temp_path = self.path.join(TEMP_NAME);
            self.snapshots.write_backup(&self.host, state, &temp_path)?;
            // Ignore a failure to delete the file: the next backup overwrites it.
            fs::rename(&temp_path, &path)
                .inspect_err(|_| drop(slow_delete::discard(&temp_path)))?;
        }
        self.prune_backups(&path)?;
        Ok(Backup { name, size_bytes: fs::metadata(&path)?.len(), index })
    }

    fn write_opened(&self) -> io::Result<OpenBackup> {
        let state = self.store.snapshot();
        state.header().applied.ok_or_else(nothing_applied)?;
        let state_hash = state.hash();
        let path = self.path.join(TEMP_NAME);
        self.snapshots.write_backup(&self.host, state, &path)?;
        let opened = self
            .verify(&path)
            .and_then(|info| Ok(OpenBackup { file: slow_delete::open(&path)?, info, state_hash }));
        slow_delete::discard(&path).and(opened)
    }

    fn verify(&self, path: &Path) -> io::Result<SnapshotFileInfo> {
        let throttle = |bytes| self.snapshots.throttle(&self.host, bytes);
        snapshot::verify_with_keys(path, self.snapshots.keys(), throttle).map_err(io::Error::other)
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
        let read = spawn_blocking(read).await;
        match read.map_err(io::Error::other)? {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(BackupError::NotFound(name.to_owned()))
            }
            read => Ok(read?),
        }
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
