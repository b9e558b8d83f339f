//! Service discovery on three nodes. An instance registered on one node is visible on all, and a
//! server failure never empties a subscriber's list.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::http_instances::{hosts, instance_request};
use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{
    Cluster, GrpcClient, Options, READY_TIMEOUT, free_addresses, wait_until, within,
};

const NOTIFY: &str = "NotifySubscriberRequest";
/// Long enough for the instances of a failed node to expire.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which a test pauses a node. It is longer than a client waits for a response before it gives
/// up on that node.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(6);
pub(super) const NONE: [u64; 0] = [];

/// A gRPC naming client.
pub(crate) struct NamingClient(pub(crate) GrpcClient);

impl NamingClient {
    pub(crate) async fn connect(cluster: &Cluster, node: usize) -> Self {
        Self(GrpcClient::set_up(cluster.nodes()[node].grpc()).await.expect("a connection"))
    }

    pub(crate) async fn register(&mut self, service: &str, port: u16) {
        let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service,
            "type": "registerInstance", "instance": {"ip": "10.0.0.1", "port": port}});
        let response = self.0.request("InstanceRequest", &body).await.unwrap();
        assert!(response.is_success() && response.kind == "InstanceResponse", "{response:?}");
    }

    async fn deregister(&mut self, service: &str, port: u16) {
        let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service,
            "type": "deregisterInstance", "instance": {"ip": "10.0.0.1", "port": port}});
        assert!(self.0.request("InstanceRequest", &body).await.unwrap().is_success());
    }

    /// Subscribes, and returns the ports in the response. Asserts that the same list is also
    /// pushed, because a client that reconnects ignores the response.
    pub(crate) async fn subscribe(&mut self, service: &str) -> Vec<u64> {
        let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service,
            "subscribe": true, "clusters": ""});
        let response = self.0.request("SubscribeServiceRequest", &body).await.unwrap();
        assert_eq!(response.body["message"], "success", "{response:?}");
        let pushed = within("the first push", NOTIFY_TIMEOUT, self.0.next_push(NOTIFY))
            .await
            .expect("a push");
        assert_eq!(pushed.body["serviceInfo"]["hosts"], response.body["serviceInfo"]["hosts"]);
        ports(&response.body)
    }

    async fn ports(&mut self, service: &str) -> Result<Vec<u64>> {
        let body =
            json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service});
        Ok(ports(&self.0.request("ServiceQueryRequest", &body).await?.body))
    }

    /// Polls until the service has exactly these ports.
    pub(crate) async fn wait_for_ports(&mut self, service: &str, want: &[u64]) {
        let started = Instant::now();
        while self.ports(service).await.unwrap() != want {
            assert!(started.elapsed() < NOTIFY_TIMEOUT, "{service} never has {want:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Receives pushes until one has exactly these ports. No earlier push may be empty.
    pub(crate) async fn wait_for_push(&mut self, want: &[u64]) {
        let push = async {
            loop {
                let push = self.0.next_push(NOTIFY).await.expect("a push");
                let ports = ports(&push.body);
                if ports == want {
                    return;
                }
                assert!(!ports.is_empty(), "an empty list was pushed: {push:?}");
            }
        };
        within("the push of a list", EXPIRY_TIMEOUT, push).await;
    }
}

pub(crate) fn ports(body: &Value) -> Vec<u64> {
    let hosts = body["serviceInfo"]["hosts"].as_array().expect("hosts");
    hosts.iter().map(|host| host["port"].as_u64().expect("a port")).collect()
}

#[tokio::test]
async fn instance_is_visible_on_all_nodes_until_disconnect() {
    let cluster = Cluster::start(3).await;
    let mut subscribers = Vec::new();
    for node in 0..3 {
        let mut client = NamingClient::connect(&cluster, node).await;
        assert_eq!(client.subscribe("s").await, NONE);
        subscribers.push(client);
    }
    let mut first = NamingClient::connect(&cluster, 0).await;
    let mut second = NamingClient::connect(&cluster, 1).await;
    first.register("s", 80).await;
    assert_eq!(
        first.ports("s").await.unwrap(),
        [80],
        "the registering node must list it immediately"
    );
    for client in &mut subscribers {
        client.wait_for_push(&[80]).await;
    }
    let path = "/nacos/v1/ns/service/subscribers?serviceName=s";
    let shown = cluster.client(0).get_path(path).await.unwrap();
    assert!(
        shown.text().ends_with("\"count\":1}"),
        "three connections of one process count as one subscriber: {shown:?}"
    );
    second.register("s", 81).await;
    for client in &mut subscribers {
        client.wait_for_push(&[80, 81]).await;
    }
    // A second registration on the same connection replaces the first.
    second.register("s", 82).await;
    for client in &mut subscribers {
        client.wait_for_push(&[80, 82]).await;
    }
    drop(first);
    for client in &mut subscribers {
        client.wait_for_push(&[82]).await;
    }
    second.deregister("s", 82).await;
    for client in &mut subscribers {
        client.wait_for_push(&[]).await;
    }
}

#[tokio::test]
async fn instances_of_killed_node_stay_during_grace_period() {
    let mut cluster = Cluster::start(3).await;
    let mut lost = NamingClient::connect(&cluster, 0).await;
    let mut other = NamingClient::connect(&cluster, 1).await;
    let mut subscriber = NamingClient::connect(&cluster, 2).await;
    lost.register("s", 80).await;
    other.register("s", 81).await;
    other.register("alone", 81).await;
    subscriber.wait_for_ports("s", &[80, 81]).await;
    subscriber.subscribe("s").await;
    cluster.node(0).kill();
    // The client reconnects to another node and deregisters. The killed node's record must not
    // resurrect the instance.
    let mut back = NamingClient::connect(&cluster, 2).await;
    back.register("s", 80).await;
    assert_eq!(subscriber.ports("s").await.unwrap(), [80, 81]);
    back.deregister("s", 80).await;
    subscriber.wait_for_push(&[81]).await;
    cluster.node(0).start();
    cluster.node(0).wait_ready().await;
    let mut again = NamingClient::connect(&cluster, 0).await;
    assert_eq!(
        again.ports("s").await.unwrap(),
        [81],
        "the restarted node must serve the current list"
    );
    assert_eq!(subscriber.ports("s").await.unwrap(), [81]);
}

#[tokio::test]
async fn batch_register_accepts_both_request_types() {
    let cluster = Cluster::start(1).await;
    // The C# SDK sends its batch registrations with the type `SubscribeServiceRequest`, so both
    // types must work.
    for (service, kind) in [("a", "BatchInstanceRequest"), ("b", "SubscribeServiceRequest")] {
        let mut client = NamingClient::connect(&cluster, 0).await;
        let instances = json!([{"ip": "10.0.0.1", "port": 80}, {"ip": "10.0.0.1", "port": 81}]);
        let body = json!({"groupName": "DEFAULT_GROUP", "serviceName": service,
            "type": "batchRegisterInstance", "instances": instances});
        assert!(client.0.request(kind, &body).await.unwrap().is_success());
        assert_eq!(client.ports(service).await.unwrap(), [80, 81], "{kind}");
    }
}

#[tokio::test]
#[ignore = "faults: waits for two merge windows"]
async fn changes_are_coalesced_within_merge_window() {
    // Long enough to tell an immediate push from a merged one on a busy machine.
    let window = Duration::from_secs(5);
    let options = Options::default().with("--push-merge-window", "5s");
    let cluster = Cluster::start_with(1, &options).await;
    let mut subscriber = NamingClient::connect(&cluster, 0).await;
    subscriber.subscribe("s").await;
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(NamingClient::connect(&cluster, 0).await);
    }
    // Wait out the merge window, in which the server combines a service's changes into one push.
    tokio::time::sleep(window).await;
    let started = Instant::now();
    clients[0].register("s", 1).await;
    let first =
        within("the first change", NOTIFY_TIMEOUT, subscriber.0.next_push(NOTIFY)).await.unwrap();
    assert!(started.elapsed() < window / 2, "the first change must be pushed immediately");
    assert_eq!(ports(&first.body), [1]);
    for (client, port) in clients[1..].iter_mut().zip(2..) {
        client.register("s", port).await;
    }
    let second = within("the merged push", 2 * NOTIFY_TIMEOUT, subscriber.0.next_push(NOTIFY))
        .await
        .unwrap();
    assert!(started.elapsed() >= window, "later changes must wait for the merge window");
    assert_eq!(ports(&second.body), [1, 2, 3, 4]);
}

#[tokio::test]
#[ignore = "faults: waits for the grace period of instances"]
async fn expiry_is_held_back_when_most_instances_are_lost() {
    let mut cluster = Cluster::start(3).await;
    let mut lost = Vec::new();
    for port in 1..5 {
        let mut client = NamingClient::connect(&cluster, 0).await;
        client.register("h", port).await;
        lost.push(client);
    }
    let long = "&metadata=preserved.heart.beat.timeout=200000,preserved.ip.delete.timeout=200000";
    assert_eq!(instance_request(&cluster, 1, "POST", 5, long).await, "ok");
    let all = async |cluster: &Cluster| (hosts(cluster, 1).await.len() == 5).then_some(());
    wait_until("all instances", NOTIFY_TIMEOUT, async || all(&cluster).await).await;
    cluster.node(0).kill();
    let metric = "quorate_naming_held_back";
    wait_until("an alarm", EXPIRY_TIMEOUT, async || {
        (cluster.client(1).metric(metric).await.unwrap() > 3.5).then_some(())
    })
    .await;
    all(&cluster).await.expect("losing four of five instances must trigger the protection");
}

#[tokio::test]
#[ignore = "faults: waits for the grace period of instances"]
async fn node_recovers_own_instances_after_quick_restart() {
    let mut cluster = Cluster::start(3).await;
    for (node, service) in ["a", "b", "c", "d", "e", "f"].into_iter().enumerate() {
        let node = node % 3;
        let mut lost = NamingClient::connect(&cluster, node).await;
        let mut other = NamingClient::connect(&cluster, (node + 1) % 3).await;
        lost.register(service, 80).await;
        other.wait_for_ports(service, &[80]).await;
        cluster.node(node).kill();
        cluster.node(node).start();
        cluster.node(node).wait_ready().await;
        let mut again = NamingClient::connect(&cluster, node).await;
        assert_eq!(again.ports(service).await.unwrap(), [80], "{service}");
        assert_eq!(other.ports(service).await.unwrap(), [80], "{service}");
    }
}

#[tokio::test]
async fn persistent_instances_survive_cluster_restart() {
    let mut cluster = Cluster::start(3).await;
    let mut client = NamingClient::connect(&cluster, 0).await;
    let body = |kind: &str| {
        json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": "p", "type": kind,
            "instance": {"ip": "127.0.0.1", "port": 80, "ephemeral": false}})
    };
    let response =
        client.0.request("PersistentInstanceRequest", &body("registerInstance")).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    let response = client.0.request("InstanceRequest", &body("registerInstance")).await.unwrap();
    let message = response.body["message"].as_str().context("a message").unwrap();
    assert_eq!((response.kind.as_str(), response.error_code()), ("ErrorResponse", 400));
    assert!(message.contains("is persistent service, can't register ephemeral"), "{message}");
    drop(client);
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    let mut client = NamingClient::connect(&cluster, 2).await;
    assert_eq!(client.ports("p").await.unwrap(), [80]);
    let response = client.0.request("PersistentInstanceRequest", &body("deregisterInstance")).await;
    assert!(response.unwrap().is_success());
    assert_eq!(client.ports("p").await.unwrap(), NONE);
}

