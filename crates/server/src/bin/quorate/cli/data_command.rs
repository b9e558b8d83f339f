//! Dispatches `quorate config`, `rollout`, `service`, `mcp`, `agent-card`, `namespace` and `apply`.

pub(super) mod args;

use std::io::IsTerminal as _;
use std::process::ExitCode;

use anyhow::{Result, bail};

use super::agent_card::args::AgentCardCommand;
use super::clients::ClientCommand;
use super::command_context::CommandContext;
use super::config::args::ConfigCommand;
use super::config::transfer::args::ApplyArgs;
use super::mcp::args::McpCommand;
use super::namespace::args::NamespaceTask;
use super::namespace_check;
use super::rollout::args::RolloutCommand;
use super::service::args::ServiceCommand;
use crate::client::{ApiClient, ConnectOptions};
use crate::terminal::exit_code::{
    CommandOutput, EXIT_COMPARISON_ERROR, EXIT_FAILURE, run_command_with_code,
};

/// A parsed command.
#[derive(Debug, Clone)]
pub(super) enum DataCommand {
    Config(Box<ConfigCommand>),
    Rollout(RolloutCommand),
    Service(ServiceCommand),
    Client(ClientCommand),
    Mcp(Box<McpCommand>),
    AgentCard(AgentCardCommand),
    Namespace(NamespaceTask),
    Apply(ApplyArgs),
}

impl DataCommand {
    /// Returns true if the command reads content from standard input.
    fn reads_input(&self) -> bool {
        if let Self::AgentCard(command) = self {
            return command.reads_input();
        }
        if let Self::Mcp(command) = self {
            return command.reads_input();
        }
        matches!(self, Self::Config(command) if command.reads_input())
    }

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        match self {
            Self::Config(task) => task.perform(ctx).await,
            Self::Rollout(command) => command.perform(ctx).await,
            Self::Service(task) => task.perform(ctx).await,
            Self::Client(command) => command.perform(ctx).await.map(CommandOutput::from),
            Self::Mcp(command) => command.perform(ctx).await,
            Self::AgentCard(command) => command.perform(ctx).await.map(CommandOutput::from),
            Self::Namespace(task) => task.perform(ctx).await.map(CommandOutput::from),
            Self::Apply(task) => task.perform(ctx).await,
        }
    }
}

/// A command with its connection and output options.
#[derive(Debug)]
pub(crate) struct DataTask {
    pub(crate) connect_options: ConnectOptions,
    /// Print JSON instead of tables.
    pub(crate) is_json: bool,
    /// The value of `--namespace`. Without it, names default to `public` and lists are unfiltered.
    pub(crate) namespace: Option<String>,
    pub(crate) group_flag: Option<String>,
    pub(crate) context_path: Option<String>,
    /// The value of `--note`, which is recorded in the history with each change.
    pub(crate) note: Option<String>,
    /// The value of `--emergency`, the reason for bypassing the policy.
    pub(crate) emergency: Option<String>,
    /// Whether `--reveal` was passed.
    pub(crate) is_revealed: bool,
    pub(super) command: DataCommand,
}

impl DataTask {
    /// Runs the command and prints the result. Exits with 0 on success and 1 on failure, except that
    /// `config diff` and `mcp diff` follow `diff`: 1 for a difference, and 2 on error.
    pub(crate) fn run(self) -> ExitCode {
        let is_comparison = matches!(&self.command, DataCommand::Config(it) if matches!(**it, ConfigCommand::Diff(_)))
            || matches!(&self.command, DataCommand::Mcp(it) if matches!(**it, McpCommand::Diff(_)));
        run_command_with_code(
            self.perform(),
            if is_comparison { EXIT_COMPARISON_ERROR } else { EXIT_FAILURE },
        )
    }

    async fn perform(self) -> Result<CommandOutput> {
        let Self {
            connect_options,
            is_json,
            namespace,
            group_flag,
            context_path,
            note,
            emergency,
            is_revealed,
            command,
        } = self;
        // Standard input cannot supply both the password and the content: the first line of the
        // content would be taken as the password.
        if connect_options.username.is_some()
            && command.reads_input()
            && !std::io::stdin().is_terminal()
        {
            bail!(
                "cannot read both the password for --username and the content from standard \
                 input: pass the content with --file"
            );
        }
        let ctx = CommandContext {
            server: ApiClient::open(&connect_options)?,
            is_json,
            namespace,
            group_flag,
            context_path,
            note,
            emergency,
            is_revealed,
            secrets: parking_lot::Mutex::default(),
        };
        namespace_check::scope(&ctx, command.perform(&ctx)).await
    }
}
