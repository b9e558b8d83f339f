//! Arguments of `quorate health`.

use std::time::Duration;

use clap::Args;
use quorate::settings::probe_timeout;

use super::HealthCheck;
use crate::cli::connection_args::{ClientFlags, local_node};

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Without --server or --profile, the command checks the node in the data directory, \
        and uses QUORATE_SERVER only if there is none. With several URLs, all nodes must be ready. \
        No credentials are needed or sent."
)]
pub(in crate::cli) struct HealthArgs {
    /// Same as --server
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["server", "node_data_dir"])]
    http: Option<String>,
    /// Timeout, from 1ms to 1h [default: 2s]
    #[arg(long, value_name = "DURATION", value_parser = probe_timeout)]
    #[arg(default_value = "2s", hide_default_value = true)]
    timeout: Duration,
    /// Also require the node to be a voter
    #[arg(long)]
    voter: bool,
}

pub(in crate::cli) fn check(args: HealthArgs, flags: &ClientFlags<'_>) -> HealthCheck {
    let has_data_dir =
        flags.connection.node_data_dir.is_some() || flags.variable("QUORATE_DATA_DIR").is_some();
    let connect_options = flags.explicit_connect_options();
    // A container probe must check its own node even if QUORATE_SERVER names another.
    let uses_server = flags.connection.names_server()
        || !has_data_dir && local_node(&connect_options.data_dir).is_none();
    let server = Some(connect_options.server.clone()).filter(|it| uses_server && !it.is_empty());
    HealthCheck {
        server: args.http.or(server),
        connect_options,
        timeout: args.timeout,
        requires_voter: args.voter,
        is_json: flags.is_json,
    }
}
