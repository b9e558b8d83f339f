//! The one path by which commands change configurations. A command builds its changes, and [`submit`]
//! owns the rest: the server's plan, the confirmation, `--abort-rollouts`, the request for approval,
//! the wait and the printed undo.
//!
//! - [`plan`], [`report`]: the input and the result.
//! - [`request`]: sends one batch. [`rehearsal`]: collects the server's verdict on all of them.
//! - [`findings`], [`plan_text`]: the mistakes, warnings and diffs in the server's plan.
//! - [`pending_rollouts`]: the effects of a direct write on them.
//! - [`unchanged_listeners`]: the wait for the configurations that need no write.
//! - [`rejection`]: adds the next step to an error, by its code.

pub(in crate::cli) mod findings;
mod pending_rollouts;
pub(in crate::cli) mod plan;
pub(in crate::cli) mod plan_text;
pub(in crate::cli) mod rehearsal;
pub(in crate::cli) mod rejection;
pub(in crate::cli) mod report;
mod request;
mod unchanged_listeners;

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::plan::{DiffScope, ExpectedVersion, PlanReport};
use quorate::api::native_types::reach::ReachRequest;

use self::findings::{CommandMistake, SortedFindings};
use self::plan::{ChangePlan, PlannedBatch};
use self::rehearsal::Rehearsal;
use self::rejection::Refusal;
use self::report::{PrintedNotes, Submitted, UndoOutput, Verdict};
use self::request::{Accepted, BatchRequest, PlanParts};
use super::open_rollouts::OpenRollouts;
use super::rollout::args::RolloutFlags;
use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::print_error;
use crate::terminal::prompt::prompt_choice;
use crate::terminal::screen;

/// The way in which a command submits its plan.
#[derive(Default)]
pub(in crate::cli) struct Submission {
    pub(in crate::cli) flags: RolloutFlags,
    pub(in crate::cli) is_dry_run: bool,
    /// Whether the changes are made despite the mistakes that the plan reports.
    pub(in crate::cli) force: bool,
    /// The mistakes that the command has found. With `force` or a question, they are warnings.
    pub(in crate::cli) mistakes: Vec<CommandMistake>,
    /// The diffs that the command shows. With any, the plan also counts the listeners.
    pub(in crate::cli) diffs: DiffScope,
    /// Whether the plan counts the listeners even without diffs.
    pub(in crate::cli) counts_listeners: bool,
    /// Whether the plan warns about the literal secrets that the changes add.
    pub(in crate::cli) finds_secrets: bool,
    /// Whether the notes on applications that are not reached precede the question and the write.
    pub(in crate::cli) notes_reach_first: bool,
    /// The open rollouts' changes to the configurations whose content the command determines.
    pub(in crate::cli) open: OpenRollouts,
    pub(in crate::cli) question: Option<Question>,
    /// The question to ask instead if the plan has a warning.
    pub(in crate::cli) question_after_warning: Option<Question>,
    pub(in crate::cli) undo: UndoOutput,
    /// The way to get approval, if repeating the command with `--request-approval` is not.
    pub(in crate::cli) approval_advice: Option<String>,
}

/// A request for confirmation.
pub(in crate::cli) struct Question {
    /// The text that precedes it, unless the command has printed the changes itself.
    pub(in crate::cli) preview: String,
    /// An imperative in lower case, such as `make 2 changes`.
    pub(in crate::cli) action: String,
    /// The replies as they are shown.
    pub(in crate::cli) replies: &'static str,
    /// Their letters, starting with the default. Only `y` confirms.
    pub(in crate::cli) letters: &'static str,
}

impl Question {
    /// Returns whether a command with these flags asks for confirmation.
    pub(in crate::cli) fn is_asked(yes: bool, is_dry_run: bool) -> bool {
        !yes && !is_dry_run && std::io::stdin().is_terminal()
    }

    pub(in crate::cli) const fn yes_or_no(preview: String, action: String) -> Self {
        Self { preview, action, replies: "[y/N]", letters: "ny" }
    }

