//! `quorate config restore`: restores the configurations of a namespace, or of all, to an earlier time.

pub(in crate::cli) mod args;
mod backups;
mod from_backup;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, bail};
use quorate::api::native_types::config::ChangesResult;
use quorate::api::native_types::reach::ReachDraft;
use quorate::api::native_types::restore::{RestorePart, RestorePlanReport, RestoreRow};
use quorate::codec::date::iso8601;
use quorate::domain::config::atomic_changes::MAX_PARTS;
use quorate::domain::config::omissions::OmissionReason;
use quorate::domain::config::restore::MAX_BATCH_BYTES;
use quorate::domain::config::restore::past_state::{RestoreTarget, UnknownReason};
use quorate::domain::config::restore::plan::{RestoreOperation, RestoreScope};
use quorate::domain::config::restore::version::RestoredVersion;
use quorate::domain::rollout::record::PlannedOperation;
use quorate_core::key::NamespaceId;
use serde::Serialize;
use serde_json::json;

use self::args::ConfigRestoreArgs;
use self::from_backup::{EarlierVersion, LoadedPlan};
use super::diff::masked_diff::{LocalSide, StoredSide};
use super::omissions;
use crate::cli::applications::reach::{stored_draft, text_draft};
use crate::cli::context::{CommandContext, namespace_check};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::cli::safe_changes::submit::plan::{BuildingRoute, ChangePlan, PlannedBatch, republish};
use crate::cli::safe_changes::submit::report::{Submitted, UndoOutput};
use crate::cli::safe_changes::submit::{Question, Submission, submit};
use crate::client::change_request::ConfigChange;
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{pluralize, pretty_json, print, print_error};

/// Maximum number of diffs that the server is asked for. Each takes a request.
const MAX_STORED_DIFFS: usize = 20;

/// The `--json` output.
#[derive(Serialize)]
struct RestoreOutput<'a> {
    plan: &'a RestorePlanReport,
    /// One result per batch that was written.
    results: &'a [Received<ChangesResult>],
    #[serde(rename = "fromEarlierBackup", skip_serializing_if = "<[_]>::is_empty")]
    earlier: &'a [EarlierVersion],
}

/// A restore's plan, and the inputs for planning it again.
struct RestoreRun<'a> {
    args: &'a ConfigRestoreArgs,
    scope: RestoreScope,
    open: OpenRollouts,
    plan: LoadedPlan,
    /// Before an abort, the writes that will bring back what it deletes. They are only checked.
    kept: Vec<ConfigChange>,
}

impl ChangePlan for RestoreRun<'_> {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        let plan = &self.plan;
        let batch = |rows: &[RestoreRow]| {
            let parts: Vec<_> = rows.iter().map(|row| to_part(plan, row)).collect();
            PlannedBatch::Built {
                route: BuildingRoute::Restore,
                body: json!({"revision": plan.report.revision, "changes": parts}),
                drafts: rows.iter().map(|row| to_draft(plan, row)).collect(),
            }
        };
        let kept = (!self.kept.is_empty()).then_some(PlannedBatch::Configs(&self.kept));
        split_batches(&plan.report.changes).into_iter().map(batch).chain(kept).collect()
    }

    fn resume_arguments(&self) -> String {
        format!(" with --to {}", self.plan.report.revision)
    }

    async fn expect_deletions(
        &mut self,
        ctx: &CommandContext,
        deleted: &BTreeSet<ResourceName>,
    ) -> Result<()> {
        let report = &mut self.plan.report;
        let mut differing = changed_names(report);
        differing.extend(report.created_later.iter().map(ResourceName::from));
        for name in deleted.difference(&differing) {
            if self.scope.selects(name.parts()) && self.scope.exclusion(name.parts()).is_none() {
                self.kept.extend(republish(ctx, name).await?);
            }
        }
        report.changes.retain(|row| {
            row.change.operation != RestoreOperation::Remove
                || !deleted.contains(&ResourceName::from(&row.name))
        });
        Ok(())
    }

    async fn replan(&mut self, ctx: &CommandContext) -> Result<()> {
        self.kept.clear();
        let shown = changed_names(&self.plan.report);
        self.plan = self.args.plan(ctx, &self.scope).await?;
        if changed_names(&self.plan.report) != shown {
            self.present(ctx).await?;
        }
        self.args.obstacle(&self.plan.report).map_or(Ok(()), |obstacle| Err(anyhow!(obstacle)))
    }
}

