//! `quorate config revert` and `rollback`: plans the change, asks for confirmation and commits it.

pub(super) mod args;
mod plan;

use std::collections::BTreeSet;
use std::io::{IsTerminal as _, Write as _};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use quorate::api::native_types::config::ChangesResult;
use quorate::api::native_types::reach::ReachRequest;
use quorate::domain::config::omissions::STAYS_ACTIVE;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::args::{RollbackArgs, RollbackSelector};
use self::plan::{RollbackAction, RollbackPlan, RollbackStep};
use super::history::{StoredVersion, config_of};
use super::{explain_note, omissions};
use crate::cli::applications::reach::stored_draft;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::redelivery;
use crate::client::ApiResponse;
use crate::client::change_request::{ConfigChange, ConfigPublish};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::ResourceName;
use crate::client::response::{ErrorDetails, Received, error_status, parse_response};
use crate::terminal::output::{
    escape_control_chars, plain_text, pluralize, print_error, row, table,
};
use crate::terminal::prompt::prompt_choice;

const PATH: &str = "/quorate/v1/changes/rollback";

/// The body of `POST /quorate/v1/changes/rollback`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RollbackBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<u64>,
    force: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    emergency: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_revision: Option<u64>,
}

impl RollbackBody<'_> {
    async fn send(mut self, ctx: &CommandContext) -> Result<ApiResponse> {
        let response = ctx.server.post(PATH, &self).await?;
        let message = ErrorDetails::parse(&response.body).into_message().unwrap_or_default();
        if response.status != 400 || !message.starts_with("unknown field `expectedRevision`") {
            return Ok(response);
        }
        print_error("warning: this server is too old to detect a change made during the rollback");
        self.expected_revision = None;
        ctx.server.post(PATH, &self).await
    }
}

/// The explanation that an error gives when the server returns only some of a revision's history
/// entries, or none.
const MISSING_ENTRIES: &str = "the history has expired, or you lack read permission";

