//! Tenant isolation. No API lets a user read or change another tenant's data, or direct a health
//! check at a forbidden address.

use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener as Silent};

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::fixture::{AuthCluster, FORBIDDEN, admin_ok, config_path};
use crate::harness::{Cluster, GrpcClient, Options, READY_TIMEOUT, wait_until, within};
use crate::naming::dns::{dns_address, encode_query, query_udp};

#[tokio::test]
async fn tenants_are_isolated_in_every_api() {
    let options = Options::default()
        .with("--dns-listen", "127.0.0.1:0")
        .with("--probe-networks", "127.0.0.1/32");
    let auth_cluster = AuthCluster::start_with(1, options).await;
    let redirecting = RedirectingInstance::register(&auth_cluster).await;
    check_write_uses_authorized_namespace(&auth_cluster).await;
    check_history_id_is_scoped_to_key(&auth_cluster).await;
    check_long_poll_reports_only_readable_keys(&auth_cluster).await;
    check_rollback_requires_write_permission(&auth_cluster).await;
    check_fuzzy_watch_reports_only_readable_keys(&auth_cluster).await;
    check_discovery_requires_read_permission(&auth_cluster).await;
    redirecting.assert_redirect_not_followed().await;
}

/// Posts a form or JSON body as `user`, with a long poll timeout of 30 s.
async fn post(auth_cluster: &AuthCluster, user: &str, path: &str, body: &str) -> (u16, String) {
    let headers = [("accessToken", auth_cluster.token(user)), ("Long-Pulling-Timeout", "30000")];
    let response = auth_cluster.cluster.client(0).post_form(path, &headers, body).await.unwrap();
    (response.status, response.text().to_owned())
}

/// Check 19 in tests/cluster/README.md.
async fn check_write_uses_authorized_namespace(auth_cluster: &AuthCluster) {
    let path = "/nacos/v1/cs/configs?dataId=twice&group=g&tenant=";
    for (query, form, is_allowed) in [
        ("dev", "&tenant=prod", true),
        ("dev&tenant=prod", "", true),
        ("prod", "&tenant=dev", false),
        ("prod&tenant=dev", "", false),
    ] {
        let request_path = format!("{path}{query}");
        let (status, text) =
            post(auth_cluster, "dev", &request_path, &format!("content=y{form}")).await;
        let is_expected = if is_allowed { text == "true" } else { text.contains(FORBIDDEN) };
        assert!(is_expected, "{query} {form}: {status} {text}");
        assert_eq!(auth_cluster.request_as("nacos", "GET", &format!("{path}prod")).await.0, 404);
    }
}

/// Check 20 in tests/cluster/README.md.
async fn check_history_id_is_scoped_to_key(auth_cluster: &AuthCluster) {
    let path = "/nacos/v1/cs/history?search=accurate&dataId=app.yml&group=orders&tenant=prod";
    let (_, text) =
        auth_cluster.request_as("nacos", "GET", &format!("{path}&pageNo=1&pageSize=9")).await;
    let page: Value = serde_json::from_str(&text).unwrap();
    let other_tenant = page["pageItems"][0]["id"].as_str().expect("an id").to_owned();
    for path in [
        "/nacos/v1/cs/history?dataId=a&group=g&tenant=dev&nid=",
        "/nacos/v2/cs/history?dataId=a&group=g&namespaceId=dev&nid=",
        "/nacos/v3/admin/cs/history?dataId=a&groupName=g&namespaceId=dev&nid=",
    ] {
        let lookup = async |user, nid: &str| {
            auth_cluster.request_as(user, "GET", &format!("{path}{nid}")).await
        };
        assert_eq!(lookup("dev", &other_tenant).await, lookup("dev", "987654321").await, "{path}");
        assert_ne!(
            lookup("nacos", &other_tenant).await,
            lookup("nacos", "987654321").await,
            "{path}"
        );
    }
}

/// Check 21 in tests/cluster/README.md.
async fn check_long_poll_reports_only_readable_keys(auth_cluster: &AuthCluster) {
    let line = |data_id: &str, group: &str, tenant: &str| {
        format!("{data_id}%02{group}%02{}%02{tenant}%01", "0".repeat(32))
    };
    let (own, other_tenant) = (line("a", "g", "dev"), line("app.yml", "orders", "prod"));
    let poll = async |lines: String| {
        let path = "/nacos/v1/cs/configs/listener";
        post(auth_cluster, "dev", path, &format!("Listening-Configs={lines}")).await
    };
    let both = poll(format!("{other_tenant}{own}")).await;
    assert_eq!(both, (200, "a%02g%02dev%01\n".to_owned()));
    let (status, text) = poll(other_tenant).await;
    assert!(status == 403 && text.contains(FORBIDDEN), "{status} {text}");
}

