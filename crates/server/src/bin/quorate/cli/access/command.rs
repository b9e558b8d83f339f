//! `quorate access`: the commands that change many users and roles at once.

use std::process::ExitCode;

use clap::Subcommand;

use super::import::AccessImportArgs;
use super::teams::ApplyTeamsArgs;
use crate::cli::args::connection::ClientFlags;
use crate::cli::context::api_command;
use crate::terminal::exit_code::run_command;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum AccessCommand {
    /// Make namespaces, roles and accounts match a file of teams
    Apply(ApplyTeamsArgs),
    /// Import users, roles and permissions from Nacos
    Import(AccessImportArgs),
}

impl AccessCommand {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        match self {
            Self::Apply(args) => api_command::run(args, flags),
            Self::Import(args) => run_command(args.perform(flags)),
        }
    }
}
