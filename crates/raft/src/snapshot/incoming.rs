//! Stores a snapshot that arrives in a single streaming call.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

use quorate_core::encryption::Keys;
use quorate_core::failpoint;

use super::{OwnedPath, SnapshotDir, SnapshotFile, read_verified};
use crate::types::LogId;

/// A snapshot that is being received.
#[derive(Debug)]
pub struct IncomingSnapshot {
    file: File,
    owned: OwnedPath,
    size_bytes: u64,
    keys: Keys,
}

impl IncomingSnapshot {
    /// Creates a temporary file for the snapshot. Blocking.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn create(dir: &SnapshotDir) -> io::Result<Self> {
        let path = dir.incoming();
        let file = File::create(&path)?;
        let owned = OwnedPath { path, is_temporary: true };
        Ok(Self { file, owned, size_bytes: 0, keys: dir.keys.clone() })
    }

    /// Appends a chunk. Blocking.
    ///
    /// # Errors
    /// Fails if the write or fsync fails.
    pub fn write(mut self, chunk: &[u8]) -> io::Result<Self> {
        self.file.write_all(chunk)?;
        self.size_bytes += chunk.len() as u64;
        // Flush each chunk, so that the final fsync is short.
        self.file.sync_data()?;
        failpoint::point("install-chunk-written");
        Ok(self)
    }

    /// Returns the number of bytes received.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Syncs and verifies the file, because a snapshot that the state machine cannot install would
    /// stop the node. Blocking.
    ///
    /// # Errors
    /// Fails on an I/O error, or with `InvalidData` if the file is corrupt or not at `position`.
    pub fn finish(self, position: Option<LogId>) -> io::Result<SnapshotFile> {
        self.file.sync_all()?;
        let state = read_verified(&self.owned.path, position, &self.keys)?;
        let path = Arc::new(self.owned);
        let size_bytes = self.size_bytes;
        Ok(SnapshotFile { path, size_bytes, state: Some(state) })
    }
}
