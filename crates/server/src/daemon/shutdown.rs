//! Stops a node. Every step has a deadline, so that none can keep the node from its final flush.

use std::sync::Arc;
use std::time::Duration;

use quorate_raft::node::supervisor::Supervisor;
use tokio::time::{Instant, timeout_at};

use crate::api::state::App;
use crate::domain::clients::usage::maintenance::UsageFile;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::daemon::startup";
/// Time after which open requests no longer delay the final flush.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(6);
/// Time after which the process exits anyway.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(9);
/// Timeout for saving files that the node can do without.
const SIDE_FILE_TIMEOUT: Duration = Duration::from_secs(3);

/// Transfers leadership while the node still serves, then stops the listeners, then the Raft node.
pub(super) async fn stop(
    app: &App,
    usage: Arc<UsageFile>,
    tasks: &Supervisor,
    transfer_leadership: bool,
) {
    let node = &app.node;
    let started = Instant::now();
    let drained = started + DRAIN_TIMEOUT;
    let ended = started + SHUTDOWN_TIMEOUT;
    if transfer_leadership {
        step("leadership transfer", drained, node.transfer_leadership()).await;
    }
    // Stop naming first. Otherwise, closing the client connections would deregister their
    // instances.
    let saved = drained.min(Instant::now() + SIDE_FILE_TIMEOUT);
    tokio::join!(
        step("instance cache", saved, app.naming.stop()),
        step("service timeline", saved, app.timeline.flush(&[]))
    );
    node.polls().close();
    tasks.stop();
    step("open requests", drained, tasks.wait()).await;
    let saved = Instant::now() + SIDE_FILE_TIMEOUT;
    tokio::join!(
        step("audit log", saved, app.audit.flush()),
        step("usage records", saved, usage.close()),
        step("final flush", ended, node.stop())
    );
}

async fn step<T>(name: &str, deadline: Instant, work: impl Future<Output = T>) {
    if timeout_at(deadline, work).await.is_err() {
        tracing::warn!(target: LOG_TARGET, step = name, "shutdown step timed out; continuing");
    }
}
