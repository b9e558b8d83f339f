//! Arguments of `quorate backup`, `restore` and `check`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use super::{FileAction, FileTask};
use crate::cli::client::args::ClientFlags;
use crate::cli::output::args::OutputArgs;

/// Words that `quorate backup` rejects as its file argument, because they are more likely a guessed
/// subcommand.
const VERBS: [&str; 13] = [
    "add", "check", "delete", "get", "help", "inspect", "list", "ls", "now", "remove", "rm",
    "show", "status",
];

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
#[command(group = one_file())]
pub(in crate::cli) struct BackupArgs {
    /// Backup file to write; an existing file is replaced
    #[arg(value_parser = file_name)]
    file: Option<String>,
    /// Same as the FILE argument
    #[arg(long = "out", value_name = "FILE")]
    file_flag: Option<String>,
}

impl BackupArgs {
    pub(in crate::cli) fn task(self, flags: &ClientFlags<'_>) -> FileTask {
        let (connect_options, out) =
            (Box::new(flags.connect_options()), path(self.file, self.file_flag));
        FileTask { is_json: flags.is_json, action: FileAction::Backup { connect_options, out } }
    }
}

#[derive(Debug, Clone, Args)]
#[command(group = one_file())]
pub(in crate::cli) struct RestoreArgs {
    /// Backup file to restore
    file: Option<String>,
    /// Same as the FILE argument
    #[arg(long = "from", value_name = "FILE")]
    file_flag: Option<String>,
    /// Data directory to create; must be empty or absent
    #[arg(long, value_name = "DIR")]
    data_dir: String,
    /// Amount to add to the backup's revision, so that lock fencing tokens never go backward; 0 keeps
    /// the revision [default: raise it to the current time in microseconds]
    #[arg(long, value_name = "N")]
    bump_revision: Option<u64>,
    #[command(flatten)]
    output: OutputArgs,
}

impl RestoreArgs {
    pub(in crate::cli) fn task(self) -> Result<FileTask, clap::Error> {
        let action = FileAction::Restore {
            from: path(self.file, self.file_flag),
            data_dir: self.data_dir.into(),
            bump_revision: self.bump_revision,
        };
        Ok(FileTask { is_json: self.output.is_json()?, action })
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
    output: OutputArgs,
}

impl CheckArgs {
    pub(in crate::cli) fn task(self) -> Result<FileTask, clap::Error> {
        let action = FileAction::Check { path: path(self.file, self.file_flag) };
        Ok(FileTask { is_json: self.output.is_json()?, action })
    }
}
