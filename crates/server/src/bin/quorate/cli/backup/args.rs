//! Arguments of `quorate backup` and `check`.

use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{ArgGroup, Args, Subcommand};
use quorate::settings::duration;

use super::scheduled::ScheduledAction;
use super::source::{BackupChoice, BackupSource, StorageArgs};
use super::{FileAction, FileTask};
use crate::cli::connection_args::ClientFlags;
use crate::cli::key_file_args::KeyFileArgs;
use crate::cli::output_args::OutputArgs;
use crate::cli::time_arg;

/// Words that `quorate backup` rejects as its file argument, because they are more likely a guessed
/// subcommand.
const VERBS: [&str; 9] =
    ["add", "check", "delete", "get", "help", "inspect", "remove", "rm", "show"];

/// Requires the file either as an argument or as a flag.
fn one_file() -> ArgGroup {
    ArgGroup::new("backup_file").args(["file", "file_flag"]).required(true)
}

fn path(argument: Option<String>, flag: Option<String>) -> PathBuf {
    argument.or(flag).unwrap_or_default().into()
}

fn file_name(text: &str) -> Result<String, &'static str> {
    if VERBS.contains(&text) {
        return Err("`quorate backup` has no such subcommand; to use this word as the file name, \
                    pass it with --out");
    }
    Ok(text.to_owned())
}

#[derive(Debug, Clone, Args)]
#[command(group = one_file(), subcommand_negates_reqs = true)]
pub(in crate::cli) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Backup file to write; an existing file is replaced
    #[arg(value_parser = file_name)]
    file: Option<String>,
    /// Same as the FILE argument
    #[arg(long = "out", value_name = "FILE")]
    file_flag: Option<String>,
    /// Save this node's data without contacting the leader; recent writes may be missing
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    key_file: KeyFileArgs,
}

#[derive(Debug, Clone, Subcommand)]
enum BackupCommand {
    /// List scheduled backups and show their status
    #[command(aliases = ["list", "status"])]
    Ls {
        /// Destination to list directly, without a running node
        url: Option<String>,
        #[command(flatten)]
        storage: StorageArgs,
    },
    /// Take a scheduled backup now, and wait until it is stored and verified
    Now {
        /// Maximum time to wait
        #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration)]
        timeout: Duration,
    },
    /// Verify a backup by loading it, without a running node
    Verify {
        /// Path or URL of a backup or, with --latest or --before, of a destination
        url: Option<String>,
        #[command(flatten)]
        source: BackupSourceArgs,
    },
    /// Restore a backup into the data directory of a new single-node cluster
    Restore(Box<RestoreArgs>),
}

/// The flags that choose a backup at a destination.
#[derive(Debug, Clone, Args)]
struct BackupSourceArgs {
    /// Use the newest scheduled backup at the destination
    #[arg(long, conflicts_with = "before")]
    latest: bool,
    /// Use the last scheduled backup before this time, such as "2026-03-01 14:30 +08:00" or "2d ago"
    #[arg(long, value_name = "TIME", value_parser = time_arg::unix_ms)]
    before: Option<u64>,
    #[command(flatten)]
    storage: StorageArgs,
}

impl BackupSourceArgs {
    fn source(self, from: String) -> Box<BackupSource> {
        let unbounded = if self.latest { BackupChoice::Latest } else { BackupChoice::Named };
        let choice = self.before.map_or(unbounded, BackupChoice::Before);
        Box::new(BackupSource { from, choice, storage: self.storage })
    }
}

impl BackupArgs {
    pub(in crate::cli) fn task(self, flags: &ClientFlags<'_>) -> Result<FileTask, clap::Error> {
        let has_download_args = self.file.is_some() || self.file_flag.is_some() || self.stale;
        let scheduled = |action| FileAction::Scheduled(Box::new(action));
        let action = match self.command {
            None => FileAction::Backup {
                connect_options: Box::new(flags.connect_options()),
                out: path(self.file, self.file_flag),
                is_stale: self.stale,
            },
            Some(_) if has_download_args => {
                let message = "FILE, --out and --stale cannot be used with a subcommand";
                return Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
            }
            Some(BackupCommand::Ls { url: None, .. }) => {
                scheduled(ScheduledAction::Report(flags.connect_options()))
            }
            Some(BackupCommand::Ls { url: Some(url), storage }) => {
                scheduled(ScheduledAction::List { url, storage })
            }
            Some(BackupCommand::Now { timeout }) => scheduled(ScheduledAction::Run {
                connect_options: flags.connect_options(),
                timeout,
            }),
            Some(BackupCommand::Restore(args)) => return args.task(),
            Some(BackupCommand::Verify { url, source }) => {
                // Like `quorate check`, this command also accepts a data directory.
                let from = url.or_else(|| flags.connection.node_data_dir.clone());
                let message = "`quorate backup verify` requires the path or URL of a backup";
                let missing = || clap::Error::raw(ErrorKind::MissingRequiredArgument, message);
                FileAction::Verify(source.source(from.ok_or_else(missing)?))
            }
        };
        Ok(FileTask { is_json: flags.is_json, key_file: self.key_file, action })
    }
}

