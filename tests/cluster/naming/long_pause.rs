//! The instances of a gRPC client that disconnects during a pause longer than their grace period.

use std::time::Duration;

use super::service_discovery::NamingClient;
use crate::harness::{Cluster, READY_TIMEOUT, assert_holds, signal, wait_until, wait_until_eq};

const GRACE: Duration = Duration::from_secs(45);

async fn is_listed(cluster: &Cluster, node: usize) -> bool {
    let path = "/nacos/v1/ns/instance/list?serviceName=s";
    let list =
        async || cluster.client(node).get_path(path).await.ok().filter(|it| it.status == 200);
    wait_until("the instance list", READY_TIMEOUT, list).await.text().contains(r#""port":80"#)
}

/// Pauses the first `paused` nodes while a client of the first node disconnects.
async fn disconnect_during_pause(count: usize, paused: usize) -> Cluster {
    let cluster = Cluster::start(count).await;
    let mut client = NamingClient::connect(&cluster, 0).await;
    client.register("s", 80).await;
    wait_until_eq(true, || is_listed(&cluster, count - 1)).await;
    signal("STOP", &cluster.nodes()[..paused]);
    // The length of the pause is the subject of these tests.
    tokio::time::sleep(GRACE).await;
    drop(client);
    tokio::time::sleep(Duration::from_secs(5)).await;
    signal("CONT", &cluster.nodes()[..paused]);
    cluster.wait_ready().await;
    cluster
}

#[tokio::test]
#[ignore = "long-faults: pauses nodes for 50 s"]
async fn grace_period_starts_after_pause_of_majority() {
    for (count, paused) in [(1, 1), (3, 2), (3, 3)] {
        let cluster = disconnect_during_pause(count, paused).await;
        assert_holds("the instance", GRACE / 3, || is_listed(&cluster, 0)).await;
        let removed = async || (!is_listed(&cluster, 0).await).then_some(());
        wait_until("the removal", GRACE + READY_TIMEOUT, removed).await;
    }
}

#[tokio::test]
#[ignore = "long-faults: pauses a node for 50 s"]
async fn grace_period_does_not_restart_after_pause_of_minority() {
    let cluster = disconnect_during_pause(3, 1).await;
    wait_until_eq(false, || is_listed(&cluster, 0)).await;
}