    /// Asks about a change that aborts no rollout.
    pub(in crate::cli) fn confirm(&self) -> Result<()> {
        screen::write(std::io::stderr(), &self.preview).context("cannot show the plan")?;
        self.ask(&BTreeSet::new(), Some(self.action.clone()))
    }

    fn ask(&self, aborted: &BTreeSet<u64>, change: Option<String>) -> Result<()> {
        let ids: Vec<_> = aborted.iter().map(u64::to_string).collect();
        let abort = (!ids.is_empty()).then(|| format!("abort rollout {}", ids.join(", ")));
        let actions = abort.into_iter().chain(change);
        let mut text = actions.collect::<Vec<_>>().join(", and ");
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        match prompt_choice(&format!("{text}? {}", self.replies), self.letters)? {
            'y' => Ok(()),
            reply => Err(NotConfirmed { reply }.into()),
        }
    }
}

/// The error for a [`Question`] that the user did not confirm.
#[derive(Debug, thiserror::Error)]
#[error("canceled; nothing was changed")]
pub(in crate::cli) struct NotConfirmed {
    pub(in crate::cli) reply: char,
}

/// Makes the changes of a plan, submits them as a rollout, or in a dry run has the server check them.
///
/// # Errors
/// The plan has a mistake, the server has rejected the changes, or the user has not confirmed them. A
/// dry run returns a mistake or a rejection in its result instead.
pub(in crate::cli) async fn submit(
    ctx: &CommandContext,
    plan: &mut impl ChangePlan,
    submission: Submission,
) -> Result<Submitted> {
    let mut notes = PrintedNotes::default();
    if !submission.flags.abort_rollouts {
        submission
            .open
            .check(ctx, &plan.batches().iter().flat_map(PlannedBatch::names).collect())?;
    }
    let mut verdict = submission.rehearse(ctx, &plan.batches(), None).await?;
    let deleted = submission.open.deleted_by_abort(&verdict.aborted);
    if !deleted.is_empty() {
        plan.expect_deletions(ctx, &deleted).await?;
        verdict = submission.rehearse(ctx, &plan.batches(), Some(verdict.aborted)).await?;
    }
    for config in &mut verdict.plan.changes {
        let name = ResourceName::from(&config.name);
        config
            .findings
            .retain(|it| it.is_mistake || it.line.is_none_or(|line| plan.warns_about(&name, line)));
    }
    let findings = submission.findings(ctx, &*plan, &verdict);
    notes.print(&findings.warnings);
    plan.review(ctx, &verdict.plan)?;
    if submission.is_dry_run {
        return submission.report_dry_run(ctx, &plan.batches(), verdict, findings).await;
    }
    // Ask nothing, abort nothing and write no batch if a later step would fail.
    submission.check(&verdict)?;
    findings.check()?;
    let has_changes = !plan.batches().is_empty();
    let warned =
        submission.question_after_warning.as_ref().filter(|_| !findings.warnings.is_empty());
    if let Some(question) = warned.or(submission.question.as_ref())
        && (has_changes || !verdict.aborted.is_empty())
    {
        let preview = format!("{}{}", question.preview, plan.preview());
        screen::write(std::io::stderr(), &preview).context("cannot show the plan")?;
        notes.print(&verdict.notes);
        if submission.notes_reach_first {
            note_reach(ctx, &plan.batches()).await;
        }
        let action = plan.action().unwrap_or_else(|| question.action.clone());
        question.ask(&verdict.aborted, has_changes.then_some(action))?;
        plan.refresh(ctx).await?;
        if submission.aborts() {
            // The reply can take minutes, and an abort cannot be undone.
            let mut again =
                submission.rehearse(ctx, &plan.batches(), Some(verdict.aborted)).await?;
            submission.check(&again)?;
            again.expected = verdict.expected;
            verdict = again;
        }
    }
    if submission.notes_reach_first {
        note_reach(ctx, &plan.batches()).await;
    }
    if !verdict.aborted.is_empty() {
        notes.print(&verdict.notes);
        OpenRollouts::abort(ctx, &verdict.aborted).await?;
        plan.replan(ctx).await?;
        verdict = submission.rehearse(ctx, &plan.batches(), Some(BTreeSet::new())).await?;
        plan.review(ctx, &verdict.plan)?;
    }
    // The MD5 would not reveal a change of metadata between the command's read and the server's plan.
    for version in verdict.expected.iter_mut().flatten() {
        let name = ResourceName::new(&version.namespace, &version.group, &version.data_id);
        version.revision = plan.compared_revision(&name).unwrap_or(version.revision);
    }
    let batches = plan.batches();
    let resume_arguments = plan.resume_arguments();
    let accepted = submission.send(ctx, &batches, &verdict.expected, &resume_arguments).await?;
    for (batch, accepted) in batches.iter().zip(&accepted) {
        notes.print(&accepted.notes(batch, &submission.flags, false));
    }
    let Submission { flags, undo, .. } = &submission;
    let mut submitted =
        report::conclude(ctx, &batches, accepted, flags, *undo, plan.preamble()).await?;
    if flags.wait
        && !flags.is_requested()
        && let Err(error) = unchanged_listeners::wait(ctx, &plan.unchanged_names()).await
    {
        // The output of a write has its revision and its undo.
        let Submitted::Written(written) = &mut submitted else { return Err(error) };
        print_error(&format!("{error:#}"));
        written.has_failed_wait = true;
    }
    Ok(submitted)
}

