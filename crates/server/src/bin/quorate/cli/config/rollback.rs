//! `quorate config revert`: prints the server's plan for an undo, and reports its result.

pub(super) mod args;

use std::collections::BTreeSet;

use anyhow::{Result, anyhow, bail, ensure};
use quorate::api::native_types::config::{ChangesResult, ConfigName};
use quorate::api::native_types::plan::{DiffScope, PlanReport, PlannedAction, PlannedConfig};
use quorate::domain::config::omissions::{Omission, STAYS_ACTIVE};
use serde_json::{Value, json};

use self::args::{RollbackArgs, RollbackSelector};
use super::omissions;
use crate::cli::applications::reach::stored_draft;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::redelivery;
use crate::cli::safe_changes::rollout::revert::RolloutRevert;
use crate::cli::safe_changes::submit::plan::{BuildingRoute, ChangePlan, PlannedBatch};
use crate::cli::safe_changes::submit::report::{Submitted, UndoOutput, add_json_fields};
use crate::cli::safe_changes::submit::{Question, Submission, plan_text, submit};
use crate::client::resource_name::ResourceName;
use crate::client::response::{ServerError, is_not_found};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{
    escape_control_chars, plain_text, pluralize, print, print_error, row, table,
};

/// A rollback, and the server's plan for it.
struct RollbackRun<'a> {
    args: &'a RollbackArgs,
    asks: bool,
    /// The target in words, such as "revision 13".
    subject: String,
    /// The request, or `None` once the plan has shown that there is nothing to do.
    body: Option<Value>,
    plan: PlanReport,
    /// The table of the changes, unless the question shows it.
    listing: String,
    /// The table, and the diff of a single change.
    preview: String,
}

impl ChangePlan for RollbackRun<'_> {
    fn batches(&self) -> Vec<PlannedBatch<'_>> {
        let draft = |it: &PlannedConfig| {
            stored_draft(&it.name, it.history_id.filter(|_| it.action != PlannedAction::Delete))
        };
        let known = self.plan.changes.iter().filter(|_| self.plan.hidden == 0);
        let drafts = known.map(draft).collect();
        let batch = |body| PlannedBatch::Built { route: BuildingRoute::Rollback, body, drafts };
        self.body.clone().map(batch).into_iter().collect()
    }

    fn review(&mut self, ctx: &CommandContext, plan: &PlanReport) -> Result<()> {
        self.check(ctx, plan)?;
        self.preview = listing(plan);
        self.listing = if self.asks { String::new() } else { self.preview.clone() };
        for config in &plan.changes {
            self.preview += &plan_text::diff(config, "current", "planned");
        }
        match plan.changes.first() {
            None if plan.hidden == 0 => self.body = None,
            // The name could select another entry by the time of the write.
            Some(config) if self.args.name().is_some() => {
                let force = self.args.restores();
                self.body = Some(json!({"history": config.history_id, "force": force}));
            }
            Some(_) | None => {}
        }
        let releases =
            plan.changes.iter().flat_map(|PlannedConfig { name, gray_releases, .. }| {
                gray_releases.iter().map(move |it| Omission::gray(name.parts(), it, STAYS_ACTIVE))
            });
        omissions::warn(&releases.collect::<Vec<_>>());
        self.plan.clone_from(plan);
        Ok(())
    }

    fn preview(&self) -> &str {
        &self.preview
    }

    fn action(&self) -> Option<String> {
        Some(format!("change {}", self.count()))
    }

    fn preamble(&self) -> &str {
        &self.listing
    }
}

