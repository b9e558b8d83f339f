//! The timeline of a service, and the outage of a service that has lost its instances.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;

use serde_json::{Value, json};

use super::http_instances::{hosts, instance_request};
use super::service_discovery::NamingClient;
use crate::auth::fixture::{AuthCluster, SECRET, admin_ok, config_path};
use crate::harness::{
    Cluster, GrpcClient, Key, Options, READY_TIMEOUT, WebhookReceiver, free_addresses, wait_until,
    wait_until_eq,
};

async fn run(cluster: &Cluster, line: &str) -> String {
    admin_ok(cluster, &line.split(' ').collect::<Vec<_>>()).await
}

/// Runs a command until its output contains `part`, and returns the output.
async fn wait_for_output(cluster: &Cluster, line: &str, part: &'static str) -> String {
    let output = async || Some(run(cluster, line).await).filter(|text| text.contains(part));
    wait_until(part, READY_TIMEOUT, output).await
}

/// Waits until the types and causes of a service's events are `expected`, oldest first.
async fn wait_for_events(cluster: &Cluster, service: &str, expected: &str) {
    let line = format!("service events {service} --since 12h --json");
    wait_until_eq(expected.to_owned(), async || {
        let list: Value = serde_json::from_str(&run(cluster, &line).await).unwrap();
        let events = list["events"].as_array().unwrap().iter().rev().map(|event| {
            let parts = ["type", "cause"].into_iter().filter_map(|name| event[name].as_str());
            parts.collect::<Vec<_>>().join(":")
        });
        events.collect::<Vec<_>>().join(" ")
    })
    .await;
}

#[tokio::test]
async fn crash_is_linked_to_config_change_and_survives_torn_file() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("h.yml");
    let mut reader = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    let mut instance = NamingClient::connect(&cluster, 1).await;
    instance.register("h", 80).await;
    wait_until_eq(1, async || hosts(&cluster, 0).await.len()).await;
    let mut revision = 0;
    for content in ["good", "fatal"] {
        revision = cluster.client(2).publish(&key, content).await.acknowledged();
        assert_eq!(reader.query(&key).await.unwrap().unwrap(), content);
    }
    // Events of different nodes within one millisecond have no defined order.
    wait_for_events(&cluster, "h", "registered:client_request").await;
    drop((reader, instance));
    let expected = "registered:client_request config_received removed:connection_closed down";
    wait_for_events(&cluster, "h", expected).await;
    let log = cluster.nodes()[1].log();
    assert!(
        log.lines().any(|it| it.contains("instance removed") && it.contains("connection closed"))
    );

    // Stopping the nodes saves their instance caches, which would otherwise restore the instance.
    for node in 0..3 {
        cluster.node(node).stop().await;
    }
    let path = cluster.nodes()[1].data_dir().join("timeline.jsonl");
    std::fs::File::options().append(true).open(path).unwrap().write_all(b"{\"eve").unwrap();
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_events(&cluster, "h", expected).await;
    let text = run(&cluster, "service events h").await;
    assert!(text.contains(&format!("h.yml, revision {revision}\n")), "{text}");
    assert!(text.contains("may have been dropped"), "{text}");
    for line in ["service list", "service get h"] {
        wait_for_output(&cluster, line, "Down since").await;
    }
    let is_down =
        async || cluster.client(0).metric("quorate_naming_services_down").await.unwrap() > 0.0;
    wait_until_eq(true, is_down).await;
    run(&cluster, "service delete h").await;
    wait_until_eq(false, is_down).await;
    assert_eq!(run(&cluster, "service list --json").await.trim(), "[]");
    cluster.node(2).kill();
    wait_for_output(&cluster, "service events h", "1 node did not respond").await;
}

#[tokio::test]
async fn persistent_instance_records_health_check_and_operator_changes() {
    let mut cluster = Cluster::start(1).await;
    let address = free_addresses(1)[0];
    run(&cluster, &format!("service register db {address}")).await;
    wait_for_output(&cluster, "service events db", "health check: connection refused").await;
    for verb in ["disable", "deregister"] {
        run(&cluster, &format!("service {verb} db {address}")).await;
    }
    wait_for_output(&cluster, "service events db", "deregistered by an operator").await;
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    let text = wait_for_output(&cluster, "service events db", "service down").await;
    for event in [" registered ", " unhealthy ", " disabled ", " removed "] {
        assert_eq!(text.matches(event).count(), 1, "{text}");
    }
}

