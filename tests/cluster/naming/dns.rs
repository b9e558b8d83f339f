//! Service discovery over DNS, tested with `dig` (Debian package bind9-dnsutils) and with raw
//! queries.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use hickory_proto::op::{Edns, Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use crate::harness::{Cluster, GrpcClient, Node, Options, READY_TIMEOUT, wait_until, within};

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts a node that serves DNS. Returns it with a gRPC client and the DNS address.
async fn start() -> (Cluster, GrpcClient, SocketAddr) {
    let options = Options::default().with("--dns-listen", "127.0.0.1:0");
    let cluster = Cluster::start_standalone(&options).await;
    let node = &cluster.nodes()[0];
    let server = dns_address(node).await;
    let mut client = GrpcClient::set_up(node.grpc()).await.expect("a connection");
    // Wait until the node's instance registry is synchronized, because DNS returns SERVFAIL until
    // then. The node holds this list request until that moment.
    let list = client.request("ServiceListRequest", &json!({"pageNo": 1, "pageSize": 1})).await;
    assert!(list.expect("a list").is_success());
    (cluster, client, server)
}

/// Returns the DNS address of a node that was started with `--dns-listen 127.0.0.1:0`.
pub(crate) async fn dns_address(node: &Node) -> SocketAddr {
    let path = node.data_dir().join("ports.json");
    let ports = wait_until("the ports", READY_TIMEOUT, async || std::fs::read(&path).ok()).await;
    let ports: Value = serde_json::from_slice(&ports).expect("JSON");
    let port = ports["dns"].as_u64().and_then(|port| u16::try_from(port).ok()).expect("a port");
    (Ipv4Addr::LOCALHOST, port).into()
}

async fn register(client: &mut GrpcClient, group: &str, service: &str, instances: Value) {
    let body = json!({"namespace": "public", "groupName": group, "serviceName": service,
        "type": "batchRegisterInstance", "instances": instances});
    assert!(client.request("BatchInstanceRequest", &body).await.unwrap().is_success());
}

/// Registers routable instances, plus an unhealthy, a disabled and a zero-weight one.
async fn register_mixed(client: &mut GrpcClient) {
    let instances = json!([
        {"ip": "10.0.0.1", "port": 80, "weight": 2.0},
        {"ip": "10.0.0.2", "port": 81, "weight": 0.5},
        {"ip": "2001:db8::1", "port": 82},
        {"ip": "10.0.0.3", "port": 80, "healthy": false},
        {"ip": "10.0.0.4", "port": 80, "enabled": false},
        {"ip": "10.0.0.5", "port": 80, "weight": 0.0},
    ]);
    register(client, "DEFAULT_GROUP", "com.x.Orders", instances).await;
}

/// Returns the output of `dig`.
fn dig(server: SocketAddr, arguments: &[&str]) -> String {
    let (at, port) = (format!("@{}", server.ip()), server.port().to_string());
    let mut command = Command::new("dig");
    command.args([&at, "-p", &port, "+time=5", "+tries=1"]).args(arguments);
    String::from_utf8(command.output().expect("dig is installed").stdout).expect("UTF-8")
}

/// Returns the lines of `dig +short`.
fn dig_short(server: SocketAddr, name: &str, kind: &str) -> BTreeSet<String> {
    dig(server, &["+short", name, kind]).lines().map(str::to_owned).collect()
}