impl RestoreRun<'_> {
    /// Prints the plan and its warnings.
    async fn present(&mut self, ctx: &CommandContext) -> Result<()> {
        let Self { args, open, plan, .. } = self;
        // The server reports only the rollouts that have started, even if this command aborts them.
        let conflicts = open.omissions("conflicts with the restore");
        plan.report.omissions.retain(|it| {
            it.reason != OmissionReason::Rollout
                || !conflicts.iter().any(|other| other.name() == it.name())
        });
        if !args.abort_rollouts && !args.request_approval {
            plan.report.omissions.extend(conflicts);
        }
        let report = &plan.report;
        if !ctx.is_json {
            args.show(ctx, plan).await?;
        }
        if report.omits_unreadable {
            print_error("warning: configurations that you may not read are not restored");
        }
        for EarlierVersion { name, backup, time } in &plan.earlier {
            print_error(&format!(
                "warning: {}: the history lacks its version at the target, so the plan has the \
                 version in the earlier backup {backup}, as of {}. It lacks any change between that \
                 time and the target",
                ResourceName::from(name),
                iso8601(*time)
            ));
        }
        omissions::warn(&report.omissions);
        Ok(())
    }

    fn output(
        &self,
        ctx: &CommandContext,
        results: &[Received<ChangesResult>],
        text: String,
    ) -> String {
        let LoadedPlan { report, earlier, .. } = &self.plan;
        if ctx.is_json {
            pretty_json(&RestoreOutput { plan: report, results, earlier })
        } else {
            text
        }
    }
}

