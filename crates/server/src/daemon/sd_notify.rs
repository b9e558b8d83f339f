//! Readiness and shutdown notifications for systemd or any other `sd_notify` supervisor.

use std::time::Duration;

use sd_notify::{NotifyState, notify};
use tokio::time::{sleep, timeout};

use crate::api::state::App;
use crate::platform::blocking;

/// Interval between readiness checks. Readiness is polled because it depends on several conditions
/// and has no event of its own.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for the last notification.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// Waits until the node is ready, and reports that. Sends nothing if `NOTIFY_SOCKET` is unset.
pub(crate) async fn notify_when_ready(app: App) {
    send(&[NotifyState::Status("waiting for the cluster")]).await;
    while !app.is_ready() {
        sleep(POLL_INTERVAL).await;
    }
    send(&[NotifyState::Ready, NotifyState::Status("serving")]).await;
}

/// Reports that the process is about to exit, or to re-execute under the same PID. A restart sends
/// only a status text, because `STOPPING=1` would start systemd's stop timer, which a later
/// `READY=1` does not cancel.
pub(crate) async fn notify_exit(is_restart: bool) {
    let restarting = &[NotifyState::Status("restarting to join a cluster")];
    let states = if is_restart { restarting } else { &[NotifyState::Stopping] };
    drop(timeout(EXIT_TIMEOUT, send(states)).await);
}

/// Sends a notification, which blocks while the socket's queue is full.
async fn send(states: &'static [NotifyState<'static>]) {
    if let Err(error) = blocking::run(|| notify(states)).await {
        tracing::warn!(%error, "cannot send a notification to NOTIFY_SOCKET");
    }
}
