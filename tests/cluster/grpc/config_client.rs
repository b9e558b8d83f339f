//! The gRPC config API: listening and publishing across nodes, and misbehaving clients.

use std::time::{Duration, Instant};

use quorate_core::content::Md5;
use serde_json::json;

use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{
    Cluster, GrpcClient, GrpcMessage, Key, Options, READY_TIMEOUT, assert_holds, payload, within,
};

const CHANGED: &str = "ConfigChangeNotifyRequest";

/// Connects one client to each node.
async fn clients(cluster: &Cluster) -> Vec<GrpcClient> {
    let mut clients = Vec::new();
    for node in cluster.nodes() {
        clients.push(GrpcClient::set_up(node.grpc()).await.expect("a set up connection"));
    }
    clients
}

async fn expect_change_push(client: &mut GrpcClient, key: &Key) -> GrpcMessage {
    let push = within("a push", NOTIFY_TIMEOUT, client.next_push(CHANGED)).await.expect("a push");
    assert_eq!(push.body["dataId"], json!(key.data_id), "{push:?}");
    assert_eq!(push.body.get("tenant"), None, "the client specified no namespace");
    push
}

fn md5(content: &str) -> String {
    Md5::compute(content.as_bytes()).to_string()
}

#[tokio::test]
async fn listeners_on_all_nodes_are_notified_of_publish_on_any() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("heard-by-grpc");
    let mut clients = clients(&cluster).await;
    for client in &mut clients {
        assert_eq!(client.listen(&[(&key, "")]).await.unwrap(), Vec::<String>::new());
    }
    let mut content = String::new();
    for publisher in 0..3 {
        content = format!("published at {publisher}");
        let response = clients[publisher].publish(&key, &content).await.unwrap();
        assert!(response.is_success(), "{response:?}");
        for client in &mut clients {
            expect_change_push(client, &key).await;
            // A notified client reads the new value.
            assert_eq!(client.query(&key).await.unwrap().as_ref(), Some(&content));
            let differs = client.listen(&[(&key, &md5(&content))]).await.unwrap();
            assert_eq!(differs, Vec::<String>::new());
        }
    }
    // Publishing the same content is not a change. A change that the client missed is reported when
    // it listens again.
    clients[0].publish(&key, &content).await.unwrap();
    let differs = clients[1].listen(&[(&key, &md5("other"))]).await.unwrap();
    assert_eq!(differs, std::slice::from_ref(&key.data_id));
    cluster.client(2).remove(&key).await.acknowledged();
    for client in &mut clients {
        expect_change_push(client, &key).await;
        assert_eq!(client.query(&key).await.unwrap(), None);
    }
}

/// The Java SDK sends the type `text` whenever the caller specifies no type, so `text` from that
/// SDK must not replace the stored type.
#[tokio::test]
async fn publish_keeps_stored_type_when_unspecified() {
    let cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    let rules = Key { data_id: "validation.json".to_owned(), group: "QUORATE".to_owned() };
    cluster.client(0).publish(&rules, "{\"wellFormed\":[\"json\"]}").await.acknowledged();
    let json = "/nacos/v1/cs/configs?dataId=k&group=G&type=json&content=%7B%7D";
    assert_eq!(cluster.client(0).call("POST", json).await.unwrap().text(), "true");
    let key = Key::new("k");
    let mut clients = Vec::new();
    for (node, version) in [(1, "Nacos-Java-Client:v3.1.0"), (2, "Nacos-Go-Client:v2.3.5")] {
        let client = GrpcClient::set_up_with_version(cluster.nodes()[node].grpc(), version).await;
        clients.push((client.unwrap(), version));
    }
    for (client, version) in &mut clients {
        let additions =
            if version.contains("Java") { json!({"type": "text"}) } else { json!({"type": ""}) };
        let mut publish = async |content: &str| {
            let body =
                json!({"dataId": "k", "group": "G", "content": content, "additionMap": additions});
            client.request("ConfigPublishRequest", &body).await.unwrap()
        };
        assert!(publish("{\"a\":1}").await.is_success());
        let rejected = publish("{").await;
        assert!(
            rejected.error_code() == 400 && rejected.text.contains("invalid JSON"),
            "{rejected:?}"
        );
        let response = client
            .request("ConfigQueryRequest", &json!({"dataId": "k", "group": "G"}))
            .await
            .unwrap();
        assert_eq!(response.body["contentType"], "json", "{version}");
    }
    let rejected = cluster.client(2).try_publish(&key, "{").await.unwrap();
    assert_eq!(rejected.status, 400, "over HTTP, too");
    // An explicit type still replaces the stored type.
    let text = "/nacos/v1/cs/configs?dataId=k&group=G&type=text&content=%7B";
    assert_eq!(cluster.client(1).call("POST", text).await.unwrap().text(), "true");
}

