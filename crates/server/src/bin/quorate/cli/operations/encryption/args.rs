//! Arguments of `quorate encryption`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use quorate::settings::duration;
use quorate_core::encryption::KeyId;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum EncryptionCommand {
    /// Generate a key and print its line for the key file; needs no running node
    Keygen {
        /// ID of the key [default: today's date and a random suffix]
        id: Option<KeyId>,
        /// Append the key to this key file instead of printing it; a new file gets mode 0600
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Show the active key, and the keys that each node's files and the backups need
    Status,
    /// Enable encryption or change the active key; every node must have the key in its key file
    #[command(alias = "enable")]
    Rotate {
        /// ID of the key to activate
        id: KeyId,
        /// Wait until every node has rewritten its files
        #[arg(long)]
        wait: bool,
        /// Maximum time to wait
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration)]
        #[arg(requires = "wait")]
        timeout: Duration,
    },
}
