//! `quorate migrate`: reads the credentials and runs one step of a [`Migration`].

pub(super) mod args;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;

use crate::cli::access::import::{NacosUser, credentials};
use crate::client::{ApiClient, ConnectOptions};
use crate::migration::{Migration, MigrationStep};
use crate::terminal::exit_code::{
    CommandOutput, EXIT_COMPARISON_ERROR, EXIT_FAILURE, run_command_with_code,
};

/// The source of the migration.
#[derive(Debug, Clone)]
pub(crate) enum MigrationSource {
    Server {
        url: String,
        login: Option<NacosUser>,
    },
    /// Dump files of the Nacos database, or directories of them.
    Tables(Vec<PathBuf>),
}

/// A parsed `quorate migrate` command.
#[derive(Debug)]
pub(crate) struct MigrateTask {
    pub(crate) connect_options: ConnectOptions,
    pub(crate) source: MigrationSource,
    pub(crate) migration: Migration,
}

impl MigrateTask {
    /// Runs the command and prints its result. The exit code is 0 for success and 1 for a failure or a
    /// difference. `verify` exits with 2 if it cannot compare the clusters.
    pub(crate) fn run(self) -> ExitCode {
        let error_code = if matches!(self.migration.step, MigrationStep::Verify) {
            EXIT_COMPARISON_ERROR
        } else {
            EXIT_FAILURE
        };
        run_command_with_code(self.perform(), error_code)
    }

    async fn perform(&self) -> Result<CommandOutput> {
        let admin = ApiClient::open(&self.connect_options)?;
        match &self.source {
            MigrationSource::Server { url, login } => {
                let login = credentials(login.clone())?;
                let ca_file = self.connect_options.ca_file.as_deref();
                self.migration.migrate_server(&admin, url, ca_file, login).await
            }
            MigrationSource::Tables(paths) => self.migration.migrate_tables(&admin, paths).await,
        }
    }
}
