//! Requests to the rollout routes, and clients that listen to configs.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, Options, ReadConsistency, TestResponse, payload,
    wait_until, wait_until_eq,
};

pub(super) const ROLLOUTS: &str = "/quorate/v1/rollouts";
/// Timeout for a rollout to reach a state on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

/// Returns options with which the shortest bake time is 6 times `interval`.
pub(super) fn with_interval(interval: &str) -> Options {
    Options::default().with("--rollout-check-interval", interval)
}

pub(super) async fn start_standalone(interval: &str) -> Cluster {
    let cluster = Cluster::start_standalone(&with_interval(interval)).await;
    cluster.wait_for_feature_level().await;
    cluster
}

pub(super) fn now_ms() -> u64 {
    u64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap()
}

/// Publishes `v1` to a new key.
pub(super) async fn config(client: &Client, data_id: &str) -> Key {
    let key = Key::new(data_id);
    client.publish(&key, "v1").await.acknowledged();
    key
}

/// Returns a request that publishes `v2` to `keys`, with the fields of `extra`.
pub(super) fn request(keys: &[&Key], mut extra: Value) -> Value {
    let publish = |key: &&Key| json!({"publish": {"group": key.group, "dataId": key.data_id, "content": "v2"}});
    extra["changes"] = keys.iter().map(publish).collect();
    extra
}

/// Returns the `strategy` field for a first step that lasts for an hour.
pub(super) fn slow_strategy(mut first: Value) -> Value {
    first["bake"] = "1h".into();
    json!({"strategy": {"steps": [first, {"percent": 100, "bake": "1h"}]}})
}

pub(super) fn body(response: &TestResponse) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_else(|_| panic!("{}", response.text()))
}

pub(super) async fn post(client: &Client, request: &Value) -> TestResponse {
    client.post_json(ROLLOUTS, &request.to_string()).await.unwrap()
}

/// Creates a rollout and returns its ID.
pub(super) async fn create(client: &Client, request: &Value) -> u64 {
    let response = post(client, request).await;
    assert_eq!(response.status, 201, "{}", response.text());
    body(&response)["id"].as_u64().unwrap()
}

pub(super) async fn try_act(client: &Client, id: u64, action: &str) -> TestResponse {
    client.post_json(&format!("{ROLLOUTS}/{id}/{action}"), "").await.unwrap()
}

pub(super) async fn act(client: &Client, id: u64, action: &str) -> Value {
    let response = try_act(client, id, action).await;
    assert_eq!(response.status, 200, "{}", response.text());
    body(&response)
}

pub(super) async fn get(client: &Client, path: &str) -> Value {
    let response = client.get_path(&format!("{ROLLOUTS}{path}")).await.unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    body(&response)
}

/// Waits until a rollout satisfies `condition`, and returns it. Panics if it ends first.
pub(super) async fn wait_for(
    client: &Client,
    id: u64,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    wait_until("the rollout", 2 * TIMEOUT, async || {
        sleep(Duration::from_millis(30)).await;
        let response = client.get_path(&format!("{ROLLOUTS}/{id}")).await.ok()?;
        let rollout = (response.status == 200).then(|| body(&response))?;
        if condition(&rollout) {
            return Some(rollout);
        }
        let is_open = ["pending", "running", "paused"].iter().any(|it| rollout["state"] == *it);
        assert!(is_open && tokio::time::Instant::now() < deadline, "{rollout:#}");
        None
    })
    .await
}

pub(super) async fn wait_for_state(client: &Client, id: u64, state: &str) -> Value {
    wait_for(client, id, |rollout| rollout["state"] == state).await
}

/// Returns the names of a rollout's timeline entries.
pub(super) fn events(rollout: &Value) -> Vec<&str> {
    rollout["timeline"].as_array().unwrap().iter().map(|it| it["event"].as_str().unwrap()).collect()
}

/// Returns the address of the simulated application with this number.
pub(super) const fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, number + 1)
}

/// Starts applications that listen to `keys` over HTTP, and move to the next node if theirs fails.
/// Returns once all of them listen. They stop when the result is dropped.
pub(super) async fn start_listeners(cluster: &Cluster, keys: &[&Key], count: u8) -> JoinSet<()> {
    let nodes: Vec<SocketAddr> = cluster.clients().iter().map(Client::address).collect();
    let mut listeners = JoinSet::new();
    for number in 0..count {
        let (nodes, keys) = (nodes.clone(), keys.iter().copied().cloned().collect::<Vec<_>>());
        listeners.spawn(async move {
            for node in nodes.iter().cycle().skip(number.into()) {
                let client = Client::new(*node).with_source_ip(address(number));
                while listen_once(&client, &keys).await.is_some() {}
                // Do not spin while all nodes are down.
                sleep(Duration::from_millis(20)).await;
            }
        });
    }
    let path = format!("/quorate/v1/configs/clients?group=G&dataId={}", keys[0].data_id);
    let total = async || body(&cluster.client(0).get_path(&path).await.unwrap())["total"].take();
    wait_until_eq(json!(count), total).await;
    listeners
}

async fn listen_once(client: &Client, keys: &[Key]) -> Option<()> {
    let mut entries = Vec::new();
    for key in keys {
        let response = client.get(key, ReadConsistency::Local).await.ok()?;
        entries.push(ListenEntry::new(key, (response.status == 200).then(|| response.text())?));
    }
    let response = client.poll(&entries, Duration::from_secs(30)).await.ok()?;
    (response.status == 200).then_some(())
}

/// Returns the numbers of the applications, of the first `count`, to which a node serves `v2`.
pub(super) async fn updated(node: &Client, key: &Key, count: u8) -> Vec<u8> {
    let mut updated = Vec::new();
    for number in 0..count {
        if node.with_source_ip(address(number)).read(key).await.as_deref() == Some("v2") {
            updated.push(number);
        }
    }
    updated
}

/// Opens a gRPC connection to the first node, as the application with this number.
pub(super) async fn grpc_client(cluster: &Cluster, number: u8) -> GrpcClient {
    let mut client = GrpcClient::connect(cluster.nodes()[0].grpc()).await.unwrap();
    let mut setup =
        payload("ConnectionSetupRequest", r#"{"clientVersion":"Test:v1","abilityTable":{}}"#);
    setup.metadata.as_mut().unwrap().client_ip = address(number).to_string();
    client.open_stream(setup).await.unwrap();
    assert_eq!(client.next().await.unwrap().unwrap().kind, "SetupAckRequest");
    client
}
