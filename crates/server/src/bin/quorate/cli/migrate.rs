//! `quorate migrate`: reads the credentials and runs one step of a [`Migration`].

pub(super) mod args;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;

use self::args::{CopyArgs, FollowArgs, MigrateCommand, MigrationFlags};
use super::args::connection::ClientFlags;
use crate::client::ApiClient;
use crate::migration::{FollowOptions, Migration, MigrationScope, MigrationStep, SyncOptions};
use crate::terminal::exit_code::{
    CommandOutput, EXIT_COMPARISON_ERROR, EXIT_FAILURE, run_command_with_code,
};

impl MigrateCommand {
    /// Runs the command and prints its result. The exit code is 0 for success and 1 for a failure or a
    /// difference. `verify` exits with 2 if it cannot compare the clusters.
    pub(super) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let is_comparison = matches!(self, Self::Verify(_));
        let error_code = if is_comparison { EXIT_COMPARISON_ERROR } else { EXIT_FAILURE };
        run_command_with_code(self.perform(flags), error_code)
    }

    async fn perform(self, flags: &ClientFlags<'_>) -> Result<CommandOutput> {
        match self {
            Self::Plan(args) => copy(MigrationStep::Plan, args, flags).await,
            Self::Copy(args) => copy(MigrationStep::Copy, args, flags).await,
            Self::Follow(args) => follow(args, flags).await,
            Self::Verify(source) => {
                let mut migration = source.common.migration(MigrationStep::Verify, flags);
                migration.is_forced = source.force;
                source.common.migrate(&migration, &source.tables, flags).await
            }
            Self::Finish { source, force } => {
                let mut migration = source.migration(MigrationStep::Finish, flags);
                migration.is_forced = force;
                source.migrate(&migration, &[], flags).await
            }
        }
    }
}

async fn copy(
    step: MigrationStep,
    args: CopyArgs,
    flags: &ClientFlags<'_>,
) -> Result<CommandOutput> {
    let CopyArgs { source, history, replace } = args;
    let mut migration = source.common.migration(step, flags);
    migration.selection.versions = history.unwrap_or_default();
    migration.replaces = replace;
    migration.is_forced = source.force;
    source.common.migrate(&migration, &source.tables, flags).await
}

async fn follow(args: FollowArgs, flags: &ClientFlags<'_>) -> Result<CommandOutput> {
    let sync = SyncOptions {
        on_conflict: args.on_conflict,
        is_one_way: args.one_way,
        trusts_losses: args.trust_losses,
    };
    let options = FollowOptions { interval: args.every, fail_after: args.fail_after, sync };
    let mut migration = args.source.migration(MigrationStep::Follow(options), flags);
    migration.is_forced = args.force;
    args.source.migrate(&migration, &[], flags).await
}

impl MigrationFlags {
    /// Returns a migration of the selected namespaces that copies no history and replaces nothing.
    fn migration(&self, step: MigrationStep, flags: &ClientFlags<'_>) -> Migration {
        let selection = MigrationScope { namespaces: self.namespaces.clone(), versions: 0 };
        Migration { is_json: flags.is_json, selection, replaces: false, is_forced: false, step }
    }

    /// Runs `migration` with the cluster of `--from` as its source, or else the dump in `tables`.
    async fn migrate(
        &self,
        migration: &Migration,
        tables: &[String],
        flags: &ClientFlags<'_>,
    ) -> Result<CommandOutput> {
        let connect_options = flags.connect_options();
        let admin = ApiClient::open(&connect_options)?;
        let Some(url) = &self.nacos.from else {
            let paths: Vec<_> = tables.iter().map(PathBuf::from).collect();
            return migration.migrate_tables(&admin, &paths).await;
        };
        let login = self.nacos.credentials()?;
        migration.migrate_server(&admin, url, connect_options.ca_file.as_deref(), login).await
    }
}
