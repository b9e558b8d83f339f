//! The state of a connection after a request whose body is unread or malformed. A response has
//! `Connection: close` exactly if the server closes the connection.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::ai::registry_api::{registry_address, with_registry};
use crate::auth::fixture::AuthCluster;
use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, wait_until, within};

const CHANGES: &str = "POST /quorate/v1/changes";
const LARGE_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Copy, PartialEq)]
enum TestBody {
    Small,
    /// Follows the headers in a later segment, as many clients send it.
    SmallLate,
    SmallChunked,
    Large,
    LargeChunked,
    /// Announced with `Expect: 100-continue`, and never requested.
    Expected,
    /// Announced, but never sent.
    Stalled,
}

use TestBody::{Expected, Large, LargeChunked, Small, SmallChunked, SmallLate, Stalled};

const BODIES: [TestBody; 6] = [Small, SmallLate, SmallChunked, Large, LargeChunked, Expected];

impl TestBody {
    /// Returns the last headers of the request, and the bytes that follow them immediately.
    fn framed(self) -> String {
        let chunked = |count: usize| {
            let chunks = format!("400\r\n{}\r\n", "x".repeat(1024)).repeat(count);
            format!("Transfer-Encoding: chunked\r\n\r\n{chunks}0\r\n\r\n")
        };
        match self {
            Small => "Content-Length: 2\r\n\r\n{}".to_owned(),
            SmallLate | Stalled => "Content-Length: 2\r\n\r\n".to_owned(),
            SmallChunked => chunked(20),
            Large => format!("Content-Length: {LARGE_BYTES}\r\n\r\n{}", "x".repeat(LARGE_BYTES)),
            LargeChunked => chunked(LARGE_BYTES >> 10),
            Expected => format!("Content-Length: {LARGE_BYTES}\r\nExpect: 100-continue\r\n\r\n"),
        }
    }
}

#[derive(Debug, PartialEq)]
struct ResponseHead {
    status: u16,
    announces_close: bool,
}

/// Reads a response, or returns `None` if the connection is closed.
async fn read_response(stream: &mut BufReader<TcpStream>) -> Option<ResponseHead> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let read = within("a response", READY_TIMEOUT, stream.read_line(&mut head)).await;
        read.ok().filter(|count| *count > 0)?;
    }
    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    stream.read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())]).await.unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Some(ResponseHead { status, announces_close: head.contains("\r\nconnection: close\r\n") })
}

/// Sends a request, and checks that a second one works unless the response has announced a close.
async fn exchange(address: SocketAddr, request: &str, token: &str, body: TestBody) -> ResponseHead {
    let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
    let sent =
        format!("{request} HTTP/1.1\r\nHost: x\r\naccessToken: {token}\r\n{}", body.framed());
    // The server may close the connection before it has received everything.
    drop(stream.write_all(sent.as_bytes()).await);
    if body == SmallLate {
        // Gives the server the chance to respond before the body arrives.
        drop(timeout(Duration::from_millis(50), stream.fill_buf()).await);
        drop(stream.write_all(b"{}").await);
    }
    let response = read_response(&mut stream).await.expect("a response");
    drop(stream.write_all(b"GET /missing HTTP/1.1\r\nHost: x\r\n\r\n").await);
    let is_closed = read_response(&mut stream).await.is_none();
    assert_eq!(response.announces_close, is_closed, "{request} with {body:?}: {response:?}");
    response
}

/// Returns the response that keeps the connection if the body is small.
fn keeping(status: u16, body: TestBody) -> ResponseHead {
    ResponseHead { status, announces_close: !matches!(body, Small | SmallLate | SmallChunked) }
}

