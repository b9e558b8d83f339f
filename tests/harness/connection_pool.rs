//! HTTP/1.1 connection pool built directly on hyper.

use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpSocket, TcpStream};
use tokio_util::task::TaskTracker;

/// A node closes a connection that is idle for 90 s. The pool would miss that while a long
/// computation blocks the test's runtime, so it stops using the connection earlier.
const MAX_IDLE: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct IdleConnection {
    sender: SendRequest<Full<Bytes>>,
    since: Instant,
}

/// Idle connections to one address.
#[derive(Debug)]
pub(crate) struct ConnectionPool {
    address: SocketAddr,
    /// Source address. With `None`, the operating system chooses it.
    source_ip: Option<Ipv4Addr>,
    idle: Mutex<Vec<IdleConnection>>,
    drivers: TaskTracker,
}

/// The reason why a request got no response.
#[derive(Debug)]
pub(crate) enum SendError {
    /// The server did not receive the request.
    NotSent(anyhow::Error),
    /// The server may have received the request.
    Lost(anyhow::Error),
}

impl ConnectionPool {
    pub(crate) fn new(address: SocketAddr, source_ip: Option<Ipv4Addr>) -> Self {
        Self { address, source_ip, idle: Mutex::new(Vec::new()), drivers: TaskTracker::new() }
    }

    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a request over an idle connection, or over a new one if none is idle.
    pub(crate) async fn send(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Bytes>, SendError> {
        let mut sender = match self.take_idle().await {
            Some(sender) => sender,
            None => self.connect().await.map_err(SendError::NotSent)?,
        };
        let response = match sender.try_send_request(request).await {
            Ok(response) => response,
            Err(mut error) => {
                let unsent = error.take_message().is_some();
                let error = error.into_error().into();
                return Err(if unsent {
                    SendError::NotSent(error)
                } else {
                    SendError::Lost(error)
                });
            }
        };
        let (parts, body) = response.into_parts();
        let body = body.collect().await.map_err(|error| SendError::Lost(error.into()))?.to_bytes();
        self.idle.lock().push(IdleConnection { sender, since: Instant::now() });
        Ok(Response::from_parts(parts, body))
    }

    /// Drops the idle connections, for example after the server has exited.
    pub(crate) fn clear(&self) {
        self.idle.lock().clear();
    }

    async fn take_idle(&self) -> Option<SendRequest<Full<Bytes>>> {
        loop {
            let IdleConnection { mut sender, since } = self.idle.lock().pop()?;
            if since.elapsed() < MAX_IDLE && sender.ready().await.is_ok() {
                return Some(sender);
            }
        }
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>> {
        let connected = match self.source_ip {
            None => TcpStream::connect(self.address).await,
            Some(source_ip) => {
                let socket = TcpSocket::new_v4()?;
                socket.bind((source_ip, 0).into())?;
                socket.connect(self.address).await
            }
        };
        let stream = connected.with_context(|| format!("connect to {}", self.address))?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        self.drivers.spawn(async move {
            // Ignore the connection's error, because the pending request receives it too.
            drop(pin!(connection).await);
        });
        Ok(sender)
    }
}
