//! Request handling that applies to every route: cross-site checks, rate and memory limits, and
//! the context path.

use std::net::SocketAddr;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tonic::Request;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;

use crate::auth::fixture::{AuthCluster, config_path};
use crate::harness::{
    Cluster, GrpcClient, Key, Options, READY_TIMEOUT, TestResponse, payload, wait_until, within,
};

const CROSS_SITE_ORIGIN: (&str, &str) = ("Origin", "http://other.example");

#[tokio::test]
async fn cross_site_request_changes_nothing() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let key = Key::new("kept");
    client.publish(&key, "x").await.acknowledged();
    let config = "dataId=kept&group=G&content=y";
    let service = "serviceName=s&ip=10.0.0.1&port=80";
    for (method, path) in [
        ("POST", format!("/nacos/v1/cs/configs?{config}")),
        ("DELETE", format!("/nacos/v1/cs/configs?{config}")),
        ("POST", format!("/nacos/v2/cs/config?{config}")),
        ("POST", format!("/nacos/v3/admin/cs/config?groupName=G&{config}")),
        ("DELETE", format!("/v3/console/cs/config?groupName=G&{config}")),
        ("POST", "/nacos/v1/console/namespaces?customNamespaceId=n&namespaceName=n".to_owned()),
        ("POST", format!("/nacos/v1/ns/instance?{service}")),
        ("PUT", format!("/nacos/v1/ns/instance/beat?{service}")),
        ("POST", format!("/nacos/v3/client/ns/instance?{service}")),
        ("POST", "/quorate/v1/changes".to_owned()),
        ("POST", "/quorate/v1/changes/rollback".to_owned()),
        ("POST", "/quorate/v1/locks/acquire".to_owned()),
        ("POST", "/quorate/v1/cluster/snapshot".to_owned()),
    ] {
        let response = client.call_with(method, &path, &[CROSS_SITE_ORIGIN]).await.unwrap();
        assert_eq!(response.status, 403, "{method} {path}: {response:?}");
    }
    assert_eq!(client.read(&key).await.as_deref(), Some("x"));
    // An image request from a page on another origin of the same site.
    let beat = format!("/nacos/v1/ns/api/clientBeat?{service}");
    let image_headers = [("Host", "q.example"), ("Sec-Fetch-Site", "same-site")];
    assert_eq!(client.get_with(&beat, &image_headers).await.unwrap().status, 403);
    let list = client
        .get_with("/nacos/v1/ns/instance/list?serviceName=s", &[CROSS_SITE_ORIGIN])
        .await
        .unwrap();
    assert!(list.status == 200 && !list.text().contains("10.0.0.1"), "{list:?}");
    // Loopback origins are allowed: this server's pages, and a local application on another port.
    for origin in ["http://localhost:8848", "http://127.0.0.1:3000"] {
        let path = format!("/nacos/v1/cs/configs?{config}");
        let response = client.call_with("POST", &path, &[("Origin", origin)]).await.unwrap();
        assert_eq!((response.status, response.text()), (200, "true"), "{origin}");
    }
}

/// The server must close the connection after a request with both `Content-Length` and
/// `Transfer-Encoding`. Otherwise, a proxy that uses the other header could smuggle a second
/// request in the body of the first.
#[tokio::test]
async fn connection_closes_after_request_with_two_lengths() {
    let cluster = Cluster::start(1).await;
    let publish = |key: &str| format!("POST /nacos/v1/cs/configs?dataId={key}&group=G&content=x");
    let (chunked, length) = ("Transfer-Encoding: chunked", "Content-Length: 5");
    for (at, lengths, status) in [
        (0, [chunked, length], "HTTP/1.1 200"),
        (1, [length, chunked], "HTTP/1.1 200"),
        (2, [length, "Content-Length: 6"], "HTTP/1.1 400"),
    ] {
        let (first, second) = (publish(&format!("first-{at}")), publish(&format!("second-{at}")));
        let mut stream = TcpStream::connect(cluster.client(0).address()).await.unwrap();
        let [one, other] = lengths;
        let sent = format!(
            "{first} HTTP/1.1\r\nHost: x\r\n{one}\r\n{other}\r\n\r\n0\r\n\r\n\
             {second} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n"
        );
        stream.write_all(sent.as_bytes()).await.unwrap();
        let mut responses = String::new();
        let read = stream.read_to_string(&mut responses);
        within("the connection to close", READY_TIMEOUT, read).await.unwrap();
        assert!(responses.starts_with(status), "{lengths:?}: {responses}");
        assert_eq!(responses.matches("HTTP/1.1").count(), 1, "{lengths:?}: {responses}");
        assert_eq!(cluster.client(0).read(&Key::new(format!("second-{at}"))).await, None);
    }
}

