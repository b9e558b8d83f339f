//! The command line. This file parses it into an [`Invocation`].
//!
//! A command's module executes it, and its `args` submodule defines and parses its arguments.
//!
//! - Data: [`config`], [`rollout`], [`service`], [`clients`] and [`namespace`], which [`data_command`] dispatches. They share
//!   [`data_args`], [`command_context`], [`paging`], [`watch_loop`], [`omissions`],
//!   [`seen_namespaces`] and [`namespace_check`].
//! - AI registry: [`mcp`] and [`agent_card`], which are also data commands and share [`ai_registry`]
//!   and [`registry_masking`].
//! - Administration: [`doctor`], [`cluster`], [`backup`], [`encryption`], [`health`], [`access`],
//!   [`audit`] and [`session`].
//! - [`integrations`]: endpoints, webhooks and `quorate watch`.
//! - [`init_secrets`]: the secret files of the Compose cluster.
//! - [`kubernetes`]: the upgrade hooks of the Helm chart.
//! - [`migrate`]: the command that runs a [`crate::migration`].
//! - [`serve`]: the flags of `quorate serve`. [`quorate::settings`] validates them later, so that all
//!   invalid values are reported together.
//! - Shared: [`connection_args`] and [`profile`] configure the [`crate::client`], [`output_args`]
//!   selects the output format, [`args`] has common arguments, and [`argument_rewrite`]
//!   rewrites the arguments before parsing. [`suggestions`] corrects the tips in usage errors.

pub(crate) mod access;
mod agent_card;
mod ai_registry;
mod args;
mod argument_rewrite;
mod audit;
pub(crate) mod backup;
mod clients;
mod cluster;
mod command_context;
pub(crate) mod config;
mod connection_args;
mod data_args;
pub(crate) mod data_command;
mod doctor;
mod encryption;
mod health;
mod help_groups;
mod init_secrets;
mod integrations;
mod key_file_args;
mod kubernetes;
mod mcp;
mod migrate;
mod namespace;
mod namespace_check;
mod omissions;
mod open_rollouts;
mod output_args;
mod paging;
mod policy_check;
mod profile;
mod redelivery;
#[cfg(test)]
mod reference_page;
mod registry_masking;
mod rollout;
mod seen_namespaces;
mod serve;
mod service;
pub(crate) mod session;
mod suggestions;
mod time_arg;
mod usage;
mod watch_loop;

use std::ffi::OsString;

use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use quorate::settings::schema::RawSettings;

use self::access::AccessTask;
use self::access::args::tokens_and_issuers::{IssuerCommand, TokenCommand};
use self::access::args::{AuthCommand, RoleCommand, UserCommand};
use self::access::import::args::AccessImportCommand;
use self::agent_card::args::AgentCardArgs;
use self::args::{Nested, RemoteArgs};
use self::audit::args::AuditArgs;
use self::backup::FileTask;
use self::backup::args::{BackupArgs, CheckArgs, RestoreArgs};
use self::cluster::ClusterCommand;
use self::cluster::args::{ClusterAction, ClusterSubcommand};
use self::config::args::ConfigCommand;
use self::config::transfer::args::ApplyArgs;
use self::connection_args::{ClientFlags, Environment};
use self::data_command::DataTask;
use self::data_command::args::{
    self as data, ClientArgs, NamespaceArgs, RevealArgs, RolloutArgs, ScopedArgs,
};
use self::doctor::{DoctorArgs, DoctorCommand};
use self::encryption::EncryptionTask;
use self::encryption::args::EncryptionAction;
use self::health::HealthCheck;
use self::health::args::HealthArgs;
use self::init_secrets::InitSecretsArgs;
use self::integrations::IntegrationTask;
use self::integrations::args::{EndpointCommand, WatchArgs, WebhookCommand};
use self::kubernetes::{KubernetesAction, KubernetesCommand};
use self::mcp::args::McpArgs;
use self::migrate::MigrateTask;
use self::migrate::args::MigrateCommand;
use self::output_args::json_help;
use self::serve::ServeArgs;
use self::service::args::ServiceCommand;
use self::session::SessionTask;
use self::session::args::{LoginArgs, LogoutArgs};

