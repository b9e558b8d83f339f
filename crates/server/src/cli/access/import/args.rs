//! Command-line definition of `quorate access import`.

use clap::{ArgGroup, ArgMatches, Command};

use super::{ImportTask, UserSource};
use crate::cli::access::AccessTask;
use crate::cli::args::{login, option, other_cluster, switch};
use crate::cli::client::args::{connect_options, server_flags};

pub(in crate::cli) fn command() -> Command {
    let import = Command::new("import")
        .about("Import users, roles and permissions from Nacos")
        .group(ArgGroup::new("origin").args(["from", "users"]).required(true))
        .args(other_cluster())
        .arg(
            option("users", "users", "FILE", "Nacos users table, exported with mysql --batch")
                .requires("roles"),
        )
        .arg(
            option("roles", "roles", "FILE", "Nacos roles table, exported with mysql --batch")
                .requires("users"),
        )
        .arg(
            option(
                "permissions",
                "permissions",
                "FILE",
                "Nacos permissions table, exported with mysql --batch",
            )
            .requires("users"),
        )
        .arg(switch("dry_run", "dry-run", "Show the changes without applying them"))
        .arg(switch("replace", "replace", "Overwrite existing users and roles that differ"));
    Command::new("access")
        .about("Import access control data from Nacos")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(server_flags())
        .arg(switch("json", "json", "Print the output as JSON").global(true))
        .subcommand(import)
}

pub(in crate::cli) fn task(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> AccessTask {
    let (connection, is_json) = (connect_options(flags, environment), flags.get_flag("json"));
    // clap guarantees that the subcommand is present.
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
    AccessTask::Import(ImportTask {
        connect_options: connection,
        is_json,
        origin,
        replace,
        dry_run,
    })
}
