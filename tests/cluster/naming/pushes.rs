//! Which instance lists are pushed to gRPC subscribers, and in which order.

use serde_json::json;
use tonic::transport::Endpoint;

use super::service_discovery::{NONE, NamingClient, ports};
use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{Cluster, GrpcClient, Key, payload, wait_until_eq, within};

#[tokio::test]
async fn large_push_does_not_block_next_push() {
    let cluster = Cluster::start(1).await;
    // With a large HTTP/2 window, the subscriber sends no window updates while it reads, so the
    // server must send every push without being woken by the client.
    let address = cluster.nodes()[0].grpc();
    let mut subscriber = NamingClient(GrpcClient::set_up_with_large_window(address).await.unwrap());
    assert_eq!(subscriber.subscribe("large").await, NONE);
    assert_eq!(subscriber.subscribe("small").await, NONE);
    let mut client = NamingClient::connect(&cluster, 0).await;
    let instances: Vec<_> = (1..=400).map(|port| json!({"ip": "10.0.0.1", "port": port})).collect();
    let body = json!({"groupName": "DEFAULT_GROUP", "serviceName": "large",
        "type": "batchRegisterInstance", "instances": instances});
    assert!(client.0.request("BatchInstanceRequest", &body).await.unwrap().is_success());
    let large =
        within("the large list", NOTIFY_TIMEOUT, subscriber.0.next()).await.unwrap().unwrap();
    assert!(large.text.len() > 100_000 && ports(&large.body).len() == 400);
    client.register("small", 80).await;
    let small =
        within("the small list", NOTIFY_TIMEOUT, subscriber.0.next()).await.unwrap().unwrap();
    assert_eq!(ports(&small.body), [80]);
}

#[tokio::test]
async fn stalled_subscribers_do_not_delay_large_push() {
    let cluster = Cluster::start(1).await;
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.nodes()[0].grpc())).unwrap();
    // These never read a push, so the server can send only the first 16 KiB of a list. Together
    // they would hold every turn.
    let endpoint = endpoint.initial_stream_window_size(16 << 10);
    let mut stalled = Vec::new();
    for _ in 0..2 * std::thread::available_parallelism().unwrap().get() {
        stalled.push(async {
            let channel = endpoint.connect().await.unwrap();
            let mut client = NamingClient(GrpcClient::set_up_on_channel(channel).await.unwrap());
            client.subscribe("large").await;
            client
        });
    }
    let _stalled = futures_util::future::join_all(stalled).await;
    let mut subscriber = NamingClient::connect(&cluster, 0).await;
    assert_eq!(subscriber.subscribe("large").await, NONE);
    let mut client = NamingClient::connect(&cluster, 0).await;
    for count in [2000, 1999] {
        let expected: Vec<u64> = (1..=count).collect();
        let instances: Vec<_> =
            expected.iter().map(|port| json!({"ip": "10.0.0.1", "port": port})).collect();
        let body = json!({"groupName": "DEFAULT_GROUP", "serviceName": "large",
            "type": "batchRegisterInstance", "instances": instances});
        assert!(client.0.request("BatchInstanceRequest", &body).await.unwrap().is_success());
        within("the large list", NOTIFY_TIMEOUT, subscriber.wait_for_push(&expected)).await;
    }
}

#[tokio::test]
async fn unchanged_list_is_not_pushed_when_client_reconnects() {
    let cluster = Cluster::start(1).await;
    let mut subscriber = NamingClient::connect(&cluster, 0).await;
    assert_eq!(subscriber.subscribe("s").await, NONE);
    let mut before = NamingClient::connect(&cluster, 0).await;
    before.register("s", 80).await;
    subscriber.wait_for_push(&[80]).await;
    let mut after = NamingClient::connect(&cluster, 0).await;
    after.register("s", 80).await;
    // This asserts that the next push is the new subscription's first one, which is sent later than
    // the merge window ends.
    assert_eq!(subscriber.subscribe("other").await, NONE);
    before.register("s", 81).await;
    subscriber.wait_for_push(&[80, 81]).await;
}

#[tokio::test]
async fn unchanged_list_is_not_pushed_to_subscriber_that_joined_after_last_change() {
    let cluster = Cluster::start(1).await;
    let mut before = NamingClient::connect(&cluster, 0).await;
    before.register("s", 80).await;
    let mut subscriber = NamingClient::connect(&cluster, 0).await;
    assert_eq!(subscriber.subscribe("s").await, [80]);
    let mut after = NamingClient::connect(&cluster, 0).await;
    after.register("s", 80).await;
    // As in the previous test, this asserts that no push precedes the new subscription's first one.
    assert_eq!(subscriber.subscribe("other").await, NONE);
    before.register("s", 81).await;
    subscriber.wait_for_push(&[80, 81]).await;
}

#[tokio::test]
async fn only_hyperf_gets_exactly_the_fields_of_its_constructor() {
    let cluster = Cluster::start(1).await;
    let path = "/nacos/v3/admin/ns/instance?serviceName=s&ip=127.0.0.1&port=1";
    assert_eq!(cluster.client(0).call("POST", path).await.unwrap().status, 200);
    let common = "cacheMillis checksum clusters groupName hosts lastRefTime name \
                  reachProtectionThreshold valid";
    for (version, own) in [("Nacos-Hyperf-Client:v3.1", "allIPs"), ("Test:v1", "allIPs allIps")] {
        let address = cluster.nodes()[0].grpc();
        let mut client = GrpcClient::set_up_with_version(address, version).await.unwrap();
        let body = json!({"serviceName": "s", "subscribe": true, "clusters": "DEFAULT"});
        let response = client.request("SubscribeServiceRequest", &body).await.unwrap();
        let info = &response.body["serviceInfo"];
        let mut fields: Vec<_> = info.as_object().unwrap().keys().cloned().collect();
        fields.sort();
        assert_eq!(fields.join(" "), format!("{own} {common}"));
        assert_eq!(info["name"], "s");
        assert_eq!(info["hosts"][0]["instanceId"].is_string(), version.contains("Hyperf"));
    }
}

#[tokio::test]
async fn response_without_request_id_acknowledges_push_of_its_type() {
    let cluster = Cluster::start(1).await;
    let (mut client, key) = (NamingClient::connect(&cluster, 0).await, Key::new("a"));
    client.0.listen(&[(&key, "")]).await.unwrap();
    client.subscribe("s").await;
    let metric = "quorate_grpc_pushes_acknowledged_total";
    let acknowledged = async || cluster.client(0).metric(metric).await.unwrap();
    let respond = async |client: &mut GrpcClient, expected: &str, kind: &str| {
        let push = within("a push", 3 * NOTIFY_TIMEOUT, client.next()).await.unwrap().unwrap();
        assert_eq!(push.kind, format!("{expected}Request"));
        client.send(payload(&format!("{kind}Response"), r#"{"resultCode":200}"#)).await.unwrap();
    };
    client.register("s", 80).await;
    respond(&mut client.0, "NotifySubscriber", "NotifySubscriber").await;
    wait_until_eq(2.0, acknowledged).await;
    cluster.client(0).publish(&key, "1").await.acknowledged();
    // A response of another type acknowledges nothing, so only this push is repeated.
    respond(&mut client.0, "ConfigChangeNotify", "SetupAck").await;
    respond(&mut client.0, "ConfigChangeNotify", "ConfigChangeNotify").await;
    wait_until_eq(3.0, acknowledged).await;
}