fn set(lines: &[&str]) -> BTreeSet<String> {
    lines.iter().map(|line| (*line).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs dig"]
async fn dns_returns_only_routable_instances() {
    let (_cluster, mut client, server) = start().await;
    register_mixed(&mut client).await;
    let name = "com.x.orders.default_group.public.quorate";
    assert_eq!(dig_short(server, name, "A"), set(&["10.0.0.1", "10.0.0.2"]));
    assert_eq!(dig_short(server, name, "AAAA"), set(&["2001:db8::1"]));
    let srv_records = set(&[
        "0 200 80 10-0-0-1.ip.quorate.",
        "0 50 81 10-0-0-2.ip.quorate.",
        "0 100 82 2001-db8-0-0-0-0-0-1.ip.quorate.",
    ]);
    assert_eq!(dig_short(server, name, "SRV"), srv_records);
    assert_eq!(dig_short(server, "10-0-0-1.IP.Quorate", "A"), set(&["10.0.0.1"]));
    let full = dig(server, &[name, "SRV"]);
    assert!(full.contains("ADDITIONAL: 4") && full.contains("flags: qr aa rd;"), "{full}");
    assert!(full.contains("; EDNS: version: 0, flags:; udp: 1232"), "{full}");
    for (name, kind, status, authority) in [
        ("none.default_group.public.quorate", "A", "NXDOMAIN", "AUTHORITY: 1"),
        (name, "TXT", "NOERROR", "AUTHORITY: 1"),
        ("orders.default_group.public.quorate", "A", "NOERROR", "AUTHORITY: 1"),
        ("public.quorate", "A", "NOERROR", "AUTHORITY: 1"),
        ("example.org", "A", "REFUSED", "AUTHORITY: 0"),
    ] {
        let response = dig(server, &[name, kind]);
        let is_expected = response.contains(&format!("status: {status},"))
            && response.contains("ANSWER: 0")
            && response.contains(authority);
        assert!(is_expected, "{name} {kind}: {response}");
    }
}

/// Nacos has served service names in the `nacos.` DNS zone since version 3.3.
#[tokio::test]
async fn dns_resolves_services_in_nacos_zone() {
    let (_cluster, mut client, server) = start().await;
    register(&mut client, "DEFAULT_GROUP", "orders", json!([{"ip": "10.0.0.1", "port": 80}])).await;
    register(&mut client, "prod", "orders", json!([{"ip": "10.0.0.2", "port": 80}])).await;
    register(&mut client, "DEFAULT_GROUP", "a.b", json!([{"ip": "10.0.0.3", "port": 80}])).await;
    for (name, want) in [
        ("orders.nacos.", &["10.0.0.1"][..]),
        ("Orders.PROD.nacos.", &["10.0.0.2"]),
        ("a.b.nacos.", &["10.0.0.3"]),
        ("none.nacos.", &[]),
    ] {
        let (_, response) = query_udp(server, &encode_query(name, RecordType::A, None)).await;
        let records: Vec<_> = response.answers.iter().map(|it| it.data.to_string()).collect();
        assert_eq!(records, want, "{name}");
        let exists = response.metadata.response_code == ResponseCode::NoError;
        assert_eq!(exists, !want.is_empty(), "{name}");
        assert!(!want.is_empty() || response.authorities[0].name.to_string() == "nacos.");
    }
}

/// Spring Cloud registers IPv6 addresses in brackets.
#[tokio::test]
async fn dns_resolves_bracketed_ipv6_address() {
    let (_cluster, mut client, server) = start().await;
    register(&mut client, "G", "six", json!([{"ip": "[2001:db8::2]", "port": 80}])).await;
    for (kind, want) in [
        (RecordType::AAAA, "2001:db8::2"),
        (RecordType::SRV, "0 100 80 2001-db8-0-0-0-0-0-2.ip.quorate."),
    ] {
        let (_, response) =
            query_udp(server, &encode_query("six.G.public.quorate.", kind, None)).await;
        let records: Vec<_> = response.answers.iter().map(|it| it.data.to_string()).collect();
        assert_eq!(records, [want]);
    }
}

/// Uses only `localhost` and served names, which cause no query to another DNS server.
#[tokio::test]
async fn dns_resolves_instances_with_host_names() {
    use RecordType::{A, AAAA, SRV, TXT};
    let (_cluster, mut client, server) = start().await;
    for (hosts, kind, expected) in [
        (&["localhost"][..], A, &["127.0.0.1"][..]),
        (&["localhost", "127.0.0.1", "127.0.0.2", "a.nacos"], A, &["127.0.0.1", "127.0.0.2"]),
        (&["a.nacos"], A, &["a.nacos."]),
        (&["a.nacos."], AAAA, &["a.nacos."]),
        (&["a.nacos."], SRV, &["0 100 80 a.nacos."]),
        (&["a.nacos"], TXT, &[]),
        (&["a.nacos", "127.0.0.2"], AAAA, &[]),
        (&["DB.g.public.quorate"], A, &[]),
    ] {
        let instances = hosts.iter().map(|host| json!({"ip": host, "port": 80}));
        register(&mut client, "G", "db", instances.collect()).await;
        wait_until(&format!("{kind} records of {hosts:?}"), QUERY_TIMEOUT, async || {
            let (_, response) =
                query_udp(server, &encode_query("db.G.public.quorate.", kind, None)).await;
            let mut records: Vec<_> =
                response.answers.iter().map(|it| it.data.to_string()).collect();
            records.sort();
            (records == expected).then_some(())
        })
        .await;
    }
}

pub(crate) fn encode_query(name: &str, kind: RecordType, edns: Option<u16>) -> Vec<u8> {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    if let Some(bytes) = edns {
        let mut edns = Edns::new();
        edns.set_max_payload(bytes);
        message.set_edns(edns);
    }
    message.to_vec().unwrap()
}

/// Sends a query over UDP. Returns the length of the response and the parsed message.
pub(crate) async fn query_udp(server: SocketAddr, query: &[u8]) -> (usize, Message) {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    socket.send_to(query, server).await.unwrap();
    let mut response = vec![0; 65_535];
    let length = within("a response", QUERY_TIMEOUT, socket.recv(&mut response)).await.unwrap();
    (length, Message::from_vec(&response[..length]).expect("a message"))
}

async fn query_tcp(stream: &mut TcpStream, query: &[u8]) -> Message {
    let length = u16::try_from(query.len()).unwrap();
    stream.write_all(&[&length.to_be_bytes(), query].concat()).await.unwrap();
    let length = within("a response", QUERY_TIMEOUT, stream.read_u16()).await.unwrap();
    let mut response = vec![0; usize::from(length)];
    stream.read_exact(&mut response).await.unwrap();
    Message::from_vec(&response).expect("a message")
}

#[tokio::test]
async fn dns_truncates_udp_and_serves_full_response_over_tcp() {
    let (_cluster, mut client, server) = start().await;
    let many = (0..200).map(|at| json!({"ip": format!("10.0.0.{at}"), "port": 80}));
    register(&mut client, "g.h", "many", many.collect()).await;
    // A group name that contains a dot is still one label.
    let name = "many.g\\.h.public.quorate.";
    for (edns, max) in [(None, 512), (Some(4096), 1232)] {
        let (length, truncated) = query_udp(server, &encode_query(name, RecordType::A, edns)).await;
        assert!(truncated.metadata.truncation && length <= max, "{length} bytes");
        assert!(!truncated.answers.is_empty() && truncated.answers.len() < 200);
        assert_eq!(truncated.edns.is_some(), edns.is_some());
    }
    let mut stream = TcpStream::connect(server).await.unwrap();
    for kind in [RecordType::A, RecordType::SRV] {
        let full = query_tcp(&mut stream, &encode_query(name, kind, None)).await;
        assert!(!full.metadata.truncation);
        assert_eq!(full.answers.len(), 200, "{kind}");
    }
    for (bytes, want) in [
        (&[7, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 63][..], ResponseCode::FormErr),
        (&[7, 7, 0x28, 0, 0, 0, 0, 0, 0, 0, 0, 0], ResponseCode::NotImp),
    ] {
        let (_, response) = query_udp(server, bytes).await;
        assert_eq!((response.metadata.id, response.metadata.response_code), (0x0707, want));
    }
}
