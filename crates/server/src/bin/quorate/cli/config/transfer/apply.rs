//! `quorate apply` and `quorate config import`: compare the input with the server and publish the
//! differences.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::ConfigSummary;
use quorate::api::native_types::plan::{DiffScope, PlanReport};
use quorate::codec::form::encoded;
use quorate::codec::shell;
use quorate::domain::config::masking::is_rules_key;
use quorate::domain::config::omissions::{STAYS_ACTIVE, mark_withdrawn};
use quorate::domain::operation::config_kind::{BulkOperation, ConfigKind};
use quorate::domain::operation::dubbo::has_dubbo_name;
use quorate::domain::operation::registry_document::RegistryDocument;
use quorate::domain::rollout::record::PlannedOperation;

use super::apply_plan::ApplyPlan;
use super::args::TransferFlags;
use super::base::{AbortStage, BaseCheck, BaseTree};
use super::content::content_for;
use super::directory::Folder;
use super::file_names::can_be_file;
use super::import_formats::{DefaultNames, ExportFile, FileFormat, has_extension};
use super::input::{InputConfig, Layout, TransferInput};
use super::registry::{self, listed_documents};
use super::unmanaged::TreeLevel;
use crate::cli::config::{omissions, publishing};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::cli::safe_changes::submit::plan::{ChangePlan, PlannedBatch, republish};
use crate::cli::safe_changes::submit::report::{Submitted, UndoOutput};
use crate::cli::safe_changes::submit::{Submission, submit};
use crate::client::change_request::{
    ConfigChange, MAX_CHANGES, is_up_to_date, publish, row_matches, split_batches, split_rollouts,
};
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::client::response::error_status;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{pluralize, print_error};

/// The procedure that `quorate apply` and `config import` share.
pub(super) struct ConfigUpload {
    /// A directory or a file.
    pub(super) path: PathBuf,
    /// The directory or file that was last applied.
    pub(super) base: Option<PathBuf>,
    pub(super) names: DefaultNames,
    pub(super) mode: ApplyMode,
    pub(super) rollout: RolloutFlags,
    pub(super) flags: TransferFlags,
}

/// Distinguishes `quorate apply` from `config import`, and holds the flags that are specific to
/// each.
#[derive(Debug, Clone, Copy)]
pub(super) enum ApplyMode {
    /// Makes all changes atomically. A single file is the content of one configuration.
    Apply { prune: bool },
    /// Makes the changes in batches. A single file is an export.
    Import { format: Option<FileFormat>, overwrite: bool, skip_invalid: bool },
}

/// A plan, and the inputs for making it again.
struct PlannedUpload<'a> {
    upload: &'a ConfigUpload,
    input: &'a TransferInput,
    base: Option<BaseCheck<'a>>,
    plan: ApplyPlan,
}

impl ChangePlan for PlannedUpload<'_> {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        let changes = &self.plan.changes;
        let batches = match self.upload.mode {
            ApplyMode::Apply { .. } => split_batches(changes, true),
            ApplyMode::Import { .. } if self.upload.rollout.is_requested() => {
                split_rollouts(changes)
            }
            ApplyMode::Import { .. } => split_batches(changes, false),
        };
        batches.into_iter().map(PlannedBatch::Configs).collect()
    }

    fn review(&mut self, _ctx: &CommandContext, plan: &PlanReport) -> Result<()> {
        self.plan.render(plan);
        Ok(())
    }

    fn source(&self, name: &ResourceName) -> Option<String> {
        self.input.configs.get(name).map(|config| config.source.to_string())
    }

    fn preamble(&self) -> &str {
        &self.plan.text
    }

    async fn expect_deletions(
        &mut self,
        ctx: &CommandContext,
        deleted: &BTreeSet<ResourceName>,
    ) -> Result<()> {
        let plan = &mut self.plan;
        plan.changes.retain(|it| it.as_publish().is_some() || !deleted.contains(&it.name()));
        for name in deleted.iter().filter(|name| self.input.configs.contains_key(name)) {
            if plan.changes.iter().all(|change| change.name() != *name) {
                plan.changes.extend(republish(ctx, name).await?);
                plan.record("created", name, &format!("+ {name} (again, after the abort)"));
            }
        }
        Ok(())
    }

    async fn replan(&mut self, ctx: &CommandContext) -> Result<()> {
        if let Some(base) = &mut self.base {
            base.aborts = AbortStage::Done;
        }
        self.plan = self.upload.plan(ctx, self.input, self.base.as_ref()).await?;
        Ok(())
    }
}