/// Prints the notes on the applications that the batches do not reach, unless that has been done.
async fn note_reach(ctx: &CommandContext, batches: &[PlannedBatch<'_>]) {
    let drafts = batches.iter().flat_map(PlannedBatch::drafts).collect();
    ctx.note_reach(ReachRequest::Drafts(drafts)).await;
}

impl Submission {
    fn aborts(&self) -> bool {
        self.flags.abort_rollouts && !self.open.ids().is_empty()
    }

    /// Returns the mistakes and warnings of the server's plan and of the command.
    fn findings(
        &self,
        ctx: &CommandContext,
        plan: &impl ChangePlan,
        verdict: &Verdict,
    ) -> SortedFindings {
        let mut findings = SortedFindings::of(ctx, &verdict.plan, self.force, |it| plan.source(it));
        let is_accepted = self.force || self.question.is_some();
        for mistake in &self.mistakes {
            findings.add(mistake, is_accepted);
        }
        if verdict.refusals.is_empty() && !self.flags.is_requested() {
            // After a preview, the job that writes has other credentials, and may have other flags.
            let is_preview = verdict.plan.refusals.iter().any(|it| it.status == 403);
            let may_end =
                is_preview || ctx.emergency.is_some() || !plan.protects_pending_rollouts();
            pending_rollouts::add_ended(&mut findings, ctx, verdict, is_accepted || may_end);
            pending_rollouts::add_unapproved(&mut findings, ctx, verdict, is_accepted);
        }
        findings
    }

    /// Returns the way to get approval for the batches.
    fn approval_advice(&self, batches: &[PlannedBatch<'_>], plan: Option<&PlanReport>) -> &str {
        // Only the plan has the names of a rollback.
        let planned = plan.into_iter().flat_map(|plan| &plan.changes);
        let mut namespaces: BTreeSet<_> = planned.map(|it| it.name.namespace.clone()).collect();
        namespaces.extend(batches.iter().flat_map(PlannedBatch::namespaces));
        let is_atomic_across_namespaces = batches.len() == 1 && namespaces.len() > 1;
        match &self.approval_advice {
            Some(advice) => advice,
            None if is_atomic_across_namespaces => {
                "repeat the command with --request-approval, for one namespace at a time"
            }
            None => "repeat the command with --request-approval",
        }
    }

    /// Has the server check the batches. `aborted` is the choice of an earlier rehearsal, which a
    /// later one keeps.
    async fn rehearse(
        &self,
        ctx: &CommandContext,
        batches: &[PlannedBatch<'_>],
        aborted: Option<BTreeSet<u64>>,
    ) -> Result<Verdict> {
        let Self { flags, open, .. } = self;
        let rehearsal = Rehearsal {
            ctx,
            flags,
            open,
            is_dry_run: self.is_dry_run,
            may_spare: aborted.is_none(),
            parts: PlanParts {
                diffs: self.diffs,
                counts_listeners: self.counts_listeners,
                finds_secrets: self.finds_secrets,
            },
            is_thorough: self.is_dry_run
                || self.question.is_some()
                || self.aborts()
                || batches.len() > 1,
        };
        let candidates = || if flags.abort_rollouts { open.ids() } else { BTreeSet::new() };
        let advice = self.approval_advice(batches, None);
        let verdict = rehearsal.run(batches, aborted.unwrap_or_else(candidates)).await;
        let mut verdict = verdict.map_err(|error| rejection::explain(ctx, error, flags, advice))?;
        let advice = self.approval_advice(batches, Some(&verdict.plan));
        for refusal in &mut verdict.refusals {
            rejection::add_next_step(ctx, &mut refusal.error, flags, advice);
        }
        if verdict.refusals.is_empty() {
            let deleted = open.deleted_by_abort(&verdict.aborted).into_iter();
            let note = |name| format!("note: the abort deletes {name}, which its rollout created");
            verdict.notes.extend(deleted.map(note));
        }
        Ok(verdict)
    }

    /// Fails if the server would reject a step of the real command.
    fn check(&self, verdict: &Verdict) -> Result<()> {
        let Some(refusal) = verdict.refusals.first() else { return Ok(()) };
        let error =
            anyhow::Error::from(rejection::with_name(&refusal.error, refusal.name.as_ref()));
        Err(if self.aborts() { error.context("no rollout was aborted") } else { error })
    }

    async fn report_dry_run(
        &self,
        ctx: &CommandContext,
        batches: &[PlannedBatch<'_>],
        mut verdict: Verdict,
        findings: SortedFindings,
    ) -> Result<Submitted> {
        for (name, text) in findings.mistakes {
            // The namespace's validation reports the same mistake, and --force would not help.
            let is_reported = verdict
                .refusals
                .iter()
                .any(|it| it.name.as_ref() == Some(&name) && it.error.code == "invalid_content");
            verdict.refusals.extend((!is_reported).then(|| Refusal::of_mistake(text)));
        }
        PrintedNotes::default().print(&verdict.notes);
        if verdict.refusals.is_empty() {
            for id in &verdict.aborted {
                print_error(&format!("dry run: rollout {id} would be aborted"));
            }
        }
        if batches.is_empty() {
            let refusal = verdict.refusals.into_iter().next();
            return refusal.map_or(Ok(Submitted::Unchanged), |it| Err(it.error.into()));
        }
        note_reach(ctx, batches).await;
        Ok(Submitted::Rehearsed(verdict))
    }

    async fn send(
        &self,
        ctx: &CommandContext,
        batches: &[PlannedBatch<'_>],
        expected: &[Vec<ExpectedVersion>],
        resume_arguments: &str,
    ) -> Result<Vec<Accepted>> {
        let mut accepted = Vec::with_capacity(batches.len());
        for (index, batch) in batches.iter().enumerate() {
            let expected = expected.get(index).map(Vec::as_slice).unwrap_or_default();
            let flags = &self.flags;
            let request =
                BatchRequest { batch, flags, is_dry_run: false, attaches: true, expected };
            let error = match request.send(ctx).await {
                Ok(result) => {
                    accepted.push(result);
                    continue;
                }
                Err(error) => {
                    let error = rejection::name_conflict(error, batch.changes());
                    rejection::explain(ctx, error, &self.flags, self.approval_advice(batches, None))
                }
            };
            if accepted.is_empty() {
                return Err(error);
            }
            let earlier: Vec<_> = accepted.iter().map(Accepted::describe).collect();
            bail!(
                "{error:#}; {} of {} batches were accepted ({}). To finish, run the command \
                 again{resume_arguments}",
                accepted.len(),
                batches.len(),
                earlier.join(", ")
            );
        }
        Ok(accepted)
    }
}
