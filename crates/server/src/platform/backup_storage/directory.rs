//! Backups in a directory, which is usually a network mount.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::failpoint;
use quorate_core::file_io::read_range;

use super::error::StorageFailure;
use super::name::PARTIAL_SUFFIX;
use super::transfer::{ListedFile, MAX_LISTED_ENTRIES, StorageListing, UploadSource};
use crate::platform::blocking::FileThreads;
use crate::platform::os::bypass_page_cache;

/// Bytes written between two syncs. One large sync would stall the Raft log on a shared disk.
const CHUNK_BYTES: usize = 4 << 20;
static THREADS: FileThreads = FileThreads::new(8);

/// A directory that holds backups.
pub(super) struct DirectoryStorage {
    root: PathBuf,
    stall_timeout: Duration,
}

impl DirectoryStorage {
    pub(super) const fn new(root: PathBuf, stall_timeout: Duration) -> Self {
        Self { root, stall_timeout }
    }

    pub(super) async fn list(&self, key: &str) -> Result<StorageListing, StorageFailure> {
        let root = self.root.clone();
        let path = self.root.join(key);
        let listed = self.call(move || match list(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(root.is_dir().then(StorageListing::default))
            }
            listed => listed.map(Some),
        });
        match listed.await? {
            // Never create the root. If its volume is not mounted, the backups would end up on the
            // disk whose loss they are meant to survive.
            None => Err(StorageFailure::NoDirectory),
            Some(listing) if listing.is_over_limit() => {
                Err(StorageFailure::TooManyEntries(MAX_LISTED_ENTRIES))
            }
            Some(listing) => Ok(listing),
        }
    }

    /// Writes `source` under a temporary name, verifies the copy and renames it to `key`.
    pub(super) async fn store(
        &self,
        key: &str,
        source: &UploadSource,
    ) -> Result<(), StorageFailure> {
        let partial_key = format!("{key}{PARTIAL_SUFFIX}");
        let partial = self.root.join(&partial_key);
        let path = self.root.join(key);
        if let Err(failure) = self.write_verified(partial.clone(), source).await {
            if !matches!(failure, StorageFailure::Stalled(_)) {
                // Ignore a failure: retention deletes partial files after the next backup.
                drop(self.delete(&partial_key).await);
            }
            return Err(failure);
        }
        self.call(move || fs::rename(partial, &path).and_then(|()| sync_parent(&path))).await
    }

    async fn write_verified(
        &self,
        path: PathBuf,
        source: &UploadSource,
    ) -> Result<(), StorageFailure> {
        let file = Arc::new(self.call(move || create(&path)).await?);
        for offset in (0..source.size_bytes).step_by(CHUNK_BYTES) {
            let file = Arc::clone(&file);
            let chunk = source.read(offset, CHUNK_BYTES).await?;
            let write_and_read_back = move || {
                file.write_all_at(&chunk, offset)?;
                failpoint::point("backup-chunk-written");
                file.sync_data()?;
                // Drop the cached pages, so that the comparison reads from the storage. This is
                // only advice, so ignore a failure.
                drop(bypass_page_cache(&file));
                Ok(read_range(&file, offset, CHUNK_BYTES)? == chunk)
            };
            if !self.call(write_and_read_back).await? {
                return Err(StorageFailure::Mismatch);
            }
        }
        let size = self.call(move || Ok(file.metadata()?.len())).await?;
        if size == source.size_bytes { Ok(()) } else { Err(StorageFailure::Mismatch) }
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), StorageFailure> {
        let path = self.root.join(key);
        let delete = move || match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            deleted => deleted,
        };
        self.call(delete).await
    }

    /// Runs a blocking call on a new thread, and waits for it until the timeout.
    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, StorageFailure> {
        let result = tokio::time::timeout(self.stall_timeout, THREADS.run(work)).await;
        Ok(result.map_err(|_| StorageFailure::Stalled(self.stall_timeout))???)
    }
}

fn list(path: &Path) -> io::Result<StorageListing> {
    let mut listing = StorageListing::default();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // A name that is not UTF-8 is not the name of a backup.
        let Ok(name) = entry.file_name().into_string() else { continue };
        match fs::metadata(entry.path()) {
            Ok(found) if found.is_dir() => listing.directories.push(name),
            Ok(found) => listing.files.push(ListedFile { name, size_bytes: found.len() }),
            // Retention has just deleted the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        if listing.is_over_limit() {
            break;
        }
    }
    Ok(listing)
}

/// Creates a private file, and its directory if necessary.
fn create(path: &Path) -> io::Result<File> {
    let directory = path.parent().unwrap_or(path);
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => created.and_then(|()| sync_parent(directory))?,
    }
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match File::open(path.parent().unwrap_or(path))?.sync_all() {
        // SMB and some FUSE file systems cannot sync a directory.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::sync::mpsc;

    use super::*;

    fn storage(root: &Path) -> DirectoryStorage {
        DirectoryStorage::new(root.to_owned(), Duration::from_secs(60))
    }

    #[tokio::test]
    async fn store_copies_several_chunks_and_rejects_short_source() {
        let root = tempfile::tempdir().unwrap();
        let content: Vec<u8> = (0..=250).cycle().take(CHUNK_BYTES + 7).collect();
        let source = |size: usize| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(&content).unwrap();
            UploadSource::new(file, size as u64)
        };
        let storage = storage(root.path());
        storage.store("c/good", &source(content.len())).await.unwrap();
        assert!(fs::read(root.path().join("c/good")).unwrap() == content);
        let failed = storage.store("c/short", &source(content.len() + 1)).await;
        assert!(matches!(failed, Err(StorageFailure::Mismatch)), "{failed:?}");
        let good = ListedFile { name: "good".to_owned(), size_bytes: content.len() as u64 };
        assert_eq!(storage.list("c").await.unwrap().files, [good]);
    }

    #[tokio::test]
    async fn list_requires_root_but_not_subdirectory() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(storage(root.path()).list("c").await.unwrap(), StorageListing::default());
        let missing = storage(&root.path().join("unmounted")).list("c").await;
        assert!(matches!(missing, Err(StorageFailure::NoDirectory)), "{missing:?}");
    }

    #[tokio::test]
    async fn blocked_call_times_out() {
        let storage = DirectoryStorage::new(PathBuf::new(), Duration::from_millis(20));
        let (_release, blocked) = mpsc::sync_channel::<()>(0);
        let result = storage.call(move || blocked.recv().map_err(io::Error::other)).await;
        assert!(matches!(result, Err(StorageFailure::Stalled(_))), "{result:?}");
    }
}
