//! Runs the commands that need only a [`CommandContext`], which is most of them.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Subcommand;

use super::{CommandContext, namespace_check};
use crate::cli::args::Nested;
use crate::cli::args::connection::ClientFlags;
use crate::cli::args::data::{NoteFlag, SelectedNamespace};
use crate::terminal::exit_code::{CommandOutput, EXIT_FAILURE, run_command_with_code};

/// The parsed arguments of a command that calls the server's API.
pub(in crate::cli) trait ApiCommand: Sized {
    /// The text to print, or a [`CommandOutput`] if a result can have exit code 1.
    type Output: Into<CommandOutput>;

    /// Sends the command's requests and formats the result.
    async fn perform(self, ctx: &CommandContext) -> Result<Self::Output>;

    /// Returns the flags that set `note` and `emergency` in the context, if the command has them.
    fn note(&self) -> Option<&NoteFlag> {
        None
    }

    /// Returns true if the command reads content from standard input.
    fn reads_input(&self) -> bool {
        false
    }

    /// Returns the exit code for an error.
    fn error_code(&self) -> u8 {
        EXIT_FAILURE
    }
}

impl<S: Subcommand + ApiCommand> ApiCommand for Nested<S> {
    type Output = S::Output;

    async fn perform(self, ctx: &CommandContext) -> Result<S::Output> {
        self.command.perform(ctx).await
    }

    fn note(&self) -> Option<&NoteFlag> {
        self.command.note()
    }

    fn reads_input(&self) -> bool {
        self.command.reads_input()
    }

    fn error_code(&self) -> u8 {
        self.command.error_code()
    }
}

/// The values of `--namespace`, `--group` and `--reveal`, for the commands that have these flags.
#[derive(Default)]
pub(in crate::cli) struct CommandScope {
    pub(in crate::cli) namespace: SelectedNamespace,
    pub(in crate::cli) group: Option<String>,
    pub(in crate::cli) is_revealed: bool,
}

/// Runs a command, prints its result and returns its exit code.
pub(in crate::cli) fn run(command: impl ApiCommand, flags: &ClientFlags<'_>) -> ExitCode {
    run_in(CommandScope::default(), command, flags)
}

/// Like [`run`], for a command that has some of the flags of a [`CommandScope`].
pub(in crate::cli) fn run_in(
    scope: CommandScope,
    command: impl ApiCommand,
    flags: &ClientFlags<'_>,
) -> ExitCode {
    let error_code = command.error_code();
    let result = async {
        let ctx = open(scope, &command, flags)?;
        namespace_check::scope(&ctx, command.perform(&ctx)).await
    };
    run_command_with_code(result, error_code)
}

fn open(
    scope: CommandScope,
    command: &impl ApiCommand,
    flags: &ClientFlags<'_>,
) -> Result<CommandContext> {
    // Standard input cannot supply both the password and the content: the first line of the content
    // would be taken as the password.
    if flags.connection.username.is_some()
        && command.reads_input()
        && !std::io::stdin().is_terminal()
    {
        bail!(
            "cannot read both the password for --username and the content from standard input: \
             pass the content with --file"
        );
    }
    Ok(CommandContext {
        namespace: scope.namespace.id,
        is_namespace_inherited: scope.namespace.is_inherited,
        group_flag: scope.group,
        is_revealed: scope.is_revealed,
        note: command.note().and_then(NoteFlag::text),
        emergency: command.note().and_then(|note| note.emergency.clone()),
        ..CommandContext::open(flags)?
    })
}
