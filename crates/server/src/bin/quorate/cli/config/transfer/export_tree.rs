//! Exports to a directory: decides about every file first, and then changes all of them or none.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_core::content::Md5;
use tokio::signal::unix::{SignalKind, signal};

use super::export_file::LocalFile;
use super::export_history::{self, LaterChanges};
use super::export_links::TreeLinks;
use super::export_notes::{ExportNotes, ExportedVersion};
use super::export_refusal::ExportRefusal;
use super::export_replaced::{FileParts, ReplacedParts};
use super::file_names::visible_entries;
use super::metadata_edit;
use super::unmanaged::UnmanagedConfigs;
use crate::cli::config::secret_files;
use crate::cli::context::CommandContext;
use crate::client::config_metadata::{FileMetadata, METADATA_FILE, MetadataFile};
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::file_transaction::{self, FileAction, FileChange};
use crate::terminal::{text_file, work_tree};

/// The names that an export has treated in each way.
#[derive(Default)]
pub(super) struct TreeOutcome {
    /// The files of deleted configurations.
    pub(super) removed: Vec<String>,
    /// The other files that have no configuration on the server.
    pub(super) kept: Vec<String>,
    /// The exported files that the user had deleted.
    pub(super) recreated: Vec<String>,
}

/// A file whose replacement may lose its content.
struct UnknownContent {
    name: ResourceName,
    path: PathBuf,
    digests: BTreeSet<String>,
    /// The revision after which the history can vouch for the content: that of the last export, or 0.
    since: u64,
    /// Whether it is an exported version that is newer than the server's, as after a restore.
    is_newer: bool,
}

/// An export that has not written anything yet.
pub(super) struct TreeExport<'a> {
    ctx: &'a CommandContext,
    root: &'a Path,
    pub(super) unmanaged: UnmanagedConfigs,
    about_file: LocalFile,
    about: MetadataFile,
    old_notes: ExportNotes,
    notes: ExportNotes,
    changes: Vec<FileChange>,
    /// The sections of `about.toml` that change.
    sections: BTreeMap<String, FileMetadata>,
    /// The first name and the MD5 of each file. Several names can refer to one.
    files: BTreeMap<FileIdentity, (ResourceName, String)>,
    paths: BTreeSet<PathBuf>,
    names: BTreeSet<String>,
    /// The files whose content changes.
    written: Vec<(ResourceName, PathBuf)>,
    unknown_contents: Vec<UnknownContent>,
    /// The fields of each section that are neither the server's nor the last export's.
    unknown_fields: Vec<(String, FileMetadata)>,
    with_secrets: Vec<(ResourceName, PathBuf)>,
    outcome: TreeOutcome,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum FileIdentity {
    Inode { device: u64, number: u64 },
    Missing(PathBuf),
}

impl<'a> TreeExport<'a> {
    /// # Errors
    /// The tree's `about.toml` is unreadable or invalid.
    pub(super) fn open(ctx: &'a CommandContext, root: &'a Path) -> Result<Self> {
        let about_path = MetadataFile::path_in(root)?;
        let about_file = LocalFile::read(&about_path)?;
        let about = MetadataFile::read(&about_path)?;
        let notes = ExportNotes::of_tree(root)?;
        Ok(Self {
            ctx,
            root,
            unmanaged: UnmanagedConfigs::above(root)?.and(&about),
            about_file,
            about,
            old_notes: notes.clone(),
            notes,
            changes: Vec::new(),
            sections: BTreeMap::new(),
            files: BTreeMap::new(),
            paths: BTreeSet::new(),
            names: BTreeSet::new(),
            written: Vec::new(),
            unknown_contents: Vec::new(),
            unknown_fields: Vec::new(),
            with_secrets: Vec::new(),
            outcome: TreeOutcome::default(),
        })
    }

    /// Plans the file and the section of a configuration that exists.
    ///
    /// # Errors
    /// The file is unreadable, or also that of a configuration with other content.
    pub(super) async fn add(&mut self, name: &ResourceName, live: &CurrentConfig) -> Result<()> {
        let content = live.content().unwrap_or_default();
        let md5 = Md5::compute(content.as_bytes()).to_string();
        let file = LocalFile::read(&self.root.join(name.to_string()))?;
        let identity = match &file.seen {
            Some(seen) => FileIdentity::Inode { device: seen.dev(), number: seen.ino() },
            None => FileIdentity::Missing(file.path.clone()),
        };
        let (other, other_md5) =
            self.files.entry(identity).or_insert_with(|| (name.clone(), md5.clone()));
        ensure!(
            *other_md5 == md5,
            "{other} and {name} differ, but map to the same file, through a link or because the \
             file system ignores case; export to a .zip file instead"
        );
        let local = self.about.take(&name.to_string());
        let metadata = self.add_section(name, live, &local);
        let old = FileParts::of(&file.text(), &local);
        // Once the user's own edit is on the server, the earlier exports can no longer be discarded.
        let is_settled = |it: &ExportedVersion| it.md5 != md5 && file.digests().contains(&md5);
        let earlier = self.old_notes.get(name).filter(|it| !is_settled(it));
        let replaced = earlier.map_or_else(ReplacedParts::default, |it| it.replaced.clone());
        let replaced = replaced.and(&old, &FileParts::of(content, &metadata));
        self.notes
            .set(name, Some(ExportedVersion { revision: live.revision, md5, metadata, replaced }));
        self.names.insert(name.to_string());
        if self.paths.insert(file.path.clone()) && file.bytes != content.as_bytes() {
            self.add_content(name, live, file).await?;
        }
        Ok(())
    }

