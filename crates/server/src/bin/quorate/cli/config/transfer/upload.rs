//! The options of `quorate apply` and `config import`: what they read, and what they may change.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use quorate::codec::shell;
use quorate::domain::operation::config_kind::{BulkOperation, ConfigKind};

use super::apply_plan::ApplyPlan;
use super::args::TransferFlags;
use super::directory::Folder;
use super::file_names::{can_be_file, is_hidden};
use super::import_formats::{DefaultNames, ExportFile, FileFormat, has_extension};
use super::input::{Layout, TransferInput};
use super::tree_place::{find_place, place_in_tree};
use super::unmanaged::TreeLevel;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::client::change_request::MAX_CHANGES;
use crate::client::resource_name::{DEFAULT_GROUP, ResourceName};
use crate::terminal::output::pluralize;
use crate::terminal::work_tree;

/// The procedure that `quorate apply` and `config import` share.
pub(super) struct ConfigUpload {
    /// A directory or a file.
    pub(super) path: PathBuf,
    /// The directory or file that was last applied.
    pub(super) base: Option<PathBuf>,
    pub(super) names: DefaultNames,
    /// The groups of a tree that `apply` covers. Empty selects all.
    pub(super) groups: BTreeSet<String>,
    pub(super) mode: ApplyMode,
    pub(super) rollout: RolloutFlags,
    pub(super) flags: TransferFlags,
}

/// Distinguishes `quorate apply` from `config import`, and holds the flags that are specific to
/// each.
#[derive(Debug, Clone, Copy)]
pub(super) enum ApplyMode {
    /// Makes all changes atomically. A single file is the content of one configuration.
    Apply { prune: bool, reports_drift: bool },
    /// Makes the changes in batches. A single file is an export.
    Import { format: Option<FileFormat>, overwrite: bool, skip_invalid: bool },
}

impl ConfigUpload {
    pub(super) const fn prunes(&self) -> bool {
        matches!(self.mode, ApplyMode::Apply { prune: true, .. })
    }

    /// Returns whether the command only compares, and reports any difference by its exit code.
    pub(super) const fn reports_drift(&self) -> bool {
        matches!(self.mode, ApplyMode::Apply { reports_drift: true, .. })
    }

    /// Returns whether all changes must fit in one request.
    pub(super) const fn is_atomic(&self) -> bool {
        matches!(self.mode, ApplyMode::Apply { reports_drift: false, .. })
    }

    /// Returns whether the cluster records the files. A single file outside a tree is only another
    /// way to publish.
    pub(super) fn keeps_records(&self, input: &TransferInput) -> bool {
        matches!(self.mode, ApplyMode::Apply { .. })
            && (input.layout != Layout::File || self.is_file_of_tree(input))
    }

    fn is_file_of_tree(&self, input: &TransferInput) -> bool {
        let directory = self.directory(input);
        // A fresh checkout may have neither an `about.toml` nor an export's notes.
        let is_at_own_name =
            |name: &ResourceName| directory.ends_with(Path::new(&name.namespace).join(&name.group));
        input.configs.keys().any(is_at_own_name) || place_in_tree(&directory, 2).is_some()
    }

    /// Returns the absolute path of the input's directory, or of the one that has its single file.
    pub(super) fn directory(&self, input: &TransferInput) -> PathBuf {
        let mut path = std::path::absolute(&self.path).unwrap_or_else(|_| self.path.clone());
        if input.layout == Layout::File {
            path.pop();
        }
        path
    }

    /// Returns whether a file only creates its configuration, whose content then belongs to Dubbo.
    pub(super) fn only_creates(&self, plan: &ApplyPlan, name: &ResourceName) -> bool {
        matches!(self.mode, ApplyMode::Apply { .. }) && plan.belongs_to_dubbo(name)
    }

    /// Returns whether the command would delete a configuration with this name if it had no file.
    pub(super) fn would_prune(
        &self,
        input: &TransferInput,
        plan: &ApplyPlan,
        name: &ResourceName,
    ) -> bool {
        self.prunes()
            && input.covers(name)
            && can_be_file(name)
            && !input.unmanaged.contains(name)
            && !plan.belongs_to_dubbo(name)
            && ConfigKind::by_name(name.parts()).exclusion(BulkOperation::Prune).is_none()
    }

    /// Fails if `count` changes do not fit in the one request of `apply`.
    pub(super) fn check_count(&self, count: usize) -> Result<()> {
        ensure!(
            !self.is_atomic() || count <= MAX_CHANGES,
            "cannot apply {count} changes atomically: the limit is {MAX_CHANGES}. Apply \
             one namespace or group at a time, or use `quorate config import --overwrite`, which \
             deletes nothing"
        );
        Ok(())
    }