/// Registers one instance of `service` through each node, and returns the clients.
async fn register_on_each_node(cluster: &Cluster, service: &str) -> Vec<NamingClient> {
    let mut clients = Vec::new();
    for (node, port) in (0..3).zip(80..) {
        let mut client = NamingClient::connect(cluster, node).await;
        client.register(service, port).await;
        clients.push(client);
    }
    clients
}

#[tokio::test]
async fn instances_survive_graceful_node_shutdown() {
    let mut cluster = Cluster::start(3).await;
    let clients = register_on_each_node(&cluster, "s").await;
    let mut subscriber = NamingClient::connect(&cluster, 2).await;
    subscriber.wait_for_ports("s", &[80, 81, 82]).await;
    subscriber.subscribe("s").await;
    cluster.node(0).stop().await;
    assert_eq!(subscriber.ports("s").await.unwrap(), [80, 81, 82]);
    cluster.node(0).start();
    cluster.node(0).wait_ready().await;
    let mut there = NamingClient::connect(&cluster, 0).await;
    assert_eq!(
        there.ports("s").await.unwrap(),
        [80, 81, 82],
        "the node must recover its own instances"
    );
    // The client reconnects and registers a different instance.
    there.register("s", 90).await;
    subscriber.wait_for_push(&[80, 81, 82, 90]).await;
    drop(clients);
}

