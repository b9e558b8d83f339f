//! A node with a full default quota recovers within its memory limit. The kernel caps its mapped
//! memory, and the tests check its peak resident memory, also during overwrites. Set
//! `QUORATE_BINARY` to measure a release build.

use std::fs;
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt as _, stream};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::data_quota::{MIB, QUOTA, USED, gauge, memory_cap, publish};
use crate::harness::{Client, Cluster, Key, Node, Options, TestRng, wait_until};
use crate::raft::snapshot_catch_up::random_text;

const PHASE_TIMEOUT: Duration = Duration::from_mins(15);
/// Memory that must stay free for parsing and validating requests.
const HEADROOM: u64 = 256 * MIB;

/// Prints and checks the peak resident memory since the process started.
fn check_peak(node: &Node, phase: &str, limit: u64) {
    let status = fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap();
    let [peak, mapped] = ["VmHWM:", "VmData:"].map(|name| {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("a live node");
        line.trim_end_matches("kB").trim().parse::<u64>().unwrap() * 1024
    });
    println!("{phase}: peak {} MiB, mapped {} MiB", peak / MIB, mapped / MIB);
    assert!(peak <= limit);
}

/// Waits for a condition, and fails as soon as the node has exited.
async fn wait(node: &Node, description: &str, holds: impl AsyncFn(&Client) -> bool) {
    wait_until(description, PHASE_TIMEOUT, async || {
        assert!(node.resident_bytes() > 0);
        holds(node.client()).await.then_some(())
    })
    .await;
}

async fn wait_for_metric(node: &Node, name: &str, minimum: u64) {
    wait(node, name, async |it| it.metric(name).await.is_ok_and(|it| it >= minimum as f64)).await;
}

async fn wait_rebuilt(node: &Node, since: SystemTime) {
    let created = || node.data_dir().join("sled/store/db").metadata()?.created();
    wait(node, "a new store", async |_| created().is_ok_and(|time| time > since)).await;
}

/// Takes a snapshot, which can outlast the test client's timeout.
async fn take_snapshot(client: &Client) {
    let address = client.address();
    let request = format!(
        "POST /quorate/v1/cluster/snapshot HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
    );
    let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
    stream.write_all(request.as_bytes()).await.unwrap();
    timeout(PHASE_TIMEOUT, stream.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

/// Publishes new configs until the quota rejects them.
async fn fill(client: &Client, content_bytes: usize, batch: usize) {
    // Contents repeat only at a distance that the compression of snapshot blocks cannot use.
    let mut rng = TestRng::from_seed(1);
    let contents: Vec<_> = (0..8).map(|_| random_text(&mut rng, content_bytes)).collect();
    let mut failures = 0;
    for first in (0..2_000_000).step_by(batch) {
        let change = |at: usize| publish(&format!("k{at}"), &contents[at % contents.len()]);
        let body = json!({"changes": (first..first + batch).map(change).collect::<Vec<_>>()});
        match client.post_json("/quorate/v1/changes", &body.to_string()).await {
            Ok(response) if response.status == 200 => failures = 0,
            Ok(response) if response.status == 429 => return println!("{first} configs"),
            // A write can time out on a busy machine.
            _ if failures < 10 => failures += 1,
            other => panic!("{other:?}"),
        }
    }
    panic!("no write was rejected");
}

async fn recover_at_quota(limit: u64, content_bytes: usize, batch: usize) {
    let options = Options::default().stable_leader().long_write_deadline();
    let options =
        options.with("--raft-log-keep-bytes", "1MiB").with("--raft-segment-bytes", "8MiB");
    let mut cluster = Cluster::prepare(3, &options).await;
    (0..3).for_each(|at| cluster.node(at).set_wrapper(memory_cap(limit)));
    if let Ok(binary) = std::env::var("QUORATE_BINARY") {
        (0..3).for_each(|at| cluster.node(at).set_binary(&binary));
    }
    cluster.start_all();
    cluster.wait_ready().await;
    let (client, padding) = (cluster.client(0).clone(), "x".repeat(512 << 10));
    client.publish(&Key::new("padding"), &padding).await.acknowledged();
    fill(&client, content_bytes, batch).await;
    let used = gauge(&client, USED).await;
    assert!(used > gauge(&client, QUOTA).await / 100 * 98);
    for node in cluster.nodes() {
        wait_for_metric(node, USED, used).await;
        check_peak(node, "fill", limit - HEADROOM);
    }

    // Pause a follower instead of stopping it, so that its caches are full during the install.
    let at = cluster.followers().await[0];
    let (node, leader) = (&cluster.nodes()[at], &cluster.nodes()[cluster.leader().await]);
    let since = SystemTime::now();
    node.signal("STOP");
    let index = gauge(leader.client(), "quorate_raft_applied_index").await;
    for _ in 0..80 {
        leader.client().publish(&Key::new("padding"), &padding).await;
    }
    take_snapshot(leader.client()).await;
    wait_for_metric(leader, "quorate_raft_purged_index", index + 40).await;
    node.signal("CONT");
    wait_rebuilt(node, since).await;
    check_peak(node, "install", limit - HEADROOM);
    check_peak(leader, "leader", limit - HEADROOM);

    for phase in ["restart", "rebuild"] {
        let (node, since) = (cluster.node(at), SystemTime::now());
        node.kill();
        if phase == "rebuild" {
            fs::remove_dir_all(node.data_dir().join("sled")).unwrap();
        }
        node.start();
        wait(node, "readiness", async |client| client.is_ready().await).await;
        if phase == "rebuild" {
            wait_rebuilt(node, since).await;
        }
        check_peak(node, phase, limit - HEADROOM);
        assert!(gauge(node.client(), USED).await >= used);
    }
    cluster.wait_converged().await;
}

#[tokio::test]
#[ignore = "memory: fills the quota of three 2 GiB nodes"]
async fn node_recovers_at_quota_with_large_configs() {
    recover_at_quota(2048 * MIB, 512 << 10, 4).await;
}

#[tokio::test]
#[ignore = "memory: fills the quota of three 2 GiB nodes"]
async fn node_recovers_at_quota_with_tiny_configs() {
    recover_at_quota(2048 * MIB, 1, 1000).await;
}

#[tokio::test]
#[ignore = "memory: writes 120 MB at each of five value sizes"]
async fn overwriting_30_mb_takes_at_most_200_mib() {
    for size in [4_000, 6_000, 20_000, 100_000, 500_000] {
        let mut cluster = Cluster::prepare(1, &Options::default().long_write_deadline()).await;
        if let Ok(binary) = std::env::var("QUORATE_BINARY") {
            cluster.node(0).set_binary(&binary);
        }
        cluster.start_all();
        cluster.wait_ready().await;
        let (client, keys) = (cluster.client(0), 30_000_000 / size);
        // sled skips the parts of a value that did not change, so every byte differs.
        for letter in ["a", "b", "c", "d"] {
            let content = letter.repeat(size);
            let write = async |number: usize| {
                let key = Key::new(format!("k{}", number * 7919 % keys));
                client.publish(&key, &content).await.acknowledged();
            };
            stream::iter(0..keys).for_each_concurrent(4, write).await;
        }
        // A snapshot waits for the on-disk store.
        take_snapshot(client).await;
        check_peak(&cluster.nodes()[0], &format!("{size} bytes"), 200 * MIB);
    }
}