#[tokio::test]
async fn rate_limit_applies_per_address() {
    let options = Options::default().with("--max-requests-per-address", "5");
    let cluster = Cluster::start_standalone(&options).await;
    let client = cluster.client(0);
    let path = "/nacos/v1/cs/configs?dataId=none&group=G";
    let rejected = wait_until("a rate-limited request", READY_TIMEOUT, async || {
        let response = client.get_path(path).await.unwrap();
        (response.status != 404).then_some(response)
    })
    .await;
    assert_eq!((rejected.status, rejected.header("retry-after")), (429, Some("1")), "{rejected:?}");
    assert!(rejected.text().contains("too many requests"), "{rejected:?}");
    // Health probes need no permission and are exempt from the rate limit.
    let health = "/nacos/v1/console/health/readiness";
    for _ in 0..20 {
        assert_eq!(client.get_path(health).await.unwrap().status, 200);
    }
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let body = json!({"dataId": "none", "group": "G", "tenant": ""});
    let rejected = async {
        loop {
            let response = client.request("ConfigQueryRequest", &body).await.unwrap();
            if response.error_code() != 300 {
                return response;
            }
        }
    };
    let rejected = within("a rate-limited request", READY_TIMEOUT, rejected).await;
    assert_eq!((&*rejected.kind, rejected.error_code()), ("ErrorResponse", 503));
    let counted = wait_until("the rate limit metric", READY_TIMEOUT, async || {
        cluster.client(0).metric("quorate_requests_over_rate_total").await.ok()
    })
    .await;
    assert!(counted >= 2.0, "{counted}");
}

#[tokio::test]
async fn rate_limit_applies_per_user() {
    let options = Options::default().with("--max-requests-per-user", "20");
    let auth_cluster = AuthCluster::start_with(1, options).await;
    let path = config_path("dev", "a");
    let rejected = wait_until("a rate-limited request", READY_TIMEOUT, async || {
        let responses =
            join_all((0..60).map(|_| auth_cluster.request_as("dev", "GET", &path))).await;
        responses.into_iter().find(|(status, _)| *status != 200)
    })
    .await;
    assert_eq!(rejected.0, 429, "{}", rejected.1);
    // Another user at the same address is not limited.
    assert_eq!(auth_cluster.request_as("one", "GET", &config_path("prod", "app.yml")).await.0, 200);
}

/// Stalled uploads must not exhaust the request body budget, which writes and long polls need.
#[tokio::test]
async fn slow_uploads_do_not_block_other_requests() {
    let options = Options::default()
        .with("--form-body-max-bytes", "1MiB")
        .with("--body-in-flight-max-bytes", "2MiB");
    let cluster = Cluster::start_standalone(&options).await;
    let mut uploads = Vec::new();
    for _ in 0..8 {
        let mut stream = TcpStream::connect(cluster.client(0).address()).await.unwrap();
        let headers = "POST /nacos/v1/cs/configs HTTP/1.1\r\nHost: x\r\nContent-Length: 1048576\r\n\
                    Content-Type: application/x-www-form-urlencoded\r\n\r\n";
        stream.write_all(headers.as_bytes()).await.unwrap();
        // Send all but the last byte. The server may close the connection earlier.
        drop(stream.write_all(&vec![b'x'; (1 << 20) - 1]).await);
        uploads.push(stream);
    }
    wait_until("request bodies to fill their budget", READY_TIMEOUT, async || {
        let held = cluster.client(0).metric("quorate_body_in_flight_bytes").await.ok()?;
        (held > 1_000_000.0).then_some(())
    })
    .await;
    for number in 0..20 {
        let key = Key::new(format!("small-{number}"));
        cluster.client(0).publish(&key, &"x".repeat(30_000)).await.acknowledged();
    }
    drop(uploads);
}

