//! Service discovery on three nodes. An instance registered on one node is visible on all, and a
//! server failure never empties a subscriber's list.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::harness::{Cluster, GrpcClient, Options, READY, free_addresses, wait_until, within};
use crate::instances::{hosts, said};
use crate::poll::SOON;

const NOTIFY: &str = "NotifySubscriberRequest";
/// Long enough for the instances of a failed node to expire.
const GRACE: Duration = Duration::from_secs(60);
/// Longer than clients wait for a paused node.
const CLIENTS_LEAVE: Duration = Duration::from_secs(6);
const NONE: [u64; 0] = [];

/// A gRPC naming client.
struct Services(GrpcClient);

impl Services {
    async fn at(cluster: &Cluster, node: usize) -> Self {
        Self(GrpcClient::set_up(cluster.nodes()[node].grpc()).await.expect("a connection"))
    }

    async fn register(&mut self, service: &str, port: u16) {
        let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service,
            "type": "registerInstance", "instance": {"ip": "10.0.0.1", "port": port}});
        let told = self.0.ask("InstanceRequest", &body).await.unwrap();
        assert!(told.is_success() && told.kind == "InstanceResponse", "{told:?}");
    }

    async fn deregister(&mut self, service: &str, port: u16) {
        let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service,
            "type": "deregisterInstance", "instance": {"ip": "10.0.0.1", "port": port}});
        assert!(self.0.ask("InstanceRequest", &body).await.unwrap().is_success());
    }

    /// Subscribes, and returns the ports in the response. Asserts that the same list is also
    /// pushed, because a client that reconnects ignores the response.
    async fn subscribe(&mut self, service: &str) -> Vec<u64> {
        let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service,
            "subscribe": true, "clusters": ""});
        let told = self.0.ask("SubscribeServiceRequest", &body).await.unwrap();
        assert_eq!(told.body["message"], "success", "{told:?}");
        let pushed = within("the first push", SOON, self.0.pushed(NOTIFY)).await.expect("a push");
        assert_eq!(pushed.body["serviceInfo"]["hosts"], told.body["serviceInfo"]["hosts"]);
        ports(&told.body)
    }

    async fn ports(&mut self, service: &str) -> Result<Vec<u64>> {
        let body =
            json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service});
        Ok(ports(&self.0.ask("ServiceQueryRequest", &body).await?.body))
    }

    /// Polls until the service has exactly these ports.
    async fn sees(&mut self, service: &str, want: &[u64]) {
        let started = Instant::now();
        while self.ports(service).await.unwrap() != want {
            assert!(started.elapsed() < SOON, "{service} never has {want:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Receives pushes until one has exactly these ports. No earlier push may be empty.
    async fn told(&mut self, want: &[u64]) {
        let told = async {
            loop {
                let told = self.0.pushed(NOTIFY).await.expect("a push");
                let ports = ports(&told.body);
                if ports == want {
                    return;
                }
                assert!(!ports.is_empty(), "an empty list was pushed: {told:?}");
            }
        };
        within("the push of a list", GRACE, told).await;
    }
}

fn ports(body: &Value) -> Vec<u64> {
    let hosts = body["serviceInfo"]["hosts"].as_array().expect("hosts");
    hosts.iter().map(|host| host["port"].as_u64().expect("a port")).collect()
}

#[tokio::test]
async fn who_registers_at_one_node_is_seen_at_all_until_its_connection_ends() {
    let cluster = Cluster::start(3).await;
    let mut subscribers = Vec::new();
    for node in 0..3 {
        let mut client = Services::at(&cluster, node).await;
        assert_eq!(client.subscribe("s").await, NONE);
        subscribers.push(client);
    }
    let mut first = Services::at(&cluster, 0).await;
    let mut second = Services::at(&cluster, 1).await;
    first.register("s", 80).await;
    assert_eq!(
        first.ports("s").await.unwrap(),
        [80],
        "the registering node must list it immediately"
    );
    for client in &mut subscribers {
        client.told(&[80]).await;
    }
    let path = "/nacos/v1/ns/service/subscribers?serviceName=s";
    let shown = cluster.client(0).get_path(path).await.unwrap();
    assert!(
        shown.text().ends_with("\"count\":1}"),
        "three connections of one process count as one subscriber: {shown:?}"
    );
    second.register("s", 81).await;
    for client in &mut subscribers {
        client.told(&[80, 81]).await;
    }
    // A second registration on the same connection replaces the first.
    second.register("s", 82).await;
    for client in &mut subscribers {
        client.told(&[80, 82]).await;
    }
    drop(first);
    for client in &mut subscribers {
        client.told(&[82]).await;
    }
    second.deregister("s", 82).await;
    for client in &mut subscribers {
        client.told(&[]).await;
    }
}

#[tokio::test]
async fn instances_of_a_killed_node_stay_until_their_clients_had_time_to_come_back() {
    let mut cluster = Cluster::start(3).await;
    let mut lost = Services::at(&cluster, 0).await;
    let mut other = Services::at(&cluster, 1).await;
    let mut subscriber = Services::at(&cluster, 2).await;
    lost.register("s", 80).await;
    other.register("s", 81).await;
    other.register("alone", 81).await;
    subscriber.sees("s", &[80, 81]).await;
    subscriber.subscribe("s").await;
    cluster.node(0).kill();
    // The client reconnects to another node and deregisters. The killed node's record must not
    // resurrect the instance.
    let mut back = Services::at(&cluster, 2).await;
    back.register("s", 80).await;
    assert_eq!(subscriber.ports("s").await.unwrap(), [80, 81]);
    back.deregister("s", 80).await;
    subscriber.told(&[81]).await;
    cluster.node(0).start();
    cluster.node(0).ready().await;
    let mut again = Services::at(&cluster, 0).await;
    assert_eq!(
        again.ports("s").await.unwrap(),
        [81],
        "the restarted node must serve the current list"
    );
    assert_eq!(subscriber.ports("s").await.unwrap(), [81]);
}

#[tokio::test]
async fn a_batch_counts_under_either_name() {
    let cluster = Cluster::start(1).await;
    // The C# SDK sends batches with the second request type.
    for (service, kind) in [("a", "BatchInstanceRequest"), ("b", "SubscribeServiceRequest")] {
        let mut client = Services::at(&cluster, 0).await;
        let instances = json!([{"ip": "10.0.0.1", "port": 80}, {"ip": "10.0.0.1", "port": 81}]);
        let body = json!({"groupName": "DEFAULT_GROUP", "serviceName": service,
            "type": "batchRegisterInstance", "instances": instances});
        assert!(client.0.ask(kind, &body).await.unwrap().is_success());
        assert_eq!(client.ports(service).await.unwrap(), [80, 81], "{kind}");
    }
}

#[tokio::test]
async fn a_large_list_does_not_hold_up_the_next() {
    let cluster = Cluster::start(1).await;
    // The subscriber sends no window updates while it reads, so nothing from it wakes the server.
    let address = cluster.nodes()[0].grpc();
    let mut subscriber = Services(GrpcClient::set_up_wide(address).await.unwrap());
    assert_eq!(subscriber.subscribe("large").await, NONE);
    assert_eq!(subscriber.subscribe("small").await, NONE);
    let mut client = Services::at(&cluster, 0).await;
    let instances: Vec<_> = (1..=400).map(|port| json!({"ip": "10.0.0.1", "port": port})).collect();
    let body = json!({"groupName": "DEFAULT_GROUP", "serviceName": "large",
        "type": "batchRegisterInstance", "instances": instances});
    assert!(client.0.ask("BatchInstanceRequest", &body).await.unwrap().is_success());
    let large = within("the large list", SOON, subscriber.0.next()).await.unwrap().unwrap();
    assert!(large.text.len() > 100_000 && ports(&large.body).len() == 400);
    client.register("small", 80).await;
    let small = within("the small list", SOON, subscriber.0.next()).await.unwrap().unwrap();
    assert_eq!(ports(&small.body), [80]);
}

#[tokio::test]
async fn changes_within_the_merge_window_come_together() {
    let window = Duration::from_secs(2);
    let options = Options::default().with("--push-merge-window", "2s");
    let cluster = Cluster::start_with(1, &options).await;
    let mut subscriber = Services::at(&cluster, 0).await;
    subscriber.subscribe("s").await;
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(Services::at(&cluster, 0).await);
    }
    // Let any open merge window close.
    tokio::time::sleep(window).await;
    let begun = Instant::now();
    clients[0].register("s", 1).await;
    let first = within("the first change", SOON, subscriber.0.pushed(NOTIFY)).await.unwrap();
    assert!(begun.elapsed() < window / 2, "the first change must be pushed immediately");
    assert_eq!(ports(&first.body), [1]);
    for (client, port) in clients[1..].iter_mut().zip(2..) {
        client.register("s", port).await;
    }
    let second = within("the others", 2 * SOON, subscriber.0.pushed(NOTIFY)).await.unwrap();
    assert!(begun.elapsed() >= window, "later changes must wait for the merge window");
    assert_eq!(ports(&second.body), [1, 2, 3, 4]);
}

#[tokio::test]
async fn the_sudden_loss_of_most_instances_is_held_back() {
    let mut cluster = Cluster::start(3).await;
    let mut lost = Vec::new();
    for port in 1..5 {
        let mut client = Services::at(&cluster, 0).await;
        client.register("h", port).await;
        lost.push(client);
    }
    let long = "&metadata=preserved.heart.beat.timeout=200000,preserved.ip.delete.timeout=200000";
    assert_eq!(said(&cluster, 1, "POST", 5, long).await, "ok");
    let all = async |cluster: &Cluster| (hosts(cluster, 1).await.len() == 5).then_some(());
    wait_until("all instances", SOON, async || all(&cluster).await).await;
    cluster.node(0).kill();
    let metric = "quorate_naming_held_back";
    wait_until("an alarm", GRACE, async || {
        (cluster.client(1).metric(metric).await.unwrap() > 3.5).then_some(())
    })
    .await;
    all(&cluster).await.expect("losing four of five instances must trigger the protection");
}

#[tokio::test]
async fn a_node_that_is_back_before_it_was_missed_knows_its_own_instances() {
    let mut cluster = Cluster::start(3).await;
    for (node, service) in ["a", "b", "c", "d", "e", "f"].into_iter().enumerate() {
        let node = node % 3;
        let mut lost = Services::at(&cluster, node).await;
        let mut other = Services::at(&cluster, (node + 1) % 3).await;
        lost.register(service, 80).await;
        other.sees(service, &[80]).await;
        cluster.node(node).kill();
        cluster.node(node).start();
        cluster.node(node).ready().await;
        let mut again = Services::at(&cluster, node).await;
        assert_eq!(again.ports(service).await.unwrap(), [80], "{service}");
        assert_eq!(other.ports(service).await.unwrap(), [80], "{service}");
    }
}

#[tokio::test]
async fn persistent_instances_are_agreed_upon() {
    let mut cluster = Cluster::start(3).await;
    let mut client = Services::at(&cluster, 0).await;
    let body = |kind: &str| {
        json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": "p", "type": kind,
            "instance": {"ip": "10.0.0.1", "port": 80, "ephemeral": false}})
    };
    let told = client.0.ask("PersistentInstanceRequest", &body("registerInstance")).await.unwrap();
    assert!(told.is_success(), "{told:?}");
    let told = client.0.ask("InstanceRequest", &body("registerInstance")).await.unwrap();
    let message = told.body["message"].as_str().context("a message").unwrap();
    assert_eq!((told.kind.as_str(), told.error_code()), ("ErrorResponse", 400));
    assert!(message.contains("is persistent service, can't register ephemeral"), "{message}");
    drop(client);
    cluster.kill_all();
    cluster.start_all();
    cluster.ready().await;
    cluster.agree().await;
    let mut client = Services::at(&cluster, 2).await;
    assert_eq!(client.ports("p").await.unwrap(), [80]);
    let told = client.0.ask("PersistentInstanceRequest", &body("deregisterInstance")).await;
    assert!(told.unwrap().is_success());
    assert_eq!(client.ports("p").await.unwrap(), NONE);
}

