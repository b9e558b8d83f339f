//! The listener of the official MCP Registry API, which IDEs use as a catalog of approved servers.
//! It is read-only and has no authentication, so it has its own port and limits, and shares no
//! route with the HTTP API. [`handler`] serves the requests.

mod handler;

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_raft::node::connection_limit::{ConnectionClass, accept};
use quorate_raft::node::supervisor::Supervisor;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tracing::debug;

use self::handler::McpRegistryHandler;
use crate::api::http::request::unread_body;
use crate::api::state::App;
use crate::platform::os::set_send_timeout;
use crate::platform::tls::{AcceptedStream, Protocol};

/// Maximum number of connections. They also count toward the node's connection limit, of which
/// they can take at most a quarter.
const MAX_CONNECTIONS: usize = 256;
/// Maximum size of a request's line and headers.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// Timeout for request headers, and for an idle connection between requests.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the client to accept sent data (`TCP_USER_TIMEOUT`).
const SEND_TIMEOUT_MS: u32 = 30_000;

/// Starts the listener. Every request is a read, so none is awaited at shutdown.
pub(crate) fn spawn(tasks: &Supervisor, listener: TcpListener, app: &App) {
    let state = (Arc::new(listener), app.clone(), tasks.clone());
    tasks.restartable("MCP Registry listener", state, serve);
}

async fn serve((listener, app, tasks): (Arc<TcpListener>, App, Supervisor)) {
    let limit = MAX_CONNECTIONS.min(app.connection_limiter().client_limit().div_ceil(4));
    let slots = Arc::new(Semaphore::new(limit));
    let listen_ip = listener.local_addr().map_or(Ipv4Addr::LOCALHOST.into(), |it| it.ip());
    let handler = McpRegistryHandler::new(app.clone(), listen_ip);
    loop {
        let (stream, peer) = accept(&listener).await;
        let slot = Arc::clone(&slots).try_acquire_owned().ok();
        let permits = slot.zip(app.connection_limiter().try_acquire(ConnectionClass::Client));
        let Some(permits) = permits else {
            app.metrics.connections_rejected.inc();
            reject(&stream, "503 Service Unavailable", "too many connections, try again later");
            continue;
        };
        let app = app.clone();
        let handler = handler.clone();
        tasks.spawn_cancelable(async move {
            let _permits = permits;
            serve_connection(&app, &handler, stream, peer.ip().to_canonical()).await;
        });
    }
}

async fn serve_connection(
    app: &App,
    handler: &McpRegistryHandler,
    stream: TcpStream,
    peer: IpAddr,
) {
    if let Err(error) = set_send_timeout(&stream, SEND_TIMEOUT_MS) {
        debug!(%error, "failed to set TCP_USER_TIMEOUT");
    }
    let accepted = match &app.http.tls {
        Some(tls) => tls.accept(stream, peer, Protocol::Http, &app.metrics, || ()).await,
        None => Ok(AcceptedStream::Plain(stream)),
    };
    match accepted {
        Ok(AcceptedStream::Plain(stream)) => serve_requests(handler, stream, peer).await,
        Ok(AcceptedStream::Tls(stream)) => serve_requests(handler, stream, peer).await,
        Ok(AcceptedStream::PlaintextRejected(stream)) => {
            reject(&stream, "400 Bad Request", "this port requires HTTPS");
        }
        Err(error) => debug!(%error, %peer, "failed to accept MCP Registry API connection"),
    }
}

async fn serve_requests<S: AsyncRead + AsyncWrite + Unpin>(
    handler: &McpRegistryHandler,
    stream: S,
    peer: IpAddr,
) {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    http.max_buf_size(MAX_HEADER_BYTES);
    let service = service_fn(|request: hyper::Request<hyper::body::Incoming>| {
        let handler = handler.clone();
        let (request, body) = unread_body::watch(request);
        async move {
            // No route has a body.
            let response = handler.handle(peer, request.map(drop)).await;
            Ok::<_, Infallible>(match body {
                Some(body) => body.settle(response).await,
                None => response,
            })
        }
    });
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        debug!(%error, "MCP Registry API connection failed");
    }
}

/// Writes an error without waiting, before the connection is closed. `message` needs no escaping.
fn reject(stream: &TcpStream, status: &str, message: &str) {
    let body = format!(r#"{{"error":"{message}"}}"#);
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nConnection: close\r\n\
         Access-Control-Allow-Origin: *\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    // Closing with unread data resets the connection, which would discard the response.
    drop(stream.try_read(&mut [0; 4096]));
    if let Err(error) = stream.try_write(response.as_bytes()) {
        debug!(%error, "failed to send error response before closing connection");
    }
}