#[tokio::test]
#[ignore = "faults: waits for the grace period of instances"]
async fn instance_gets_grace_period_when_client_leaves_paused_node() {
    let cluster = Cluster::start(3).await;
    let mut client = NamingClient::connect(&cluster, 0).await;
    client.register("s", 80).await;
    let mut subscriber = NamingClient::connect(&cluster, 0).await;
    assert_eq!(subscriber.subscribe("s").await, [80]);
    let connections = async |count: f64| {
        wait_until("the connections", READY_TIMEOUT, async || {
            let now = cluster.client(0).metric("quorate_grpc_connections").await.ok()?;
            (now == count).then_some(())
        })
        .await;
    };
    connections(2.0).await;
    cluster.nodes()[0].signal("STOP");
    tokio::time::sleep(CLIENT_TIMEOUT).await;
    drop(client);
    cluster.nodes()[0].signal("CONT");
    connections(1.0).await;
    let mut another = NamingClient::connect(&cluster, 1).await;
    another.register("s", 81).await;
    subscriber.wait_for_push(&[80, 81]).await;
    // The client reconnects to another node and deregisters.
    let mut client = NamingClient::connect(&cluster, 2).await;
    client.register("s", 80).await;
    subscriber.wait_for_ports("s", &[80, 81]).await;
    client.deregister("s", 80).await;
    within(
        "the deregistration, before the grace period ends",
        NOTIFY_TIMEOUT,
        subscriber.wait_for_push(&[81]),
    )
    .await;
}