#[tokio::test]
async fn responses_include_context_path() {
    let options = Options::default().with("--context-path", "/conf");
    let mut cluster = Cluster::prepare_standalone(&options).await;
    cluster.start_all();
    let client = cluster.client(0);
    // Health probes work without the context path.
    wait_until("readiness", READY_TIMEOUT, async || {
        let response = client.get_path("/v1/console/health/readiness").await.ok()?;
        (response.status == 200).then_some(())
    })
    .await;
    let publish = "/v1/cs/configs?dataId=d&group=G&content=x";
    let response = client.call("POST", &format!("/conf{publish}")).await.unwrap();
    assert_eq!((response.status, response.text()), (200, "true"));
    for path in [format!("/nacos{publish}"), publish.to_owned()] {
        let response = client.call("POST", &path).await.unwrap();
        assert_eq!(response.status, 404);
        assert!(response.text().contains("context path is /conf"), "{path}: {response:?}");
        assert_error_path(&response, path.split_once('?').unwrap().0);
    }
    let missing = client.call("POST", "/conf/v1/cs/configs").await.unwrap();
    assert_eq!(missing.status, 400);
    assert_error_path(&missing, "/conf/v1/cs/configs");
}

/// Asserts that the error page names the requested path.
fn assert_error_path(page: &TestResponse, path: &str) {
    let page: Value = serde_json::from_str(page.text()).unwrap();
    assert_eq!(page["path"], path, "{page}");
    let message = page["message"].as_str().unwrap();
    assert!(
        !message.contains("resource")
            || message.contains(&format!(" {}.", path.trim_start_matches('/'))),
        "{page}"
    );
}

