//! Defines `quorate config`, `service`, `namespace`, `apply` and `completion`, and parses the first
//! four into a task.

use clap::{Arg, ArgMatches, Command, value_parser};

use super::{DataCommand, DataTask};
use crate::cli::client::args::connect_options;
use crate::cli::config::args as config_args;
use crate::cli::config::gray::args as gray_args;
use crate::cli::config::transfer::args as transfer_args;
use crate::cli::data_args::{default_group, global_flags, optional_text};
use crate::cli::namespace::args as namespace_args;
use crate::cli::service::args as service_args;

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
