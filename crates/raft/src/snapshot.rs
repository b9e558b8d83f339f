//! Builds, receives, verifies and prunes this node's snapshot files. The newest two are retained.
//!
//! A file gets its final name only when it is complete. `quorate_core::store::snapshot` defines the
//! format and its checksums.

pub(crate) mod failure;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::encryption::Keys;
use quorate_core::failpoint;
use quorate_core::file_io::slow_delete::{discard, is_discarded};
use quorate_core::file_io::{at_path, create_subdir};
use quorate_core::store::State;
use quorate_core::store::snapshot::{self, PreviousSnapshot, SnapshotFileError};

use self::failure::{describe_unreadable, log_verification_error};
use crate::host::Host;
use crate::membership::format;
use crate::types::{LogId, SnapshotMeta, TypeConfig, log_id, term_of};

/// An openraft snapshot whose data is a [`SnapshotFile`].
pub type RaftSnapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// Number of snapshots retained.
const RETAINED_SNAPSHOTS: usize = 2;
const SUFFIX: &str = "snap";
/// The file name of a partially received snapshot.
const PARTIAL: &str = "incoming.part";
/// Rate limit for writing and verifying snapshots, so that the log's fsyncs are not delayed.
const BYTES_PER_SECOND: u64 = 50 << 20;

/// One snapshot file; a received one that was never installed is deleted when dropped.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    path: Arc<OwnedPath>,
    size_bytes: u64,
    /// The state in a received file, loaded during verification.
    state: Option<State>,
}

#[derive(Debug)]
struct OwnedPath {
    path: PathBuf,
    is_temporary: bool,
}

impl Drop for OwnedPath {
    fn drop(&mut self) {
        if self.is_temporary {
            // Ignore a failure: the next start deletes leftover temporary files.
            drop(discard(&self.path));
        }
    }
}

impl SnapshotFile {
    /// Returns the file's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path.path
    }

    /// Returns the file's size.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        self.size_bytes
    }
}

/// The count and last error of the snapshot builds that failed since a snapshot was last built or
/// installed.
#[derive(Debug, Clone, Default)]
pub(crate) struct BuildFailures {
    pub(crate) count: u32,
    pub(crate) last_error: String,
}

/// The result of [`SnapshotDir::load_newest`].
#[derive(Debug)]
pub(crate) struct LoadedSnapshot {
    /// The snapshot's state, or the empty state if no snapshot is valid.
    pub(crate) state: State,
    /// The name and error of a newer snapshot that could not be read, and may be intact.
    pub(crate) unreadable: Option<String>,
}

/// The snapshots of one node.
#[derive(Debug)]
pub struct SnapshotDir {
    dir: PathBuf,
    cluster_id: Arc<std::sync::OnceLock<u64>>,
    keys: Keys,
    newest: Mutex<Option<(SnapshotMeta, SnapshotFile)>>,
    /// The log ID of the newest snapshot that this process has fully read or written. `None` once
    /// that file has failed a later verification.
    verified: Mutex<Option<LogId>>,
    failures: Mutex<BuildFailures>,
    /// The file of the last successful build. Locked during a build, which continues if the request
    /// that started it is canceled.
    last_built: Mutex<Option<PreviousSnapshot>>,
    incoming: AtomicU64,
    /// Set to abort a build in progress.
    stopping: AtomicBool,
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl SnapshotDir {
    /// Opens the directory and discards incomplete files. Blocking.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn open(dir: &Path, cluster_id: Arc<std::sync::OnceLock<u64>>) -> io::Result<Self> {
        let snapshots = Self::open_read_only(dir, cluster_id);
        snapshots.discard_incomplete()?;
        Ok(snapshots)
    }