/// Registers one instance of `service` through each node, and returns the clients.
async fn registered(cluster: &Cluster, service: &str) -> Vec<Services> {
    let mut clients = Vec::new();
    for (node, port) in (0..3).zip(80..) {
        let mut client = Services::at(cluster, node).await;
        client.register(service, port).await;
        clients.push(client);
    }
    clients
}

#[tokio::test]
async fn a_node_that_stops_takes_nobody_with_it() {
    let mut cluster = Cluster::start(3).await;
    let clients = registered(&cluster, "s").await;
    let mut subscriber = Services::at(&cluster, 2).await;
    subscriber.sees("s", &[80, 81, 82]).await;
    subscriber.subscribe("s").await;
    cluster.node(0).stop().await;
    assert_eq!(subscriber.ports("s").await.unwrap(), [80, 81, 82]);
    cluster.node(0).start();
    cluster.node(0).ready().await;
    let mut there = Services::at(&cluster, 0).await;
    assert_eq!(
        there.ports("s").await.unwrap(),
        [80, 81, 82],
        "the node must recover its own instances"
    );
    // The client reconnects and registers a different instance.
    there.register("s", 90).await;
    subscriber.told(&[80, 81, 82, 90]).await;
    drop(clients);
}

#[tokio::test]
async fn who_left_a_stopped_node_has_time_to_come_back() {
    let cluster = Cluster::start(3).await;
    let mut client = Services::at(&cluster, 0).await;
    client.register("s", 80).await;
    let mut subscriber = Services::at(&cluster, 0).await;
    assert_eq!(subscriber.subscribe("s").await, [80]);
    let connections = async |count: f64| {
        wait_until("the connections", READY, async || {
            let now = cluster.client(0).metric("quorate_grpc_connections").await.ok()?;
            (now == count).then_some(())
        })
        .await;
    };
    connections(2.0).await;
    cluster.nodes()[0].signal("STOP");
    tokio::time::sleep(CLIENTS_LEAVE).await;
    drop(client);
    cluster.nodes()[0].signal("CONT");
    connections(1.0).await;
    let mut another = Services::at(&cluster, 1).await;
    another.register("s", 81).await;
    subscriber.told(&[80, 81]).await;
    // The client reconnects to another node and deregisters.
    let mut client = Services::at(&cluster, 2).await;
    client.register("s", 80).await;
    subscriber.sees("s", &[80, 81]).await;
    client.deregister("s", 80).await;
    within("the deregistration, before the grace period ends", SOON, subscriber.told(&[81])).await;
}

