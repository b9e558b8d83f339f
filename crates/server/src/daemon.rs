//! The process of `quorate serve`.
//!
//! - [`startup`]: builds the node and its servers. [`shutdown`] stops them.
//! - [`prepare_data_dir`], [`bind`]: prepare the data directory and the listening sockets.
//! - [`client_limits`]: derives the limits on connections and listeners.
//! - [`auth_bootstrap`]: applies the `auth` setting, and creates the first administrator.
//! - [`nacos_container`]: checks the variables and the volume of a Nacos container.
//! - [`background_tasks`]: starts the maintenance and notification tasks.
//! - [`peer_query_handler`]: responds to queries from other nodes.
//! - [`sd_notify`]: reports readiness to systemd.
//! - [`shutdown_signals`]: waits for SIGTERM and SIGINT, and ignores SIGHUP.
//!
//! # Threads
//!
//! The tokio workers run sockets, requests, openraft, apply and the dispatcher, whose queue is
//! bounded by the watched keys. Other work runs outside them:
//!
//! - The log writer does all writes and fsyncs of the log. Its queue is bounded in bytes.
//! - The preallocator (`quorate_raft::log::preallocate`) prepares the next log segment.
//! - The disk writer (`quorate_core::store::disk`) writes the history files, and merged changes to
//!   sled and the row files. Its queue is bounded in bytes, and blocks apply when it is full,
//!   except during a rebuild. Up to five threads run the fsyncs that it need not wait for at once.
//! - The snapshot builder writes one immutable view of the state at a time.
//! - The file deleter (`quorate_core::file_io::slow_delete`) deletes one large file at a time.
//! - The change recorder (`audit::changes::recorder`) writes applied config changes to the audit
//!   log. Its queue holds 8 MiB, and the history supplies what did not fit.
//! - Two threads write standard output and standard error (`telemetry::output_queue`). Each queue
//!   holds 8 MiB, and drops lines when it is full.
//! - The resolvers (`quorate_raft::resolver`) use up to 16 threads for peers, 16 for configured
//!   servers and 32 for instances.
//! - A few threads each (`platform::blocking`) access backups, audit files, the LDAP password file
//!   and the volume's free space, because these calls can hang.

mod auth_bootstrap;
mod background_tasks;
mod bind;
mod client_limits;
mod nacos_container;
mod peer_query_handler;
pub mod prepare_data_dir;
mod sd_notify;
mod shutdown;
mod shutdown_signals;
pub mod startup;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use self::startup::ExitReason;
use crate::settings::Settings;
use crate::settings::schema::default_value;
use crate::telemetry::logging::{self, ProcessOutput};

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate";

/// Runs a node in this process until it receives a shutdown signal. Prints the error if startup
/// fails or the node has a fatal error.
///
/// # Errors
/// The threads that write the output cannot be started.
pub fn serve(settings: Settings) -> io::Result<ExitCode> {
    let output = ProcessOutput::start()?;
    let result = run(settings, &output);
    output.finish(result.as_ref().err());
    Ok(if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run(settings: Settings, output: &ProcessOutput) -> anyhow::Result<()> {
    logging::install(output, &settings.log, default_value("log"), settings.log_format)?;
    let result = tokio::runtime::Builder::new_multi_thread()
        .thread_name("edge")
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| {
            let result = runtime.block_on(startup::run(settings));
            // `run` has awaited every task that matters, so leftover tasks must not delay the exit.
            runtime.shutdown_background();
            result
        });
    match result {
        Ok(ExitReason::Signal) => Ok(()),
        Ok(ExitReason::Restart) => {
            output.finish(None);
            anyhow::bail!("cannot restart the node: {}; start it manually", reexec())
        }
        Err(error) => {
            tracing::error!(
                target: LOG_TARGET, error = format!("{error:#}"), "exiting after a fatal error"
            );
            Err(error)
        }
    }
}

/// Re-executes the binary with the same process ID, arguments and environment. Returns only on failure.
fn reexec() -> io::Error {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_else(|| OsString::from("quorate"));
    match crate::platform::os::own_executable() {
        Ok(program) => Command::new(program).arg0(name).args(arguments).exec(),
        Err(error) => error,
    }
}
