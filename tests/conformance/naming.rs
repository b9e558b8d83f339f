//! Naming behavior that vectors cannot express: heartbeat expiry, and serving any client from any
//! node.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::exchange::exchange;
use super::harness::{Client, Cluster, GrpcClient, Options, wait_until};
use super::vector::RequestSpec;

const EXPIRY_TIMEOUT: Duration = Duration::from_secs(10);

async fn request(client: &Client, method: &str, path: &str) -> String {
    let (method, path) = (method.to_owned(), format!("/nacos{path}"));
    let send = RequestSpec { method, path, headers: BTreeMap::new(), form: None, body: None };
    let response = exchange(client.address(), &send).await;
    String::from_utf8(response.body).expect("a text")
}

async fn wait_for_body(client: &Client, what: &str, path: &str, expected: &str) {
    wait_until(what, EXPIRY_TIMEOUT, async || {
        request(client, "GET", path).await.contains(expected).then_some(())
    })
    .await;
}

/// Uses shorter heartbeat timeouts than the defaults, which it sets in the instance's metadata.
#[tokio::test]
async fn instance_expires_without_heartbeats() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let register = "/v1/ns/instance?serviceName=silent&ip=1.1.1.1&port=1&metadata=\
        preserved.heart.beat.interval%3D100%2Cpreserved.heart.beat.timeout%3D1000%2C\
        preserved.ip.delete.timeout%3D4000";
    let list = "/v1/ns/instance/list?serviceName=silent";
    let beat = "/v1/ns/instance/beat?serviceName=silent&ip=1.1.1.1&port=1";
    assert_eq!(request(client, "POST", register).await, "ok");
    wait_for_body(client, "an unhealthy instance", list, "\"healthy\":false").await;
    wait_for_body(
        client,
        "no healthy instance",
        &format!("{list}&healthyOnly=true"),
        "\"hosts\":[]",
    )
    .await;
    let want = "{\"clientBeatInterval\":100,\"code\":10200,\"lightBeatEnabled\":true}";
    assert_eq!(request(client, "PUT", beat).await, want);
    assert!(
        request(client, "GET", list).await.contains("\"healthy\":true"),
        "a heartbeat must restore health immediately"
    );
    wait_for_body(client, "no instance", list, "\"hosts\":[]").await;
    assert!(
        request(client, "PUT", beat).await.contains("20404"),
        "the instance must have been deleted"
    );
}

#[tokio::test]
async fn naming_requests_are_served_by_any_node() {
    let cluster = Cluster::start(3).await;
    let [first, second, third] = [0, 1, 2].map(|node| cluster.client(node));
    let query = "?serviceName=s&ip=1.1.1.1&port=1";
    assert_eq!(request(first, "POST", &format!("/v1/ns/instance{query}")).await, "ok");
    let list = "/v1/ns/instance/list?serviceName=s";
    for client in [second, third] {
        wait_for_body(client, "the instance at another node", list, "\"ip\":\"1.1.1.1\"").await;
    }
    let beat = request(second, "PUT", &format!("/v1/ns/instance/beat{query}")).await;
    assert!(beat.contains("10200"), "{beat}");
    let responsible_server = format!("{{\"responsibleServer\":\"{}\"}}", first.address());
    let path = "/v1/ns/operator/distro/client?ip=1.1.1.1&port=1";
    assert_eq!(request(third, "GET", path).await, responsible_server);

    let mut subscriber = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.expect("a connection");
    let body = json!({"serviceName": "s", "subscribe": true, "clusters": "c"});
    let response = subscriber.request("SubscribeServiceRequest", &body).await.expect("an answer");
    assert!(response.is_success(), "{response:?}");
    let path = "/v1/ns/service/subscribers?serviceName=s";
    // Wait for the subscriber to be listed, because a response omits nodes that respond too slowly.
    wait_for_body(third, "the subscriber", path, "\"cluster\":\"c\"}],\"count\":1}").await;
    let local_only = request(third, "GET", &format!("{path}&aggregation=false")).await;
    assert_eq!(local_only, "{\"subscribers\":[],\"count\":0}");

    assert_eq!(request(third, "DELETE", &format!("/v1/ns/instance{query}")).await, "ok");
    for client in [first, second, third] {
        wait_for_body(client, "no instance", list, "\"hosts\":[]").await;
    }
}
