//! Duplicate log entries caused by leadership transfers under write load.

use crate::harness::{Cluster, Options, READY, Writers, cluster, cluster_status, wait_until};

/// Number of leadership transfers.
const CHANGES: u64 = 5;
/// Number of concurrent writes.
const WRITERS: usize = 96;
/// Environment variable with the path of an earlier release's binary, measured for comparison.
const OLD_BINARY: &str = "QUORATE_OLD_BIN";

/// Transfers leadership under load, and returns the number of log entries beyond one per write.
async fn surplus(binary: Option<&str>) -> u64 {
    let mut all = Cluster::prepare(3, &Options::default()).await;
    for at in 0..3 {
        if let Some(binary) = binary {
            all.node(at).set_binary(binary);
        }
    }
    all.start_all();
    all.ready().await;
    // Wait for the entries that a new cluster writes on its own.
    wait_until("the feature level", READY, async || {
        (cluster_status(all.client(0)).await["featureLevel"].as_u64() > Some(1)).then_some(())
    })
    .await;
    let before = all.agree().await.revision;
    let writers = Writers::start(&all.clients(), WRITERS);
    for _ in 0..CHANGES {
        writers.progress(300, READY).await;
        let leader = all.leader().await;
        cluster(all.client(leader), &["transfer-leader"]).await.done();
    }
    writers.progress(300, READY).await;
    let history = writers.stop().await;
    let entries = all.agree().await.revision - before;
    let writes = history.acknowledged + history.unknown;
    println!("{entries} entries for {writes} writes and {CHANGES} changes of leader");
    entries - writes
}

#[tokio::test]
async fn a_write_that_is_open_while_the_leader_changes_stands_in_the_log_once() {
    if let Ok(old) = std::env::var(OLD_BINARY) {
        println!("the earlier release: {} entries too many", surplus(Some(&old)).await);
    }
    // Each transfer adds two entries: the new leader's first entry and the audit record.
    // Occasionally there is an additional, unrequested leader change.
    let ours = surplus(None).await;
    assert!(ours <= 3 * CHANGES, "{ours} entries too many");
}
