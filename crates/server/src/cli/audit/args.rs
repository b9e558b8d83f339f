//! Arguments of `quorate audit`.

use std::time::Duration;

use clap::{Arg, ArgMatches, Command};

use crate::cli::access::AccessTask;
use crate::cli::args::{option, switch};
use crate::cli::client::args::{connect_options, server_flags};
use crate::cli::output::args::json_flag;
use crate::codec::form::encoded;
use crate::settings::duration;

const DEFAULT_SINCE: Duration = Duration::from_hours(24);

fn filters() -> [Arg; 3] {
    [
        option("since", "since", "DURATION", "Maximum age of the records [default: 24h]")
            .value_parser(duration),
        option("user", "user", "USER", "Show only the records of this user"),
        switch(
            "refused",
            "refused",
            "Show only requests that were denied, or would be in enforce mode",
        ),
    ]
}

pub(in crate::cli) fn command() -> Command {
    Command::new("audit")
        .about("Query or verify the audit log of all nodes")
        .args(filters())
        .arg(json_flag())
        .args(server_flags())
        .subcommand(
            Command::new("list")
                .about("List audit records; same as `quorate audit` without a subcommand")
                .visible_alias("ls")
                .aliases(["get", "show"])
                .args(filters()),
        )
        .subcommand(
            Command::new("verify")
                .about("Verify the hash chains; exit with 1 if a record was changed or removed")
                .alias("check"),
        )
}

pub(in crate::cli) fn task(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> AccessTask {
    let (connection, is_json) = (connect_options(flags, environment), flags.get_flag("json"));
    // A filter can come before or after `list`.
    let levels = match flags.subcommand() {
        Some(("verify", _)) => {
            return AccessTask::CheckAudit { connect_options: connection, is_json };
        }
        Some((_, inner)) => [inner, flags],
        None => [flags, flags],
    };
    let since = levels.iter().find_map(|it| it.get_one::<Duration>("since"));
    let mut query = format!("since={}s", since.unwrap_or(&DEFAULT_SINCE).as_secs());
    if let Some(user) = levels.iter().find_map(|it| it.get_one::<String>("user")) {
        query.push_str(&format!("&user={}", encoded(user)));
    }
    if levels.iter().any(|it| it.get_flag("refused")) {
        query.push_str("&refused=true");
    }
    AccessTask::Audit { connect_options: connection, is_json, query }
}
