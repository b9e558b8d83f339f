//! Arguments of `quorate config`.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgGroup, ArgMatches, Command, value_parser};

use super::content_args::{config_name, encoding, file_flag, source, source_arguments};
use super::gray::args as gray_args;
use super::metadata::FileMetadata;
use super::publishing::PublishTask;
use super::rollback::{RollbackSelector, RollbackTask};
use super::transfer::args as transfer_args;
use super::{ConfigTask, ContentSource, DiffTarget};
use crate::cli::args::{option, switch};
use crate::cli::data_args::{
    command_group, default_group, group, limit, name_argument, optional_text, query, row_limit,
    subcommand, text, with_group,
};
use crate::codec::form::encoded;

pub(in crate::cli) fn command() -> Command {
    let list = subcommand("list", "List configurations").visible_alias("ls").args([
        Arg::new("text").value_name("TEXT").help("Text that the data ID or group must contain"),
        option("type", "type", "TYPES", "Content types to list, separated by commas"),
        option("sort", "sort", "BY", "Sort order: name, time or user [default: name]"),
        limit(),
    ]);
    let get = subcommand("get", "Print the content of a configuration")
        .visible_alias("show")
        .alias("cat")
        .arg(config_name())
        .arg(revision("Print the content as it was at this revision"));
    let publish =
        subcommand("publish", "Create or replace a configuration from a file or standard input")
            .visible_aliases(["put", "set"]);
    let create = subcommand("create", "Create a configuration; fail if it already exists")
        .visible_alias("add");
    let delete = subcommand("delete", "Delete one or more configurations atomically")
        .visible_aliases(["rm", "remove"])
        .alias("del")
        .arg(config_name().num_args(1..));
    let edit = subcommand("edit", "Edit a configuration in $VISUAL or $EDITOR and publish it")
        .arg(config_name())
        .arg(switch("yes", "yes", "Publish without asking for confirmation").short('y'));
    let history = subcommand("history", "List the change history, newest first")
        .arg(config_name().required(false))
        .arg(switch("removed", "removed", "List only deleted configurations").alias("deleted"))
        .arg(limit());
    let search = subcommand("search", "Search the content and data IDs of configurations")
        .arg(
            Arg::new("text")
                .value_name("TEXT")
                .required(true)
                .help("Text to find (case-insensitive)"),
        )
        .arg(limit());
    command_group("config", "Manage configurations")
        .aliases(["configs", "configuration", "configurations"])
        .arg(default_group())
        .subcommands([
            list,
            get,
            with_publish_arguments(publish),
            with_publish_arguments(create),
            delete,
            edit,
            diff(),
            history,
            rollback(),
            gray_args::command(),
            search,
            subcommand("listeners", "List the clients that listen to a configuration")
                .arg(config_name()),
            subcommand("watch", "Print each change to a configuration until interrupted")
                .arg(config_name()),
            transfer_args::import(),
            transfer_args::export(),
        ])
}

fn revision(help: &'static str) -> Arg {
    option("revision", "revision", "N", help).value_parser(value_parser!(u64))
}

fn with_publish_arguments(command: Command) -> Command {
    let name = config_name()
        .required(false)
        .required_unless_present("file")
        .help("Configuration, as [[NAMESPACE/]GROUP/]DATA-ID [default with -f: the file name]");
    command.arg(name).args(source_arguments()).args([
        option(
            "type",
            "type",
            "TYPE",
            "Content type: text, properties, yaml, json, xml, toml or html [default: the current \
             type, or the extension of the data ID]",
        ),
        option("description", "description", "TEXT", "Description of the configuration"),
        option("tags", "tags", "TAGS", "Tags, separated by commas"),
        option("app", "app", "NAME", "Application that owns the configuration"),
        switch("wait", "wait", "Wait up to 5 seconds for listeners to receive the content"),
        switch("dry_run", "dry-run", "Show the diff without publishing"),
    ])
}

fn diff() -> Command {
    subcommand(
        "diff",
        "Show the last change, or compare with a file, revision or other configuration",
    )
    .after_help("Exit code: 0 if there are no differences, 1 if there are, 2 on error.")
    .arg(config_name())
    .arg(Arg::new("other").value_name("OTHER").help("Configuration to compare with"))
    .arg(file_flag("Compare with this file; - is standard input"))
    .arg(revision("Compare with the content at this revision"))
    .group(ArgGroup::new("with").args(["other", "file", "revision"]))
    .arg(encoding())
}

