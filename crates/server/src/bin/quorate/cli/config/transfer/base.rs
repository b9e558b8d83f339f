//! `apply --base`: finds the configurations that have changed on the server since the last apply.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::{HistoryOperation, HistoryRow};
use quorate::codec::date::iso8601;
use quorate::domain::operation::dubbo::has_dubbo_name;

use super::content::{is_redelivered, matches_stored};
use super::directory::{Folder, NoConfigFiles};
use super::input::{InputConfig, Layout, TransferInput};
use crate::cli::config::history;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::open_rollouts::OpenRollouts;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{escape_control_chars, pluralize};

/// Maximum number of conflicts whose author is looked up in the history, with a request for each.
const MAX_EXPLAINED_CONFLICTS: usize = 10;

/// The files that were last applied.
pub(super) struct BaseTree {
    path: PathBuf,
    input: TransferInput,
}

impl BaseTree {
    /// Reads the base with the options of the new input. One without configurations is valid, because
    /// nothing was applied before the first run.
    ///
    /// # Errors
    /// The base is missing or invalid.
    pub(super) fn read(folder: &Folder<'_>, new: &TransferInput) -> Result<Self> {
        let path = folder.path;
        let label = path.display();
        let metadata = path.metadata().with_context(|| {
            format!("cannot read --base {label} (for the first run, pass an empty directory)")
        })?;
        ensure!(
            metadata.is_dir() || new.layout == Layout::File,
            "--base {label} is a file, but --folder is a directory"
        );
        let mut input = match if metadata.is_dir() { folder.read() } else { folder.read_file() } {
            Err(error) if error.is::<NoConfigFiles>() => TransferInput::default(),
            input => input.with_context(|| format!("cannot read --base {label}"))?,
        };
        ensure!(
            input.invalid.is_empty(),
            "found {} in --base {label}:\n  {}\nNothing was changed.",
            pluralize(input.invalid.len(), "problem"),
            input.invalid.join("\n  ")
        );
        // The earlier copy of a single file can have any name.
        if input.layout == Layout::File {
            input.configs = new.configs.keys().cloned().zip(input.configs.into_values()).collect();
        }
        Ok(Self { path: path.to_owned(), input })
    }

    /// Returns whether the base accounts for everything in `live` that `new` would replace.
    fn matches(
        &self,
        name: &ResourceName,
        live: &CurrentConfig,
        new: Option<&InputConfig>,
    ) -> bool {
        let Some(config) = self.input.configs.get(name) else { return live.content().is_none() };
        (matches_stored(&self.input.layout, name, config, live)
            || is_redelivered(name, config, live))
            && new.is_none_or(|new| !replaces_unknown_field(name, live, config, new))
    }
}

/// Returns whether `new` replaces metadata that only the server has, because the base omits the field.
fn replaces_unknown_field(
    name: &ResourceName,
    live: &CurrentConfig,
    base: &InputConfig,
    new: &InputConfig,
) -> bool {
    let mut stored = live.explicit_metadata(name);
    // A publish without a type stores one of these.
    stored.content_type.take_if(|it| matches!(it.as_str(), "text" | "unset"));
    let trees = base.metadata.fields().into_iter().zip(new.metadata.fields());
    trees.zip(stored.fields()).any(|(((_, base), (_, new)), (_, stored))| {
        base.is_none() && new.zip(stored).is_some_and(|(new, stored)| new != stored)
    })
}

/// Compares each configuration that a plan would write with the base.
pub(super) struct BaseCheck<'a> {
    pub(super) base: &'a BaseTree,
    pub(super) new: &'a TransferInput,
    pub(super) open: &'a OpenRollouts,
    pub(super) aborts: AbortStage,
}

/// The progress of `--abort-rollouts`. A rollout creates its new configurations when it starts, and an
/// abort deletes them. Neither is a change that somebody else has made.
#[derive(Clone, Copy)]
pub(super) enum AbortStage {
    NotRequested,
    Ahead,
    Done,
}

impl BaseCheck<'_> {
    /// Returns whether writing over `live` would lose a change that was made on the server.
    pub(super) fn is_conflict(&self, name: &ResourceName, live: &CurrentConfig) -> bool {
        let is_absent = live.content().is_none();
        let is_from_rollout = self.open.creator_of(name).is_some()
            && match self.aborts {
                AbortStage::NotRequested => false,
                AbortStage::Ahead => !self.base.input.configs.contains_key(name),
                AbortStage::Done => is_absent,
            };
        // Dubbo deletes the metadata of its old revisions.
        let is_from_dubbo = is_absent && has_dubbo_name(name.parts());
        let new = self.new.configs.get(name);
        !is_from_rollout && !is_from_dubbo && !self.base.matches(name, live, new)
    }

    /// Returns whether `live` is the new file after a redelivery, and therefore needs no publish. If
    /// the base has the further newlines too, the new file removes them on purpose.
    pub(super) fn keeps_redelivery(&self, name: &ResourceName, live: &CurrentConfig) -> bool {
        let TransferInput { configs, layout, .. } = &self.base.input;
        self.new.configs.get(name).is_some_and(|new| is_redelivered(name, new, live))
            && !configs.get(name).is_some_and(|old| matches_stored(layout, name, old, live))
    }

    /// Fails with a list of the conflicts, if there are any. The list has no content.
    pub(super) async fn reject(&self, ctx: &CommandContext, conflicts: &[Conflict]) -> Result<()> {
        if conflicts.is_empty() {
            return Ok(());
        }
        let mut lines = Vec::new();
        for (index, conflict) in conflicts.iter().enumerate() {
            let line = self.describe(ctx, conflict, index < MAX_EXPLAINED_CONFLICTS).await;
            lines.push(escape_control_chars(&line));
        }
        let outcome = match self.aborts {
            AbortStage::NotRequested | AbortStage::Ahead => "Nothing was changed",
            AbortStage::Done => "No file was applied",
        };
        bail!(
            "the server's version of {} matches neither the files nor --base {}:\n  {}\n{outcome}. \
             To keep the server's version, export it to another directory, and commit only these \
             files, or their deletion. To overwrite it, omit --base",
            pluralize(conflicts.len(), "configuration"),
            self.base.path.display(),
            lines.join("\n  ")
        )
    }

    async fn describe(
        &self,
        ctx: &CommandContext,
        Conflict { name, exists }: &Conflict,
        reads_history: bool,
    ) -> String {
        if let (Some(id), AbortStage::NotRequested) = (self.open.creator_of(name), self.aborts) {
            return format!(
                "{name}: created by rollout {id}; wait for it to end, or pass --abort-rollouts"
            );
        }
        // The history only adds detail, so a failure to read it must not hide the conflict.
        let mut entries = Vec::new();
        if reads_history {
            entries = history::all_entries(ctx, name).await.unwrap_or_default();
        }
        match entries.iter().find(|entry| entry.gray_name.is_none()) {
            Some(entry) => format!("{name}: {}", describe_change(entry)),
            None if *exists => format!("{name}: differs on the server"),
            None => format!("{name}: does not exist on the server"),
        }
    }
}

/// A configuration that matches neither tree.
pub(super) struct Conflict {
    pub(super) name: ResourceName,
    /// Whether the server has the configuration.
    pub(super) exists: bool,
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
    let change = format!("{verb}{author} at {}{note}", iso8601(entry.time));
    let Some(rollout) = &entry.rollout else { return change };
    format!(
        "{change}, in rollout {}. If an interrupted job submitted that rollout, rerun that job first",
        rollout.id
    )
}
