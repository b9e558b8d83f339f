//! Builds, loads and verifies this node's snapshots.
//!
//! A file gets its final name only when it is complete. `quorate_core::store::snapshot` defines the
//! format and its checksums.

mod cleanup;
pub(crate) mod failure;
pub(crate) mod file;
mod incoming;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::encryption::Keys;
use quorate_core::failpoint;
use quorate_core::file_io::{at_path, create_subdir};
use quorate_core::store::State;
use quorate_core::store::snapshot::{self, SnapshotFileError, SnapshotTarget};
use quorate_core::time::LogTime;

use self::failure::{describe_unreadable, log_verification_error};
pub use self::file::SnapshotFile;
use crate::host::Host;
use crate::membership::format;
use crate::types::{LogId, SnapshotMeta, TypeConfig, log_id, term_of};

/// An openraft snapshot whose data is a [`SnapshotFile`].
pub type RaftSnapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

const SUFFIX: &str = "snap";
/// The file name of a partially received snapshot.
const PARTIAL: &str = "incoming.part";
/// Rate limit for writing and verifying snapshots, so that the log's fsyncs are not delayed.
const BYTES_PER_SECOND: u64 = 50 << 20;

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
    /// Locked during a build, which continues if the request that started it is canceled.
    building: Mutex<()>,
    /// Locked while files get their final names or are pruned. A new part would otherwise be deleted
    /// before the snapshot that lists it has its name.
    naming: Mutex<()>,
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
            building: Mutex::default(),
            naming: Mutex::default(),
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
            if let Some(id) = path.file_name().and_then(|name| parse_name(name.to_str()?)) {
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

    /// Makes the newest snapshot file up to `applied` the current snapshot. Reads only its headers,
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
            match snapshot::read_header(&path).and_then(|it| Ok((it, SnapshotFile::stored(&path)?)))
            {
                Ok((header, file)) => {
                    let last_membership = format::decode_stored(&header.membership)?;
                    self.set_newest(SnapshotMeta { last_log_id: Some(id), last_membership }, file);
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
        let is_replaced = self.current().is_some_and(|it| !it.snapshot.is_same(&snapshot));
        if self.stopping.load(Ordering::Relaxed) || is_replaced {
            return true;
        }
        *verified = None;
        snapshot.mark_damaged();
        drop(verified);
        log_verification_error(&id, snapshot.path(), &error);
        false
    }

    /// Returns the log ID of the newest verified snapshot, up to which the log may be purged.
    pub(crate) fn verified(&self) -> Option<LogId> {
        *self.verified.lock()
    }

    /// Returns the consecutive failed builds.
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

    fn set_newest(&self, meta: SnapshotMeta, file: SnapshotFile) {
        let mut newest = self.newest.lock();
        // A build that finishes after a newer snapshot was installed must not replace it.
        let is_newer = newest
            .as_ref()
            .is_none_or(|(current_meta, _)| current_meta.last_log_id <= meta.last_log_id);
        if is_newer {
            *newest = Some((meta, file));
            *self.failures.lock() = BuildFailures::default();
        }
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

    /// Returns the log ID of the current snapshot.
    pub(crate) fn current_id(&self) -> Option<LogId> {
        self.newest.lock().as_ref()?.0.last_log_id
    }

    /// Writes a point-in-time state and makes it the current snapshot. `now` is the cluster's date.
    /// Blocking and rate-limited.
    ///
    /// # Errors
    /// Fails if a file cannot be written. The partial files are discarded.
    pub(crate) fn build(
        &self,
        host: &Host,
        state: State,
        meta: SnapshotMeta,
        now: LogTime,
    ) -> io::Result<RaftSnapshot> {
        let Some(id) = meta.last_log_id else {
            return Err(io::Error::other(
                "cannot take a snapshot: no log entry has been applied yet",
            ));
        };
        let _one_at_a_time = self.building.lock();
        let path = self.dir.join(file_name(&id));
        let previous = self.current();
        let target = self.target(&path, previous.as_ref());
        let built = self.recreate_dir(host).and_then(|()| {
            let pending = snapshot::prepare(state, target, now, |it| self.throttle(host, it))?;
            failpoint::point("snapshot-written");
            self.make_current(&meta, id, || pending.commit())
        });
        let file = built.map_err(into_io).inspect_err(|error| {
            let mut failures = self.failures.lock();
            failures.count = failures.count.saturating_add(1);
            failures.last_error = error.to_string();
        })?;
        failpoint::point("snapshot-pruned");
        Ok(RaftSnapshot { meta, snapshot: file })
    }

    /// Writes a state to one self-contained file at `path`. Blocking and rate-limited.
    pub(crate) fn write_backup(&self, host: &Host, state: State, path: &Path) -> io::Result<()> {
        let previous = self.current();
        let target = self.target(path, previous.as_ref());
        let written = snapshot::write_complete(state, target, |it| self.throttle(host, it));
        written.map(drop).map_err(into_io)
    }

    fn target<'a>(
        &'a self,
        path: &'a Path,
        previous: Option<&'a RaftSnapshot>,
    ) -> SnapshotTarget<'a> {
        let cluster_id = self.cluster_id.get().copied().unwrap_or_default();
        // Verification can find more than the checksum with which a build checks a part.
        let previous = previous.filter(|it| !it.snapshot.is_damaged()).map(|it| it.snapshot.path());
        SnapshotTarget { path, cluster_id, keys: &self.keys, previous }
    }

    /// Calls `rename`, which durably names the verified snapshot at `id`. Then makes that snapshot the
    /// current one, and discards the files that it has made unnecessary.
    fn make_current(
        &self,
        meta: &SnapshotMeta,
        id: LogId,
        rename: impl FnOnce() -> Result<(), SnapshotFileError>,
    ) -> Result<SnapshotFile, SnapshotFileError> {
        let naming = self.naming.lock();
        // Ignore a failure to delete the part of a failed snapshot: the next pruning retries it.
        rename().inspect_err(|_| drop(self.discard_unlisted_parts(&naming)))?;
        let file = SnapshotFile::stored(&self.dir.join(file_name(&id)))?;
        self.set_newest(meta.clone(), file.clone());
        self.mark_verified(id);
        self.prune(&naming);
        Ok(file)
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
}

fn into_io(error: SnapshotFileError) -> io::Error {
    match error {
        SnapshotFileError::Io { source, .. } => source,
        SnapshotFileError::Corrupt { .. }
        | SnapshotFileError::MissingPart { .. }
        | SnapshotFileError::Encryption(_)
        | SnapshotFileError::NewerFormat { .. }
        | SnapshotFileError::NewerRow { .. } => invalid(error),
    }
}

pub(crate) fn file_name(id: &LogId) -> String {
    format!("{:020}-{:020}.{SUFFIX}", term_of(id), id.index)
}

fn parse_name(name: &str) -> Option<LogId> {
    let (term, index) = name.strip_suffix(SUFFIX)?.strip_suffix('.')?.split_once('-')?;
    Some(log_id(term.parse().ok()?, index.parse().ok()?))
}

/// Returns whether a file in `snapshot/` is a snapshot or a part. An operator's files are neither.
pub(crate) fn is_stored_name(name: &str) -> bool {
    parse_name(name).is_some() || snapshot::is_part_name(name.as_ref())
}

/// Returns whether a file in a data directory exists only while the node is writing it.
pub(crate) fn is_temporary_name(name: &str) -> bool {
    name.ends_with(".tmp") || name.ends_with(".history")
}

#[cfg(test)]
mod tests;
