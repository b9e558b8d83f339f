//! `quorate apply` and `quorate config import`: plan the differences between the input and the server,
//! and publish them.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use quorate::api::native_types::plan::{DiffScope, PlanReport};
use quorate::domain::config::masking::is_rules_key;
use quorate::domain::rollout::record::PlannedOperation;

use super::apply_plan::ApplyPlan;
use super::base::{AbortStage, BaseTree};
use super::conflicts::ConflictReport;
use super::export_notes::ExportNotes;
use super::input::TransferInput;
use super::planner::UploadPlanner;
use super::records;
use super::upload::{ApplyMode, ConfigUpload};
use crate::cli::config::{omissions, publishing};
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::submit::plan::{ChangePlan, PlannedBatch, republish};
use crate::cli::safe_changes::submit::report::{Submitted, UndoOutput};
use crate::cli::safe_changes::submit::{Submission, submit};
use crate::client::change_request::{split_batches, split_rollouts};
use crate::client::resource_name::ResourceName;
use crate::client::response::error_status;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::print_error;

/// A plan, and the inputs for making it again.
struct PlannedUpload<'a> {
    planner: UploadPlanner<'a>,
    plan: ApplyPlan,
}

impl ChangePlan for PlannedUpload<'_> {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        let changes = &self.plan.changes;
        let upload = self.planner.upload;
        let batches = if upload.rollout.is_requested() && !upload.is_atomic() {
            split_rollouts(changes)
        } else {
            split_batches(changes, upload.is_atomic())
        };
        batches.into_iter().map(PlannedBatch::Configs).collect()
    }

    fn review(&mut self, _ctx: &CommandContext, plan: &PlanReport) -> Result<()> {
        self.plan.render(plan);
        Ok(())
    }

    fn source(&self, name: &ResourceName) -> Option<String> {
        self.planner.input.configs.get(name).map(|config| config.source.to_string())
    }

    fn compared_revision(&self, name: &ResourceName) -> Option<u64> {
        self.plan.revisions.get(name).copied()
    }

    fn protects_pending_rollouts(&self) -> bool {
        matches!(self.planner.upload.mode, ApplyMode::Import { .. })
    }

    fn unchanged_names(&self) -> Vec<ResourceName> {
        self.plan.unchanged.iter().rev().map(|(_, name)| name.clone()).collect()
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
        for name in deleted.iter().filter(|name| self.planner.input.configs.contains_key(name)) {
            if plan.changes.iter().all(|change| change.name() != *name) {
                plan.changes.extend(republish(ctx, name).await?);
                plan.record("created", name, &format!("+ {name} (again, after the abort)"));
            }
        }
        Ok(())
    }

    async fn replan(&mut self, ctx: &CommandContext) -> Result<()> {
        self.planner.aborts = AbortStage::Done;
        let plan = self.planner.plan(ctx).await?;
        self.plan = check_conflicts(ctx, &self.planner, plan).await?;
        Ok(())
    }
}