#[tokio::test]
async fn rejection_closes_connection_only_for_large_or_missing_body() {
    let auth = AuthCluster::start_with(1, with_registry(Options::default())).await;
    let address = auth.cluster.client(0).address();
    let registry = registry_address(&auth.cluster.nodes()[0]).await;
    for (address, request, token, status) in [
        (address, CHANGES, "invalid", 403),
        (address, "POST /quorate/v1/access", auth.token("dev"), 403),
        (address, "POST /quorate/v1/missing", auth.token("nacos"), 404),
        (address, "PUT /quorate/v1/changes", auth.token("nacos"), 405),
        (address, "GET /nacos/v1/console/health/liveness", "", 200),
        (registry, "GET /missing", "", 404),
    ] {
        for body in BODIES {
            let response = exchange(address, request, token, body).await;
            assert_eq!(response, keeping(status, body), "{request} with {body:?}");
        }
    }
    assert_eq!(exchange(address, CHANGES, "invalid", Stalled).await, keeping(403, Stalled));
    // A large body that has been read does not close the connection.
    for body in [Large, LargeChunked] {
        let response = exchange(address, "GET /quorate/v1/me", auth.token("dev"), body).await;
        assert_eq!(response, ResponseHead { status: 200, announces_close: false }, "{body:?}");
    }
}

#[tokio::test]
async fn rate_limit_closes_connection_only_for_large_or_missing_body() {
    let options = Options::default().with("--max-requests-per-address", "1");
    let cluster = Cluster::start_standalone(&options).await;
    let client = cluster.client(0);
    for body in BODIES {
        let rejected = wait_until("a rate-limited request", READY_TIMEOUT, async || {
            // This route reads no body, so it never sends `100 Continue`.
            let request = "GET /nacos/v1/cs/configs?dataId=a&group=G";
            client.get_path("/quorate/v1/me").await.unwrap();
            Some(exchange(client.address(), request, "", body).await).filter(|it| it.status == 429)
        });
        assert_eq!(rejected.await, keeping(429, body), "{body:?}");
    }
}

/// Nacos closes the connection after these statuses, whatever the body.
#[tokio::test]
async fn too_large_and_unavailable_always_close_connection() {
    let options = Options::default().with("--form-body-max-bytes", "1KiB");
    let mut cluster = Cluster::start_standalone(&options).await;
    for body in [SmallChunked, Large, LargeChunked, Expected] {
        let response = exchange(cluster.client(0).address(), CHANGES, "", body).await;
        assert_eq!(response, ResponseHead { status: 413, announces_close: true }, "{body:?}");
    }
    // The new node cannot join, because the only member is down.
    let joining = cluster.add_node(&Options::default());
    cluster.node(0).kill();
    cluster.node(joining).start();
    cluster.nodes()[joining].wait_responding().await;
    let address = cluster.client(joining).address();
    let reads = BODIES.map(|body| exchange(address, "GET /quorate/v1/configs", "", body));
    for (body, response) in BODIES.iter().zip(join_all(reads).await) {
        assert_eq!(response, ResponseHead { status: 503, announces_close: true }, "{body:?}");
    }
}

/// A proxy may take a bare line feed for the end of the trailers. If the server did not, the two
/// would disagree about where the next request starts.
#[tokio::test]
async fn bare_line_feed_in_trailers_is_rejected() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    for (data_id, trailers, is_valid) in [
        ("valid", "A: b\r\n\r\n", true),
        ("empty-line", "\n", false),
        ("both-lines", "A: b\n\n", false),
    ] {
        let sent = format!(
            "POST /nacos/v1/cs/configs?group=G&dataId={data_id} HTTP/1.1\r\nHost: x\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nTransfer-Encoding: chunked\r\n\r\n\
             9\r\ncontent=x\r\n0\r\n{trailers}GET /missing HTTP/1.1\r\nHost: x\r\n\r\n"
        );
        let mut stream = BufReader::new(TcpStream::connect(client.address()).await.unwrap());
        stream.write_all(sent.as_bytes()).await.unwrap();
        let status = if is_valid { 200 } else { 400 };
        let expected = ResponseHead { status, announces_close: !is_valid };
        assert_eq!(read_response(&mut stream).await, Some(expected), "{data_id}");
        assert_eq!(read_response(&mut stream).await.is_some(), is_valid, "{data_id}");
        assert_eq!(client.read(&Key::new(data_id)).await.is_some(), is_valid, "{data_id}");
    }
}
