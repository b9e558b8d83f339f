//! A node that starts or leaves an isolation serves no instance list until it has its peers' instances.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use super::application::{key, publish};
use super::peer_links::{Cut, PeerLinks, ResponseLimits, roles};
use crate::harness::{
    Client, Cluster, GrpcClient, Options, READY_TIMEOUT, assert_holds, wait_until, within,
};
use crate::naming::service_discovery::{NamingClient, ports};

const SLOW: ResponseLimits = ResponseLimits { bytes_per_second: Some(100_000), max_bytes: None };
/// Less than one delta.
const FLAPPING: ResponseLimits = ResponseLimits { max_bytes: Some(50_000), ..SLOW };
const LIST: &str = "/nacos/v1/ns/instance/list?serviceName=large";
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(120);
const ALARM: &str = "instance transfer stalled";

/// Registers instances with 800 bytes of metadata each, as one record.
async fn register(cluster: &Cluster, node: usize, ports: Range<u16>) -> NamingClient {
    let metadata = json!({"padding": "x".repeat(800)});
    let instance = |port| json!({"ip": "127.0.0.1", "port": port, "metadata": metadata});
    let instances: Vec<_> = ports.map(instance).collect();
    let body = json!({"groupName": "DEFAULT_GROUP", "serviceName": "large",
        "type": "batchRegisterInstance", "instances": instances});
    let mut client = NamingClient::connect(cluster, node).await;
    let response = client.0.request("BatchInstanceRequest", &body).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    client
}

/// Registers 1,200 instances in records of 150, which take several deltas.
async fn register_records(cluster: &Cluster, node: usize) -> Vec<NamingClient> {
    let mut clients = Vec::new();
    for first in (1..=1200).step_by(150) {
        clients.push(register(cluster, node, first..first + 150).await);
    }
    clients
}

/// Answers the liveness checks of the clients, which would otherwise be disconnected.
fn keep_alive(clients: Vec<NamingClient>) -> tokio::task::JoinSet<()> {
    let answer = async |NamingClient(mut client): NamingClient| {
        while let Ok(Some(push)) = client.next().await {
            drop(client.acknowledge(&push).await);
        }
    };
    clients.into_iter().map(answer).collect()
}

/// Returns the number of listed instances, or `None` if the node rejects the read.
async fn count(client: &Client) -> Option<usize> {
    let response = client.get_path(LIST).await.ok().filter(|it| it.status != 503)?;
    let list: Value = serde_json::from_str(response.text()).unwrap();
    Some(list["hosts"].as_array().unwrap().len())
}

async fn first_count(client: &Client) -> usize {
    wait_until("an instance list", TRANSFER_TIMEOUT, async || count(client).await).await
}

async fn wait_for_count(client: &Client, expected: usize) {
    let has_all = async || (count(client).await == Some(expected)).then_some(());
    wait_until("all instances", TRANSFER_TIMEOUT, has_all).await;
}

async fn has_alarm(client: &Client) -> bool {
    let response = client.get_path("/nacos/v1/console/health/readiness").await.unwrap();
    response.header("quorate-problem").is_some_and(|it| it.starts_with(ALARM))
}

