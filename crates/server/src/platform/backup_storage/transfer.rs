//! The file that is being stored, and the result of a listing.

use std::fs::File;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::content::Md5;
use quorate_core::file_io::read_range;
use quorate_raft::blocking::spawn_blocking;

/// Maximum number of entries in a listing.
pub(super) const MAX_LISTED_ENTRIES: usize = 200_000;

/// A local file to store. It is read by offset, so clones do not affect each other.
#[derive(Debug, Clone)]
pub(crate) struct UploadSource {
    file: Arc<File>,
    pub(super) size_bytes: u64,
}

impl UploadSource {
    pub(crate) fn new(file: File, size_bytes: u64) -> Self {
        Self { file: Arc::new(file), size_bytes }
    }

    /// Reads up to `length` bytes at `offset`. The result is shorter only at the end of the file.
    pub(super) async fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let file = Arc::clone(&self.file);
        spawn_blocking(move || read_range(&file, offset, length)).await?
    }

    pub(super) async fn md5(&self) -> io::Result<Md5> {
        let file = Arc::clone(&self.file);
        spawn_blocking(move || Md5::compute_file(&file, 0)).await?
    }
}

/// A file in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedFile {
    pub(crate) name: String,
    pub(crate) size_bytes: u64,
}

/// The direct children of a directory in the storage, in no particular order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageListing {
    pub(crate) files: Vec<ListedFile>,
    pub directories: Vec<String>,
}

impl StorageListing {
    pub(super) const fn is_over_limit(&self) -> bool {
        self.files.len() + self.directories.len() > MAX_LISTED_ENTRIES
    }
}
