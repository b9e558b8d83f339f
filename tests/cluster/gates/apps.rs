//! Simulated applications, which listen to a config as the SDKs do.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use quorate_core::content::Md5;
use serde_json::{Value, json};

use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, Options, payload, wait_until_eq,
};

/// Timeout for a rollout to reach a state on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts three nodes that sample clients 20 times as often as by default.
pub(super) async fn fast_cluster() -> Cluster {
    let options = Options::default().stable_leader().with("--rollout-check-interval", "250ms");
    let cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    cluster
}

/// Starts one node with the timing of [`fast_cluster`].
pub(super) async fn fast_node() -> Cluster {
    let options = Options::default().with("--rollout-check-interval", "250ms");
    let cluster = Cluster::start_standalone(&options).await;
    cluster.wait_for_feature_level().await;
    cluster
}

/// Publishes `v1`, and waits until all nodes have it.
pub(super) async fn create(cluster: &Cluster, data_id: &str) -> Key {
    let key = Key::new(data_id);
    cluster.client(0).publish(&key, "v1").await.acknowledged();
    for client in cluster.clients() {
        wait_until_eq(Some("v1".to_owned()), async || client.read(&key).await).await;
    }
    key
}

pub(super) async fn wait_for_listeners(client: &Client, key: &Key, count: usize) {
    let path = format!("/quorate/v1/configs/clients?group={}&dataId={}", key.group, key.data_id);
    wait_until_eq(json!(count), async || {
        let response = client.get_path(&path).await.unwrap();
        serde_json::from_slice::<Value>(&response.body).unwrap()["total"].take()
    })
    .await;
}

/// Listens over HTTP from the address `ip` until the content is `last`, and then disconnects.
pub(super) fn poll_until(
    node: &Client,
    ip: Ipv4Addr,
    key: &Key,
    last: &'static str,
) -> impl Future<Output = ()> + use<> {
    let (client, key) = (node.with_source_ip(ip), key.clone());
    async move {
        while let Some(content) = client.read(&key).await.filter(|content| content != last) {
            let hold = Duration::from_secs(30);
            client.poll(&[ListenEntry::new(&key, &content)], hold).await.unwrap();
        }
    }
}

/// Opens a gRPC connection that reports the address `ip` and these labels.
pub(crate) async fn connect(node: SocketAddr, ip: &str, labels: Value) -> GrpcClient {
    let mut client = GrpcClient::connect(node).await.unwrap();
    let body = json!({"clientVersion": "Test:v1", "abilityTable": {}, "labels": labels});
    let mut setup = payload("ConnectionSetupRequest", body.to_string());
    ip.clone_into(&mut setup.metadata.as_mut().unwrap().client_ip);
    client.open_stream(setup).await.unwrap();
    assert_eq!(client.next().await.unwrap().unwrap().kind, "SetupAckRequest");
    client
}

/// Reads a config and listens to it. Returns the content.
pub(super) async fn listen(client: &mut GrpcClient, key: &Key) -> String {
    loop {
        let content = client.query(key).await.unwrap().unwrap();
        let md5 = Md5::compute(content.as_bytes()).to_string();
        if client.listen(&[(key, &md5)]).await.unwrap().is_empty() {
            return content;
        }
    }
}

/// Waits for a change notification, and then returns the new content.
pub(super) async fn next_content(client: &mut GrpcClient, key: &Key) -> String {
    let push = client.next_push("ConfigChangeNotifyRequest");
    crate::harness::within("a change notification", TIMEOUT, push).await.unwrap();
    listen(client, key).await
}
