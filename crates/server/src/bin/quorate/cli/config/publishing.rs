//! `quorate config publish`, `create`, `set` and `edit`.

pub(super) mod edit;

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::config::ChangesResult;
use quorate::api::native_types::plan::DiffScope;
use quorate::domain::config::omissions::{Omission, STAYS_ACTIVE};
use serde_json::json;

use super::args::{PublishArgs, content_type};
use super::{keys, omissions};
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::cli::safe_changes::submit::plan::{AtomicPlan, ChangePlan as _};
use crate::cli::safe_changes::submit::report::{DryRunText, Submitted};
use crate::cli::safe_changes::submit::{Submission, submit};
use crate::client::change_request::{ConfigChange, is_up_to_date, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::{ResourceName, check_content};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{plain_text, pluralize};
use crate::terminal::text_file;

/// The command that publishes a configuration.
#[derive(Clone, Copy)]
pub(super) enum PublishMode<'a> {
    /// `config publish`.
    Replace,
    /// `config create`, which fails if the configuration exists.
    Create,
    /// `config set` with these `PATH=VALUE` arguments. No file is read.
    Set(&'a [String]),
}

/// Runs `config set`. Its first assignment arrives as the argument FILE, and the others in `more`.
pub(super) async fn set(
    ctx: &CommandContext,
    args: PublishArgs,
    more: Vec<String>,
) -> Result<CommandOutput> {
    let first = args.source.path.as_deref();
    let first = first.filter(|it| keys::is_assignment(it) || !more.is_empty());
    let first = first.map(|it| it.display().to_string());
    let assignments: Vec<_> = first.into_iter().chain(more).collect();
    if assignments.is_empty() {
        return args.perform(ctx, PublishMode::Replace).await;
    }
    args.perform(ctx, PublishMode::Set(&assignments)).await
}

/// Returns the data ID that a file implies. Standard input and process substitutions imply none.
fn implied_data_id(file: &Path) -> Option<String> {
    let is_stream = file == Path::new("-")
        || ["/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|it| file.starts_with(it));
    file.file_name().filter(|_| !is_stream).map(|name| name.to_string_lossy().into_owned())
}

impl PublishArgs {
    fn metadata(&self) -> FileMetadata {
        FileMetadata {
            content_type: self.content_type.as_deref().map(content_type),
            description: self.description.clone(),
            tags: self.tags.clone(),
            app: self.app.clone(),
            encrypted_data_key: self.data_key.clone(),
            ..FileMetadata::default()
        }
    }

    pub(super) async fn perform(
        self,
        ctx: &CommandContext,
        mode: PublishMode<'_>,
    ) -> Result<CommandOutput> {
        let metadata = self.metadata();
        let Self { name, source, rollout, dry_run, force, .. } = self;
        let name = name.or_else(|| implied_data_id(source.file()));
        let name = name.context("cannot take the data ID from the file name: pass NAME")?;
        let name = ctx.name(&name)?;
        let assignments = match mode {
            PublishMode::Set(assignments) => assignments,
            PublishMode::Replace | PublishMode::Create => &[],
        };
        let whole = assignments.is_empty().then(|| source.read()).transpose()?;
        whole.iter().try_for_each(|it| check_content(&name, it))?;
        let plan = |current: &CurrentConfig| {
            if matches!(mode, PublishMode::Create) && current.content().is_some() {
                bail!("{name} already exists: use `quorate config publish` to replace it");
            }
            let content = match &whole {
                Some(content) => text_file::match_line_endings(content, current.content()),
                None => keys::set(&name, current, assignments)?.content,
            };
            if metadata.encrypted_data_key.is_none() {
                current.check_keeps_data_key(&name, Some(&content))?;
            }
            let is_unchanged = is_up_to_date(&content, &metadata, current);
            Ok(AtomicPlan::single(publish(&name, &content, &metadata, current), is_unchanged))
        };
        let mut current = ctx.fetch_for_write(&name, dry_run).await?;
        let mut open = OpenRollouts::default();
        // If there is a write, the server checks it against the open rollouts.
        if plan(&current)?.changes.is_empty() || rollout.abort_rollouts {
            open = OpenRollouts::for_config(ctx, &name).await?;
            current = ctx.fetch_latest(&name).await?;
        }
        let mut plan = plan(&current)?;
        let mut edited =
            whole.is_none().then(|| keys::set(&name, &current, assignments)).transpose()?;
        edited.iter().for_each(keys::EditedContent::print_notes);
        plan.file = whole.is_some().then(|| source.file().to_string_lossy().into_owned());
        let is_rollout = rollout.is_requested();
        let mistakes = edited.as_mut().map(|it| std::mem::take(&mut it.mistakes));
        let submission = Submission {
            flags: rollout,
            is_dry_run: dry_run,
            force,
            mistakes: mistakes.unwrap_or_default(),
            diffs: if dry_run { DiffScope::All } else { DiffScope::None },
            open,
            ..Submission::default()
        };
        let submitted = submit(ctx, &mut plan, submission).await?;
        seen_namespaces::note(&name.namespace);
        let is_written = matches!(submitted, Submitted::Written(_));
        let mut output = report(ctx, &name, &plan.changes, submitted, plan.preview());
        let is_done = is_written || !dry_run && output.is_success;
        if let Some(edited) = edited.filter(|_| is_done && !ctx.is_json) {
            output.text.insert_str(0, &edited.summary(is_rollout));
        }
        Ok(output)
    }
}

/// Returns the output of a command that publishes one configuration. A dry run shows the `diff`.
pub(super) fn report(
    ctx: &CommandContext,
    name: &ResourceName,
    changes: &[ConfigChange],
    submitted: Submitted,
    diff: &str,
) -> CommandOutput {
    match submitted {
        Submitted::Unchanged => unchanged(ctx, name).into(),
        Submitted::Requested(requested) => requested.output,
        Submitted::Rehearsed(verdict) => {
            let config = verdict.plan.changes.first();
            let releases = config.into_iter().flat_map(|it| &it.gray_releases);
            let releases = releases.map(|it| Omission::gray(name.parts(), it, STAYS_ACTIVE));
            omissions::warn(&releases.collect::<Vec<_>>());
            let listeners = config.and_then(|it| it.listeners).unwrap_or_default();
            let clients = listeners.total.saturating_sub(listeners.held_back);
            let gaps = match verdict.plan.silent_nodes {
                0 => String::new(),
                count => {
                    let nodes = pluralize(count, "node");
                    format!(" (the count is incomplete: {nodes} did not respond)")
                }
            };
            let notified = if clients == 0 && !gaps.is_empty() {
                "an unknown number of clients".to_owned()
            } else {
                pluralize(clients, "client")
            };
            let text = DryRunText {
                preview: diff,
                noun: "publish",
                effect: &format!("{notified} would be notified{gaps}"),
                changes: 1,
                json: json!({"difference": diff, "clients": clients}),
            };
            verdict.output(ctx, text)
        }
        Submitted::Written(written) => {
            let mut publishes = changes.iter().filter_map(ConfigChange::as_publish);
            let is_new = publishes.any(|it| it.expected_md5.is_none());
            let verb = if is_new { "created" } else { "updated" };
            let result = written.result();
            let revision = plain_text(&result.revision);
            let text = format!("{verb} {name} at revision {revision}{}\n", delivery(&result));
            written.output(ctx.format_result(&result, text))
        }
    }
}

fn unchanged(ctx: &CommandContext, name: &ResourceName) -> String {
    ctx.format_result(&ChangesResult::default(), format!("{name} is unchanged\n"))
}

/// Returns the clause about the clients that received a change, or "" if the command did not wait.
/// The server counts a client once for each configuration, which makes one delivery.
pub(super) fn delivery(result: &ChangesResult) -> String {
    let delivery = result.listeners.as_ref().map(|it| {
        let counts = match it.total {
            0 if it.silent_nodes > 0 => "received by an unknown number of clients".to_owned(),
            total if result.changes > 1 => {
                format!("{} of {total} deliveries completed", it.reached)
            }
            total => format!("received by {} of {total} clients", it.reached),
        };
        let silent = (it.silent_nodes > 0)
            .then(|| format!("{} did not respond", pluralize(it.silent_nodes, "node")));
        let clauses = [Some(counts), silent, held_back(result)];
        clauses.into_iter().flatten().map(|text| format!("; {text}")).collect::<String>()
    });
    delivery.unwrap_or_default()
}

/// Describes the clients that gray releases keep from receiving a change, if a wait found any.
pub(super) fn held_back(result: &ChangesResult) -> Option<String> {
    let delivery = result.listeners.as_ref().filter(|it| it.held_back > 0)?;
    let names = Vec::from_iter(delivery.gray_releases.iter().map(String::as_str));
    let noun = if names.len() == 1 { "release" } else { "releases" };
    let held = match delivery.held_back {
        count if result.changes <= 1 => pluralize(count, "client"),
        1 => "1 delivery".to_owned(),
        count => format!("{count} deliveries"),
    };
    Some(format!("{held} held back by gray {noun} {}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn delivery_names_nodes_that_did_not_respond() {
        for (total, silent_nodes, expected) in [
            (0, 0, "; received by 0 of 0 clients"),
            (0, 1, "; received by an unknown number of clients; 1 node did not respond"),
            (3, 2, "; received by 3 of 3 clients; 2 nodes did not respond"),
        ] {
            let report = json!({"total": total, "reached": total, "silentNodes": silent_nodes});
            let result =
                serde_json::from_value(json!({"changes": 1, "listeners": report})).unwrap();
            assert_eq!(delivery(&result), expected);
        }
    }
}
