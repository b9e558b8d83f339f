//! Arguments of `quorate config revert`.

use clap::{ArgGroup, Args};

use crate::cli::args::data::NoteFlag;
use crate::cli::config::args::content::OptionalConfigNameArg;
use crate::cli::safe_changes::rollout::args::ApprovalFlag;

#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("target").args(["name", "id", "revision", "rollout_id", "redeliver"]).required(true))]
pub(in crate::cli) struct RollbackArgs {
    #[command(flatten)]
    config: OptionalConfigNameArg,
    /// Return to the version of NAME that `config get --revision N` prints
    #[arg(long, value_name = "N", requires = "name", conflicts_with_all = ["id", "revision"])]
    to_revision: Option<u64>,
    /// Undo the changes made by revision N, deleting the configurations it created
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    /// ID of the history entry to undo
    #[arg(long)]
    id: Option<u64>,
    /// Undo all changes of a rollout that completed in the last 72 hours
    #[arg(long, value_name = "ID")]
    #[arg(conflicts_with_all = ["force", "to_revision", "request_approval", "emergency"])]
    pub(super) rollout_id: Option<u64>,
    /// Send the content that revision N restored again, with a newline appended, for clients whose
    /// refresh had failed
    #[arg(long, value_name = "N", conflicts_with_all = ["force", "dry_run", "to_revision"])]
    pub(super) redeliver: Option<u64>,
    /// Overwrite later changes. With --id, restore the content stored in the entry
    #[arg(long)]
    pub(super) force: bool,
    /// List the changes without making them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) approval: ApprovalFlag,
    #[command(flatten)]
    pub(in crate::cli) note: NoteFlag,
}

/// The change to revert, or the version to restore.
#[derive(Debug, Clone, Copy)]
pub(super) enum RollbackSelector<'a> {
    /// The last change to a configuration.
    LastChange(&'a str),
    /// The version of a configuration at a revision.
    Version { name: &'a str, revision: u64 },
    /// The history entry with this ID.
    Entry(u64),
    /// All changes made by a revision.
    Revision(u64),
}

impl RollbackArgs {
    pub(super) fn name(&self) -> Option<&str> {
        self.config.name.as_deref()
    }

    /// Returns what the arguments select. It does not apply to `--rollout-id` and `--redeliver`.
    pub(super) fn target(&self) -> RollbackSelector<'_> {
        let name = self.name().unwrap_or_default();
        match (self.id, self.revision, self.to_revision) {
            (Some(id), ..) => RollbackSelector::Entry(id),
            (_, Some(revision), _) => RollbackSelector::Revision(revision),
            (.., Some(revision)) => RollbackSelector::Version { name, revision },
            (None, None, None) => RollbackSelector::LastChange(name),
        }
    }
}
