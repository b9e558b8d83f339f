//! An SDK can replace a working connection before it registers on the new one.

use std::time::{Duration, Instant};

use serde_json::json;

use super::application::{keeping_instances, listed};
use super::peer_links::{Cut, PeerLinks, roles};
use crate::harness::{Cluster, GrpcClient, Options, assert_holds, wait_until_eq};

async fn connect(cluster: &Cluster) -> GrpcClient {
    let address = cluster.nodes()[0].grpc();
    GrpcClient::set_up_with_version(address, "Nacos-Python-Client:v3.2.0").await.expect("a setup")
}

async fn register(client: &mut GrpcClient, port: u16) {
    let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": "app",
        "type": "registerInstance", "instance": {"ip": "127.0.0.1", "port": port}});
    assert!(client.request("InstanceRequest", &body).await.expect("a response").is_success());
}

#[tokio::test]
async fn instance_stays_listed_only_if_its_connection_was_replaced() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let (mut exiting, mut replaced) = (connect(&cluster).await, connect(&cluster).await);
    register(&mut exiting, 1).await;
    register(&mut replaced, 2).await;
    // The newer connection has its own instance, so it belongs to another process on the host.
    drop(exiting);
    wait_until_eq(vec![2], async || Vec::from_iter(listed(client).await)).await;

    let replacement = connect(&cluster).await;
    drop(replaced);
    let is_listed = async || listed(client).await.contains(&2);
    assert_holds("the instance", Duration::from_secs(2), is_listed).await;
    drop(replacement);
}

#[tokio::test]
async fn instance_outlasts_brief_connection_until_sdk_registers_again() {
    let cluster = Cluster::start(1).await;
    let address = cluster.nodes()[0].grpc();
    for (version, seconds) in [("Nacos-Go-Client:v2.3.5", 1), ("Nacos-Java-Client:v3.2.1", 4)] {
        let mut sdk = GrpcClient::set_up_with_version(address, version).await.unwrap();
        register(&mut sdk, 1).await;
        let closed_at = Instant::now();
        drop(sdk);
        wait_until_eq(0, async || listed(cluster.client(0)).await.len()).await;
        assert!(closed_at.elapsed() >= Duration::from_secs(seconds), "{version}");
    }
}

#[tokio::test]
#[ignore = "faults: waits for a broken link to time out"]
async fn moved_instance_stays_listed_when_link_to_its_new_node_breaks() {
    let (cluster, links) = PeerLinks::start(3, &Options::default()).await;
    let [old, new, third] = roles(&cluster).await;
    let mut sdk = GrpcClient::set_up(cluster.nodes()[old].grpc()).await.unwrap();
    register(&mut sdk, 1).await;
    keeping_instances(&cluster, 1, async {
        let reload = "/nacos/v2/core/loader/reloadCurrent?count=0";
        assert_eq!(cluster.client(old).get_path(reload).await.unwrap().text(), "success");
        drop(sdk);
        let from_process = Some(cluster.nodes()[third].id());
        links.set(Cut { from_process, only_to: Some(new), ..Cut::default() });
        let mut sdk = GrpcClient::set_up(cluster.nodes()[new].grpc()).await.unwrap();
        register(&mut sdk, 1).await;
        let is_listed = async || listed(cluster.client(third)).await.contains(&1);
        assert_holds("the instance", Duration::from_secs(8), is_listed).await;
    })
    .await;
}