#[derive(Debug, Clone, Args)]
#[command(
    group = one_file(),
    override_usage = "quorate backup restore [OPTIONS] --data-dir <DIR> <FILE|--from <FILE>>",
    after_help = "To restore configurations in a running cluster, use `config restore`. If a node \
        still has its data, use `cluster recover`."
)]
pub(in crate::cli) struct RestoreArgs {
    /// Path or URL of a backup or, with --latest or --before, of a destination
    file: Option<String>,
    /// Same as the FILE argument
    #[arg(long = "from", value_name = "FILE")]
    file_flag: Option<String>,
    /// Data directory to create; must be empty or absent
    // The ID is that of the global --data-dir of `backup`, which this flag replaces.
    #[arg(id = "node_data_dir", long = "data-dir", value_name = "DIR")]
    data_dir: String,
    /// Amount to add to the backup's revision, so that lock fencing tokens never go backward; 0 keeps
    /// the revision [default: raise it to the current time in microseconds]
    #[arg(long, value_name = "N")]
    bump_revision: Option<u64>,
    #[command(flatten)]
    source: BackupSourceArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl RestoreArgs {
    pub(in crate::cli) fn task(self) -> Result<FileTask, clap::Error> {
        let action = FileAction::Restore {
            from: self.source.source(self.file.or(self.file_flag).unwrap_or_default()),
            data_dir: self.data_dir.into(),
            bump_revision: self.bump_revision,
        };
        Ok(FileTask { is_json: self.output.is_json()?, key_file: self.key_file, action })
    }
}

#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "quorate cluster recover [OPTIONS] --data-dir <DIR>",
    after_help = "Stop all nodes, and pass the --data-dir of a surviving voter or replica. Its old \
        files move to a subdirectory. Then start it, and start the other nodes empty."
)]
pub(in crate::cli) struct RecoverArgs {
    /// Only show the revision that the node has, to compare it with other nodes and backups
    #[arg(long)]
    dry_run: bool,
    /// Amount to add to the revision, so that lock fencing tokens never go backward [default: raise
    /// it to the current time in microseconds]
    #[arg(long, value_name = "N")]
    bump_revision: Option<u64>,
    #[command(flatten)]
    key_file: KeyFileArgs,
}

impl RecoverArgs {
    pub(in crate::cli) fn task(self, flags: &ClientFlags<'_>) -> Result<FileTask, clap::Error> {
        let Self { dry_run: is_dry_run, bump_revision, key_file } = self;
        // A default directory or a variable must not select the node to rewrite.
        let Some(data_dir) = flags.connection.node_data_dir.clone() else {
            let message = "`quorate cluster recover` requires the --data-dir of a stopped node";
            return Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, message));
        };
        let action = FileAction::Recover { data_dir: data_dir.into(), bump_revision, is_dry_run };
        Ok(FileTask { is_json: flags.is_json, key_file, action })
    }
}

#[derive(Debug, Clone, Args)]
#[command(group = one_file())]
pub(in crate::cli) struct CheckArgs {
    /// Data directory or backup file
    #[arg(value_name = "PATH")]
    file: Option<String>,
    /// Same as the PATH argument
    #[arg(long = "data-dir", value_name = "DIR")]
    file_flag: Option<String>,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl CheckArgs {
    pub(in crate::cli) fn task(self) -> Result<FileTask, clap::Error> {
        let action = FileAction::Check { path: path(self.file, self.file_flag) };
        Ok(FileTask { is_json: self.output.is_json()?, key_file: self.key_file, action })
    }
}