    async fn add_content(
        &mut self,
        name: &ResourceName,
        live: &CurrentConfig,
        file: LocalFile,
    ) -> Result<()> {
        let content = live.content().unwrap_or_default();
        let note = self.old_notes.get(name);
        let digests = file.digests();
        let is_converted = digests.contains(&Md5::compute(content.as_bytes()).to_string());
        // If the file is still as it was exported, the line endings have changed on the server.
        if is_converted && note.is_none_or(|it| it.md5 != file.md5()) {
            return Ok(());
        }
        let since = note.map_or(0, |it| it.revision);
        let is_exported = note.is_some_and(|it| digests.contains(&it.md5));
        if file.seen.is_none() {
            self.outcome.recreated.extend(note.map(|_| name.to_string()));
        } else if !is_exported || since > live.revision {
            self.unknown_contents.push(UnknownContent {
                name: name.clone(),
                path: file.path.clone(),
                digests,
                since,
                is_newer: is_exported,
            });
        }
        let mut is_first_secret = false;
        if secret_files::has_secret(self.ctx, name, live, content).await? {
            self.with_secrets.push((name.clone(), file.path.clone()));
            // The mode of a file that has a secret already is the user's choice.
            let old = String::from_utf8_lossy(&file.bytes);
            is_first_secret = file.seen.is_none()
                || !secret_files::has_secret(self.ctx, name, live, &old).await?;
        }
        let write = if is_first_secret { FileAction::WritePrivate } else { FileAction::Write };
        self.written.push((name.clone(), file.path.clone()));
        self.changes.push(file.change(write(content.as_bytes().to_vec())));
        Ok(())
    }

    /// Plans the section of a configuration, and returns it.
    fn add_section(
        &mut self,
        name: &ResourceName,
        live: &CurrentConfig,
        local: &FileMetadata,
    ) -> FileMetadata {
        let key = name.to_string();
        let mut stored = live.metadata();
        for field in stored.fields_mut() {
            field.get_or_insert_default();
        }
        let differing = without(local.clone(), &stored);
        // A field that repeats a default stays.
        let section = live.explicit_metadata(name).or(without(local.clone(), &differing));
        if section != *local {
            self.sections.insert(key.clone(), section.clone());
        }
        let unknown = match self.old_notes.get(name) {
            Some(note) => without(differing, &note.metadata),
            None => differing,
        };
        if unknown != FileMetadata::default() {
            self.unknown_fields.push((key, unknown));
        }
        section
    }

    /// Returns the names of the tree's files. `namespace` limits the search.
    pub(super) fn file_names(&self, namespace: Option<&str>) -> Vec<ResourceName> {
        let mut names = Vec::new();
        let mut namespaces = visible_entries(self.root);
        namespaces.retain(|id| namespace.is_none_or(|it| it == id));
        for namespace in namespaces {
            for group in visible_entries(&self.root.join(&namespace)) {
                let files = visible_entries(&self.root.join(&namespace).join(&group));
                names.extend(files.iter().map(|it| ResourceName::new(&namespace, &group, it)));
            }
        }
        names.retain(|it| !self.unmanaged.contains(it) && self.root.join(it.to_string()).is_file());
        names.sort();
        names
    }

    /// Checks the plan, and writes it. `absent` are the files that have no configuration on the server.
    ///
    /// # Errors
    /// The export would lose a local edit or expose a secret, or a file cannot be written.
    pub(super) async fn finish(
        mut self,
        absent: &[ResourceName],
        force: bool,
    ) -> Result<TreeOutcome> {
        let mut refusal = ExportRefusal::default();
        if force {
            self.unknown_contents.clear();
            self.unknown_fields.clear();
        }
        refusal.git_failure = self.accept_committed().err();
        let exported = absent.iter().filter_map(|it| Some((it, self.old_notes.get(it)?.revision)));
        let unknown = self.unknown_contents.iter().map(|it| (&it.name, it.since));
        let since: BTreeMap<_, _> =
            exported.chain(unknown).map(|(name, it)| (name.clone(), it)).collect();
        let history = export_history::read(self.ctx, &since).await?;
        for UnknownContent { name, digests, is_newer, .. } in &self.unknown_contents {
            // An edit that has been published since is in the history.
            if history.get(name).is_none_or(|it| it.versions.is_disjoint(digests)) {
                let remark = if *is_newer { " (exported from a later revision)" } else { "" };
                refusal.edits.push(format!("{name}{remark}"));
            }
        }
        let sections = self.unknown_fields.iter().map(|(key, _)| key);
        refusal.edits.extend(sections.map(|key| format!("{METADATA_FILE}: the section {key:?}")));
        let secrets: Vec<_> = self.with_secrets.iter().map(|(name, it)| (name, &**it)).collect();
        refusal.add_secrets(self.ctx, &secrets);
        refusal.check(&format!(
            "Move the secrets to a configuration that the [unmanaged] section of {METADATA_FILE} \
             lists, or pass --reveal to write them"
        ))?;
        for name in absent {
            work_tree::reject_escaping_links(&self.root.join(name.to_string()))?;
            let is_removed = self.remove(name, history.get(name))?;
            let list = if is_removed { &mut self.outcome.removed } else { &mut self.outcome.kept };
            list.push(name.to_string());
        }
        self.check_links()?;
        self.write()
    }