impl RollbackArgs {
    /// Warns that `config rollback --revision N` does not return to revision N.
    pub(in crate::cli) fn warn_if_revert(&self) {
        if let RollbackSelector::Revision(revision) = self.target() {
            print_error(&format!(
                "warning: this undoes revision {revision}, like `config revert --revision \
                 {revision}`. To return to it, use `config rollback NAME --to-revision {revision}`"
            ));
        }
    }

    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<String> {
        if let Some(revision) = self.redeliver {
            let body = json!({"redeliver": revision, "note": ctx.note, "emergency": ctx.emergency});
            let result: Received<ChangesResult> = ctx.server.post_json(PATH, &body).await?;
            let text = format!("redelivered at revision {}\n", plain_text(&result.revision));
            return Ok(ctx.format_result(&result, text));
        }
        let should_prompt = !self.yes && !self.dry_run && std::io::stdin().is_terminal();
        let plan = RollbackPlan::build(ctx, &self).await?;
        self.check(ctx, &plan, should_prompt)?;
        let mut result = Received::from(ChangesResult::default());
        let summary = if plan.steps.is_empty() && plan.is_complete {
            if let RollbackSelector::Version { name, .. } = self.target() {
                let name = ctx.name(name)?;
                OpenRollouts::for_config(ctx, &name).await?.check(&BTreeSet::new())?;
                omissions::warn(&ctx.gray_omissions(STAYS_ACTIVE, |other| *other == name).await?);
            }
            format!("nothing to do: the content already matches {}", plan.subject)
        } else if self.dry_run {
            check_locks(ctx, &plan).await?;
            warn_about_grays(ctx, &plan).await?;
            let draft = |RollbackStep { entry, action, .. }: &RollbackStep| {
                stored_draft(&entry.name, (*action != RollbackAction::Delete).then_some(entry.id))
            };
            ctx.note_reach(ReachRequest::Drafts(plan.steps.iter().map(draft).collect())).await;
            let count = pluralize(plan.steps.len(), "configuration");
            format!("{}dry run: {count} would change", preview(ctx, &plan).await?)
        } else {
            warn_about_grays(ctx, &plan).await?;
            if should_prompt {
                self.confirm(ctx, &plan).await?;
            }
            result = self.commit(ctx, &plan).await?;
            omissions::warn(&result.omissions);
            ctx.note_written(result.revision, false).await;
            if !result.restart_addresses.is_empty() {
                let clients = escape_control_chars(&result.restart_addresses.join(", "));
                let advice = redelivery::advice(result.redelivery);
                let text = format!("These clients may need a restart: {clients}.\n{advice}");
                print_error(text.trim_end());
            }
            let verb = if self.restores() { "rolled back to" } else { "reverted" };
            let listed = if should_prompt { String::new() } else { listing(&plan) };
            let revision = plain_text(&result.revision);
            format!("{listed}{verb} {}; the new revision is {revision}", plan.subject)
        };
        let step = |step: &RollbackStep| {
            json!({"name": config_of(&step.entry).to_string(), "action": step.action.as_str(),
                "overwritesLaterChange": step.is_conflict})
        };
        let result =
            result.with_fields(json!({"plan": plan.steps.iter().map(step).collect::<Value>()}));
        Ok(ctx.format_result(&result, format!("{summary}\n")))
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

    /// Shows the plan, asks for confirmation, and checks that the plan is still current.
    async fn confirm(&self, ctx: &CommandContext, plan: &RollbackPlan) -> Result<()> {
        let text = preview(ctx, plan).await?;
        std::io::stderr().write_all(text.as_bytes()).context("cannot show the rollback plan")?;
        let question = format!("Change {}? [y/N]", pluralize(plan.steps.len(), "configuration"));
        let reply = prompt_choice(&question, "ny")?;
        ensure!(reply == 'y', "canceled; nothing was changed");
        ensure!(
            RollbackPlan::build(ctx, self).await? == *plan,
            "canceled: a configuration changed while waiting for confirmation. Run the \
             command again to see the new plan"
        );
        Ok(())
    }

    async fn commit(
        &self,
        ctx: &CommandContext,
        plan: &RollbackPlan,
    ) -> Result<Received<ChangesResult>> {
        // The rollback route reverts whole revisions. To revert only some of a revision's changes,
        // send them as an ordinary atomic change.
        if !plan.skipped.is_empty() {
            let mut changes = Vec::with_capacity(plan.steps.len());
            for step in &plan.steps {
                changes.push(change(ctx, step).await?);
            }
            return ctx.commit_changes(&changes, false).await;
        }
        let (note, emergency) = (ctx.note.as_deref(), ctx.emergency.as_deref());
        let (revision, history, force) = match self.target() {
            RollbackSelector::Revision(revision) => (Some(revision), None, self.force),
            RollbackSelector::Entry(id) => (None, Some(id), self.force),
            RollbackSelector::LastChange(_) | RollbackSelector::Version { .. } => {
                (None, plan.steps.first().map(|step| step.entry.id), self.restores())
            }
        };
        // The server restores a version only with `force`, which turns its conflict check off.
        let is_checked = matches!(self.target(), RollbackSelector::Version { .. }) && !self.force;
        let current = plan.steps.first().and_then(|step| step.current.as_ref());
        let expected_revision = is_checked.then(|| current.map_or(0, |current| current.revision));
        let request = RollbackBody { revision, history, force, note, emergency, expected_revision };
        let response = request.send(ctx).await?;
        let result = parse_response(&response).map_err(anyhow::Error::from).map_err(|error| {
            match error_status(&error) {
                Some(404) => anyhow!(not_found(&plan.subject)),
                Some(409) if !response.is_blocked() => {
                    anyhow!(self.conflict(&plan.subject, "a configuration"))
                }
                _ => explain_note(error),
            }
        })?;
        if !plan.is_complete {
            print_error("warning: the command also changed configurations that you cannot read");
        }
        Ok(result)
    }
}

/// Fails if a rollout has locked a configuration, as the server would.
async fn check_locks(ctx: &CommandContext, plan: &RollbackPlan) -> Result<()> {
    let open = OpenRollouts::load_local(ctx).await?;
    let lock = plan.steps.iter().find_map(|step| open.lock_on(&config_of(&step.entry)));
    lock.map_or(Ok(()), |reason| Err(anyhow!("the server would reject {reason}")))
}

async fn warn_about_grays(ctx: &CommandContext, plan: &RollbackPlan) -> Result<()> {
    let names: BTreeSet<ResourceName> =
        plan.steps.iter().map(|step| config_of(&step.entry)).collect();
    if !names.is_empty() {
        omissions::warn(&ctx.gray_omissions(STAYS_ACTIVE, |name| names.contains(name)).await?);
    }
    Ok(())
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
    let (before, label) = (live.side(&name, "current"), "planned");
    let after = stored.as_ref().map_or(before.with(label, None), |it| it.side(&name, label));
    let diff = ctx.local_diff(before, after).await?;
    // `local_diff` escapes control characters only if stdout is a terminal, but this diff may be
    // printed to stderr.
    Ok(if std::io::stdout().is_terminal() { diff } else { escape_control_chars(&diff) })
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
