//! Arguments of `quorate backup` and `check`.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use quorate::settings::duration;

use super::source::{BackupChoice, BackupSource, StorageArgs};
use crate::cli::args::key_file::KeyFileArgs;
use crate::cli::args::output::OutputArgs;
use crate::cli::args::time_arg;

/// Words that `quorate backup` rejects as its file argument, because they are more likely a guessed
/// subcommand.
const VERBS: [&str; 9] =
    ["add", "check", "delete", "get", "help", "inspect", "remove", "rm", "show"];

/// Requires the file either as an argument or as a flag.
fn one_file() -> ArgGroup {
    ArgGroup::new("backup_file").args(["file", "file_flag"]).required(true)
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
    pub(in crate::cli) command: Option<BackupCommand>,
    /// Backup file to write or replace, a pipe, or - for standard output
    #[arg(value_parser = file_name)]
    pub(super) file: Option<String>,
    /// Same as the FILE argument
    #[arg(long = "out", value_name = "FILE")]
    pub(super) file_flag: Option<String>,
    /// Save this node's data without contacting the leader; recent writes may be missing
    #[arg(long)]
    pub(super) stale: bool,
    #[command(flatten)]
    pub(super) key_file: KeyFileArgs,
}

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum BackupCommand {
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
pub(in crate::cli) struct BackupSourceArgs {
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
    /// Returns the backup that the flags choose at a path or URL.
    pub(super) fn at(&self, from: String) -> BackupSource {
        let unbounded = if self.latest { BackupChoice::Latest } else { BackupChoice::Named };
        let choice = self.before.map_or(unbounded, BackupChoice::Before);
        BackupSource { from, choice, storage: self.storage.clone() }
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
    pub(in crate::cli) data_dir: String,
    /// Amount to add to the backup's revision, so that lock fencing tokens never go backward; 0 keeps
    /// the revision [default: raise it to the current time in microseconds]
    #[arg(long, value_name = "N")]
    pub(in crate::cli) bump_revision: Option<u64>,
    #[command(flatten)]
    source: BackupSourceArgs,
    #[command(flatten)]
    pub(in crate::cli) key_file: KeyFileArgs,
    #[command(flatten)]
    pub(in crate::cli) output: OutputArgs,
}

impl RestoreArgs {
    /// Returns the backup to restore.
    pub(in crate::cli) fn backup(&self) -> BackupSource {
        let from = self.file.as_ref().or(self.file_flag.as_ref());
        self.source.at(from.cloned().unwrap_or_default())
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
    pub(super) dry_run: bool,
    /// Amount to add to the revision, so that lock fencing tokens never go backward [default: raise
    /// it to the current time in microseconds]
    #[arg(long, value_name = "N")]
    pub(super) bump_revision: Option<u64>,
    #[command(flatten)]
    pub(super) key_file: KeyFileArgs,
}

#[derive(Debug, Clone, Args)]
#[command(group = one_file())]
pub(in crate::cli) struct CheckArgs {
    /// Data directory or backup file
    #[arg(value_name = "PATH")]
    pub(super) file: Option<String>,
    /// Same as the PATH argument
    #[arg(long = "data-dir", value_name = "DIR")]
    pub(super) file_flag: Option<String>,
    #[command(flatten)]
    pub(super) key_file: KeyFileArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}
