//! The signals that stop a node.

use tokio::signal::unix::{SignalKind, signal};

/// The SIGTERM, SIGINT and SIGHUP handlers.
pub(super) struct ShutdownSignals {
    term: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    /// A closed terminal and log rotation send SIGHUP, which by default ends the process.
    hangup: tokio::signal::unix::Signal,
}

impl ShutdownSignals {
    pub(super) fn install() -> anyhow::Result<Self> {
        Ok(Self {
            term: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    pub(super) async fn recv(&mut self) {
        loop {
            tokio::select! {
                _ = self.term.recv() => return tracing::info!("received SIGTERM; shutting down"),
                _ = self.interrupt.recv() => return tracing::info!("received SIGINT; shutting down"),
                _ = self.hangup.recv() => tracing::info!("received SIGHUP; ignoring it"),
            }
        }
    }
}
