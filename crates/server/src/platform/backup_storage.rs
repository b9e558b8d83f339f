//! The storage of scheduled backups: a directory or an S3 bucket, behind one interface.
//!
//! - [`location`], [`name`]: the URL of the storage, and the names of the backups in it.
//! - [`directory`], [`s3`]: the two kinds of storage.
//! - [`credentials`], [`web_identity`], [`s3_options`], [`retry`]: access to S3.
//! - [`transfer`], [`error`]: the types that both kinds share.
//!
//! A key is a path relative to the location, such as `CLUSTER-ID/NAME`. Every operation fails after
//! a timeout without progress, and holds at most one chunk of a backup in memory.

mod credentials;
mod directory;
pub(crate) mod error;
pub mod location;
pub mod name;
mod retry;
mod s3;
pub mod s3_options;
pub(crate) mod transfer;
mod web_identity;

use std::cmp::Reverse;
use std::time::Duration;

use self::directory::DirectoryStorage;
use self::error::{BackupStorageError, StorageFailure};
use self::location::StorageLocation;
use self::name::BackupName;
use self::retry::with_retries;
use self::s3::S3Storage;
use self::s3_options::S3Options;
use self::transfer::{StorageListing, UploadSource};

/// Default time without progress after which an operation fails.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A backup in the storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBackup {
    pub(crate) name: BackupName,
    pub(crate) size_bytes: u64,
}

impl StorageListing {
    /// Returns the files that have the name of a scheduled backup, newest first.
    pub fn backups(&self) -> Vec<StoredBackup> {
        let parsed = self.files.iter().filter_map(|file| {
            Some(StoredBackup { name: BackupName::parse(&file.name)?, size_bytes: file.size_bytes })
        });
        let mut backups: Vec<_> = parsed.collect();
        backups.sort_by_key(|backup| Reverse(backup.name.clone()));
        backups
    }
}

/// An open backup storage.
pub struct BackupStorage {
    location: StorageLocation,
    kind: StorageKind,
}

enum StorageKind {
    Directory(DirectoryStorage),
    S3(Box<S3Storage>),
}

impl BackupStorage {
    /// Prepares access to `location`. For S3, reads the credentials and the CA certificates.
    ///
    /// # Errors
    /// An S3 option is missing, or a file that it names is invalid.
    pub async fn open(
        location: &StorageLocation,
        options: &S3Options,
        stall_timeout: Duration,
    ) -> Result<Self, BackupStorageError> {
        let kind = match location {
            StorageLocation::Directory(root) => {
                StorageKind::Directory(DirectoryStorage::new(root.clone(), stall_timeout))
            }
            StorageLocation::S3 { bucket, prefix } => {
                let opened = S3Storage::open(bucket, prefix, options, stall_timeout).await;
                StorageKind::S3(Box::new(opened.map_err(failed(location, "access", ""))?))
            }
        };
        Ok(Self { location: location.clone(), kind })
    }

    /// Lists the subdirectory `key`, or the location itself if `key` is empty. A subdirectory that
    /// does not exist is empty.
    ///
    /// # Errors
    /// The location does not exist or cannot be read.
    pub async fn list(&self, key: &str) -> Result<StorageListing, BackupStorageError> {
        let listed = match &self.kind {
            StorageKind::Directory(directory) => directory.list(key).await,
            StorageKind::S3(s3) => with_retries(|| s3.list(key)).await,
        };
        listed.map_err(failed(&self.location, "list", key))
    }

    /// Stores a file, reads it back and compares it with `source`. A partial file never has the
    /// name `key`.
    ///
    /// # Errors
    /// The file cannot be written or read back, or the copy differs.
    pub(crate) async fn store(
        &self,
        key: &str,
        source: &UploadSource,
    ) -> Result<(), BackupStorageError> {
        let failed = |action| failed(&self.location, action, key);
        match &self.kind {
            StorageKind::Directory(directory) => {
                directory.store(key, source).await.map_err(failed("write"))
            }
            StorageKind::S3(s3) => {
                s3.upload(key, source).await.map_err(failed("upload"))?;
                with_retries(|| s3.verify(key, source)).await.map_err(failed("verify"))
            }
        }
    }

    /// Deletes a file. A file that does not exist counts as deleted.
    ///
    /// # Errors
    /// The storage rejects the deletion or cannot be reached.
    pub(crate) async fn delete(&self, key: &str) -> Result<(), BackupStorageError> {
        let deleted = match &self.kind {
            StorageKind::Directory(directory) => directory.delete(key).await,
            StorageKind::S3(s3) => s3.delete(key).await,
        };
        deleted.map_err(failed(&self.location, "delete", key))
    }
}

/// Writes the S3 object `s3://bucket/key` to `target`, which may block.
///
/// # Errors
/// The object cannot be read, or `target` cannot be written.
pub async fn download_object(
    bucket: &str,
    key: &str,
    options: &S3Options,
    target: &std::fs::File,
) -> Result<(), BackupStorageError> {
    let download = async {
        let s3 = S3Storage::open(bucket, "", options, STALL_TIMEOUT).await?;
        with_retries(|| s3.download(key, target)).await
    };
    let location = StorageLocation::S3 { bucket: bucket.to_owned(), prefix: String::new() };
    download.await.map_err(failed(&location, "download", key))
}

fn failed(
    location: &StorageLocation,
    action: &'static str,
    key: &str,
) -> impl FnOnce(StorageFailure) -> BackupStorageError + use<> {
    let url = location.url(key);
    move |cause| BackupStorageError { action, url, cause }
}
