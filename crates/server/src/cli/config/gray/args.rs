//! Arguments of `quorate config gray`.

use std::net::{AddrParseError, IpAddr};

use clap::{ArgAction, ArgGroup, ArgMatches, Command};

use super::{GrayAction, GrayTarget, GrayTask};
use crate::api::params;
use crate::cli::args::{option, switch};
use crate::cli::config::content_args::{config_name, source, source_arguments};
use crate::cli::data_args::{
    context_path, context_path_flag, group, limit, name_argument, optional_text, row_limit,
    subcommand,
};

/// Defines `gray`, which inherits the global flags of `config`.
pub(in crate::cli::config) fn command() -> Command {
    let tag = |help| option("tag", "tag", "TAG", help).value_parser(parse_tag);
    let selected = || tag("Select the release for this tag [default: the release by IP address]");
    let ips = option("ips", "ips", "IP,...", "Release to the clients at these IP addresses")
        .alias("ip")
        .action(ArgAction::Append)
        .value_delimiter(',')
        .value_parser(parse_ip);
    let start =
        subcommand("start", "Publish content to selected clients only, or replace that release")
            .visible_aliases(["create", "add"])
            .alias("publish")
            .arg(config_name())
            .args(source_arguments())
            .args([ips, tag("Release to the clients that send this tag")])
            .group(ArgGroup::new("clients").args(["ips", "tag"]).required(true));
    let list = subcommand("list", "List gray releases")
        .visible_alias("ls")
        .after_help(
            "Tag releases are found through the history, so they are not listed after their \
             history expires. Without NAME, only configurations that also have a regular version \
             are listed.",
        )
        .args([config_name().required(false), limit()]);
    let get = subcommand("get", "Print the content of a gray release")
        .visible_alias("show")
        .args([config_name(), selected()]);
    let promote = subcommand("promote", "Publish a gray release to all clients, then stop it")
        .args([
            config_name(),
            selected(),
            switch("dry_run", "dry-run", "Show the diff without promoting"),
        ]);
    let stop =
        subcommand("stop", "Stop a gray release and return its clients to the regular version")
            .visible_aliases(["delete", "rm", "remove"])
            .args([config_name(), selected()]);
    subcommand("gray", "Manage gray (canary) releases")
        .aliases(["canary", "beta"])
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(context_path_flag().global(true))
        .subcommands([start, list, get, promote, stop])
}

/// Validates an IP address but keeps its spelling, because the server compares addresses as text.
fn parse_ip(text: &str) -> Result<String, AddrParseError> {
    text.trim().parse::<IpAddr>().map(|_| text.trim().to_owned())
}

/// Validates a tag. The server ignores a blank tag and would change the regular version instead.
fn parse_tag(text: &str) -> Result<String, &'static str> {
    let tag = text.trim();
    if tag.is_empty() || params::tag(tag).is_err() {
        return Err("a tag has 1 to 16 letters, digits or the characters _ - . :");
    }
    Ok(tag.to_owned())
}

/// Builds the task from the matches of `gray`.
pub(in crate::cli) fn task(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> GrayTask {
    let (verb, flags) = flags.subcommand().unwrap_or(("list", flags));
    let (name, tag) = (name_argument(flags, "name"), optional_text(flags, "tag"));
    let action = match (verb, name) {
        ("start", Some(name)) => {
            let ips = || flags.get_many::<String>("ips").into_iter().flatten().cloned().collect();
            let rule = tag.map_or_else(|| GrayTarget::Ips(ips()), GrayTarget::Tag);
            GrayAction::Start { name, source: source(flags), rule }
        }
        ("get", Some(name)) => GrayAction::Get { name, tag },
        ("promote", Some(name)) => {
            GrayAction::Promote { name, tag, is_dry_run: flags.get_flag("dry_run") }
        }
        ("stop", Some(name)) => GrayAction::Stop { name, tag },
        (_, name) => GrayAction::List { name, group: group(flags), limit: row_limit(flags) },
    };
    GrayTask { action, context_path: context_path(flags, environment) }
}
