//! Arguments of `quorate health`.

use std::time::Duration;

use clap::Args;
use quorate::settings::probe_timeout;

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Without --server or --profile, the command checks the node in the data directory, \
        and uses QUORATE_SERVER only if there is none. With several URLs, all nodes must be ready. \
        No credentials are needed or sent."
)]
pub(in crate::cli) struct HealthArgs {
    /// Same as --server
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["server", "node_data_dir"])]
    pub(in crate::cli) http: Option<String>,
    /// Timeout, from 1ms to 1h [default: 2s]
    #[arg(long, value_name = "DURATION", value_parser = probe_timeout)]
    #[arg(default_value = "2s", hide_default_value = true)]
    pub(in crate::cli) timeout: Duration,
    /// Also require the node to be a voter
    #[arg(long)]
    pub(in crate::cli) voter: bool,
}
