//! The command line. This file parses it and runs the command.
//!
//! A command runs from the type that clap parses its arguments into. Most of these types implement
//! [`api_command::ApiCommand`].
//!
//! The commands, by subject:
//!
//! - [`config`], [`service`], [`namespace`]: the commands of these names, and `quorate apply`.
//! - [`safe_changes`]: rollouts, events and webhooks.
//! - [`applications`]: clients, and their use of configurations and services.
//! - [`ai`]: MCP servers and agent cards.
//! - [`access`]: users, roles, tokens, logins and the audit log.
//! - [`operations`]: nodes, the cluster, backups and encryption at rest.
//! - [`migrate`]: runs a [`crate::migration`].
//!
//! The code that they share:
//!
//! - [`args`]: common arguments, such as the connection options.
//! - [`context`]: the API client and the global options of a running command.
//! - [`parsing`]: additions to clap's parser and help.

mod access;
mod ai;
mod applications;
mod args;
mod config;
mod context;
mod migrate;
mod namespace;
mod operations;
mod parsing;
mod safe_changes;
mod service;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;

use self::access::audit::args::AuditArgs;
use self::access::auth::AuthCommand;
use self::access::command::AccessCommand;
use self::access::issuer::IssuerCommand;
use self::access::role::RoleCommand;
use self::access::session;
use self::access::session::args::{LoginArgs, LogoutArgs};
use self::access::token::TokenCommand;
use self::access::user::UserCommand;
use self::ai::agent_card::args::AgentCardArgs;
use self::ai::mcp::args::McpArgs;
use self::applications::clients::ClientCommand;
use self::args::connection::Environment;
use self::args::output::json_help;
use self::args::{Nested, RemoteArgs};
use self::config::args::ConfigCommand;
use self::config::transfer::args::ApplyArgs;
use self::context::api_command;
use self::context::scoped_args::{NamespacedArgs, RevealArgs, ScopedArgs};
use self::migrate::args::MigrateCommand;
use self::namespace::args::NamespaceCommand;
use self::operations::backup::args::{BackupArgs, CheckArgs, RestoreArgs};
use self::operations::cluster::args::{ClusterCommand, OnlineClusterCommand};
use self::operations::doctor::DoctorArgs;
use self::operations::encryption::args::EncryptionCommand;
use self::operations::health::args::HealthArgs;
use self::operations::init::InitArgs;
use self::operations::init_secrets::InitSecretsArgs;
use self::operations::kubernetes::KubernetesCommand;
use self::operations::serve::ServeArgs;
use self::parsing::{argument_rewrite, help_groups, suggestions};
use self::safe_changes::integrations::args::{EndpointCommand, WatchArgs, WebhookCommand};
use self::safe_changes::rollout::args::RolloutCommand;
use self::service::args::ServiceCommand;
use crate::terminal::exit_code::run_command;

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

#[derive(Debug, Subcommand)]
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
    Client(RemoteArgs<NamespacedArgs<ClientCommand>>),
    /// Manage MCP servers and their tools
    #[command(mut_arg("json", json_help(DATA_JSON_HELP)))]
    Mcp(RemoteArgs<McpArgs>),
    /// Manage the cards of A2A agents
    #[command(alias = "agent-cards", mut_arg("json", json_help(DATA_JSON_HELP)))]
    AgentCard(RemoteArgs<AgentCardArgs>),
    /// Manage namespaces
    #[command(aliases = ["namespaces", "ns"], mut_arg("json", json_help(DATA_JSON_HELP)))]
    Namespace(RemoteArgs<NamespacedArgs<NamespaceCommand>>),
    /// Apply a directory of configuration files atomically
    #[command(mut_arg("json", json_help(DATA_JSON_HELP)))]
    Apply(RemoteArgs<ApplyArgs>),
    /// Follow, approve and control staged, scheduled and protected changes
    #[command(alias = "rollouts", mut_arg("json", json_help(DATA_JSON_HELP)))]
    Rollout(RemoteArgs<NamespacedArgs<RolloutCommand>>),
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
    Cluster(RemoteArgs<Nested<ClusterCommand>>),
    /// Save, list, verify and restore backups
    Backup(RemoteArgs<BackupArgs>),
    /// Restore a backup into the data directory of a new single-node cluster
    #[command(hide = true)]
    Restore(RestoreArgs),
    /// Verify a stopped node's data directory or a backup file; exit with 1 if corrupt
    Check(CheckArgs),
    /// Generate keys, and enable, rotate or inspect encryption at rest
    Encryption(RemoteArgs<Nested<EncryptionCommand>>),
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
    /// Apply a file of teams, or import users and roles from Nacos
    #[command(mut_arg("json", json_help("Print the output as JSON")))]
    Access(RemoteArgs<Nested<AccessCommand>>),
    /// Write the secrets, certificates and settings of a secured cluster
    Init(InitArgs),
    /// Generate a cluster secret and a first password, unless their files exist
    #[command(after_help = "Only their owner can read the new files. If you run this \
        command as root, they belong to the owner of their directory.")]
    InitSecrets(InitSecretsArgs),
    /// Run a hook of the Helm chart inside a Kubernetes pod
    Kubernetes(RemoteArgs<Nested<KubernetesCommand>>),
    /// Log in with a password and save the token for later commands
    Login(RemoteArgs<LoginArgs>),
    /// Delete the saved login for a server
    Logout(RemoteArgs<LogoutArgs>),
    /// Show the current user and a summary of its permissions
    Whoami(RemoteArgs<()>),
    /// Print the CLI version, and with --server or --profile the server version
    Version(RemoteArgs<()>),
}

