//! Turns the result of a command into its output and exit code.

use std::io::{self, Write as _};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use futures_util::TryFutureExt as _;
use futures_util::future::LocalBoxFuture;

use super::output;

/// Exit code of a comparison that could not be made.
pub(crate) const EXIT_COMPARISON_ERROR: u8 = 2;

/// Exit code of any other failure.
pub(crate) const EXIT_FAILURE: u8 = 1;

/// Runs `command`, prints its output or error, and returns exit code 0 or 1.
pub(crate) fn run_command(
    command: impl Future<Output = Result<impl Into<CommandOutput>>>,
) -> ExitCode {
    run_command_with_code(command, EXIT_FAILURE)
}

/// Runs `command`, prints its output or error, and returns exit code `error_code` on an error.
pub(crate) fn run_command_with_code(
    command: impl Future<Output = Result<impl Into<CommandOutput>>>,
    error_code: u8,
) -> ExitCode {
    // Tokio's `block_on` is compiled once for each type of future, so give all commands one type.
    run_erased(Box::pin(command.map_ok(Into::into)), error_code)
}

fn run_erased(command: LocalBoxFuture<'_, Result<CommandOutput>>, error_code: u8) -> ExitCode {
    let result = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")
        .and_then(|runtime| runtime.block_on(command));
    let is_success = result.and_then(|CommandOutput { text, is_success }| {
        output::print_result(&text).map(|_| is_success)
    });
    match is_success {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            output::print_error(&format!("{error:#}"));
            ExitCode::from(error_code)
        }
    }
}

/// Prints an error of a command that has no other output, and returns exit code 1.
pub(crate) fn exit_with_error(text: &str) -> ExitCode {
    // Ignore a write error. The exit code reports the failure even if standard error is closed.
    drop(writeln!(io::stderr().lock(), "quorate: {text}"));
    ExitCode::FAILURE
}

/// The output of a command that ran to completion.
pub(crate) struct CommandOutput {
    pub(crate) text: String,
    /// False if the command found a problem or a difference, which makes the exit code 1.
    pub(crate) is_success: bool,
}

impl From<String> for CommandOutput {
    fn from(text: String) -> Self {
        Self { text, is_success: true }
    }
}
