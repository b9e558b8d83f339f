//! `quorate config revert`: plans the undo and reports its result.

pub(super) mod args;
mod plan;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use quorate::api::native_types::config::ChangesResult;
use quorate::domain::config::omissions::STAYS_ACTIVE;
use serde::Deserialize;
use serde_json::{Value, json};

use self::args::{RollbackArgs, RollbackSelector};
use self::plan::{RollbackAction, RollbackPlan, RollbackStep};
use super::history::{StoredVersion, config_of};
use super::omissions;
use crate::cli::applications::reach::stored_draft;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::redelivery;
use crate::cli::safe_changes::rollout::revert::RolloutRevert;
use crate::cli::safe_changes::submit::plan::{BuildingRoute, ChangePlan, PlannedBatch};
use crate::cli::safe_changes::submit::report::{Submitted, UndoOutput, add_json_fields};
use crate::cli::safe_changes::submit::{Question, Submission, submit};
use crate::client::change_request::{ConfigChange, ConfigPublish};
use crate::client::config_metadata::FileMetadata;
use crate::client::response::{ServerError, is_not_found};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{
    escape_control_chars, plain_text, pluralize, print, print_error, row, table,
};

/// The explanation that an error gives when the server returns only some of a revision's history
/// entries, or none.
const MISSING_ENTRIES: &str = "the history has expired, or you lack read permission";

/// A planned rollback, as it is sent.
struct PlannedRollback<'a> {
    args: &'a RollbackArgs,
    plan: &'a RollbackPlan,
    /// The changes of a partial revert. The rollback route reverts only whole revisions.
    partial: Vec<ConfigChange>,
    /// The table of the changes, unless the question has shown it.
    listing: String,
}

impl ChangePlan for PlannedRollback<'_> {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        let Self { args, plan, partial, .. } = self;
        if plan.steps.is_empty() && plan.is_complete {
            return Vec::new();
        }
        if !partial.is_empty() {
            return vec![PlannedBatch::Configs(partial)];
        }
        let first = plan.steps.first();
        let entry = first.map(|step| step.entry.id);
        let body = match args.target() {
            RollbackSelector::Revision(revision) => {
                json!({"revision": revision, "force": args.force})
            }
            RollbackSelector::Entry(id) => json!({"history": id, "force": args.force}),
            RollbackSelector::LastChange(_) => json!({"history": entry}),
            RollbackSelector::Version { .. } if args.force => {
                json!({"history": entry, "force": true})
            }
            // The server restores a version only with `force`, which turns its conflict check off.
            RollbackSelector::Version { .. } => {
                let current = first.and_then(|step| step.current.as_ref());
                let revision = current.map_or(0, |current| current.revision);
                json!({"history": entry, "force": true, "expectedRevision": revision})
            }
        };
        let draft = |RollbackStep { entry, action, .. }: &RollbackStep| {
            stored_draft(&entry.name, (*action != RollbackAction::Delete).then_some(entry.id))
        };
        let drafts = plan.steps.iter().filter(|_| plan.is_complete).map(draft).collect();
        vec![PlannedBatch::Built { route: BuildingRoute::Rollback, body, drafts }]
    }

    fn preamble(&self) -> &str {
        &self.listing
    }

    async fn refresh(&mut self, ctx: &CommandContext) -> Result<()> {
        ensure!(
            RollbackPlan::build(ctx, self.args).await? == *self.plan,
            "canceled: a configuration changed while waiting for confirmation. Run the \
             command again to see the new plan"
        );
        Ok(())
    }
}

/// The redelivery of the content that a revision has restored.
struct RedeliveryPlan(u64);

impl ChangePlan for RedeliveryPlan {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        let body = json!({"redeliver": self.0});
        vec![PlannedBatch::Built { route: BuildingRoute::Rollback, body, drafts: Vec::new() }]
    }
}

