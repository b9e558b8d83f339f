//! Enabling encryption and rotating its key under write load, with a crash at each stage.

use std::future::ready;
use std::os::unix::process::ExitStatusExt;

use serde_json::json;

use super::fixtures::{
    KeyFiles, MARKER, REWRITE_TIMEOUT, assert_history_is_readable, files_with_marker,
    publish_markers, rotate, status, wait_until_complete,
};
use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, Writers, cluster_command, wait_until, wait_until_eq,
};
use crate::storage::backup::backup;

const SIGABRT: i32 = 6;

/// One failpoint for each of three nodes. Only the first may come before the node's turn, so that
/// all three normally learn of the new key before the quorum is lost.
type CrashPoints = [&'static str; 3];

const STAGES: [CrashPoints; 4] = [
    ["log-roll-sealed", "rewrite-snapshot-verified", "store-rebuild-written"],
    ["log-roll-named", "snapshot-written", "log-purge-deleted"],
    ["log-roll-done", "snapshot-named", "rewrite-discarded"],
    ["rewrite-started", "log-purge-recorded", "store-rebuild-named"],
];

/// Activates `key`, crashes each node at its failpoint, and waits until all files use the key.
async fn rotate_with_crashes(cluster: &mut Cluster, key: &str, points: CrashPoints) {
    // Give the first point to the last node, because node 0 has to propose the new key.
    for (at, point) in points.into_iter().rev().enumerate() {
        cluster.node(at).stop().await;
        cluster.node(at).crash_at(Some(point));
        cluster.node(at).start();
        cluster.wait_ready().await;
    }
    // Node 0 can reach its failpoint before it responds. The status below proves the activation.
    let output = rotate(cluster, key).await;
    assert!(output.success || output.stderr.contains("the outcome is unknown"), "{output:?}");
    // Restart the nodes as they crash. A slow node needs a quorum to learn of the new key.
    let mut remaining = vec![0, 1, 2];
    while !remaining.is_empty() {
        let crashed = || ready(remaining.iter().position(|at| cluster.node(*at).has_exited()));
        let position = wait_until("a node to crash", REWRITE_TIMEOUT, crashed).await;
        let at = remaining.remove(position);
        let exit = cluster.node(at).wait_exit(REWRITE_TIMEOUT).await;
        assert_eq!(exit.signal(), Some(SIGABRT), "{exit}");
        cluster.node(at).crash_at(None);
        cluster.node(at).start();
    }
    cluster.wait_ready().await;
    let status = wait_until_complete(cluster, key).await;
    for node in status["nodes"].as_array().unwrap() {
        let files = json!([node["neededKeys"], node["plaintextFiles"], node["leftovers"]]);
        assert_eq!(files, json!([[key], 0, []]), "{status:#}");
    }
}

async fn enable_and_rotate(enabling: CrashPoints, rotating: CrashPoints) {
    // The segments are too large to fill, so that only the key change reaches the failpoints.
    let options = Options::default().with("--raft-segment-bytes", "4194304");
    let mut cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    publish_markers(cluster.client(0)).await;
    let keys = KeyFiles::assign(&mut cluster, &[1, 2]);
    backup(&cluster, 0, &keys.dir().join("backup")).await.expect_success();
    cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
    assert_eq!(status(cluster.client(0)).await.unwrap()["activeKey"], json!(null));
    for name in [".seg", ".snap", ".part", "store/history", "store/db"] {
        // The search must find the marker in every type of file while encryption is off.
        wait_until_eq(true, async || {
            files_with_marker(&cluster).iter().any(|it| it.ends_with(name))
        })
        .await;
    }

    let writers = Writers::start(&cluster.clients(), 2);
    rotate_with_crashes(&mut cluster, "k1", enabling).await;
    wait_until_eq(Vec::new(), async || files_with_marker(&cluster)).await;
    writers.progress(50, READY_TIMEOUT).await;
    rotate_with_crashes(&mut cluster, "k2", rotating).await;
    writers.progress(50, READY_TIMEOUT).await;
    let history = writers.stop().await;

    cluster.kill_all();
    (0..3).for_each(|at| keys.set(&mut cluster, at, &[2]));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for at in 0..3 {
        history.check(cluster.client(at)).await;
        assert_eq!(cluster.client(at).read(&Key::new("formal")).await.as_deref(), Some(MARKER));
        assert_history_is_readable(cluster.client(at)).await;
    }
    assert_eq!(files_with_marker(&cluster), [""; 0]);
}

#[tokio::test]
#[ignore = "faults: crashes nodes during a key rotation"]
async fn enabling_and_rotating_lose_no_write_when_nodes_crash() {
    enable_and_rotate(STAGES[0], STAGES[1]).await;
}

#[tokio::test]
#[ignore = "long-faults: crashes at the remaining stages of enabling and rotating"]
async fn enabling_and_rotating_lose_no_write_at_any_stage() {
    for stage in 1..STAGES.len() {
        enable_and_rotate(STAGES[stage], STAGES[(stage + 1) % STAGES.len()]).await;
    }
}