const DATA_JSON_HELP: &str = "Print JSON instead of a table";

/// Nacos-compatible configuration and service discovery server
#[derive(Parser)]
#[command(
    name = "quorate",
    version,
    after_help = "Run `quorate COMMAND --help` for the options of a command. Connection options such \
        as --server, and -o json, can come before or after the command.\n\
        `snapshot save` is accepted for `backup`, `restore` and `snapshot restore` for `backup \
        restore`, and `gray` for `config gray`."
)]
struct CommandLine {
    #[command(subcommand)]
    command: RootCommand,
}

#[derive(Subcommand)]
enum RootCommand {
    /// Run a Quorate node
    Serve(ServeArgs),
    /// Manage configurations
    #[command(aliases = ["configs", "configuration", "configurations"])]
    #[command(mut_arg("json", json_help(DATA_JSON_HELP)))]
    Config(RemoteArgs<RevealArgs<Nested<ConfigCommand>>>),
    /// Manage services and their instances
    #[command(aliases = ["services", "svc"], mut_arg("json", json_help(DATA_JSON_HELP)))]
    Service(RemoteArgs<ScopedArgs<Nested<ServiceCommand>>>),
    /// List and diagnose the applications that use the cluster
    #[command(alias = "clients", mut_arg("json", json_help(DATA_JSON_HELP)))]
    Client(RemoteArgs<ClientArgs>),
    /// Manage MCP servers and their tools
    #[command(mut_arg("json", json_help(DATA_JSON_HELP)))]
    Mcp(RemoteArgs<McpArgs>),
    /// Manage the cards of A2A agents
    #[command(alias = "agent-cards", mut_arg("json", json_help(DATA_JSON_HELP)))]
    AgentCard(RemoteArgs<AgentCardArgs>),
    /// Manage namespaces
    #[command(aliases = ["namespaces", "ns"], mut_arg("json", json_help(DATA_JSON_HELP)))]
    Namespace(RemoteArgs<NamespaceArgs>),
    /// Apply a directory of configuration files atomically
    #[command(mut_arg("json", json_help(DATA_JSON_HELP)))]
    Apply(RemoteArgs<RevealArgs<ApplyArgs>>),
    /// Follow, approve and control staged, scheduled and protected changes
    #[command(alias = "rollouts", mut_arg("json", json_help(DATA_JSON_HELP)))]
    Rollout(RemoteArgs<RolloutArgs>),
    /// Print configuration and rollout events as they occur
    #[command(mut_arg("json", json_help("Print each event as one line of JSON")))]
    Watch(RemoteArgs<WatchArgs>),
    /// Manage the URLs that webhooks and rollout gates may call
    Endpoint(RemoteArgs<Nested<EndpointCommand>>),
    /// Manage webhooks
    #[command(alias = "webhooks")]
    Webhook(RemoteArgs<Nested<WebhookCommand>>),
    /// Print a shell completion script
    #[command(after_help = "Example: source <(quorate completion bash)")]
    Completion {
        /// Shell to generate the script for
        shell: Shell,
    },
    /// Check whether a node is ready; exit with 1 if it is not
    Health(RemoteArgs<HealthArgs>),
    /// Show the cluster's leader, members, replication lag and alarms
    Status(RemoteArgs<()>),
    /// List current problems with their causes and next steps; exit with 1 if there are any
    #[command(alias = "problems")]
    Doctor(RemoteArgs<DoctorArgs>),
    /// Inspect the cluster and manage its members
    #[command(visible_alias = "member", aliases = ["members", "node", "nodes"])]
    Cluster(RemoteArgs<Nested<ClusterSubcommand>>),
    /// Save, list, verify and restore backups
    Backup(RemoteArgs<BackupArgs>),
    /// Restore a backup into the data directory of a new single-node cluster
    #[command(hide = true)]
    Restore(RestoreArgs),
    /// Verify a stopped node's data directory or a backup file; exit with 1 if corrupt
    Check(CheckArgs),
    /// Generate keys, and enable, rotate or inspect encryption at rest
    Encryption(RemoteArgs<Nested<EncryptionAction>>),
    /// Enable, disable or inspect access control
    Auth(RemoteArgs<Nested<AuthCommand>>),
    /// Manage users
    #[command(alias = "users")]
    User(RemoteArgs<Nested<UserCommand>>),
    /// Manage roles and their permissions (RBAC)
    #[command(alias = "roles")]
    Role(RemoteArgs<Nested<RoleCommand>>),
    /// Manage API tokens
    #[command(alias = "tokens")]
    Token(RemoteArgs<Nested<TokenCommand>>),
    /// Manage OIDC and LDAP identity providers
    #[command(alias = "issuers")]
    Issuer(RemoteArgs<Nested<IssuerCommand>>),
    /// Query or verify the audit log of all nodes
    Audit(RemoteArgs<AuditArgs>),
    /// Migrate from Nacos to Quorate without downtime
    #[command(mut_arg("json", json_help("Print JSON instead of tables")))]
    Migrate(RemoteArgs<Nested<MigrateCommand>>),
    /// Import access control data from Nacos
    #[command(mut_arg("json", json_help("Print the output as JSON")))]
    Access(RemoteArgs<Nested<AccessImportCommand>>),
    /// Generate a cluster secret and a first password, unless their files exist
    #[command(after_help = "Only their owner can read the new files. If you run this \
        command as root, they belong to the owner of their directory.")]
    InitSecrets(InitSecretsArgs),
    /// Run a hook of the Helm chart inside a Kubernetes pod
    Kubernetes(RemoteArgs<Nested<KubernetesAction>>),
    /// Log in with a password and save the token for later commands
    Login(RemoteArgs<LoginArgs>),
    /// Delete the saved login for a server
    Logout(RemoteArgs<LogoutArgs>),
    /// Show the current user and a summary of its permissions
    Whoami(RemoteArgs<()>),
    /// Print the CLI version, and with --server or --profile the server version
    Version(RemoteArgs<()>),
}