impl ConfigRestoreArgs {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let open = OpenRollouts::load(ctx).await?;
        let scope = self.scope(ctx)?;
        let plan = self.plan(ctx, &scope).await?;
        let open = Self::affected(open, &scope, &plan.report);
        let mut run = RestoreRun { args: &self, scope, open: open.clone(), plan, kept: Vec::new() };
        run.present(ctx).await?;
        if let Some(obstacle) = self.obstacle(&run.plan.report) {
            print_error(&obstacle);
            return Ok(CommandOutput {
                text: run.output(ctx, &[], String::new()),
                is_success: false,
            });
        }
        if run.plan.report.changes.is_empty() && open.ids().is_empty() {
            namespace_check::reject_unknown(ctx).await?;
        }
        let changes = pluralize(run.plan.report.changes.len(), "change");
        let asks = Question::is_asked(self.yes, self.dry_run);
        let submission = Submission {
            flags: RolloutFlags {
                request_approval: self.request_approval,
                abort_rollouts: self.abort_rollouts,
                ..RolloutFlags::default()
            },
            is_dry_run: self.dry_run,
            open,
            question: asks.then(|| Question::yes_or_no(String::new(), format!("make {changes}"))),
            undo: UndoOutput::Result,
            ..Submission::default()
        };
        let (results, text) = match submit(ctx, &mut run, submission).await? {
            Submitted::Unchanged => (Vec::new(), "no changes\n".to_owned()),
            Submitted::Rehearsed(verdict) => {
                verdict.check("restore")?;
                let changes = pluralize(run.plan.report.changes.len() + run.kept.len(), "change");
                (Vec::new(), format!("dry run: {changes} would be made\n"))
            }
            Submitted::Requested(requested) => (requested.results, requested.output.text),
            Submitted::Written(written) => {
                let summary = written.summary(run.plan.report.changes.len());
                (written.results, summary)
            }
        };
        Ok(run.output(ctx, &results, text).into())
    }

    /// Keeps the changes of open rollouts that would alter the result of the restore.
    fn affected(
        open: OpenRollouts,
        scope: &RestoreScope,
        report: &RestorePlanReport,
    ) -> OpenRollouts {
        let changed = changed_names(report);
        let kept: BTreeSet<_> = report.created_later.iter().map(ResourceName::from).collect();
        let dubbo = dubbo_names(report);
        open.within(|name, operation| {
            let is_selected = scope.selects(name.parts())
                && scope.exclusion(name.parts()).is_none()
                && !dubbo.contains(name);
            let is_later = operation == PlannedOperation::Create || kept.contains(name);
            changed.contains(name) || is_selected && (scope.prunes || !is_later)
        })
    }

    fn scope(&self, ctx: &CommandContext) -> Result<RestoreScope> {
        match (&ctx.namespace, self.all) {
            (None, false) => bail!("select a namespace with --namespace, or pass --all"),
            (Some(namespace), true) => bail!(
                "--all conflicts with the namespace {namespace:?}, which --namespace, \
                 QUORATE_NAMESPACE or the profile selects; pass --namespace '' to clear it"
            ),
            (None, true) | (Some(_), false) => {}
        }
        let namespace = ctx.namespace.as_deref().map(NamespaceId::parse_or_public).transpose();
        let namespace = namespace.context("invalid namespace")?;
        Ok(RestoreScope { namespace, group: ctx.group().map(str::to_owned), prunes: self.prune })
    }

    async fn plan(&self, ctx: &CommandContext, scope: &RestoreScope) -> Result<LoadedPlan> {
        match (&self.from, self.to) {
            (Some(from), _) => from_backup::plan(ctx, self, from, scope).await,
            (None, Some(target)) => LoadedPlan::from_history(ctx, scope, target).await,
            (None, None) => bail!("specify the time or revision with --to"),
        }
    }

    /// Prints the target, the diffs and the configurations that are not restored.
    async fn show(&self, ctx: &CommandContext, plan: &LoadedPlan) -> Result<()> {
        let report = &plan.report;
        let time = match self.to {
            Some(RestoreTarget::Time(time)) => format!("{}, which is ", iso8601(time.0)),
            Some(RestoreTarget::Revision(_)) | None => String::new(),
        };
        let changed = report.time.map(|time| format!(" (last change at {})", iso8601(time)));
        let revision = report.revision;
        let changed = changed.unwrap_or_default();
        print(&format!("restoring to {time}revision {revision}{changed}\n"));
        let mut stored_diffs = 0;
        for row in &report.changes {
            let name = ResourceName::from(&row.name);
            let sign = match row.change.operation {
                RestoreOperation::Create => '+',
                RestoreOperation::Update => '~',
                RestoreOperation::Remove => '-',
            };
            let fields = match &row.change.fields[..] {
                [] => String::new(),
                fields => format!(" ({})", fields.join(", ")),
            };
            print(&format!("{sign} {name}{fields}\n"));
            let is_stored = !plan.versions.contains_key(&name);
            stored_diffs += usize::from(is_stored);
            if !is_stored || stored_diffs <= MAX_STORED_DIFFS {
                print(&diff(ctx, plan, &name, row).await?);
            }
        }
        if stored_diffs > MAX_STORED_DIFFS {
            print(&format!(
                "omitted {}; to see one, run: {}\n",
                pluralize(stored_diffs - MAX_STORED_DIFFS, "diff"),
                ctx.command(&format!("config diff NAME --revision {revision}"))
            ));
        }
        let dubbo = dubbo_names(report);
        let created_later = report.created_later.iter().map(ResourceName::from);
        for name in created_later.filter(|name| !dubbo.contains(name)) {
            print(&format!("! {name} was created later; pass --prune to delete it\n"));
        }
        print(&omissions::dubbo_line(dubbo.len()));
        for row in &report.unknown {
            let reason = match row.reason {
                UnknownReason::Trimmed => "its history was trimmed",
                UnknownReason::Unreadable => "its history is corrupt on this node",
            };
            print(&format!("? {} is unknown: {reason}\n", ResourceName::from(&row.name)));
        }
        if !report.is_complete {
            print(&format!(
                "? configurations deleted up to revision {} are no longer in the history\n",
                report.complete_from
            ));
        }
        Ok(())
    }

    /// Returns the reason not to restore anything, if the history does not cover the target.
    fn obstacle(&self, report: &RestorePlanReport) -> Option<String> {
        let missing = match report.unknown.len() {
            _ if self.skip_unknown => return None,
            0 if report.is_complete => return None,
            0 => format!("the history is complete only from revision {}", report.complete_from),
            count => {
                format!("the history lacks the version of {}", pluralize(count, "configuration"))
            }
        };
        let advice = match self.from {
            Some(_) => "Name a backup from shortly before the target that has these configurations",
            None => "Pass --from with the backup destination, or a backup taken near that revision",
        };
        Some(format!(
            "cannot restore to revision {}: {missing}. Nothing was changed. {advice}, or pass \
             --skip-unknown to restore the rest",
            report.revision
        ))
    }
}

