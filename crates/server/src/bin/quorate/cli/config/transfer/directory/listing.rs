//! Lists the files of a directory or an archive, and recognizes their layout.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use quorate::codec::archive::{self, ArchiveEntry};
use quorate_core::content::MAX_CONTENT_UNITS;

use super::super::file_names::{file_name, is_hidden, is_project_file};
use super::super::input::too_large;
use crate::client::config_metadata::METADATA_FILE;
use crate::terminal::{text_file, work_tree};

/// Maximum size of a file whose content can fit in a configuration. The content limit is in UTF-16
/// code units, each of which takes at most three bytes in UTF-8. A byte order mark adds three.
const MAX_FILE_BYTES: u64 = 3 * MAX_CONTENT_UNITS as u64 + 3;

/// The number of path components in `NAMESPACE/GROUP/DATA-ID`.
pub(super) const TREE_DEPTH: usize = 3;

pub(super) const EXPECTED_LAYOUT: &str = "expected the layout NAMESPACE/GROUP/DATA-ID";

/// An entry found by the directory scan: a file, or a directory at the depth where a file is
/// expected.
pub(super) struct FolderEntry<'a> {
    /// The components of the path relative to the root.
    pub(super) parts: Vec<String>,
    pub(super) path: PathBuf,
    /// The content, if the entry is in an archive.
    pub(super) unpacked: Option<&'a [u8]>,
}

impl FolderEntry<'_> {
    pub(super) fn source(&self) -> String {
        self.parts.join("/")
    }

    pub(super) fn bytes(&self) -> Result<Vec<u8>> {
        let file = self.path.display();
        let is_nested =
            self.parts.len() > TREE_DEPTH || self.unpacked.is_none() && self.path.is_dir();
        ensure!(!is_nested, "{file}: directory nested too deeply, {EXPECTED_LAYOUT}");
        if let Some(bytes) = self.unpacked {
            return Ok(bytes.to_vec());
        }
        let metadata = fs::metadata(&self.path).with_context(|| file.to_string())?;
        ensure!(metadata.is_file(), "{file}: not a regular file");
        ensure!(metadata.len() <= MAX_FILE_BYTES, "{file}: {}", too_large(metadata.len()));
        fs::read(&self.path).with_context(|| format!("cannot read {file}"))
    }

    pub(super) fn text(&self, encoding: Option<&str>) -> Result<String> {
        text_file::decode_one_of_many(&self.bytes()?, encoding)
            .with_context(|| self.path.display().to_string())
    }
}

/// The contents of an archive, or of a directory down to [`TREE_DEPTH`].
#[derive(Default)]
pub(super) struct FolderListing<'a> {
    pub(super) entries: Vec<FolderEntry<'a>>,
    pub(super) top_directories: BTreeSet<String>,
    pub(super) hidden: Vec<FolderEntry<'a>>,
    /// The files named [`METADATA_FILE`], in any case.
    pub(super) metadata: Vec<FolderEntry<'a>>,
}

impl<'a> FolderListing<'a> {
    pub(super) fn scan(&mut self, directory: &Path, parents: &[String]) -> Result<()> {
        work_tree::reject_escaping_links(directory)?;
        let paths = fs::read_dir(directory).and_then(|entries| {
            entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<BTreeSet<_>>>()
        });
        for path in paths.with_context(|| format!("cannot read {}", directory.display()))? {
            let name = file_name(&path)?;
            let parts = [parents, std::slice::from_ref(&name)].concat();
            if !is_hidden(&name) && parts.len() < TREE_DEPTH && path.is_dir() {
                self.scan(&path, &parts)?;
                self.top_directories.extend(parents.is_empty().then_some(name));
            } else {
                self.push(FolderEntry { parts, path, unpacked: None });
            }
        }
        Ok(())
    }

    /// Lists the files of an archive, without the prefix `root`.
    pub(super) fn unpacked(files: &'a [ArchiveEntry], root: &str) -> Self {
        let mut listing = Self::default();
        for ArchiveEntry { name, content, .. } in files {
            let parts = name.strip_prefix(root).unwrap_or(name).split('/').map(str::to_owned);
            listing.push(FolderEntry {
                parts: parts.collect(),
                path: name.into(),
                unpacked: Some(content),
            });
        }
        listing
    }

    fn push(&mut self, entry: FolderEntry<'a>) {
        let source = entry.source();
        if source.split('/').any(is_hidden) {
            self.hidden.push(entry);
        } else if source.eq_ignore_ascii_case(METADATA_FILE) {
            self.metadata.push(entry);
        } else {
            self.entries.push(entry);
        }
    }

    /// Returns whether there is a configuration file at the top level, and no entry as deep as
    /// `NAMESPACE/GROUP/DATA-ID`.
    pub(super) fn is_flat(&self) -> bool {
        self.depth() < TREE_DEPTH
            && self.entries.iter().any(|it| matches!(&*it.parts, [name] if !is_project_file(name)))
    }

    pub(super) fn depth(&self) -> usize {
        self.entries.iter().map(|entry| entry.parts.len()).max().unwrap_or_default()
    }

    pub(super) fn has_export_metadata(&self) -> bool {
        self.hidden.iter().any(|entry| archive::is_metadata(&entry.source()))
    }

    /// Returns the group of each file that could be a `GROUP/DATA-ID`.
    pub(super) fn groups(&self) -> impl Iterator<Item = &String> {
        self.entries.iter().filter_map(|entry| match &*entry.parts {
            [group, name] if !is_project_file(name) && name != METADATA_FILE => Some(group),
            _ => None,
        })
    }
}
