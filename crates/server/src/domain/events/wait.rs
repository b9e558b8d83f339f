//! Lets a consumer that has caught up wait for new events.

use std::time::Duration;

use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep};

/// Minimum time between two wake-ups of a consumer, so that their number does not grow with the
/// write rate.
const MIN_WAIT: Duration = Duration::from_millis(50);
/// Maximum wait, after which a consumer checks its other conditions.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Waits until this node has applied a revision after `revision`, for at most about a second.
pub(crate) async fn wait_for_write(node: &Node, revision: Revision) {
    sleep(MIN_WAIT).await;
    let next = Revision(revision.0.saturating_add(1));
    // The caller reads the feed again after a timeout too.
    node.wait_revision(next, Instant::now() + MAX_WAIT).await.unwrap_or_default();
}