    /// Fails if a file would also change under a name that is not exported, because the next `apply`
    /// would publish it there.
    fn check_links(&self) -> Result<()> {
        if self.written.is_empty() {
            return Ok(());
        }
        let links = TreeLinks::of(self.root);
        let is_affected = |other: &&ResourceName| {
            let key = other.to_string();
            !self.names.contains(&key)
                && !self.outcome.removed.contains(&key)
                && !self.unmanaged.contains(other)
        };
        for (name, path) in &self.written {
            if let Some(other) = links.names_of(path).iter().find(is_affected) {
                bail!(
                    "writing {name} would also change {other}, which is the same file through a link. \
                     If the server has the same content for both, export them together. Otherwise \
                     replace the link with a copy. Nothing was written"
                );
            }
        }
        Ok(())
    }

    /// Forgets the unknown contents and fields that are committed in Git.
    fn accept_committed(&mut self) -> Result<()> {
        let about = (!self.unknown_fields.is_empty()).then_some(self.about_file.path.as_path());
        let paths = self.unknown_contents.iter().map(|it| it.path.as_path());
        let committed = work_tree::committed(paths.chain(about))?;
        self.unknown_contents.retain(|it| {
            let md5 = committed.get(&it.path).map(|bytes| Md5::compute(bytes).to_string());
            md5.is_none_or(|md5| !it.digests.contains(&md5))
        });
        // In a clone without notes, a return to an earlier value is an edit of the committed file.
        let never_exported = self.unknown_contents.iter_mut().filter(|it| it.since == 0);
        for edited in never_exported.filter(|it| committed.contains_key(&it.path)) {
            edited.since = u64::MAX;
        }
        let about = committed.get(&self.about_file.path);
        let about = about.and_then(|bytes| text_file::decode(bytes, None).ok());
        let about = about.and_then(|text| toml::from_str::<MetadataFile>(&text).ok());
        let mut about = about.unwrap_or_default();
        self.unknown_fields.retain(|(key, fields)| {
            without(fields.clone(), &about.take(key)) != FileMetadata::default()
        });
        Ok(())
    }

    /// Plans to remove a file if its configuration was deleted after its export, and the history has its
    /// content. Returns whether that is so.
    fn remove(&mut self, name: &ResourceName, later: Option<&LaterChanges>) -> Result<bool> {
        let Some(later) = later.filter(|it| it.is_deleted) else { return Ok(false) };
        let Some(note) = self.old_notes.get(name) else { return Ok(false) };
        let key = name.to_string();
        let path = work_tree::resolve(self.root).join(&key);
        let file = LocalFile::read(&path)?;
        let is_section_edited =
            without(self.about.take(&key), &note.metadata) != FileMetadata::default();
        // A linked directory has files of other names too, and a file can be the target of a link.
        let is_shared = path.parent().is_some_and(|it| work_tree::resolve(it) != it)
            || self.paths.contains(&path);
        if is_shared || is_section_edited || later.versions.is_disjoint(&file.digests()) {
            return Ok(false);
        }
        // Of a symbolic link, only the link is removed.
        let seen = Some(fs::symlink_metadata(&path)?);
        self.changes.push(FileChange { path, seen, action: FileAction::Remove });
        self.sections.insert(key, FileMetadata::default());
        self.notes.set(name, None);
        Ok(true)
    }

    fn write(mut self) -> Result<TreeOutcome> {
        if !self.sections.is_empty() {
            let path = self.about_file.path.display().to_string();
            let old = text_file::decode(&self.about_file.bytes, None)?;
            let new = metadata_edit::with_sections(&old, &self.sections)
                .with_context(|| format!("cannot update {path}"))?;
            if new != old {
                self.changes.push(self.about_file.change(FileAction::Write(new.into_bytes())));
            }
        }
        self.changes.extend(self.notes.changes(self.root)?);
        // With a handler, Ctrl-C does not end the process between two files.
        let _handlers = [SignalKind::interrupt(), SignalKind::terminate()].map(signal);
        file_transaction::commit(&self.changes)?;
        Ok(self.outcome)
    }
}

/// Returns the fields whose value is not that in `other`.
fn without(mut metadata: FileMetadata, other: &FileMetadata) -> FileMetadata {
    for (field, (_, other)) in metadata.fields_mut().into_iter().zip(other.fields()) {
        field.take_if(|it| Some(it.as_str()) == other);
    }
    metadata
}
