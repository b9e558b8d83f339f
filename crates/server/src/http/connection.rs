//! Connections: accepting within a limit, serving over hyper's `http1`, ending in good order.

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

/// How long an open request may still take when the server stops. Held polls end at once.
const LAST_REQUESTS: Duration = Duration::from_secs(6);

/// Longest head of a request, and what is read ahead of a body.
const HEAD_BYTES: usize = 128 << 10;

/// How long a client may leave what was sent unread: large answers are in memory until then.
const UNREAD_MS: u32 = 60_000;

/// How long a guest may take to ask.
const GUEST_PATIENCE: Duration = Duration::from_secs(5);

/// How long a connection may be idle that came when few were left.
const CROWD_PATIENCE: Duration = Duration::from_secs(10);

/// What a connection over the limit is told when there are too many guests as well.
const CROWDED: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain;charset=UTF-8\r\n\
    Retry-After: 1\r\nConnection: close\r\nContent-Length: 29\r\n\r\ncaused: too many connections;";

/// What a plain connection is told where TLS is required.
const PLAIN: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain;charset=UTF-8\r\n\
    Connection: close\r\nContent-Length: 33\r\n\r\n\
          caused: this port requires HTTPS;";

/// Serves until `stop`, then answers held polls, lets open requests end and returns.
pub(crate) async fn serve(listener: TcpListener, app: App, stop: CancellationToken) {
    let connections = TaskTracker::new();
    let http = Builders::new(&app);
    stop.run_until_cancelled(accept_all(&listener, &app, &http, &connections, &stop)).await;
    // Else the kernel lets clients in whom nobody answers, and who cannot know that nothing was written.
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
        // One answer, then the next may come.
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
    // Without a timer the time-out would be ignored.
    http.timer(TokioTimer::new()).header_read_timeout(header_patience);
    // Old clients look header names up as the reference spells them, `Config-Type` above all.
    http.title_case_headers(true);
    // What one connection may make this node keep of a request's head. One client puts contents
    // into the request line, which may have 64 KiB.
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
                    // Tasks of their own: what a handshake takes is not kept.
                    match stop.run_until_cancelled(received).await {
                        Some(Ok(Arrival::Plain(stream))) => {
                            connections.spawn(run(http, stream, handler, stop, open));
                        }
                        Some(Ok(Arrival::Secure(stream))) => {
                            connections.spawn(run(http, stream, handler, stop, open));
                        }
                        Some(Ok(Arrival::Unwanted(stream))) => {
                            // What is left unread when it closes would take the answer with it.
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

/// The answer fits into any empty send buffer; if it does not go out, the connection ends all the
/// same.
fn say(stream: &TcpStream, answer: &[u8]) {
    if let Err(error) = stream.try_write(answer) {
        debug!(%error, "failed to send error response before closing connection");
    }
}

/// Takes the parts, not the connection: an argument that is pinned would be kept twice.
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

/// Counts a connection while it is open, and the panic that ended it.
struct Open {
    metrics: Arc<Metrics>,
    /// Free when the connection is closed.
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
