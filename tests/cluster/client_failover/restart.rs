//! A restarted node serves nothing until it has caught up, or has found that it cannot.

use std::time::Duration;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;

use super::application::{Application, LIST, key, listed, publish};
use super::peer_links::{Cut, PeerLinks, roles};
use crate::harness::{
    Cluster, GrpcClient, Key, ListenEntry, Node, Options, READY_TIMEOUT, ReadConsistency,
    assert_holds, wait_until,
};
use crate::naming::dns::{dns_address, encode_query, query_udp};

/// Longer than a node without a leader waits before it serves its last state.
const PAST_FALLBACK: Duration = Duration::from_secs(13);

fn with_dns() -> Options {
    Options::default().with("--dns-listen", "127.0.0.1:0")
}

async fn resolve(node: &Node) -> ResponseCode {
    let query = encode_query("app.DEFAULT_GROUP.public.quorate.", RecordType::A, None);
    query_udp(dns_address(node).await, &query).await.1.metadata.response_code
}

async fn assert_serves_nothing(node: &Node) {
    node.wait_responding().await;
    let (client, key) = (node.client(), key());
    assert_holds("no gRPC service", PAST_FALLBACK, async || {
        let (read, list, poll) = tokio::join!(
            client.get(&key, ReadConsistency::Local),
            client.get_path(LIST),
            client.poll(&[ListenEntry::new(&key, "new")], READY_TIMEOUT),
        );
        assert_eq!([read, list, poll].map(|it| it.unwrap().status), [503; 3]);
        assert_eq!(resolve(node).await, ResponseCode::ServFail);
        GrpcClient::set_up(node.grpc()).await.is_err()
    })
    .await;
}

/// Returns the body of the first config read that does not fail with 503.
async fn first_read(node: &Node) -> String {
    let read = wait_until("a read", READY_TIMEOUT, async || {
        node.client().get(&key(), ReadConsistency::Local).await.ok().filter(|it| it.status != 503)
    });
    read.await.text().to_owned()
}

#[tokio::test]
#[ignore = "faults: restarts nodes with connected clients"]
async fn restarted_node_serves_nothing_until_it_has_caught_up() {
    let (mut cluster, links) = PeerLinks::start(3, &with_dns()).await;
    let [leader, node, _] = roles(&cluster).await;
    publish(cluster.client(node), "old").await;
    cluster.node(node).stop().await;
    publish(cluster.client(leader), "new").await;
    links.set(Cut { to_node: Some(node), ..Cut::default() });
    cluster.node(node).start();
    assert_serves_nothing(&cluster.nodes()[node]).await;
    links.set(Cut::default());
    assert_eq!(first_read(&cluster.nodes()[node]).await, "new");
}

#[tokio::test]
#[ignore = "faults: restarts nodes with connected clients"]
async fn wiped_node_serves_nothing_when_restarted_during_first_catch_up() {
    let (mut cluster, links) = PeerLinks::start(3, &with_dns()).await;
    let [leader, node, _] = roles(&cluster).await;
    cluster.node(node).kill();
    cluster.node(node).wipe();
    for number in 0..40 {
        let key = Key::new(format!("filler-{number}"));
        wait_until("an acknowledged write", READY_TIMEOUT, async || {
            let outcome = cluster.client(leader).publish(&key, &"x".repeat(200 << 10)).await;
            outcome.is_acknowledged().then_some(())
        })
        .await;
    }
    publish(cluster.client(leader), "new").await;
    links.limit_bytes(node, 6 << 20);
    cluster.node(node).start();
    wait_until("a part of the log", READY_TIMEOUT, async || {
        cluster.client(node).state().await.ok().filter(|state| state.revision > 1)
    })
    .await;
    cluster.node(node).stop().await;
    cluster.kill_all();
    cluster.node(node).start();
    assert_serves_nothing(&cluster.nodes()[node]).await;
    links.limit_bytes(node, i64::MAX);
    cluster.start_all();
    assert_eq!(first_read(&cluster.nodes()[node]).await, "new");
}

#[tokio::test]
#[ignore = "faults: restarts nodes with connected clients"]
async fn node_restarted_without_quorum_serves_last_state_on_all_protocols() {
    let mut cluster = Cluster::start_with(3, &with_dns()).await;
    publish(cluster.client(0), "old").await;
    let app = Application::grpc(&cluster, &[0], 8001);
    app.wait_for_config("old").await;
    cluster.node(0).stop().await;
    drop(app);
    cluster.kill_all();
    cluster.node(0).start();
    let list = wait_until("a list", READY_TIMEOUT, async || {
        cluster.client(0).get_path(LIST).await.ok().filter(|it| it.status != 503)
    })
    .await;
    assert!(list.text().contains("\"port\":8001"), "{list:?}");
    let node = &cluster.nodes()[0];
    assert_eq!(node.client().read(&key()).await.as_deref(), Some("old"));
    assert_eq!(resolve(node).await, ResponseCode::NoError);
    let mut client = GrpcClient::set_up(node.grpc()).await.unwrap();
    assert_eq!(client.query(&key()).await.unwrap().as_deref(), Some("old"));
    Application::http(&cluster, &[0], 8002).wait_for_config("old").await;
}

#[tokio::test]
#[ignore = "faults: restarts nodes with connected clients"]
async fn returning_node_lists_instances_of_node_that_just_failed() {
    let mut cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let [leader, returning, failing] = roles(&cluster).await;
    cluster.node(returning).kill();
    let _app = Application::grpc(&cluster, &[failing], 1);
    let is_listed = async || listed(cluster.client(leader)).await.contains(&1).then_some(());
    wait_until("the instance", READY_TIMEOUT, is_listed).await;
    // The leader counts a paused node as reachable until its request times out.
    cluster.nodes()[failing].signal("STOP");
    cluster.node(returning).start();
    cluster.nodes()[returning].wait_ready().await;
    assert!(listed(cluster.client(returning)).await.contains(&1));
}

#[tokio::test]
#[ignore = "faults: restarts nodes with connected clients"]
async fn restarted_node_resolves_live_service_after_queries_during_its_start() {
    let mut cluster = Cluster::start_with(3, &with_dns().stable_leader()).await;
    let [leader, node, third] = roles(&cluster).await;
    let _app = Application::grpc(&cluster, &[leader], 1);
    let is_listed = async || listed(cluster.client(leader)).await.contains(&1).then_some(());
    wait_until("the instance", READY_TIMEOUT, is_listed).await;
    // The index is keyed by lowercase names, and only an exact name can bypass it.
    let query = encode_query("app.default_group.public.quorate.", RecordType::A, None);
    cluster.node(node).kill();
    let signal_peers = |cluster: &Cluster, signal| {
        for peer in [leader, third] {
            cluster.nodes()[peer].signal(signal);
        }
    };
    signal_peers(&cluster, "STOP");
    cluster.node(node).start();
    cluster.nodes()[node].wait_responding().await;
    let address = dns_address(&cluster.nodes()[node]).await;
    let resolve = async || query_udp(address, &query).await.1.metadata.response_code;
    assert_eq!(resolve().await, ResponseCode::ServFail);
    signal_peers(&cluster, "CONT");
    let answer = async || Some(resolve().await).filter(|code| *code != ResponseCode::ServFail);
    assert_eq!(wait_until("an answer", READY_TIMEOUT, answer).await, ResponseCode::NoError);
}
