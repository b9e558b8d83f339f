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

use super::secure::{self, HANDSHAKE, Refused};
use crate::inner::Inner;
use crate::room::{Room, Seat, Who, accept};

/// Timeout for the first byte of a connection.
const FIRST_BYTE: Duration = Duration::from_secs(10);
/// Maximum number of concurrent TLS handshakes. An idle one times out within seconds.
const MOST_HANDSHAKES: usize = 1024;

/// Returns the endless stream of accepted peer connections. Accept errors are retried.
pub(crate) fn incoming(
    listener: TcpListener,
    room: Room,
    inner: Arc<Inner>,
) -> impl Stream<Item = io::Result<Connection>> {
    accepted(listener, room)
        .map(move |arrival| arrival.secured(Arc::clone(&inner)))
        .buffer_unordered(MOST_HANDSHAKES)
        .filter_map(async |connection| connection.map(Ok))
}

struct Arrival {
    stream: TcpStream,
    from: SocketAddr,
    place: Seat,
}

fn accepted(listener: TcpListener, room: Room) -> impl Stream<Item = Arrival> {
    stream::unfold((listener, room, false), |(listener, room, mut is_full)| async move {
        loop {
            let (stream, from) = accept(&listener).await;
            let place = room.place(Who::Peer);
            match (&place, is_full) {
                (None, false) => {
                    tracing::warn!(%from, "connection limit reached; rejecting peer connections")
                }
                (Some(_), true) => tracing::info!("accepting peer connections again"),
                (None, true) | (Some(_), false) => {}
            }
            is_full = place.is_none();
            let Some(place) = place else { continue };
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%error, "failed to set TCP_NODELAY");
            }
            return Some((Arrival { stream, from, place }, (listener, room, is_full)));
        }
    })
}

impl Arrival {
    /// Authenticates the connection. If a cluster secret is configured, the peer must have it too.
    async fn secured(self, inner: Arc<Inner>) -> Option<Connection> {
        let Self { stream, from, place } = self;
        let stream = match &inner.myself.credentials.secure {
            None => {
                // A peer that starts a TLS handshake has a secret, and this node has none.
                let mut first = [0];
                let begun = timeout(FIRST_BYTE, stream.peek(&mut first)).await;
                if matches!(begun, Ok(Ok(1))) && first == [HANDSHAKE] {
                    inner.refuse_secret(None, Some(from.ip().to_canonical()));
                    return None;
                }
                secure::Stream::Left(stream)
            }
            Some(secure) => match secure.accept(stream).await {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::debug!(%from, %error, "peer TLS handshake failed");
                    match error {
                        Refused::Stranger => {
                            inner.refuse_secret(None, Some(from.ip().to_canonical()));
                        }
                        Refused::Uncertified => inner.refuse_call(),
                        Refused::WrongPort | Refused::Io(_) => {}
                    }
                    return None;
                }
            },
        };
        Some(Connection { stream, from, _place: place })
    }
}

/// An accepted peer connection.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: secure::Stream,
    from: SocketAddr,
    /// The connection permit, released when the stream closes.
    _place: Seat,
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
