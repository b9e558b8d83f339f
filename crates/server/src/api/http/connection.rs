//! HTTP connections: accepts them up to a limit, serves them with hyper's `http1`, and shuts them
//! down gracefully.

mod header_timer;
mod parse_errors;

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper_util::rt::TokioIo;
use quorate_raft::node::connection_limit::{ConnectionClass, accept};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info};

use self::header_timer::HeaderTimer;
use self::parse_errors::ErrorBodyStream;
use super::middleware::entry::{handle, handle_overflow};
use super::middleware::response_future::SentResponseFuture;
use super::request::credentials::has_operator_key;
use super::request::unread_body;
use super::response::stream::SentBody;
use crate::api::state::App;
use crate::auth::LastCaller;
use crate::platform::fd_limit::is_localhost;
use crate::platform::os::set_send_timeout;
use crate::platform::tls::{AcceptedStream, Protocol};
use crate::telemetry::metrics::Metrics;

/// Grace period for in-flight requests at shutdown. Waiting long polls end immediately.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(6);

/// Maximum size of hyper's read buffer in bytes. It limits the size of a request's headers, and how
/// much of a body is read ahead.
const MAX_HEADER_BYTES: usize = 128 << 10;

/// Timeout for the client to accept sent data (`TCP_USER_TIMEOUT`). It bounds how long a stalled
/// client keeps a large response in memory.
const SEND_TIMEOUT_MS: u32 = 60_000;

/// Timeout for the request headers on an overflow connection, which is one that was accepted after
/// the client connection limit was reached.
const OVERFLOW_HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The response to a new connection when all client and overflow connection slots are in use.
const TOO_MANY_CONNECTIONS: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain;charset=UTF-8\r\n\
    Retry-After: 1\r\nConnection: close\r\nContent-Length: 29\r\n\r\ncaused: too many connections;";

/// The response to a plaintext connection when TLS is required.
const HTTPS_REQUIRED: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain;charset=UTF-8\r\n\
    Connection: close\r\nContent-Length: 33\r\n\r\n\
          caused: this port requires HTTPS;";

/// Serves until `stop` is canceled. Then completes waiting long polls and lets in-flight requests
/// finish.
pub(crate) async fn serve(listener: TcpListener, app: App, stop: CancellationToken) {
    let connections = TaskTracker::new();
    stop.run_until_cancelled(accept_all(&listener, &app, &connections, &stop)).await;
    // Close the listener now. Otherwise the kernel would keep accepting connections that get no
    // response, and those clients could not tell that their writes were not applied.
    drop(listener);
    info!(open = connections.len(), "stopping HTTP listener");
    app.node.polls().close();
    app.detached_writes.close();
    connections.close();
    connections.wait().await;
    app.detached_writes.wait().await;
}

/// Returns the HTTP settings of one connection.
fn builder(Handler { app, is_overflow, .. }: &Handler) -> http1::Builder {
    let header_timeout =
        if *is_overflow { OVERFLOW_HEADER_TIMEOUT } else { app.limits.header_timeout };
    let mut http = http1::Builder::new();
    // Close an overflow connection after one response, to free its slot.
    http.keep_alive(!is_overflow);
    // hyper ignores the timeout unless it has a timer.
    http.timer(HeaderTimer::new()).header_read_timeout(header_timeout);
    // Old Nacos clients look up header names in Nacos's capitalization, especially `Config-Type`.
    http.title_case_headers(true);
    // Limit the memory for a request's line and headers. The limit is high because one SDK sends up
    // to 64 KiB of config content in the request line.
    http.max_buf_size(MAX_HEADER_BYTES);
    http
}