#[tokio::test]
async fn the_last_known_list_is_there_after_all_were_restarted() {
    let mut cluster = Cluster::start(3).await;
    let clients = registered(&cluster, "s").await;
    for node in 0..3 {
        Services::at(&cluster, node).await.sees("s", &[80, 81, 82]).await;
    }
    for node in 0..3 {
        cluster.node(node).stop().await;
    }
    drop(clients);
    cluster.start_all();
    cluster.ready().await;
    for node in 0..3 {
        let mut client = Services::at(&cluster, node).await;
        assert_eq!(client.ports("s").await.unwrap(), [80, 81, 82], "at {node}");
    }
}

#[tokio::test]
async fn persistent_instances_are_checked() {
    let cluster = Cluster::start(3).await;
    // Use a unique address, so that no other test binds it after it is released.
    let address = free_addresses(1)[0];
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    let mut client = Services::at(&cluster, 0).await;
    let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": "p",
        "type": "registerInstance", "instance": {"ip": address.ip(), "port": address.port(), "healthy": false}});
    let told = client.0.ask("PersistentInstanceRequest", &body).await.unwrap();
    assert!(told.is_success(), "{told:?}");
    client.subscribe("p").await;
    let healthy = async |client: &mut Services, want: bool| loop {
        let told = client.0.pushed(NOTIFY).await.expect("a push");
        if told.body["serviceInfo"]["hosts"][0]["healthy"] == want {
            return;
        }
    };
    within("three successful health checks", GRACE, healthy(&mut client, true)).await;
    drop(listener);
    within("a refused connection", GRACE, healthy(&mut client, false)).await;
}

