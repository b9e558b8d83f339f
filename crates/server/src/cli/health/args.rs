//! Arguments of `quorate health`.

use std::time::Duration;

use clap::{ArgMatches, Command};

use super::HealthCheck;
use crate::cli::args::option;
use crate::cli::client::args::{explicit_connect_options, local_node, server_flags};
use crate::cli::output::args::json_flag;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);

pub(in crate::cli) fn command() -> Command {
    Command::new("health")
        .about("Check whether a node is ready; exit with 1 if it is not")
        .after_help(
            "Without --server or --profile, the command checks the node in the data directory, and \
             uses QUORATE_SERVER only if there is none. With several URLs, all nodes must be ready. \
             No credentials are needed or sent.",
        )
        .arg(
            option("http", "http", "HOST:PORT", "Same as --server")
                .conflicts_with_all(["server", "node_data_dir"]),
        )
        .arg(
            option("timeout", "timeout", "DURATION", "Timeout, from 1ms to 1h [default: 2s]")
                .value_parser(crate::settings::probe_timeout),
        )
        .arg(json_flag())
        .args(server_flags())
}

pub(in crate::cli) fn task(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> HealthCheck {
    let has_data_dir = flags.contains_id("node_data_dir")
        || environment("QUORATE_DATA_DIR").is_some_and(|path| !path.is_empty());
    let connection = explicit_connect_options(flags, environment);
    // A container probe must check its own node even if QUORATE_SERVER names another.
    let uses_server = flags.contains_id("server")
        || flags.contains_id("profile")
        || !has_data_dir && local_node(&connection.data_dir).is_none();
    let server = Some(connection.server.clone()).filter(|server| uses_server && !server.is_empty());
    HealthCheck {
        server: flags.get_one::<String>("http").cloned().or(server),
        connect_options: connection,
        timeout: flags.get_one("timeout").copied().unwrap_or(DEFAULT_TIMEOUT),
        is_json: flags.get_flag("json"),
    }
}
