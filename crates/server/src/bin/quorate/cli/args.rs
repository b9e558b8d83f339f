//! Arguments that several commands share.
//!
//! - [`connection`], [`profile`]: the server and the credentials, which configure the API client.
//! - [`output`]: the output format.
//! - [`data`]: `--namespace`, `--group`, `--note` and other flags of the commands that manage data.
//! - [`key_file`], [`time_arg`]: encryption keys, and points in time.

pub(super) mod connection;
pub(super) mod data;
pub(super) mod key_file;
pub(super) mod output;
pub(super) mod profile;
pub(super) mod time_arg;

use clap::error::ErrorKind;
use clap::{Args, Subcommand};

use self::connection::{ClientFlags, ConnectionArgs, Environment};
use self::output::OutputArgs;
use crate::client::UserPassword;
use crate::terminal::password;
use crate::terminal::prompt::prompt_without_echo;

/// A command's own arguments, followed by those of every command that contacts a server.
#[derive(Debug, Clone, Args)]
pub(super) struct RemoteArgs<A: Args> {
    #[command(flatten)]
    pub(super) args: A,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

impl<A: Args> RemoteArgs<A> {
    /// Loads the selected profile, and calls `command` with its own arguments and the common flags.
    pub(super) fn run<T>(
        self,
        environment: Environment<'_>,
        command: impl FnOnce(A, &ClientFlags<'_>) -> T,
    ) -> Result<T, clap::Error> {
        let flags = ClientFlags::new(self.connection, self.output.is_json()?, environment);
        let flags = flags.with_profile();
        let flags = flags.map_err(|error| clap::Error::raw(ErrorKind::Io, format!("{error:#}")))?;
        Ok(command(self.args, &flags))
    }

    /// Like [`Self::run`], but loads a profile only if `--profile` names one.
    pub(super) fn run_without_default_profile<T>(
        self,
        environment: Environment<'_>,
        command: impl FnOnce(A, &ClientFlags<'_>) -> T,
    ) -> Result<T, clap::Error> {
        if self.connection.profile.is_some() {
            return self.run(environment, command);
        }
        let flags = ClientFlags::new(self.connection, self.output.is_json()?, environment);
        Ok(command(self.args, &flags))
    }
}

/// The arguments of a command that only groups subcommands.
#[derive(Debug, Clone, Args)]
pub(super) struct Nested<S: Subcommand> {
    #[command(subcommand)]
    pub(super) command: S,
}

/// The flags that name a Nacos cluster and its credentials.
#[derive(Debug, Clone, Args)]
pub(super) struct NacosArgs {
    #[arg(
        long,
        value_name = "URL",
        help = "Nacos server URL, such as http://nacos:8848, with its context path if that is not \
                /nacos; separate several servers with commas"
    )]
    pub(super) from: Option<String>,
    /// Nacos administrator to log in as
    #[arg(long, value_name = "NAME", requires = "from")]
    user: Option<String>,
    /// File with the Nacos user's password [default: prompt for it]
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<String>,
}

impl NacosArgs {
    /// Returns the credentials of `--user`, and prompts for the password if no file has it.
    pub(super) fn credentials(&self) -> anyhow::Result<Option<UserPassword>> {
        let Some(user) = self.user.clone() else { return Ok(None) };
        let password = match &self.password_file {
            Some(file) => password::read_file(file.as_ref())?,
            // This is an existing password, so the prompt does not ask for confirmation.
            None => {
                prompt_without_echo("Nacos password: ")?.trim_end_matches(['\r', '\n']).to_owned()
            }
        };
        Ok(Some(UserPassword { user, password }))
    }
}
