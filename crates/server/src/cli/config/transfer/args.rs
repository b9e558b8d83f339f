//! Arguments of `quorate apply`, `quorate config import` and `quorate config export`.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Command, value_parser};

use super::{ApplyMode, ApplyTask, ExportTask, TransferTask};
use crate::cli::args::{option, switch};
use crate::cli::config::import_formats::{DefaultNames, FileFormat};

/// The values of `--format`.
const FORMATS: [(&str, FileFormat); 5] = [
    ("zip", FileFormat::Zip),
    ("apollo", FileFormat::Apollo),
    ("consul", FileFormat::Consul),
    ("etcd", FileFormat::Etcd),
    ("properties", FileFormat::Properties),
];

fn encoding() -> Arg {
    let help =
        "Encoding of files without a byte order mark, such as gbk or latin1 [default: utf-8]";
    option("encoding", "encoding", "NAME", help)
}

fn dry_run() -> Arg {
    switch("dry_run", "dry-run", "Show the changes without making them")
}

fn path_argument(help: &'static str) -> Arg {
    Arg::new("path")
        .value_name("PATH")
        .required(true)
        .value_parser(value_parser!(PathBuf))
        .help(help)
}

/// Defines `apply`. The caller adds the connection flags, `--namespace`, `--group` and `--json`.
pub(in crate::cli) fn apply() -> Command {
    Command::new("apply")
        .about("Apply a directory of configuration files atomically")
        .after_help(
            "The directory contains files at NAMESPACE/GROUP/DATA-ID, as `quorate config export` \
             writes them. A flat directory or a single file is applied to --namespace and --group, \
             with file names as data IDs. An optional about.toml in the directory sets the type, \
             description, tags and app of each file.",
        )
        .arg(path_argument("Directory or file to apply").long("folder").alias("file").short('f'))
        .arg(switch(
            "prune",
            "prune",
            "Delete configurations that have no file, in the directory's namespaces or, for a flat \
             directory, in --group",
        ))
        .args([dry_run(), encoding()])
}

pub(in crate::cli::config) fn import() -> Command {
    Command::new("import")
        .about("Import configurations from a directory, a ZIP archive or a key-value export")
        .after_help(
            "PATH is a directory as for `quorate apply`, a Nacos ZIP archive, an Apollo export, the \
             output of `consul kv export` or `etcdctl get -w json`, or a Java properties file.\n\n\
             Each key of a key-value export becomes one configuration in --namespace. The part \
             before the first / is the group, and later slashes become dots. To store a whole file \
             as one configuration, use `quorate config publish`.",
        )
        .arg(path_argument("Directory or file to import"))
        .args([
            option("format", "format", "FORMAT", "Format of the file [default: detected]")
                .value_parser(FORMATS.map(|(name, _)| name)),
            option("prefix", "prefix", "PATH", "Import only keys below this prefix, and remove it"),
            switch("overwrite", "overwrite", "Replace existing configurations that differ"),
            switch("skip_invalid", "skip-invalid", "List invalid entries and import the others"),
            dry_run(),
            encoding(),
        ])
}

pub(in crate::cli::config) fn export() -> Command {
    Command::new("export")
        .about("Export configurations to a directory or a ZIP archive")
        .after_help("A ZIP archive holds one namespace. --group exports only that group.")
        .arg(path_argument("Directory, or a file ending in .zip; existing files are overwritten"))
        .arg(
            Arg::new("text")
                .value_name("TEXT")
                .help("Export only configurations whose data ID or group contains this text"),
        )
}

fn text(flags: &ArgMatches, id: &str) -> Option<String> {
    flags.get_one::<String>(id).cloned()
}

fn path(flags: &ArgMatches) -> PathBuf {
    flags.get_one::<PathBuf>("path").cloned().unwrap_or_default()
}

fn task(flags: &ArgMatches, prefix: String, mode: ApplyMode) -> TransferTask {
    TransferTask::Apply(ApplyTask {
        path: path(flags),
        encoding: text(flags, "encoding"),
        names: DefaultNames { prefix, group: text(flags, "group") },
        mode,
        is_dry_run: flags.get_flag("dry_run"),
    })
}

pub(in crate::cli) fn apply_task(flags: &ArgMatches) -> TransferTask {
    task(flags, String::new(), ApplyMode::Apply { prune: flags.get_flag("prune") })
}

pub(in crate::cli) fn import_task(flags: &ArgMatches) -> TransferTask {
    let requested = text(flags, "format");
    let format = FORMATS.into_iter().find(|(name, _)| requested.as_deref() == Some(name));
    let mode = ApplyMode::Import {
        format: format.map(|(_, format)| format),
        overwrite: flags.get_flag("overwrite"),
        skip_invalid: flags.get_flag("skip_invalid"),
    };
    task(flags, text(flags, "prefix").unwrap_or_default(), mode)
}

pub(in crate::cli) fn export_task(flags: &ArgMatches) -> TransferTask {
    TransferTask::Export(ExportTask {
        path: path(flags),
        text: text(flags, "text"),
        group: text(flags, "group"),
    })
}
