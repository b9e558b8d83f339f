//! Readiness and shutdown notifications for systemd or any other `sd_notify` supervisor.

use std::time::Duration;

use sd_notify::{NotifyState, notify};
use tokio::time::sleep;

use crate::api::state::App;

/// Interval between readiness checks. Readiness is polled because it depends on several conditions
/// and has no event of its own.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until the node is ready, and reports that. Sends nothing if `NOTIFY_SOCKET` is unset.
pub(crate) async fn notify_when_ready(app: App) {
    send(&[NotifyState::Status("waiting for the cluster")]);
    while !app.is_ready() {
        sleep(POLL_INTERVAL).await;
    }
    send(&[NotifyState::Ready, NotifyState::Status("serving")]);
}

/// Reports that the process is about to exit.
pub(crate) fn notify_stopping() {
    send(&[NotifyState::Stopping]);
}

/// Reports that the process is about to re-execute under the same PID. Only a status text is sent,
/// because `STOPPING=1` would start systemd's stop timer, which a later `READY=1` does not cancel.
pub(crate) fn notify_restart() {
    send(&[NotifyState::Status("restarting to join a cluster")]);
}

fn send(states: &[NotifyState<'_>]) {
    if let Err(error) = notify(states) {
        tracing::warn!(%error, "cannot send a notification to NOTIFY_SOCKET");
    }
}
