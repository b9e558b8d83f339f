//! Peers and instances with host names, while the names change or the name server fails.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use tokio::net::TcpListener;

use super::name_server::{DnsMode, NameServer, named_leader};
use crate::harness::{
    Client, Cluster, Key, Options, READY_TIMEOUT, assert_holds, free_addresses, quorate,
    wait_until, wait_until_eq,
};
use crate::naming::dns::{encode_query, query_udp};

async fn wait_for_write(client: &Client) {
    let publish =
        async || client.publish(&Key::new("a"), "x").await.is_acknowledged().then_some(());
    wait_until("an acknowledged write", READY_TIMEOUT, publish).await;
}

async fn wait_for_problem(client: &Client, text: &str) {
    let server = format!("http://{}", client.address());
    wait_until(text, READY_TIMEOUT, async || {
        quorate(&["doctor", "--server", &server]).await.stdout.contains(text).then_some(())
    })
    .await;
}

#[tokio::test]
async fn alarms_name_last_connection_error() {
    let mut cluster = Cluster::start(2).await;
    cluster.node(1).kill();
    let error = format!("Last connection error ({}: Connection refused", cluster.node(1).peer());
    wait_for_problem(cluster.client(0), &error).await;
    let is_logged = async || cluster.nodes()[0].log().contains(&error).then_some(());
    wait_until("the alarm", READY_TIMEOUT, is_logged).await;
}

#[tokio::test]
#[ignore = "system: needs root to replace the name server"]
async fn nodes_fail_over_while_name_server_denies_their_names() {
    let (dns, mut cluster) =
        (NameServer::start().await, Cluster::prepare(3, &Options::default()).await);
    dns.name_nodes(&mut cluster);
    cluster.start_all();
    cluster.wait_ready().await;
    dns.set_mode(DnsMode::Error(ResponseCode::NXDomain));
    let leader = named_leader(&cluster).await;
    cluster.node(leader).kill();
    let survivor = cluster.client((leader + 1) % 3);
    wait_for_write(survivor).await;
    // The survivors still connect to the last address, so the alarm has the real cause.
    wait_for_problem(survivor, "Connection refused").await;
}

/// Compose can give two restarted containers each other's IP address.
#[tokio::test]
#[ignore = "system: needs root to replace the name server"]
async fn leader_follows_peers_that_swap_addresses_before_dns_does() {
    let (dns, mut cluster) =
        (NameServer::start().await, Cluster::prepare(3, &Options::default()).await);
    let ports = free_addresses(3);
    let hosts: Vec<[SocketAddr; 3]> = (0..3)
        .map(|_| free_addresses(1)[0].ip())
        .map(|ip| [0, 1, 2].map(|at| SocketAddr::new(ip, ports[at].port())))
        .collect();
    (0..3).for_each(|at| cluster.node(at).move_to(hosts[at]));
    dns.name_nodes(&mut cluster);
    cluster.start_all();
    cluster.wait_ready().await;
    let leader = named_leader(&cluster).await;
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    for (at, host) in [(one, other), (other, one)] {
        cluster.node(at).kill();
        cluster.node(at).move_to(hosts[host]);
    }
    cluster.start_all();
    for at in [one, other] {
        cluster.nodes()[at].wait_responding().await;
    }
    // Give the leader time to connect to the wrong nodes. A moved node can win an election with the
    // old leader's vote, but no leader reaches both moved nodes.
    let is_one_unreachable =
        async || !(cluster.client(one).is_ready().await && cluster.client(other).is_ready().await);
    assert_holds("an unreachable node", Duration::from_secs(3), is_one_unreachable).await;
    dns.set(&format!("node{one}"), hosts[other][0].ip());
    dns.set(&format!("node{other}"), hosts[one][0].ip());
    for client in cluster.clients() {
        wait_for_write(&client).await;
    }
    // A new leader has new connections, but the old leader still syncs instances over its own.
    let (instance, list) =
        ("instance?serviceName=a&ip=127.0.0.1&port=9", "instance/list?serviceName=a");
    wait_until("the instance on the old leader", READY_TIMEOUT, async || {
        cluster.client(one).call("POST", &format!("/nacos/v1/ns/{instance}")).await.ok()?;
        let listed = cluster.client(leader).get_path(&format!("/nacos/v1/ns/{list}")).await.ok()?;
        listed.text().contains("127.0.0.1").then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "system: needs root to replace the name server"]
async fn instance_keeps_address_while_name_server_fails() {
    let (dns, allowed) = (NameServer::start().await, Ipv4Addr::LOCALHOST);
    let server = free_addresses(1)[0];
    let options = Options::default()
        .with("--dns-listen", server.to_string())
        .with("--probe-networks", "127.0.0.1/32");
    let mut cluster = Cluster::prepare_standalone(&options).await;
    cluster.node(0).set_wrapper(dns.wrapper());
    dns.set("db", allowed.into());
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0).clone();
    let target = TcpListener::bind((allowed, 0)).await.unwrap();
    let port = target.local_addr().unwrap().port();
    for (method, path) in [
        ("PUT", "operator/switches?entry=healthCheckTimes&value=1"),
        ("POST", &format!("instance?serviceName=db&ip=db.test&port={port}&ephemeral=false")),
    ] {
        assert_eq!(client.call(method, &format!("/nacos/v1/ns/{path}")).await.unwrap().status, 200);
    }
    let query = encode_query("db.DEFAULT_GROUP.public.quorate.", RecordType::A, None);
    let has_address = async || {
        let (_, response) = query_udp(server, &query).await;
        response.answers.iter().any(|record| record.data.to_string() == "127.0.0.1")
    };
    let is_healthy = async || {
        let list = client.get_path("/nacos/v1/ns/instance/list?serviceName=db").await.unwrap();
        list.text().contains(r#""healthy":true"#)
    };
    wait_until_eq(true, has_address).await;
    // Each outage lasts longer than the cache time.
    let [failure, denial] = [ResponseCode::ServFail, ResponseCode::NXDomain].map(DnsMode::Error);
    for mode in [failure, DnsMode::Silent, denial] {
        dns.set_mode(mode);
        let is_usable = async || has_address().await && is_healthy().await;
        assert_holds("a usable instance", Duration::from_secs(8), is_usable).await;
    }
    // A node that has never resolved the name cannot judge the instance.
    dns.set_mode(DnsMode::Error(ResponseCode::ServFail));
    cluster.node(0).stop().await;
    cluster.start_all();
    cluster.wait_ready().await;
    assert_holds("a healthy instance", Duration::from_secs(8), is_healthy).await;
    let node = &cluster.nodes()[0];
    dns.set_mode(DnsMode::Error(ResponseCode::NXDomain));
    wait_until_eq(false, has_address).await;
    wait_until_eq(false, is_healthy).await;
    dns.set_mode(DnsMode::Healthy);
    wait_until_eq(true, has_address).await;

    // The address filter applies to the name's new address.
    let forbidden = std::net::TcpListener::bind((free_addresses(1)[0].ip(), port)).unwrap();
    dns.set("db", forbidden.local_addr().unwrap().ip());
    dns.set_mode(DnsMode::Healthy);
    wait_until_eq(true, async || node.log().contains("health check skipped")).await;
    forbidden.set_nonblocking(true).unwrap();
    assert!(forbidden.accept().is_err());
}