/// A node that has not applied the previous write must still validate against the type that it set,
/// and must not treat the config as new.
#[tokio::test]
async fn validation_uses_type_just_set_through_other_node() {
    let cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    let rules = Key { data_id: "validation.json".to_owned(), group: "QUORATE".to_owned() };
    cluster.client(0).publish(&rules, "{\"wellFormed\":[\"json\"]}").await.acknowledged();
    cluster.wait_converged().await;
    for number in 0..120 {
        let (one, other) = (cluster.client(number % 3), cluster.client((number + 1) % 3));
        let path = format!("/nacos/v1/cs/configs?dataId=k{number}&group=G");
        let json = one.call("POST", &format!("{path}&type=json&content=%7B%7D")).await.unwrap();
        assert_eq!(json.text(), "true");
        let release: &[_] = if number % 2 == 0 { &[] } else { &[("betaIps", "10.0.0.1")] };
        let rejected = other.post_with(&format!("{path}&content=%7B"), release).await.unwrap();
        assert_eq!(rejected.status, 400, "{number}: {rejected:?}");
    }
}

/// Since Nacos 3.3, a client sends the MD5 of its local copy.
#[tokio::test]
async fn query_returns_not_modified_when_local_md5_matches() {
    let cluster = Cluster::start(1).await;
    cluster.client(0).publish(&Key::new("k"), "content").await.acknowledged();
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for (local, code, content) in [
        (md5("content"), 304, None),
        (md5("other"), 0, Some("content")),
        (String::new(), 0, Some("content")),
    ] {
        let body = json!({"dataId": "k", "group": "G", "localMd5": local});
        let response = client.request("ConfigQueryRequest", &body).await.unwrap();
        assert_eq!(
            (response.error_code(), response.body["content"].as_str()),
            (code, content),
            "{response:?}"
        );
        assert_eq!(
            (response.is_success(), &response.body["md5"]),
            (code == 0, &json!(md5("content")))
        );
    }
}

#[tokio::test]
async fn listener_is_notified_after_leader_failure() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("through-an-election");
    let leader = cluster.leader().await;
    let mut clients = clients(&cluster).await;
    for client in &mut clients {
        client.listen(&[(&key, "")]).await.unwrap();
    }
    cluster.node(leader).kill();
    let stream_end = within("the end of the stream", NOTIFY_TIMEOUT, clients[leader].next()).await;
    assert!(!matches!(stream_end, Ok(Some(_))), "{stream_end:?}");
    let [one, other] = [(leader + 1) % 3, (leader + 2) % 3];
    let response = clients[one].publish(&key, "by the new leader").await.unwrap();
    assert!(response.is_success(), "{response:?}");
    for at in [one, other] {
        expect_change_push(&mut clients[at], &key).await;
    }
    // The killed node's client reconnects to another node and misses no change.
    let mut moved = GrpcClient::set_up(cluster.nodes()[other].grpc()).await.unwrap();
    let differs = moved.listen(&[(&key, "")]).await.unwrap();
    assert_eq!(differs, std::slice::from_ref(&key.data_id));
}

