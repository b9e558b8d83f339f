//! The Quorate server and CLI. [`run`] is the only supported entry point.
//!
//! Each module imports only from those listed after it. `tests/tidy/layers.rs` checks this.
//!
//! - `cli`: the commands, each with its arguments and its execution.
//! - `migration`: copying and syncing data from Nacos.
//! - `client`: the API client of the commands and the migration.
//! - `terminal`: output, prompts and input files.
//! - `daemon`: startup and shutdown of `quorate serve`.
//! - `api`: the HTTP, gRPC and DNS servers.
//! - `domain`: protocol-independent operations and their background tasks.
//! - `settings`: the node's flags, environment variables and settings file.
//! - `auth`: authentication and authorization.
//! - `audit`: the hash-chained audit log.
//! - `platform`: TLS, outbound HTTP, the clock and resource limits.
//! - `telemetry`: logging and metrics.
//! - `codec`: parsers and formatters.

// A handler's future contains openraft's, and their nesting exceeds the default limit.
#![recursion_limit = "256"]
#![expect(missing_docs, reason = "the items of `testing` are not a public API")]

mod api;
mod audit;
mod auth;
mod cli;
mod client;
mod codec;
mod daemon;
mod domain;
mod migration;
mod platform;
mod settings;
mod telemetry;
mod terminal;
#[doc(hidden)]
pub mod testing;

use std::io::{self, Write};
use std::process::ExitCode;

use crate::cli::Invocation;
use crate::settings::Settings;

/// Parses the command line, then runs a node or a CLI command.
pub fn run() -> ExitCode {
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
            Ok(settings) => exit_with(daemon::serve(settings)),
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
