//! Forwarded requests are never local, and clients cannot choose the address that is recorded or limited.

use std::net::Ipv4Addr;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::harness::{Cluster, GrpcClient, Options, READY_TIMEOUT, wait_until_eq, within};

const ACCESS: &str = "/quorate/v1/access";
const ADD_ADMIN: &str = r#"{"addUser": {"name": "eve", "password": "x", "isAdmin": true}}"#;

/// Returns the addresses of the audit records with this action and resource.
async fn audited_addresses(cluster: &Cluster, action: &str, resource: &str) -> Vec<String> {
    let audit: Value =
        serde_json::from_str(&admin_ok(cluster, &["audit", "--json"]).await).unwrap();
    let records = audit["records"].as_array().unwrap().iter();
    let matching = records.filter(|it| it["action"] == action && it["resource"] == resource);
    matching.map(|it| it["address"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn forwarded_request_is_not_local() {
    for proxies in ["127.0.0.1", "10.0.0.0/8", "none"] {
        let cluster =
            Cluster::start_standalone(&Options::default().with("--trusted-proxies", proxies)).await;
        let client = cluster.client(0).with_source_ip(Ipv4Addr::LOCALHOST);
        for headers in [
            &[("X-Forwarded-For", "192.0.2.7"), ("X-Real-IP", "::1")][..],
            &[("X-Forwarded-For", "::1"), ("X-Real-IP", "192.0.2.7")],
            &[("X-Forwarded-For", "127.0.0.1")],
            &[("X-Forwarded-For", "")],
            &[("X-Real-IP", "::1")],
            &[("Forwarded", "for=127.0.0.1")],
            &[("X-Forwarded-Proto", "https")],
            &[("X-Forwarded-Host", "localhost")],
        ] {
            for (path, body) in [
                (ACCESS, ADD_ADMIN),
                ("/nacos/v3/auth/user/admin", "password=x"),
                ("/nacos/v3/admin/core/namespace", "namespaceName=n"),
                ("/nacos/v3/admin/ns/service", "serviceName=s"),
            ] {
                let response = client.post_form(path, headers, body).await.unwrap();
                assert_eq!(response.status, 403, "{proxies} {headers:?} {path}: {response:?}");
            }
        }
        assert_eq!(client.post_form(ACCESS, &[], ADD_ADMIN).await.unwrap().status, 200);
    }
}

/// nginx forwards this way when it is configured with `proxy_pass` alone.
#[tokio::test]
async fn http_1_0_request_is_not_local() {
    let cluster = Cluster::start(1).await;
    let address = cluster.client(0).address();
    for (version, status) in [("1.0", " 403 "), ("1.1", " 200 ")] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request =
            format!("GET {ACCESS} HTTP/{version}\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        within("a response", READY_TIMEOUT, stream.read_to_string(&mut response)).await.unwrap();
        assert!(response.lines().next().unwrap().contains(status), "{version}: {response}");
    }
}

#[tokio::test]
async fn audit_address_comes_from_trusted_proxy() {
    let auth_cluster =
        AuthCluster::start_with(1, Options::default().with("--trusted-proxies", "127.0.0.1")).await;
    let client = auth_cluster.cluster.client(0).with_source_ip(Ipv4Addr::LOCALHOST);
    let cases = [
        &[("X-Forwarded-For", "192.0.2.7"), ("X-Real-IP", "198.51.100.1")][..],
        &[("X-Forwarded-For", "198.51.100.1, 192.0.2.7"), ("Forwarded", "for=198.51.100.1")],
        &[("X-Forwarded-For", "198.51.100.1"), ("X-Forwarded-For", "192.0.2.7")],
        &[("X-Forwarded-For", "é, 192.0.2.7")],
    ];
    for (index, headers) in cases.into_iter().enumerate() {
        let headers = [headers, &[("accessToken", auth_cluster.token("dev"))]].concat();
        let path = format!("{}&content=x", config_path("dev", &format!("c{index}")));
        assert_eq!(client.post_with(&path, &headers).await.unwrap().status, 200);
        let resource = format!("dev:g:config/c{index}");
        let addresses = audited_addresses(&auth_cluster.cluster, "publish", &resource).await;
        assert_eq!(addresses, ["192.0.2.7"], "{headers:?}");
    }
}

#[tokio::test]
async fn rate_limit_ignores_forged_header() {
    let options = Options::default()
        .with("--trusted-proxies", "127.0.0.9")
        .with("--max-requests-per-address", "3");
    let cluster = Cluster::start_standalone(&options).await;
    let proxy = cluster.client(0).with_source_ip(Ipv4Addr::new(127, 0, 0, 9));
    for index in 0..=u8::MAX {
        let forged = format!("198.51.100.{index}");
        let headers = [("X-Forwarded-For", "192.0.2.7"), ("X-Real-IP", &forged)];
        if proxy.get_with(&config_path("dev", "a"), &headers).await.unwrap().status == 429 {
            return;
        }
    }
    panic!("the client was never limited");
}

#[tokio::test]
async fn publish_is_audited_with_peer_address_without_trusted_proxies() {
    let auth_cluster = AuthCluster::start(1).await;
    let (cluster, token) = (&auth_cluster.cluster, auth_cluster.token("dev"));
    let headers = [("X-Forwarded-For", "198.51.100.1"), ("accessToken", token)];
    let change = json!({"changes": [
        {"publish": {"namespace": "dev", "group": "g", "dataId": "batch", "content": "x"}}]});
    for (path, body) in [
        (config_path("dev", "v1"), "content=x".to_owned()),
        (
            "/nacos/v3/admin/cs/config?dataId=v3&groupName=g&namespaceId=dev".to_owned(),
            "content=x".to_owned(),
        ),
        ("/quorate/v1/changes".to_owned(), change.to_string()),
    ] {
        let response = cluster.client(0).post_form(&path, &headers, &body).await.unwrap();
        assert_eq!(response.status, 200, "{path}: {response:?}");
    }
    // The test client reports 192.0.2.10 as its address.
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let publish = json!({"dataId": "grpc", "group": "g", "tenant": "dev", "content": "x"});
    assert!(grpc.request_as(token, "ConfigPublishRequest", &publish).await.unwrap().is_success());
    for name in ["v1", "v3", "batch", "grpc"] {
        let addresses =
            audited_addresses(cluster, "publish", &format!("dev:g:config/{name}")).await;
        assert_eq!(addresses, ["127.0.0.1"], "{name}");
    }
}

#[tokio::test]
async fn forwarded_request_cannot_direct_udp_pushes_elsewhere() {
    let cluster =
        Cluster::start_standalone(&Options::default().with("--trusted-proxies", "127.0.0.1")).await;
    let client = cluster.client(0).with_source_ip(Ipv4Addr::LOCALHOST);
    let socket = tokio::net::UdpSocket::bind((Ipv4Addr::new(127, 0, 0, 9), 0)).await.unwrap();
    let port = socket.local_addr().unwrap().port();
    let agent = ("User-Agent", "Nacos-Java-Client:v1.4.1");
    let untrusted = client.with_source_ip(Ipv4Addr::new(127, 0, 0, 2));
    for (service, client, headers) in [
        ("forwarded", &client, &[agent, ("X-Forwarded-For", "127.0.0.9, 127.0.0.8")][..]),
        ("forwarded", &client, &[agent, ("X-Forwarded-For", "127.0.0.1")]),
        ("forwarded", &untrusted, &[agent, ("X-Forwarded-For", "127.0.0.9")]),
        ("verified", &client, &[agent, ("X-Forwarded-For", "127.0.0.9")]),
        ("direct", &client, &[agent]),
    ] {
        let path = format!(
            "/nacos/v1/ns/instance/list?serviceName={service}&clientIP=127.0.0.9&udpPort={port}"
        );
        assert_eq!(client.get_with(&path, headers).await.unwrap().status, 200);
    }
    let subscribers = async |service: &str| {
        let path = format!("/nacos/v1/ns/service/subscribers?serviceName={service}");
        let response = client.get_path(&path).await.unwrap();
        serde_json::from_str::<Value>(response.text()).unwrap()["count"].as_u64()
    };
    wait_until_eq(Some(1), async || subscribers("direct").await).await;
    assert_eq!(subscribers("verified").await, Some(1));
    assert_eq!(subscribers("forwarded").await, Some(0));
}