#[tokio::test]
async fn listener_is_notified_on_node_that_catches_up() {
    let mut cluster = Cluster::start_with(3, &Options::small_log()).await;
    let key = Key::new("in-a-snapshot");
    let lagging = cluster.followers().await[0];
    cluster.node(lagging).signal("STOP");
    let (one, content) = (cluster.client((lagging + 1) % 3).clone(), "x".repeat(4000));
    for number in 0..300 {
        one.publish(&Key::new(format!("fill{}", number % 10)), &format!("{number}{content}"))
            .await
            .acknowledged();
    }
    cluster.node(lagging).signal("CONT");
    let mut client = GrpcClient::set_up(cluster.nodes()[lagging].grpc()).await.unwrap();
    client.listen(&[(&key, "")]).await.unwrap();
    one.publish(&key, "after").await.acknowledged();
    let push = within("a push", READY_TIMEOUT, client.next_push(CHANGED)).await.unwrap();
    assert_eq!(push.body["dataId"], json!(key.data_id));
}

#[tokio::test]
async fn push_is_retried_when_unacknowledged() {
    let cluster = Cluster::start(1).await;
    let key = Key::new("unheard");
    let mut client = clients(&cluster).await.remove(0);
    client.listen(&[(&key, "")]).await.unwrap();
    cluster.client(0).publish(&key, "1").await.acknowledged();
    let first = within("a push", NOTIFY_TIMEOUT, client.next()).await.unwrap().unwrap();
    let start = Instant::now();
    // While a push is unacknowledged, no other push is sent for the key.
    cluster.client(0).publish(&key, "2").await.acknowledged();
    let again =
        within("the repeated push", 2 * NOTIFY_TIMEOUT, client.next()).await.unwrap().unwrap();
    let took = start.elapsed().as_millis();
    assert!(
        (4000..8500).contains(&took),
        "expected a retry after 3 s + 2 s, got one after {took} ms"
    );
    assert_eq!((&again.kind, &again.body["dataId"]), (&first.kind, &first.body["dataId"]));
    assert_ne!(again.body["requestId"], first.body["requestId"]);
    client.acknowledge(&again).await.unwrap();
    let lost = cluster.client(0).metric("quorate_grpc_pushes_lost_total").await.unwrap();
    assert!(lost >= 1.0, "{lost}");
}

#[tokio::test]
#[ignore = "faults: waits for repeated pushes"]
async fn push_is_repeated_for_go_and_csharp_clients() {
    let cluster = Cluster::start(1).await;
    let (key, address) = (Key::new("forgotten"), cluster.nodes()[0].grpc());
    let mut go = GrpcClient::set_up_with_version(address, "Nacos-Go-Client:v2.2.7").await.unwrap();
    let mut csharp =
        GrpcClient::set_up_with_version(address, "Nacos-CSharp-Client:v1.3.10").await.unwrap();
    let mut other = GrpcClient::set_up(address).await.unwrap();
    for client in [&mut go, &mut csharp, &mut other] {
        client.listen(&[(&key, "")]).await.unwrap();
    }
    cluster.client(0).publish(&key, "1").await.acknowledged();
    expect_change_push(&mut other, &key).await;
    for renotified in [&mut go, &mut csharp] {
        expect_change_push(renotified, &key).await;
        expect_change_push(renotified, &key).await;
        renotified.listen(&[(&key, &md5("1"))]).await.unwrap();
    }
    for client in [&mut go, &mut csharp, &mut other] {
        let extra = tokio::time::timeout(Duration::from_secs(5), client.next_push(CHANGED)).await;
        assert!(extra.is_err(), "unexpected extra push: {extra:?}");
    }
}

/// Some clients fetch a config that is reported as changed, but do not then listen with the new
/// MD5. They must still be notified when the content returns to the MD5 that they last sent.
#[tokio::test]
async fn listener_is_notified_when_content_reverts() {
    let cluster = Cluster::start(1).await;
    let key = Key::new("back");
    let mut client = clients(&cluster).await.remove(0);
    for content in ["1", "2"] {
        cluster.client(0).publish(&key, content).await.acknowledged();
    }
    let changed = client.listen(&[(&key, &md5("1"))]).await.unwrap();
    assert_eq!(changed.len(), 1);
    assert_eq!(client.query(&key).await.unwrap().as_deref(), Some("2"));
    cluster.client(0).publish(&key, "1").await.acknowledged();
    expect_change_push(&mut client, &key).await;
}