    /// Creates the directory if necessary, and discards incomplete files. Blocking.
    pub(crate) fn discard_incomplete(&self) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let path = entry.path();
            let should_keep = path.extension().is_some_and(|suffix| suffix == SUFFIX)
                || path.file_name().is_some_and(|name| name == PARTIAL)
                || is_discarded(&path);
            // Leave directories alone: a separate file system has `lost+found` here.
            if !should_keep && !entry.file_type()?.is_dir() {
                discard(&path)?;
            }
        }
        Ok(())
    }

    /// Opens the directory for reading, without modifying it.
    pub(crate) fn open_read_only(dir: &Path, cluster_id: Arc<std::sync::OnceLock<u64>>) -> Self {
        let dir = dir.to_owned();
        Self {
            dir,
            cluster_id,
            keys: Keys::default(),
            newest: Mutex::default(),
            verified: Mutex::default(),
            failures: Mutex::default(),
            last_built: Mutex::default(),
            incoming: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
        }
    }

    /// Sets the keys with which snapshots are written and read.
    pub(crate) fn with_keys(self, keys: Keys) -> Self {
        Self { keys, ..self }
    }

    pub(crate) const fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Returns the snapshot files with their log IDs, newest first. A missing directory has none.
    pub(crate) fn files(&self) -> io::Result<Vec<(LogId, PathBuf)>> {
        let mut files = Vec::new();
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
            entries => entries.map_err(at_path(&self.dir))?,
        };
        for entry in entries {
            let path = entry.map_err(at_path(&self.dir))?.path();
            if path.extension().is_some_and(|suffix| suffix == SUFFIX)
                && let Some(id) = path.file_stem().and_then(|stem| parse_name(stem.to_str()?))
            {
                files.push((id, path));
            }
        }
        files.sort_by_key(|(id, _)| std::cmp::Reverse(id.index));
        Ok(files)
    }

    /// Returns the log ID in the newest file's name, without reading the file.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn newest_position(&self) -> io::Result<Option<LogId>> {
        Ok(self.files()?.first().map(|(id, _)| *id))
    }

    /// Returns the feature level in the newest snapshot, or 0 if there is no snapshot or it records
    /// none.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub(crate) fn newest_level(&self) -> io::Result<u32> {
        let newest = self.files()?.into_iter().next();
        let header = newest.and_then(|(_, path)| snapshot::read_header(&path).ok());
        Ok(header.map_or(0, |header| header.feature_level))
    }

    /// Loads the newest valid snapshot. Corrupt and unreadable files are logged and left in place.
    /// Blocking.
    ///
    /// # Errors
    /// Fails if the directory cannot be read, or a snapshot cannot be decrypted.
    pub(crate) fn load_newest(&self) -> Result<LoadedSnapshot, SnapshotFileError> {
        let files = self.files().map_err(|source| SnapshotFileError::Io {
            path: self.dir.clone(),
            op: "list",
            source,
        })?;
        let mut unreadable = None;
        for (id, path) in files {
            match snapshot::read_with_keys(&path, &self.keys) {
                Ok((state, _)) => {
                    *self.verified.lock() = Some(id);
                    return Ok(LoadedSnapshot { state, unreadable });
                }
                Err(error @ SnapshotFileError::Encryption(_)) => return Err(error),
                Err(error) => {
                    log_verification_error(&id, &path, &error);
                    unreadable = unreadable.or_else(|| describe_unreadable(&error));
                }
            }
        }
        Ok(LoadedSnapshot { state: State::default(), unreadable })
    }

    /// Makes the newest snapshot file up to `applied` the current snapshot. Reads only its header,
    /// to keep startup fast. [`Self::verify_newest`] reads the rest. Blocking.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn adopt_newest(&self, purged: Option<LogId>, applied: Option<LogId>) -> io::Result<()> {
        for (id, path) in self.files()? {
            if Some(id) < purged {
                // The log was purged past this snapshot, so it is useless. Raft builds a new one.
                return Ok(());
            }
            if Some(id) > applied {
                // The state would have come from this file if `load_newest` could read it.
                continue;
            }
            match snapshot::read_header(&path) {
                Ok(header) => {
                    let last_membership = format::decode_stored(&header.membership)?;
                    let meta = SnapshotMeta { last_log_id: Some(id), last_membership };
                    self.set_newest(meta, &path)?;
                    return Ok(());
                }
                Err(error) => log_verification_error(&id, &path, &error),
            }
        }
        Ok(())
    }

    /// Verifies the whole current snapshot. Returns false if it is corrupt or missing and must be
    /// replaced. It then no longer counts as verified. Blocking and rate-limited.
    pub(crate) fn verify_newest(&self, host: &Host) -> bool {
        let Some(RaftSnapshot { meta, snapshot }) = self.current() else { return true };
        let Some(id) = meta.last_log_id else { return true };
        let throttle = |bytes| self.throttle(host, bytes);
        let Err(error) = snapshot::verify_with_keys(snapshot.path(), &self.keys, throttle) else {
            self.mark_verified(id);
            return true;
        };
        let mut verified = self.verified.lock();
        // Do not report corruption if the node is stopping, or a newer snapshot has replaced this
        // one.
        if self.stopping.load(Ordering::Relaxed) || *verified > Some(id) {
            return true;
        }
        *verified = None;
        drop(verified);
        log_verification_error(&id, snapshot.path(), &error);
        false
    }

    /// Returns the log ID of the newest verified snapshot, up to which the log may be purged.
    pub(crate) fn verified(&self) -> Option<LogId> {
        *self.verified.lock()
    }

    /// Returns the consecutive failed builds, including those for backups.
    pub(crate) fn failures(&self) -> BuildFailures {
        self.failures.lock().clone()
    }

    fn mark_verified(&self, id: LogId) {
        let mut verified = self.verified.lock();
        *verified = verified.max(Some(id));
    }

    /// Sleeps to enforce the rate limit for `bytes`. Fails if the node is stopping, which aborts
    /// the work.
    pub(crate) fn throttle(&self, host: &Host, bytes: usize) -> io::Result<()> {
        let nanos = bytes as u64 * 1_000_000_000 / BYTES_PER_SECOND;
        host.pause(Duration::from_nanos(nanos));
        if self.stopping.load(Ordering::Relaxed) {
            return Err(io::Error::other("the node is stopping"));
        }
        Ok(())
    }

    fn set_newest(&self, meta: SnapshotMeta, path: &Path) -> io::Result<SnapshotFile> {
        let size_bytes = fs::metadata(path)?.len();
        let owned = OwnedPath { path: path.to_owned(), is_temporary: false };
        let file = SnapshotFile { path: Arc::new(owned), size_bytes, state: None };
        let mut newest = self.newest.lock();
        // A build that finishes after a newer snapshot was installed must not replace it.
        let is_newer = newest
            .as_ref()
            .is_none_or(|(current_meta, _)| current_meta.last_log_id <= meta.last_log_id);
        if is_newer {
            *newest = Some((meta, file.clone()));
            *self.failures.lock() = BuildFailures::default();
        }
        Ok(file)
    }

    /// Makes any build in progress fail.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// Returns the current snapshot.
    #[must_use]
    pub fn current(&self) -> Option<RaftSnapshot> {
        let newest = self.newest.lock();
        newest
            .as_ref()
            .map(|(meta, file)| RaftSnapshot { meta: meta.clone(), snapshot: file.clone() })
    }

    /// Writes a point-in-time state to a file and makes it the current snapshot. Blocking and
    /// rate-limited.
    ///
    /// # Errors
    /// Fails if the file cannot be written. The partial file is discarded.
    pub(crate) fn build(
        &self,
        host: &Host,
        state: State,
        meta: SnapshotMeta,
    ) -> io::Result<RaftSnapshot> {
        let Some(id) = &meta.last_log_id else {
            return Err(io::Error::other(
                "cannot take a snapshot: no log entry has been applied yet",
            ));
        };
        let mut last_built = self.last_built.lock();
        let path = self.dir.join(file_name(id));
        let temp_path = path.with_extension("tmp");
        let cluster = self.cluster_id.get().copied().unwrap_or_default();
        let throttle = |bytes| self.throttle(host, bytes);
        let previous = last_built.as_ref();
        let written = self.recreate_dir(host).and_then(|()| {
            snapshot::write_reusing(state, cluster, &temp_path, &self.keys, previous, throttle)
        });
        let written = written.and_then(|(_, blocks)| {
            failpoint::point("snapshot-written");
            snapshot::finish_rename(&temp_path, &path)?;
            *last_built = Some(PreviousSnapshot { path: path.clone(), blocks });
            Ok(())
        });
        if let Err(error) = written {
            drop(discard(&temp_path));
            let error = into_io(error);
            let mut failures = self.failures.lock();
            failures.count = failures.count.saturating_add(1);
            failures.last_error = error.to_string();
            return Err(error);
        }
        let file = self.set_newest(meta.clone(), &path)?;
        self.mark_verified(*id);
        self.prune();
        failpoint::point("snapshot-pruned");
        Ok(RaftSnapshot { meta, snapshot: file })
    }

    /// Creates the directory again if it has been deleted. Blocking.
    fn recreate_dir(&self, host: &Host) -> Result<(), SnapshotFileError> {
        let Some(parent) = self.dir.parent().filter(|_| !self.dir.exists()) else { return Ok(()) };
        let created = create_subdir(&self.dir).and_then(|()| host.sync_dir(parent));
        created.map_err(|error| SnapshotFileError::Io {
            path: self.dir.clone(),
            op: "create",
            source: at_path(&self.dir)(error),
        })
    }

    /// Verifies a received file, gives it its final name, and returns its state. Blocking.
    ///
    /// # Errors
    /// `InvalidData` if a checksum is wrong, or the last log ID differs from the leader's.
    pub fn install(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<State> {
        let state = match &file.state {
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
            snapshot::finish_rename(file.path(), &path).map_err(into_io)?;
            self.set_newest(meta.clone(), &path)?;
            self.mark_verified(*id);
            self.prune();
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
        let path = Arc::new(OwnedPath { path, is_temporary: true });
        Ok(SnapshotFile { path, size_bytes, state: Some(state) })
    }

    /// Returns a new temporary path for a received file.
    fn incoming(&self) -> PathBuf {
        let number = self.incoming.fetch_add(1, Ordering::Relaxed);
        self.dir.join(format!("incoming-{number}.tmp"))
    }

    /// Discards all but the newest `RETAINED_SNAPSHOTS` snapshots. The next call retries failures.
    fn prune(&self) {
        let old = self.files().map(|files| files.into_iter().skip(RETAINED_SNAPSHOTS));
        let removed = old.and_then(|mut old| old.try_for_each(|(_, path)| discard(&path)));
        if let Err(error) = removed {
            tracing::warn!(%error, "failed to delete old snapshots");
        }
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

fn into_io(error: SnapshotFileError) -> io::Error {
    match error {
        SnapshotFileError::Io { source, .. } => source,
        SnapshotFileError::Corrupt { .. }
        | SnapshotFileError::Encryption(_)
        | SnapshotFileError::NewerFormat { .. }
        | SnapshotFileError::NewerRow { .. } => invalid(error),
    }
}

pub(crate) fn file_name(id: &LogId) -> String {
    format!("{:020}-{:020}.{SUFFIX}", term_of(id), id.index)
}

fn parse_name(stem: &str) -> Option<LogId> {
    let (term, index) = stem.split_once('-')?;
    Some(log_id(term.parse().ok()?, index.parse().ok()?))
}

#[cfg(test)]
mod tests;