#[tokio::test]
#[ignore = "faults: transfers instances over a slow link"]
async fn restarted_node_serves_all_but_instance_reads_until_slow_transfer_ends() {
    let (mut cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let [leader, node, third] = roles(&cluster).await;
    cluster.node(node).stop().await;
    publish(cluster.client(leader), "new").await;
    // One record, whose transfer outlasts the peers' keepalive interval and timeout.
    let _provider = keep_alive(vec![register(&cluster, leader, 1..2801).await]);
    wait_for_count(cluster.client(third), 2800).await;
    [leader, third].into_iter().for_each(|peer| links.limit_responses(peer, SLOW));
    cluster.node(node).start();

    let client = cluster.client(node);
    let address = cluster.nodes()[node].grpc();
    let connect = async || GrpcClient::set_up(address).await.ok();
    let mut consumer = NamingClient(wait_until("a connection", READY_TIMEOUT, connect).await);
    assert_eq!(client.read(&key()).await.as_deref(), Some("new"));
    publish(client, "newer").await;
    consumer.register("other", 80).await;
    let heartbeat = "/nacos/v1/ns/instance/beat?serviceName=http&ip=127.0.0.1&port=1";
    let registration = heartbeat.replace("/beat", "");
    assert_eq!(client.call("POST", &registration).await.unwrap().status, 200);
    assert!(client.call("PUT", heartbeat).await.unwrap().text().contains("10200"));
    let requests = [
        ("GET", LIST),
        ("GET", "/nacos/v1/ns/service/list?pageNo=1&pageSize=9"),
        ("GET", "/nacos/v3/client/ns/instance/list?serviceName=large"),
        ("GET", "/quorate/v1/services"),
        ("GET", "/quorate/v1/services/instances?group=DEFAULT_GROUP&service=large"),
        ("DELETE", "/nacos/v1/ns/service?serviceName=large"),
        ("DELETE", "/nacos/v1/ns/instance?serviceName=large&ip=127.0.0.1&port=1"),
    ];
    let assert_rejected = async |(method, path)| {
        let response = client.call(method, path).await.unwrap();
        assert_eq!(response.status, 503, "{path}");
        assert!(response.text().contains("still receiving the instances"), "{response:?}");
    };
    futures_util::future::join_all(requests.map(assert_rejected)).await;
    let body = json!({"groupName": "DEFAULT_GROUP", "serviceName": "large", "subscribe": true});
    for kind in ["ServiceQueryRequest", "SubscribeServiceRequest"] {
        let response = consumer.0.request(kind, &body).await.unwrap();
        assert_eq!((&*response.kind, response.error_code()), ("ErrorResponse", 301));
    }
    assert!(!client.is_ready().await);
    assert_eq!(count(cluster.client(third)).await, Some(2800), "a running node must not wait");

    let push = consumer.0.next_push("NotifySubscriberRequest");
    let push = within("the first push", TRANSFER_TIMEOUT, push).await.unwrap();
    assert_eq!(ports(&push.body).len(), 2800);
    assert_eq!(first_count(client).await, 2800);
    cluster.nodes()[node].wait_ready().await;
    assert!(!cluster.nodes()[node].log().contains(ALARM));
}

#[tokio::test]
#[ignore = "faults: transfers instances over a slow link"]
async fn node_that_leaves_isolation_pushes_no_partial_list() {
    let options = Options::default().switch("--ready-without-leader");
    let (cluster, links) = PeerLinks::start(3, &options).await;
    let [leader, node, third] = roles(&cluster).await;
    let client = cluster.client(node);
    let mut consumer = NamingClient::connect(&cluster, node).await;
    consumer.subscribe("large").await;
    let from_process = Some(cluster.nodes()[node].id());
    links.set(Cut { to_node: Some(node), from_process, only_to: None });
    let serves = async || client.is_ready().await && count(client).await == Some(0);
    // The node counts as isolated 4 s after its handshakes have timed out.
    assert_holds("service during the isolation", Duration::from_secs(14), serves).await;

    let _providers = keep_alive(register_records(&cluster, leader).await);
    [leader, third].into_iter().for_each(|peer| links.limit_responses(peer, SLOW));
    links.set(Cut::default());
    let first_change = async {
        loop {
            let push = consumer.0.next_push("NotifySubscriberRequest").await.unwrap();
            if let count @ 1.. = ports(&push.body).len() {
                return count;
            }
        }
    };
    let reads = async {
        let is_rejected = async || count(client).await.is_none().then_some(());
        wait_until("a rejected read", READY_TIMEOUT, is_rejected).await;
        assert!(client.is_ready().await, "ready_without_leader must keep the node ready");
        first_count(client).await
    };
    let counts = tokio::join!(within("a push", TRANSFER_TIMEOUT, first_change), reads);
    assert_eq!(counts, (1200, 1200));
}

#[tokio::test]
#[ignore = "faults: transfers instances over a slow link"]
async fn flapping_peers_end_wait_with_alarm_unless_another_has_their_instances() {
    let (mut cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let [leader, node, third] = roles(&cluster).await;
    cluster.node(node).stop().await;
    let _providers = keep_alive(register_records(&cluster, third).await);
    wait_for_count(cluster.client(leader), 1200).await;
    // Both running nodes have all instances, and keep them without each other.
    [leader, third].into_iter().for_each(|peer| links.limit_responses(peer, FLAPPING));
    cluster.node(node).start();
    assert_eq!(first_count(cluster.client(node)).await, 0);
    let is_raised = async || has_alarm(cluster.client(node)).await.then_some(());
    wait_until("the alarm", READY_TIMEOUT, is_raised).await;

    cluster.node(node).stop().await;
    links.limit_responses(leader, SLOW);
    cluster.node(node).start();
    assert_eq!(first_count(cluster.client(node)).await, 1200);
    let is_cleared = async || (!has_alarm(cluster.client(node)).await).then_some(());
    wait_until("no alarm", READY_TIMEOUT, is_cleared).await;
}

#[tokio::test]
#[ignore = "faults: transfers instances over a slow link"]
async fn full_restart_with_dead_node_is_ready_while_both_nodes_exchange_caches() {
    let (mut cluster, links) = PeerLinks::start(3, &Options::default()).await;
    cluster.node(2).kill();
    let from_process = Some(cluster.nodes()[0].id());
    links.set(Cut { to_node: Some(0), from_process, only_to: None });
    let _providers =
        [register(&cluster, 0, 1..1201).await, register(&cluster, 1, 1201..2401).await];
    for node in [0, 1] {
        cluster.node(node).stop().await;
        links.limit_responses(node, SLOW);
    }
    links.set(Cut::default());
    [0, 1].into_iter().for_each(|node| cluster.node(node).start());
    cluster.wait_ready().await;
    publish(cluster.client(0), "new").await;
    assert_eq!(count(cluster.client(0)).await, None);
    let counts = tokio::join!(first_count(cluster.client(0)), first_count(cluster.client(1)));
    assert_eq!(counts, (2400, 2400));
    assert!(cluster.nodes().iter().all(|node| !node.log().contains(ALARM)));
}
