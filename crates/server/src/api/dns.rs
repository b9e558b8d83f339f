//! Service discovery over DNS, for clients without a Nacos SDK. This module has the UDP and TCP
//! sockets, which share one port (`dns_listen`). [`names`] resolves service names, [`hosts`] resolves
//! the host names of instances, and [`answer`] builds responses.
//!
//! The server is read-only and serves only names below `quorate.` and `nacos.`. It refuses all
//! other queries.

mod answer;
mod hosts;
mod names;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_raft::node::connection_limit::{ConnectionClass, accept};
use quorate_raft::node::supervisor::Supervisor;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use self::names::{NameResolver, StaleIndex};
use super::state::App;

/// Maximum size of a received DNS query, in bytes. A query holds little more than one name.
const MAX_QUERY_BYTES: usize = 4096;
/// Maximum number of concurrent UDP queries. Queries that wait for host names cannot use them all.
const MAX_UDP_QUERIES: usize = 2 * hosts::MAX_WAITING_QUERIES;
/// Maximum number of concurrent TCP connections.
const MAX_CONNECTIONS: usize = 256;
/// Maximum number of times that the name index is rebuilt for one query. Another rebuild is needed
/// only if the new index is already stale, for example because the process stalled. After the last
/// attempt the query gets no response, and the client retries it.
const MAX_REBUILDS: usize = 3;
/// Timeout for a TCP client to send a query or accept a response.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);

struct DnsServer {
    app: App,
    names: NameResolver,
}

impl DnsServer {
    async fn handle(
        &self,
        query: &[u8],
        transport: answer::Transport,
        from: IpAddr,
    ) -> Option<Vec<u8>> {
        let caller = self.app.auth.dns_caller(from);
        let respond =
            || answer::build_response(&self.app, &caller, &self.names, query, transport, from);
        let mut response = respond().await?;
        for _ in 0..MAX_REBUILDS {
            if let Err(StaleIndex) = response {
                self.names.rebuild(&self.app).await.ok()?;
                response = respond().await?;
            }
        }
        let response = response.ok()?;
        self.app.metrics.dns_responses.inc();
        Some(response)
    }
}

/// The UDP and TCP sockets for DNS, which share a port.
#[derive(Debug)]
pub(crate) struct DnsSockets {
    pub(crate) udp: UdpSocket,
    pub(crate) tcp: TcpListener,
}

/// Starts to serve DNS.
pub(crate) fn spawn(tasks: &Supervisor, sockets: DnsSockets, app: &App) {
    let state = (Arc::new(sockets), app.clone(), tasks.clone());
    tasks.restartable("DNS listener", state, |(sockets, app, tasks)| async move {
        let server = Arc::new(DnsServer { app, names: NameResolver::new() });
        tokio::join!(serve_udp(&sockets.udp, &server), serve_tcp(&sockets.tcp, &server, &tasks));
    });
}

async fn serve_udp(socket: &UdpSocket, server: &DnsServer) {
    let mut query = [0; MAX_QUERY_BYTES];
    let mut pending = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = pending.next() => {}
            received = socket.recv_from(&mut query), if pending.len() < MAX_UDP_QUERIES => {
                // Ignore receive errors. A client that has closed its port can cause one, and the
                // loop must keep running.
                let Ok((length, from)) = received else { continue };
                let query = query.get(..length).unwrap_or_default().to_vec();
                pending.push(respond_udp(socket, server, query, from));
            }
        }
    }
}

async fn respond_udp(socket: &UdpSocket, server: &DnsServer, query: Vec<u8>, from: SocketAddr) {
    if let Some(response) = server.handle(&query, answer::Transport::Udp, from.ip()).await
        && let Err(error) = socket.send_to(&response, from).await
    {
        tracing::debug!(%error, "failed to send DNS response");
    }
}

async fn serve_tcp(listener: &TcpListener, server: &Arc<DnsServer>, tasks: &Supervisor) {
    let free = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        // At the limit, new connections wait in the listen backlog.
        let Ok(permit) = Arc::clone(&free).acquire_owned().await else { return };
        let (stream, _) = accept(listener).await;
        let Some(client_permit) =
            server.app.connection_limiter().try_acquire(ConnectionClass::Client)
        else {
            continue;
        };
        let server = Arc::clone(server);
        let connection = async move {
            if let Err(error) = serve_connection(stream, &server).await {
                tracing::trace!(%error, "DNS connection closed");
            }
            drop((permit, client_permit));
        };
        tasks.spawn_cancelable(connection);
    }
}

/// Serves the length-prefixed queries of a TCP connection, one at a time.
async fn serve_connection(mut stream: TcpStream, server: &DnsServer) -> io::Result<()> {
    let from = stream.peer_addr()?.ip();
    let mut query = [0; MAX_QUERY_BYTES];
    loop {
        let length = usize::from(timeout(TCP_TIMEOUT, stream.read_u16()).await??);
        let query = query.get_mut(..length).ok_or(io::ErrorKind::InvalidData)?;
        timeout(TCP_TIMEOUT, stream.read_exact(query)).await??;
        let response = server.handle(query, answer::Transport::Tcp, from).await;
        let Some(response) = response else { return Ok(()) };
        let length = u16::try_from(response.len()).map_err(io::Error::other)?;
        let framed = [&length.to_be_bytes()[..], &response].concat();
        timeout(TCP_TIMEOUT, stream.write_all(&framed)).await??;
    }
}