impl<'a> RollbackRun<'a> {
    fn new(ctx: &CommandContext, args: &'a RollbackArgs, asks: bool) -> Result<Self> {
        let limited = |field: &str, number: u64| {
            json!({field: number, "force": args.force, "namespace": ctx.namespace,
                "group": ctx.group()})
        };
        // As in every command, a NAME with its own namespace or group overrides -n and -g.
        let (subject, body) = match args.target() {
            RollbackSelector::LastChange(name) => {
                let name = ctx.name(name)?;
                (format!("the last change to {name}"), json!({"config": ConfigName::from(&name)}))
            }
            RollbackSelector::Version { name, revision } => {
                let name = ctx.name(name)?;
                let body = json!({"config": ConfigName::from(&name), "toRevision": revision});
                (format!("{name} as of revision {revision}"), body)
            }
            RollbackSelector::Entry(id) => (format!("history entry {id}"), limited("history", id)),
            RollbackSelector::Revision(revision) => {
                (format!("revision {revision}"), limited("revision", revision))
            }
        };
        let plan = PlanReport::default();
        let listing = String::new();
        Ok(Self { args, asks, subject, body: Some(body), plan, listing, preview: String::new() })
    }

    fn count(&self) -> String {
        pluralize(self.plan.changes.len(), "configuration")
    }

    /// Fails if the plan must be shown but is incomplete, meets a lock, or has conflicts and is not
    /// forced.
    fn check(&self, ctx: &CommandContext, plan: &PlanReport) -> Result<()> {
        let Self { args, subject, .. } = self;
        ensure!(
            plan.hidden == 0 || !(self.asks || args.dry_run),
            "cannot list all changes of {subject}: you lack read permission on {}",
            pluralize(plan.hidden, "configuration")
        );
        // The user probably means that rollout's change, so the plan would be about the wrong one.
        if let Some(lock) = plan.refusals.first().filter(|it| it.code == "in_rollout")
            && let Some(id) = lock.details.get("rollout").and_then(|id| id.parse::<u64>().ok())
        {
            let config = lock.change.and_then(|it| plan.changes.get(it.checked_sub(1)?));
            let name = config.map_or("a configuration".to_owned(), |it| name_of(it).to_string());
            bail!(
                "{name} is locked by rollout {id}, which has not completed. Nothing was changed. To \
                 roll back that rollout's change, run `{}`",
                ctx.command(&format!("rollout abort {id}"))
            );
        }
        let conflicts = plan.changes.iter().filter(|it| it.is_conflict);
        let mut names: Vec<_> = conflicts.map(|it| name_of(it).to_string()).collect();
        let has_hidden_conflict =
            plan.hidden > 0 && plan.refusals.first().is_some_and(|it| it.code == "conflict");
        if names.is_empty() && has_hidden_conflict {
            names.push("a configuration".to_owned());
        }
        if names.is_empty() || args.force {
            return Ok(());
        }
        let advice = match args.target() {
            RollbackSelector::Revision(_) => "Use --force to overwrite the later changes",
            RollbackSelector::Entry(_) => "Use --force to restore the content stored in the entry",
            RollbackSelector::LastChange(_) | RollbackSelector::Version { .. } => {
                "Check `quorate config history` and try again"
            }
        };
        bail!("cannot revert {subject}: {} changed afterward. {advice}", names.join(", "))
    }

    /// Words the errors of the rollback route for this command.
    fn explain(&self, ctx: &CommandContext, error: anyhow::Error) -> anyhow::Error {
        let Some(rejection) = ServerError::of(&error) else { return error };
        let subject = &self.subject;
        if is_not_found(&error) {
            let name = self.args.name().and_then(|name| ctx.name(name).ok());
            let namespace = name.map(|name| name.namespace).or_else(|| ctx.namespace.clone());
            namespace.iter().for_each(|id| seen_namespaces::note(id));
            return match rejection.detail("kind") {
                Some(_) => anyhow!(rejection.message.clone()),
                None => anyhow!(
                    "cannot revert {subject}: its changes are not in the history, or only some of \
                     them are. Check the number with `quorate config history`"
                ),
            };
        }
        let codes = ["conflict", "already_exists", "not_found"];
        let is_outdated = codes.contains(&rejection.code.as_str())
            && rejection.change.is_some()
            && rejection.detail("rollout").is_none();
        if !is_outdated {
            return error;
        }
        anyhow!(
            "a configuration changed after the plan was made. Nothing was reverted. Run the command \
             again to see the new plan"
        )
    }

