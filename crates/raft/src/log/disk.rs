//! The file operations on which the log's durability depends, in one place so that tests can inject
//! faults.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
#[cfg(test)]
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_core::file_io;

use crate::host::Host;

/// The log's disk, with fault injection in tests.
#[derive(Debug, Clone, Default)]
pub(super) struct LogDisk {
    pub(super) host: Host,
    /// The log's directory, held open so that syncing it needs no new file descriptor.
    dir: Arc<Mutex<Option<Arc<File>>>>,
    #[cfg(test)]
    pub(super) faults: Arc<Faults>,
}

/// The faults that a test injects, and the writes that it observes.
#[cfg(test)]
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// `fdatasync` returns EIO.
    pub(super) sync: AtomicBool,
    /// Writes to segments return ENOSPC.
    pub(super) full: AtomicBool,
    /// The number of zeros that were written.
    pub(super) zeros: AtomicU64,
}

impl LogDisk {
    /// Returns a disk that does its I/O through `host`, with no injected faults.
    pub(super) fn on(host: &Host) -> Self {
        let mut disk = Self::default();
        disk.host.clone_from(host);
        disk
    }

    /// Opens the log's directory and keeps it open for `sync_dir`.
    ///
    /// # Errors
    /// Returns the file system's error.
    pub(super) fn with_open_dir(mut self, dir: &Path) -> io::Result<Self> {
        let open_dir = file_io::retry_on_fd_exhaustion(|| File::open(dir))?;
        self.dir = Arc::new(Mutex::new(Some(Arc::new(open_dir))));
        Ok(self)
    }

    fn open_dir(&self) -> Option<Arc<File>> {
        self.dir.lock().clone()
    }

    /// Uses the directory that is now at `dir`, if the open `segment` was moved into it. Blocking.
    pub(super) fn follow_segment(&self, dir: &Path, segment: &File, path: &Path) {
        // The caller checks the result with `is_dir_missing`, and retries.
        if let Ok(new_dir) = File::open(dir)
            && file_io::is_at_path(segment, path) == Some(true)
            && new_dir.sync_all().is_ok()
        {
            *self.dir.lock() = Some(Arc::new(new_dir));
        }
    }

    /// Returns whether the open `file` was deleted, moved or replaced. Blocking.
    pub(super) fn is_missing(&self, file: &File, path: &Path) -> bool {
        !self.host.is_simulated() && file_io::is_at_path(file, path) == Some(false)
    }

    /// Returns whether the log's directory, `dir`, was deleted, moved or replaced. Blocking.
    pub(super) fn is_dir_missing(&self, dir: &Path) -> bool {
        self.open_dir().is_some_and(|open_dir| self.is_missing(&open_dir, dir))
    }

    /// Writes all of `bytes` at `offset`.
    pub(super) fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        #[cfg(test)]
        if self.faults.full.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.host.write_at(file, bytes, offset)
    }

    /// Fills `range` with zeros, in one write.
    pub(super) fn write_zeros(&self, file: &File, range: Range<u64>) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        let zeros = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
        #[cfg(test)]
        self.faults.zeros.fetch_add(range.end - range.start, Ordering::SeqCst);
        self.write_at(file, &zeros, range.start)
    }

    /// Extends the empty `file` to `bytes` of zeros without writing them. Returns false if the file
    /// system cannot.
    pub(super) fn reserve(&self, file: &File, bytes: u64) -> bool {
        #[cfg(test)]
        if self.faults.full.load(Ordering::SeqCst) {
            return false;
        }
        self.host.reserve(file, bytes)
    }

    /// Makes the content of `file` durable.
    pub(super) async fn sync(&self, file: &File) -> io::Result<()> {
        self.host.sync_delay().await;
        self.sync_now(file)
    }

    /// Syncs like [`LogDisk::sync`], without the simulated delay. Used while opening the log, when
    /// nothing else runs.
    pub(super) fn sync_now(&self, file: &File) -> io::Result<()> {
        #[cfg(test)]
        if self.faults.sync.load(Ordering::SeqCst) {
            return Err(io::Error::other("injected"));
        }
        self.host.sync(file)
    }

    /// Fsyncs the log's directory, `dir`, so that created, renamed and removed files are durable.
    pub(super) async fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.host.sync_delay().await;
        match self.open_dir() {
            Some(open_dir) if !self.host.is_simulated() => open_dir.sync_all(),
            Some(_) | None => self.host.sync_dir(dir),
        }
    }
}

/// Returns whether the error is a lack of disk space or file descriptors, which may be temporary.
pub(super) fn is_resource_exhausted(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        || file_io::is_fd_exhausted(error)
}
