//! Arguments of `quorate backup`, `restore` and `check`.

use std::path::PathBuf;

use clap::{Arg, ArgGroup, ArgMatches, Command, value_parser};

use super::{FileAction, FileTask};
use crate::cli::args::option;
use crate::cli::client::args::{connect_options, server_flags};
use crate::cli::output::args::json_flag;

/// Words after `quorate backup` that are more likely a guessed subcommand than a file name.
const VERBS: [&str; 13] = [
    "add", "check", "delete", "get", "help", "inspect", "list", "ls", "now", "remove", "rm",
    "show", "status",
];

pub(in crate::cli) fn commands() -> [Command; 3] {
    let file = |help| Arg::new("file").value_name("FILE").help(help);
    let one_file = || ArgGroup::new("backup_file").args(["file", "file_flag"]).required(true);
    [
        Command::new("backup")
            .about("Save a verified backup of the cluster to a file")
            .arg(file("Backup file to write; an existing file is replaced").value_parser(file_name))
            .arg(option("file_flag", "out", "FILE", "Same as the FILE argument"))
            .group(one_file())
            .args(server_flags()),
        Command::new("restore")
            .about("Restore a backup into the data directory of a new single-node cluster")
            .arg(file("Backup file to restore"))
            .arg(option("file_flag", "from", "FILE", "Same as the FILE argument"))
            .group(one_file())
            .arg(
                option(
                    "path",
                    "data-dir",
                    "DIR",
                    "Data directory to create; must be empty or absent",
                )
                .required(true),
            )
            .arg(
                option(
                    "bump_revision",
                    "bump-revision",
                    "N",
                    "Amount to add to the backup's revision, so that lock fencing tokens never go \
                     backward; 0 keeps the revision [default: raise it to the current time in \
                     microseconds]",
                )
                .value_parser(value_parser!(u64)),
            ),
        Command::new("check")
            .about(
                "Verify a stopped node's data directory or a backup file; exit with 1 if corrupt",
            )
            .arg(Arg::new("file").value_name("PATH").help("Data directory or backup file"))
            .arg(option("file_flag", "data-dir", "DIR", "Same as the PATH argument"))
            .group(one_file()),
    ]
    .map(|command| command.arg(json_flag()))
}

fn file_name(text: &str) -> Result<String, &'static str> {
    if VERBS.contains(&text) {
        return Err("`quorate backup` has no such subcommand; to use this word as the file name, \
                    pass it with --out");
    }
    Ok(text.to_owned())
}

pub(in crate::cli) fn task(
    name: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> FileTask {
    let path = |key: &str| flags.get_one::<String>(key).map(PathBuf::from);
    let file = path("file").or_else(|| path("file_flag")).unwrap_or_default();
    let action = match name {
        "backup" => FileAction::Backup {
            connect_options: Box::new(connect_options(flags, environment)),
            out: file,
        },
        "restore" => FileAction::Restore {
            from: file,
            data_dir: path("path").unwrap_or_default(),
            bump_revision: flags.get_one("bump_revision").copied(),
        },
        _ => FileAction::Check { path: file },
    };
    FileTask { is_json: flags.get_flag("json"), action }
}
