//! Lists the files of a data directory that can hold config content, with the key of each. Reads
//! only file headers, and never writes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quorate_core::encryption::{EncryptionError, KeyFingerprint};
use quorate_core::file_io::slow_delete::is_discarded;
use quorate_core::file_io::{LOST_AND_FOUND, read_range};
use quorate_core::store::disk::history_file_key;
use quorate_core::store::snapshot::snapshot_file_key;

use super::keyring::Keyring;
use super::report::Leftover;
use crate::log::damage::DAMAGED_DIR;
use crate::log::segment_file_key;
use crate::node::data_dir_layout::SET_ASIDE_PREFIX;
use crate::snapshot::{is_stored_name, is_temporary_name};

/// Bytes read from the start of each file. They include the longest header, a segment's.
const HEADER_READ_BYTES: usize = 128;
/// Maximum depth of the scan. The deepest files are `given-up.ID/sled/store/history`.
const MAX_DEPTH: usize = 4;

/// The purpose of a file, which determines how it is replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FileRole {
    Segment,
    /// A snapshot or one of its history parts.
    Snapshot,
    /// A history file. It also represents the sled database next to it, which has the same key.
    Store,
    /// A backup that awaits download.
    Backup,
    /// A snapshot that is being received.
    Partial,
    /// A file that is about to be renamed or deleted.
    Transient,
    /// A file at or below this path, which only the operator deletes.
    Leftover(PathBuf),
}

impl FileRole {
    /// Returns the role of the entry at `path`, given the role of its directory. The data directory
    /// itself has none. Returns `None` for an entry that holds no config content.
    fn new(path: &Path, parent: Option<&Self>) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        if name == LOST_AND_FOUND {
            return None;
        }
        if matches!(parent, Some(Self::Leftover(_) | Self::Transient)) {
            return parent.cloned();
        }
        if is_discarded(path) {
            return Some(Self::Transient);
        }
        let leftovers = [SET_ASIDE_PREFIX, "sled.bad.", "store.bad.", "store.checking"];
        let is_damaged_log = parent == Some(&Self::Segment) && name == DAMAGED_DIR;
        if is_damaged_log || leftovers.iter().any(|prefix| name.starts_with(prefix)) {
            return Some(Self::Leftover(path.to_owned()));
        }
        match (parent, name) {
            (None, "raft") => Some(Self::Segment),
            (None, "snapshot") => Some(Self::Snapshot),
            (None, "sled") => Some(Self::Store),
            (None, "backup") => Some(Self::Backup),
            // sled keeps oversized tree nodes here, in files without a header.
            (None, _) | (Some(Self::Store), "blobs") => None,
            (Some(Self::Snapshot), "incoming.part") => Some(Self::Partial),
            (Some(_), _) if is_temporary_name(name) => Some(Self::Transient),
            (Some(Self::Snapshot), _) if !is_stored_name(name) => {
                Some(Self::Leftover(path.to_owned()))
            }
            (Some(role), _) => Some(role.clone()),
        }
    }
}

/// A file that can hold config content.
#[derive(Debug, Clone)]
pub(crate) struct StoredFile {
    pub(crate) path: PathBuf,
    pub(crate) role: FileRole,
    /// The file's key, or `None` if it is not encrypted.
    pub(crate) key: Option<KeyFingerprint>,
}

/// The result of a scan.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// The files, sorted by path.
    files: Vec<StoredFile>,
    /// The first failure to read a file or directory, which is then missing from `files`.
    pub(crate) error: Option<io::Error>,
}

impl Inventory {
    /// Scans a data directory. Blocking.
    pub(crate) fn scan(data_dir: &Path) -> Self {
        let mut inventory = Self::default();
        inventory.visit(data_dir, None, 0);
        inventory.files.sort_by(|a, b| a.path.cmp(&b.path));
        inventory
    }

    fn visit(&mut self, path: &Path, role: Option<&FileRole>, depth: usize) {
        // Ignore a file that was deleted during the scan.
        if let Err(error) = self.read_entry(path, role, depth)
            && error.kind() != io::ErrorKind::NotFound
        {
            let message = format!("cannot read {}: {error}", path.display());
            self.error.get_or_insert(io::Error::new(error.kind(), message));
        }
    }

    fn read_entry(&mut self, path: &Path, role: Option<&FileRole>, depth: usize) -> io::Result<()> {
        // Follow only the symlinks that put a subdirectory on another disk.
        let metadata = if depth <= 1 { fs::metadata(path)? } else { fs::symlink_metadata(path)? };
        if metadata.is_dir() && depth < MAX_DEPTH {
            for entry in fs::read_dir(path)? {
                let path = entry?.path();
                if let Some(role) = FileRole::new(&path, role) {
                    self.visit(&path, Some(&role), depth + 1);
                }
            }
        } else if let Some(role) = role.filter(|_| metadata.is_file()) {
            let start = read_range(&File::open(path)?, 0, HEADER_READ_BYTES)?;
            let key = segment_file_key(&start)
                .or_else(|| snapshot_file_key(&start))
                .or_else(|| history_file_key(&start));
            // A snapshot with a corrupt header may still contain plaintext.
            if key.is_some() || *role == FileRole::Snapshot {
                let path = path.to_owned();
                let role = role.clone();
                self.files.push(StoredFile { path, role, key: key.flatten() });
            }
        }
        Ok(())
    }

    /// Iterates over the files that the node manages, which excludes leftovers.
    pub(crate) fn managed(&self) -> impl Iterator<Item = &StoredFile> {
        self.files.iter().filter(|file| !matches!(file.role, FileRole::Leftover(_)))
    }

    /// Returns the directories and files that only the operator deletes.
    pub(crate) fn leftovers(&self) -> Vec<Leftover> {
        let mut leftovers = BTreeMap::<&Path, Leftover>::new();
        for StoredFile { role, key, .. } in &self.files {
            let FileRole::Leftover(dir) = role else { continue };
            let leftover = leftovers.entry(dir.as_path()).or_default();
            leftover.path = dir.display().to_string();
            leftover.has_plaintext |= key.is_none();
            leftover.keys.extend(key.iter().map(|key| key.id.clone()));
        }
        leftovers.into_values().collect()
    }

    /// Checks that `keyring` has the key of every file that a start may read.
    pub(crate) fn check_keys(&self, keyring: &Keyring) -> Result<(), EncryptionError> {
        for StoredFile { path, role, key } in &self.files {
            if let (FileRole::Segment | FileRole::Snapshot | FileRole::Store, Some(key)) =
                (role, key)
            {
                let error = |failure| EncryptionError { path: path.clone(), failure };
                keyring.check(key).map_err(error)?;
            }
        }
        Ok(())
    }

    /// Returns whether any log segment has a valid header.
    pub(crate) fn has_log(&self) -> bool {
        self.files.iter().any(|file| file.role == FileRole::Segment)
    }

    /// Returns the key of the newest log segment.
    pub(crate) fn log_key(&self) -> Option<KeyFingerprint> {
        // Segment names have a fixed width, so they sort by age.
        self.files.iter().rfind(|file| file.role == FileRole::Segment)?.key.clone()
    }
}