impl ConfigUpload {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let mut input = self.read(ctx.namespace.as_deref())?;
        self.check_flags(ctx, &mut input)?;
        for note in &input.notes {
            print_error(note);
        }
        input.validate(ctx).await?;
        self.check_invalid(&input)?;
        let base = self.base.as_deref().map(|path| self.folder(path, ctx.namespace.as_deref()));
        let base = base.map(|folder| BaseTree::read(&folder, &input)).transpose()?;
        let open = self.open_rollouts(ctx, &input).await?;
        let aborts =
            if self.rollout.abort_rollouts { AbortStage::Ahead } else { AbortStage::NotRequested };
        let base = base.as_ref().map(|base| BaseCheck { base, new: &input, open: &open, aborts });
        let mut plan = self.plan(ctx, &input, base.as_ref()).await?;
        let count = plan.changes.len();
        let is_atomic = matches!(self.mode, ApplyMode::Apply { .. });
        self.check_count(count)?;
        let creates_rollout = self.rollout.is_requested() && !self.flags.dry_run && count > 0;
        if creates_rollout {
            omissions::warn(&plan.omissions);
        }
        let mut planned = PlannedUpload { upload: &self, input: &input, base, plan };
        let changes_rules = planned.plan.changes.iter().any(|it| is_rules_key(it.name().parts()));
        let submission = Submission {
            flags: self.rollout.clone(),
            is_dry_run: self.flags.dry_run,
            force: self.flags.force,
            finds_secrets: self.flags.dry_run && matches!(self.mode, ApplyMode::Apply { .. }),
            diffs: match self.mode {
                ApplyMode::Apply { .. } => DiffScope::All,
                // The plans of the other batches would not obey the new masking rules.
                ApplyMode::Import { .. } if changes_rules && planned.batches().len() > 1 => {
                    DiffScope::None
                }
                // An import can create thousands of configurations.
                ApplyMode::Import { .. } => DiffScope::Existing,
            },
            open: open.clone(),
            undo: UndoOutput::Result,
            ..Submission::default()
        };
        let submitted = submit(ctx, &mut planned, submission).await;
        plan = planned.plan;
        let mut written = None;
        match submitted {
            Err(error) if creates_rollout && error_status(&error) == Some(409) => {
                return self.report_if_done(ctx, &input).await?.ok_or(error);
            }
            Err(error) => return Err(error),
            Ok(Submitted::Unchanged) => {}
            Ok(Submitted::Requested(mut requested)) => {
                if ctx.is_json && !is_atomic {
                    requested.output.text = plan.to_json(&[], &requested.rollouts);
                }
                return Ok(requested.output);
            }
            Ok(Submitted::Rehearsed(verdict)) => {
                plan.has_only_mistakes = verdict.refusals.iter().all(|it| it.is_mistake());
                for reason in verdict.refusals.iter().map(|it| it.describe()) {
                    plan.outcomes.entry("refused").or_default().push(reason);
                }
            }
            Ok(Submitted::Written(result)) => written = Some(result),
        }
        let results = written.iter().flat_map(|written| &written.results);
        for held_back in results.clone().filter_map(|result| publishing::held_back(result)) {
            print_error(&format!("warning: {held_back}"));
        }
        plan.extend_omissions(results.flat_map(|result| result.omissions.clone()).collect());
        Ok(plan.report(ctx, written.as_ref()))
    }

    /// Fails if `count` changes do not fit in the one request of `apply`.
    fn check_count(&self, count: usize) -> Result<()> {
        ensure!(
            matches!(self.mode, ApplyMode::Import { .. }) || count <= MAX_CHANGES,
            "cannot apply {count} changes atomically: the limit is {MAX_CHANGES}. Apply the \
             directory of one namespace or group at a time, or use `quorate config import \
             --overwrite`, which deletes nothing"
        );
        Ok(())
    }

    /// Returns the open rollouts' changes to the configurations that the input determines.
    async fn open_rollouts(
        &self,
        ctx: &CommandContext,
        input: &TransferInput,
    ) -> Result<OpenRollouts> {
        let prune = match self.mode {
            ApplyMode::Apply { prune } => prune,
            ApplyMode::Import { overwrite: true, .. } => false,
            // Such an import does not determine the content of existing configurations.
            ApplyMode::Import { overwrite: false, .. } => return Ok(OpenRollouts::default()),
        };
        let all = OpenRollouts::load(ctx).await?;
        let open = all.clone().within(|name, operation| {
            let is_determined = operation != PlannedOperation::Update || !self.only_creates(name);
            input.configs.contains_key(name) && is_determined
                || prune && self.is_prunable(input, name)
        });
        // An abort undoes all changes of its rollout, such as that of a password.
        let ids = open.ids();
        let unmanaged = all.find(|name, id| ids.contains(&id) && input.unmanaged.contains(name));
        if let Some(row) = unmanaged.filter(|_| self.rollout.abort_rollouts) {
            bail!(
                "rollout {} also changes {}, which about.toml lists as unmanaged. Nothing was \
                 changed. Wait for the rollout to end, or abort all of it with `{}`",
                row.rollout,
                ResourceName::from(&row.name),
                ctx.command(&format!("rollout abort {}", row.rollout))
            );
        }
        Ok(open)
    }

    /// Returns whether a file only creates its configuration, whose content then belongs to Dubbo.
    fn only_creates(&self, name: &ResourceName) -> bool {
        matches!(self.mode, ApplyMode::Apply { .. }) && has_dubbo_name(name.parts())
    }

    /// Returns whether `--prune` would delete a configuration with this name if it had no file.
    fn is_prunable(&self, input: &TransferInput, name: &ResourceName) -> bool {
        input.namespaces.contains(&name.namespace)
            && (input.layout == Layout::Tree || name.group == self.names.group())
            && can_be_file(name)
            && !input.unmanaged.contains(name)
            && !has_dubbo_name(name.parts())
            && ConfigKind::by_name(name.parts()).exclusion(BulkOperation::Prune).is_none()
    }

    /// Returns the output if nothing is left to do. A concurrent run may have submitted the same
    /// changes, and its rollout may have completed.
    async fn report_if_done(
        &self,
        ctx: &CommandContext,
        input: &TransferInput,
    ) -> Result<Option<CommandOutput>> {
        if !self.open_rollouts(ctx, input).await?.ids().is_empty() {
            return Ok(None);
        }
        let mut plan = self.plan(ctx, input, None).await?;
        plan.render(&PlanReport::default());
        Ok(plan.changes.is_empty().then(|| plan.report(ctx, None)))
    }

    fn folder<'a>(&'a self, path: &'a Path, namespace: Option<&'a str>) -> Folder<'a> {
        let encoding = self.flags.encoding.as_deref();
        Folder { path, encoding, namespace, group: self.names.group.as_deref() }
    }

    fn read(&self, namespace: Option<&str>) -> Result<TransferInput> {
        let Self { path, names, .. } = self;
        let label = path.display();
        let metadata = fs::metadata(path).with_context(|| format!("cannot read {label}"))?;
        let folder = self.folder(path, namespace);
        match self.mode {
            ApplyMode::Apply { .. } if metadata.is_dir() => folder.read(),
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
    fn check_flags(&self, ctx: &CommandContext, input: &mut TransferInput) -> Result<()> {
        let prune = matches!(self.mode, ApplyMode::Apply { prune: true });
        let path = self.path.display();
        let has_group = self.names.group.is_some();
        match input.layout {
            Layout::File => ensure!(!prune, "--prune requires a directory, but {path} is a file"),
            Layout::Flat => ensure!(
                !prune || has_group && ctx.namespace.is_some(),
                "{path} is a flat directory, so --prune requires --namespace and --group to select \
                 the group to prune"
            ),
            Layout::Tree if has_group => {
                ensure!(
                    !prune,
                    "cannot limit --prune to one group, because {path} has the layout \
                     NAMESPACE/GROUP/DATA-ID. Remove --group, or apply the group's directory"
                );
                input.notes.push(format!("--group has no effect: {path} has group directories"));
            }
            Layout::Export => {
                ensure!(!prune, "cannot prune: {path} is an export, which may be partial")
            }
            Layout::Tree => {}
        }
        Ok(())
    }

    /// Fails with a list of all invalid entries, unless `--skip-invalid` leaves something to import.
    fn check_invalid(&self, input: &TransferInput) -> Result<()> {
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

    async fn plan(
        &self,
        ctx: &CommandContext,
        input: &TransferInput,
        base: Option<&BaseCheck<'_>>,
    ) -> Result<ApplyPlan> {
        let mut plan = ApplyPlan::default();
        for name in &input.unmanaged_files {
            let line = format!("! skipped {name}: about.toml lists it as unmanaged");
            plan.record("unmanaged", name, &line);
        }
        for path in &input.ignored {
            plan.record("ignored", path, &format!("! ignored {path}"));
        }
        for name in &input.empty {
            plan.record("empty", name, &format!("! skipped {name}: the value is empty"));
        }
        for problem in &input.invalid {
            plan.record("invalid", problem, &format!("! skipped {problem}"));
        }
        let prune = matches!(self.mode, ApplyMode::Apply { prune: true });
        let mut rows = BTreeMap::new();
        for namespace in &input.namespaces {
            // Skip a namespace that has nothing left to publish. Its ID may be invalid, which would
            // fail the request.
            if !prune && !input.configs.keys().any(|name| name.namespace == *namespace) {
                continue;
            }
            // A stale list would make a file look as if it were already published.
            let path = format!(
                "/quorate/v1/configs?consistency=linearizable&namespace={}&",
                encoded(namespace)
            );
            let listed = ctx.all_rows::<ConfigSummary>(&path).await?;
            for row in listed {
                rows.insert(ResourceName::new(namespace, &row.name.group, &row.name.data_id), row);
            }
        }
        let existing: BTreeSet<ResourceName> = rows.keys().cloned().collect();
        let mut differing = Vec::new();
        for (name, config) in &input.configs {
            let content = content_for(&input.layout, name, config, None);
            if !rows.remove(name).is_some_and(|row| {
                row.is_readable() && row_matches(&row, &content, &config.metadata)
            }) {
                differing.push((name, config));
            }
        }
        let names = differing.iter().map(|(name, _)| *name).filter(|name| existing.contains(name));
        let mut stored = ctx.read_latest(&names.cloned().collect::<Vec<_>>()).await?;
        for (name, config) in differing {
            let live = stored.remove(name).unwrap_or_default();
            self.plan_publish(&mut plan, &input.layout, name, config, &live, base)?;
        }
        // Publish policies last, so that they do not block the later batches of an import. Publish
        // version indexes first, so that no batch has a document that is not listed yet.
        let is_index = |name: ResourceName| {
            RegistryDocument::named(&name.group, &name.name).is_some_and(|it| it == it.index())
        };
        plan.changes.sort_by_cached_key(|it| {
            (it.publishes_policy(), it.name().namespace, !is_index(it.name()))
        });
        if prune {
            rows.retain(|name, _| input.layout == Layout::Tree || name.group == self.names.group());
            plan.prune(ctx, input, rows, base).await?;
        }
        if let Some(base) = base {
            base.reject(ctx, &plan.conflicts).await?;
        }
        plan.count_left_to_dubbo();
        let removals = plan.changes.iter().filter(|change| change.as_publish().is_none());
        let removed: BTreeSet<_> = removals.map(ConfigChange::name).collect();
        plan.omissions.extend(plan.unlisted.intersection(&existing).map(registry::dropped_version));
        if self.flags.dry_run || self.rollout.is_requested() {
            plan.omissions.extend(registry::predict(&plan.changes, &existing));
        }
        let is_managed = |name: &ResourceName| {
            input.configs.contains_key(name) && !self.only_creates(name)
                || removed.contains(name)
                || prune && self.is_prunable(input, name)
        };
        plan.omissions.extend(ctx.gray_omissions(STAYS_ACTIVE, is_managed).await?);
        mark_withdrawn(&mut plan.omissions, |name| removed.iter().any(|it| it.parts() == name));
        Ok(plan)
    }

    fn plan_publish(
        &self,
        plan: &mut ApplyPlan,
        layout: &Layout,
        name: &ResourceName,
        config: &InputConfig,
        live: &CurrentConfig,
        base: Option<&BaseCheck<'_>>,
    ) -> Result<()> {
        let content = content_for(layout, name, config, live.content());
        if is_up_to_date(&content, &config.metadata, live)
            || base.is_some_and(|base| base.keeps_redelivery(name, live))
        {
            return Ok(());
        }
        if live.content().is_some() && self.only_creates(name) {
            plan.leave_to_dubbo(name);
            return Ok(());
        }
        if !plan.check_base(base, name, live) {
            return Ok(());
        }
        let change = publish(name, &content, &config.metadata, live);
        let exists = live.content().is_some();
        if exists && matches!(self.mode, ApplyMode::Import { overwrite: false, .. }) {
            let line = format!("! {name} exists and differs; pass --overwrite to replace it");
            plan.record("kept", name, &line);
            return Ok(());
        }
        // An export writes the key next to the files, where it stays when a user edits them.
        let key = &config.metadata.encrypted_data_key;
        if !self.flags.keep_data_keys && (key.is_none() || *key == live.encrypted_data_key) {
            live.check_keeps_data_key(name, Some(&content)).with_context(|| {
                format!("{} needs a new encryptedDataKey, or --keep-data-keys", config.source)
            })?;
        }
        let [before, after] =
            [live.content().unwrap_or_default(), &content].map(|it| listed_documents(name, it));
        plan.unlisted.extend(&before - &after);
        plan.add(change.into(), exists);
        Ok(())
    }
}