/// Checks that a rollback without write permission gets 403, whether or not the config has changed
/// since that revision. A different error would reveal the change.
/// Check 24 in tests/cluster/README.md.
async fn check_rollback_requires_write_permission(auth_cluster: &AuthCluster) {
    let write = async |content: &str| {
        let path = format!("{}&content={content}", config_path("prod", "undo"));
        let header = [("accessToken", auth_cluster.token("nacos"))];
        auth_cluster.cluster.client(0).post_with(&path, &header).await.unwrap().revision()
    };
    for revision in [write("old").await, write("new").await] {
        for force in [false, true] {
            let body = json!({"revision": revision, "force": force}).to_string();
            let path = "/quorate/v1/changes/rollback";
            let (status, text) = post(auth_cluster, "dev", path, &body).await;
            assert!(status == 403 && text.contains(FORBIDDEN), "{body}: {status} {text}");
        }
    }
    assert_eq!(
        auth_cluster.request_as("nacos", "GET", &config_path("prod", "undo")).await.1,
        "new"
    );
}

/// Check 25 in tests/cluster/README.md.
async fn check_fuzzy_watch_reports_only_readable_keys(auth_cluster: &AuthCluster) {
    let mut client = GrpcClient::set_up(auth_cluster.cluster.nodes()[0].grpc()).await.unwrap();
    // The client claims to know an existing key that it may not read. The key must not be reported
    // as deleted.
    let watch = json!({"groupKeyPattern": "prod>>*>>*", "watchType": "WATCH", "initializing": true,
        "receivedGroupKeys": ["other+orders+prod"]});
    let one = auth_cluster.token("one");
    let response = client.request_as(one, "ConfigFuzzyWatchRequest", &watch).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    let mut next = async |kind: &str| {
        within("a push", READY_TIMEOUT, client.next_push(kind)).await.unwrap().body
    };
    let first = next("ConfigFuzzyWatchSyncRequest").await;
    let keys: Vec<_> =
        first["contexts"].as_array().unwrap().iter().map(|it| &it["groupKey"]).collect();
    assert_eq!(keys, ["app.yml+orders+prod"], "{first}");
    for (method, data_id) in [("POST", "new"), ("DELETE", "other"), ("DELETE", "app.yml")] {
        let path = format!("{}&content=x", config_path("prod", data_id));
        assert_eq!(auth_cluster.request_as("nacos", method, &path).await.0, 200);
    }
    let change = next("ConfigFuzzyWatchChangeNotifyRequest").await;
    assert_eq!(change["groupKey"], "app.yml+orders+prod", "{change}");
}

/// Checks 16 and 58 in tests/cluster/README.md.
async fn check_discovery_requires_read_permission(auth_cluster: &AuthCluster) {
    let instance = "/nacos/v1/ns/instance?serviceName=orders%40%40cart&namespaceId=prod";
    let instance = format!("{instance}&ip=10.0.0.9&port=80&ephemeral=false");
    assert_eq!(auth_cluster.request_as("nacos", "POST", &instance).await.1, "ok");
    let targets = "/nacos/prometheus/namespaceId/prod";
    assert!(auth_cluster.request_as("nacos", "GET", targets).await.1.contains("10.0.0.9"));
    assert_eq!(auth_cluster.request_as("dev", "GET", targets).await, (200, "[]".to_owned()));

    let server = dns_address(&auth_cluster.cluster.nodes()[0]).await;
    let query = encode_query("cart.orders.prod.quorate.", RecordType::A, None);
    let lookup = async || query_udp(server, &query).await.1;
    let response = lookup().await;
    assert_eq!(
        (response.metadata.response_code, response.answers.len()),
        (ResponseCode::Refused, 0)
    );
    admin_ok(&auth_cluster.cluster, &["role", "grant", "dns", "prod:*:naming/*", "r"]).await;
    // A node that has just started returns SERVFAIL.
    let response = wait_until("a response", READY_TIMEOUT, async || {
        let response = lookup().await;
        (response.metadata.response_code == ResponseCode::NoError).then_some(response)
    })
    .await;
    assert_eq!(response.answers.len(), 1, "{response:?}");
}

/// Mock endpoints for testing that health checks do not follow redirects.
struct RedirectingInstance {
    /// The registered instance. It redirects to `redirect_target`.
    listener: TcpListener,
    redirect_target: Silent,
}

impl RedirectingInstance {
    /// Registers the instance. The first health checks arrive a few seconds later.
    async fn register(auth_cluster: &AuthCluster) -> Self {
        let redirecting = Self {
            listener: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            redirect_target: unused_listener(),
        };
        let service = "serviceName=checked&namespaceId=prod";
        let checker =
            "%7B%22type%22%3A%22HTTP%22%2C%22path%22%3A%22%2F%22%2C%22headers%22%3A%22%22%7D";
        let cluster = format!(
            "/nacos/v1/ns/cluster?{service}&clusterName=DEFAULT&checkPort=80&useInstancePort4Check=true\
             &healthChecker={checker}"
        );
        let port = redirecting.listener.local_addr().unwrap().port();
        let path =
            format!("/nacos/v1/ns/instance?{service}&ephemeral=false&ip=127.0.0.1&port={port}");
        assert_eq!(auth_cluster.request_as("nacos", "POST", &path).await.1, "ok");
        assert_eq!(auth_cluster.request_as("nacos", "PUT", &cluster).await.1, "ok");
        redirecting
    }

