//! `quorate access import` on the command line.

use clap::{ArgGroup, ArgMatches, Command};

use super::arguments::{login, option, other_cluster, switch};
use super::cluster::{reach, server_flags};
use crate::administer::access::AccessTask;
use crate::administer::import::{ImportTask, UserSource};

pub(super) fn command() -> Command {
    let import = Command::new("import")
        .about("Takes over users, roles and permissions of a Nacos cluster: what is here stays")
        .group(ArgGroup::new("origin").args(["from", "users"]).required(true))
        .args(other_cluster())
        .arg(
            option("users", "users", "FILE", "Its table users, as mysql --batch writes it")
                .requires("roles"),
        )
        .arg(option("roles", "roles", "FILE", "Its table roles").requires("users"))
        .arg(
            option("permissions", "permissions", "FILE", "Its table permissions").requires("users"),
        )
        .arg(switch("dry_run", "dry-run", "Say what would be done, and write nothing"))
        .arg(switch("replace", "replace", "Overwrite what is here and differs"));
    Command::new("access")
        .about("Takes over who may do what from elsewhere")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(server_flags())
        .arg(switch("json", "json", "JSON instead of lines").global(true))
        .subcommand(import)
}

pub(super) fn task(flags: &ArgMatches, environment: impl Fn(&str) -> Option<String>) -> AccessTask {
    let (reach, is_json) = (reach(flags, environment), flags.get_flag("json"));
    // clap has checked that it is there.
    let flags = flags.subcommand().map_or(flags, |(_, flags)| flags);
    let text = |key: &str| flags.get_one::<String>(key).cloned();
    let origin = match text("users") {
        Some(users) => UserSource::Tables {
            users: users.into(),
            roles: text("roles").map(Into::into),
            permissions: text("permissions").map(Into::into),
        },
        None => UserSource::Server { url: text("from").unwrap_or_default(), login: login(flags) },
    };
    let (replace, dry_run) = (flags.get_flag("replace"), flags.get_flag("dry_run"));
    AccessTask::Import(ImportTask { reach, is_json, origin, replace, dry_run })
}
