//! Clients leave a node that receives no updates, unless they have no other node.

use std::time::Duration;

use super::application::{Application, LIST, keeping_instances, key, listed, publish};
use super::peer_links::{Cut, PeerLinks, roles};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::config::long_poll::hold_polls;
use crate::harness::{
    Cluster, Key, ListenEntry, Options, READY_TIMEOUT, assert_holds, wait_until, wait_until_eq,
};
use crate::storage::disk_faults::{SmallDisk, with_shim};

/// Connects applications to node `stale`, runs `fault`, and checks that they move and stay listed.
async fn assert_clients_leave(
    cluster: &Cluster,
    stale: usize,
    fault: impl Future,
) -> [Application; 3] {
    let healthy = (stale + 1) % 3;
    publish(cluster.client(healthy), "old").await;
    // A client that picks its server at random can pick the same one several times.
    let unlucky = [stale, stale, stale, healthy];
    let apps = [
        Application::grpc(cluster, &[stale, healthy], 1),
        Application::grpc(cluster, &unlucky, 2),
        Application::http(cluster, &unlucky, 3),
    ];
    for app in &apps {
        app.wait_for_config("old").await;
    }
    keeping_instances(cluster, apps.len(), async {
        fault.await;
        publish(cluster.client(healthy), "new").await;
        for app in &apps {
            app.wait_for_config("new").await;
            app.wait_for("the move", |it| it.node == Some(healthy)).await;
        }
    })
    .await;
    apps
}

