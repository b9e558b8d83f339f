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

use std::process::ExitCode;

/// Pending long polls use less memory with jemalloc than with the system allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    cli::run()
}
