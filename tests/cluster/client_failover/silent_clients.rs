//! The instances of HTTP clients whose heartbeats a fault of Quorate may be blocking.

use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::application::LIST;
use super::peer_links::{Cut, PeerLinks, roles};
use crate::harness::{
    Client, Cluster, Options, READY_TIMEOUT, assert_holds, wait_until, wait_until_eq,
};
use crate::storage::disk_faults::with_shim;

/// The gap between two heartbeats of a Java 1.x client if the second one hangs.
const BLOCKED_GAP: Duration = Duration::from_secs(55);

/// Returns the health of each instance that a node lists, in the order of their ports.
async fn health(client: &Client) -> Option<Vec<bool>> {
    let response = client.get_path(LIST).await.ok()?;
    let list: Value = serde_json::from_slice(&response.body).ok()?;
    Some(list["hosts"].as_array()?.iter().map(|host| host["healthy"] == true).collect())
}

/// Registers one instance on each of `nodes`. None of them sends a heartbeat.
async fn register(cluster: &Cluster, nodes: &[usize]) {
    for node in nodes {
        let path = format!("/nacos/v1/ns/instance?serviceName=app&ip=127.0.0.1&port=8{node}");
        assert_eq!(cluster.client(*node).call("POST", &path).await.unwrap().text(), "ok");
    }
    for client in cluster.clients() {
        wait_until_eq(Some(vec![true; nodes.len()]), || health(&client)).await;
    }
}

async fn assert_healthy(client: &Client, count: usize, time: Duration) {
    let is_healthy = async || health(client).await == Some(vec![true; count]);
    assert_holds("healthy instances", time, is_healthy).await;
}

async fn wait_for_removal(client: &Client, timeout: Duration) {
    wait_until("the removal", timeout, async || health(client).await.filter(Vec::is_empty)).await;
}

#[tokio::test]
#[ignore = "long-faults: pauses a node for longer than a heartbeat can hang"]
async fn paused_node_extends_heartbeat_timeouts_by_read_timeout_of_sdk() {
    let mut cluster = Cluster::start(3).await;
    let [leader, paused, _] = roles(&cluster).await;
    register(&cluster, &[leader, paused]).await;
    cluster.node(paused).signal("STOP");
    assert_healthy(cluster.client(leader), 2, BLOCKED_GAP).await;
    wait_for_removal(cluster.client(leader), Duration::from_secs(25) + READY_TIMEOUT).await;
}

/// The proxy of the node that is cut off accepts connections to its peer port, and never answers.
#[tokio::test]
#[ignore = "faults: waits for a heartbeat timeout"]
async fn stopped_and_cut_off_nodes_extend_no_heartbeat_timeout() {
    let (mut cluster, links) = PeerLinks::start(5, &Options::default()).await;
    register(&cluster, &[0]).await;
    let registered = Instant::now();
    cluster.node(3).kill();
    let from_process = Some(cluster.nodes()[4].id());
    links.set(Cut { to_node: Some(4), from_process, only_to: None });
    let is_marked = async || health(cluster.client(0)).await.filter(|it| *it != [true]);
    wait_until("the timeout", BLOCKED_GAP - registered.elapsed(), is_marked).await;
}

/// Behind a Service, no heartbeat reaches the last node.
#[tokio::test]
#[ignore = "long-faults: outlasts an outage and the grace period after it"]
async fn crashed_majority_keeps_heartbeat_instances_healthy() {
    let mut cluster = Cluster::start(3).await;
    register(&cluster, &[0, 1]).await;
    (1..3).for_each(|at| cluster.node(at).kill());
    assert_healthy(cluster.client(0), 2, BLOCKED_GAP).await;
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_removal(cluster.client(0), Duration::from_secs(45) + READY_TIMEOUT).await;
}

#[tokio::test]
#[ignore = "long-faults: injects fsync faults for longer than the heartbeat timeouts"]
async fn stalled_majority_keeps_heartbeat_instances_healthy() {
    let dir = tempfile::tempdir().unwrap();
    let (controls, cluster) = with_shim(dir.path(), &Options::default()).await;
    let [leader, one, other] = roles(&cluster).await;
    let set_disks = |state| [leader, one].map(|at| std::fs::write(&controls[at], state).unwrap());
    set_disks("HANG");
    wait_until("all nodes to fail readiness", READY_TIMEOUT, async || {
        drop(cluster.client(other).try_publish(&crate::harness::Key::new("filler"), "x").await);
        for client in cluster.clients() {
            (!client.is_ready().await).then_some(())?;
        }
        Some(())
    })
    .await;
    register(&cluster, &[leader, other]).await;
    assert_healthy(cluster.client(other), 2, BLOCKED_GAP).await;
    set_disks("0");
    cluster.wait_ready().await;
    wait_for_removal(cluster.client(other), Duration::from_secs(45) + READY_TIMEOUT).await;
}
