//! Which instance lists are pushed to gRPC subscribers, and in which order.

use serde_json::json;
use tonic::transport::Endpoint;

use super::service_discovery::{NONE, NamingClient, ports};
use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{Cluster, GrpcClient, within};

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
