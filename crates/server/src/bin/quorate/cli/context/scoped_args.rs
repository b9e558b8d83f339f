//! Adds `--namespace`, `--group` and `--reveal` to the arguments of an [`ApiCommand`].

use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::api_command::{self, ApiCommand, CommandScope};
use crate::cli::args::connection::ClientFlags;
use crate::cli::args::data::{GroupFlag, NamespaceFlag};
use crate::cli::args::output::OUTPUT_ORDER;

/// `--namespace`, followed by a subcommand.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct NamespacedArgs<S: Subcommand> {
    #[command(flatten)]
    namespace: NamespaceFlag,
    #[command(subcommand)]
    command: S,
}

impl<S: Subcommand + ApiCommand> NamespacedArgs<S> {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let namespace = self.namespace.resolve(flags);
        let scope = CommandScope { namespace, group: None, is_revealed: false };
        api_command::run_in(scope, self.command, flags)
    }
}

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

impl<A: Args + ApiCommand> ScopedArgs<A> {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let namespace = self.namespace.resolve(flags);
        let scope = CommandScope { namespace, group: self.group.group, is_revealed: false };
        api_command::run_in(scope, self.args, flags)
    }
}

/// The arguments of a command that can show the content of configurations, followed by `--reveal`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct RevealArgs<A: Args> {
    #[command(flatten)]
    scoped: ScopedArgs<A>,
    /// Show secrets in views, diffs and search results; audited if the namespace has masking rules
    #[arg(long, global = true, display_order = OUTPUT_ORDER + 2)]
    reveal: bool,
}

impl<A: Args + ApiCommand> RevealArgs<A> {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let ScopedArgs { args, namespace, group } = self.scoped;
        let namespace = namespace.resolve(flags);
        let scope = CommandScope { namespace, group: group.group, is_revealed: self.reveal };
        api_command::run_in(scope, args, flags)
    }
}