    /// Check 31 in tests/cluster/README.md.
    async fn assert_redirect_not_followed(self) {
        let location = self.redirect_target.local_addr().unwrap();
        let response = format!(
            "HTTP/1.1 302 Found\r\nLocation: http://{location}/\r\nContent-Length: 0\r\n\r\n"
        );
        // When the second health check arrives, the first one has finished, including any redirect.
        for _ in 0..2 {
            let (mut stream, _) =
                within("a check", READY_TIMEOUT, self.listener.accept()).await.unwrap();
            let mut request = [0; 1024];
            let length = stream.read(&mut request).await.unwrap();
            assert!(request[..length].starts_with(b"GET / HTTP/1.1\r\n"));
            stream.write_all(response.as_bytes()).await.unwrap();
        }
        assert_no_connection(&self.redirect_target);
    }
}

/// Binds a TCP listener on the first free port in `ports`. The test expects no connection to it.
fn unused_listener_at(ports: &[u16]) -> Silent {
    let bound = ports.iter().find_map(|port| Silent::bind(("127.0.0.1", *port)).ok());
    let listener = bound.expect("a free port");
    listener.set_nonblocking(true).unwrap();
    listener
}

fn unused_listener() -> Silent {
    unused_listener_at(&[0])
}

fn assert_no_connection(listener: &Silent) {
    let called = listener.accept().map(drop).map_err(|error| error.kind());
    assert_eq!(called, Err(ErrorKind::WouldBlock));
}

/// Registers an instance at `mock`, and waits until the node logs that it will not check it.
async fn assert_not_health_checked(auth_cluster: &AuthCluster, mock: Silent) {
    let port = mock.local_addr().unwrap().port();
    let path = "/nacos/v1/ns/instance?serviceName=s&namespaceId=prod&ephemeral=false&ip=127.0.0.1";
    let path = format!("{path}&port={port}");
    assert_eq!(auth_cluster.request_as("nacos", "POST", &path).await.1, "ok");
    let node = &auth_cluster.cluster.nodes()[0];
    let is_skip_line = |line: &str| {
        line.contains("health check skipped") && line.contains(&format!("port={port}"))
    };
    wait_until("a line in the log", READY_TIMEOUT, async || {
        node.log().lines().any(is_skip_line).then_some(())
    })
    .await;
    assert_no_connection(&mock);
}

/// Check 32 in tests/cluster/README.md.
#[tokio::test]
async fn health_check_skips_loopback_on_public_node() {
    let home = tempfile::tempdir().unwrap();
    let mut cluster =
        Cluster::prepare_standalone(&AuthCluster::options(&home, Options::default())).await;
    // Write the loopback address in a form such as `127.20.0x105`. The resolver (inet_aton) maps it
    // to the same address, but the node treats it as a host name that other machines can reach.
    let http = cluster.client(0).address();
    let IpAddr::V4(ip) = http.ip() else { panic!("{http}") };
    let [a, b, c, d] = ip.octets().map(u32::from);
    let name = format!("{a}.{b}.{:#x}:{}", c * 256 + d, http.port());
    cluster.node(0).set_flag("--http-listen", &name);
    cluster.start_all();
    cluster.wait_ready().await;
    assert_not_health_checked(&AuthCluster::from_cluster(cluster, home).await, unused_listener())
        .await;
}

/// Check 32 in tests/cluster/README.md.
#[tokio::test]
async fn health_check_skips_address_outside_allowlist() {
    let options = Options::default().with("--probe-networks", "127.0.0.2/32");
    assert_not_health_checked(&AuthCluster::start_with(1, options).await, unused_listener()).await;
}

/// Health checks must skip the node's own port numbers. Otherwise, a user who registers an instance
/// could make a node send requests to itself or another node from a trusted address.
#[tokio::test]
async fn health_check_skips_node_ports() {
    let options = Options::default().with("--probe-networks", "127.0.0.0/8");
    let auth_cluster = AuthCluster::start_with(1, options).await;
    let node = &auth_cluster.cluster.nodes()[0];
    let ports = [node.client().address(), node.grpc(), node.peer_address()].map(|it| it.port());
    // Use the node's ports on another loopback address, so that the mock would receive any health
    // check.
    assert_not_health_checked(&auth_cluster, unused_listener_at(&ports)).await;
}
