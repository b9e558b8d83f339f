//! The arguments of `quorate migrate`.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use quorate::settings::{duration, probe_timeout};

use super::{MigrateTask, MigrationSource};
use crate::cli::args::NacosArgs;
use crate::cli::connection_args::ClientFlags;
use crate::migration::{
    FollowOptions, Migration, MigrationScope, MigrationStep, SyncConflictPolicy, SyncOptions,
};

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
    nacos: NacosArgs,
    /// Namespace IDs, separated by commas [default: all]
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    namespaces: Vec<String>,
}

/// The flags of a step that reads either a running Nacos cluster or a database dump.
#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("source").args(["from", "tables"]).required(true))]
pub(in crate::cli) struct ServerOrDumpArgs {
    #[command(flatten)]
    common: MigrationFlags,
    /// MySQL or PostgreSQL dump of the Nacos database, or `mysql --batch` output, to read instead
    /// of --from; files or directories
    #[arg(long, value_name = "PATH", num_args = 1..)]
    tables: Vec<String>,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct CopyArgs {
    #[command(flatten)]
    source: ServerOrDumpArgs,
    /// Number of earlier versions to copy for each configuration [default: 0]
    #[arg(long, value_name = "N")]
    history: Option<usize>,
    /// Overwrite items that differ or were deleted in Quorate
    #[arg(long)]
    replace: bool,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct FollowArgs {
    #[command(flatten)]
    source: MigrationFlags,
    /// Pause between sync passes [default: 3s]
    #[arg(long, value_name = "DURATION", value_parser = probe_timeout)]
    #[arg(default_value = "3s", hide_default_value = true)]
    every: Duration,
    /// Side that wins when an item changed in both clusters; skip leaves both as they are
    /// [default: nacos]
    #[arg(long, value_name = "POLICY")]
    on_conflict: Option<SyncConflictPolicy>,
    /// Never write configurations, beta releases or namespaces to Nacos; instances still sync both
    /// ways
    #[arg(long)]
    one_way: bool,
    /// Sync mass deletions instead of pausing
    #[arg(long)]
    trust_losses: bool,
    /// Exit with an error after the sync has failed for this long [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    #[arg(default_value = "5m", hide_default_value = true)]
    fail_after: Duration,
}

impl MigrateCommand {
    pub(in crate::cli) fn task(self, flags: &ClientFlags<'_>) -> MigrateTask {
        let task = |step, ServerOrDumpArgs { common, tables }| {
            let source = match (common.nacos.login(), common.nacos.from) {
                (login, Some(url)) => MigrationSource::Server { url, login },
                (_, None) => MigrationSource::Tables(tables.into_iter().map(Into::into).collect()),
            };
            MigrateTask {
                connect_options: flags.connect_options(),
                source,
                migration: Migration {
                    is_json: flags.is_json,
                    selection: MigrationScope { namespaces: common.namespaces, versions: 0 },
                    replaces: false,
                    step,
                },
            }
        };
        let live = |step, common| task(step, ServerOrDumpArgs { common, tables: Vec::new() });
        let copy = |step, args: CopyArgs| {
            let mut task = task(step, args.source);
            task.migration.selection.versions = args.history.unwrap_or_default();
            task.migration.replaces = args.replace;
            task
        };
        match self {
            Self::Plan(args) => copy(MigrationStep::Plan, args),
            Self::Copy(args) => copy(MigrationStep::Copy, args),
            Self::Follow(args) => {
                let sync = SyncOptions {
                    on_conflict: args.on_conflict,
                    is_one_way: args.one_way,
                    trusts_losses: args.trust_losses,
                };
                let options =
                    FollowOptions { interval: args.every, fail_after: args.fail_after, sync };
                live(MigrationStep::Follow(options), args.source)
            }
            Self::Verify(source) => task(MigrationStep::Verify, source),
            Self::Finish { source, force } => {
                live(MigrationStep::Finish { is_forced: force }, source)
            }
        }
    }
}
