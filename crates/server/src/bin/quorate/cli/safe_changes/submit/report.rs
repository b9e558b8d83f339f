//! The result of [`submit`](super::submit), with the output that all commands share.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::config::ChangesResult;
use quorate::api::native_types::plan::{ExpectedVersion, PlanReport};
use quorate::api::native_types::reach::ReachRequest;
use quorate::codec::shell;
use serde_json::{Map, Value};

use super::plan::PlannedBatch;
use super::rejection::Refusal;
use super::request::Accepted;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::cli::safe_changes::rollout::{format, wait};
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{
    escape_control_chars, plain_text, pluralize, pretty_json, print, print_error,
};

/// The outcome of a command's plan.
pub(in crate::cli) enum Submitted {
    /// There was nothing to write.
    Unchanged,
    /// The command is a dry run.
    Rehearsed(Verdict),
    Written(Written),
    /// The changes are in rollouts.
    Requested(Requested),
}

/// The result of the server's dry runs.
#[derive(Default)]
pub(in crate::cli) struct Verdict {
    pub(in crate::cli) refusals: Vec<Refusal>,
    /// The plans of all batches, joined.
    pub(in crate::cli) plan: Box<PlanReport>,
    /// The versions that each batch's plan saw.
    pub(super) expected: Vec<Vec<ExpectedVersion>>,
    /// The rollouts that the command aborts.
    pub(super) aborted: BTreeSet<u64>,
    pub(super) notes: Vec<String>,
}

/// The parts of a dry run's output that depend on the command.
pub(in crate::cli) struct DryRunText<'a> {
    /// The diff or the list of changes.
    pub(in crate::cli) preview: &'a str,
    /// The name of the change, such as `publish`.
    pub(in crate::cli) noun: &'a str,
    /// The effect if it is accepted, such as `2 clients would be notified`.
    pub(in crate::cli) effect: &'a str,
    /// The number of changed configurations. A refusal names its configuration if there are several.
    pub(in crate::cli) changes: usize,
    /// The JSON object, without the field `refusal`.
    pub(in crate::cli) json: Value,
}

impl Verdict {
    pub(super) fn add_plan(&mut self, plan: PlanReport) {
        self.expected.push(plan.expected.clone());
        if self.expected.len() == 1 {
            *self.plan = plan;
        } else {
            self.plan.changes.extend(plan.changes);
            self.plan.silent_nodes = self.plan.silent_nodes.max(plan.silent_nodes);
        }
    }

    /// Adds a mistake that the command has recognized itself, and for which it has only rehearsed.
    ///
    /// # Errors
    /// The user did not ask for a dry run. The error names all that `--force` would accept.
    pub(in crate::cli) fn add_mistake(&mut self, text: String, is_dry_run: bool) -> Result<()> {
        self.refusals.insert(0, Refusal::of_mistake(text));
        if is_dry_run {
            return Ok(());
        }
        let mistakes = self.refusals.iter().filter(|it| it.is_mistake());
        let texts: Vec<_> = mistakes.map(Refusal::describe).collect();
        bail!("{}\nNothing was changed", texts.join("\n"))
    }

    /// Fails with the first refusal, for a command whose output has no place for one.
    pub(in crate::cli) fn check(&self, noun: &str) -> Result<()> {
        let Some(refusal) = self.refusals.first() else { return Ok(()) };
        bail!("the server would reject the {noun}: {}", refusal.describe())
    }

    /// Returns the output of a dry run, which fails if the real command would.
    pub(in crate::cli) fn output(
        &self,
        ctx: &CommandContext,
        text: DryRunText<'_>,
    ) -> CommandOutput {
        let DryRunText { preview, noun, effect, changes, mut json } = text;
        let reason =
            |it: &Refusal| if changes > 1 { it.describe() } else { it.error.message.clone() };
        let reasons: Vec<_> = self.refusals.iter().map(reason).collect();
        let summary = match &reasons[..] {
            [] => effect.to_owned(),
            [reason] => format!("the {noun} would be rejected: {reason}"),
            _ => format!("the {noun} would be rejected:\n  {}", reasons.join("\n  ")),
        };
        if let Some(fields) = json.as_object_mut() {
            fields.insert("refusal".to_owned(), reasons.first().cloned().into());
        }
        let text = format!("{preview}dry run: {}\n", escape_control_chars(&summary));
        CommandOutput { is_success: reasons.is_empty(), text: ctx.format_result(&json, text) }
    }
}

