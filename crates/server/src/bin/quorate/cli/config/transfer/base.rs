//! Finds the configurations that have changed on the server since the last apply, which the cluster's
//! records or the files of `--base` describe.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};

use super::content::is_redelivered;
use super::digests::{DigestComparison, digests_of};
use super::directory::{Folder, NoConfigFiles};
use super::export_notes::ExportNotes;
use super::export_replaced::FileParts;
use super::input::{InputConfig, Layout, TransferInput};
use super::records::AppliedFiles;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::pluralize;
use crate::terminal::work_tree;

/// The files of `--base`.
pub(super) struct BaseTree {
    pub(super) files: AppliedFiles,
}

impl BaseTree {
    /// Reads the base with the options of the new input. One without configurations is valid, because
    /// nothing was applied before the first run.
    ///
    /// # Errors
    /// The base is missing or invalid.
    pub(super) fn read(
        folder: &Folder<'_>,
        groups: &BTreeSet<String>,
        new: &TransferInput,
    ) -> Result<Self> {
        let path = folder.path;
        let label = path.display();
        work_tree::reject_escaping_links(path)?;
        let metadata = path.metadata().with_context(|| {
            format!("cannot read --base {label} (for the first run, pass an empty directory)")
        })?;
        ensure!(
            metadata.is_dir() || new.layout == Layout::File,
            "--base {label} is a file, but --folder is a directory"
        );
        let input = if metadata.is_dir() { folder.read_groups(groups) } else { folder.read_file() };
        let mut input = match input {
            Err(error) if error.is::<NoConfigFiles>() => TransferInput::default(),
            input => input.with_context(|| format!("cannot read --base {label}"))?,
        };
        ensure!(
            input.invalid.is_empty(),
            "found {} in --base {label}:\n  {}\nNothing was changed.",
            pluralize(input.invalid.len(), "problem"),
            input.invalid.join("\n  ")
        );
        // The earlier copy of a single file can have any name.
        if input.layout == Layout::File {
            input.configs = new.configs.keys().cloned().zip(input.configs.into_values()).collect();
        }
        let files = input.configs.iter().map(|(name, it)| (name.clone(), digests_of(name, it)));
        Ok(Self { files: files.collect() })
    }
}

/// The progress of `--abort-rollouts`. A rollout creates its new configurations when it starts, and an
/// abort deletes them. Neither is a change that somebody else has made.
#[derive(Clone, Copy)]
pub(super) enum AbortStage {
    NotRequested,
    Ahead,
    Done,
}

/// A configuration whose version on the server would be lost.
pub(super) struct Conflict {
    pub(super) name: ResourceName,
    /// Whether the server has the configuration.
    pub(super) exists: bool,
    /// Whether it has a record, or a file in `--base`.
    pub(super) was_applied: bool,
    /// Whether it equals its record, but was applied from a file that this Git branch has never had.
    pub(super) is_foreign: bool,
}

impl Conflict {
    pub(super) fn foreign(name: &ResourceName) -> Self {
        Self { name: name.clone(), exists: true, was_applied: true, is_foreign: true }
    }
}

/// Compares each configuration that a plan would write with the file that was last applied.
#[derive(Clone, Copy)]
pub(super) struct BaseCheck<'a> {
    pub(super) applied: &'a AppliedFiles,
    /// The versions that an export has written to the input. `None` with `--base`, which decides alone.
    pub(super) notes: Option<&'a ExportNotes>,
    pub(super) open: &'a OpenRollouts,
    pub(super) aborts: AbortStage,
}

impl BaseCheck<'_> {
    /// Returns a conflict if writing over `live` would lose a change that was made on the server.
    /// `new` is the file and the content to publish, or `None` for a deletion.
    pub(super) fn conflict(
        &self,
        name: &ResourceName,
        live: &CurrentConfig,
        new: Option<(&InputConfig, &str)>,
    ) -> Option<Conflict> {
        let exists = live.content().is_some();
        let applied = self.applied.get(name);
        let is_from_rollout = self.open.creator_of(name).is_some()
            && match self.aborts {
                AbortStage::NotRequested => false,
                AbortStage::Ahead => applied.is_none(),
                AbortStage::Done => !exists,
            };
        let is_accounted_for = applied.map_or(!exists, |applied| {
            let compared = DigestComparison { name, applied, live };
            compared.is_unchanged()
                && new.is_none_or(|(file, content)| {
                    !compared.replaces_unknown_field(&file.metadata)
                        && !compared.undoes_freeze_change(content)
                })
        });
        let is_intended = || match new {
            Some((file, _)) => self.is_edited_export(name, file, live),
            None => self.is_exported(name, live),
        };
        let is_conflict = !is_from_rollout && !is_accounted_for && !is_intended();
        is_conflict.then(|| Conflict {
            name: name.clone(),
            exists,
            was_applied: applied.is_some(),
            is_foreign: false,
        })
    }

    /// Returns whether a file started as an export of exactly this version. The notes outlive an export
    /// that is discarded, which brings back the applied file, or the parts that the export replaced.
    fn is_edited_export(
        &self,
        name: &ResourceName,
        file: &InputConfig,
        live: &CurrentConfig,
    ) -> bool {
        let Some(note) = self.notes.and_then(|it| it.get(name)) else { return false };
        self.is_exported(name, live)
            && self.applied.get(name) != Some(&digests_of(name, file))
            && !note.replaced.is_restored_by(&FileParts::of(&file.content, &file.metadata))
    }

    /// Returns whether an export has written exactly this version to the input.
    fn is_exported(&self, name: &ResourceName, live: &CurrentConfig) -> bool {
        let version = self.notes.zip(live.md5());
        version.is_some_and(|(notes, md5)| notes.vouches_for(name, live.revision, &md5))
    }

    /// Returns whether `live` is the new file after a redelivery, and therefore needs no publish. If
    /// the earlier file has the further newlines too, the new file removes them on purpose.
    pub(super) fn keeps_redelivery(
        &self,
        name: &ResourceName,
        new: &InputConfig,
        live: &CurrentConfig,
    ) -> bool {
        let has_newlines = |applied| DigestComparison { name, applied, live }.has_content();
        is_redelivered(name, new, live)
            && !self.applied.get(name).is_some_and(has_newlines)
            && !self.is_exported(name, live)
    }

    /// Returns whether a file that differs from `live` is known to have been edited.
    pub(super) fn is_edited(
        &self,
        name: &ResourceName,
        new: &InputConfig,
        live: &CurrentConfig,
    ) -> bool {
        // A base lists every earlier file, but one that never equaled the server has no record.
        let is_new = self.notes.is_none();
        self.is_edited_export(name, new, live)
            || self.applied.get(name).map_or(is_new, |it| *it != digests_of(name, new))
    }
}