#[tokio::test]
async fn a_pattern_of_services_is_told_of_those_that_come_and_go() {
    let cluster = Cluster::start(3).await;
    let mut first = Services::at(&cluster, 0).await;
    first.register("s1", 80).await;
    let mut watcher = Services::at(&cluster, 1).await;
    watcher.sees("s1", &[80]).await;
    let watch = |pattern: &str| {
        json!({"namespace": "public", "groupKeyPattern": pattern, "watchType": "WATCH",
            "initializing": true, "receivedGroupKeys": []})
    };
    let pattern = "public>>DEFAULT_GROUP>>s*";
    let told = watcher.0.ask("NamingFuzzyWatchRequest", &watch(pattern)).await.unwrap();
    assert!(told.is_success() && told.kind == "NamingFuzzyWatchResponse", "{told:?}");
    let sync = "NamingFuzzyWatchSyncRequest";
    let told = watcher.0.pushed(sync).await.unwrap();
    assert_eq!(told.body["contexts"][0]["serviceKey"], "public@@DEFAULT_GROUP@@s1", "{told:?}");
    let told = watcher.0.pushed(sync).await.unwrap();
    assert_eq!(told.body["syncType"], "FINISH_FUZZY_WATCH_INIT_NOTIFY", "{told:?}");
    first.register("other", 80).await;
    first.register("s2", 80).await;
    let change = "NamingFuzzyWatchChangeNotifyRequest";
    let mut next = async || {
        let told = within("a change", SOON, watcher.0.pushed(change)).await.unwrap();
        format!("{} {}", told.body["changedType"], told.body["serviceKey"]).replace('"', "")
    };
    assert_eq!(next().await, "ADD_SERVICE public@@DEFAULT_GROUP@@s2");
    first.deregister("s2", 80).await;
    assert_eq!(next().await, "DELETE_SERVICE public@@DEFAULT_GROUP@@s2");
    drop(first);
    assert_eq!(next().await, "DELETE_SERVICE public@@DEFAULT_GROUP@@s1");
    for number in 0..20 {
        let body = watch(&format!("a>>b>>{number}"));
        let code = watcher.0.ask("NamingFuzzyWatchRequest", &body).await.unwrap().error_code();
        assert_eq!(code, if number < 19 { 0 } else { 50310 }, "pattern {number}");
    }
}
