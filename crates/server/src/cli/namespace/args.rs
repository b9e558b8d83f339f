//! Arguments of `quorate namespace`.

use clap::{Arg, ArgMatches, Command};

use super::NamespaceTask;
use crate::cli::args::{option, switch};
use crate::cli::data_args::{command_group, optional_text, subcommand, text};

pub(in crate::cli) fn command() -> Command {
    let id = || Arg::new("id").value_name("ID").required(true).help("Namespace ID");
    let create = subcommand("create", "Create a namespace").visible_alias("add").args([
        id().help("Namespace ID, which clients and -n use"),
        option("display_name", "name", "TEXT", "Display name [default: the ID]"),
        option("description", "description", "TEXT", "Description of the namespace"),
    ]);
    let rename =
        subcommand("rename", "Change the display name of a namespace; its ID stays the same")
            .arg(id())
            .arg(
                Arg::new("display_name").value_name("TEXT").required(true).help("New display name"),
            );
    let force = switch(
        "force",
        "force",
        "Delete the namespace even if it has configurations; they remain readable",
    );
    command_group("namespace", "Manage namespaces").aliases(["namespaces", "ns"]).subcommands([
        subcommand("list", "List namespaces").visible_alias("ls"),
        subcommand("get", "Show a namespace").visible_alias("show").alias("describe").arg(id()),
        create,
        rename,
        subcommand("delete", "Delete a namespace")
            .visible_aliases(["rm", "remove"])
            .alias("del")
            .args([id(), force]),
    ])
}

pub(in crate::cli) fn task(verb: &str, flags: &ArgMatches) -> NamespaceTask {
    let id = text(flags, "id");
    match verb {
        "get" => NamespaceTask::Get { id },
        "create" => NamespaceTask::Add {
            id,
            name: optional_text(flags, "display_name"),
            description: text(flags, "description"),
        },
        "rename" => NamespaceTask::Rename { id, name: text(flags, "display_name") },
        "delete" => NamespaceTask::Remove { id, is_forced: flags.get_flag("force") },
        _ => NamespaceTask::List,
    }
}
