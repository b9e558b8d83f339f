//! Arguments shared by `quorate config`, `service`, `namespace` and `apply`.

use clap::{Arg, ArgMatches, Command, value_parser};

use super::args::{option, switch};
use super::client::args::server_flags;
use crate::codec::form::encoded;

/// Default of `--limit`.
const DEFAULT_LIMIT: usize = 1000;

/// Defines a command that only groups subcommands, with the global flags that they share.
pub(super) fn command_group(name: &'static str, about: &'static str) -> Command {
    subcommand(name, about)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(global_flags())
}

pub(super) fn subcommand(name: &'static str, about: &'static str) -> Command {
    Command::new(name).about(about)
}

/// Returns the connection flags, `--namespace` and `--json`.
pub(super) fn global_flags() -> Vec<Arg> {
    let namespace = option(
        "namespace",
        "namespace",
        "ID",
        "Namespace ID [env: QUORATE_NAMESPACE] [default: public; lists show all namespaces]",
    );
    let json = switch("json", "json", "Print JSON instead of a table").global(true);
    let extra = [namespace.short('n').global(true), json];
    server_flags().into_iter().chain(extra).collect()
}

/// The global `--group` flag. `transfer` reads it by its ID.
pub(super) fn default_group() -> Arg {
    let parse = |group: &str| {
        if group.contains('/') { Err("a group cannot contain \"/\"") } else { Ok(group.to_owned()) }
    };
    option("group", "group", "NAME", "Group [default: DEFAULT_GROUP; lists show all groups]")
        .short('g')
        .global(true)
        .value_parser(parse)
}

pub(super) fn limit() -> Arg {
    option("limit", "limit", "ROWS", "Maximum number of rows [default: 1000]")
        .value_parser(value_parser!(usize))
}

/// The flag of the commands that call a Nacos route which exists only below the context path.
pub(super) fn context_path_flag() -> Arg {
    option(
        "context_path",
        "context-path",
        "PATH",
        "The server's context_path setting [env: QUORATE_CONTEXT_PATH] [default: /nacos]",
    )
}

/// Returns the context path with a leading slash and no trailing slash, or "" for the root.
pub(super) fn context_path(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> String {
    let variable = || environment("QUORATE_CONTEXT_PATH").filter(|path| !path.is_empty());
    let path = optional_text(flags, "context_path").or_else(variable);
    let segments = path.as_deref().unwrap_or("/nacos").split('/').filter(|it| !it.is_empty());
    segments.map(|segment| format!("/{}", encoded(segment))).collect()
}

/// Returns the value of an argument, or `None` if it is absent or the command does not define it.
pub(super) fn optional_text(flags: &ArgMatches, key: &str) -> Option<String> {
    flags.try_get_one::<String>(key).ok().flatten().cloned()
}

pub(super) fn text(flags: &ArgMatches, key: &str) -> String {
    optional_text(flags, key).unwrap_or_default()
}

pub(super) fn group(flags: &ArgMatches) -> Option<String> {
    optional_text(flags, "group").filter(|group| !group.is_empty())
}

/// Prefixes `name` with the value of `--group`, unless the name has its own group.
pub(super) fn with_group(flags: &ArgMatches, name: &str) -> String {
    match group(flags) {
        Some(group) if !name.contains('/') => format!("{group}/{name}"),
        Some(_) | None => name.to_owned(),
    }
}

/// Returns the argument `key`, which names a configuration or a service, with `--group` applied.
pub(super) fn name_argument(flags: &ArgMatches, key: &str) -> Option<String> {
    optional_text(flags, key).map(|name| with_group(flags, &name))
}

pub(super) fn row_limit(flags: &ArgMatches) -> usize {
    flags.get_one("limit").copied().unwrap_or(DEFAULT_LIMIT)
}

/// Builds a query string from pairs of argument ID and parameter name. Each parameter ends in `&`.
pub(super) fn query(flags: &ArgMatches, names: &[(&str, &str)]) -> String {
    let parameter = |(key, name): &(&str, &str)| {
        Some(format!("{name}={}&", encoded(&optional_text(flags, key)?)))
    };
    names.iter().filter_map(parameter).collect()
}