    pub(super) fn folder<'a>(&'a self, path: &'a Path, namespace: Option<&'a str>) -> Folder<'a> {
        let encoding = self.flags.encoding.as_deref();
        Folder { path, encoding, namespace, group: self.names.group.as_deref() }
    }

    pub(super) fn read(&self, namespace: Option<&str>) -> Result<TransferInput> {
        let Self { path, names, .. } = self;
        let label = path.display();
        work_tree::reject_escaping_links(path)?;
        let metadata = fs::metadata(path).with_context(|| format!("cannot read {label}"))?;
        let folder = self.folder(path, namespace);
        match self.mode {
            ApplyMode::Apply { .. } if metadata.is_dir() => folder.read_groups(&self.groups),
            ApplyMode::Apply { .. } if has_extension(path, "zip") => {
                bail!(
                    "cannot apply a ZIP archive; run `quorate config import {}`",
                    shell::quote(&path.to_string_lossy())
                )
            }
            ApplyMode::Apply { .. } => folder.read_file(),
            ApplyMode::Import { format, .. } if metadata.is_dir() => {
                ensure!(
                    format.is_none() && names.prefix.is_empty(),
                    "--format and --prefix apply only to files, but {label} is a directory"
                );
                folder.read()
            }
            ApplyMode::Import { format, .. } => {
                let unmanaged = folder.enclosing(TreeLevel::File)?;
                if let Some(name) = unmanaged.own_file() {
                    let input = TransferInput::exported(&name.namespace);
                    return Ok(TransferInput { unmanaged_files: vec![name], ..input });
                }
                let file = ExportFile { path, format, encoding: folder.encoding, namespace, names };
                Ok(file.read()?.without(&unmanaged))
            }
        }
    }

    /// Rejects `--prune` unless the input and the flags state exactly what it may delete.
    pub(super) fn check_flags(
        &self,
        ctx: &CommandContext,
        input: &mut TransferInput,
    ) -> Result<()> {
        let prune = self.prunes();
        let path = self.path.display();
        let has_group = self.names.group.is_some();
        ensure!(
            self.groups.len() <= 1 || matches!(input.layout, Layout::Tree | Layout::Export),
            "several --group flags need the layout NAMESPACE/GROUP/DATA-ID, but {path} belongs to \
             one group"
        );
        match input.layout {
            Layout::File => ensure!(!prune, "--prune requires a directory, but {path} is a file"),
            Layout::Flat => ensure!(
                !prune || has_group && ctx.namespace.is_some(),
                "{path} is a flat directory, so --prune requires --namespace and --group to select \
                 the group to prune"
            ),
            Layout::Tree if !self.groups.is_empty() => self.check_groups()?,
            Layout::Tree if has_group => {
                input.notes.push(format!("--group has no effect: {path} has group directories"));
            }
            Layout::Export => {
                ensure!(!prune, "cannot prune: {path} is an export, which may be partial")
            }
            Layout::Tree => {}
        }
        Ok(())
    }

    /// Rejects a part of a tree that an omitted flag would send to another namespace or group.
    pub(super) async fn check_place(
        &self,
        ctx: &CommandContext,
        input: &TransferInput,
    ) -> Result<()> {
        let Some(first) = input.configs.keys().next() else { return Ok(()) };
        let command = match self.mode {
            ApplyMode::Apply { .. } => "apply -f",
            ApplyMode::Import { .. } if self.path.is_dir() => "config import",
            ApplyMode::Import { .. } => return Ok(()),
        };
        let depth = match input.layout {
            Layout::Tree => return Ok(()),
            Layout::Export => 1,
            Layout::Flat | Layout::File => 2,
        };
        let namespace_flag = ctx.namespace.as_deref().filter(|_| !ctx.is_namespace_inherited);
        let flags = [
            ("--namespace", namespace_flag, ctx.default_namespace()),
            ("--group", self.names.group.as_deref(), DEFAULT_GROUP),
        ];
        if flags.iter().take(depth).all(|(_, given, _)| given.is_some()) {
            return Ok(());
        }
        let place = find_place(ctx, &self.directory(input), depth, &first.group).await?;
        let Some(place) = place else { return Ok(()) };
        let path = self.path.to_string_lossy();
        let mut words = vec![format!("{command} {}", shell::quote(&path))];
        let mut omitted = Vec::new();
        for ((flag, given, default), part) in flags.into_iter().zip(&place) {
            words.push(shell::option(flag, given.unwrap_or(part)));
            if given.is_none() && part != default {
                omitted.push(format!("without {flag} it would go to {default}"));
            }
        }
        words.extend(self.flags.dry_run.then(|| "--dry-run".to_owned()));
        ensure!(
            omitted.is_empty(),
            "{path} belongs to {} in its tree, but {}. Nothing was changed. Add the flags to your \
             command, as in `{}`",
            place.join("/"),
            omitted.join(", and "),
            ctx.command(&words.join(" "))
        );
        Ok(())
    }

    /// Rejects a group that no namespace of the tree has, because a misspelled one would apply nothing.
    fn check_groups(&self) -> Result<()> {
        let namespaces = subdirectories(&self.path);
        let found: BTreeSet<_> =
            namespaces.iter().flat_map(|it| subdirectories(&self.path.join(it))).collect();
        let Some(missing) = self.groups.difference(&found).next() else { return Ok(()) };
        bail!(
            "{} has no directory for the group {missing:?}. Correct --group, or add the directory \
             with a .gitkeep file if the group has no configurations",
            self.path.display()
        )
    }

    /// Fails with a list of all invalid entries, unless `--skip-invalid` leaves something to import.
    pub(super) fn check_invalid(&self, input: &TransferInput) -> Result<()> {
        let advice = match self.mode {
            _ if input.invalid.is_empty() => return Ok(()),
            _ if input.configs.is_empty() => "",
            ApplyMode::Import { skip_invalid: true, .. } => return Ok(()),
            ApplyMode::Import { .. } => " Pass --skip-invalid to import the valid entries.",
            ApplyMode::Apply { .. } => "",
        };
        bail!(
            "found {} in {}:\n  {}\nNothing was changed.{advice}",
            pluralize(input.invalid.len(), "problem"),
            self.path.display(),
            input.invalid.join("\n  ")
        )
    }
}

/// Returns the names of the subdirectories that a scan of `path` visits.
fn subdirectories(path: &Path) -> Vec<String> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let names = entries.filter(|it| it.path().is_dir()).map(|it| it.file_name().into_string());
    names.flatten().filter(|name| !is_hidden(name)).collect()
}
