//! Reads configurations from a directory or a ZIP archive: a tree of `NAMESPACE/GROUP/DATA-ID` files,
//! the files of one group, or a Nacos export of `GROUP/DATA-ID` files.

mod listing;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use quorate::codec::archive::{self, Archive, ArchiveEntry, Unrecognized};
use quorate::codec::shell;

use self::listing::{EXPECTED_LAYOUT, FolderEntry, FolderListing, TREE_DEPTH};
use super::file_names::{NOTES_DIRECTORY, file_name, is_hidden, is_project_file, is_tool_file};
use super::input::{InputConfig, Layout, TransferInput};
use super::unmanaged::{TreeLevel, UnmanagedConfigs, has_patterns};
use crate::client::config_metadata::{FileMetadata, METADATA_FILE, MetadataFile, content_type_for};
use crate::client::resource_name::{DEFAULT_GROUP, DEFAULT_NAMESPACE, ResourceName};
use crate::terminal::work_tree;

/// Maximum size of the contents of an archive after decompression, in bytes.
pub(super) const MAX_UNPACKED_BYTES: usize = 512 << 20;

/// The error for a directory that has no configurations, or none in the selected namespace.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoConfigFiles(String);

/// A directory, an archive or a single configuration file, and the options for reading it.
pub(super) struct Folder<'a> {
    pub(super) path: &'a Path,
    pub(super) encoding: Option<&'a str>,
    /// For a tree, the only namespace to read. Otherwise, the namespace of the configurations.
    pub(super) namespace: Option<&'a str>,
    /// The group of the configurations in a flat directory or a single file.
    pub(super) group: Option<&'a str>,
}

/// Returns the files of a directory that could be a `DATA-ID` or a `GROUP/DATA-ID`. A tree has none, and
/// neither has a directory that `apply` cannot read.
pub(super) fn shallow_files(directory: &Path) -> BTreeSet<String> {
    let mut listing = FolderListing::default();
    if listing.scan(directory, &[]).is_err() || listing.depth() >= TREE_DEPTH {
        return BTreeSet::new();
    }
    let files = listing.entries.iter().map(FolderEntry::source);
    files.filter(|it| it.contains('/') || !is_project_file(it)).collect()
}