#[tokio::test]
#[ignore = "faults: fills the buffers of a connection"]
async fn slow_reader_does_not_delay_other_clients() {
    let cluster = Cluster::start(1).await;
    let keys: Vec<Key> = (0..2000).map(|number| Key::new(format!("slow-{number}"))).collect();
    let pairs: Vec<(&Key, &str)> = keys.iter().map(|key| (key, "")).collect();
    let mut slow = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let mut other = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for client in [&mut slow, &mut other] {
        assert_eq!(client.listen(&pairs).await.unwrap(), Vec::<String>::new());
    }
    // `slow` reads nothing while each key changes several times.
    for round in 0..3 {
        for (number, key) in keys.iter().enumerate().step_by(10) {
            cluster.client(0).publish(key, &format!("{round}")).await.acknowledged();
            // Send health checks, because the server closes connections that stay idle.
            if number % 200 == 0 {
                for client in [&mut slow, &mut other] {
                    client.request("HealthCheckRequest", &json!({})).await.unwrap();
                }
            }
        }
    }
    let last = &keys[1990];
    loop {
        let push = within("a push for the last key", READY_TIMEOUT, other.next_push(CHANGED))
            .await
            .unwrap();
        if push.body["dataId"] == json!(last.data_id) {
            break;
        }
    }
    // Notifications are coalesced to one per key.
    let waiting = cluster.client(0).metric("quorate_grpc_pushes_waiting").await.unwrap();
    assert!(waiting <= 2.0 * 200.0, "{waiting} notifications are queued");
}

#[tokio::test]
async fn content_round_trips_when_larger_than_flow_control_window() {
    let cluster = Cluster::start(1).await;
    let mut clients = vec![
        GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap(),
        GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap(),
    ];
    let key = Key::new("large");
    for size in [20_000, 70_000, 3_000_000] {
        let content: String = ('a'..='z').cycle().take(size).collect();
        let response = clients[0].publish(&key, &content).await.unwrap();
        assert!(response.is_success(), "{response:?}");
        for client in &mut clients {
            assert!(client.query(&key).await.unwrap() == Some(content.clone()), "{size}");
        }
    }
}

#[tokio::test]
#[ignore = "faults: waits for the 20 s liveness probe"]
async fn idle_connection_is_probed_then_closed() {
    let cluster = Cluster::start(1).await;
    let mut client = clients(&cluster).await.remove(0);
    let probe = within("a liveness probe", Duration::from_secs(25), client.next()).await;
    let probe = probe.unwrap().unwrap();
    assert_eq!(probe.kind, "ClientDetectionRequest");
    let ended = within("the end of the stream", Duration::from_secs(10), client.next()).await;
    assert_eq!(ended.unwrap(), None, "the stream must end without an error");
    let response = client.request("HealthCheckRequest", &json!({})).await;
    // Either the connection is closed, or the channel reconnected without connection setup.
    assert!(
        response.as_ref().map_or(true, |response| response.error_code() == 301),
        "{response:?}"
    );
}

#[tokio::test]
async fn health_check_error_escalates_for_unregistered_connection() {
    let cluster = Cluster::start(1).await;
    let mut client = GrpcClient::connect(cluster.nodes()[0].grpc()).await.unwrap();
    // The Python and Go SDKs take error 301 to mean that the node is starting, and do not
    // reconnect. Later health checks therefore get error 500.
    for code in [301, 500, 500] {
        let response = client.request("HealthCheckRequest", &json!({})).await.unwrap();
        assert_eq!(response.error_code(), code, "{response:?}");
    }
    let response = client.listen(&[(&Key::new("unregistered"), "")]).await;
    assert!(response.is_err_and(|response| response.to_string().contains("301")), "other requests");
}

#[tokio::test]
#[ignore = "faults: waits for the 20 s liveness probe"]
async fn server_check_counts_as_activity() {
    let cluster = Cluster::start(1).await;
    let mut client = clients(&cluster).await.remove(0);
    // The server probes a connection after 20 s without requests. A request every 4 s must prevent
    // that.
    for _ in 0..6 {
        let response = tokio::time::timeout(Duration::from_secs(4), client.next()).await;
        assert!(response.is_err(), "{response:?}");
        assert!(client.request("ServerCheckRequest", &json!({})).await.unwrap().is_success());
    }
}