impl RollbackArgs {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        if let Some(revision) = self.redeliver {
            return self.redeliver(ctx, revision).await;
        }
        let asks = Question::is_asked(self.yes, self.dry_run);
        if let Some(id) = self.rollout_id {
            ensure!(
                ctx.group().is_none(),
                "--rollout-id undoes the whole rollout, and cannot be limited to a group: omit -g, \
                 or use --revision"
            );
            return RolloutRevert { id, is_dry_run: self.dry_run, asks }.perform(ctx).await;
        }
        let plan = RollbackPlan::build(ctx, &self).await?;
        let mut submission = Submission {
            flags: (&self.approval).into(),
            is_dry_run: self.dry_run,
            ..Submission::default()
        };
        let mut names: BTreeSet<_> = plan.steps.iter().map(|it| config_of(&it.entry)).collect();
        // The server reports a lock last, but the user probably wants to undo that rollout, which
        // the history does not have yet. A request for approval may attach to its own rollout.
        if !names.is_empty() && !submission.flags.request_approval {
            OpenRollouts::load(ctx).await?.check_unlocked(ctx, &names)?;
        }
        self.check(ctx, &plan, asks)?;
        if let (RollbackSelector::Version { name, .. }, true) = (self.target(), names.is_empty()) {
            let name = ctx.name(name)?;
            submission.open = OpenRollouts::for_config(ctx, &name).await?;
            names.insert(name);
        }
        if !names.is_empty() {
            omissions::warn(&ctx.gray_omissions(STAYS_ACTIVE, |name| names.contains(name)).await?);
        }
        let preview = if asks || self.dry_run { preview(ctx, &plan).await? } else { String::new() };
        let count = pluralize(plan.steps.len(), "configuration");
        submission.question =
            asks.then(|| Question::yes_or_no(preview.clone(), format!("change {count}")));
        let mut partial = Vec::new();
        for step in plan.steps.iter().filter(|_| !plan.skipped.is_empty()) {
            partial.push(change(ctx, step).await?);
        }
        let listing = if asks { String::new() } else { listing(&plan) };
        let mut request = PlannedRollback { args: &self, plan: &plan, partial, listing };
        let submitted = submit(ctx, &mut request, submission).await;
        let output = match submitted.map_err(|error| self.explain(&plan, error))? {
            Submitted::Requested(requested) => requested.output,
            Submitted::Unchanged => {
                let text = format!("nothing to do: the content already matches {}\n", plan.subject);
                ctx.format_result(&ChangesResult::default(), text).into()
            }
            Submitted::Rehearsed(verdict) => {
                let text = format!("{preview}dry run: {count} would change\n");
                verdict
                    .check("revert")
                    .inspect_err(|_| print(if ctx.is_json { "" } else { &preview }))?;
                ctx.format_result(&ChangesResult::default(), text).into()
            }
            Submitted::Written(written) => {
                let result = written.result();
                let text = request.listing + &self.summarize(ctx, &plan, &result);
                ctx.format_result(&result, text).into()
            }
        };
        let step = |step: &RollbackStep| {
            json!({"name": config_of(&step.entry).to_string(), "action": step.action.as_str(),
                "overwritesLaterChange": step.is_conflict})
        };
        add_json_fields(
            ctx,
            output,
            json!({"plan": plan.steps.iter().map(step).collect::<Value>()}),
        )
    }

    async fn redeliver(&self, ctx: &CommandContext, revision: u64) -> Result<CommandOutput> {
        // Undoing a redelivery would only remove its newline, so the result omits the command.
        let submission = Submission {
            flags: (&self.approval).into(),
            undo: UndoOutput::Result,
            ..Submission::default()
        };
        let result = match submit(ctx, &mut RedeliveryPlan(revision), submission).await? {
            Submitted::Requested(requested) => return Ok(requested.output),
            Submitted::Written(written) => written.result(),
            Submitted::Unchanged | Submitted::Rehearsed(_) => bail!("nothing was redelivered"),
        };
        let text = format!("redelivered at revision {}\n", plain_text(&result.revision));
        Ok(ctx.format_result(&result, text).into())
    }

    /// Prints the warnings about a rollback that was made, and returns its last line.
    fn summarize(
        &self,
        ctx: &CommandContext,
        plan: &RollbackPlan,
        result: &ChangesResult,
    ) -> String {
        if !plan.is_complete {
            print_error("warning: the command also changed configurations that you cannot read");
        }
        omissions::warn(&result.omissions);
        if !result.restart_addresses.is_empty() {
            let clients = escape_control_chars(&result.restart_addresses.join(", "));
            let advice = redelivery::advice(ctx, result.redelivery);
            let text = format!("These clients may need a restart: {clients}.\n{advice}");
            print_error(text.trim_end());
        }
        let verb = if self.restores() { "rolled back to" } else { "reverted" };
        format!("{verb} {}; the new revision is {}\n", plan.subject, plain_text(&result.revision))
    }

    /// Replaces the errors of the rollback route that name its fields instead of this command's flags.
    fn explain(&self, plan: &RollbackPlan, error: anyhow::Error) -> anyhow::Error {
        let Some(ServerError { status, code, change, .. }) = ServerError::of(&error) else {
            return error;
        };
        let is_changed = matches!(code.as_str(), "conflict" | "already_exists" | "not_found");
        match status {
            404 if is_not_found(&error) => anyhow!(not_found(&plan.subject)),
            409 if is_changed && change.is_some() => {
                anyhow!(self.conflict(&plan.subject, "a configuration"))
            }
            _ => error,
        }
    }

    /// Returns true if the rollback publishes the content stored in a history entry instead of
    /// undoing the entry's change. The two differ for a creation, which is undone by a deletion.
    /// The server does this for a forced rollback of a single entry.
    fn restores(&self) -> bool {
        match self.target() {
            RollbackSelector::Version { .. } => true,
            RollbackSelector::Entry(_) => self.force,
            RollbackSelector::LastChange(_) | RollbackSelector::Revision(_) => false,
        }
    }

    /// Fails if the plan is incomplete but must be shown or filtered, if it changes nothing in the
    /// selected namespace and group, or if it has conflicts and is not forced.
    fn check(&self, ctx: &CommandContext, plan: &RollbackPlan, should_prompt: bool) -> Result<()> {
        let subject = &plan.subject;
        let scope = [("namespace", ctx.namespace.as_deref()), ("group", ctx.group())];
        let scope =
            scope.iter().filter_map(|(kind, it)| Some(format!("{kind} {:?}", it.as_ref()?)));
        let scope = scope.collect::<Vec<_>>().join(", ");
        // An incomplete plan is an error only if it must be shown or filtered. This lets a script
        // that cannot read the history still roll back, and the server checks for conflicts.
        if !plan.is_complete && (should_prompt || self.dry_run || !scope.is_empty()) {
            ensure!(!plan.steps.is_empty() || !plan.skipped.is_empty(), not_found(subject));
            bail!(
                "cannot list all changes of {subject}: {MISSING_ENTRIES}. Revert single changes with --id"
            );
        }
        if let (Some(other), true) = (plan.skipped.first(), plan.steps.is_empty()) {
            ctx.namespace.iter().for_each(|id| seen_namespaces::note(id));
            bail!(
                "{subject} changed nothing in {scope}. It changed {} elsewhere, such as {other}. Nothing was reverted",
                pluralize(plan.skipped.len(), "configuration")
            );
        }
        let conflicts = plan.steps.iter().filter(|step| step.is_conflict);
        let conflicts: Vec<_> = conflicts.map(|step| config_of(&step.entry).to_string()).collect();
        ensure!(conflicts.is_empty() || self.force, self.conflict(subject, &conflicts.join(", ")));
        Ok(())
    }

    fn conflict(&self, subject: &str, changed: &str) -> String {
        let advice = match self.target() {
            RollbackSelector::Revision(_) => "Use --force to overwrite the later changes",
            RollbackSelector::Entry(_) => "Use --force to restore the content stored in the entry",
            RollbackSelector::LastChange(_) | RollbackSelector::Version { .. } => {
                "Check `quorate config history` and try again"
            }
        };
        let verb = if self.restores() { "roll back to" } else { "revert" };
        format!("cannot {verb} {subject}: {changed} changed afterward. {advice}")
    }
}

