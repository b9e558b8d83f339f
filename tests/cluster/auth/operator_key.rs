//! The addresses from which a node accepts its operator key, and the key's lifetime.

use std::net::{IpAddr, Ipv4Addr};

use super::fixture::AuthCluster;
use crate::harness::Options;

#[tokio::test]
async fn operator_key_is_accepted_from_listen_address() {
    let fixture = AuthCluster::start_with(1, Options::default()).await;
    let client = fixture.cluster.client(0);
    let IpAddr::V4(own) = client.address().ip() else { panic!("expected an IPv4 address") };
    assert_ne!(own, Ipv4Addr::LOCALHOST);
    let file = fixture.cluster.nodes()[0].data_dir().join("operator.key");
    let bearer = format!("Bearer {}", std::fs::read_to_string(file).unwrap().trim());
    let key = ("Authorization", bearer.as_str());
    for (source, headers, status) in [
        (own, vec![key], 200),
        (own, vec![("Authorization", "Bearer wrong")], 403),
        (own, vec![key, ("X-Forwarded-For", "127.0.0.1")], 403),
        (Ipv4Addr::new(127, 0, 0, 6), vec![key], 403),
    ] {
        let path = "/nacos/v3/auth/user/list?pageNo=1&pageSize=1";
        let response = client.with_source_ip(source).get_with(path, &headers).await.unwrap();
        assert_eq!(response.status, status, "{source} {headers:?}");
    }
}

#[tokio::test]
async fn operator_key_is_replaced_at_restart() {
    let mut fixture = AuthCluster::start(1).await;
    let file = fixture.cluster.nodes()[0].data_dir().join("operator.key");
    let old = std::fs::read_to_string(&file).unwrap();
    fixture.cluster.node(0).stop().await;
    fixture.cluster.node(0).start();
    fixture.cluster.wait_ready().await;
    let new = std::fs::read_to_string(&file).unwrap();
    for (key, status) in [(old, 403), (new, 200)] {
        let bearer = format!("Bearer {}", key.trim());
        let headers = [("Authorization", bearer.as_str())];
        let path = "/nacos/v3/auth/user/list?pageNo=1&pageSize=1";
        let response = fixture.cluster.client(0).get_with(path, &headers).await.unwrap();
        assert_eq!(response.status, status, "{response:?}");
    }
}