#[tokio::test]
async fn ephemeral_instances_survive_cluster_restart() {
    let mut cluster = Cluster::start(3).await;
    let clients = register_on_each_node(&cluster, "s").await;
    for node in 0..3 {
        NamingClient::connect(&cluster, node).await.wait_for_ports("s", &[80, 81, 82]).await;
    }
    for node in 0..3 {
        cluster.node(node).stop().await;
    }
    drop(clients);
    cluster.start_all();
    cluster.wait_ready().await;
    for node in 0..3 {
        let mut client = NamingClient::connect(&cluster, node).await;
        assert_eq!(client.ports("s").await.unwrap(), [80, 81, 82], "at {node}");
    }
}

#[tokio::test]
async fn persistent_instances_are_health_checked() {
    let cluster = Cluster::start(3).await;
    // Use a unique address, so that no other test binds it after it is released.
    let address = free_addresses(1)[0];
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    let mut client = NamingClient::connect(&cluster, 0).await;
    let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": "p",
        "type": "registerInstance", "instance": {"ip": address.ip(), "port": address.port(), "healthy": false}});
    let response = client.0.request("PersistentInstanceRequest", &body).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    client.subscribe("p").await;
    let healthy = async |client: &mut NamingClient, want: bool| loop {
        let response = client.0.next_push(NOTIFY).await.expect("a push");
        if response.body["serviceInfo"]["hosts"][0]["healthy"] == want {
            return;
        }
    };
    within("three successful health checks", EXPIRY_TIMEOUT, healthy(&mut client, true)).await;
    drop(listener);
    within("a refused connection", EXPIRY_TIMEOUT, healthy(&mut client, false)).await;
}

#[tokio::test]
async fn fuzzy_watch_reports_added_and_deleted_services() {
    let cluster = Cluster::start(3).await;
    let mut first = NamingClient::connect(&cluster, 0).await;
    first.register("s1", 80).await;
    let mut watcher = NamingClient::connect(&cluster, 1).await;
    watcher.wait_for_ports("s1", &[80]).await;
    let watch = |pattern: &str| {
        json!({"namespace": "public", "groupKeyPattern": pattern, "watchType": "WATCH",
            "initializing": true, "receivedGroupKeys": []})
    };
    let pattern = "public>>DEFAULT_GROUP>>s*";
    let response = watcher.0.request("NamingFuzzyWatchRequest", &watch(pattern)).await.unwrap();
    assert!(response.is_success() && response.kind == "NamingFuzzyWatchResponse", "{response:?}");
    let sync = "NamingFuzzyWatchSyncRequest";
    let response = watcher.0.next_push(sync).await.unwrap();
    assert_eq!(
        response.body["contexts"][0]["serviceKey"], "public@@DEFAULT_GROUP@@s1",
        "{response:?}"
    );
    let response = watcher.0.next_push(sync).await.unwrap();
    assert_eq!(response.body["syncType"], "FINISH_FUZZY_WATCH_INIT_NOTIFY", "{response:?}");
    first.register("other", 80).await;
    first.register("s2", 80).await;
    let change = "NamingFuzzyWatchChangeNotifyRequest";
    let mut next = async || {
        let response =
            within("a change", NOTIFY_TIMEOUT, watcher.0.next_push(change)).await.unwrap();
        format!("{} {}", response.body["changedType"], response.body["serviceKey"]).replace('"', "")
    };
    assert_eq!(next().await, "ADD_SERVICE public@@DEFAULT_GROUP@@s2");
    first.deregister("s2", 80).await;
    assert_eq!(next().await, "DELETE_SERVICE public@@DEFAULT_GROUP@@s2");
    drop(first);
    assert_eq!(next().await, "DELETE_SERVICE public@@DEFAULT_GROUP@@s1");
    for number in 0..25 {
        let body = watch(&format!("a>>b>>{number}"));
        let code = watcher.0.request("NamingFuzzyWatchRequest", &body).await.unwrap().error_code();
        assert_eq!(code, if number < 24 { 0 } else { 50310 }, "pattern {number}");
    }
}
