//! The check of `Host`, which keeps web pages that use DNS rebinding away from a local node.

use std::net::Ipv4Addr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::ai::registry_api::registry_address;
use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::auth::route_coverage::routes;
use crate::harness::{Client, Cluster, Key, Options, READY_TIMEOUT, TestResponse, within};

const PAGE: &str = "page.example:8848";
const READ: &str = "/nacos/v1/cs/configs?dataId=a&group=G";

fn is_rejected(response: &TestResponse) -> bool {
    response.status == 403 && response.header("quorate-error") == Some("host_not_allowed")
}

async fn start(options: &Options) -> Cluster {
    let cluster = Cluster::start_standalone(options).await;
    cluster.client(0).publish(&Key::new("a"), "secret").await.acknowledged();
    cluster
}

#[tokio::test]
async fn page_is_rejected_on_every_route_whatever_it_sends() {
    let options = Options::default()
        .with("--trusted-proxies", "127.0.0.1")
        .with("--mcp-registry-listen", "127.0.0.1:0")
        .with("--mcp-registry-namespaces", "public");
    let cluster = start(&options).await;
    let client = cluster.client(0);
    let index = client.get_path("/console/").await.unwrap();
    let script = index.text().split('"').find(|part| part.ends_with("/app.js")).unwrap();
    let script = format!("/console/-/{}", script.split_once("-/").unwrap().1);
    assert_eq!(client.get_path(&script).await.unwrap().status, 200);
    let others = ["/", "/console/", &script, "/metrics", "/ops/console/", "/missing"];
    let others = others.map(|path| ("GET".to_owned(), path.to_owned()));
    let listed = routes().into_iter().map(|(method, target, _)| (method, target));
    for (method, target) in listed.chain(others) {
        let response = client.call_with_host(PAGE, &method, &target).await.unwrap();
        assert!(is_rejected(&response), "{method} {target}: {response:?}");
    }
    let write = format!("{READ}&content=changed");
    for header in [
        ("X-Forwarded-For", "192.0.2.7"),
        ("X-Real-IP", "192.0.2.7"),
        ("X-Forwarded-Host", "localhost"),
        ("Forwarded", "for=192.0.2.7;host=localhost"),
        ("Via", "1.1 proxy"),
        ("Quorate-Console", "prefix=/ops"),
    ] {
        let headers = [("Host", PAGE), ("Origin", "http://page.example:8848"), header];
        for (method, path) in [("GET", READ), ("POST", &write), ("POST", "/ops/quorate/v1/changes")]
        {
            let response = client.call_with(method, path, &headers).await.unwrap();
            assert!(is_rejected(&response), "{header:?} {path}: {response:?}");
            assert!(response.text().contains("allowed_hosts"), "{response:?}");
        }
    }
    assert_eq!(client.read(&Key::new("a")).await.as_deref(), Some("secret"));

    let registry = Client::new(registry_address(&cluster.nodes()[0]).await);
    let list = async |host| registry.call_with_host(host, "GET", "/v0.1/servers").await.unwrap();
    assert!(is_rejected(&list(PAGE).await));
    assert_eq!(list("localhost").await.status, 200);
}

#[tokio::test]
async fn names_that_a_page_cannot_control_are_served() {
    let options = Options::default()
        .env("QUORATE_ALLOWED_HOSTS", "proxy.example,Second.Example")
        .with("--advertise-http", "http.example")
        .with("--advertise-grpc", "grpc.example");
    let cluster = start(&options).await;
    let client = cluster.client(0);
    let accepted = "192.0.2.1 [::1]:8848 LOCALHOST:1 localhost. nacos:8848 app.localhost:8848 \
        host.docker.internal:8848 http.example grpc.example:1 proxy.example:443 SECOND.example.";
    for host in accepted.split_whitespace() {
        // As the console does, if a browser opens it under that name.
        let origin = format!("http://{host}");
        let headers = [("Host", host), ("Origin", &origin), ("Sec-Fetch-Site", "same-origin")];
        for (method, path) in [("GET", READ), ("POST", &format!("{READ}&content=x"))] {
            let response = client.call_with(method, path, &headers).await.unwrap();
            assert_eq!(response.status, 200, "{method} {host}: {response:?}");
        }
    }
    for host in ["PAGE.example", "page.example.:80", "localhost.example", "a.proxy.example"] {
        assert!(is_rejected(&client.call_with_host(host, "GET", READ).await.unwrap()), "{host}");
    }
    // A service mesh, or a proxy that binds another address.
    let mesh = client.with_source_ip(Ipv4Addr::new(127, 0, 0, 6));
    assert_eq!(mesh.call_with_host(PAGE, "GET", READ).await.unwrap().status, 200);
}

