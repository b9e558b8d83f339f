//! Arguments of `quorate access import`.

use clap::{ArgGroup, Subcommand};

use super::{ImportTask, UserSource};
use crate::cli::access::AccessAction;
use crate::cli::args::NacosArgs;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum AccessImportCommand {
    /// Import users, roles and permissions from Nacos
    #[command(group = ArgGroup::new("origin").args(["from", "users"]).required(true))]
    Import {
        #[command(flatten)]
        nacos: NacosArgs,
        /// Nacos users table, exported with mysql --batch
        #[arg(long, value_name = "FILE", requires = "roles")]
        users: Option<String>,
        /// Nacos roles table, exported with mysql --batch
        #[arg(long, value_name = "FILE", requires = "users")]
        roles: Option<String>,
        /// Nacos permissions table, exported with mysql --batch
        #[arg(long, value_name = "FILE", requires = "users")]
        permissions: Option<String>,
        /// Show the changes without applying them
        #[arg(long)]
        dry_run: bool,
        /// Overwrite existing users and roles that differ
        #[arg(long)]
        replace: bool,
    },
}

impl From<AccessImportCommand> for AccessAction {
    fn from(command: AccessImportCommand) -> Self {
        let AccessImportCommand::Import { nacos, users, roles, permissions, dry_run, replace } =
            command;
        let source = match users {
            Some(users) => UserSource::Tables {
                users: users.into(),
                roles: roles.map(Into::into),
                permissions: permissions.map(Into::into),
            },
            None => {
                UserSource::Server { login: nacos.login(), url: nacos.from.unwrap_or_default() }
            }
        };
        Self::Import(ImportTask { source, replace, dry_run })
    }
}