impl ConfigUpload {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let mut input = self.read(ctx.namespace.as_deref())?;
        self.check_flags(ctx, &mut input)?;
        self.check_place(ctx, &input).await?;
        for note in &input.notes {
            print_error(note);
        }
        input.validate(ctx).await?;
        self.check_invalid(&input)?;
        let base = self.base.as_deref().map(|path| self.folder(path, ctx.namespace.as_deref()));
        let base = base.map(|folder| BaseTree::read(&folder, &self.groups, &input)).transpose()?;
        let uses_records = self.keeps_records(&input) && base.is_none();
        let notes = if uses_records {
            ExportNotes::read(&self.directory(&input), self.prunes())?
        } else {
            ExportNotes::default()
        };
        let all = self.load_rollouts(ctx).await?;
        let aborts =
            if self.rollout.abort_rollouts { AbortStage::Ahead } else { AbortStage::NotRequested };
        let planner = UploadPlanner {
            upload: &self,
            input: &input,
            base: base.as_ref(),
            notes: &notes,
            open: &all,
            aborts,
        };
        let plan = planner.plan(ctx).await?;
        if let Some(warning) = plan.records_warning.filter(|_| uses_records && !self.flags.force) {
            print_error(&format!("warning: {warning}"));
        }
        let plan = check_conflicts(ctx, &planner, plan).await?;
        let open = if self.reports_drift() {
            // A change that has not reached a configuration yet is no drift.
            OpenRollouts::default()
        } else {
            self.select_rollouts(ctx, &all, &input, &plan)?
        };
        let count = plan.changes.len();
        self.check_count(count)?;
        if !self.flags.dry_run {
            records::update(ctx, &plan.record_updates, count > 0).await?;
        }
        let creates_rollout = self.rollout.is_requested() && !self.flags.dry_run && count > 0;
        if creates_rollout {
            omissions::warn(&plan.omissions);
        }
        let mut planned = PlannedUpload { planner, plan };
        let changes_rules = planned.plan.changes.iter().any(|it| is_rules_key(it.name().parts()));
        let submission = Submission {
            flags: self.rollout.clone(),
            is_dry_run: self.flags.dry_run,
            force: self.flags.force,
            finds_secrets: matches!(self.mode, ApplyMode::Apply { .. }),
            diffs: match self.mode {
                ApplyMode::Apply { .. } => DiffScope::All,
                // The plans of the other batches would not obey the new masking rules.
                ApplyMode::Import { .. } if changes_rules && planned.batches().len() > 1 => {
                    DiffScope::None
                }
                // An import can create thousands of configurations.
                ApplyMode::Import { .. } => DiffScope::Existing,
            },
            open,
            undo: UndoOutput::Result,
            ..Submission::default()
        };
        let submitted = submit(ctx, &mut planned, submission).await;
        let PlannedUpload { planner, mut plan } = planned;
        let mut written = None;
        match submitted {
            Err(error) if creates_rollout && error_status(&error) == Some(409) => {
                return self.report_if_done(ctx, &planner).await?.ok_or(error);
            }
            Err(error) => return Err(error),
            Ok(Submitted::Unchanged) => {}
            Ok(Submitted::Requested(mut requested)) => {
                if ctx.is_json && !self.is_atomic() {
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
        let mut output = plan.report(ctx, written.as_ref());
        output.is_success &= !self.reports_drift() || plan.changes.is_empty();
        Ok(output)
    }

    /// Reads the open rollouts, unless the command does not determine the content of existing
    /// configurations.
    async fn load_rollouts(&self, ctx: &CommandContext) -> Result<OpenRollouts> {
        match self.mode {
            ApplyMode::Import { overwrite: false, .. } => Ok(OpenRollouts::default()),
            ApplyMode::Import { .. } | ApplyMode::Apply { .. } => OpenRollouts::load(ctx).await,
        }
    }

    /// Returns the open rollouts' changes to the configurations that the input determines.
    fn select_rollouts(
        &self,
        ctx: &CommandContext,
        all: &OpenRollouts,
        input: &TransferInput,
        plan: &ApplyPlan,
    ) -> Result<OpenRollouts> {
        let open = all.clone().within(|name, operation| {
            let is_determined =
                operation != PlannedOperation::Update || !self.only_creates(plan, name);
            input.configs.contains_key(name) && is_determined || self.would_prune(input, plan, name)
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

    /// Returns the output if nothing is left to do. A concurrent run may have submitted the same
    /// changes, and its rollout may have completed.
    async fn report_if_done(
        &self,
        ctx: &CommandContext,
        planner: &UploadPlanner<'_>,
    ) -> Result<Option<CommandOutput>> {
        let all = self.load_rollouts(ctx).await?;
        let mut plan = planner.plan(ctx).await?;
        let open = self.select_rollouts(ctx, &all, planner.input, &plan)?;
        plan.render(&PlanReport::default());
        let is_done = open.ids().is_empty() && plan.changes.is_empty();
        Ok(is_done.then(|| plan.report(ctx, None)))
    }
}

/// Returns a plan, or fails if it would lose a change on the server. A drift report lists those instead.
async fn check_conflicts(
    ctx: &CommandContext,
    planner: &UploadPlanner<'_>,
    mut plan: ApplyPlan,
) -> Result<ApplyPlan> {
    let UploadPlanner { upload, open, aborts, .. } = *planner;
    let report = ConflictReport { ctx, base: upload.base.as_deref(), open, aborts };
    if upload.reports_drift() {
        let conflicts = std::mem::take(&mut plan.conflicts);
        for (conflict, line) in conflicts.iter().zip(report.lines(&conflicts).await) {
            plan.record("conflicts", &conflict.name, &format!("! {line}"));
        }
    } else {
        report.reject_near_misses(&plan.near_misses)?;
        report.reject(&plan.conflicts).await?;
    }
    Ok(plan)
}
