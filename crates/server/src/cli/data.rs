//! `quorate config`, `service`, `namespace`, `apply` and `completion` on the command line.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Command, value_parser};

use super::arguments::{option, switch};
use super::cluster::{reach, server_flags};
use super::transfer;
use crate::administer::data::{
    About, ConfigTask, DataTask, InstanceChange, NamespaceTask, Other, Saved, ServiceTask,
    UndoTarget, Work,
};
use crate::text::pairs::encoded;

/// Rows of a list, unless told otherwise.
const ROWS: usize = 1000;

fn config_name() -> Arg {
    Arg::new("name")
        .value_name("NAME")
        .required(true)
        .help("[[NAMESPACE/]GROUP/]DATA-ID, of the group DEFAULT_GROUP unless it says another")
}

fn service_name() -> Arg {
    config_name()
        .help("[[NAMESPACE/]GROUP/]SERVICE, of the group DEFAULT_GROUP unless it says another")
}

fn limit() -> Arg {
    option("limit", "limit", "ROWS", "Most rows [default: 1000]").value_parser(value_parser!(usize))
}

fn encoding() -> Arg {
    option(
        "encoding",
        "encoding",
        "NAME",
        "Of files that say nothing themselves, such as gbk or latin1 [default: utf-8]",
    )
}

fn group(name: &'static str, about: &'static str) -> Command {
    Command::new(name)
        .about(about)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(reaching())
}

fn reaching() -> Vec<Arg> {
    let namespace = option(
        "namespace",
        "namespace",
        "ID",
        "Of names without one, and of lists and folders [env: QUORATE_NAMESPACE] [default: public, and all]",
    );
    let json = switch("json", "json", "JSON instead of a table").global(true);
    let own = [namespace.short('n').global(true), json];
    server_flags().into_iter().chain(own).collect()
}

/// The global `--group` flag. `transfer` reads it by its ID.
fn default_group() -> Arg {
    option("group", "group", "NAME", "Group for names that have none [default: DEFAULT_GROUP]")
        .short('g')
        .global(true)
}

fn sub(name: &'static str, about: &'static str) -> Command {
    Command::new(name).about(about)
}

pub(super) fn commands() -> [Command; 5] {
    let namespaces = group("namespace", "Shows and changes namespaces")
        .subcommand(sub("ls", "Lists them").visible_alias("list"))
        .subcommand(
            sub("add", "Makes one")
                .alias("create")
                .arg(config_name().value_name("ID").help("Its id"))
                .arg(option("title", "name", "TEXT", "What people call it [default: its id]"))
                .arg(option("description", "description", "TEXT", "What it is for")),
        )
        .subcommand(
            sub("rename", "Calls one otherwise; its id stays")
                .arg(config_name().value_name("ID").help("Its id"))
                .arg(
                    Arg::new("title").value_name("TEXT").required(true).help("What people call it"),
                ),
        )
        .subcommand(
            sub("rm", "Removes one")
                .visible_alias("remove")
                .alias("delete")
                .arg(config_name().value_name("ID").help("Its id"))
                .arg(switch(
                    "force",
                    "force",
                    "Although it has configurations; they stay, for whoever names them",
                )),
        );
    let apply = transfer::apply().args(reaching()).arg(default_group());
    let completion = Command::new("completion")
        .about("Writes what a shell needs to complete these commands")
        .arg(
            Arg::new("shell")
                .value_name("SHELL")
                .required(true)
                .value_parser(value_parser!(clap_complete::Shell))
                .help("Such as bash: source <(quorate completion bash)"),
        );
    [configs(), services(), namespaces, apply, completion]
}