#[tokio::test]
async fn push_streams_are_limited_per_connection() {
    let cluster = Cluster::start(1).await;
    let mut client = clients(&cluster).await.remove(0);
    let mut others = Vec::new();
    let rejected = loop {
        let mut other = client.share_connection();
        match other.open_stream(payload("HealthCheckResponse", "{}")).await {
            Ok(()) => others.push(other),
            Err(error) => break error,
        }
        assert!(others.len() < 16);
    };
    let status = rejected.downcast_ref::<tonic::Status>().map(tonic::Status::code);
    assert_eq!((others.len(), status), (15, Some(tonic::Code::ResourceExhausted)));
    assert!(client.request("HealthCheckRequest", &json!({})).await.unwrap().is_success());
}

/// A client may send its connection setup and its first request concurrently, so a request that
/// arrives first must wait for the setup.
#[tokio::test]
async fn request_succeeds_when_it_arrives_before_setup() {
    let cluster = Cluster::start(1).await;
    let mut client = GrpcClient::connect(cluster.nodes()[0].grpc()).await.unwrap();
    client.open_stream(payload("HealthCheckResponse", "{}")).await.unwrap();
    let sender = client.stream_sender();
    let setup = async {
        // Sleep, because no event shows that the request has arrived and is waiting for the setup.
        tokio::time::sleep(Duration::from_millis(50)).await;
        sender.send(payload("ConnectionSetupRequest", "{}")).await.unwrap();
    };
    let (key, body) = (Key::new("early"), json!({}));
    let (response, ()) = tokio::join!(client.request("HealthCheckRequest", &body), setup);
    assert!(response.unwrap().is_success());
    assert_eq!(client.query(&key).await.unwrap(), None);
}

#[tokio::test]
async fn streams_end_cleanly_on_shutdown() {
    let mut cluster = Cluster::start(1).await;
    let mut client = clients(&cluster).await.remove(0);
    let address = cluster.nodes()[0].grpc();
    let mut python =
        GrpcClient::set_up_with_version(address, "Nacos-Python-Client:v3.2.0").await.unwrap();
    cluster.node(0).signal("TERM");
    // The Python SDK does not notice a stream that ends without an error, so its stream must end
    // with UNAVAILABLE.
    let ended = within("the end of the stream", NOTIFY_TIMEOUT, python.next()).await.unwrap_err();
    let status = ended.downcast_ref::<tonic::Status>().map(tonic::Status::code);
    assert_eq!(status, Some(tonic::Code::Unavailable), "{ended:#}");
    // Other clients reconnect to another server whenever their stream ends, so it ends without an
    // error.
    let ended = within("the end of the stream", NOTIFY_TIMEOUT, client.next()).await;
    assert!(matches!(ended, Ok(None)), "{ended:?}");
    let status = cluster.node(0).wait_exit(Duration::from_secs(10)).await;
    assert!(status.success(), "{status}");
}

#[tokio::test]
async fn malformed_input_changes_nothing() {
    let cluster = Cluster::start(1).await;
    let mut client = clients(&cluster).await.remove(0);
    let deep = "[".repeat(100_000);
    let bodies: [&[u8]; 5] = [b"\xff\xfe", b"{", b"", deep.as_bytes(), b"{\"dataId\":{}}"];
    for body in bodies {
        for kind in ["ConfigPublishRequest", "ConfigRemoveRequest", "ConfigQueryRequest"] {
            let response = client.request_bytes(kind, body).await.unwrap();
            assert!(!response.is_success(), "{kind} {response:?}");
        }
    }
    for stray in ["ConfigChangeNotifyResponse", "NoSuchRequest", ""] {
        client.send(payload(stray, "{bad")).await.unwrap();
    }
    let response = client.request("HealthCheckRequest", &json!({})).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    assert_holds("the node", Duration::from_millis(200), async || {
        cluster.client(0).is_ready().await
    })
    .await;
}
