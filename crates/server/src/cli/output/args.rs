//! `-o/--output`, added to every command that has `--json`.
//!
//! Commands read only the `json` flag. For `-o json`, the arguments are parsed a second time with that
//! flag on by default; clap's conditional defaults do not propagate between subcommand levels.

use std::ffi::OsString;

use clap::builder::PossibleValue;
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command};

use crate::cli::args::{option, switch};

/// Returns the `--json` flag for a command and its subcommands.
pub(in crate::cli) fn json_flag() -> Arg {
    switch("json", "json", "Print JSON; same as --output json").global(true)
}

/// Adds `--output` to `command` and its subcommands, wherever `--json` is defined.
pub(in crate::cli) fn with_output_flag(command: Command) -> Command {
    let command = command.mut_subcommands(with_output_flag);
    let json = command.get_arguments().find(|arg| arg.get_id() == "json");
    let Some(is_global) = json.map(Arg::is_global_set) else { return command };
    command.arg(
        option("output", "output", "FORMAT", "Output format [default: table]")
            .short('o')
            .value_parser([PossibleValue::new("json"), PossibleValue::new("table").alias("text")])
            .global(is_global),
    )
}

/// Parses the arguments, and sets the `json` flag if they contain `-o json`.
pub(in crate::cli) fn parse(
    command: Command,
    arguments: &[OsString],
) -> Result<ArgMatches, clap::Error> {
    let matches = command.clone().try_get_matches_from(arguments)?;
    let mut innermost = &matches;
    while let Some((_, inner)) = innermost.subcommand() {
        innermost = inner;
    }
    let format = innermost.try_get_one::<String>("output").ok().flatten();
    match format.map(String::as_str) {
        Some("json") => with_json_on(command).try_get_matches_from(arguments),
        Some(format) if innermost.get_flag("json") => Err(clap::Error::raw(
            ErrorKind::ArgumentConflict,
            format!("--json cannot be used with --output {format}\n"),
        )),
        Some(_) | None => Ok(matches),
    }
}

fn with_json_on(command: Command) -> Command {
    let turn_on = |arg: Arg| if arg.get_id() == "json" { arg.default_value("true") } else { arg };
    command.mut_args(turn_on).mut_subcommands(with_json_on)
}
