//! Sends one raw HTTP request on a new connection and reads the raw response.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::harness::timed;
use super::vector::{RawResponse, RequestSpec};

/// Timeout for a response. It is longer than the server holds any vector's long poll.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

/// Sends a vector's request and reads the complete response.
pub(crate) async fn exchange(address: SocketAddr, send: &RequestSpec) -> RawResponse {
    exchange_bytes(address, &request(address, send)).await
}

/// Sends a request given as bytes and reads the complete response.
pub(crate) async fn exchange_bytes(address: SocketAddr, request: &[u8]) -> RawResponse {
    let exchanged = timeout(RESPONSE_TIMEOUT, send_and_read(address, request)).await;
    exchanged.unwrap_or_else(|_| {
        let line = String::from_utf8_lossy(request).lines().next().unwrap_or_default().to_owned();
        panic!("no response to {line}")
    })
}

async fn send_and_read(address: SocketAddr, request: &[u8]) -> RawResponse {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    let (mut response, took, scheduling_delay) = timed(round_trip(&mut stream, request)).await;
    (response.took, response.late) = (took, scheduling_delay);
    response.closed = is_closed_by_server(&mut stream, &response).await;
    response
}

async fn round_trip(stream: &mut TcpStream, request: &[u8]) -> RawResponse {
    stream.write_all(request).await.expect("the request is sent");
    let mut bytes = Vec::new();
    let headers_end = loop {
        if let Some(at) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            break at;
        }
        let read = stream.read_buf(&mut bytes).await.expect("a response");
        assert_ne!(read, 0, "truncated response: {:?}", String::from_utf8_lossy(&bytes));
    };
    let headers = String::from_utf8(bytes[..headers_end].to_vec()).expect("UTF-8 headers");
    let mut response = parse_headers(&headers);
    let length: usize =
        response.header("Content-Length").expect("a length").parse().expect("a number");
    let mut body = bytes.split_off(headers_end + 4);
    while body.len() < length {
        let read = stream.read_buf(&mut body).await.expect("the body");
        assert_ne!(read, 0, "body truncated after {} of {length} bytes", body.len());
    }
    assert_eq!(body.len(), length, "unexpected bytes after the body");
    response.body = body;
    response
}

/// Returns whether the server closes the connection. A connection that should stay open is tested
/// with a second request.
async fn is_closed_by_server(stream: &mut TcpStream, response: &RawResponse) -> bool {
    if response.header("Connection") != Some("close") {
        let probe = b"GET /nacos/v1/console/health/liveness HTTP/1.1\r\nHost: probe\r\n\r\n";
        if stream.write_all(probe).await.is_err() {
            return true;
        }
    }
    stream.read_u8().await.is_err()
}

fn request(address: SocketAddr, send: &RequestSpec) -> Vec<u8> {
    let body = send.form.as_deref().or(send.body.as_deref()).map(expand);
    let mut headers =
        format!("{} {} HTTP/1.1\r\nHost: {address}\r\n", send.method, expand(&send.path));
    if send.form.is_some() {
        headers.push_str("Content-Type: application/x-www-form-urlencoded\r\n");
    }
    for (name, value) in &send.headers {
        headers.push_str(&format!("{name}: {value}\r\n"));
    }
    if let Some(body) = &body {
        headers.push_str(&format!("Content-Length: {}\r\n", body.len()));
    }
    headers.push_str("\r\n");
    let mut bytes = headers.into_bytes();
    bytes.extend_from_slice(body.unwrap_or_default().as_bytes());
    bytes
}

/// Expands repetition patterns: `<x*3>` becomes `xxx`, and `<k:y*3>` becomes `k0yk1yk2y`.
fn expand(text: &str) -> String {
    let Some((before, rest)) = text.split_once('<') else { return text.to_owned() };
    let (pattern, after) = rest.split_once('>').expect("a closed pattern");
    let (unit, count) = pattern.rsplit_once('*').expect("a count");
    let count: usize = count.parse().expect("a number");
    let repeated = match unit.split_once(':') {
        Some((name, end)) => (0..count).map(|number| format!("{name}{number}{end}")).collect(),
        None => unit.repeat(count),
    };
    format!("{before}{repeated}{}", expand(after))
}

fn parse_headers(request_head: &str) -> RawResponse {
    let mut lines = request_head.split("\r\n");
    let status = lines.next().and_then(|line| line.split(' ').nth(1)).expect("a status line");
    let headers = lines
        .map(|line| {
            let (name, value) = line.split_once(':').expect("a header");
            (name.to_owned(), value.trim().to_owned())
        })
        .collect();
    RawResponse {
        status: status.parse().expect("a status"),
        headers,
        body: Vec::new(),
        closed: false,
        took: Duration::ZERO,
        late: Duration::ZERO,
    }
}

pub(super) async fn get(address: SocketAddr, path: &str) -> RawResponse {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    exchange_bytes(address, request.as_bytes()).await
}

/// Sends a body, which is a form unless `headers` has a content type.
pub(super) async fn send(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> RawResponse {
    let length = body.len();
    let is_form = !headers.contains("Content-Type");
    let form = if is_form { "Content-Type: application/x-www-form-urlencoded\r\n" } else { "" };
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\n{form}{headers}Content-Length: {length}\r\n\r\n{body}"
    );
    exchange_bytes(address, request.as_bytes()).await
}