fn not_found(subject: &str) -> String {
    format!(
        "cannot revert {subject}: its changes are not in the history. Check the number with \
         `quorate config history`; otherwise {MISSING_ENTRIES}"
    )
}

/// Returns the table of affected configurations.
fn listing(plan: &RollbackPlan) -> String {
    let line = |step: &RollbackStep| {
        let note = if step.is_conflict { "(overwrites a later change)" } else { "" };
        row([step.action.as_str(), &config_of(&step.entry).to_string(), note])
    };
    let mut listed = table(&plan.steps.iter().map(line).collect::<Vec<_>>());
    if !plan.skipped.is_empty() {
        let count = pluralize(plan.skipped.len(), "configuration");
        listed.push_str(&format!("skipping {count} outside the selected namespace or group\n"));
    }
    listed
}

/// Returns the diff of a plan that affects one configuration, and "" for larger plans.
async fn diff(ctx: &CommandContext, plan: &RollbackPlan) -> Result<String> {
    let [step] = &plan.steps[..] else { return Ok(String::new()) };
    let name = config_of(&step.entry);
    let live = ctx.fetch_current(&name).await?;
    let stored = match step.action {
        RollbackAction::Delete => None,
        RollbackAction::Restore | RollbackAction::Recreate => {
            Some(StoredVersion::read(ctx, &step.entry).await?)
        }
    };
    let before = live.side(&name, "current");
    let label = "planned";
    let after = stored.as_ref().map_or(before.with(label, None), |it| it.side(&name, label));
    ctx.local_diff(before, after).await
}

async fn preview(ctx: &CommandContext, plan: &RollbackPlan) -> Result<String> {
    Ok(format!("{}{}", listing(plan), diff(ctx, plan).await?))
}

/// The metadata in the `extInfo` field of a history entry.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredMetadata {
    config_tags: String,
    c_desc: String,
    c_use: String,
    effect: String,
    c_schema: String,
}

/// Builds the compare-and-set change that carries out `step`.
async fn change(ctx: &CommandContext, step: &RollbackStep) -> Result<ConfigChange> {
    let name = config_of(&step.entry);
    let md5 = step.current.as_ref().map(|current| current.md5.clone());
    if step.action == RollbackAction::Delete {
        return Ok(ConfigChange::remove(&name, md5));
    }
    let stored = StoredVersion::read(ctx, &step.entry).await?;
    let metadata: StoredMetadata = serde_json::from_str(&stored.ext_info)
        .with_context(|| format!("cannot read history entry {} of {name}", step.entry.id))?;
    let metadata = FileMetadata {
        content_type: stored.content_type,
        description: Some(metadata.c_desc),
        tags: Some(metadata.config_tags),
        app: stored.app_name,
        r#use: Some(metadata.c_use),
        effect: Some(metadata.effect),
        schema: Some(metadata.c_schema),
        encrypted_data_key: stored.encrypted_data_key,
    };
    Ok(ConfigPublish::new(&name, stored.content, metadata, md5).into())
}
