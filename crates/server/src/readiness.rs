//! Tells systemd, or who else has started this process and asks for it, when the node serves and when it stops.

use std::time::Duration;

use sd_notify::{NotifyState, notify};
use tokio::time::sleep;

use crate::app::App;

/// Between two looks: readiness has several causes, and no event of its own.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Ends when it was told that the node is ready. Without somebody who asks nothing is sent.
pub(crate) async fn tell(app: App) {
    say(&[NotifyState::Status("waiting for the cluster")]);
    while !app.is_ready() {
        sleep(LOOK_EVERY).await;
    }
    say(&[NotifyState::Ready, NotifyState::Status("serving")]);
}

/// Reports that the process is about to exit.
pub(crate) fn tell_of_end() {
    say(&[NotifyState::Stopping]);
}

/// Reports that the process is about to re-execute under the same PID. `STOPPING=1` would start systemd's stop
/// timer, which a later `READY=1` does not cancel.
pub(crate) fn notify_restart() {
    say(&[NotifyState::Status("restarting to join a cluster")]);
}

fn say(states: &[NotifyState<'_>]) {
    if let Err(error) = notify(states) {
        tracing::warn!(%error, "cannot send a notification to NOTIFY_SOCKET");
    }
}
