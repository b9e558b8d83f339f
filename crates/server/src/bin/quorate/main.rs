//! The `quorate` binary: the commands, and the entry point of a node, which the library implements.
//!
//! Each module imports only from those listed after it, and from the library.
//!
//! - `cli`: the commands, each with its arguments and its execution.
//! - `migration`: copying and syncing data from Nacos.
//! - `client`: the API client of the commands and the migration.
//! - `terminal`: output, prompts and input files.

#![expect(clippy::print_stderr, reason = "commands report progress; only a node must not print")]

mod cli;
mod client;
mod migration;
mod terminal;

use std::io::{self, Write};
use std::process::ExitCode;

use quorate::daemon;
use quorate::settings::Settings;

use crate::cli::Invocation;

/// Pending long polls use less memory with jemalloc than with the system allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Parses the command line, then runs a node or a CLI command.
fn main() -> ExitCode {
    match cli::invocation() {
        Invocation::Health(check) => check.run(),
        Invocation::Session(task) => task.run(),
        Invocation::Cluster(command) => command.run(),
        Invocation::Doctor(command) => command.run(),
        Invocation::Kubernetes(command) => command.run(),
        Invocation::Access(task) => task.run(),
        Invocation::Data(task) => task.run(),
        Invocation::Integration(task) => task.run(),
        Invocation::Migrate(task) => task.run(),
        Invocation::Files(task) => task.run(),
        Invocation::Encryption(task) => task.run(),
        Invocation::InitSecrets(args) => exit_with(args.run()),
        Invocation::Complete(shell) => {
            // Ignore write errors, because a closed pipe, as with `| head`, is not a failure.
            drop(io::stdout().lock().write_all(&cli::completion(shell)));
            ExitCode::SUCCESS
        }
        Invocation::Serve(raw_settings) => match Settings::from_raw(raw_settings) {
            Ok(settings) => daemon::serve(settings).unwrap_or_else(|error| {
                exit_with_error(&format!("cannot start a thread: {error}"))
            }),
            Err(errors) => exit_with_error(&format!("invalid settings:\n{errors}")),
        },
    }
}

fn exit_with(result: anyhow::Result<()>) -> ExitCode {
    result.map_or_else(|error| exit_with_error(&format!("{error:#}")), |()| ExitCode::SUCCESS)
}

fn exit_with_error(text: &str) -> ExitCode {
    // Ignore a write error. The exit code reports the failure even if standard error is closed.
    drop(writeln!(io::stderr().lock(), "quorate: {text}"));
    ExitCode::FAILURE
}