fn rollback() -> Command {
    let number = |arg: Arg| arg.value_parser(value_parser!(u64));
    let to_revision = option(
        "to_revision",
        "to-revision",
        "N",
        "Restore the version of NAME that `config get --revision N` prints",
    );
    subcommand("rollback", "Revert a change, or restore an earlier version of a configuration")
        .aliases(["revert", "undo"])
        .override_usage(
            "quorate config rollback [OPTIONS] NAME                  (revert the last change)\n       \
             quorate config rollback [OPTIONS] NAME --to-revision N  (restore the version at N)\n       \
             quorate config rollback [OPTIONS] --revision N          (revert the changes made by N)\n       \
             quorate config rollback [OPTIONS] --id ID               (revert one history entry)",
        )
        .after_help(
            "Lists the affected configurations, and asks for confirmation if standard input is a \
             terminal. With --revision or --id, only configurations in the selected namespace (-n) \
             and group (-g) are changed.",
        )
        .args([
            config_name().required(false),
            number(to_revision).requires("name").conflicts_with_all(["id", "revision"]),
            revision("Revert the changes made by revision N, deleting the configurations it created"),
            number(option("id", "id", "ID", "Revert the history entry with this ID")),
            switch(
                "force",
                "force",
                "Overwrite later changes. With --id, restore the content stored in the entry",
            ),
            switch("dry_run", "dry-run", "List the changes without making them"),
            switch("yes", "yes", "Do not ask for confirmation").short('y'),
        ])
        .group(ArgGroup::new("target").args(["name", "id", "revision"]).required(true))
}

/// Maps a file extension that is used as a content type, such as `yml`, to the type's name.
fn content_type(name: &str) -> String {
    let name = name.trim().to_ascii_lowercase();
    match name.as_str() {
        "yml" => "yaml".to_owned(),
        "txt" => "text".to_owned(),
        "htm" => "html".to_owned(),
        _ => name,
    }
}

/// Returns the data ID that a file implies. Standard input and process substitutions imply none.
fn implied_data_id(file: &Path) -> Option<String> {
    let is_stream = file == Path::new("-")
        || ["/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|it| file.starts_with(it));
    file.file_name().filter(|_| !is_stream).map(|name| name.to_string_lossy().into_owned())
}

fn publish_task(verb: &str, flags: &ArgMatches) -> PublishTask {
    let source = source(flags);
    let name = optional_text(flags, "name").or_else(|| implied_data_id(&source.file));
    PublishTask {
        name: name.map(|name| with_group(flags, &name)),
        source,
        metadata: FileMetadata {
            content_type: optional_text(flags, "type").as_deref().map(content_type),
            description: optional_text(flags, "description"),
            tags: optional_text(flags, "tags"),
            app: optional_text(flags, "app"),
            ..FileMetadata::default()
        },
        must_be_new: verb == "create",
        wait_for_listeners: flags.get_flag("wait"),
        is_dry_run: flags.get_flag("dry_run"),
    }
}

pub(in crate::cli) fn rollback_task(flags: &ArgMatches) -> RollbackTask {
    let number = |key| flags.get_one::<u64>(key).copied();
    let name = name_argument(flags, "name").unwrap_or_default();
    let target = match (number("id"), number("revision"), number("to_revision")) {
        (Some(id), ..) => RollbackSelector::Entry(id),
        (_, Some(revision), _) => RollbackSelector::Revision(revision),
        (.., Some(revision)) => RollbackSelector::Version { name, revision },
        (None, None, None) => RollbackSelector::LastChange(name),
    };
    RollbackTask {
        target,
        group: group(flags),
        is_forced: flags.get_flag("force"),
        is_dry_run: flags.get_flag("dry_run"),
        is_confirmed: flags.get_flag("yes"),
    }
}

pub(in crate::cli) fn task(verb: &str, flags: &ArgMatches) -> ConfigTask {
    let name = || name_argument(flags, "name").unwrap_or_default();
    let revision = || flags.get_one::<u64>("revision").copied();
    match verb {
        "get" => ConfigTask::Get { name: name(), revision: revision() },
        "publish" | "create" => ConfigTask::Publish(Box::new(publish_task(verb, flags))),
        "delete" => {
            let names = flags.get_many::<String>("name").into_iter().flatten();
            ConfigTask::Delete { names: names.map(|name| with_group(flags, name)).collect() }
        }
        "edit" => ConfigTask::Edit { name: name(), is_confirmed: flags.get_flag("yes") },
        "diff" => {
            let file = flags.get_one::<PathBuf>("file").cloned();
            let other = match (name_argument(flags, "other"), file, revision()) {
                (Some(name), ..) => DiffTarget::Config(name),
                (_, Some(file), _) => DiffTarget::File(ContentSource {
                    file,
                    encoding: optional_text(flags, "encoding"),
                }),
                (.., Some(revision)) => DiffTarget::Revision(revision),
                (None, None, None) => DiffTarget::Last,
            };
            ConfigTask::Diff { name: name(), target: other }
        }
        "history" => ConfigTask::History {
            name: name_argument(flags, "name"),
            group: group(flags),
            only_deleted: flags.get_flag("removed"),
            limit: row_limit(flags),
        },
        "search" => ConfigTask::Search {
            text: text(flags, "text"),
            group: group(flags),
            limit: row_limit(flags),
        },
        "listeners" => ConfigTask::Listeners { name: name() },
        "watch" => ConfigTask::Watch { name: name() },
        _ => {
            let mut query = query(flags, &[("text", "name"), ("group", "group"), ("sort", "sort")]);
            if let Some(types) = optional_text(flags, "type") {
                let types: Vec<_> = types.split(',').map(content_type).collect();
                query.push_str(&format!("type={}&", encoded(&types.join(","))));
            }
            ConfigTask::List { query, limit: row_limit(flags) }
        }
    }
}