    /// Prints the warnings about a rollback that was made, and returns its last line.
    fn summarize(&self, ctx: &CommandContext, result: &ChangesResult) -> String {
        if self.plan.hidden > 0 {
            print_error("warning: the command also changed configurations that you cannot read");
        }
        omissions::warn(&result.omissions);
        if !result.restart_addresses.is_empty() {
            let clients = escape_control_chars(&result.restart_addresses.join(", "));
            let advice = redelivery::advice(ctx, result.redelivery);
            let text = format!("These clients may need a restart: {clients}.\n{advice}");
            print_error(text.trim_end());
        }
        let verb = if self.args.restores() { "rolled back to" } else { "reverted" };
        format!("{verb} {}; the new revision is {}\n", self.subject, plain_text(&result.revision))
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
        let mut run = RollbackRun::new(ctx, &self, asks)?;
        // A version that is already current has no plan, so nothing else reports its rollouts.
        let version = match self.target() {
            RollbackSelector::Version { name, .. } => {
                let name = ctx.name(name)?;
                Some((OpenRollouts::for_config(ctx, &name).await?, name))
            }
            RollbackSelector::LastChange(_)
            | RollbackSelector::Entry(_)
            | RollbackSelector::Revision(_) => None,
        };
        let shows_diff = asks || self.dry_run && !ctx.is_json;
        let submission = Submission {
            flags: (&self.approval).into(),
            is_dry_run: self.dry_run,
            diffs: if shows_diff { DiffScope::Single } else { DiffScope::None },
            question: asks.then(|| Question::yes_or_no(String::new(), String::new())),
            ..Submission::default()
        };
        let submitted = submit(ctx, &mut run, submission).await;
        let output = match submitted.map_err(|error| run.explain(ctx, error))? {
            Submitted::Requested(requested) => requested.output,
            Submitted::Unchanged => {
                if let Some((open, name)) = version {
                    open.check(ctx, &BTreeSet::new())?;
                    let namespace = Some(name.namespace.as_str());
                    let grays =
                        ctx.gray_omissions(STAYS_ACTIVE, namespace, |it| *it == name).await?;
                    omissions::warn(&grays);
                }
                let text = format!("nothing to do: the content already matches {}\n", run.subject);
                ctx.format_result(&ChangesResult::default(), text).into()
            }
            Submitted::Rehearsed(verdict) => {
                let text = format!("{}dry run: {} would change\n", run.preview, run.count());
                verdict
                    .check("revert")
                    .inspect_err(|_| print(if ctx.is_json { "" } else { &run.preview }))?;
                ctx.format_result(&ChangesResult::default(), text).into()
            }
            Submitted::Written(written) => {
                let result = written.result();
                let text = format!("{}{}", run.listing, run.summarize(ctx, &result));
                ctx.format_result(&result, text).into()
            }
        };
        let step = |config: &PlannedConfig| {
            json!({"name": name_of(config).to_string(), "action": action_of(config),
                "overwritesLaterChange": config.is_conflict})
        };
        let steps: Value = run.plan.changes.iter().map(step).collect();
        add_json_fields(ctx, output, json!({"plan": steps}))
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
}

fn name_of(config: &PlannedConfig) -> ResourceName {
    ResourceName::from(&config.name)
}

const fn action_of(config: &PlannedConfig) -> &'static str {
    match config.action {
        PlannedAction::Update | PlannedAction::Unchanged => "restore",
        PlannedAction::Create => "recreate",
        PlannedAction::Delete => "delete",
    }
}

/// Returns the table of affected configurations.
fn listing(plan: &PlanReport) -> String {
    let line = |config: &PlannedConfig| {
        let note = if config.is_conflict { "(overwrites a later change)" } else { "" };
        row([action_of(config), &name_of(config).to_string(), note])
    };
    let mut listed = table(&plan.changes.iter().map(line).collect::<Vec<_>>());
    if plan.skipped > 0 {
        let count = pluralize(plan.skipped, "configuration");
        listed.push_str(&format!("skipping {count} outside the selected namespace or group\n"));
    }
    listed
}