/// The place where a command shows how to undo its change.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::cli) enum UndoOutput {
    /// On standard error if that is a terminal, so that routine commands are quiet in scripts.
    #[default]
    Terminal,
    StandardError,
    /// In the command's own output, from [`Written::undo`]. For a rollout, on standard error.
    Result,
}

impl UndoOutput {
    fn print(self, line: &str) {
        if self != Self::Terminal || std::io::stderr().is_terminal() {
            print_error(line);
        }
    }
}

/// Changes that the server has applied.
pub(in crate::cli) struct Written {
    /// One result per batch.
    pub(in crate::cli) results: Vec<Received<ChangesResult>>,
    /// The commands that undo the batches, in the order in which to run them.
    pub(in crate::cli) undo: Vec<String>,
    /// Whether `--wait` has failed for a configuration that needed no write.
    pub(super) has_failed_wait: bool,
}

impl Written {
    /// Returns the result of a plan that has one batch.
    pub(in crate::cli) fn result(&self) -> Received<ChangesResult> {
        self.results.first().cloned().unwrap_or_default()
    }

    /// Describes each batch that `--wait` saw some listeners miss. The listeners of an unreachable
    /// node are unknown, and those of a gray release are not awaited, so neither count.
    fn missed_deliveries(&self) -> impl Iterator<Item = String> {
        self.results.iter().filter_map(|result| {
            let delivery = result.listeners.as_ref().filter(|it| it.reached < it.total)?;
            Some(format!(
                "the change was written at revision {}, but only {} of {} received it in time",
                plain_text(&result.revision),
                delivery.reached,
                pluralize(delivery.total, "listener")
            ))
        })
    }

    /// Returns the command's output, which fails if `--wait` has timed out.
    pub(in crate::cli) fn output(&self, text: String) -> CommandOutput {
        let is_success = !self.has_failed_wait && self.missed_deliveries().next().is_none();
        CommandOutput { text, is_success }
    }

    pub(in crate::cli) fn revisions(&self) -> Vec<u64> {
        self.results.iter().filter_map(|result| result.revision).collect()
    }

    /// Returns the last lines of a command that has made `count` changes.
    pub(in crate::cli) fn summary(&self, count: usize) -> String {
        let revisions: Vec<_> = self.revisions().iter().map(u64::to_string).collect();
        let (noun, separator) =
            if revisions.len() == 1 { ("revision", "; ") } else { ("revisions", "\n") };
        let undo: String =
            self.undo.iter().map(|it| format!("{separator}to undo, run: {it}")).collect();
        format!("made {} at {noun} {}{undo}\n", pluralize(count, "change"), revisions.join(", "))
    }
}

/// Changes that rollouts will make, or with `--wait` have made.
pub(in crate::cli) struct Requested {
    /// The text or, with `--json`, the last response.
    pub(in crate::cli) output: CommandOutput,
    pub(in crate::cli) rollouts: Vec<u64>,
    /// The responses of a route that builds the changes.
    pub(in crate::cli) results: Vec<Received<ChangesResult>>,
}

/// Adds the fields of the object `extra` to a command's output, if that is JSON.
pub(in crate::cli) fn add_json_fields(
    ctx: &CommandContext,
    mut output: CommandOutput,
    extra: Value,
) -> Result<CommandOutput> {
    if let (true, Value::Object(extra)) = (ctx.is_json, extra) {
        let mut fields: Map<String, Value> =
            serde_json::from_str(&output.text).context("cannot format the result")?;
        fields.extend(extra);
        output.text = pretty_json(&fields);
    }
    Ok(output)
}

/// The notes that a command has printed. A dry run and the real request return the same ones.
#[derive(Default)]
pub(super) struct PrintedNotes(BTreeSet<String>);

impl PrintedNotes {
    pub(super) fn print(&mut self, notes: &[String]) {
        for note in notes {
            if self.0.insert(note.clone()) {
                print_error(note);
            }
        }
    }
}

