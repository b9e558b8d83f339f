//! Arguments of `quorate apply`, `quorate config import` and `quorate config export`.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Command, value_parser};

use super::arguments::{option, switch};
use crate::administer::data::transfer::{ApplyTask, DefaultNames, TransferTask};
use crate::text::pairs::encoded;

fn encoding() -> Arg {
    option("encoding", "encoding", "NAME", "Encoding of the files, such as gbk [default: utf-8]")
}

fn dry_run() -> Arg {
    switch("dry_run", "dry-run", "Show the changes without making them")
}

fn path(help: &'static str) -> Arg {
    Arg::new("folder")
        .value_name("PATH")
        .required(true)
        .value_parser(value_parser!(PathBuf))
        .help(help)
}

/// Defines `apply`. The caller adds the connection flags, `--namespace`, `--group` and `--json`.
pub(super) fn apply() -> Command {
    Command::new("apply")
        .about("Publish a folder of configurations in one atomic change")
        .arg(path("Folder to apply").long("folder").short('f'))
        .arg(switch("prune", "prune", "Delete configurations that have no file"))
        .args([dry_run(), encoding()])
}

pub(super) fn import() -> Command {
    Command::new("import")
        .about("Import configurations from a folder, an archive or a key-value export")
        .arg(path("Folder or file to import"))
        .arg(option("prefix", "prefix", "TEXT", "Import only keys under this prefix"))
        .arg(switch("overwrite", "overwrite", "Replace existing configurations that differ"))
        .args([dry_run(), encoding()])
}

pub(super) fn export() -> Command {
    Command::new("export")
        .about("Export configurations to a folder")
        .arg(path("Folder to write"))
        .arg(Arg::new("text").value_name("TEXT").help("Text in the data ID or group"))
}

fn text(flags: &ArgMatches, id: &str) -> Option<String> {
    flags.get_one::<String>(id).cloned()
}

fn folder(flags: &ArgMatches) -> PathBuf {
    flags.get_one::<PathBuf>("folder").cloned().unwrap_or_default()
}

pub(super) fn apply_task(flags: &ArgMatches) -> TransferTask {
    TransferTask::Apply(ApplyTask {
        folder: folder(flags),
        encoding: text(flags, "encoding"),
        naming: None,
        replaces: true,
        prunes: flags.get_flag("prune"),
        is_whole: true,
        is_dry_run: flags.get_flag("dry_run"),
    })
}

pub(super) fn import_task(flags: &ArgMatches) -> TransferTask {
    TransferTask::Apply(ApplyTask {
        folder: folder(flags),
        encoding: text(flags, "encoding"),
        naming: Some(DefaultNames {
            prefix: text(flags, "prefix").unwrap_or_default(),
            group: text(flags, "group"),
        }),
        replaces: flags.get_flag("overwrite"),
        prunes: false,
        is_whole: false,
        is_dry_run: flags.get_flag("dry_run"),
    })
}

pub(super) fn export_task(flags: &ArgMatches) -> TransferTask {
    let query = text(flags, "text").map(|text| format!("name={}&", encoded(&text)));
    TransferTask::Export { folder: folder(flags), query: query.unwrap_or_default() }
}
