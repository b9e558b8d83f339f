//! Reads configurations from a directory: a tree of `NAMESPACE/GROUP/DATA-ID` files, or a flat
//! directory with the files of one group.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_core::content::MAX_CONTENT_UNITS;

use super::transfer::input::{InputConfig, Layout, TransferInput, too_large};
use crate::client::config_metadata::{FileMetadata, METADATA_FILE, MetadataFile, content_type_for};
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use crate::terminal::text_file;

/// Maximum size of a file whose content can fit in a configuration. The content limit is in UTF-16
/// code units, each of which takes at most three bytes in UTF-8. A byte order mark adds three.
const MAX_FILE_BYTES: u64 = 3 * MAX_CONTENT_UNITS as u64 + 3;

/// The number of path components in `NAMESPACE/GROUP/DATA-ID`.
const TREE_DEPTH: usize = 3;

const EXPECTED_LAYOUT: &str = "expected the layout NAMESPACE/GROUP/DATA-ID";

/// A directory, or a single configuration file, and the options for reading it.
pub(super) struct Folder<'a> {
    pub(super) path: &'a Path,
    pub(super) encoding: Option<&'a str>,
    /// For a tree, the only namespace to read. For a flat directory or a single file, the namespace
    /// of its configurations.
    pub(super) namespace: Option<&'a str>,
    /// The group of the configurations in a flat directory or a single file.
    pub(super) group: &'a str,
}

/// An entry found by the directory scan: a file, or a directory at the depth where a file is
/// expected.
struct FolderEntry {
    /// The components of the path relative to the root.
    parts: Vec<String>,
    path: PathBuf,
}

impl FolderEntry {
    fn source(&self) -> String {
        self.parts.join("/")
    }
}

/// The contents of a directory, down to [`TREE_DEPTH`].
#[derive(Default)]
struct FolderListing {
    entries: Vec<FolderEntry>,
    top_directories: BTreeSet<String>,
    hidden: Vec<String>,
}

impl FolderListing {
    fn scan(&mut self, directory: &Path, parents: &[String]) -> Result<()> {
        let paths = fs::read_dir(directory).and_then(|entries| {
            entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<BTreeSet<_>>>()
        });
        for path in paths.with_context(|| format!("cannot read {}", directory.display()))? {
            let name = file_name(&path)?;
            let parts = [parents, std::slice::from_ref(&name)].concat();
            if is_hidden(&name) {
                // Do not report Git's own files as hidden, or they would appear in the output of
                // every run.
                self.hidden.extend((!name.starts_with(".git")).then(|| parts.join("/")));
            } else if parts.len() < TREE_DEPTH && path.is_dir() {
                self.scan(&path, &parts)?;
                self.top_directories.extend(parents.is_empty().then_some(name));
            } else if parts != [METADATA_FILE] {
                self.entries.push(FolderEntry { parts, path });
            }
        }
        Ok(())
    }

    /// Returns whether there is a configuration file at the top level, and no entry as deep as
    /// `NAMESPACE/GROUP/DATA-ID`.
    fn is_flat(&self) -> bool {
        let is_config =
            |entry: &FolderEntry| matches!(&*entry.parts, [name] if !is_project_file(name));
        self.entries.iter().all(|entry| entry.parts.len() < TREE_DEPTH)
            && self.entries.iter().any(is_config)
    }
}

