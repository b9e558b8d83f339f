//! Reports the configurations that `apply` refuses to overwrite or delete.

use std::path::Path;

use anyhow::{Result, bail};
use quorate::api::native_types::config::{HistoryOperation, HistoryRow};
use quorate::codec::date::iso8601;

use super::base::{AbortStage, Conflict};
use crate::cli::config::history;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{escape_control_chars, pluralize};

/// Maximum number of conflicts whose author is looked up in the history, with a request for each.
const MAX_EXPLAINED_CONFLICTS: usize = 10;

/// The context that explains a conflict.
pub(super) struct ConflictReport<'a> {
    pub(super) ctx: &'a CommandContext,
    /// The value of `--base`. Without it, the conflicts are with the cluster's records.
    pub(super) base: Option<&'a Path>,
    pub(super) open: &'a OpenRollouts,
    pub(super) aborts: AbortStage,
}

impl ConflictReport<'_> {
    const fn outcome(&self) -> &'static str {
        match self.aborts {
            AbortStage::NotRequested | AbortStage::Ahead => "Nothing was changed",
            AbortStage::Done => "No file was applied",
        }
    }

    /// Fails if `--prune` would delete configurations that these unmanaged patterns narrowly miss.
    /// `--force` does not override this, because a first run needs that flag for other reasons.
    pub(super) fn reject_near_misses(&self, misses: &[(ResourceName, String)]) -> Result<()> {
        let Some((first, _)) = misses.first() else { return Ok(()) };
        let lines = misses.iter().map(|(name, pattern)| format!("{name}: resembles {pattern:?}"));
        bail!(
            "--prune would delete {} that an [unmanaged] pattern in about.toml narrowly misses:\n  \
             {}\n{}. To keep a configuration, correct the pattern. To delete it, run a command such \
             as `{}` first",
            pluralize(misses.len(), "configuration"),
            escape_control_chars(&lines.collect::<Vec<_>>().join("\n  ")),
            self.outcome(),
            self.ctx.command(&format!("config delete {}", first.to_shell_words()))
        )
    }

    /// Fails with a list of the conflicts, if there are any. The list has no content.
    pub(super) async fn reject(&self, conflicts: &[Conflict]) -> Result<()> {
        if conflicts.is_empty() {
            return Ok(());
        }
        if conflicts.iter().all(|it| it.is_foreign) {
            bail!(
                "--prune would delete {} from another commit or repository:\n  {}\n{}. Update your \
                 checkout, or select your own groups with --group. To delete anyway, pass --force",
                pluralize(conflicts.len(), "configuration"),
                self.lines(conflicts).await.join("\n  "),
                self.outcome()
            );
        }
        let (base, overwrite) = match self.base {
            Some(path) => (format!("--base {}", path.display()), "replace --base with --force"),
            None => ("the last apply".to_owned(), "pass --force"),
        };
        let lacks_record =
            |it: &Conflict| !it.was_applied && self.open.creator_of(&it.name).is_none();
        let first_run = if self.base.is_none() && conflicts.iter().any(lacks_record) {
            ". If these files were deployed before the cluster had apply records, apply the last \
             deployed commit first, or pass --force once"
        } else {
            ""
        };
        bail!(
            "the server's version of {} matches neither the files nor {base}:\n  {}\n{}. To keep the \
             server's version, export it to another directory, and commit only these files, or their \
             deletion. If `config revert` undid a commit, run `git revert` on that commit instead. To \
             overwrite the server's version, {overwrite}{first_run}",
            pluralize(conflicts.len(), "configuration"),
            self.lines(conflicts).await.join("\n  "),
            self.outcome()
        )
    }

    /// Returns one line for each conflict.
    pub(super) async fn lines(&self, conflicts: &[Conflict]) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, conflict) in conflicts.iter().enumerate() {
            let text = self.describe(conflict, index < MAX_EXPLAINED_CONFLICTS).await;
            lines.push(escape_control_chars(&format!("{}: {text}", conflict.name)));
        }
        lines
    }

    async fn describe(&self, conflict: &Conflict, reads_history: bool) -> String {
        let Conflict { name, exists, was_applied, is_foreign } = conflict;
        if let (Some(id), AbortStage::NotRequested) = (self.open.creator_of(name), self.aborts) {
            let abort = self.ctx.command(&format!("rollout abort {id}"));
            return format!(
                "created by rollout {id}; wait for it to end, or abort it with `{abort}` or --abort-rollouts"
            );
        }
        // The history only adds detail, so a failure to read it must not hide the conflict.
        let mut entries = Vec::new();
        if reads_history {
            entries = history::all_entries(self.ctx, name).await.unwrap_or_default();
        }
        let entry = entries.iter().find(|entry| entry.gray_name.is_none());
        let change = match entry {
            Some(entry) => describe_change(entry),
            None if *exists => "differs on the server".to_owned(),
            None => "does not exist on the server".to_owned(),
        };
        let advice = match self.base {
            // A rollout updates the records when it completes, but only its job updates a base.
            Some(_) if entry.is_some_and(|it| it.rollout.is_some()) => {
                ". If an interrupted job submitted that rollout, rerun that job first"
            }
            None if *is_foreign => "; this Git branch has never had its file",
            None if !was_applied => "; it has no apply record",
            Some(_) | None => "",
        };
        format!("{change}{advice}")
    }
}

fn describe_change(entry: &HistoryRow) -> String {
    let verb = match entry.operation {
        HistoryOperation::Create => "created",
        HistoryOperation::Update => "changed",
        HistoryOperation::Remove => "deleted",
    };
    let author = [&entry.user, &entry.address].into_iter().flatten().find(|it| !it.is_empty());
    let author = author.map(|it| format!(" by {it}")).unwrap_or_default();
    let note = entry.note.iter().find(|it| !it.is_empty());
    let note = note.map(|it| format!(", with the note {it:?}")).unwrap_or_default();
    let rollout = entry.rollout.as_ref().map(|it| format!(", in rollout {}", it.id));
    format!("{verb}{author} at {}{note}{}", iso8601(entry.time), rollout.unwrap_or_default())
}
