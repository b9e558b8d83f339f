//! The binary `quorate`: flags → configuration → run.

mod access;
mod administer;
mod answers;
mod app;
mod archive;
mod ask;
mod audit;
mod budget;
mod cli;
mod client_log;
mod clock;
mod config;
mod data_dir;
mod dns;
mod failure;
mod founding;
mod grpc;
mod health;
mod http;
mod http_client;
mod listeners;
mod machine;
mod metrics;
mod naming;
mod operations;
mod parameters;
mod rate;
mod readiness;
mod run;
mod sockets;
mod switches;
mod telemetry;
mod text;
mod tls;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use crate::cli::Invocation;
use crate::config::Config;
use crate::run::NodeEnd;

/// Held polls cost less with it than with the system's allocator (docs/decisions).
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    match cli::invocation() {
        Invocation::Health(question) => question.run(),
        Invocation::Cluster(administration) => administration.run(),
        Invocation::Access(task) => task.run(),
        Invocation::Data(task) => task.run(),
        Invocation::Migrate(task) => task.run(),
        Invocation::Files(task) => task.run(),
        Invocation::Complete(shell) => {
            // A reader that left has what it wanted.
            drop(io::stdout().lock().write_all(&cli::completion(shell)));
            ExitCode::SUCCESS
        }
        Invocation::Serve(settings) => match Config::from_settings(settings) {
            Ok(config) => serve(config),
            Err(mistakes) => complain(&format!("settings are wrong:\n{mistakes}")),
        },
    }
}

fn serve(config: Config) -> ExitCode {
    if let Err(error) = telemetry::install(&config) {
        return complain(&format!("{error:#}"));
    }
    let served = tokio::runtime::Builder::new_multi_thread()
        .thread_name("edge")
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| {
            let served = runtime.block_on(run::run(config));
            // Nothing that is left may keep the process: everything was waited for by name.
            runtime.shutdown_background();
            served
        });
    match served {
        Ok(NodeEnd::Told) => ExitCode::SUCCESS,
        Ok(NodeEnd::Anew) => complain(&format!("start it again by hand: {}", start_again())),
        Err(error) => {
            tracing::error!(error = format!("{error:#}"), "quorate ends");
            complain(&format!("{error:#}"))
        }
    }
}

/// This process becomes a fresh one, with the same id, arguments and environment. Returns only if it
/// does not.
fn start_again() -> io::Error {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_else(|| OsString::from("quorate"));
    let arguments: Vec<_> = arguments.collect();
    let become_it = |program: OsString| Command::new(program).arg0(&name).args(&arguments).exec();
    match std::env::current_exe() {
        Ok(program) if program.exists() => become_it(program.into()),
        // It was replaced on disk meanwhile: this one is still there.
        Ok(_) | Err(_) => become_it(OsString::from("/proc/self/exe")),
    }
}

fn complain(text: &str) -> ExitCode {
    // With stderr closed there is nobody to tell; the exit code still does.
    drop(writeln!(std::io::stderr().lock(), "quorate: {text}"));
    ExitCode::FAILURE
}