impl Folder<'_> {
    /// Reads a directory. Problems with single files are collected in [`TransferInput::invalid`].
    ///
    /// # Errors
    /// Fails if the directory or its `about.toml` is unreadable, or if it contains no configurations.
    pub(super) fn read(&self) -> Result<TransferInput> {
        let mut listing = FolderListing::default();
        listing.scan(self.path, &[])?;
        let mut metadata = MetadataFile::read(self.path)?;
        let mut input = if listing.is_flat() {
            self.read_flat(&listing, &mut metadata)
        } else {
            self.read_tree(&listing, &mut metadata)?
        };
        input.ignored.extend(listing.hidden);
        for key in metadata.keys() {
            let is_other_namespace = self.namespace.zip(key.split_once('/')).is_some_and(
                |(selected, (namespace, _))| input.layout == Layout::Tree && namespace != selected,
            );
            if !is_other_namespace {
                input.invalid.push(format!("{METADATA_FILE}: the section {key:?} matches no file"));
            }
        }
        Ok(input)
    }

    /// Reads a single file as the configuration whose data ID is the file name.
    ///
    /// # Errors
    /// Fails if the file name is not UTF-8.
    pub(super) fn read_file(&self) -> Result<TransferInput> {
        let entry = FolderEntry { parts: vec![file_name(self.path)?], path: self.path.to_owned() };
        let name = self.default_name(&entry.source());
        let mut input = TransferInput { layout: Layout::File, ..TransferInput::default() };
        self.add(&mut input, name, &entry, FileMetadata::default());
        Ok(input)
    }

    fn default_name(&self, data_id: &str) -> ResourceName {
        ResourceName::new(self.namespace.unwrap_or(DEFAULT_NAMESPACE), self.group, data_id)
    }

    fn read_flat(&self, listing: &FolderListing, metadata: &mut MetadataFile) -> TransferInput {
        let mut input = TransferInput { layout: Layout::Flat, ..TransferInput::default() };
        for entry in &listing.entries {
            match &*entry.parts {
                [data_id] if !is_project_file(data_id) => {
                    let name = self.default_name(data_id);
                    self.add(&mut input, name, entry, metadata.take(data_id));
                }
                _ => input.ignored.push(entry.source()),
            }
        }
        input
    }

    fn read_tree(
        &self,
        listing: &FolderListing,
        metadata: &mut MetadataFile,
    ) -> Result<TransferInput> {
        // Do not treat a top-level directory as a namespace if none of its files is as deep as
        // `NAMESPACE/GROUP/DATA-ID`, as with docs/index.md. Otherwise --prune would empty the
        // namespace with that name.
        let mut namespaces = listing.top_directories.clone();
        let (deep, shallow): (Vec<_>, Vec<_>) =
            listing.entries.iter().partition(|entry| entry.parts.len() == TREE_DEPTH);
        for directory in shallow.iter().filter_map(|entry| entry.parts.first()) {
            namespaces.remove(directory);
        }
        namespaces.extend(deep.iter().filter_map(|entry| entry.parts.first().cloned()));

        let mut input = TransferInput::default();
        for entry in &listing.entries {
            match &*entry.parts {
                [top, _, ..] if self.namespace.is_some_and(|selected| selected != top) => {}
                [namespace, group, data_id] => {
                    let name = ResourceName::new(namespace, group, data_id);
                    self.add(&mut input, name, entry, metadata.take(&entry.source()));
                }
                [top, file]
                    if !is_project_file(file)
                        && (namespaces.contains(top) || content_type_for(file) != "text") =>
                {
                    let source = entry.source();
                    input.invalid.push(format!("{source}: misplaced file, {EXPECTED_LAYOUT}"));
                }
                // Report top-level Spring files instead of ignoring them. Otherwise one deeply
                // nested file would make a flat Spring directory look like a tree, and its files
                // would be skipped.
                [file]
                    if (file.starts_with("application") || file.starts_with("bootstrap"))
                        && matches!(content_type_for(file), "yaml" | "properties") =>
                {
                    input.invalid.push(format!(
                        "{file}: the directory has both top-level configuration files and files at \
                         NAMESPACE/GROUP/DATA-ID; move one kind to another directory"
                    ));
                }
                _ => input.ignored.push(entry.source()),
            }
        }
        let path = self.path.display();
        match self.namespace {
            _ if !input.invalid.is_empty() => {}
            _ if namespaces.is_empty() => bail!(
                "{path} contains no configuration files: {EXPECTED_LAYOUT}, or files directly in \
                 the directory"
            ),
            Some(selected) if !namespaces.contains(selected) => bail!(
                "{path} has the layout NAMESPACE/GROUP/DATA-ID, but no directory for the namespace \
                 {selected}; it has {}",
                Vec::from_iter(namespaces).join(", ")
            ),
            Some(_) | None => {}
        }
        namespaces.retain(|namespace| self.namespace.is_none_or(|selected| selected == namespace));
        input.namespaces = namespaces;
        Ok(input)
    }

    fn add(
        &self,
        input: &mut TransferInput,
        name: ResourceName,
        entry: &FolderEntry,
        metadata: FileMetadata,
    ) {
        input.namespaces.insert(name.namespace.clone());
        match self.content(&entry.path) {
            Ok(content) => {
                input
                    .configs
                    .insert(name, InputConfig { content, metadata, source: entry.source() });
            }
            Err(error) => input.invalid.push(format!("{error:#}")),
        }
    }

    fn content(&self, path: &Path) -> Result<String> {
        let file = path.display();
        let metadata = fs::metadata(path).with_context(|| file.to_string())?;
        ensure!(!metadata.is_dir(), "{file}: directory nested too deeply, {EXPECTED_LAYOUT}");
        ensure!(metadata.is_file(), "{file}: not a regular file");
        ensure!(metadata.len() <= MAX_FILE_BYTES, "{file}: {}", too_large(metadata.len()));
        text_file::read_one_of_many(path, self.encoding)
    }
}

fn file_name(path: &Path) -> Result<String> {
    let name = path.file_name().unwrap_or_default().to_str().map(str::to_owned);
    name.with_context(|| format!("the name of {} is not UTF-8; rename the file", path.display()))
}

/// Returns whether a name is that of a hidden file, an editor's backup or macOS's archive metadata.
fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || name.ends_with('~') || name == "__MACOSX"
}

/// Returns whether a file name is that of documentation or of a common repository file.
pub(super) fn is_project_file(name: &str) -> bool {
    const STEMS: [&str; 11] = [
        "AUTHORS",
        "CHANGELOG",
        "CODEOWNERS",
        "CONTRIBUTING",
        "COPYING",
        "Dockerfile",
        "Jenkinsfile",
        "LICENSE",
        "Makefile",
        "NOTICE",
        "README",
    ];
    let (stem, extension) = name.rsplit_once('.').unwrap_or((name, ""));
    match extension.to_ascii_lowercase().as_str() {
        "md" | "adoc" | "rst" => true,
        "" | "txt" => STEMS.contains(&stem) || stem.eq_ignore_ascii_case("readme"),
        _ => false,
    }
}

/// Returns whether a configuration with this name can be stored as a `NAMESPACE/GROUP/DATA-ID`
/// file.
pub(super) fn can_be_file(ResourceName { namespace, group, name }: &ResourceName) -> bool {
    namespace != METADATA_FILE
        && ![namespace, group, name].iter().any(|part| is_hidden(part) || part.contains('/'))
}