/// Runs the command in the process's arguments. Prints a message and exits for `--help`, `--version`
/// and usage errors.
pub(crate) fn run() -> ExitCode {
    let parsed = parse(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let result = check_variable_names(&parsed).and_then(|()| parsed.run(&variable));
    result.unwrap_or_else(|error| error.format(&mut command()).exit())
}

/// Fails if a misspelled variable would leave a command with another server or namespace. `serve`
/// checks its own variables, and a probe of a given node must depend only on that node.
fn check_variable_names(parsed: &RootCommand) -> Result<(), clap::Error> {
    let is_exempt = if let RootCommand::Health(health) = parsed {
        health.connection.server.is_some()
            || health.connection.node_data_dir.is_some()
            || variable("QUORATE_DATA_DIR").is_some()
    } else {
        matches!(parsed, RootCommand::Serve(_) | RootCommand::Completion { .. })
    };
    match quorate::settings::schema::misspelled_cli_variable().filter(|_| !is_exempt) {
        Some(message) => Err(clap::Error::raw(clap::error::ErrorKind::InvalidValue, message)),
        None => Ok(()),
    }
}

/// Reads an environment variable. Invalid UTF-8 is replaced, so that the value is rejected later rather
/// than treated as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<RootCommand, clap::Error> {
    let arguments = argument_rewrite::expand(arguments);
    let matches = command().try_get_matches_from(&arguments);
    let mut matches = matches.map_err(|error| suggestions::refine(error, &arguments))?;
    let line = CommandLine::from_arg_matches_mut(&mut matches);
    Ok(line.map_err(|error| error.format(&mut command()))?.command)
}

impl RootCommand {
    /// Runs the command, prints its result and returns its exit code.
    ///
    /// # Errors
    /// A usage error that clap cannot detect. The command has not prompted or sent a request.
    fn run(self, env: Environment<'_>) -> Result<ExitCode, clap::Error> {
        match self {
            Self::Serve(args) => Ok(args.run(env)),
            Self::Config(args) => args.run(env, RevealArgs::run),
            Self::Service(args) => args.run(env, ScopedArgs::run),
            Self::Client(args) => args.run(env, NamespacedArgs::run),
            Self::Mcp(args) => args.run(env, McpArgs::run),
            Self::AgentCard(args) => args.run(env, AgentCardArgs::run),
            Self::Namespace(args) => args.run(env, NamespacedArgs::run),
            Self::Apply(args) => args.run(env, ApplyArgs::run),
            Self::Rollout(args) => args.run(env, NamespacedArgs::run),
            Self::Watch(args) => args.run(env, api_command::run),
            Self::Endpoint(args) => args.run(env, api_command::run),
            Self::Webhook(args) => args.run(env, api_command::run),
            Self::Completion { shell } => Ok(print_completion(shell)),
            // A probe must not depend on the default profile.
            Self::Health(args) => args.run_without_default_profile(env, HealthArgs::run),
            Self::Status(args) => {
                args.run(env, |(), flags| api_command::run(OnlineClusterCommand::Status, flags))
            }
            Self::Doctor(args) => args.run(env, DoctorArgs::run),
            Self::Cluster(args) => args.run(env, |args, flags| args.command.run(flags))?,
            Self::Backup(args) => args.run(env, BackupArgs::run)?,
            Self::Restore(args) => args.run(),
            Self::Check(args) => args.run(),
            Self::Encryption(args) => args.run(env, |args, flags| args.command.run(flags)),
            Self::Auth(args) => args.run(env, api_command::run),
            Self::User(args) => args.run(env, api_command::run),
            Self::Role(args) => args.run(env, api_command::run),
            Self::Token(args) => args.run(env, api_command::run),
            Self::Issuer(args) => args.run(env, api_command::run),
            Self::Audit(args) => args.run(env, api_command::run),
            Self::Migrate(args) => args.run(env, |args, flags| args.command.run(flags)),
            Self::Access(args) => args.run(env, |args, flags| args.command.run(flags)),
            Self::Init(args) => Ok(args.run()),
            Self::InitSecrets(args) => Ok(args.run()),
            Self::Kubernetes(args) => args.run(env, |args, flags| args.command.run(flags)),
            Self::Login(args) => args.run(env, LoginArgs::run),
            Self::Logout(args) => args.run(env, LogoutArgs::run),
            Self::Whoami(args) => args.run(env, |(), flags| run_command(session::whoami(flags))),
            Self::Version(args) => args.run(env, |(), flags| run_command(session::version(flags))),
        }
    }
}

fn print_completion(shell: Shell) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "quorate", &mut script);
    run_command(async { Ok(String::from_utf8(script)?) })
}

fn command() -> Command {
    help_groups::apply(CommandLine::command())
}

#[cfg(test)]
mod tests;