fn isolate(cluster: &Cluster, node: usize) -> Cut {
    Cut { to_node: Some(node), from_process: Some(cluster.nodes()[node].id()), only_to: None }
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn old_and_new_clients_leave_isolated_leader() {
    let (cluster, links) = PeerLinks::start(3, &Options::default()).await;
    let [stale, healthy, _] = roles(&cluster).await;
    assert_clients_leave(&cluster, stale, async { links.set(isolate(&cluster, stale)) }).await;
    let nodes = [stale, healthy];
    for app in [Application::grpc(&cluster, &nodes, 4), Application::http(&cluster, &nodes, 5)] {
        app.wait_for_config("new").await;
    }
    assert_eq!(cluster.client(stale).read(&key()).await.as_deref(), Some("old"));
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn clients_leave_follower_that_peers_cannot_reach() {
    let (cluster, links) = PeerLinks::start(3, &Options::default()).await;
    let [_, stale, _] = roles(&cluster).await;
    let cut = Cut { to_node: Some(stale), ..Cut::default() };
    assert_clients_leave(&cluster, stale, async { links.set(cut) }).await;
    let path = format!("/nacos/v1/cs/configs?dataId={}&group={}", key().data_id, key().group);
    wait_until_eq(503, async || cluster.client(stale).get_path(&path).await.unwrap().status).await;
    links.set(Cut::default());
    cluster.wait_ready().await;
    Application::grpc(&cluster, &[stale], 4).wait_for_config("new").await;
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn clients_leave_leader_that_peers_cannot_reach() {
    let (cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let [stale, ..] = roles(&cluster).await;
    let cut = Cut { to_node: Some(stale), ..Cut::default() };
    assert_clients_leave(&cluster, stale, async { links.set(cut) }).await;
    assert!(!cluster.client(stale).is_ready().await);
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn clients_leave_follower_that_cannot_reach_peers() {
    let (cluster, links) = PeerLinks::start(3, &Options::default()).await;
    let [_, stale, _] = roles(&cluster).await;
    let cut = Cut { to_node: None, ..isolate(&cluster, stale) };
    assert_clients_leave(&cluster, stale, async { links.set(cut) }).await;
    assert!(!cluster.client(stale).is_ready().await);
}

#[tokio::test]
#[ignore = "long-faults: waits for the alarm about a broken link"]
async fn clients_leave_follower_that_cannot_forward_writes() {
    let (cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let [leader, stale, _] = roles(&cluster).await;
    let cut = Cut { to_node: None, only_to: Some(leader), ..isolate(&cluster, stale) };
    assert_clients_leave(&cluster, stale, async { links.set(cut) }).await;
    assert!(!cluster.client(stale).is_ready().await);
}

async fn write_filler(cluster: &Cluster, node: usize) {
    for number in 0..20 {
        let key = Key::new(format!("filler-{number}"));
        wait_until("an acknowledged write", READY_TIMEOUT, async || {
            let outcome = cluster.client(node).publish(&key, &"x".repeat(64 << 10)).await;
            outcome.is_acknowledged().then_some(())
        })
        .await;
    }
}

#[tokio::test]
#[ignore = "long-faults: needs root to mount a small file system"]
async fn clients_leave_node_with_full_disk() {
    let mut cluster = Cluster::prepare(3, &Options::small_log()).await;
    let disk = SmallDisk::mount(cluster.nodes()[0].data_dir());
    cluster.start_all();
    cluster.wait_ready().await;
    assert_clients_leave(&cluster, 0, async {
        disk.fill();
        // The node can free some space, and then keeps up for longer.
        wait_until("the node to be stale", READY_TIMEOUT, async || {
            write_filler(&cluster, 1).await;
            let path = "/nacos/v1/cs/configs?dataId=filler-0&group=G";
            (cluster.client(0).get_path(path).await.ok()?.status == 503).then_some(())
        })
        .await;
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn clients_leave_node_with_stalled_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (controls, cluster) = with_shim(dir.path(), &Options::small_log()).await;
    let [leader, stale, _] = roles(&cluster).await;
    assert_clients_leave(&cluster, stale, async {
        std::fs::write(&controls[stale], "HANG").unwrap();
        // The node keeps applying entries from memory for the first seconds of the stall.
        wait_until("the node to be stale", READY_TIMEOUT, async || {
            cluster.client(leader).try_publish(&Key::new("filler"), "x").await.ok()?;
            let path = "/nacos/v1/cs/configs?dataId=filler&group=G";
            (cluster.client(stale).get_path(path).await.ok()?.status == 503).then_some(())
        })
        .await;
    })
    .await;
    assert!(!cluster.client(stale).is_ready().await);
}

#[tokio::test]
#[ignore = "long-faults: outlasts the grace periods of instances twice"]
async fn moved_instances_stay_listed_during_and_after_long_partition() {
    let (cluster, links) = PeerLinks::start(3, &Options::default()).await;
    let [_, stale, _] = roles(&cluster).await;
    let fault = async { links.set(isolate(&cluster, stale)) };
    let apps = assert_clients_leave(&cluster, stale, fault).await;
    keeping_instances(&cluster, apps.len(), async {
        tokio::time::sleep(Duration::from_secs(80)).await;
        links.set(Cut::default());
        cluster.wait_ready().await;
        tokio::time::sleep(Duration::from_secs(40)).await;
    })
    .await;
    drop(apps);
    for client in cluster.clients() {
        let is_empty = async || listed(&client).await.is_empty().then_some(());
        wait_until("no instances", 3 * READY_TIMEOUT, is_empty).await;
    }
}

#[tokio::test]
#[ignore = "long-faults: outlasts the grace period of a moved client"]
async fn client_that_exited_during_partition_is_removed_after_grace_period() {
    let (cluster, links) = PeerLinks::start(3, &Options::default()).await;
    let [_, stale, _] = roles(&cluster).await;
    let app = Application::grpc(&cluster, &[stale], 1);
    app.wait_for("the registration", |it| it.node.is_some()).await;
    links.set(isolate(&cluster, stale));
    app.wait_for("the disconnect", |it| it.node.is_none()).await;
    drop(app);
    let is_kept = async || listed(cluster.client(stale)).await.contains(&1);
    assert_holds("the instance", Duration::from_secs(95), is_kept).await;
    links.set(Cut::default());
    cluster.wait_ready().await;
    for client in cluster.clients() {
        let is_empty = async || listed(&client).await.is_empty().then_some(());
        wait_until("no instances", Duration::from_secs(65) + READY_TIMEOUT, is_empty).await;
    }
}

#[tokio::test]
#[ignore = "long-faults: watches for reconnects, and waits for a heartbeat timeout"]
async fn clients_settle_on_last_running_node() {
    // The proxies still accept connections, so the node cannot tell that its peers have stopped.
    let (mut cluster, _links) = PeerLinks::start(3, &Options::default()).await;
    let client = cluster.client(0).clone();
    publish(&client, "old").await;
    let grpc = Application::grpc(&cluster, &[0, 1, 2], 1);
    let http = Application::http(&cluster, &[0, 1, 2], 2);
    grpc.wait_for_config("old").await;
    (1..3).for_each(|at| cluster.node(at).kill());
    let is_served =
        async || listed(&client).await.len() == 2 && client.read(&key()).await.is_some();
    assert_holds("reads", Duration::from_secs(50), is_served).await;
    let settled = grpc.observed();
    assert!(settled.node == Some(0) && settled.connects <= 5, "{settled:?}");
    assert_holds("stable clients", Duration::from_secs(20), async || {
        grpc.observed() == settled
            && http.observed().node == Some(0)
            && client.held_polls().await == 1
    })
    .await;
    drop(http);
    wait_until("the stopped instance to be unhealthy", READY_TIMEOUT, async || {
        client.get_path(LIST).await.unwrap().text().contains("\"healthy\":false").then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn clients_stay_when_node_knows_that_there_is_no_quorum() {
    let mut cluster = Cluster::start(2).await;
    publish(cluster.client(0), "old").await;
    let app = Application::grpc(&cluster, &[0], 1);
    app.wait_for_config("old").await;
    let polls = hold_polls(cluster.client(0), &[ListenEntry::new(&key(), "old")]).await;
    cluster.node(1).kill();
    assert_holds("undisturbed clients", Duration::from_secs(12), async || {
        app.observed().connects == 1 && !polls[0].is_finished()
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn stale_node_sends_clients_with_unknown_tokens_to_other_nodes() {
    let home = tempfile::tempdir().unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, "the cluster secret of this test, which is long enough").unwrap();
    let options = Options::default().with("--cluster-secret-file", secret.to_str().unwrap());
    let (cluster, links) = PeerLinks::start(3, &options).await;
    let [_, stale, _] = roles(&cluster).await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    let cluster = &auth.cluster;
    admin_ok(cluster, &["auth", "enforce", "--force"]).await;
    let statuses = async || {
        let client = cluster.client(stale);
        let poll = "/nacos/v1/cs/configs/listener?accessToken=unknown";
        let beat = "/nacos/v1/ns/instance/beat?serviceName=app&accessToken=unknown";
        let (poll, beat) = tokio::join!(client.call("POST", poll), client.call("PUT", beat));
        [poll, beat].map(|response| response.unwrap().status)
    };
    wait_until_eq([403; 2], statuses).await;
    links.set(isolate(cluster, stale));
    wait_until_eq([503; 2], statuses).await;
    links.set(Cut::default());
    wait_until_eq([403; 2], statuses).await;
}
