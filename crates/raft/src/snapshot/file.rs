//! The files of one snapshot, and their concatenation, which a transfer sends.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use quorate_core::file_io::{at_path, read_into, slow_delete};
use quorate_core::store::State;
use quorate_core::store::snapshot::{FileExtent, SnapshotFileError, stored_extents};

/// One snapshot with its history parts. A received one that was never installed is deleted when
/// dropped.
#[derive(Debug, Clone)]
pub struct SnapshotFile(Arc<SnapshotContent>);

#[derive(Debug)]
struct SnapshotContent {
    path: PathBuf,
    extents: Vec<FileExtent>,
    /// The state in a received file, loaded during verification. Such a file has a temporary name.
    received: Option<State>,
    is_damaged: AtomicBool,
}

impl Drop for SnapshotContent {
    fn drop(&mut self) {
        if self.received.is_some() {
            // Ignore a failure: the next start deletes leftover temporary files.
            drop(slow_delete::discard(&self.path));
        }
    }
}

impl SnapshotFile {
    fn new(path: PathBuf, extents: Vec<FileExtent>, received: Option<State>) -> Self {
        let is_damaged = AtomicBool::new(false);
        Self(Arc::new(SnapshotContent { path, extents, received, is_damaged }))
    }

    /// Reads the headers of the snapshot at `path`. Blocking.
    pub(super) fn stored(path: &Path) -> Result<Self, SnapshotFileError> {
        Ok(Self::new(path.to_owned(), stored_extents(path)?, None))
    }

    pub(super) fn received(path: PathBuf, bytes: u64, state: State) -> Self {
        Self::new(path.clone(), vec![FileExtent { path, offset: 0, bytes }], Some(state))
    }

    /// Records that this snapshot has failed its verification.
    pub(super) fn mark_damaged(&self) {
        self.0.is_damaged.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.0.is_damaged.load(Ordering::Relaxed)
    }

    /// Returns the path of the snapshot's own file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns the snapshot's size, including its parts.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.0.extents.iter().map(|extent| extent.bytes).fold(0, u64::saturating_add)
    }

    pub(super) fn state(&self) -> Option<&State> {
        self.0.received.as_ref()
    }

    /// Returns whether both values stand for the same build or installation.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns whether the snapshot's file or one of its parts has been deleted or moved. Blocking.
    pub(crate) fn lacks_file(&self) -> bool {
        self.0.extents.iter().any(|extent| matches!(extent.path.try_exists(), Ok(false)))
    }

    /// Opens all files. They stay intact until the result is dropped, even if they are discarded.
    /// Blocking.
    pub(crate) fn open(&self) -> io::Result<OpenSnapshot> {
        let open = |extent: &FileExtent| {
            let file = slow_delete::open(&extent.path).map_err(at_path(&extent.path))?;
            Ok((file, extent.clone()))
        };
        self.0.extents.iter().map(open).collect::<io::Result<_>>().map(OpenSnapshot)
    }
}

/// The open files of a snapshot, read as one self-contained file.
#[derive(Debug)]
pub(crate) struct OpenSnapshot(Vec<(File, FileExtent)>);

impl OpenSnapshot {
    /// Reads `length` bytes at `offset`. Returns fewer at the end of the snapshot, and at the end of a
    /// truncated file. Blocking.
    pub(crate) fn read(&self, mut offset: u64, length: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; length];
        let mut filled = 0;
        for (file, extent) in &self.0 {
            let available = extent.bytes.saturating_sub(offset);
            let wanted = usize::try_from(available).unwrap_or(usize::MAX).min(length - filled);
            let buffer = bytes.get_mut(filled..filled + wanted).unwrap_or_default();
            let read = read_into(file, buffer, extent.offset.saturating_add(offset))?;
            filled += read;
            if read < wanted {
                break;
            }
            offset = offset.saturating_sub(extent.bytes);
        }
        bytes.truncate(filled);
        Ok(bytes.into())
    }
}
