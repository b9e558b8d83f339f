//! Duplicate log entries caused by leadership transfers under write load.

use crate::harness::{
    Cluster, Options, READY_TIMEOUT, Writers, cluster_command, cluster_status, wait_until,
};

/// Number of leadership transfers.
const TRANSFERS: u64 = 5;
/// Number of concurrent writes.
const WRITERS: usize = 96;
/// Environment variable with the path of an earlier release's binary, measured for comparison.
const OLD_BINARY: &str = "QUORATE_OLD_BIN";

/// Transfers leadership under load, and returns the number of log entries beyond one per write.
async fn extra_entries(binary: Option<&str>) -> u64 {
    let mut cluster = Cluster::prepare(3, &Options::default()).await;
    for at in 0..3 {
        if let Some(binary) = binary {
            cluster.node(at).set_binary(binary);
        }
    }
    cluster.start_all();
    cluster.wait_ready().await;
    // Wait for the entries that a new cluster writes on its own.
    wait_until("the feature level", READY_TIMEOUT, async || {
        (cluster_status(cluster.client(0)).await["featureLevel"].as_u64() > Some(1)).then_some(())
    })
    .await;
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
    if let Ok(old) = std::env::var(OLD_BINARY) {
        println!("the earlier release: {} entries too many", extra_entries(Some(&old)).await);
    }
    // Each transfer adds two entries: the new leader's first entry and the audit record.
    // Occasionally there is an additional, unrequested leader change.
    let extra = extra_entries(None).await;
    assert!(extra <= 3 * TRANSFERS, "{extra} entries too many");
}
