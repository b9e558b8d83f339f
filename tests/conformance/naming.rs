//! Naming behavior that vectors cannot express: heartbeat expiry, and serving any client from any
//! node.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::exchange::exchange;
use super::harness::{Client, Cluster, GrpcClient, Options, wait_until};
use super::vector::Send;

const SOON: Duration = Duration::from_secs(10);

async fn ask(client: &Client, method: &str, path: &str) -> String {
    let (method, path) = (method.to_owned(), format!("/nacos{path}"));
    let send = Send { method, path, headers: BTreeMap::new(), form: None, body: None };
    let answer = exchange(client.address(), &send).await;
    String::from_utf8(answer.body).expect("a text")
}

async fn until(client: &Client, what: &str, path: &str, holds: &str) {
    wait_until(what, SOON, async || ask(client, "GET", path).await.contains(holds).then_some(()))
        .await;
}

/// Covers vectors 54 to 58, with shorter timeouts than the defaults.
#[tokio::test]
async fn naming_without_beats() {
    let cluster = Cluster::alone(&Options::default()).await;
    let client = cluster.client(0);
    let register = "/v1/ns/instance?serviceName=silent&ip=1.1.1.1&port=1&metadata=\
        preserved.heart.beat.interval%3D100%2Cpreserved.heart.beat.timeout%3D1000%2C\
        preserved.ip.delete.timeout%3D4000";
    let list = "/v1/ns/instance/list?serviceName=silent";
    let beat = "/v1/ns/instance/beat?serviceName=silent&ip=1.1.1.1&port=1";
    assert_eq!(ask(client, "POST", register).await, "ok");
    until(client, "an unhealthy instance", list, "\"healthy\":false").await;
    until(client, "no healthy instance", &format!("{list}&healthyOnly=true"), "\"hosts\":[]").await;
    let want = "{\"clientBeatInterval\":100,\"code\":10200,\"lightBeatEnabled\":true}";
    assert_eq!(ask(client, "PUT", beat).await, want);
    assert!(
        ask(client, "GET", list).await.contains("\"healthy\":true"),
        "a heartbeat must restore health immediately"
    );
    until(client, "no instance", list, "\"hosts\":[]").await;
    assert!(
        ask(client, "PUT", beat).await.contains("20404"),
        "the instance must have been deleted"
    );
}

#[tokio::test]
async fn naming_at_any_of_three_nodes() {
    let cluster = Cluster::start(3).await;
    let [first, second, third] = [0, 1, 2].map(|node| cluster.client(node));
    let of = "?serviceName=s&ip=1.1.1.1&port=1";
    assert_eq!(ask(first, "POST", &format!("/v1/ns/instance{of}")).await, "ok");
    let list = "/v1/ns/instance/list?serviceName=s";
    for client in [second, third] {
        until(client, "the instance at another node", list, "\"ip\":\"1.1.1.1\"").await;
    }
    let beat = ask(second, "PUT", &format!("/v1/ns/instance/beat{of}")).await;
    assert!(beat.contains("10200"), "{beat}");
    let holder = format!("{{\"responsibleServer\":\"{}\"}}", first.address());
    let path = "/v1/ns/operator/distro/client?ip=1.1.1.1&port=1";
    assert_eq!(ask(third, "GET", path).await, holder);

    let mut subscriber = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.expect("a connection");
    let body = json!({"serviceName": "s", "subscribe": true, "clusters": "c"});
    let told = subscriber.ask("SubscribeServiceRequest", &body).await.expect("an answer");
    assert!(told.is_success(), "{told:?}");
    let path = "/v1/ns/service/subscribers?serviceName=s";
    // The result includes only nodes that respond in time.
    until(third, "the subscriber", path, "\"cluster\":\"c\"}],\"count\":1}").await;
    let here = ask(third, "GET", &format!("{path}&aggregation=false")).await;
    assert_eq!(here, "{\"subscribers\":[],\"count\":0}");

    assert_eq!(ask(third, "DELETE", &format!("/v1/ns/instance{of}")).await, "ok");
    for client in [first, second, third] {
        until(client, "no instance", list, "\"hosts\":[]").await;
    }
}
