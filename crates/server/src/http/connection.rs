//! HTTP connections: accepts them up to a limit, serves them with hyper's `http1`, and shuts them
//! down gracefully.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_raft::room::{Seat, Who, accept};
use rustix::net::sockopt::set_tcp_user_timeout;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info};

use super::answering::Answering;
use super::dispatch::{handle, handle_guest};
use super::response::Response;
use super::unreadable::Worded;
use crate::access::LastCaller;
use crate::app::App;
use crate::metrics::Metrics;
use crate::tls::{Arrival, Protocol};

/// Grace period for in-flight requests at shutdown. Waiting long polls end immediately.
const LAST_REQUESTS: Duration = Duration::from_secs(6);

/// Size of the read buffer, which limits the request headers and the read-ahead of a body.
const HEAD_BYTES: usize = 128 << 10;

/// How long sent data may stay unread by the client. A large response stays in memory until then.
const UNREAD_MS: u32 = 60_000;

/// Header timeout of an overflow connection, which is accepted after the client limit is reached.
const GUEST_PATIENCE: Duration = Duration::from_secs(5);

/// Idle timeout of a connection that was accepted near the connection limit.
const CROWD_PATIENCE: Duration = Duration::from_secs(10);

/// The response when both the client limit and the overflow limit are reached.
const CROWDED: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain;charset=UTF-8\r\n\
    Retry-After: 1\r\nConnection: close\r\nContent-Length: 29\r\n\r\ncaused: too many connections;";

/// The response to a plaintext connection when TLS is required.
const PLAIN: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain;charset=UTF-8\r\n\
    Connection: close\r\nContent-Length: 33\r\n\r\n\
          caused: this port requires HTTPS;";

/// Serves until `stop` is canceled. Then completes waiting long polls and lets in-flight requests
/// finish.
pub(crate) async fn serve(listener: TcpListener, app: App, stop: CancellationToken) {
    let connections = TaskTracker::new();
    let http = Builders::new(&app);
    stop.run_until_cancelled(accept_all(&listener, &app, &http, &connections, &stop)).await;
    // Otherwise the kernel keeps accepting clients that get no response and cannot know that
    // nothing was written.
    drop(listener);
    info!(open = connections.len(), "stopping HTTP listener");
    app.node.polls().close();
    app.changing.close();
    connections.close();
    connections.wait().await;
    app.changing.wait().await;
}

struct Builders {
    client: Arc<http1::Builder>,
    in_crowd: Arc<http1::Builder>,
    guest: Arc<http1::Builder>,
}

impl Builders {
    fn new(app: &App) -> Self {
        let mut guest = builder(GUEST_PATIENCE);
        // Close after one response to free the slot.
        guest.keep_alive(false);
        let patience = app.limits.header_patience;
        Self {
            client: Arc::new(builder(patience)),
            in_crowd: Arc::new(builder(patience.min(CROWD_PATIENCE))),
            guest: Arc::new(guest),
        }
    }
}

fn builder(header_patience: Duration) -> http1::Builder {
    let mut http = http1::Builder::new();
    // hyper ignores the timeout unless it has a timer.
    http.timer(TokioTimer::new()).header_read_timeout(header_patience);
    // Old clients look up header names in Nacos's capitalization, especially `Config-Type`.
    http.title_case_headers(true);
    // Limits the header memory of a connection. One SDK sends config content in the request line,
    // which may be 64 KiB long.
    http.max_buf_size(HEAD_BYTES);
    http
}

