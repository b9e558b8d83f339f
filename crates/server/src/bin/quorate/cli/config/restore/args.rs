//! Arguments of `quorate config restore`, and the forms in which users write its target.

use clap::Args;
use quorate::codec::time::InvalidTime;
use quorate::domain::config::restore::past_state::RestoreTarget;
use quorate_core::time::{LogTime, Revision};

use crate::cli::args::data::NoteFlag;
use crate::cli::args::key_file::KeyFileArgs;
use crate::cli::args::time_arg;
use crate::cli::operations::backup::source::StorageArgs;
use crate::cli::safe_changes::rollout::args::REQUEST_APPROVAL_HELP;

#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "quorate config restore (-n NAMESPACE | --all) --to (TIME | REVISION) [OPTIONS]",
    after_help = "Shows a diff, asks for confirmation if standard input is a terminal, and writes the \
        earlier versions as new changes. The group QUORATE is restored only with --group QUORATE."
)]
pub(crate) struct ConfigRestoreArgs {
    /// Revision, time with a time zone ("2026-03-01 14:30 +08:00"), or age ("90m ago")
    /// [default with --from: the time of the backup]
    #[arg(long, value_name = "TARGET", value_parser = parse_target, required_unless_present = "from")]
    pub(super) to: Option<RestoreTarget>,
    /// Restore all namespaces
    #[arg(long)]
    pub(super) all: bool,
    /// Take the versions from this backup file, or from the backups around the target at this
    /// destination
    #[arg(long, value_name = "BACKUP")]
    pub(super) from: Option<String>,
    /// Delete configurations that did not exist at the target
    #[arg(long)]
    pub(super) prune: bool,
    /// Restore the other configurations if some versions are no longer in the history
    #[arg(long)]
    pub(super) skip_unknown: bool,
    /// Show the changes without making them
    #[arg(long)]
    pub(super) dry_run: bool,
    #[arg(long, help = REQUEST_APPROVAL_HELP, conflicts_with_all = ["all", "emergency"])]
    pub(super) request_approval: bool,
    /// Abort the pending, running and paused rollouts that change these configurations
    #[arg(long)]
    pub(super) abort_rollouts: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(in crate::cli) note: NoteFlag,
    #[command(flatten)]
    pub(super) storage: StorageArgs,
    #[command(flatten)]
    pub(super) key_file: KeyFileArgs,
}

/// The reason a target cannot be understood.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum TargetSyntaxError {
    #[error(transparent)]
    Time(InvalidTime),
    #[error("{}, or a revision", InvalidTime::Unknown)]
    Unknown,
}

fn parse_target(text: &str) -> Result<RestoreTarget, TargetSyntaxError> {
    let text = text.trim();
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        let revision = text.parse().map_err(|_| TargetSyntaxError::Unknown)?;
        return Ok(RestoreTarget::Revision(Revision(revision)));
    }
    match time_arg::unix_ms(text) {
        Ok(time) => Ok(RestoreTarget::Time(LogTime(time))),
        Err(error @ InvalidTime::NoTimeZone(_)) => Err(TargetSyntaxError::Time(error)),
        Err(InvalidTime::Unknown) => Err(TargetSyntaxError::Unknown),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_is_revision_or_time() {
        assert_eq!(parse_target("4711"), Ok(RestoreTarget::Revision(Revision(4711))));
        assert_eq!(parse_target("1970-01-01 00:01Z"), Ok(RestoreTarget::Time(LogTime(60_000))));
        for text in ["", "+1", "90m"] {
            assert_eq!(parse_target(text), Err(TargetSyntaxError::Unknown), "{text}");
        }
    }
}