fn changed_names(report: &RestorePlanReport) -> BTreeSet<ResourceName> {
    report.changes.iter().map(|row| ResourceName::from(&row.name)).collect()
}

fn dubbo_names(report: &RestorePlanReport) -> BTreeSet<ResourceName> {
    report.dubbo.iter().map(ResourceName::from).collect()
}

async fn diff(
    ctx: &CommandContext,
    plan: &LoadedPlan,
    name: &ResourceName,
    row: &RestoreRow,
) -> Result<String> {
    fn side<'a>(
        name: &'a ResourceName,
        label: &'a str,
        version: Option<&'a RestoredVersion>,
    ) -> LocalSide<'a> {
        let (content, content_type) = version.map(|it| (&*it.content, &*it.r#type)).unzip();
        LocalSide { name, label, content, content_type }
    }
    if let Some(versions) = plan.versions.get(name) {
        let before = side(name, "current", versions.current.as_ref());
        return ctx.local_diff(before, side(name, "restored", versions.past.as_ref())).await;
    }
    let version = row.change.history_id.map_or("absent".to_owned(), |id| format!("history:{id}"));
    let before = StoredSide { name, label: "current", version: "current" };
    ctx.stored_diff(before, StoredSide { name, label: "restored", version: &version }).await
}

fn to_draft(plan: &LoadedPlan, RestoreRow { name, change }: &RestoreRow) -> ReachDraft {
    match plan.versions.get(&ResourceName::from(name)).and_then(|it| it.past.as_ref()) {
        Some(version) => text_draft(name, &version.content, &version.r#type),
        None => stored_draft(name, change.history_id),
    }
}

fn to_part(plan: &LoadedPlan, row: &RestoreRow) -> RestorePart {
    let versions = plan.versions.get(&ResourceName::from(&row.name));
    RestorePart {
        namespace: row.name.namespace.clone(),
        group: row.name.group.clone(),
        data_id: row.name.data_id.clone(),
        expected_revision: row.change.expected_revision,
        version: versions.and_then(|versions| versions.past.clone()).map(Box::new),
        absent: versions.is_some_and(|versions| versions.past.is_none()),
    }
}

/// Splits changes into as few batches as the server's limits allow.
fn split_batches(mut changes: &[RestoreRow]) -> Vec<&[RestoreRow]> {
    let mut batches = Vec::new();
    while !changes.is_empty() {
        let mut bytes = 0;
        let fitting = changes.iter().take(MAX_PARTS).take_while(|row| {
            bytes += row.change.bytes;
            bytes <= MAX_BATCH_BYTES
        });
        let (batch, rest) = changes.split_at(fitting.count().max(1));
        batches.push(batch);
        changes = rest;
    }
    batches
}