async fn accept_all(
    listener: &TcpListener,
    app: &App,
    connections: &TaskTracker,
    stop: &CancellationToken,
) {
    loop {
        let (stream, peer) = accept(listener).await;
        let limiter = &app.limits.connection_limiter;
        let permit = app.connections.make_room().await;
        let Some(permit) = permit.or_else(|| limiter.try_acquire(ConnectionClass::Overflow)) else {
            app.metrics.connections_rejected.inc();
            write_now(&stream, TOO_MANY_CONNECTIONS);
            continue;
        };
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%error, "failed to set TCP_NODELAY");
        }
        if let Err(error) = set_send_timeout(&stream, SEND_TIMEOUT_MS) {
            debug!(%error, "failed to set TCP_USER_TIMEOUT");
        }
        let is_overflow = permit.class() == ConnectionClass::Overflow;
        let handler = Handler {
            app: app.clone(),
            peer: peer.ip().to_canonical(),
            is_same_host: stream.local_addr().is_ok_and(|local| local.ip() == peer.ip()),
            is_overflow,
            last_caller: LastCaller::default(),
        };
        let http = builder(&handler);
        // Every request polls the token, which takes its lock, so connections do not share one.
        let stop = stop.child_token();
        let open = OpenConnection::new(&app.metrics);
        let close = stop.clone();
        let served = app.connections.add(permit, Box::new(move || close.cancel()));
        match &app.http.tls {
            None => drop(connections.spawn(served.serve(run(http, stream, handler, stop, open)))),
            Some(tls) => {
                let tracker = connections;
                let tls = Arc::clone(tls);
                let connections = connections.clone();
                let receive = async move {
                    let received =
                        tls.accept(stream, peer.ip(), Protocol::Http, &open.metrics, || ());
                    // Serve the connection in a new task, so that this task's memory for the TLS
                    // handshake is freed.
                    match stop.run_until_cancelled(received).await {
                        Some(Ok(AcceptedStream::Plain(stream))) => {
                            connections.spawn(served.serve(run(http, stream, handler, stop, open)));
                        }
                        Some(Ok(AcceptedStream::Tls(stream))) => {
                            connections.spawn(served.serve(run(http, stream, handler, stop, open)));
                        }
                        Some(Ok(AcceptedStream::PlaintextRejected(stream))) => {
                            // Read the pending request first. Closing with unread data resets the
                            // connection, which would discard the response.
                            drop(stream.try_read(&mut [0; 4096]));
                            write_now(&stream, HTTPS_REQUIRED);
                        }
                        Some(Err(error)) => {
                            debug!(%error, %peer, "failed to accept HTTP connection")
                        }
                        None => {}
                    }
                };
                drop(tracker.spawn(receive));
            }
        }
    }
}

/// Writes a short response without waiting. It fits into any empty send buffer, and the connection
/// is closed even if the write fails.
fn write_now(stream: &TcpStream, response: &[u8]) {
    if let Err(error) = stream.try_write(response) {
        debug!(%error, "failed to send error response before closing connection");
    }
}

/// Serves one connection. The hyper connection is built here instead of being passed in, because an
/// async function that pins an argument stores it in its future twice.
async fn run<S: AsyncRead + AsyncWrite + Unpin>(
    http: http1::Builder,
    stream: S,
    handler: Handler,
    stop: CancellationToken,
    _open: OpenConnection,
) {
    let stream = TokioIo::new(ErrorBodyStream::new(stream));
    let mut connection = pin!(http.serve_connection(stream, handler));
    tokio::select! {
        ended = connection.as_mut() => {
            if let Err(error) = ended {
                debug!(%error, "HTTP connection failed");
            }
            return;
        }
        () = stop.cancelled() => {}
    }
    connection.as_mut().graceful_shutdown();
    match timeout(SHUTDOWN_GRACE, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => debug!(%error, "HTTP connection failed during shutdown"),
        Err(_) => debug!("closing HTTP connection: request exceeded the shutdown timeout"),
    }
}

/// A guard that counts a connection in the open connections metric. If a panic ends the connection,
/// it counts that too.
struct OpenConnection {
    metrics: Arc<Metrics>,
}

impl OpenConnection {
    fn new(metrics: &Arc<Metrics>) -> Self {
        metrics.connections.inc();
        Self { metrics: Arc::clone(metrics) }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.metrics.connections.dec();
        if std::thread::panicking() {
            self.metrics.panics.inc();
        }
    }
}

struct Handler {
    app: App,
    peer: IpAddr,
    /// Whether both ends of the connection have the same address.
    is_same_host: bool,
    is_overflow: bool,
    last_caller: LastCaller,
}

impl Service<Request<Incoming>> for Handler {
    type Response = hyper::Response<SentBody>;
    type Error = Infallible;
    type Future = SentResponseFuture;

    fn call(&self, mut request: Request<Incoming>) -> SentResponseFuture {
        // A node that listens on one specific address cannot be reached through localhost, so
        // treat an operator on its host as if the request had come that way.
        let mut peer = self.peer;
        if self.is_same_host
            && !is_localhost(peer)
            && has_operator_key(&self.app, request.headers())
        {
            peer = Ipv4Addr::LOCALHOST.into();
            request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
        }
        let (request, body) = unread_body::watch(request);
        let response = if self.is_overflow {
            handle_overflow(&self.app, peer, request)
        } else {
            handle(&self.app, peer, &self.last_caller, request)
        };
        SentResponseFuture { response, body }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canned_responses_are_well_formed() {
        for response in [TOO_MANY_CONNECTIONS, HTTPS_REQUIRED] {
            let text = std::str::from_utf8(response).unwrap();
            let (head, body) = text.split_once("\r\n\r\n").unwrap();
            assert!(head.contains(&format!("Content-Length: {}", body.len())), "{head}");
            assert!(head.lines().all(|line| !line.starts_with(' ')), "{head}");
        }
    }

    fn output_bytes<A, B, C, D, E, F>(_: impl FnOnce(A, B, C, D, E) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn connection_future_is_small() {
        assert!(size_of::<SentResponseFuture>() <= 256, "{}", size_of::<SentResponseFuture>());
        let task = output_bytes(run::<TcpStream>);
        assert!(task <= 1536, "{task}");
    }
}
