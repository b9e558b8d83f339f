//! `quorate config restore`: restores the configurations of a namespace, or of all, to an earlier time.

pub(in crate::cli) mod args;
mod backups;
mod from_backup;

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use quorate::api::native_types::reach::ReachRequest;
use quorate::api::native_types::restore::{
    RestorePart, RestorePlanReport, RestoreRequest, RestoreResult, RestoreRow,
};
use quorate::codec::date::iso8601;
use quorate::domain::config::atomic_changes::MAX_PARTS;
use quorate::domain::config::omissions::OmissionReason;
use quorate::domain::config::restore::MAX_BATCH_BYTES;
use quorate::domain::config::restore::past_state::{RestoreTarget, UnknownReason};
use quorate::domain::config::restore::plan::{RestoreOperation, RestoreScope};
use quorate::domain::config::restore::version::RestoredVersion;
use quorate::domain::safe_changes::rollout::record::PlannedOperation;
use quorate_core::key::NamespaceId;
use serde::Serialize;

use self::args::ConfigRestoreArgs;
use self::from_backup::{EarlierVersion, LoadedPlan};
use super::diff::masked_diff::{LocalSide, StoredSide};
use super::omissions;
use crate::cli::applications::reach::{stored_draft, text_draft};
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::resource_name::ResourceName;
use crate::client::response::{ErrorDetails, check_response, error_status};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{pluralize, pretty_json, print, print_error};
use crate::terminal::prompt::prompt_choice;

const RESTORE_PATH: &str = "/quorate/v1/restore";

/// The `--json` output.
#[derive(Serialize)]
struct RestoreOutput<'a> {
    plan: &'a RestorePlanReport,
    /// One result per batch that was written.
    results: &'a [RestoreResult],
    #[serde(rename = "fromEarlierBackup", skip_serializing_if = "<[_]>::is_empty")]
    earlier: &'a [EarlierVersion],
}

