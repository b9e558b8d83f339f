//! Accepts peer connections within the process's connection limit.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::authenticate::PeerAuthenticator;
use super::tls::{self, PeerConnectError, TLS_HANDSHAKE_BYTE};
use crate::node::connection_limit::{ConnectionClass, ConnectionLimiter, ConnectionPermit, accept};

/// Maximum time that a node without a cluster secret waits for a connection's first byte, which
/// shows whether the caller uses TLS.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent TLS handshakes. An idle one times out within seconds.
const MAX_HANDSHAKES: usize = 1024;

/// Returns the endless stream of accepted peer connections. Accept errors are retried.
pub(crate) fn incoming(
    listener: TcpListener,
    limiter: ConnectionLimiter,
    authenticator: Arc<PeerAuthenticator>,
) -> impl Stream<Item = io::Result<Connection>> {
    accepted(listener, limiter)
        .map(move |accepted_stream| accepted_stream.authenticate(Arc::clone(&authenticator)))
        .buffer_unordered(MAX_HANDSHAKES)
        .filter_map(async |connection| connection.map(Ok))
}

struct AcceptedStream {
    stream: TcpStream,
    from: SocketAddr,
    permit: ConnectionPermit,
}

fn accepted(
    listener: TcpListener,
    limiter: ConnectionLimiter,
) -> impl Stream<Item = AcceptedStream> {
    stream::unfold((listener, limiter, false), |(listener, limiter, mut is_full)| async move {
        loop {
            let (stream, from) = accept(&listener).await;
            let permit = limiter.try_acquire(ConnectionClass::Peer);
            match (&permit, is_full) {
                (None, false) => {
                    tracing::warn!(%from, "connection limit reached; rejecting peer connections")
                }
                (Some(_), true) => tracing::info!("accepting peer connections again"),
                (None, true) | (Some(_), false) => {}
            }
            is_full = permit.is_none();
            let Some(permit) = permit else { continue };
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%error, "failed to set TCP_NODELAY");
            }
            return Some((AcceptedStream { stream, from, permit }, (listener, limiter, is_full)));
        }
    })
}

impl AcceptedStream {
    /// Authenticates the connection. If a cluster secret is configured, the peer must have it too.
    async fn authenticate(self, authenticator: Arc<PeerAuthenticator>) -> Option<Connection> {
        let Self { stream, from, permit } = self;
        let stream = match authenticator.security() {
            None => {
                // This node has no cluster secret. Reject a caller that starts a TLS handshake,
                // because that caller has one.
                let mut first = [0];
                let peeked = timeout(FIRST_BYTE_TIMEOUT, stream.peek(&mut first)).await;
                if matches!(peeked, Ok(Ok(1))) && first == [TLS_HANDSHAKE_BYTE] {
                    authenticator.record_secret_mismatch(None, Some(from.ip().to_canonical()));
                    return None;
                }
                tls::Stream::Left(stream)
            }
            Some(security) => match security.accept(stream).await {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::debug!(%from, %error, "peer TLS handshake failed");
                    match error {
                        PeerConnectError::SecretMismatch => {
                            authenticator
                                .record_secret_mismatch(None, Some(from.ip().to_canonical()));
                        }
                        PeerConnectError::MissingCertificate => authenticator.count_rejected_call(),
                        PeerConnectError::WrongPort | PeerConnectError::Io(_) => {}
                    }
                    return None;
                }
            },
        };
        Some(Connection { stream, from, _permit: permit })
    }
}

/// An accepted peer connection.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: tls::Stream,
    from: SocketAddr,
    /// The connection permit, released when the stream closes.
    _permit: ConnectionPermit,
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        TcpConnectInfo { local_addr: None, remote_addr: Some(self.from) }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
