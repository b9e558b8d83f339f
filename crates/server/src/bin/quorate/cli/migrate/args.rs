//! The arguments of `quorate migrate`.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use quorate::settings::{duration, probe_timeout};

use crate::cli::args::NacosArgs;
use crate::migration::SyncConflictPolicy;

#[derive(Debug, Clone, Subcommand)]
#[command(
    after_help = "Run plan and copy, then keep follow running while you point your applications at \
        Quorate one by one. End with verify and finish. Until then, you can roll back by pointing \
        them at Nacos again."
)]
pub(in crate::cli) enum MigrateCommand {
    /// Show what would and would not be copied, without writing anything
    Plan(CopyArgs),
    /// Copy data from Nacos to Quorate; safe to repeat
    Copy(CopyArgs),
    /// Keep Nacos and Quorate in sync until you run `finish`
    #[command(mut_arg("from", |from| from.required(true)))]
    Follow(FollowArgs),
    /// List differences and the clients that still use Nacos; exit with 1 if anything differs
    Verify(ServerOrDumpArgs),
    /// End the sync once the clusters are equal and no client uses Nacos
    #[command(mut_arg("from", |from| from.required(true)))]
    Finish {
        #[command(flatten)]
        source: MigrationFlags,
        /// End the sync even if clients or differences remain
        #[arg(long)]
        force: bool,
    },
}

/// The flags that all steps share.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct MigrationFlags {
    #[command(flatten)]
    pub(super) nacos: NacosArgs,
    /// Namespace IDs, separated by commas [default: all]
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    pub(super) namespaces: Vec<String>,
}

/// The flags of a step that reads either a running Nacos cluster or a database dump.
#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("source").args(["from", "tables"]).required(true))]
pub(in crate::cli) struct ServerOrDumpArgs {
    #[command(flatten)]
    pub(super) common: MigrationFlags,
    /// MySQL or PostgreSQL dump of the Nacos database, or `mysql --batch` output, to read instead
    /// of --from; files or directories
    #[arg(long, value_name = "PATH", num_args = 1..)]
    pub(super) tables: Vec<String>,
    /// Accept a damaged or unrelated dump, or a new address of Nacos
    #[arg(long)]
    pub(super) force: bool,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct CopyArgs {
    #[command(flatten)]
    pub(super) source: ServerOrDumpArgs,
    /// Number of earlier versions to copy for each configuration [default: 0]
    #[arg(long, value_name = "N")]
    pub(super) history: Option<usize>,
    /// Overwrite items that differ or were deleted in Quorate
    #[arg(long)]
    pub(super) replace: bool,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct FollowArgs {
    #[command(flatten)]
    pub(super) source: MigrationFlags,
    /// Pause between sync passes [default: 3s]
    #[arg(long, value_name = "DURATION", value_parser = probe_timeout)]
    #[arg(default_value = "3s", hide_default_value = true)]
    pub(super) every: Duration,
    /// Side that wins when an item changed in both clusters; skip leaves both as they are
    #[arg(long, value_name = "POLICY", default_value = "skip")]
    pub(super) on_conflict: SyncConflictPolicy,
    /// Never write configurations, beta releases or namespaces to Nacos; instances still sync both
    /// ways
    #[arg(long)]
    pub(super) one_way: bool,
    /// Sync mass deletions instead of pausing
    #[arg(long)]
    pub(super) trust_losses: bool,
    /// Accept a new address of Nacos, and write to it the configurations that only Quorate has
    #[arg(long)]
    pub(super) force: bool,
    /// Exit with an error after the sync has failed for this long [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    #[arg(default_value = "5m", hide_default_value = true)]
    pub(super) fail_after: Duration,
}
