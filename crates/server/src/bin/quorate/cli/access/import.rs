//! `quorate access import`: imports users, roles and permissions from Nacos's API or tables.

pub(in crate::cli) mod args;

use std::path::PathBuf;

use anyhow::Result;

use super::{Password, read_password};
use crate::client::{ApiClient, ConnectOptions, UserPassword};
use crate::migration::access_tables::{AccessTables, format_report};
use crate::migration::nacos_client::{NacosClient, USERS};
use crate::migration::sql_dump;
use crate::terminal::output::pretty_json;
use crate::terminal::prompt::prompt_without_echo;

/// A Nacos user and the source of its password.
#[derive(Debug, Clone)]
pub(crate) struct NacosUser {
    pub(crate) name: String,
    pub(crate) password: Password,
}

/// The source of the users, roles and permissions.
#[derive(Debug)]
pub(crate) enum UserSource {
    /// A running server and the credentials of its administrator.
    Server { url: String, login: Option<NacosUser> },
    /// Files written by `mysql --batch`.
    Tables { users: PathBuf, roles: Option<PathBuf>, permissions: Option<PathBuf> },
}

/// The arguments of `quorate access import`.
#[derive(Debug)]
pub(crate) struct ImportTask {
    pub(crate) source: UserSource,
    pub(crate) replace: bool,
    pub(crate) dry_run: bool,
}

impl ImportTask {
    pub(super) async fn perform(
        self,
        connect_options: &ConnectOptions,
        is_json: bool,
    ) -> Result<String> {
        let Self { source, replace, dry_run } = self;
        let tables = source.read(connect_options).await?;
        let report =
            tables.import_access(&ApiClient::open(connect_options)?, replace, dry_run).await?;
        Ok(if is_json { pretty_json(&report) } else { format_report(&report, replace, dry_run) })
    }
}

impl UserSource {
    async fn read(self, connect_options: &ConnectOptions) -> Result<AccessTables> {
        match self {
            Self::Server { url, login } => {
                let login = credentials(login)?;

                let nacos =
                    NacosClient::open(&url, connect_options.ca_file.as_deref(), login, USERS)
                        .await?;
                AccessTables::from_nacos(&nacos).await
            }
            Self::Tables { users, roles, permissions } => {
                let read = |path: Option<PathBuf>, columns: &[&str]| {
                    path.map_or(Ok(Vec::new()), |path| sql_dump::read(&path, columns))
                };
                Ok(AccessTables {
                    users: read(Some(users), &["username", "password"])?,
                    roles: read(roles, &["username", "role"])?,
                    permissions: read(permissions, &["role", "resource", "action"])?,
                })
            }
        }
    }
}

/// Returns the Nacos username and password, prompting for the password if necessary.
///
/// # Errors
/// The password cannot be read.
pub(in crate::cli) fn credentials(login: Option<NacosUser>) -> Result<Option<UserPassword>> {
    let Some(NacosUser { name, password }) = login else { return Ok(None) };
    let text = match password {
        // This is an existing password, so the prompt does not ask for confirmation.
        Password::Prompt => {
            prompt_without_echo("Nacos password: ")?.trim_end_matches(['\r', '\n']).to_owned()
        }
        other @ (Password::File(_) | Password::Generated) => {
            read_password(other)?.unwrap_or_default()
        }
    };
    Ok(Some(UserPassword { user: name, password: text }))
}