/// A parsed command line.
#[derive(Debug)]
pub(crate) enum Invocation {
    /// Run a node.
    Serve(RawSettings),
    /// Check whether a node is ready.
    Health(HealthCheck),
    /// Inspect the cluster or change its membership.
    Cluster(ClusterCommand),
    /// List the current problems.
    Doctor(DoctorCommand),
    /// Generate the secret files of a new cluster.
    InitSecrets(InitSecretsArgs),
    /// Run an upgrade hook in a Kubernetes pod.
    Kubernetes(KubernetesCommand),
    /// Manage access control or read the audit log.
    Access(AccessTask),
    /// Manage configurations, services and namespaces.
    Data(DataTask),
    /// Manage endpoints and webhooks, or watch events.
    Integration(IntegrationTask),
    /// Migrate from a Nacos cluster.
    Migrate(MigrateTask),
    /// Back up, restore or verify data.
    Files(FileTask),
    /// Manage encryption at rest.
    Encryption(EncryptionTask),
    /// Log in or out, or show the current user or the version.
    Session(SessionTask),
    /// Print a shell completion script.
    Complete(Shell),
}

/// Parses the process's arguments and environment. Prints a message and exits for `--help`,
/// `--version` and invalid arguments.
pub(crate) fn invocation() -> Invocation {
    read(std::env::args_os(), variable).unwrap_or_else(|error| error.exit())
}

/// Reads an environment variable. Invalid UTF-8 is replaced, so that the value is rejected later rather
/// than treated as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

