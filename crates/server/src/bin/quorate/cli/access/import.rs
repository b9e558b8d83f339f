//! `quorate access import`: imports users, roles and permissions from Nacos's API or tables.

use anyhow::Result;
use clap::{ArgGroup, Args};

use crate::cli::args::NacosArgs;
use crate::cli::args::connection::ClientFlags;
use crate::client::ApiClient;
use crate::migration::access_tables::{AccessTables, format_report};
use crate::migration::nacos_client::{NacosClient, USERS};
use crate::migration::sql_dump;
use crate::terminal::output::pretty_json;

#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("origin").args(["from", "users"]).required(true))]
pub(in crate::cli) struct AccessImportArgs {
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
}

impl AccessImportArgs {
    pub(super) async fn perform(self, flags: &ClientFlags<'_>) -> Result<String> {
        let Self { nacos, users, roles, permissions, dry_run, replace } = self;
        let connect_options = flags.connect_options();
        let tables = match &nacos.from {
            Some(url) => {
                let ca_file = connect_options.ca_file.as_deref();
                let source = NacosClient::open(url, ca_file, nacos.credentials()?, USERS).await?;
                AccessTables::from_nacos(&source).await?
            }
            None => {
                let read = |file: Option<String>, columns: &[&str]| {
                    file.map_or(Ok(Vec::new()), |file| sql_dump::read(file.as_ref(), columns))
                };
                AccessTables {
                    users: read(users, &["username", "password"])?,
                    roles: read(roles, &["username", "role"])?,
                    permissions: read(permissions, &["role", "resource", "action"])?,
                }
            }
        };
        let server = ApiClient::open(&connect_options)?;
        let report = tables.import_access(&server, replace, dry_run).await?;
        Ok(if flags.is_json {
            pretty_json(&report)
        } else {
            format_report(&report, replace, dry_run)
        })
    }
}
