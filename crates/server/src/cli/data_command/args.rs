//! Arguments shared by `quorate config`, `service`, `namespace` and `apply`, and the `completion`
//! command.

use clap::{Arg, ArgMatches, Command, value_parser};

use super::{DataCommand, DataTask};
use crate::cli::args::{option, switch};
use crate::cli::client::args::{connect_options, server_flags};
use crate::cli::config::args as config_args;
use crate::cli::config::gray::args as gray_args;
use crate::cli::config::transfer::args as transfer_args;
use crate::cli::namespace::args as namespace_args;
use crate::cli::service::args as service_args;
use crate::codec::form::encoded;

/// Default of `--limit`.
const DEFAULT_LIMIT: usize = 1000;

pub(in crate::cli) fn commands() -> Vec<Command> {
    let apply = transfer_args::apply().args(global_flags()).arg(default_group());
    let completion = Command::new("completion")
        .about("Print a shell completion script")
        .after_help("Example: source <(quorate completion bash)")
        .arg(
            Arg::new("shell")
                .value_name("SHELL")
                .required(true)
                .value_parser(value_parser!(clap_complete::Shell))
                .help("Shell to generate the script for"),
        );
    vec![
        config_args::command(),
        service_args::command(),
        namespace_args::command(),
        apply,
        completion,
    ]
}

/// Defines a command that only groups subcommands, with the global flags that they share.
pub(in crate::cli) fn command_group(name: &'static str, about: &'static str) -> Command {
    subcommand(name, about)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(global_flags())
}

pub(in crate::cli) fn subcommand(name: &'static str, about: &'static str) -> Command {
    Command::new(name).about(about)
}

/// Returns the connection flags, `--namespace` and `--json`.
fn global_flags() -> Vec<Arg> {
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
pub(in crate::cli) fn default_group() -> Arg {
    let parse = |group: &str| {
        if group.contains('/') { Err("a group cannot contain \"/\"") } else { Ok(group.to_owned()) }
    };
    option("group", "group", "NAME", "Group [default: DEFAULT_GROUP; lists show all groups]")
        .short('g')
        .global(true)
        .value_parser(parse)
}

pub(in crate::cli) fn limit() -> Arg {
    option("limit", "limit", "ROWS", "Maximum number of rows [default: 1000]")
        .value_parser(value_parser!(usize))
}

/// The flag of the commands that call a Nacos route which exists only below the context path.
pub(in crate::cli) fn context_path_flag() -> Arg {
    option(
        "context_path",
        "context-path",
        "PATH",
        "The server's context_path setting [env: QUORATE_CONTEXT_PATH] [default: /nacos]",
    )
}

/// Returns the context path with a leading slash and no trailing slash, or "" for the root.
pub(in crate::cli) fn context_path(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> String {
    let variable = || environment("QUORATE_CONTEXT_PATH").filter(|path| !path.is_empty());
    let path = optional_text(flags, "context_path").or_else(variable);
    let segments = path.as_deref().unwrap_or("/nacos").split('/').filter(|it| !it.is_empty());
    segments.map(|segment| format!("/{}", encoded(segment))).collect()
}

/// Returns the value of an argument, or `None` if it is absent or the command does not define it.
pub(in crate::cli) fn optional_text(flags: &ArgMatches, key: &str) -> Option<String> {
    flags.try_get_one::<String>(key).ok().flatten().cloned()
}

pub(in crate::cli) fn text(flags: &ArgMatches, key: &str) -> String {
    optional_text(flags, key).unwrap_or_default()
}

pub(in crate::cli) fn group(flags: &ArgMatches) -> Option<String> {
    optional_text(flags, "group").filter(|group| !group.is_empty())
}

/// Prefixes `name` with the value of `--group`, unless the name has its own group.
pub(in crate::cli) fn with_group(flags: &ArgMatches, name: &str) -> String {
    match group(flags) {
        Some(group) if !name.contains('/') => format!("{group}/{name}"),
        Some(_) | None => name.to_owned(),
    }
}

/// Returns the argument `key`, which names a configuration or a service, with `--group` applied.
pub(in crate::cli) fn name_argument(flags: &ArgMatches, key: &str) -> Option<String> {
    optional_text(flags, key).map(|name| with_group(flags, &name))
}

pub(in crate::cli) fn row_limit(flags: &ArgMatches) -> usize {
    flags.get_one("limit").copied().unwrap_or(DEFAULT_LIMIT)
}

/// Builds a query string from pairs of argument ID and parameter name. Each parameter ends in `&`.
pub(in crate::cli) fn query(flags: &ArgMatches, names: &[(&str, &str)]) -> String {
    let parameter = |(key, name): &(&str, &str)| {
        Some(format!("{name}={}&", encoded(&optional_text(flags, key)?)))
    };
    names.iter().filter_map(parameter).collect()
}

pub(in crate::cli) fn task(
    name: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> DataTask {
    let namespace = optional_text(flags, "namespace").or_else(|| environment("QUORATE_NAMESPACE"));
    let namespace = namespace.filter(|text| !text.is_empty());
    let (is_json, connection) = (flags.get_flag("json"), connect_options(flags, &environment));
    // Only `apply` has no subcommand.
    let (verb, inner) = flags.subcommand().unwrap_or(("", flags));
    let command = match (name, verb) {
        ("config", "import") => DataCommand::Transfer(transfer_args::import_task(inner)),
        ("config", "export") => DataCommand::Transfer(transfer_args::export_task(inner)),
        ("config", "rollback") => DataCommand::Rollback(config_args::rollback_task(inner)),
        ("config", "gray") => DataCommand::Gray(gray_args::task(inner, environment)),
        ("config", _) => DataCommand::Config(config_args::task(verb, inner)),
        ("service", _) => DataCommand::Service(service_args::task(verb, inner, environment)),
        ("namespace", _) => DataCommand::Namespace(namespace_args::task(verb, inner)),
        _ => DataCommand::Transfer(transfer_args::apply_task(flags)),
    };
    DataTask { connect_options: connection, is_json, namespace, command }
}