#[tokio::test]
async fn every_host_of_a_request_is_checked() {
    let cluster = start(&Options::default()).await;
    for (authority, version, hosts, status) in [
        ("", "1.0", "", 200),
        ("", "1.1", "", 200),
        ("", "1.0", "Host: page.example\r\n", 403),
        ("", "1.1", "Host: localhost\r\nHost: page.example\r\n", 403),
        ("http://localhost:8848", "1.1", "Host: localhost\r\n", 200),
        ("http://localhost", "1.1", "Host: page.example\r\n", 403),
        ("http://page.example", "1.1", "Host: localhost\r\n", 403),
        ("http://page.example", "1.1", "", 403),
    ] {
        let request =
            format!("GET {authority}{READ} HTTP/{version}\r\n{hosts}Connection: close\r\n\r\n");
        let mut stream = TcpStream::connect(cluster.client(0).address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        within("a response", READY_TIMEOUT, stream.read_to_string(&mut response)).await.unwrap();
        assert_eq!(response.split(' ').nth(1), Some(&*status.to_string()), "{request}{response}");
    }
}

#[tokio::test]
async fn check_follows_the_current_auth_mode() {
    let mut auth = AuthCluster::start(1).await;
    let path = format!("{}&content=x&accessToken={}", config_path("dev", "a"), auth.token("dev"));
    let publish = async |cluster: &Cluster| {
        let headers = [("Host", "proxy.example"), ("X-Forwarded-For", "192.0.2.7")];
        cluster.client(0).post_with(&path, &headers).await.unwrap()
    };
    assert_eq!(publish(&auth.cluster).await.status, 200);
    for mode in ["observe", "off"] {
        admin_ok(&auth.cluster, &["auth", mode]).await;
        assert!(is_rejected(&publish(&auth.cluster).await), "{mode}");
    }
    // The node still has `--auth enforce`, which applies only to a new cluster.
    auth.cluster.kill_all();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    assert!(is_rejected(&publish(&auth.cluster).await));
    admin_ok(&auth.cluster, &["auth", "enforce", "--force"]).await;
    assert_eq!(publish(&auth.cluster).await.status, 200);
}

/// Listeners on other addresses accept every name, and depend on this rule alone.
#[tokio::test]
async fn accepted_name_does_not_make_a_request_local() {
    let cluster = start(&Options::default().with("--allowed-hosts", "page.example")).await;
    let client = cluster.client(0);
    assert_eq!(client.call_with_host(PAGE, "GET", READ).await.unwrap().status, 200);
    for (method, path) in [
        ("GET", "/quorate/v1/access"),
        ("GET", "/quorate/v1/backups"),
        ("POST", "/quorate/v1/cluster/snapshot"),
        ("GET", "/nacos/v2/core/loader/reloadCurrent?count=0"),
        ("PUT", "/nacos/v1/ns/operator/log?logName=naming-main&logLevel=info"),
    ] {
        for (host, is_local) in [(PAGE, false), ("localhost:8848", true)] {
            let response = client.call_with_host(host, method, path).await.unwrap();
            assert_eq!(
                response.status,
                if is_local { 200 } else { 403 },
                "{host} {path}: {response:?}"
            );
        }
    }
}