async fn accept_all(
    listener: &TcpListener,
    app: &App,
    http: &Builders,
    connections: &TaskTracker,
    stop: &CancellationToken,
) {
    loop {
        let (stream, peer) = accept(listener).await;
        let room = &app.limits.room;
        let Some(place) = room.place(Who::Client).or_else(|| room.place(Who::Guest)) else {
            app.metrics.connections_refused.inc();
            say(&stream, CROWDED);
            continue;
        };
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%error, "failed to set TCP_NODELAY");
        }
        if let Err(error) = set_tcp_user_timeout(&stream, UNREAD_MS) {
            debug!(%error, "failed to set TCP_USER_TIMEOUT");
        }
        let is_guest = place.who() == Who::Guest;
        let http = if is_guest {
            &http.guest
        } else if app.is_crowded() {
            &http.in_crowd
        } else {
            &http.client
        };
        let http = Arc::clone(http);
        let handler = Handler {
            app: app.clone(),
            peer: peer.ip().to_canonical(),
            is_guest,
            last_caller: LastCaller::default(),
        };
        let open = Open::new(&app.metrics, place);
        match &app.edge.tls {
            None => drop(connections.spawn(run(http, stream, handler, stop.clone(), open))),
            Some(tls) => {
                let tracker = connections;
                let (tls, connections, stop) = (Arc::clone(tls), connections.clone(), stop.clone());
                let receive = async move {
                    let received = tls.receive(stream, peer.ip(), Protocol::Http, &open.metrics);
                    // Spawn a new task, so that the memory of the handshake is released.
                    match stop.run_until_cancelled(received).await {
                        Some(Ok(Arrival::Plain(stream))) => {
                            connections.spawn(run(http, stream, handler, stop, open));
                        }
                        Some(Ok(Arrival::Secure(stream))) => {
                            connections.spawn(run(http, stream, handler, stop, open));
                        }
                        Some(Ok(Arrival::Unwanted(stream))) => {
                            // Closing with unread data resets the connection and would discard the
                            // response.
                            drop(stream.try_read(&mut [0; 4096]));
                            say(&stream, PLAIN);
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
fn say(stream: &TcpStream, answer: &[u8]) {
    if let Err(error) = stream.try_write(answer) {
        debug!(%error, "failed to send error response before closing connection");
    }
}

/// Serves one connection. Takes the parts instead of a built connection, because a pinned argument
/// would be stored in the future twice.
async fn run<S: AsyncRead + AsyncWrite + Unpin>(
    http: Arc<http1::Builder>,
    stream: S,
    handler: Handler,
    stop: CancellationToken,
    _open: Open,
) {
    let stream = TokioIo::new(Worded::new(stream));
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
    match timeout(LAST_REQUESTS, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => debug!(%error, "HTTP connection failed during shutdown"),
        Err(_) => debug!("closing HTTP connection: request exceeded the shutdown timeout"),
    }
}

/// A guard that counts an open connection, and counts a panic that ends it.
struct Open {
    metrics: Arc<Metrics>,
    /// Released when the connection closes.
    _place: Seat,
}

impl Open {
    fn new(metrics: &Arc<Metrics>, place: Seat) -> Self {
        metrics.connections.inc();
        Self { metrics: Arc::clone(metrics), _place: place }
    }
}

impl Drop for Open {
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
    is_guest: bool,
    last_caller: LastCaller,
}

impl Service<Request<Incoming>> for Handler {
    type Response = Response;
    type Error = Infallible;
    type Future = Answering;

    fn call(&self, request: Request<Incoming>) -> Answering {
        if self.is_guest {
            handle_guest(&self.app, self.peer, request)
        } else {
            handle(&self.app, self.peer, &self.last_caller, request)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_is_well_formed() {
        for answer in [CROWDED, PLAIN] {
            let text = std::str::from_utf8(answer).unwrap();
            let (head, body) = text.split_once("\r\n\r\n").unwrap();
            assert!(head.contains(&format!("Content-Length: {}", body.len())), "{head}");
            assert!(head.lines().all(|line| !line.starts_with(' ')), "{head}");
        }
    }

    fn output_bytes<A, B, C, D, E, F>(_: impl FnOnce(A, B, C, D, E) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_room_in_a_connection_is_small() {
        assert!(size_of::<Answering>() <= 256, "{}", size_of::<Answering>());
        let task = output_bytes(run::<TcpStream>);
        assert!(task <= 1536, "{task}");
    }
}