fn configs() -> Command {
    let list = sub("ls", "Lists configurations").visible_alias("list").args([
        Arg::new("text").value_name("TEXT").help("What their data ids or groups have in them"),
        option("type", "type", "TYPES", "Of these types, with commas"),
        option("sort", "sort", "BY", "name, time or user [default: name]"),
        limit(),
    ]);
    let publish =
        sub("publish", "Publishes a file or standard input: in the place of what is there now")
            .aliases(["set", "put"])
            .arg(config_name())
            .arg(
                Arg::new("file")
                    .value_name("FILE")
                    .value_parser(value_parser!(PathBuf))
                    .help("The file [default: standard input]"),
            )
            .args(described())
            .arg(encoding())
            .arg(switch("wait", "wait", "Until the clients have it, 5s at most"))
            .arg(switch("dry_run", "dry-run", "Show what would change, and publish nothing"));
    let diff = sub(
        "diff",
        "Shows what the last change was, or what else differs; exits 1 when something does",
    )
    .arg(config_name())
    .arg(Arg::new("other").value_name("NAME").help("From another configuration"))
    .arg(
        option("file", "file", "FILE", "From a file, or - for standard input")
            .value_parser(value_parser!(PathBuf)),
    )
    .arg(revision("From what it was at this revision"))
    .group(clap::ArgGroup::new("with").args(["other", "file", "revision"]))
    .arg(encoding());
    let history = sub("history", "Lists what was written, the newest first")
        .arg(config_name().required(false))
        .arg(switch("removed", "removed", "What was removed and is not there again"))
        .arg(limit());
    let roll_back = sub("rollback", "Puts back what a change has replaced")
        .aliases(["revert", "undo"])
        .arg(config_name().required(false).help("The last change of this configuration"))
        .arg(
            option("id", "id", "ID", "The change of a record that history lists")
                .value_parser(value_parser!(u64)),
        )
        .arg(revision("All that was changed at one revision"))
        .arg(switch("force", "force", "Although it was written since"))
        .group(clap::ArgGroup::new("what").args(["name", "id", "revision"]).required(true));
    group("config", "Shows and changes configurations")
        .arg(default_group())
        .subcommand(list)
        .subcommand(
            sub("get", "Prints a content")
                .aliases(["show", "cat"])
                .arg(config_name())
                .arg(revision("As it was at this revision, which history lists")),
        )
        .subcommand(publish)
        .subcommand(
            sub("rm", "Removes configurations, all or none")
                .visible_alias("remove")
                .alias("delete")
                .arg(config_name().num_args(1..)),
        )
        .subcommand(
            sub("edit", "Opens a content in your editor, shows the difference, and publishes it")
                .arg(config_name())
                .arg(switch("yes", "yes", "Publish without asking")),
        )
        .subcommand(diff)
        .subcommand(history)
        .subcommand(roll_back)
        .subcommand(
            sub("search", "Finds a text in contents and data ids")
                .arg(Arg::new("text").value_name("TEXT").required(true).help("Of any case"))
                .arg(limit()),
        )
        .subcommand(sub("listeners", "Lists the clients that listen").arg(config_name()))
        .subcommand(sub("watch", "Shows each change, until it is told to end").arg(config_name()))
        .subcommand(transfer::import())
        .subcommand(transfer::export())
}

fn revision(help: &'static str) -> Arg {
    option("revision", "revision", "N", help).value_parser(value_parser!(u64))
}

fn described() -> [Arg; 4] {
    [
        option("type", "type", "TYPE", "yaml, json, … [default: as it is, or as its name ends]"),
        option("description", "description", "TEXT", "What it is for"),
        option("tags", "tags", "TAGS", "With commas"),
        option("app", "app", "NAME", "The application that it is of"),
    ]
}

fn services() -> Command {
    let addresses = || {
        Arg::new("addresses")
            .value_name("IP:PORT")
            .required(true)
            .num_args(1..)
            .help("Its instances, as show has them")
    };
    group("service", "Shows services, and changes what clients see of them")
        .arg(default_group())
        .subcommand(
            sub("ls", "Lists them")
                .visible_alias("list")
                .arg(
                    Arg::new("text")
                        .value_name("TEXT")
                        .help("What their names or groups have in them"),
                )
                .arg(option("address", "address", "IP[:PORT]", "With an instance there"))
                .arg(switch("unhealthy", "unhealthy-first", "Those with unhealthy instances first"))
                .arg(limit()),
        )
        .subcommand(sub("show", "Lists the instances of one").arg(service_name()))
        .subcommand(sub("watch", "Lists them again after each change").arg(service_name()))
        .subcommand(
            sub("enable", "Gives instances to clients again").arg(service_name()).arg(addresses()),
        )
        .subcommand(
            sub("disable", "Takes instances from clients").arg(service_name()).arg(addresses()),
        )
        .subcommand(
            sub("weight", "Says how much instances get")
                .arg(service_name())
                .arg(
                    Arg::new("weight")
                        .value_name("WEIGHT")
                        .required(true)
                        .value_parser(value_parser!(f64))
                        .help("From 0, nothing, to 10000; 1 is what they begin with"),
                )
                .arg(addresses()),
        )
}

/// What was given of an argument that not every command has.
fn given(flags: &ArgMatches, key: &str) -> Option<String> {
    flags.try_get_one::<String>(key).ok().flatten().cloned()
}

fn text(flags: &ArgMatches, key: &str) -> String {
    given(flags, key).unwrap_or_default()
}

fn path(flags: &ArgMatches, key: &str) -> Option<PathBuf> {
    flags.get_one::<PathBuf>(key).cloned()
}

fn most(flags: &ArgMatches) -> usize {
    flags.get_one("limit").copied().unwrap_or(ROWS)
}

