//! UDP push of service changes to Nacos 1.x clients.

use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::net::UdpSocket;

use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{Cluster, GrpcClient, wait_until, within};

/// A simulated Nacos 1.x naming client with its UDP socket.
struct UdpClient {
    socket: UdpSocket,
    port: u16,
}

impl UdpClient {
    async fn new() -> Self {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = socket.local_addr().unwrap().port();
        Self { socket, port }
    }

    /// Queries the instances of service `s`, which also subscribes to UDP pushes.
    async fn query(&self, cluster: &Cluster, agent: &str) -> Value {
        let port = self.port;
        let path = format!(
            "/nacos/v1/ns/instance/list?serviceName=G%40%40s&clientIP=127.0.0.1&udpPort={port}"
        );
        let response = cluster.client(0).get_with(&path, &[("User-Agent", agent)]).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        serde_json::from_str(response.text()).unwrap()
    }

    /// Receives the next push. Returns its JSON, whether it was compressed, and its sender.
    async fn receive_push(&self) -> (Value, bool, SocketAddr) {
        let mut buffer = vec![0; 65_535];
        let received =
            within("a UDP push", NOTIFY_TIMEOUT, self.socket.recv_from(&mut buffer)).await;
        let (length, from) = received.unwrap();
        let datagram = &buffer[..length];
        let is_compressed = datagram.starts_with(&[0x1f, 0x8b]);
        let mut text = Vec::new();
        if is_compressed {
            flate2::read::GzDecoder::new(datagram).read_to_end(&mut text).unwrap();
        } else {
            text.extend_from_slice(datagram);
        }
        let packet: Value = serde_json::from_slice(&text).expect("JSON");
        assert_eq!(packet["type"], "dom");
        (packet, is_compressed, from)
    }

    async fn acknowledge(&self, packet: &Value, to: SocketAddr) {
        let id = packet["lastRefTime"].as_u64().expect("a number").to_string();
        let ack = json!({"type": "push-ack", "lastRefTime": id, "data": ""}).to_string();
        self.socket.send_to(ack.as_bytes(), to).await.unwrap();
    }
}

fn ports(list: &Value) -> Vec<u64> {
    let hosts = list["hosts"].as_array().expect("hosts");
    hosts.iter().map(|host| host["port"].as_u64().expect("a port")).collect()
}

fn data(packet: &Value) -> Value {
    serde_json::from_str(packet["data"].as_str().expect("a text")).expect("JSON in it")
}

async fn register(client: &mut GrpcClient, ports: std::ops::Range<u16>) {
    let instances: Vec<_> = ports.map(|port| json!({"ip": "10.0.0.1", "port": port})).collect();
    let body = json!({"namespace": "public", "groupName": "G", "serviceName": "s",
        "type": "batchRegisterInstance", "instances": instances});
    assert!(client.request("BatchInstanceRequest", &body).await.unwrap().is_success());
}

#[tokio::test]
async fn udp_push_notifies_client_after_query() {
    let cluster = Cluster::start(1).await;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    register(&mut client, 80..81).await;
    let (old, other) = (UdpClient::new().await, UdpClient::new().await);
    assert_eq!(ports(&other.query(&cluster, "Nacos-Php-Client:v1.0.0").await), [80]);
    assert_eq!(ports(&old.query(&cluster, "Nacos-Java-Client:v1.4.8").await), [80]);
    let (first, is_compressed, from) = old.receive_push().await;
    let list = data(&first);
    assert_eq!((ports(&list), is_compressed, &list["name"]), (vec![80], false, &json!("G@@s")));
    assert_eq!(list.get("groupName"), None);
    old.acknowledge(&first, from).await;
    let count = || cluster.client(0).metric("quorate_naming_udp_acknowledged_total");
    let acknowledged = async |expected: f64| (count().await.ok() == Some(expected)).then_some(());
    // Wait before causing the next push, which would supersede this one.
    wait_until("the first is acknowledged", NOTIFY_TIMEOUT, || acknowledged(1.0)).await;
    register(&mut client, 80..100).await;
    let (second, is_compressed, from) = old.receive_push().await;
    assert_eq!((ports(&data(&second)).len(), is_compressed), (20, true));
    assert!(second["lastRefTime"].as_u64() > first["lastRefTime"].as_u64());
    old.acknowledge(&second, from).await;
    wait_until("both are acknowledged", NOTIFY_TIMEOUT, || acknowledged(2.0)).await;
    // The PHP client does not support UDP push.
    let silent = tokio::time::timeout(Duration::from_millis(1), other.socket.readable()).await;
    assert!(silent.is_err(), "pushed to a client without UDP support");
}

/// Some clients, such as the Node.js SDK, treat any difference between a push and a query result as
/// an instance change, so the two must be equal.
#[tokio::test]
async fn udp_push_matches_query_result() {
    let cluster = Cluster::start(1).await;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    register(&mut client, 80..82).await;
    for (agent, has_valid) in
        [("Nacos-Java-Client:v1.0.0", false), ("Nacos-Go-Client:v1.0.1", true)]
    {
        let old = UdpClient::new().await;
        let listed = old.query(&cluster, agent).await;
        let (packet, _, _) = old.receive_push().await;
        assert_eq!(data(&packet)["hosts"], listed["hosts"], "{agent}");
        assert_eq!(listed["hosts"][0].get("valid").is_some(), has_valid, "{agent}");
    }
}
