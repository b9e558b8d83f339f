//! Tests of the HTTP client against scripted servers on loopback.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(30);
const EMPTY: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

/// Creates a client with these proxy variables, for which `node.test` resolves to 127.0.0.1.
fn client(variables: &[(&str, &str)]) -> HttpClient {
    let proxies = ProxySettings::from_variables(|name| {
        variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    });
    let builder = Client::builder().resolve("node.test", (Ipv4Addr::LOCALHOST, 0).into());
    let options = HttpClientOptions { tls: None, proxies, connect_timeout: TIMEOUT };
    HttpClient::with_builder(builder, options).unwrap()
}

fn post(url: &str) -> HttpRequest<'static> {
    let url = url.parse().unwrap();
    HttpRequest { method: Method::POST, url, headers: vec![], body: Bytes::new(), timeout: TIMEOUT }
}

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// Reserves a port that refuses connections.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// Accepts one request and writes `response`. Returns the request headers and the open connection.
async fn respond(listener: &TcpListener, response: &str) -> (String, TcpStream) {
    let accepted = tokio::time::timeout(TIMEOUT, listener.accept()).await;
    let (mut stream, _) = accepted.expect("no connection").unwrap();
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap());
    }
    stream.write_all(response.as_bytes()).await.unwrap();
    (String::from_utf8(request).unwrap(), stream)
}

#[tokio::test]
async fn send_tunnels_through_proxy_with_credentials() {
    let (proxy, port) = listen().await;
    let client = client(&[("HTTPS_PROXY", &format!("http://ada:p%40ss@127.0.0.1:{port}"))]);
    let denied = "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n";
    let (response, (request, _)) =
        tokio::join!(client.send(post("https://node.test/a?b")), respond(&proxy, denied));
    assert!(response.unwrap_err().is_unsent());
    assert!(request.starts_with("CONNECT node.test:443 HTTP/1.1\r\n"), "{request}");
    assert!(request.contains(": Basic YWRhOnBAc3M=\r\n"), "{request}");
}

#[tokio::test]
async fn send_bypasses_proxy_for_plain_http() {
    let (server, port) = listen().await;
    let (_reserved, proxy) = closed_port();
    let proxy = proxy.to_string();
    let client = client(&[("HTTP_PROXY", &proxy), ("HTTPS_PROXY", &proxy)]);
    for host in ["127.0.0.1", "localhost", "node.test"] {
        let request = post(&format!("http://{host}:{port}/"));
        let (response, _) = tokio::join!(client.send(request), respond(&server, EMPTY));
        assert_eq!(response.unwrap().status(), 200, "{host}");
    }
}

#[tokio::test]
async fn proxy_error_names_proxy_without_credentials() {
    let (_reserved, proxy) = closed_port();
    let client = client(&[("HTTPS_PROXY", &format!("http://ada:hunter2@{proxy}"))]);
    let error = client.send(post("https://node.test/")).await.unwrap_err();
    let message = error.to_string();
    assert!(error.is_unsent() && message.contains(&format!("proxy http://{proxy}:")), "{message}");
    assert!(!message.contains("hunter2"), "{message}");
}

#[tokio::test]
async fn errors_distinguish_unsent_from_unknown_outcome() {
    let client = client(&[]);
    let (_reserved, closed) = closed_port();
    let rejection = client.send(post(&format!("http://{closed}/?token=t"))).await.unwrap_err();
    assert!(matches!(rejection, HttpError::Connect(_)) && rejection.is_unsent(), "{rejection}");
    assert!(!rejection.to_string().contains("token"), "{rejection}");

    let (server, port) = listen().await;
    let url = format!("http://127.0.0.1:{port}/");
    let hang_up = async { drop(respond(&server, "").await) };
    let lost = tokio::join!(client.send(post(&url)), hang_up).0.unwrap_err();
    assert!(matches!(lost, HttpError::Interrupted(_)) && !lost.is_unsent(), "{lost}");

    let timeout = Duration::from_millis(200);
    let late = client.send(HttpRequest { timeout, ..post(&url) }).await.unwrap_err();
    assert!(late == HttpError::Timeout(timeout) && !late.is_unsent(), "{late}");
}

#[tokio::test]
async fn send_reports_server_without_tls() {
    let client = client(&[]);
    let (server, port) = listen().await;
    let plain = async {
        let (mut stream, _) = server.accept().await.unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        stream
    };
    let (response, _) =
        tokio::join!(client.send(post(&format!("https://127.0.0.1:{port}/"))), plain);
    assert_eq!(response.unwrap_err(), HttpError::NotTls);
}

#[tokio::test]
async fn response_is_not_redirected_and_body_is_limited() {
    let client = client(&[]);
    let (server, port) = listen().await;
    let redirect = "HTTP/1.1 307 \r\nLocation: /b\r\nConnection: close\r\n\
                    Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n";
    for (limit, expected) in [(4, Ok(Bytes::from("abcd"))), (3, Err(HttpError::TooLarge(3)))] {
        let request = post(&format!("http://127.0.0.1:{port}/a"));
        let (response, _) = tokio::join!(client.send(request), respond(&server, redirect));
        let response = response.unwrap();
        assert_eq!(response.status(), 307);
        assert_eq!(response.body(limit).await, expected);
    }
}

/// A pooled connection closes like this when a node stops right after a response.
#[tokio::test]
async fn request_fails_without_waiting_when_connection_has_just_closed() {
    // Repeat the test, because the request races with the task that notices the closed connection.
    for _ in 0..40 {
        let client = client(&[]);
        let (server, port) = listen().await;
        let url = format!("http://127.0.0.1:{port}/");
        let (response, (_, stream)) =
            tokio::join!(client.send(post(&url)), respond(&server, EMPTY));
        response.unwrap().body(0).await.unwrap();
        drop((server, stream));
        let error = client.send(post(&url)).await.unwrap_err();
        assert!(matches!(error, HttpError::Connect(_) | HttpError::Interrupted(_)), "{error}");
    }
}