/// Returns the request for the notes on a plan that has not been applied.
fn drafts(plan: &LoadedPlan) -> ReachRequest {
    let draft = |RestoreRow { name, change }: &RestoreRow| match plan
        .versions
        .get(&ResourceName::from(name))
        .and_then(|it| it.past.as_ref())
    {
        Some(version) => text_draft(name, &version.content, &version.r#type),
        None => stored_draft(name, change.history_id),
    };
    ReachRequest::Drafts(plan.report.changes.iter().map(draft).collect())
}

impl ConfigRestoreArgs {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let open = OpenRollouts::load(ctx).await?;
        let has_open = !open.ids().is_empty();
        let scope = self.scope(ctx)?;
        let mut plan = self.plan(ctx, &scope).await?;
        let mut obstacle = self.obstacle(&plan.report);
        let open = self.affected(open, &scope, &plan.report);
        // Abort no rollout, and write no batch, if the server would reject a later step.
        let has_steps = split_batches(&plan.report.changes).len() > 1
            || self.abort_rollouts && !open.ids().is_empty();
        let mut rehearsal = Ok(());
        if obstacle.is_none() && (self.dry_run || has_steps) {
            rehearsal = self.rehearse(ctx, &plan, has_open).await;
        }
        if obstacle.is_none() && rehearsal.is_ok() && self.settle(ctx, &open, &plan.report).await? {
            plan = self.plan(ctx, &scope).await?;
            obstacle = self.obstacle(&plan.report);
        }
        // The server reports only the rollouts that have started, even if this command aborts them.
        let conflicts = open.omissions("conflicts with the restore");
        plan.report.omissions.retain(|it| {
            it.reason != OmissionReason::Rollout
                || !conflicts.iter().any(|other| other.name() == it.name())
        });
        if !self.abort_rollouts && !self.request_approval {
            plan.report.omissions.extend(conflicts);
        }
        let report = &plan.report;
        if report.changes.is_empty() {
            ctx.namespace.iter().for_each(|id| seen_namespaces::note(id));
        }
        if !ctx.is_json {
            self.show(ctx, &plan).await?;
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
        rehearsal?;
        let batches = split_batches(&report.changes);
        let changes = pluralize(report.changes.len(), "change");
        let mut results = Vec::new();
        let summary = match &obstacle {
            Some(obstacle) => {
                print_error(obstacle);
                String::new()
            }
            None if batches.is_empty() => "no changes\n".to_owned(),
            None if self.dry_run => {
                ctx.note_reach(drafts(&plan)).await;
                format!("dry run: {changes} would be made\n")
            }
            None => {
                if !self.yes && std::io::stdin().is_terminal() {
                    let reply = prompt_choice(&format!("Make {changes}? [y/N]"), "ny")?;
                    ensure!(reply == 'y', "restore canceled; nothing was changed");
                }
                results = self.commit(ctx, &plan, &batches, has_open).await?;
                for warning in results.iter().flat_map(|result| &result.warnings) {
                    print_error(&format!("warning: {warning}"));
                }
                if self.request_approval {
                    ctx.note_change(drafts(&plan), false).await;
                } else {
                    ctx.note_written(results.iter().map(|it| it.revision), false).await;
                }
                summarize(&changes, &results)
            }
        };
        let output = RestoreOutput { plan: report, results: &results, earlier: &plan.earlier };
        let text = if ctx.is_json { pretty_json(&output) } else { summary };
        Ok(CommandOutput { text, is_success: obstacle.is_none() })
    }

    /// Keeps the changes of open rollouts that would alter the result of the restore.
    fn affected(
        &self,
        open: OpenRollouts,
        scope: &RestoreScope,
        report: &RestorePlanReport,
    ) -> OpenRollouts {
        let changed = changed_names(report);
        let kept: BTreeSet<_> = report.created_later.iter().map(ResourceName::from).collect();
        open.within(|name, operation| {
            let is_selected =
                scope.selects(name.parts()) && scope.exclusion(name.parts()).is_none();
            let is_later = operation == PlannedOperation::Create || kept.contains(name);
            changed.contains(name) || is_selected && (self.prune || !is_later)
        })
    }

    /// Fails if an open rollout conflicts with the restore, or with `--abort-rollouts` aborts it.
    /// Returns whether the restore must be planned again.
    async fn settle(
        &self,
        ctx: &CommandContext,
        open: &OpenRollouts,
        report: &RestorePlanReport,
    ) -> Result<bool> {
        if !self.abort_rollouts {
            open.check(&changed_names(report))?;
            return Ok(false);
        }
        let ids: Vec<_> = open.ids().iter().map(u64::to_string).collect();
        if !ids.is_empty() && !self.dry_run && !self.yes && std::io::stdin().is_terminal() {
            let reply = prompt_choice(&format!("Abort rollout {}? [y/N]", ids.join(", ")), "ny")?;
            ensure!(reply == 'y', "restore canceled; nothing was changed");
        }
        open.abort(ctx, self.dry_run).await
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
        let (revision, changed) = (report.revision, changed.unwrap_or_default());
        print(&format!("restoring to {time}revision {revision}{changed}\n"));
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
            print(&format!("{sign} {name}{fields}\n{}", diff(ctx, plan, &name, row).await?));
        }
        for name in report.created_later.iter().map(ResourceName::from) {
            print(&format!("! {name} was created later; pass --prune to delete it\n"));
        }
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

    fn request(
        &self,
        ctx: &CommandContext,
        plan: &LoadedPlan,
        batch: &[RestoreRow],
        has_open_rollouts: bool,
    ) -> RestoreRequest {
        RestoreRequest {
            revision: plan.report.revision,
            changes: batch.iter().map(|row| to_part(plan, row)).collect(),
            user: None,
            note: ctx.note.clone(),
            emergency: ctx.emergency.clone(),
            request_approval: self.request_approval,
            // A server that lists open rollouts supports the field.
            attach: self.request_approval && has_open_rollouts,
            dry_run: false,
        }
    }

    /// Fails as [`Self::commit`] would, but writes nothing.
    async fn rehearse(
        &self,
        ctx: &CommandContext,
        plan: &LoadedPlan,
        has_open_rollouts: bool,
    ) -> Result<()> {
        let aborts = self.abort_rollouts;
        for batch in split_batches(&plan.report.changes) {
            let request = self.request(ctx, plan, batch, has_open_rollouts && !aborts);
            let response =
                ctx.server.post(RESTORE_PATH, &RestoreRequest { dry_run: true, ..request }).await?;
            let message = ErrorDetails::parse(&response.body).into_message().unwrap_or_default();
            let unchecked = match response.status {
                400 if message.contains("unknown field `dryRun`") => "the server is too old",
                // A user who may only read can still preview the changes.
                403 if self.dry_run => "you lack the permission to make them",
                409 if aborts && response.error_code.as_deref() == Some("in_rollout") => continue,
                _ => {
                    check_response(&response).context("the server would reject the restore")?;
                    continue;
                }
            };
            print_error(&format!(
                "warning: cannot check that the changes would be accepted: {unchecked}"
            ));
            break;
        }
        Ok(())
    }

    async fn commit(
        &self,
        ctx: &CommandContext,
        plan: &LoadedPlan,
        batches: &[&[RestoreRow]],
        has_open_rollouts: bool,
    ) -> Result<Vec<RestoreResult>> {
        let mut results: Vec<RestoreResult> = Vec::new();
        for batch in batches {
            let request = self.request(ctx, plan, batch, has_open_rollouts);
            match ctx.server.post_json(RESTORE_PATH, &request).await {
                Ok(result) => results.push(result),
                Err(error) if results.is_empty() => return Err(explain_unsupported(error)),
                Err(error) => bail!(
                    "{error:#}; {} of {} batches were written. To finish, run the command again with \
                     --to {}",
                    results.len(),
                    batches.len(),
                    plan.report.revision
                ),
            }
        }
        Ok(results)
    }
}

fn changed_names(report: &RestorePlanReport) -> BTreeSet<ResourceName> {
    report.changes.iter().map(|row| ResourceName::from(&row.name)).collect()
}

fn explain_unsupported(error: anyhow::Error) -> anyhow::Error {
    if error_status(&error) == Some(404) {
        return anyhow!("the server does not support point-in-time restore: upgrade it");
    }
    error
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

fn summarize(changes: &str, results: &[RestoreResult]) -> String {
    let rollouts: Vec<_> = results.iter().filter_map(|it| Some(it.rollout?.to_string())).collect();
    if !rollouts.is_empty() {
        let (count, ids) = (pluralize(rollouts.len(), "rollout"), rollouts.join(", "));
        return format!("submitted {changes} as {count}: {ids}; see `quorate rollout show`\n");
    }
    let revisions: Vec<_> = results.iter().map(|result| result.revision.to_string()).collect();
    match &revisions[..] {
        [revision] => format!(
            "made {changes} at revision {revision}; to undo, run: quorate config revert --revision \
             {revision}\n"
        ),
        _ => format!("made {changes} at revisions {}\n", revisions.join(", ")),
    }
}