impl Folder<'_> {
    /// Reads a directory. Problems with single files are collected in [`TransferInput::invalid`].
    ///
    /// # Errors
    /// Fails if the directory or its metadata is unreadable, or if it contains no configurations.
    pub(super) fn read(&self) -> Result<TransferInput> {
        self.read_groups(&BTreeSet::new())
    }

    /// Like [`Self::read`], but reads only these groups of a tree, unless there are none.
    pub(super) fn read_groups(&self, groups: &BTreeSet<String>) -> Result<TransferInput> {
        let mut listing = FolderListing::default();
        listing.scan(self.path, &[])?;
        self.check_linked_files(&listing, groups)?;
        if self.may_be_export(&listing) {
            let unmanaged = self.enclosing(TreeLevel::Namespace)?;
            let namespace = self.namespace.unwrap_or(DEFAULT_NAMESPACE);
            let all = listing.entries.iter().chain(&listing.metadata).chain(&listing.hidden);
            let files = all.map(|entry| {
                // An unmanaged file need not be text: Git filters can encrypt it.
                let is_unmanaged = matches!(&*entry.parts, [group, data_id]
                    if unmanaged.contains(&ResourceName::new(namespace, group, data_id)));
                let content =
                    if entry.path.is_dir() || is_unmanaged { Vec::new() } else { entry.bytes()? };
                Ok(ArchiveEntry { name: entry.source(), content, tags: None })
            });
            let export = archive::read_files(files.collect::<Result<_>>()?).with_context(|| {
                format!("cannot read {} as a Nacos export", self.path.display())
            })?;
            if !export.items.is_empty() {
                return Ok(self.read_export(export).without(&unmanaged));
            }
        }
        let enclosing = listing.is_flat().then(|| self.enclosing(TreeLevel::Group)).transpose()?;
        self.read_listing(&listing, enclosing.unwrap_or_default(), groups.clone())
    }

    /// Fails if a file is a link that leaves its work tree. Hidden files and those of other namespaces
    /// and groups are read only as part of an export, so they stop no other input.
    fn check_linked_files(
        &self,
        listing: &FolderListing<'_>,
        groups: &BTreeSet<String>,
    ) -> Result<()> {
        let is_export = self.may_be_export(listing);
        let is_selected = |entry: &&FolderEntry<'_>| match &*entry.parts {
            [namespace, group, _] if !is_export => {
                self.namespace.is_none_or(|selected| selected == namespace)
                    && (groups.is_empty() || groups.contains(group))
            }
            _ => true,
        };
        let hidden = listing.hidden.iter().filter(|_| is_export);
        let mut files =
            listing.entries.iter().filter(is_selected).chain(&listing.metadata).chain(hidden);
        files.try_for_each(|entry| work_tree::reject_escaping_links(&entry.path))
    }

    pub(super) fn enclosing(&self, level: TreeLevel) -> Result<UnmanagedConfigs> {
        UnmanagedConfigs::enclosing(self.path, level, self.encoding)
    }

    /// Returns whether something shows that the subdirectories are groups. Otherwise `a/b.yaml` may
    /// be a misplaced file of the namespace `a`, or an unrelated file in a flat directory.
    fn may_be_export(&self, listing: &FolderListing<'_>) -> bool {
        if listing.groups().next().is_some() && listing.has_export_metadata() {
            return true;
        }
        let is_namespace_elsewhere = !listing.is_flat()
            && self.namespace.is_some_and(|it| !listing.top_directories.contains(it));
        self.group.is_none()
            && listing.depth() < TREE_DEPTH
            && listing.groups().any(|group| is_namespace_elsewhere || group.ends_with("_GROUP"))
    }

    /// Reads a ZIP archive. As in the HTTP import, any `GROUP/DATA-ID` entry makes it an export.
    ///
    /// # Errors
    /// Fails if the archive is malformed, too large or empty.
    pub(super) fn read_archive(&self, bytes: &[u8]) -> Result<TransferInput> {
        let mut unpacked = 0;
        let files = archive::unzip(bytes, &mut |more| {
            unpacked += more;
            unpacked <= MAX_UNPACKED_BYTES
        });
        ensure!(
            unpacked <= MAX_UNPACKED_BYTES,
            "the archive exceeds the limit of {} MiB after decompression; export in smaller parts",
            MAX_UNPACKED_BYTES >> 20
        );
        let mut files = files?;
        let is_tool_directory = |part: &str| part == ".git" || part == NOTES_DIRECTORY;
        files.retain(|file| !file.name.split('/').rev().skip(1).any(is_tool_directory));
        let listing = FolderListing::unpacked(&files, "");
        let is_export = listing.has_export_metadata()
            || listing.groups().next().is_some()
            || archive::find_root(&files).is_some();
        if is_export || !listing.is_flat() && listing.depth() < TREE_DEPTH {
            let export = archive::read_files(files)?;
            ensure!(!export.items.is_empty(), "{}", export.explain_empty(bytes));
            return Ok(self.read_export(export));
        }
        // A tree is one level deeper if its own directory was compressed with it.
        let tops: BTreeSet<_> = listing.entries.iter().filter_map(|it| it.parts.first()).collect();
        let top = tops.first().filter(|_| tops.len() == 1 && listing.metadata.is_empty());
        let read = |listing: &FolderListing<'_>| {
            self.read_listing(listing, UnmanagedConfigs::default(), BTreeSet::new())
        };
        match top {
            Some(top) if listing.depth() > TREE_DEPTH => {
                read(&FolderListing::unpacked(&files, &format!("{top}/")))
            }
            Some(top) if !listing.is_flat() && self.namespace != Some(top.as_str()) => bail!(
                "{top}/ is either a namespace or a directory of GROUP/DATA-ID files: pass \
                 {}, or compress only the contents of the directory",
                shell::option("--namespace", top)
            ),
            Some(_) | None => read(&listing),
        }
    }

    fn read_export(&self, export: Archive) -> TransferInput {
        let namespace = self.namespace.unwrap_or(DEFAULT_NAMESPACE);
        let mut input = TransferInput::exported(namespace);
        input.notes.extend(export.root.map(|root| {
            format!("reading the archive's directory {root} into the namespace {namespace}")
        }));
        if self.group.is_some() {
            input.notes.push("--group has no effect: the export specifies groups".to_owned());
        }
        for entry in &export.unrecognized {
            match entry {
                Unrecognized::SystemFile(name) => input.ignored.push(name.clone()),
                Unrecognized::Name(name) | Unrecognized::NotInMetadata(name)
                    if name.split('/').any(is_hidden)
                        || is_project_file(name) && !name.contains('/') =>
                {
                    input.ignored.extend((!is_tool_file(name)).then(|| name.clone()));
                }
                Unrecognized::Name(name) | Unrecognized::NotInMetadata(name)
                    if !name.contains('/') =>
                {
                    input.invalid.push(format!(
                        "{entry}. The input is either a Nacos export of GROUP/DATA-ID files, or a \
                         flat directory of top-level files; move one kind to another directory"
                    ));
                }
                Unrecognized::Name(_)
                | Unrecognized::NotInMetadata(_)
                | Unrecognized::NotInFile(_) => {
                    input.invalid.push(entry.to_string());
                }
            }
        }
        for item in export.items {
            let name = ResourceName::new(namespace, &item.group, &item.data_id);
            let source = format!("{}/{}", item.group, item.data_id);
            // The archive reader has checked that the content is UTF-8.
            let content = String::from_utf8_lossy(&item.content).into_owned();
            let mut metadata = FileMetadata::from_archive(item);
            // A type that is only inferred from the extension must not replace the stored one.
            metadata.content_type.take_if(|_| !export.declares_types);
            input.configs.insert(name, InputConfig { content, metadata, source });
        }
        input
    }

    fn read_listing(
        &self,
        listing: &FolderListing<'_>,
        enclosing: UnmanagedConfigs,
        groups: BTreeSet<String>,
    ) -> Result<TransferInput> {
        let is_foreign = |key: &str| {
            let parts: Vec<_> = key.split('/').collect();
            let group = parts.get(1).filter(|_| parts.len() >= TREE_DEPTH);
            group
                .is_some_and(|it| !groups.is_empty() && !groups.contains(*it) && !listing.is_flat())
        };
        let mut metadata = match &*listing.metadata {
            [] => MetadataFile::default(),
            [file] => MetadataFile::parse_without(&file.text(self.encoding)?, is_foreign)
                .with_context(|| format!("invalid {}", file.path.display()))?,
            [a, b, ..] => bail!("found both {} and {}; merge them", a.source(), b.source()),
        };
        let unmanaged = enclosing.and(&metadata);
        let mut input = TransferInput { groups, unmanaged, ..TransferInput::default() };
        if listing.is_flat() {
            self.read_flat(&mut input, listing, &mut metadata);
        } else {
            self.read_tree(&mut input, listing, &mut metadata)?;
        }
        input
            .ignored
            .extend(listing.hidden.iter().map(FolderEntry::source).filter(|it| !is_tool_file(it)));
        for key in metadata.keys() {
            let is_other_namespace = self.namespace.zip(key.split_once('/')).is_some_and(
                |(selected, (namespace, _))| input.layout == Layout::Tree && namespace != selected,
            );
            let name = match input.layout {
                Layout::Tree => ResourceName::parse(key, DEFAULT_NAMESPACE).ok(),
                Layout::Flat | Layout::File | Layout::Export => Some(self.default_name(key)),
            };
            let is_skipped =
                |it: ResourceName| input.unmanaged.contains(&it) || !input.covers_group(&it.group);
            if !is_other_namespace && !name.is_some_and(is_skipped) {
                input.invalid.push(format!("{METADATA_FILE}: the section {key:?} matches no file"));
            }
        }
        Ok(input)
    }

    /// Reads a single file as the configuration whose data ID is the file name.
    ///
    /// # Errors
    /// Fails if the file name is not UTF-8, or the `about.toml` of its tree is invalid.
    pub(super) fn read_file(&self) -> Result<TransferInput> {
        let entry = FolderEntry {
            parts: vec![file_name(self.path)?],
            path: self.path.to_owned(),
            unpacked: None,
        };
        let name = self.default_name(&entry.source());
        let unmanaged = self.enclosing(TreeLevel::File)?;
        let mut input =
            TransferInput { layout: Layout::File, unmanaged, ..TransferInput::default() };
        self.add(&mut input, name, &entry, FileMetadata::default());
        Ok(input)
    }

    fn default_name(&self, data_id: &str) -> ResourceName {
        ResourceName::new(
            self.namespace.unwrap_or(DEFAULT_NAMESPACE),
            self.group.unwrap_or(DEFAULT_GROUP),
            data_id,
        )
    }

    fn read_flat(
        &self,
        input: &mut TransferInput,
        listing: &FolderListing<'_>,
        metadata: &mut MetadataFile,
    ) {
        input.layout = Layout::Flat;
        input.groups = [self.group.unwrap_or(DEFAULT_GROUP).to_owned()].into();
        for entry in &listing.entries {
            match &*entry.parts {
                [data_id] if !is_project_file(data_id) => {
                    let name = self.default_name(data_id);
                    self.add(input, name, entry, metadata.take(data_id));
                }
                _ => input.ignored.push(entry.source()),
            }
        }
    }

    fn read_tree(
        &self,
        input: &mut TransferInput,
        listing: &FolderListing<'_>,
        metadata: &mut MetadataFile,
    ) -> Result<()> {
        // Do not treat a top-level directory as a namespace if none of its files is as deep as
        // `NAMESPACE/GROUP/DATA-ID`, as with docs/index.md. Otherwise --prune would empty the
        // namespace with that name.
        let mut namespaces = listing.top_directories.clone();
        let (deep, shallow): (Vec<_>, Vec<_>) =
            listing.entries.iter().partition(|entry| entry.parts.len() >= TREE_DEPTH);
        for directory in shallow.iter().filter_map(|entry| entry.parts.first()) {
            namespaces.remove(directory);
        }
        namespaces.extend(deep.iter().filter_map(|entry| entry.parts.first().cloned()));

        for entry in &listing.entries {
            match &*entry.parts {
                [top, _, ..] if self.namespace.is_some_and(|selected| selected != top) => {}
                [_, group, _, ..] if !input.covers_group(group) => {}
                [namespace, group, data_id, ..] => {
                    let name = ResourceName::new(namespace, group, data_id);
                    self.add(input, name, entry, metadata.take(&entry.source()));
                }
                // A file outside the selected groups must not stop their team.
                [top, file] if !input.covers_group(top) && !input.covers_group(file) => {
                    input.ignored.push(entry.source());
                }
                [top, file]
                    if !is_project_file(file)
                        && (namespaces.contains(top) || content_type_for(file) != "text") =>
                {
                    let source = entry.source();
                    input.invalid.push(format!(
                        "{source}: misplaced file, {EXPECTED_LAYOUT}; to read a directory of only \
                         GROUP/DATA-ID files, pass their --namespace"
                    ));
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
            _ if namespaces.is_empty() => bail!(NoConfigFiles(format!(
                "{path} contains no configuration files: {EXPECTED_LAYOUT}, or files directly in \
                 the directory"
            ))),
            Some(selected) if !namespaces.contains(selected) => bail!(NoConfigFiles(format!(
                "{path} has the layout NAMESPACE/GROUP/DATA-ID, but no directory for the namespace \
                 {selected}; it has {}",
                Vec::from_iter(namespaces).join(", ")
            ))),
            Some(_) | None => {}
        }
        namespaces.retain(|namespace| self.namespace.is_none_or(|selected| selected == namespace));
        input.namespaces = namespaces;
        Ok(())
    }

    fn add(
        &self,
        input: &mut TransferInput,
        name: ResourceName,
        entry: &FolderEntry<'_>,
        metadata: FileMetadata,
    ) {
        input.namespaces.insert(name.namespace.clone());
        if input.unmanaged.contains(&name) {
            return input.unmanaged_files.push(name);
        }
        match entry.text(self.encoding) {
            Ok(content)
                if name.name.eq_ignore_ascii_case(METADATA_FILE) && has_patterns(&content) =>
            {
                input.invalid.push(format!(
                    "{}: its unmanaged patterns would be ignored; move them to the {METADATA_FILE} \
                     at the top of the tree",
                    entry.source()
                ));
            }
            Ok(content) => {
                input
                    .configs
                    .insert(name, InputConfig { content, metadata, source: entry.source() });
            }
            Err(error) => input.invalid.push(format!("{error:#}")),
        }
    }
}