#[tokio::test]
async fn timeline_requires_permission_for_service_and_config() {
    let auth = AuthCluster::start(1).await;
    let instance =
        "/nacos/v1/ns/instance?namespaceId=dev&groupName=g&serviceName=s&ip=10.0.0.1&port=80";
    let config = config_path("prod", "app.yml");
    for (user, method, path) in [
        ("nacos", "POST", instance),
        ("nacos", "POST", &format!("{config}&content=fatal")),
        ("nacos", "GET", &config),
        // Another user at the same address receives a change too.
        ("dev", "POST", &format!("{}&content=other", config_path("dev", "a"))),
        ("dev", "GET", &config_path("dev", "a")),
        ("nacos", "DELETE", instance),
    ] {
        assert_eq!(auth.request_as(user, method, path).await.0, 200, "{method} {path}");
    }
    wait_for_output(&auth.cluster, "service events dev/g/s", "prod/orders/app.yml").await;
    let events = "/quorate/v1/services/events?namespace=dev&group=g&service=s";
    let (_, text) = auth.request_as("dev", "GET", events).await;
    assert!(text.contains("deregistered") && !text.contains("config_received"), "{text}");
    assert_eq!(auth.request_as("one", "GET", events).await.0, 403);
    assert_eq!(auth.request_as("dev", "GET", &format!("{events}&since=x")).await.0, 400);
    assert_eq!(auth.request_as("dev", "GET", &format!("{events}-unknown")).await.0, 404);
}

#[tokio::test]
#[ignore = "long-faults: waits for two debounces and for an empty service to expire"]
async fn outage_is_announced_once_across_leader_change_and_restart() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, SECRET).unwrap();
    let options = Options::default().with("--cluster-secret-file", secret.path().to_str().unwrap());
    let mut cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    let (receiver, leader) = (WebhookReceiver::start().await, cluster.leader().await);
    receiver.subscribe(cluster.client(0), "pager").await;
    let other = (leader + 1) % 3;
    let mut subscriber = NamingClient::connect(&cluster, other).await;
    subscriber.subscribe("h").await;
    let mut bystander = NamingClient::connect(&cluster, leader).await;
    bystander.register("steady", 80).await;
    for (method, count) in [("POST", 1), ("DELETE", 0), ("POST", 1), ("DELETE", 0)] {
        instance_request(&cluster, other, method, 80, "").await;
        wait_until_eq(count, async || hosts(&cluster, leader).await.len()).await;
    }
    wait_for_events(&cluster, "steady", "registered:client_request").await;
    cluster.node(leader).kill();
    let down = receiver.wait_for(|it| it.event()["type"] == "service.down").await.event();
    let service = &down["service"];
    assert_eq!(json!([service["name"], service["cause"]]), json!(["h", "deregistered"]));
    assert!(service["subscribers"].as_u64() >= Some(1), "{down}");
    cluster.node(leader).start();
    wait_until("the Nacos list to omit the service", Duration::from_secs(90), async || {
        let path = "/nacos/v1/ns/service/list?pageNo=1&pageSize=9";
        let list = cluster.client(other).get_path(path).await.unwrap();
        (!list.text().contains("\"h\"")).then_some(())
    })
    .await;

    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_output(&cluster, "service list", "Down since").await;
    let counts = cluster.client(0).get_path("/quorate/v1/counts").await.unwrap();
    assert!(counts.text().contains("\"services\":2"), "{counts:?}");
    let mut client = NamingClient::connect(&cluster, other).await;
    client.register("steady", 80).await;
    client.register("h", 80).await;
    receiver.wait_for(|it| it.event()["type"] == "service.recovered").await;
    let types: BTreeMap<_, _> =
        receiver.requests().iter().map(|it| (it.revision(), it.event()["type"].clone())).collect();
    assert_eq!(types.into_values().collect::<Vec<_>>(), ["service.down", "service.recovered"]);
    wait_for_events(&cluster, "steady", "registered:client_request").await;
}

#[tokio::test]
#[ignore = "long-faults: pauses a node for longer than the grace period of its clients"]
async fn client_that_left_paused_node_causes_no_event() {
    let cluster = Cluster::start(3).await;
    let mut old = NamingClient::connect(&cluster, 2).await;
    old.register("h", 80).await;
    old.register("crashed", 80).await;
    wait_until_eq(1, async || hosts(&cluster, 0).await.len()).await;
    wait_for_events(&cluster, "crashed", "registered:client_request").await;
    cluster.nodes()[2].signal("STOP");
    drop(old);
    let mut moved = NamingClient::connect(&cluster, 0).await;
    for _ in 0..10 {
        moved.register("h", 80).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    cluster.nodes()[2].signal("CONT");
    wait_for_output(&cluster, "service events crashed", "connection closed").await;
    wait_for_events(&cluster, "h", "registered:client_request").await;
}
