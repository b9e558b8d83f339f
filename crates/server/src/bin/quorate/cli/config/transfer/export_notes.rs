//! The notes in `.quorate/` of a tree: the version of each configuration that an export last wrote.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use super::export_replaced::ReplacedParts;
use super::file_names::NOTES_DIRECTORY;
use super::unmanaged::spellings;
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::ResourceName;
use crate::terminal::file_transaction::{FileAction, FileChange};
use crate::terminal::output::print_error;
use crate::terminal::work_tree;

const NOTES_FILE: &str = "exports.json";

/// The version of a configuration that an export wrote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExportedVersion {
    pub(super) revision: u64,
    pub(super) md5: String,
    /// Its section of `about.toml`.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub(super) metadata: FileMetadata,
    #[serde(default)]
    pub(super) replaced: ReplacedParts,
}

fn is_empty(metadata: &FileMetadata) -> bool {
    *metadata == FileMetadata::default()
}

/// The exported versions, by `NAMESPACE/GROUP/DATA-ID`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExportNotes {
    configs: BTreeMap<String, ExportedVersion>,
}

impl ExportNotes {
    /// Reads the notes about the files in a directory, which is a tree, or the directory of a
    /// namespace or a group in one. With `prunes`, it omits the files that may have been discarded.
    ///
    /// # Errors
    /// The file system fails.
    pub(super) fn read(input_directory: &Path, prunes: bool) -> Result<Self> {
        let mut notes = Self::default();
        let mut trees = BTreeMap::new();
        for path in spellings(input_directory) {
            for root in path.ancestors().take(3) {
                let below = path.strip_prefix(root).unwrap_or(&path).iter();
                let prefix: String = below.map(|it| format!("{}/", it.display())).collect();
                trees.insert(fs::canonicalize(root).unwrap_or_else(|_| root.to_owned()), prefix);
            }
        }
        // The innermost tree comes last, and so decides.
        for (root, prefix) in trees {
            let mut tree = Self::of_tree(&root)?;
            tree.configs.retain(|name, _| name.starts_with(&prefix));
            if prunes {
                tree.forget_discarded(&root);
            }
            notes.configs.extend(tree.configs);
        }
        Ok(notes)
    }

    /// Forgets each missing file that the current branch has never had. The notes outlive a checkout, a
    /// stash and `git clean`, none of which asks for a deletion on the server.
    fn forget_discarded(&mut self, root: &Path) {
        let missing = self.configs.keys().filter(|name| !root.join(name).exists());
        let missing: Vec<(String, PathBuf)> =
            missing.map(|name| (name.clone(), work_tree::resolve(&root.join(name)))).collect();
        let paths = missing.iter().map(|(_, path)| path.as_path());
        let discarded = work_tree::never_committed(paths.clone())
            .unwrap_or_else(|_| work_tree::in_work_tree(paths));
        for (name, path) in &missing {
            if discarded.contains(path.as_path()) {
                self.configs.remove(name);
            }
        }
    }

    /// Reads the notes at the root of a tree. Without usable notes, nothing counts as exported, which
    /// only makes `apply` and the next export more careful.
    pub(super) fn of_tree(root: &Path) -> Result<Self> {
        let path = root.join(NOTES_DIRECTORY).join(NOTES_FILE);
        work_tree::reject_escaping_links(&path)?;
        let problem = match fs::read(&path) {
            Ok(bytes) => match serde_json::from_slice(&bytes) {
                Ok(notes) => return Ok(notes),
                Err(error) => error.to_string(),
            },
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Ok(Self::default());
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => error.to_string(),
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
        };
        print_error(&format!("warning: ignoring the export's notes {}: {problem}", path.display()));
        Ok(Self::default())
    }

    pub(super) fn get(&self, name: &ResourceName) -> Option<&ExportedVersion> {
        self.configs.get(&name.to_string())
    }

    pub(super) fn set(&mut self, name: &ResourceName, version: Option<ExportedVersion>) {
        match version {
            Some(version) => self.configs.insert(name.to_string(), version),
            None => self.configs.remove(&name.to_string()),
        };
    }

    /// Returns the changes that store the notes in a tree, and hide them from Git.
    ///
    /// # Errors
    /// The notes cannot be serialized.
    pub(super) fn changes(&self, root: &Path) -> Result<Vec<FileChange>> {
        let directory = work_tree::resolve(&root.join(NOTES_DIRECTORY));
        let mut changes = Vec::new();
        if self.configs.is_empty() && !directory.exists() {
            return Ok(changes);
        }
        let mut add = |name: &str, content: Vec<u8>, write: fn(Vec<u8>) -> FileAction| {
            let path = directory.join(name);
            if fs::read(&path).ok().is_none_or(|old| old != content) {
                let seen = fs::symlink_metadata(&path).ok();
                changes.push(FileChange { path, seen, action: write(content) });
            }
        };
        add(".gitignore", b"*\n".to_vec(), FileAction::Write);
        // An MD5 helps to guess a secret.
        add(NOTES_FILE, serde_json::to_vec(self)?, FileAction::WritePrivate);
        Ok(changes)
    }

    /// Returns whether an export wrote exactly this version of the server's configuration.
    pub(super) fn vouches_for(&self, name: &ResourceName, revision: u64, md5: &str) -> bool {
        self.configs
            .get(&name.to_string())
            .is_some_and(|it| it.revision == revision && it.md5 == md5)
    }
}