fn read(
    arguments: impl IntoIterator<Item = OsString>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Invocation, clap::Error> {
    let arguments = argument_rewrite::expand(arguments);
    let matches = command().try_get_matches_from(&arguments);
    let mut matches = matches.map_err(|error| suggestions::refine(error, &arguments))?;
    CommandLine::from_arg_matches_mut(&mut matches)
        .and_then(|line| line.command.invocation(&environment))
        .map_err(|error| error.format(&mut command()))
}

impl RootCommand {
    fn invocation(self, env: Environment<'_>) -> Result<Invocation, clap::Error> {
        Ok(match self {
            Self::Serve(args) => Invocation::Serve(args.settings(env)),
            Self::Config(args) => Invocation::Data(args.task(env, data::config)?),
            Self::Service(args) => Invocation::Data(args.task(env, data::service)?),
            Self::Client(args) => Invocation::Data(args.task(env, data::client)?),
            Self::Mcp(args) => Invocation::Data(args.task(env, data::mcp)?),
            Self::AgentCard(args) => Invocation::Data(args.task(env, data::agent_card)?),
            Self::Namespace(args) => Invocation::Data(args.task(env, data::namespace)?),
            Self::Apply(args) => Invocation::Data(args.task(env, data::apply)?),
            Self::Rollout(args) => Invocation::Data(args.task(env, data::rollout)?),
            Self::Watch(args) => Invocation::Integration(args.task(env, IntegrationTask::new)?),
            Self::Endpoint(args) => Invocation::Integration(args.task(env, IntegrationTask::new)?),
            Self::Webhook(args) => Invocation::Integration(args.task(env, IntegrationTask::new)?),
            Self::Completion { shell } => Invocation::Complete(shell),
            Self::Health(args) => Invocation::Health(health::args::task(args, env)?),
            Self::Status(args) => Invocation::Cluster(
                args.task(env, |(), flags| ClusterCommand::new(ClusterAction::Status, flags))?,
            ),
            Self::Doctor(args) => Invocation::Doctor(args.task(env, DoctorCommand::new)?),
            Self::Cluster(args) => args.task(env, |args, flags| match args.command {
                ClusterSubcommand::Remote(action) => {
                    Ok(Invocation::Cluster(ClusterCommand::new(action, flags)))
                }
                ClusterSubcommand::Recover(args) => args.task(flags).map(Invocation::Files),
            })??,
            Self::InitSecrets(args) => Invocation::InitSecrets(args),
            Self::Kubernetes(args) => Invocation::Kubernetes(
                args.task(env, |args, flags| KubernetesCommand::new(args.command, flags))?,
            ),
            Self::Backup(args) => Invocation::Files(args.task(env, BackupArgs::task)??),
            Self::Restore(args) => Invocation::Files(args.task()?),
            Self::Check(args) => Invocation::Files(args.task()?),
            Self::Encryption(args) => Invocation::Encryption(
                args.task(env, |args, flags| EncryptionTask::new(args.command, flags))?,
            ),
            Self::Auth(args) => args.task(env, access_invocation)?,
            Self::User(args) => args.task(env, access_invocation)?,
            Self::Role(args) => args.task(env, access_invocation)?,
            Self::Token(args) => args.task(env, access_invocation)?,
            Self::Issuer(args) => args.task(env, access_invocation)?,
            Self::Access(args) => args.task(env, access_invocation)?,
            Self::Audit(args) => Invocation::Access(args.task(env, AccessTask::new)?),
            Self::Migrate(args) => {
                Invocation::Migrate(args.task(env, |args, flags| args.command.task(flags))?)
            }
            Self::Login(args) => Invocation::Session(args.task(env, LoginArgs::task)?),
            Self::Logout(args) => Invocation::Session(args.task(env, LogoutArgs::task)?),
            Self::Whoami(args) => Invocation::Session(args.task(env, session::args::whoami)?),
            Self::Version(args) => Invocation::Session(args.task(env, session::args::version)?),
        })
    }
}

fn access_invocation<S: Subcommand + Into<access::AccessAction>>(
    args: Nested<S>,
    flags: &ClientFlags<'_>,
) -> Invocation {
    Invocation::Access(AccessTask::new(args.command, flags))
}

/// Returns the completion script for a shell.
pub(crate) fn completion(shell: Shell) -> Vec<u8> {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut command(), "quorate", &mut text);
    text
}

fn command() -> Command {
    help_groups::apply(CommandLine::command())
}

#[cfg(test)]
mod tests;