/// Reports the batches that the server has accepted, and with `--wait` follows their rollout.
pub(super) async fn conclude(
    ctx: &CommandContext,
    batches: &[PlannedBatch<'_>],
    accepted: Vec<Accepted>,
    flags: &RolloutFlags,
    undo_output: UndoOutput,
    preamble: &str,
) -> Result<Submitted> {
    let rollouts: Vec<_> = accepted.iter().filter_map(Accepted::rollout).collect();
    let mut text = preamble.to_owned();
    let mut json = String::new();
    let mut results = Vec::new();
    let mut undo = Vec::new();
    for (batch, accepted) in batches.iter().zip(accepted) {
        if let Some(id) = accepted.rollout() {
            text += &describe_rollout(ctx, &accepted, id, flags);
            if !flags.wait {
                let abort = ctx.command(&format!("rollout abort {id}"));
                undo_output.print(&format!("to stop it before it completes, run: {abort}"));
            }
            // No rollout's revert may change a policy.
            if !batch.changes_policy() {
                let revert = ctx.command(&format!("config revert --rollout-id {id}"));
                undo_output.print(&format!("to undo afterward, run: {revert}"));
            }
            ctx.note_change(ReachRequest::Rollout(id), flags.wait).await;
        }
        match accepted {
            Accepted::Rollout { view, .. } => json = pretty_json(&view),
            Accepted::Result(result) => {
                undo.splice(..0, undo_command(ctx, batch, &result));
                json = pretty_json(&result);
                results.push(*result);
            }
        }
    }
    if let Some(&last) = rollouts.last() {
        let output = if flags.wait {
            if !ctx.is_json {
                print(&text);
            }
            wait::wait(ctx, last, None).await?
        } else {
            CommandOutput::from(if ctx.is_json { json } else { text })
        };
        return Ok(Submitted::Requested(Requested { output, rollouts, results }));
    }
    if results.is_empty() {
        return Ok(Submitted::Unchanged);
    }
    let written = Written { results, undo, has_failed_wait: false };
    ctx.note_written(written.revisions(), flags.wait).await;
    written.missed_deliveries().for_each(|text| print_error(&text));
    for command in written.undo.iter().filter(|_| undo_output != UndoOutput::Result) {
        undo_output.print(&format!("to undo, run: {command}"));
    }
    Ok(Submitted::Written(written))
}

fn describe_rollout(
    ctx: &CommandContext,
    accepted: &Accepted,
    id: u64,
    flags: &RolloutFlags,
) -> String {
    let follow = format!("to follow it, run: {}", ctx.command(&format!("rollout wait {id}")));
    let text = match accepted {
        Accepted::Result(result) => {
            let approvals = result.required_approvals.filter(|count| *count > 0);
            let approvals = approvals.map(|count| pluralize(count as usize, "approval"));
            let need = approvals.map(|it| format!(", which needs {it}")).unwrap_or_default();
            let changes = pluralize(result.changes, "change");
            format!("submitted {changes} as rollout {id}{need}\n{follow}\n")
        }
        Accepted::Rollout { view, is_new } => {
            let verb = if *is_new { "created" } else { "attached to" };
            let next = if flags.wait {
                let abort = ctx.command(&format!("rollout abort {id}"));
                format!("it continues if you interrupt this command; to stop it, run: {abort}")
            } else {
                format!("{}\n{follow}", format::status(view))
            };
            format!(
                "{verb} rollout {id} of {}: {}\n{next}\n",
                format::subject(view),
                format::steps(view)
            )
        }
    };
    escape_control_chars(&text)
}

/// Returns the command that undoes a written batch under the same policy.
fn undo_command(
    ctx: &CommandContext,
    batch: &PlannedBatch<'_>,
    result: &ChangesResult,
) -> Option<String> {
    let revision = result.revision.filter(|_| result.rollout.is_none())?;
    let namespaces = batch.namespaces();
    // `config revert` changes only the selected namespace, which a profile may set.
    let namespace = namespaces.first().filter(|_| namespaces.len() == 1);
    let scope = shell::option("-n", namespace.map_or("", String::as_str));
    let bypass = if ctx.emergency.is_some() {
        format!(" --emergency 'undo revision {revision}'")
    } else if result.reverted_rollout.is_some() || batch.changes_policy() {
        // A policy protects the result. A rollout changes only one namespace.
        namespace.map(|_| " --request-approval".to_owned())?
    } else {
        String::new()
    };
    Some(ctx.command(&format!("config revert --revision {revision} {scope}{bypass}")))
}
