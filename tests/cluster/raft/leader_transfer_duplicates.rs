//! Duplicate log entries caused by leadership transfers under write load.

use crate::harness::{Cluster, READY_TIMEOUT, Writers, cluster_command};

/// Number of leadership transfers.
const TRANSFERS: u64 = 5;
/// Number of concurrent writes.
const WRITERS: usize = 96;

/// Transfers leadership under load, and returns the number of log entries beyond one per write.
async fn extra_entries() -> u64 {
    let cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    let before = cluster.wait_converged().await.revision;
    let writers = Writers::start(&cluster.clients(), WRITERS);
    for _ in 0..TRANSFERS {
        writers.progress(300, READY_TIMEOUT).await;
        let leader = cluster.leader().await;
        cluster_command(cluster.client(leader), &["transfer-leader"]).await.expect_success();
    }
    writers.progress(300, READY_TIMEOUT).await;
    let history = writers.stop().await;
    let entries = cluster.wait_converged().await.revision - before;
    let writes = history.acknowledged + history.unknown;
    println!("{entries} entries for {writes} writes and {TRANSFERS} changes of leader");
    entries - writes
}

#[tokio::test]
#[ignore = "faults: transfers leadership under heavy load"]
async fn in_flight_write_is_logged_once_across_leader_transfer() {
    // Each transfer adds two entries: the new leader's first entry and the audit record.
    // Occasionally there is an additional, unrequested leader change.
    let extra = extra_entries().await;
    assert!(extra <= 3 * TRANSFERS, "{extra} entries too many");
}