/// `delType=ids` in the form body selects a batch deletion, which the metrics must not count as the
/// single-config operation `remove`.
#[tokio::test]
async fn metrics_count_operation_selected_by_body() {
    let cluster = Cluster::start(1).await;
    let removed = async || {
        let metrics = cluster.client(0).get_path("/metrics").await.unwrap();
        let is_counted = |line: &&str| {
            let line = line.to_lowercase();
            line.contains("\"remove\"") && !line.starts_with('#') && !line.ends_with(" 0")
        };
        metrics.text().lines().filter(is_counted).count()
    };
    for (form, counted) in [("delType=ids&ids=1", 0), ("dataId=d&group=G", 1)] {
        let mut stream = TcpStream::connect(cluster.client(0).address()).await.unwrap();
        let sent = format!(
            "DELETE /nacos/v1/cs/configs HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
            form.len()
        );
        stream.write_all(sent.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{form}: {response}");
        assert_eq!(removed().await, counted, "{form}");
    }
}

/// Sends a GET request from a socket with a small receive buffer, and does not read the response.
async fn stalled_http_request(address: SocketAddr, path: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let mut stream = socket.connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

#[tokio::test]
async fn memory_stays_bounded_with_unread_http_responses() {
    const CONTENT: usize = 8 << 20;
    let options = Options::default()
        .with("--form-body-max-bytes", "10MiB")
        .with("--body-in-flight-max-bytes", "20MiB")
        .with("--proposal-deadline", "2s");
    let cluster = Cluster::start_standalone(&options).await;
    let client = cluster.client(0);
    client.publish(&Key::new("large"), &"x".repeat(CONTENT)).await.acknowledged();
    let before = cluster.nodes()[0].resident_bytes();
    let paths = [
        "/nacos/v3/client/cs/config?dataId=large&groupName=G",
        "/nacos/v2/cs/config?dataId=large&group=G",
        "/nacos/v3/admin/cs/config?dataId=large&groupName=G",
        "/nacos/v1/ns/raft/datum?keys=large%2BG",
    ];
    let requests =
        paths.iter().cycle().take(24).map(|path| stalled_http_request(client.address(), path));
    let readers = join_all(requests).await;
    // Requests that exceed the budget get an error, so every socket becomes readable.
    let response = join_all(readers.iter().map(|reader| reader.readable()));
    within("a response to every request", READY_TIMEOUT, response).await;
    let grown = cluster.nodes()[0].resident_bytes().saturating_sub(before);
    assert!(grown < 16 * CONTENT as u64, "{} MiB", grown >> 20);
    // A v1 read shares the content that is already in memory, so it needs no response budget.
    assert_eq!(client.read(&Key::new("large")).await.map(|content| content.len()), Some(CONTENT));
    drop(readers);
}

#[tokio::test]
async fn response_lists_allowed_methods() {
    let cluster = Cluster::start(1).await;
    let options = cluster.client(0).call("OPTIONS", "/nacos/v1/cs/configs").await.unwrap();
    assert_eq!(
        (options.status, options.header("allow")),
        (200, Some("GET, POST, DELETE, OPTIONS"))
    );
    let unknown = cluster.client(0).call("OPTIONS", "/nacos/v1/cs/nothing").await.unwrap();
    assert_eq!(unknown.status, 404);
}

/// The cluster name, weight and metadata are validated only on registration, so invalid values must
/// not make a deregistration fail.
#[tokio::test]
async fn deregister_identifies_instance_by_address() {
    let cluster = Cluster::start(1).await;
    let call = async |method, path: &str| {
        let path = format!("/nacos/v1/ns/instance?serviceName=s&ip=127.0.0.1&port=9{path}");
        let response = cluster.client(0).call(method, &path).await.unwrap();
        (response.status, response.text().to_owned())
    };
    assert_eq!(call("POST", "&ephemeral=false").await, (200, "ok".to_owned()));
    let rejected = "&ephemeral=false&clusterName=a_b&weight=-1&metadata=x";
    assert_eq!(call("POST", rejected).await.0, 400);
    assert_eq!(call("DELETE", rejected).await, (200, "ok".to_owned()));
    let list =
        cluster.client(0).get_path("/nacos/v1/ns/instance/list?serviceName=s").await.unwrap();
    assert!(!list.text().contains("127.0.0.1"), "{list:?}");
}

/// Each response holds a copy of the content until the client reads it. The memory budget for
/// responses fits three copies at a time, and the other readers wait until the write deadline.
#[tokio::test]
async fn large_config_is_served_to_concurrent_readers() {
    let options = Options::default()
        .long_write_deadline()
        .with("--form-body-max-bytes", "2MiB")
        .with("--body-in-flight-max-bytes", "4MiB");
    let cluster = Cluster::start_standalone(&options).await;
    let content = "x".repeat(1 << 20);
    cluster.client(0).publish(&Key::new("large"), &content).await.acknowledged();
    let address = cluster.nodes()[0].grpc();
    let readers = (0..9).map(|_| async {
        let mut client = GrpcClient::set_up(address).await.unwrap();
        let body = json!({"dataId": "large", "group": "G", "tenant": ""});
        let response = client.request("ConfigQueryRequest", &body).await.unwrap();
        assert!(response.is_success());
    });
    join_all(readers).await;
}

/// Queries a config over gRPC with a small flow-control window, and reads only the headers.
async fn stalled_grpc_query(address: SocketAddr) -> impl Sized {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let channel = endpoint.initial_stream_window_size(4096).connect().await.unwrap();
    let client = GrpcClient::set_up_on_channel(channel.clone()).await.unwrap();
    let body = json!({"dataId": "large", "group": "G"}).to_string();
    let request = Request::new(payload("ConfigQueryRequest", body));
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.unwrap();
    let path = PathAndQuery::from_static("/Request/request");
    let response = grpc.server_streaming(request, path, ProstCodec::<_, ()>::default()).await;
    (client, response.unwrap())
}

/// The memory budget for responses fits two of them. Later requests wait and are eventually
/// rejected.
#[tokio::test]
async fn memory_stays_bounded_with_unread_grpc_responses() {
    const CONTENT: usize = 4 << 20;
    const READERS: usize = 64;
    let options = Options::default()
        .with("--form-body-max-bytes", "5MiB")
        .with("--body-in-flight-max-bytes", "10MiB")
        .with("--proposal-deadline", "2s");
    let cluster = Cluster::start_standalone(&options).await;
    let (node, key) = (&cluster.nodes()[0], Key::new("large"));
    cluster.client(0).publish(&key, &"x".repeat(CONTENT)).await.acknowledged();
    let before = node.resident_bytes();
    let readers = join_all((0..READERS).map(|_| stalled_grpc_query(node.grpc())));
    let readers = within("a response to every request", READY_TIMEOUT, readers).await;
    let grown = node.resident_bytes().saturating_sub(before);
    assert!(grown < (READERS / 2 * CONTENT) as u64, "{} MiB", grown >> 20);
    // The budget is released when the clients disconnect.
    drop(readers);
    let length = || async {
        let mut client = GrpcClient::set_up(node.grpc()).await.ok()?;
        Some(client.query(&key).await.ok()??.len())
    };
    assert_eq!(wait_until("a successful query", READY_TIMEOUT, length).await, CONTENT);
}

/// The v3 client API ignores `healthyOnly`, but validates it like any other boolean.
#[tokio::test]
async fn v3_instance_list_rejects_invalid_boolean() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let unhealthy = "/nacos/v1/ns/instance?serviceName=s&ip=127.0.0.1&port=9&healthy=false";
    for path in [unhealthy, "/nacos/v1/ns/instance?serviceName=s&ip=127.0.0.1&port=10"] {
        assert_eq!(client.call("POST", path).await.unwrap().text(), "ok");
    }
    let list = async |flag: &str| {
        let path = format!("/nacos/v3/client/ns/instance/list?serviceName=s&healthyOnly={flag}");
        let response = client.get_path(&path).await.unwrap();
        (response.status, serde_json::from_str::<Value>(response.text()).unwrap()["data"].take())
    };
    for flag in ["", "1", "true", "false"] {
        let (status, hosts) = list(flag).await;
        assert_eq!((status, hosts.as_array().map(Vec::len)), (200, Some(2)), "{flag}: {hosts}");
    }
    for flag in ["x", "t"] {
        assert_eq!(list(flag).await, (400, json!(format!("Invalid boolean value [{flag}]"))));
    }
}

/// Nacos generates a namespace ID only if the ID parameter is present and empty. Quorate also
/// generates one if it is missing, because scripts written for Quorate omit it.
#[tokio::test]
async fn v1_generates_namespace_id_when_omitted() {
    let cluster = Cluster::start(1).await;
    let (client, path) = (cluster.client(0), "/nacos/v1/console/namespaces");
    let created = client.call("POST", &format!("{path}?namespaceName=shop")).await.unwrap();
    assert_eq!((created.status, created.text()), (200, "true"));
    assert!(client.get_path(path).await.unwrap().text().contains(r#""shop""#));
}

#[tokio::test]
async fn context_root_points_to_console_on_same_port() {
    let cluster = Cluster::start(1).await;
    let response = cluster.client(0).get_path("/nacos/").await.unwrap();
    let expected = "Quorate, a Nacos-compatible server. The console is at /console/ on this port.";
    assert_eq!((response.status, response.text()), (200, expected));
    assert_eq!(cluster.client(0).get_path("/console/").await.unwrap().status, 200);
}

#[tokio::test]
async fn missing_service_error_names_service_namespace_and_group() {
    let cluster = Cluster::start(1).await;
    let path = "/quorate/v1/services/instances?namespace=prod&group=G&service=orders";
    let response = cluster.client(0).get_path(path).await.unwrap();
    let expected = json!({"error": r#"service "orders" not found in namespace "prod", group "G""#});
    assert_eq!((response.status, response.text()), (404, &*expected.to_string()));
}