/// The parameters of a list that were given, each with `&` behind it.
fn query(flags: &ArgMatches, names: &[(&str, &str)]) -> String {
    let given =
        |(key, name): &(&str, &str)| Some(format!("{name}={}&", encoded(&given(flags, key)?)));
    names.iter().filter_map(given).collect()
}

pub(super) fn task(
    name: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> DataTask {
    let namespace = given(flags, "namespace").or_else(|| environment("QUORATE_NAMESPACE"));
    let namespace = namespace.filter(|text| !text.is_empty());
    let (is_json, reach) = (flags.get_flag("json"), reach(flags, environment));
    // clap has checked that one of them is there, with what it needs.
    let (verb, inner) = flags.subcommand().unwrap_or(("ls", flags));
    let work = match name {
        "config" => match verb {
            "import" => Work::Transfer(transfer::import_task(inner)),
            "export" => Work::Transfer(transfer::export_task(inner)),
            _ => Work::Config(config_task(verb, inner)),
        },
        "service" => Work::Service(service_task(verb, inner)),
        "namespace" => Work::Namespace(namespace_task(verb, inner)),
        _ => Work::Transfer(transfer::apply_task(flags)),
    };
    DataTask { reach, is_json, namespace, work }
}

fn config_task(verb: &str, flags: &ArgMatches) -> ConfigTask {
    let name = || text(flags, "name");
    let saved = |file| Saved { file, encoding: given(flags, "encoding") };
    let number = |key| flags.get_one::<u64>(key).copied();
    match verb {
        "get" => ConfigTask::Get { name: name(), revision: number("revision") },
        "publish" => ConfigTask::Publish {
            name: name(),
            saved: saved(path(flags, "file").unwrap_or_else(|| "-".into())),
            about: About {
                content_type: given(flags, "type"),
                description: given(flags, "description"),
                tags: given(flags, "tags"),
                app: given(flags, "app"),
                ..About::default()
            },
            waits: flags.get_flag("wait"),
            is_dry_run: flags.get_flag("dry_run"),
        },
        "rm" => ConfigTask::Remove {
            names: flags.get_many("name").into_iter().flatten().cloned().collect(),
        },
        "edit" => ConfigTask::Edit { name: name(), is_sure: flags.get_flag("yes") },
        "diff" => {
            let other = match (given(flags, "other"), path(flags, "file"), number("revision")) {
                (Some(name), ..) => Other::Config(name),
                (_, Some(file), _) => Other::File(saved(file)),
                (.., Some(revision)) => Other::Revision(revision),
                (None, None, None) => Other::Last,
            };
            ConfigTask::Diff { name: name(), other }
        }
        "history" => ConfigTask::History {
            name: given(flags, "name"),
            is_removed: flags.get_flag("removed"),
            most: most(flags),
        },
        "rollback" => {
            let undo = match (number("id"), number("revision")) {
                (Some(id), _) => UndoTarget::Record(id),
                (None, Some(revision)) => UndoTarget::Revision(revision),
                (None, None) => UndoTarget::Last(name()),
            };
            ConfigTask::RollBack { undo, is_forced: flags.get_flag("force") }
        }
        "search" => ConfigTask::Search { text: text(flags, "text"), most: most(flags) },
        "listeners" => ConfigTask::Listeners { name: name() },
        "watch" => ConfigTask::Watch { name: name() },
        _ => ConfigTask::List {
            query: query(flags, &[("text", "name"), ("type", "type"), ("sort", "sort")]),
            most: most(flags),
        },
    }
}

fn service_task(verb: &str, flags: &ArgMatches) -> ServiceTask {
    let name = text(flags, "name");
    let change = match verb {
        "show" => return ServiceTask::Show { name },
        "watch" => return ServiceTask::Watch { name },
        "enable" | "disable" => InstanceChange::Enabled(verb == "enable"),
        "weight" => InstanceChange::Weight(flags.get_one("weight").copied().unwrap_or(1.0)),
        _ => {
            let sort = if flags.get_flag("unhealthy") { "sort=health&" } else { "" };
            let query = query(flags, &[("text", "name"), ("address", "address")]);
            return ServiceTask::List { query: query + sort, most: most(flags) };
        }
    };
    let addresses = flags.get_many("addresses").into_iter().flatten().cloned().collect();
    ServiceTask::Change { name, addresses, change }
}

fn namespace_task(verb: &str, flags: &ArgMatches) -> NamespaceTask {
    let id = text(flags, "name");
    match verb {
        "add" => NamespaceTask::Add {
            id,
            name: given(flags, "title"),
            description: text(flags, "description"),
        },
        "rename" => NamespaceTask::Rename { id, name: text(flags, "title") },
        "rm" => NamespaceTask::Remove { id, is_forced: flags.get_flag("force") },
        _ => NamespaceTask::List,
    }
}
