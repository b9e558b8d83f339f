//! Turns the arguments of `quorate config`, `service`, `namespace` and `apply` into a task.

use clap::Args;

use super::{DataCommand, DataTask};
use crate::cli::agent_card::args::AgentCardArgs;
use crate::cli::args::Nested;
use crate::cli::clients::ClientCommand;
use crate::cli::config::args::ConfigCommand;
use crate::cli::config::transfer::args::ApplyArgs;
use crate::cli::connection_args::ClientFlags;
use crate::cli::data_args::{GroupFlag, NamespaceFlag, NoteFlag};
use crate::cli::mcp::args::McpArgs;
use crate::cli::namespace::args::NamespaceTask;
use crate::cli::output_args::OUTPUT_ORDER;
use crate::cli::rollout::args::RolloutCommand;
use crate::cli::service::args::ServiceCommand;

/// A command's own arguments, followed by `--namespace` and `--group`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ScopedArgs<A: Args> {
    #[command(flatten)]
    args: A,
    #[command(flatten)]
    namespace: NamespaceFlag,
    #[command(flatten)]
    group: GroupFlag,
}

/// The arguments of a command that can show the content of configurations, followed by `--reveal`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct RevealArgs<A: Args> {
    #[command(flatten)]
    scoped: ScopedArgs<A>,
    /// Show secrets in views, diffs and search results; this is audited
    #[arg(long, global = true, display_order = OUTPUT_ORDER + 2)]
    reveal: bool,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct NamespaceArgs {
    #[command(flatten)]
    namespace: NamespaceFlag,
    #[command(subcommand)]
    command: NamespaceTask,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct RolloutArgs {
    #[command(flatten)]
    namespace: NamespaceFlag,
    #[command(subcommand)]
    command: RolloutCommand,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ClientArgs {
    #[command(flatten)]
    namespace: NamespaceFlag,
    #[command(subcommand)]
    command: ClientCommand,
}

fn task(command: DataCommand, namespace: NamespaceFlag, flags: &ClientFlags<'_>) -> DataTask {
    let (connect_options, namespace) = (flags.connect_options(), namespace.resolve(flags));
    DataTask {
        connect_options,
        is_json: flags.is_json,
        namespace,
        group_flag: None,
        context_path: flags.variable("QUORATE_CONTEXT_PATH"),
        note: None,
        emergency: None,
        is_revealed: false,
        command,
    }
}

pub(in crate::cli) fn config(
    RevealArgs { scoped, reveal: is_revealed }: RevealArgs<Nested<ConfigCommand>>,
    flags: &ClientFlags<'_>,
) -> DataTask {
    let ScopedArgs { args: Nested { command }, namespace, group } = scoped;
    let note = command.note().and_then(NoteFlag::text);
    let emergency = command.note().and_then(|flags| flags.emergency.clone());
    DataTask {
        note,
        emergency,
        is_revealed,
        group_flag: group.group,
        ..task(DataCommand::Config(Box::new(command)), namespace, flags)
    }
}

pub(in crate::cli) fn service(
    scoped: ScopedArgs<Nested<ServiceCommand>>,
    flags: &ClientFlags<'_>,
) -> DataTask {
    let command = DataCommand::Service(scoped.args.command);
    DataTask { group_flag: scoped.group.group, ..task(command, scoped.namespace, flags) }
}

pub(in crate::cli) fn client(args: ClientArgs, flags: &ClientFlags<'_>) -> DataTask {
    task(DataCommand::Client(args.command), args.namespace, flags)
}

pub(in crate::cli) fn mcp(args: McpArgs, flags: &ClientFlags<'_>) -> DataTask {
    let command = DataCommand::Mcp(Box::new(args.command));
    DataTask { is_revealed: args.reveal, ..task(command, args.namespace, flags) }
}

pub(in crate::cli) fn agent_card(args: AgentCardArgs, flags: &ClientFlags<'_>) -> DataTask {
    let command = DataCommand::AgentCard(args.command);
    DataTask { is_revealed: args.reveal, ..task(command, args.namespace, flags) }
}

pub(in crate::cli) fn namespace(args: NamespaceArgs, flags: &ClientFlags<'_>) -> DataTask {
    task(DataCommand::Namespace(args.command), args.namespace, flags)
}

pub(in crate::cli) fn rollout(args: RolloutArgs, flags: &ClientFlags<'_>) -> DataTask {
    task(DataCommand::Rollout(args.command), args.namespace, flags)
}

pub(in crate::cli) fn apply(
    RevealArgs { scoped, reveal: is_revealed }: RevealArgs<ApplyArgs>,
    flags: &ClientFlags<'_>,
) -> DataTask {
    let (note, emergency) =
        (scoped.args.common.note.text(), scoped.args.common.note.emergency.clone());
    let command = DataCommand::Apply(scoped.args);
    DataTask {
        group_flag: scoped.group.group,
        note,
        emergency,
        is_revealed,
        ..task(command, scoped.namespace, flags)
    }
}
